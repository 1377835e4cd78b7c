package check

import (
	"context"
	"errors"
	"fmt"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/fleet"
)

// DeniedError is a failure that an SELinux or AppArmor denial probably caused. A process that has
// crashed is reported as a ProcessError instead, with the denial in its Trouble.
type DeniedError struct {
	Host   string
	Denial string // see fact.Unit.Denial
	Err    error
}

func (e *DeniedError) Error() string { return fmt.Sprintf("%v; on %s, %s", e.Err, e.Host, e.Denial) }

func (e *DeniedError) Unwrap() error { return e.Err }

// Hint tells the user how to allow the access.
func (e *DeniedError) Hint() string { return fact.Hint(e.Denial) }

// WithDenial adds the recent denial of one of the given units to err. It returns err unchanged if
// there is no such denial, or if the hosts do not answer within tryTimeout.
func WithDenial(ctx context.Context, f *fleet.Fleet, err error, processes []resource.Process) error {
	ctx, cancel := f.WithTimeout(context.WithoutCancel(ctx), tryTimeout)
	defer cancel()
	for _, p := range processes {
		if p.Unit == "" || ctx.Err() != nil {
			continue
		}
		m, failed := f.Connect(ctx, p.Host)
		if failed != nil {
			continue
		}
		facts, _, failed := m.Ask(ctx, []fact.Query{{Kind: fact.KindUnit, Name: p.Unit, Content: true}})
		if failed != nil {
			continue
		}
		if unit, _ := facts.Unit(p.Unit); unit.Denial != "" {
			return &DeniedError{Host: p.Host, Denial: unit.Denial, Err: err}
		}
	}
	return err
}

// explainTimeout adds a denial to the error of a wait that has timed out although its processes are
// running. For example, a load balancer keeps running if it may not connect to the API servers.
func (e Cluster) explainTimeout(ctx context.Context, err error, processes []resource.Process) error {
	if err == nil || !errors.Is(ctx.Err(), context.DeadlineExceeded) || errors.As(err, new(*ProcessError)) {
		return err
	}
	return WithDenial(ctx, e.Fleet, err, processes)
}
