package fleet

import (
	"context"
	"fmt"
	"net"
	"reflect"
	"strings"
	"time"

	"github.com/kinstall/kinstall/provision/cluster"
	"github.com/kinstall/kinstall/provision/confirm"
	"github.com/kinstall/kinstall/provision/ssh"
)

// failureKept is how long a host that could not be reached is not dialled
// again: what needs it meanwhile gets the same error without waiting.
const failureKept = 5 * time.Second

// Connect returns the machine with a connection that lives: dialled on first use
// and again after it was lost. While the fleet holds locks (see Lock), the host's
// own is held, too: one that went with its connection is waited for until it is
// taken back. The error is a *LockLostError if that failed, and says why where
// the host could not be locked in the first place.
//
// The connection may break at any later time. What writes goes through
// Machine.Change, what only reads through Machine.read, which tries again; who
// keeps the machine for longer, as gates do, calls connect anew for each use.
func (f *Fleet) Connect(ctx context.Context, name string) (*Machine, error) {
	m, ok := f.Machines[name]
	if !ok {
		return nil, fmt.Errorf("%s: no such host in the inventory", name)
	}
	if f.locks.Load() == nil {
		if err := f.dial(ctx, m, false); err != nil {
			return nil, err
		}
		return m, nil
	}
	if _, err := f.locked(ctx, m); err != nil {
		return nil, err
	}
	return m, nil
}

// dial makes sure that a machine has a connection that lives, whatever its lock.
// A failure is remembered for a moment, unless a fresh attempt is asked for.
func (f *Fleet) dial(ctx context.Context, m *Machine, fresh bool) error {
	if err := m.dialling.Acquire(ctx, 1); err != nil {
		return fmt.Errorf("%s: connect: %w", m.Host.Name, err)
	}
	defer m.dialling.Release(1)
	if client := m.SSH(); client != nil && client.Err() == nil {
		return nil
	}
	if !fresh && m.failure != nil && time.Since(m.failedAt) < failureKept {
		return m.failure
	}
	defer f.waiting.begin(m.Host.Name, "connecting")()
	client, err := f.login(ctx, m)
	if err != nil {
		if ctx.Err() == nil {
			m.failure, m.failedAt = err, time.Now()
		}
		return err
	}
	m.failure = nil
	m.client.Store(client)
	return nil
}

// SSH returns the machine's connection, which may have ended; nil before the
// first.
func (m *Machine) SSH() *ssh.Client { return m.client.Load() }

// tunnel opens TCP connections from the host, over the connection that lives at
// that time: the caller may keep it. It needs no lock.
func (m *Machine) tunnel(ctx context.Context, network, address string) (net.Conn, error) {
	if err := m.fleet.dial(ctx, m, false); err != nil {
		return nil, &cluster.PathError{Err: err}
	}
	return m.SSH().DialContext(ctx, network, address)
}

// DialFrom dials from a host, through whichever connection to it lives.
func (f *Fleet) DialFrom(host string) cluster.DialFunc {
	m, ok := f.Machines[host]
	if !ok {
		return func(context.Context, string, string) (net.Conn, error) {
			return nil, fmt.Errorf("%s: no such host in the inventory", host)
		}
	}
	return m.tunnel
}

// login makes a new connection to a machine. If that fails with the operator's configuration
// of ssh, it tries again with the inventory alone.
func (f *Fleet) login(ctx context.Context, m *Machine) (*ssh.Client, error) {
	to := f.wayTo(m)
	client, err := f.dialer.Dial(ctx, to)
	if err != nil && ctx.Err() == nil && m.way.Load() == nil {
		plain := targetBy(nil, m.Host)
		if !reflect.DeepEqual(plain, withoutNotes(to)) {
			if other, again := f.dialer.Dial(ctx, plain); again == nil {
				f.Options.Log(fmt.Sprintf("%s was not reached as your ssh configuration has it, but as the inventory does: %s", m.Host.Name, strings.TrimPrefix(err.Error(), m.Host.Name+": ")))
				client, to, err = other, plain, nil
			}
		}
	}
	if err == nil {
		m.way.Store(&to)
	}
	return client, err
}

// wayTo is how a machine was reached before, or else is to be.
func (f *Fleet) wayTo(m *Machine) ssh.Target {
	if way := m.way.Load(); way != nil {
		return *way
	}
	return f.target(m.Host)
}

// AskAnew confirms over a connection of its own.
func (f *Fleet) AskAnew(ctx context.Context, m *Machine, limit time.Duration, script string) (confirm.Answer, error) {
	to := f.wayTo(m)
	if to.Timeout <= 0 || to.Timeout > limit {
		to.Timeout = limit
	}
	ctx, cancel := context.WithTimeout(ctx, 2*to.Timeout)
	defer cancel()
	client, err := f.dialer.Dial(ctx, to)
	if err != nil {
		return confirm.Answer{}, err
	}
	defer client.Close()
	result, err := client.Run(ctx, ssh.Command{Label: "confirm", Script: script, Root: true})
	if err != nil {
		return confirm.Answer{}, err
	}
	return confirm.ParseAnswer(string(result.Stdout))
}
