package fleet

import (
	"cmp"
	"time"

	"github.com/kinstall/kinstall/plan/resource"
)

// Deadlines bound what is done on a host, from beginning to end: progress on the
// way puts none of them off. What is late is ended, and the error is a
// *ssh.TimeoutError. The zero value has the defaults. How long connecting may
// take is package ssh's to bound.
type Deadlines struct {
	// Lock is for taking the lock of one host; 30 s by default.
	Lock time.Duration
	// Observe is for everything that one host is asked at a time; 2 m by default.
	Observe time.Duration
	// Step is for one step. By default it is 10 m, and 30 m where files are
	// brought to the host or packages fetched.
	Step time.Duration
	// Notice is after which time it is said who is waited for, and how often;
	// 10 s by default.
	Notice time.Duration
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
	d.Lock = cmp.Or(d.Lock, defaultLockTime)
	d.Observe = cmp.Or(d.Observe, defaultObserveTime)
	d.Notice = cmp.Or(d.Notice, defaultNotice)
	return d
}

// OfStep is how long a step may take by its resource's kind; "" for any script that
// changes a host.
func (d Deadlines) OfStep(kind resource.Kind) time.Duration {
	switch {
	case d.Step > 0:
		return d.Step
	case kind == "" || kind == resource.KindArtifact || kind == resource.KindImage || kind == resource.KindEtcdSnapshot || kind == resource.KindPackage || kind == resource.KindReset:
		return LongStepTime
	}
	return defaultStepTime
}
