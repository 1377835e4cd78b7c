package fleet

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/kinstall/kinstall/provision/ssh"
)

const (
	// DefaultRetakeTimeout is how long the fleet tries to reconnect to a host before its lock
	// counts as lost.
	DefaultRetakeTimeout = 30 * time.Second
	// retakePause is the delay between attempts.
	retakePause = 300 * time.Millisecond
)

// LockLostError reports that a host's lock was lost: another run took it, or it could not be
// reacquired after a connection loss. Another kinstall may be changing the host. Nothing more is
// written to it, and no new step starts on any host.
type LockLostError struct {
	Host string
	Err  error // why the lock was lost
}

func (e *LockLostError) Error() string {
	return fmt.Sprintf("%s: the lock was lost, so nothing more is written to this host: %s", e.Host, strings.TrimPrefix(e.Err.Error(), e.Host+": "))
}

func (e *LockLostError) Unwrap() error { return e.Err }

// hostLock is the lock of one host.
type hostLock struct {
	mu      sync.Mutex
	held    *ssh.Lock
	err     error         // why the lock is permanently unavailable
	changed chan struct{} // closed and replaced whenever held or err is set
}

func (l *hostLock) set(held *ssh.Lock, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.held, l.err = held, err
	if l.changed != nil {
		close(l.changed)
	}
	l.changed = make(chan struct{})
}

// wait returns the lock. If the lock is being reacquired, it waits for the result.
func (l *hostLock) wait(ctx context.Context) (*ssh.Lock, error) {
	for {
		l.mu.Lock()
		held, err, changed := l.held, l.err, l.changed
		l.mu.Unlock()
		switch {
		case err != nil:
			return nil, err
		case held == nil:
			return nil, ErrNotLocked
		}
		select {
		case <-held.Lost():
		default:
			return held, nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// The method locked waits until a machine has both a live connection and its lock, and returns the
// lock.
func (f *Fleet) locked(ctx context.Context, m *Machine) (*ssh.Lock, error) {
	name := m.Host.Name
	for {
		lock, err := m.lock.wait(ctx)
		if err != nil {
			if !errors.As(err, new(*LockLostError)) && !strings.HasPrefix(err.Error(), name+": ") {
				err = fmt.Errorf("%s: %w", name, err)
			}
			return nil, err
		}
		if m.SSH().Err() == nil {
			return lock, nil
		}
		select {
		case <-lock.Lost(): // the connection is closed, so the lock is about to report its loss
		case <-ctx.Done():
			return nil, fmt.Errorf("%s: %w", name, ctx.Err())
		}
	}
}

// keepLock reacquires a host's lock whenever it is lost, until ctx is done.
func (f *Fleet) keepLock(ctx context.Context, set *lockSet, m *Machine, lock *ssh.Lock) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-lock.Lost():
		}
		if ctx.Err() != nil {
			return
		}
		var err error
		if lock, err = f.regain(ctx, set, m); ctx.Err() != nil && lock == nil {
			return
		}
		if err != nil {
			lost := &LockLostError{Host: m.Host.Name, Err: err}
			m.lock.set(nil, lost)
			set.lose(lost)
			return
		}
		m.lock.set(lock, nil)
	}
}

// retake reconnects to a host if necessary, and reacquires its lock.
func (f *Fleet) retake(ctx context.Context, claim ssh.Claim, m *Machine) (*ssh.Lock, error) {
	ctx, cancel := context.WithTimeout(ctx, f.Options.RetakeTimeout)
	defer cancel()
	var last error
	for {
		err := f.dial(ctx, m, true)
		if err == nil {
			var lock *ssh.Lock
			if lock, err = m.SSH().Retake(ctx, LockPath, claim); err == nil {
				return lock, nil
			}
		}
		var token *ssh.TokenError
		if errors.As(err, &token) {
			return nil, err
		}
		if ctx.Err() == nil || last == nil {
			last = err
		}
		select {
		case <-time.After(retakePause):
		case <-ctx.Done():
			return nil, fmt.Errorf("%s: the connection was lost, and the lock could not be reacquired within %s: %w", m.Host.Name, f.Options.RetakeTimeout, last)
		}
	}
}

// The method "lose" records a lock that was permanently lost or never acquired.
func (l *lockSet) lose(err *LockLostError) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.lost[err.Host] == nil {
		l.lost[err.Host] = err
	}
	if l.first == nil {
		l.first = err
		for _, end := range l.ends {
			end(err)
		}
	}
}

// The method "end" registers a context's cancel function, to be called when any lock is lost. The
// context is canceled before other code can see the loss, so code that checks the context never
// starts new work after a loss.
func (l *lockSet) end(cancel context.CancelCauseFunc) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.first != nil {
		cancel(l.first)
		return
	}
	l.ends = append(l.ends, cancel)
}

// WhileLocked returns a context that is canceled, with a *LockLostError as its cause, when one of
// the fleet's locks is lost.
func (f *Fleet) WhileLocked(ctx context.Context) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	if locks := f.locks.Load(); locks != nil {
		locks.end(cancel)
	}
	return ctx, func() { cancel(nil) }
}

// checkMajority returns an error unless a majority of the control-plane and etcd hosts is still
// locked.
func (l *lockSet) checkMajority() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	held := 0
	for _, host := range l.quorum {
		if l.lost[host] == nil {
			held++
		}
	}
	if len(l.quorum) > 0 && 2*held <= len(l.quorum) {
		return fmt.Errorf("a majority of the control-plane and etcd hosts is no longer locked: %w", l.first)
	}
	return nil
}

// MayChangeCluster returns an error if too few locks are held to change cluster-wide resources.
func (f *Fleet) MayChangeCluster() error {
	locks := f.locks.Load()
	if locks == nil {
		return ErrNotLocked
	}
	return locks.checkMajority()
}
