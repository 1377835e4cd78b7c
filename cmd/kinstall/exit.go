package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/kinstall/kinstall/plan/panics"
)

// Exit codes. exitStale means that a host changed between plan and apply, so the approved plan no
// longer matches.
const (
	exitOK          = 0
	exitFailure     = 1
	exitChanges     = 2 // changes are pending; only with plan -detailed-exitcode
	exitStale       = 3
	exitUnreachable = 4
	exitPanic       = 70 // EX_SOFTWARE of sysexits.h
	exitInterrupted = 130
)

// exitCodes is the list of exit codes that the help and the man page show.
const exitCodes = `  0    success, or no changes
  1    an error, a check that could not run, or an unhealthy cluster (status)
  2    changes are pending (plan -detailed-exitcode)
  3    the plan is stale: a host or an input changed after planning
  4    some hosts are unreachable (and not skipped with -skip-unreachable)
  70   internal error; the message names a file with the stack trace
  130  interrupted`

// exitError ends the program with an exit code. If err is nil, nothing more is printed.
type exitError struct {
	code int
	err  error
	hint string
}

func (e *exitError) Error() string {
	if e.err == nil {
		return fmt.Sprintf("exit code %d", e.code)
	}
	return e.err.Error()
}
func (e *exitError) Unwrap() error { return e.err }

// Hint returns the suggested fix, or "".
func (e *exitError) Hint() string { return e.hint }

// The function silently returns an error that sets the exit code without printing a message.
func silently(code int) error { return &exitError{code: code} }

// usageError returns an error for an invalid command line, with a hint.
func usageError(hint, format string, args ...any) error {
	return &exitError{code: exitFailure, err: fmt.Errorf(format, args...), hint: hint}
}

// hintOf returns an error's hint, or "" if it has none.
func hintOf(err error) string {
	var adviser interface{ Hint() string }
	if errors.As(err, &adviser) {
		return adviser.Hint()
	}
	return ""
}

// codeOf returns the exit code for a command's error.
func codeOf(err error) int {
	var exit *exitError
	var fault *panics.Error
	switch {
	case err == nil:
		return exitOK
	case errors.As(err, &fault):
		return exitPanic
	case errors.As(err, &exit):
		return exit.code
	case errors.Is(err, context.Canceled):
		return exitInterrupted
	case isStale(err):
		return exitStale
	default:
		return exitFailure
	}
}
