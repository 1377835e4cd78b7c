package ssh

import (
	"context"
	"errors"
	"net"

	gossh "golang.org/x/crypto/ssh"
)

// SessionsNeeded is the minimum number of concurrent sessions per connection: one for the lock, one
// for uploads and one for a script.
const SessionsNeeded = 3

// Forwards reports whether sshd allows forwarding to addr, whether or not anything listens there.
// It returns false only for an explicit refusal.
func (c *Client) Forwards(ctx context.Context, addr string) bool {
	conn, err := openChannel(c, func() (net.Conn, error) { return c.conn.DialContext(ctx, "tcp", addr) })
	if err == nil {
		conn.Close()
	}
	var refused *gossh.OpenChannelError
	return !errors.As(err, &refused) || refused.Reason != gossh.Prohibited
}

// Prohibited returns the error of the most recent tunnel that sshd's configuration forbade, or nil.
// Retrying such a tunnel is useless, because sshd does not reload its configuration for an open
// connection.
func (c *Client) Prohibited() error {
	if e := c.prohibited.Load(); e != nil {
		return e
	}
	return nil
}

// SpareSessions tries to open n additional sessions at once, and returns how many of them sshd
// allows. It runs nothing in them. A session counts as allowed unless sshd explicitly refuses it.
func (c *Client) SpareSessions(ctx context.Context, n int) int {
	type attempt struct {
		session *gossh.Session
		err     error
	}
	attempts := make(chan attempt, n)
	for range n {
		c.onPanic.Go(func() {
			session, err := openChannel(c, c.conn.NewSession)
			attempts <- attempt{session, err}
		})
	}
	spare := n
	for range n {
		select {
		case a := <-attempts:
			if a.err == nil {
				defer a.session.Close() // keep it open until all are tried
			} else if errors.As(a.err, new(*gossh.OpenChannelError)) {
				spare--
			}
		case <-ctx.Done():
			return n
		}
	}
	return spare
}
