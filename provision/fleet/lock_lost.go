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
	// DefaultRetakeTimeout is how long a host is dialled again whose connection
	// was lost, before its lock counts as lost.
	DefaultRetakeTimeout = 30 * time.Second
	// retakePause lies between two attempts.
	retakePause = 300 * time.Millisecond
)

// LockLostError says that the lock of a host was lost while it was relied on:
// somebody else took it, or it could not be taken back after its connection
// broke. Another kinstall may be at work there. Nothing more is written to the
// host, and no further step begins anywhere.
type LockLostError struct {
	Host string
	Err  error // what became of the lock
}

func (e *LockLostError) Error() string {
	return fmt.Sprintf("%s: the lock on the host was lost, so that nothing more is written to it: %s", e.Host, strings.TrimPrefix(e.Err.Error(), e.Host+": "))
}

func (e *LockLostError) Unwrap() error { return e.Err }

// hostLock is the lock of one host.
type hostLock struct {
	mu      sync.Mutex
	held    *ssh.Lock
	err     error         // why it is not held, and won't be
	changed chan struct{} // closed when held or err is set; another one follows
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

// wait returns the lock, if need be after it was taken back.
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

// locked returns the lock of a machine that has a connection that lives.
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
		case <-lock.Lost(): // as it will be in a moment
		case <-ctx.Done():
			return nil, fmt.Errorf("%s: %w", name, ctx.Err())
		}
	}
}

// keepLock takes a host's lock back whenever it is lost, until ctx ends.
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
		if lock, err = f.retake(ctx, set.claim, m); ctx.Err() != nil && lock == nil {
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

// retake connects to a host again, if need be, and takes its lock back.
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
			return nil, fmt.Errorf("%s: its connection was lost, and within %s the lock could not be taken back: %w", m.Host.Name, f.Options.RetakeTimeout, last)
		}
	}
}

// lose remembers a lock that was lost for good, or was never had.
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

// end calls cancel, with the cause, when a lock is lost, before anybody can know
// of it: what looks at the context then begins nothing more.
func (l *lockSet) end(cancel context.CancelCauseFunc) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.first != nil {
		cancel(l.first)
		return
	}
	l.ends = append(l.ends, cancel)
}

// WhileLocked returns a context that ends with a *LockLostError as its cause
// when a lock that the fleet holds is lost.
func (f *Fleet) WhileLocked(ctx context.Context) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	if locks := f.locks.Load(); locks != nil {
		locks.end(cancel)
	}
	return ctx, func() { cancel(nil) }
}

// alone reports an error unless enough locks are still held for nobody else to
// be able to change the cluster.
func (l *lockSet) alone() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	held := 0
	for _, host := range l.quorum {
		if l.lost[host] == nil {
			held++
		}
	}
	if len(l.quorum) > 0 && 2*held <= len(l.quorum) {
		return fmt.Errorf("too few locks of masters and members of etcd are left: %w", l.first)
	}
	return nil
}

// MayChangeCluster reports an error where nothing may be written to what belongs
// to no single host.
func (f *Fleet) MayChangeCluster() error {
	locks := f.locks.Load()
	if locks == nil {
		return ErrNotLocked
	}
	return locks.alone()
}
