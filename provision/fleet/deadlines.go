package fleet

import (
	"cmp"
	"time"

	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/cluster"
)

// Deadlines limits the total duration of operations on a host. An operation that exceeds its limit
// is canceled with a *ssh.TimeoutError, even if it is still making progress. The zero value uses
// the defaults. The time to connect is limited separately, by package ssh.
type Deadlines struct {
	// Lock limits locking one host. The default is 30 s.
	Lock time.Duration
	// Observe limits one round of queries to a host. The default is 2 minutes.
	Observe time.Duration
	// Step limits one step. The default is 10 minutes, or 30 for steps that transfer files or fetch
	// packages.
	Step time.Duration
	// Notice is the delay before slow hosts are reported, and the interval between reports. The
	// default is 10 s.
	Notice time.Duration

	factor cluster.TimeoutFactor // multiplies the defaults, except that of Notice
}

// The defaults of Deadlines.
const (
	defaultLockTime    = 30 * time.Second
	defaultObserveTime = 2 * time.Minute
	defaultStepTime    = 10 * time.Minute
	LongStepTime       = 30 * time.Minute
	defaultNotice      = 10 * time.Second
)

func (d Deadlines) withDefaults() Deadlines {
	d.Lock = cmp.Or(d.Lock, d.factor.Times(defaultLockTime))
	d.Observe = cmp.Or(d.Observe, d.factor.Times(defaultObserveTime))
	d.Notice = cmp.Or(d.Notice, defaultNotice)
	return d
}

// OfStep returns the time limit for a step that applies the given resource kind. Pass "" for the
// general limit on any script that changes a host.
func (d Deadlines) OfStep(kind resource.Kind) time.Duration {
	described, _ := resource.Describe(kind)
	switch {
	case d.Step > 0:
		return d.Step
	case kind == "" || described.Slow:
		return d.factor.Times(LongStepTime)
	}
	return d.factor.Times(defaultStepTime)
}
