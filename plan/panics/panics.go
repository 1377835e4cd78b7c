// Package panics converts panics to errors. An uncaught panic would print pages of stack traces and
// exit with code 2, which for kinstall means "changes are pending".
//
// Start every goroutine in one of these ways, so that its panic is reported:
//
//   - If the caller waits for an error, use Recover. It returns the panic as that error.
//   - If the caller waits for several functions, use a Group. Its Wait raises the panic again.
//   - If no caller waits for the goroutine, use Handler.Go.
//
// The package does not catch fatal runtime errors (out of memory, stack overflow) or panics in
// goroutines that libraries start.
package panics

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"sync"

	"golang.org/x/sync/errgroup"
)

// Error is a recovered panic. It indicates a bug in kinstall, not a fault of a host.
type Error struct {
	Value any
	Stack []byte // the goroutine's stack, as runtime/debug.Stack prints it
}

func (e *Error) Error() string { return fmt.Sprintf("panic: %v", e.Value) }

// Unwrap returns the panic value if that is an error, as it is for runtime panics.
func (e *Error) Unwrap() error {
	err, _ := e.Value.(error)
	return err
}

// Recover calls a function and returns its error. If the function panics, Recover returns the panic
// as an *Error. A panic in another goroutine is caught only if that goroutine belongs to a Group
// that the function waits for.
func Recover(do func() error) (err error) {
	defer func() {
		switch value := recover().(type) {
		case nil:
		case *Error: // Group.Wait panicked with an *Error; keep its original stack
			err = value
		default:
			err = &Error{Value: value, Stack: debug.Stack()}
		}
	}()
	return do()
}

// A Handler receives the panic of a goroutine that no caller waits for. It may be called
// concurrently. It should end the program, because other goroutines may depend on the work of the
// failed goroutine. With a nil Handler, the panic crashes the program as usual.
type Handler func(*Error)

// Go calls a function in a new goroutine. If the function panics, the handler receives the panic.
func (h Handler) Go(do func()) { go h.Guard(do) }

// Guard calls a function and passes its panic to the handler.
func (h Handler) Guard(do func()) {
	err := Recover(func() error {
		do()
		return nil
	})
	var e *Error
	switch {
	case !errors.As(err, &e):
	case h == nil:
		panic(fmt.Sprintf("%v\n\n%s", e.Value, e.Stack))
	default:
		h(e)
	}
}

// Group is an errgroup.Group that passes panics to the waiting goroutine. If a function of the
// group panics, Wait panics with that panic as an *Error. The zero value is ready for use.
type Group struct {
	group *errgroup.Group // made on first use

	mu    sync.Mutex
	first *Error
}

// WithContext returns a group and a context that is canceled at the group's first error, like
// errgroup.WithContext.
func WithContext(ctx context.Context) (*Group, context.Context) {
	group, ctx := errgroup.WithContext(ctx)
	return &Group{group: group}, ctx
}

func (g *Group) errgroup() *errgroup.Group {
	if g.group == nil {
		g.group = new(errgroup.Group)
	}
	return g.group
}

// SetLimit bounds how many functions run at a time.
func (g *Group) SetLimit(n int) { g.errgroup().SetLimit(n) }

// Go calls a function in a new goroutine as soon as the limit allows.
func (g *Group) Go(do func() error) {
	g.errgroup().Go(func() error {
		err := Recover(do)
		if e := (*Error)(nil); errors.As(err, &e) {
			g.mu.Lock()
			defer g.mu.Unlock()
			if g.first == nil {
				g.first = e
			}
		}
		return err
	})
}

// Wait waits for all functions and returns the first error.
func (g *Group) Wait() error {
	err := g.errgroup().Wait()
	if g.first != nil {
		panic(g.first)
	}
	return err
}

// Each calls a function concurrently for every i from 0 to n-1, and waits for all calls.
func Each(n int, do func(i int)) {
	var g Group
	for i := range n {
		g.Go(func() error {
			do(i)
			return nil
		})
	}
	_ = g.Wait()
}
