package revert

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/provision/confirm"
	"github.com/kinstall/kinstall/provision/fleet"
	"github.com/kinstall/kinstall/provision/internal/step"
	"github.com/kinstall/kinstall/provision/ssh"
)

const (
	// revertTimeout limits the wait for a host that is rolling back a change, which may restart
	// units.
	revertTimeout = 3 * time.Minute
	confirmAgain  = 500 * time.Millisecond
)

// revertHost holds the rollback session of one host.
type revertHost struct {
	mu      sync.Mutex
	session *revertSession // nil if no session is active
}

// join adds a step to the host's active rollback session. If the host has no active session, join
// begins one.
func (h *revertHost) join(ctx context.Context, t *step.Task, r *Sessions) (*revertSession, error) {
	for {
		h.mu.Lock()
		s := h.session
		if s != nil && s.ending {
			h.mu.Unlock()
			<-s.ended
			continue
		}
		first := s == nil
		if first {
			s = &revertSession{Session: confirm.Session{Token: r.run + rand.Text()[:12], Run: r.run, Timeout: r.timeout}, ready: make(chan struct{}), ended: make(chan struct{})}
			h.session = s
		}
		s.steps++
		s.items = append(s.items, t.Item())
		h.mu.Unlock()
		if first {
			s.refused = beginSession(ctx, t.Machine, s.Session, *r.touched[t.Step.Host])
			if s.refused == nil {
				working, stop := context.WithCancel(ctx)
				s.working = stop
				r.fleet.Options.OnPanic.Go(func() { extendRollbackTimer(working, t.Machine, s.Session) })
			} else {
				h.mu.Lock()
				s.ending, h.session = true, nil
				close(s.ended)
				h.mu.Unlock()
			}
			close(s.ready)
		}
		<-s.ready
		return s, s.refused
	}
}

// leave removes a finished step from its rollback session and returns the step's result. The last
// step to leave confirms the session, which prevents the rollback. The earlier steps wait for that
// confirmation.
func (h *revertHost) leave(ctx context.Context, t *step.Task, r *Sessions, s *revertSession, err error) error {
	h.mu.Lock()
	s.steps--
	last := s.steps == 0
	s.ending = s.ending || last
	h.mu.Unlock()
	if last {
		// Stop extending the rollback timer. From now on, the host must roll back unless kinstall
		// can reach it over a new connection.
		s.working()
		t.Report("confirming the change over a new connection")
		s.result = r.confirm(ctx, t, s)
		h.mu.Lock()
		h.session = nil
		close(s.ended)
		h.mu.Unlock()
	}
	<-s.ended
	switch {
	case s.result == nil:
		return err
	case err == nil:
		return s.result
	}
	return fmt.Errorf("%w; the step also failed: %w", s.result, err)
}

// revertSession is one automatic rollback session on a host. The steps with automatic rollback that
// run on the host at the same time share the session, and are confirmed or rolled back together.
type revertSession struct {
	confirm.Session
	steps   int           // number of running steps
	items   []plan.Item   // all steps that joined
	ready   chan struct{} // closed when the session has begun or failed to begin
	refused error         // why the session failed to begin
	ending  bool
	working context.CancelFunc // stops extendRollbackTimer
	ended   chan struct{}      // closed when result is set
	result  error
}

// beginSession saves the host's current state and starts its rollback timer.
func beginSession(ctx context.Context, m *fleet.Machine, s confirm.Session, touched confirm.Touched) error {
	err := m.Script(ctx, "prepare the automatic rollback", s.Begin(touched))
	var exit *ssh.ExitError
	switch {
	case err == nil:
		return nil
	case errors.As(err, &exit) && exit.ExitCode == confirm.ExitUnconfirmed:
		return fmt.Errorf("%s: %s: %w", m.Host.Name, strings.TrimSpace(string(exit.Stderr)), fleet.ErrStale)
	}
	return fmt.Errorf("not started, because the step may make the host unreachable and the automatic rollback could not be prepared: %w", err)
}

// extendRollbackTimer keeps postponing the host's automatic rollback while the session's steps run,
// because the steps may take longer than the rollback timeout. It uses the existing SSH connection.
// If a step breaks that connection, the timer is no longer extended and the host rolls back.
func extendRollbackTimer(ctx context.Context, m *fleet.Machine, s confirm.Session) {
	ticker := time.NewTicker(s.Timeout / 3)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
			// Ignore errors. If the timer can't be extended, it expires and the host rolls back.
			ctx, cancel := context.WithTimeout(ctx, s.Timeout/3)
			_ = m.Script(ctx, "extend the rollback timer", s.Postpone())
			cancel()
		}
	}
}

// confirm opens a new SSH connection to prove that the host is still reachable, and tells the host
// to keep the session's changes. If it can't connect in time, it waits until the host has rolled
// back the changes, and returns an *UndoneError.
func (r *Sessions) confirm(ctx context.Context, t *step.Task, s *revertSession) error {
	begin := time.Now()
	var settled []string
	for _, item := range s.items {
		settled = append(settled, r.settles[item.Step.ID()]...)
	}
	undone := &UndoneError{Host: t.Step.Host, Within: s.Timeout}
	for {
		answer, err := r.fleet.AskAnew(ctx, t.Machine, s.Timeout/2, s.Confirm(settled))
		switch {
		case err != nil:
			undone.Last = err
		case answer.State == confirm.Confirmed:
			return nil
		case answer.State == confirm.Reverted:
			undone.PutBack = answer.PutBack
			r.recordUndone(ctx, t, s)
			return undone
		case answer.State == confirm.Gone:
			return fmt.Errorf("%s: the change can't be confirmed, because its rollback session no longer exists on the host", undone.Host)
		}
		if time.Since(begin) > s.Timeout+r.fleet.Scaled(revertTimeout) {
			undone.Unseen = true
			return undone
		}
		select {
		case <-time.After(confirmAgain):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// recordUndone updates the host's state after an automatic rollback. The host has restored the
// units' previous files, so recordUndone resets the records of these files to their values at plan
// time.
func (r *Sessions) recordUndone(ctx context.Context, t *step.Task, s *revertSession) {
	for _, item := range s.items {
		for _, input := range r.inputs[item.Step.ID()] {
			id := input.Step.Resource.ID()
			if record, known := t.Facts.Host.State.Record(string(id)); known {
				t.Machine.State.Put(id, record)
			} else {
				t.Machine.State.Remove(id)
			}
		}
	}
	// Reconnect, because the change may have broken the connection. The end of the run needs a
	// connection to write the state file.
	_, _ = r.fleet.Connect(ctx, t.Step.Host)
}
