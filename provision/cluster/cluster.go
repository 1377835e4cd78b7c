// Package cluster reads and changes cluster-wide state: etcd's members and the objects in the
// Kubernetes API.
//
// The caller's DialFunc opens every connection, usually as an SSH tunnel, so the workstation needs
// no route to the cluster. The tunnel is not trusted: TLS is always verified end to end. A function
// that waits makes short attempts until its context ends, and then reports what it was waiting for.
// The package never writes to standard error, and it ignores environment variables, kubeconfig
// files and proxy settings.
//
// When nothing listens on a port, the DialFunc should return an error that matches
// syscall.ECONNREFUSED, is an *ssh.OpenChannelError, or contains "connection refused". That
// distinguishes a cluster that does not exist yet from a broken one (see ErrNoAPI). When the host
// itself is unreachable, the DialFunc returns a *PathError.
package cluster

import (
	"context"
	"errors"
	"net"
	"strings"
	"syscall"
	"time"

	gossh "golang.org/x/crypto/ssh"
)

// DialFunc opens a connection to addr ("HOST:PORT"), as net.Dialer.DialContext does.
type DialFunc func(ctx context.Context, network, addr string) (net.Conn, error)

// PathError reports that the host itself was unreachable, so the state of its services is unknown.
type PathError struct{ Err error }

func (e *PathError) Error() string { return e.Err.Error() }
func (e *PathError) Unwrap() error { return e.Err }

const (
	// interval is the pause between two attempts.
	interval = 300 * time.Millisecond
	// tryTimeout limits one attempt, so that an unresponsive host is retried.
	tryTimeout = 5 * time.Second
)

// TimeoutFactor multiplies timeouts for slow hosts. 0 is the same as 1.
type TimeoutFactor int

// Times multiplies a timeout by the factor.
func (f TimeoutFactor) Times(timeout time.Duration) time.Duration {
	return timeout * time.Duration(max(f, 1))
}

// The function refused reports whether a dial failed because nothing listens on the port. sshd
// forwards the operating system's error only as text.
func refused(err error) bool {
	var channel *gossh.OpenChannelError
	var path *PathError
	if errors.As(err, &path) {
		return false
	}
	return errors.Is(err, syscall.ECONNREFUSED) ||
		errors.As(err, &channel) && channel.Reason == gossh.ConnectionFailed ||
		err != nil && strings.Contains(strings.ToLower(err.Error()), "connection refused")
}

// pause waits before the next attempt. It returns false if ctx ends first.
func pause(ctx context.Context) bool {
	timer := time.NewTimer(interval)
	defer timer.Stop()
	select {
	case <-ctx.Done():
		return false
	case <-timer.C:
		return true
	}
}
