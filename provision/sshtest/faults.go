package sshtest

import (
	"io"
	"net"
	"sync"
	"sync/atomic"
)

// The type faults holds a Server's injected faults. They can change at any time.
type faults struct {
	refuse       int  // number of upcoming connections to refuse
	silent       bool // accept connections, never answer
	dropAfter    int  // bytes of output before the connection drops; -1 means never
	dropArmed    bool
	noExitStatus bool
	noSFTP       bool
	frozen       chan struct{} // closed by Thaw; nil unless the network is frozen
}

func (f *faults) release() {
	if f.frozen != nil {
		close(f.frozen)
		f.frozen = nil
	}
}

// RefuseDials closes the next n connections right after accepting them, as sshd
// does when MaxStartups is reached.
func (s *Server) RefuseDials(n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.faults.refuse = n
}

// Silent makes the server accept connections and never respond.
func (s *Server) Silent(on bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.faults.silent = on
}

// DropAfterOutput makes the next command's connection drop once the command has
// written n bytes to standard output.
func (s *Server) DropAfterOutput(n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.faults.dropAfter, s.faults.dropArmed = n, true
}

// NoExitStatus makes commands end without an exit status. The connection stays open.
func (s *Server) NoExitStatus(on bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.faults.noExitStatus = on
}

// NoSFTP makes the server refuse the SFTP subsystem, regardless of Options.SFTP.
func (s *Server) NoSFTP(on bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.faults.noSFTP = on
}

// Freeze blocks all traffic in both directions without closing anything, like a cut cable. Thaw
// resumes it. On a closed server, Freeze does nothing, so that the connections can end.
func (s *Server) Freeze() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.faults.frozen == nil && !s.closed {
		s.faults.frozen = make(chan struct{})
	}
}

// Thaw ends Freeze.
func (s *Server) Thaw() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.faults.release()
}

// SwallowConnections silently drops all traffic on the existing connections, like a restarted
// firewall. New connections work normally. DropConnections ends the affected connections.
func (s *Server) SwallowConnections() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.conns {
		c.swallowed.Store(true)
	}
}

// DropConnections closes all connections at once.
func (s *Server) DropConnections() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.conns {
		if c.swallowed.Load() { // Read hides network errors from such a connection, so close it explicitly
			c.Close()
		}
		c.Conn.Close()
	}
}

// The method thawed blocks while the network is frozen.
func (s *Server) thawed() {
	s.mu.Lock()
	frozen := s.faults.frozen
	s.mu.Unlock()
	if frozen != nil {
		<-frozen
	}
}

// dropWriter passes output on until it has seen n bytes, then drops the
// connection.
type dropWriter struct {
	io.Writer
	left int
	drop func()
}

func (w *dropWriter) Write(b []byte) (int, error) {
	if len(b) < w.left {
		w.left -= len(b)
		return w.Writer.Write(b)
	}
	n, _ := w.Writer.Write(b[:w.left])
	w.left = 0
	w.drop()
	return n, net.ErrClosed
}

// conn is the server's end of a connection, with injected network faults.
type conn struct {
	net.Conn
	s         *Server
	swallowed atomic.Bool // see SwallowConnections
	once      sync.Once
	closed    chan struct{}
}

func (c *conn) Read(b []byte) (int, error) {
	for {
		n, err := c.Conn.Read(b)
		c.s.thawed()
		switch {
		case !c.swallowed.Load():
			return n, err
		case err != nil:
			<-c.closed // hide the end of the connection too
			return 0, net.ErrClosed
		}
	}
}

func (c *conn) Write(b []byte) (int, error) {
	c.s.thawed()
	if c.swallowed.Load() {
		return len(b), nil
	}
	return c.Conn.Write(b)
}

// Close closes the connection. After Server.Freeze, the client does not see the close until
// Server.Thaw is called.
func (c *conn) Close() error {
	c.once.Do(func() {
		close(c.closed)
		c.s.wg.Go(func() {
			c.s.thawed()
			c.Conn.Close()
		})
	})
	return nil
}
