// Package exit has the exit codes of kinstall, and the errors that select them.
package exit

import (
	"context"
	"errors"
	"fmt"

	"github.com/kinstall/kinstall/plan/panics"
	"github.com/kinstall/kinstall/provision/fleet"
)

// Exit codes. Stale means that a host changed between plan and apply, so the approved plan no
// longer matches.
const (
	OK          = 0
	Failure     = 1
	Changes     = 2 // changes are pending; only with plan -detailed-exitcode
	Stale       = 3
	Unreachable = 4
	Panic       = 70 // EX_SOFTWARE of sysexits.h
	Interrupted = 130
)

// Help is the list of exit codes that the help and the man page show.
const Help = `  0    success, or no changes
  1    an error, a check that could not run, or an unhealthy cluster (status)
  2    changes are pending (plan -detailed-exitcode)
  3    the plan is stale: a host or an input changed after planning
  4    some hosts are unreachable (and not skipped with -skip-unreachable)
  70   internal error; the message names a file with the stack trace
  130  interrupted`

// Error ends the program with an exit code. If Err is nil, nothing more is printed.
type Error struct {
	Code   int
	Err    error
	Advice string // the hint
}

func (e *Error) Error() string {
	if e.Err == nil {
		return fmt.Sprintf("exit code %d", e.Code)
	}
	return e.Err.Error()
}
func (e *Error) Unwrap() error { return e.Err }

// Hint returns the suggested fix, or "".
func (e *Error) Hint() string { return e.Advice }

// Silently returns an error that sets the exit code without printing a message.
func Silently(code int) error { return &Error{Code: code} }

// Usage returns an error for an invalid command line, with a hint.
func Usage(hint, format string, args ...any) error {
	return &Error{Code: Failure, Err: fmt.Errorf(format, args...), Advice: hint}
}

// HintOf returns an error's hint, or "" if it has none.
func HintOf(err error) string {
	var adviser interface{ Hint() string }
	if errors.As(err, &adviser) {
		return adviser.Hint()
	}
	return ""
}

// CodeOf returns the exit code for a command's error.
func CodeOf(err error) int {
	var ended *Error
	var fault *panics.Error
	switch {
	case err == nil:
		return OK
	case errors.As(err, &fault):
		return Panic
	case errors.As(err, &ended):
		return ended.Code
	case errors.Is(err, context.Canceled):
		return Interrupted
	case errors.Is(err, fleet.ErrStale):
		return Stale
	default:
		return Failure
	}
}
