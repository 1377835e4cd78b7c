package ssh

import (
	"errors"

	gossh "golang.org/x/crypto/ssh"
)

// IsTransient reports whether err comes from the network or from a busy sshd, so
// that trying again later can succeed.
func IsTransient(err error) bool {
	var c *ConnError
	return errors.As(err, &c) && c.Temporary()
}

// EndWhileOpening makes the connection end when a channel is opened. As can happen in x/crypto/ssh,
// the call that opens the channel then stays blocked, until unblock is closed.
func (c *Client) EndWhileOpening(unblock <-chan struct{}) {
	c.conn = &gossh.Client{Conn: endingConn{c.conn.Conn, unblock}}
}

type endingConn struct {
	gossh.Conn
	unblock <-chan struct{}
}

func (c endingConn) OpenChannel(name string, data []byte) (gossh.Channel, <-chan *gossh.Request, error) {
	c.Close()
	<-c.unblock
	return c.Conn.OpenChannel(name, data)
}
