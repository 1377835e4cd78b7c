package ssh

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	gossh "golang.org/x/crypto/ssh"
	"golang.org/x/sync/semaphore"

	"github.com/kinstall/kinstall/plan/panics"
	"github.com/kinstall/kinstall/provision/shell"
)

const (
	// keepAliveMisses is the number of consecutive keepalive intervals without received data after
	// which the connection counts as lost.
	keepAliveMisses = 3
	// closeTimeout limits the removal of the staging directory in Close.
	closeTimeout = 5 * time.Second
)

// A Client is one authenticated connection to one host. It is safe for
// concurrent use.
type Client struct {
	target    Target
	keepAlive time.Duration
	dialer    *Dialer // counts connections and commands
	onPanic   panics.Handler

	conn    *gossh.Client
	net     *transport
	hostKey string // fingerprint; set before Dial returns

	// The field sessions limits the number of concurrent SSH sessions. Commands, uploads and locks
	// share the limit, because each of them counts toward sshd's MaxSessions.
	sessions *semaphore.Weighted
	become   become
	// The field prohibited is the error of the most recent tunnel that sshd's configuration
	// forbade, or nil.
	prohibited atomic.Pointer[ConnError]
	// The field staging is this connection's upload directory on the host, or "" until it is
	// needed. It is guarded by the semaphore Client.making. Unlike a mutex, a semaphore lets a
	// context cancel the wait.
	staging string
	earlier []string // upload directories that other connections left; guarded by Client.making
	making  *semaphore.Weighted
	// The field interrupted is true if the upload directory holds a partial file. Close then keeps
	// the directory, so that a later upload can resume the file.
	interrupted atomic.Bool
	// noSFTP means that sshd has no working SFTP subsystem.
	noSFTP atomic.Bool

	closing   sync.Once
	closeErr  error
	failOnce  sync.Once
	done      chan struct{}
	doneCause error // set before done is closed
}

func newClient(d *Dialer, t *Target) *Client {
	return &Client{
		target:    *t,
		keepAlive: d.opts.KeepAlive,
		dialer:    d,
		onPanic:   d.opts.OnPanic,
		sessions:  semaphore.NewWeighted(maxSessions),
		making:    semaphore.NewWeighted(1),
		become:    newBecome(d, t),
		done:      make(chan struct{}),
	}
}

// start attaches an authenticated connection to c. It starts the goroutines that send keepalives
// and detect the end of the connection.
func (c *Client) start(conn *gossh.Client, over *transport) {
	c.conn, c.net = conn, over
	c.dialer.connections.Add(1)
	c.onPanic.Go(func() {
		err := conn.Wait()
		if err == nil {
			err = io.EOF
		}
		c.fail(err)
	})
	c.onPanic.Go(c.keepAlives)
}

// Host returns the host's name.
func (c *Client) Host() string { return c.target.name() }

// Address returns the IP address or name that was dialed.
func (c *Client) Address() string { return c.target.Address }

// User returns the login user.
func (c *Client) User() string { return c.target.User }

// HostKey returns the fingerprint ("SHA256:…") of the verified host key. For a host certificate,
// it is the fingerprint of the certified key.
func (c *Client) HostKey() string { return c.hostKey }

// Done is closed when the connection is lost or closed.
func (c *Client) Done() <-chan struct{} { return c.done }

// Err returns nil while the connection is open, and afterwards a *ConnError with the reason.
func (c *Client) Err() error {
	select {
	case <-c.done:
		return c.lost("connection")
	default:
		return nil
	}
}

// The method "fail" closes the connection and records the cause. Only the first cause is kept.
func (c *Client) fail(cause error) {
	c.failOnce.Do(func() {
		c.doneCause = cause
		close(c.done)
		// Close the transport directly, because an SSH disconnect message would block if the
		// network drops all packets.
		c.net.Close()
	})
}

// openChannel runs a call that opens an SSH channel, and stops waiting for it when the connection
// ends. In x/crypto/ssh, such a call never returns if it begins while the connection is closing.
func openChannel[T any](c *Client, open func() (T, error)) (channel T, err error) {
	type outcome struct {
		channel T
		err     error
	}
	opened := make(chan outcome, 1)
	c.onPanic.Go(func() {
		channel, err := open()
		opened <- outcome{channel, err}
	})
	select {
	case o := <-opened:
		return o.channel, o.err
	case <-c.done:
		return channel, c.doneCause
	}
}

// The method lost returns the error for an operation that a connection loss interrupted.
func (c *Client) lost(op string) *ConnError {
	cause := io.ErrUnexpectedEOF
	// The operation may fail a moment before Client.fail records why the connection ended, so wait
	// briefly for that cause.
	timer := time.NewTimer(time.Second)
	defer timer.Stop()
	select {
	case <-c.done:
		cause = c.doneCause
	case <-timer.C:
	}
	return &ConnError{
		Host: c.Host(), Op: op,
		Err:       fmt.Errorf("connection lost: %w", cause),
		temporary: !errors.Is(cause, net.ErrClosed),
		lost:      true,
	}
}

// transport is a network connection that counts the bytes it receives.
type transport struct {
	net.Conn
	received atomic.Int64
}

func (t *transport) Read(b []byte) (int, error) {
	n, err := t.Conn.Read(b)
	t.received.Add(int64(n))
	return n, err
}

// keepAlives sends keepalive requests until the connection ends. Any received byte counts as a
// response, so a slow upload is not mistaken for a dead connection.
func (c *Client) keepAlives() {
	ticker := time.NewTicker(c.keepAlive)
	defer ticker.Stop()
	answered := make(chan struct{}, 1)
	answered <- struct{}{}
	received, misses := int64(-1), 0
	for {
		select {
		case <-c.done:
			return
		case <-ticker.C:
		}
		if now := c.net.received.Load(); now != received {
			received, misses = now, 0
		} else if misses++; misses >= keepAliveMisses {
			c.fail(fmt.Errorf("no response for %s", time.Duration(misses)*c.keepAlive))
			return
		}
		select {
		case <-answered:
			c.onPanic.Go(func() {
				// The server rejects the request, but any response is enough.
				_, _, _ = c.conn.SendRequest("keepalive@openssh.com", true, nil)
				answered <- struct{}{}
			})
		default: // the previous request is still pending
		}
	}
}

// Close closes the connection. It removes the staging directory, unless an upload into it was
// interrupted. Running operations fail.
func (c *Client) Close() error {
	c.closing.Do(func() {
		ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
		defer cancel()
		if c.Err() == nil && c.making.Acquire(ctx, 1) == nil {
			staging := c.staging
			c.staging = ""
			c.making.Release(1)
			if staging != "" && !c.interrupted.Load() {
				// Remove the directory as root if possible, because privileged steps may have left
				// root-owned files in it.
				_, c.closeErr = c.Run(ctx, Command{
					Label:  "remove staging directory",
					Script: "rm -rf -- " + shell.Quote(staging) + "\n",
					Root:   c.target.Become,
				})
			}
		}
		c.fail(net.ErrClosed)
	})
	return c.closeErr
}
