// Package provision applies a delta (the list of planned changes) to the hosts of a cluster. Before
// it overwrites a file, it checks that the file has not changed since the delta was computed. The
// table in appliers.go maps each resource kind to the function that applies it.
package provision

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/kinstall/kinstall/internal/english"
	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/cluster"
	"github.com/kinstall/kinstall/provision/fleet"
	"github.com/kinstall/kinstall/provision/internal/check"
	"github.com/kinstall/kinstall/provision/internal/daemons"
	"github.com/kinstall/kinstall/provision/internal/drain"
	"github.com/kinstall/kinstall/provision/internal/step"
)

// Executor applies the changes that a plan.Delta lists. It can apply only one delta at a time.
type Executor struct {
	Fleet     *fleet.Fleet
	Releases  Releases
	Snapshots Snapshots // nil unless the delta restores a snapshot
	// Notify receives progress events. It is called from many goroutines, but never concurrently.
	Notify func(Event)

	// Tests set these fields. If they are zero, Apply uses the real hosts and the real cluster.
	checks         check.Checker
	nodes          drain.Nodes
	tokens         daemons.Tokens
	reachableLimit time.Duration

	delta   *plan.Delta
	session *step.Session
	parts   parts
	redact  func(string) string // hides the delta's secrets in a message

	notify   sync.Mutex
	progress map[string]*hostProgress
}

// Apply executes the delta. Steps run in parallel, each after its dependencies. When a step fails,
// its dependents are skipped and the other steps continue. When ctx is canceled or a host's lock is
// lost, no further step starts, and the running steps finish.
//
// Running services get a rolling update, in the order that package rollout decides. If an instance
// of a service fails its health check, it is rolled back, and the remaining instances are not
// updated.
//
// Processes that were started outside a rolling update get a health check at the end.
//
// A resource that is already in the desired state is adopted: the host's state file records it as
// managed by kinstall. For a delta without changes, Apply does nothing else, and it does not write
// to a host whose state file is already up to date.
//
// Apply first checks the workstation (see checkLocal). If that check fails, the report is nil and
// the error is a *LocalError. Otherwise the report lists the result of every step. The error is nil
// if every step finished. If not, it is ErrInterrupted, a *FailedError or a *LockLostError, or it
// wraps both a *FailedError and a *LockLostError.
func (e *Executor) Apply(ctx context.Context, delta *plan.Delta) (*Report, error) {
	if len(delta.Problems) > 0 {
		return &Report{}, fmt.Errorf("the plan has %s; nothing was changed", english.Count(len(delta.Problems), "problem"))
	}
	e.connect(delta)
	defer e.session.Close()
	e.progress, e.redact = nil, delta.Redactor()
	if err := e.checkLocal(ctx); err != nil && ctx.Err() == nil {
		return nil, err
	}
	if _, err := delta.Observed.Cluster.Placement(); err == nil { // the plan stops pods
		if err := e.session.WatchServices(ctx); err != nil {
			return nil, err
		}
		defer e.session.Services.Stop()
	}
	if err := e.parts.begin(ctx); err != nil {
		return nil, err
	}
	serving, stopServing := context.WithCancel(context.WithoutCancel(ctx))
	defer stopServing()
	e.parts.files.AssignMirrors(serving)
	defer e.parts.daemons.DeleteTokens(context.WithoutCancel(ctx))
	ctx, stop := e.Fleet.WhileLocked(ctx)
	defer stop()
	e.session.Stopping = ctx
	begin := time.Now()
	report, err := e.recordingHistory(ctx, newRun(ctx, e).execute)
	e.parts.maintenance.Close(ctx)
	if report != nil {
		report.Services, report.Outdated = e.session.Services.Stop(), e.parts.software.Outdated()
	}
	e.parts.files.AdviseOnUploads(time.Since(begin))
	e.Fleet.DiscardUploads(err == nil) // keep the uploads after a failure, so that the next apply can resume them
	return report, err
}

// Restart restarts workloads for a rotation, and reports what happened to the Services. It fails if
// a Service had an outage that the delta does not announce.
func (e *Executor) Restart(ctx context.Context, d *plan.Delta, workloads []cluster.Workload) (*ServiceReport, error) {
	session := &step.Session{Fleet: e.Fleet, Delta: d, Stopping: ctx}
	defer session.Close()
	if err := session.WatchServices(ctx); err != nil {
		return nil, err
	}
	err := drain.Restart(ctx, session, workloads)
	return session.Services.Stop(), err
}

// Look runs the given health checks once, concurrently, and returns the error of each failed check.
// It changes nothing and needs no lock. It uses d to find out which hosts are reachable. Don't pass
// etcd health checks, because they may change the cluster by disarming etcd's NOSPACE alarm.
func (e *Executor) Look(ctx context.Context, d *plan.Delta, checks []resource.Check) map[resource.Check]error {
	session := &step.Session{Fleet: e.Fleet, Delta: d}
	defer session.Close()
	return check.New(session, nil).Look(ctx, checks)
}
