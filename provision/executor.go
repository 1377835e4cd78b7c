// Package provision applies a delta to a fleet of hosts. Before it overwrites a file, it checks
// that the file has not changed since the delta was computed. The table in appliers.go maps each
// resource kind to the function that applies it.
package provision

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/provision/cluster"
	"github.com/kinstall/kinstall/provision/fleet"
)

// Executor applies deltas, one at a time.
type Executor struct {
	Fleet     *fleet.Fleet
	Releases  Releases
	Snapshots Snapshots // nil unless the delta restores a snapshot
	// Notify receives progress events. It is called from many goroutines, but never concurrently.
	Notify func(Event)

	delta        *plan.Delta
	originals    map[string][]fact.Original // the resources whose original state this run must save, by host
	mirrors      map[string]*mirror         // the mirror that each host downloads from, by host name
	repositories map[string]neededRelease   // the bundled package repository that each host installs from, by host name
	// reverts manages the automatic rollback of steps that may break SSH access.
	reverts *reverts

	// stopping is canceled when no further step may start. Steps that only wait then end early.
	stopping context.Context
	// nodes cordons and drains nodes. If it is nil, Apply uses the real cluster.
	nodes nodes
	// tokens manages the kubelets' bootstrap tokens. If it is nil, Apply uses the real cluster.
	tokens tokens
	// checks runs the health checks. If it is nil, Apply uses the real hosts and cluster.
	checks checker
	paths  podPaths
	// reachableLimit limits the wait for pod connectivity between hosts. 0 selects reachableTimeout.
	reachableLimit time.Duration

	notify   sync.Mutex
	progress map[string]*hostProgress

	clientMu sync.Mutex
	client   *cluster.Client

	bootstrapTokens *bootstrapTokens
	hosts           sync.Map // *hostWork by name

	releases      sync.Map // the *cluster.Release that was applied, by add-on
	claimsMu      sync.Mutex
	claimsWritten bool // see claimAddons

	pendingMu sync.Mutex
	pending   map[plan.StepID]fact.Record // records of rolling updates in progress
}

// hostWork is the state that the steps of one host share.
type hostWork struct {
	packages  packageManager
	transfers chan struct{} // semaphore with one element for each running transfer

	originalsMu    sync.Mutex
	originalsSaved bool // the host's originals are saved; see saveOriginals
}

func (e *Executor) work(host string) *hostWork {
	stored, _ := e.hosts.LoadOrStore(host, &hostWork{transfers: make(chan struct{}, transfersPerHost)})
	w, _ := stored.(*hostWork)
	return w
}

// facts returns the facts of a host at plan time.
func (e *Executor) facts(host string) fact.Set { return e.delta.Observed.Facts(host) }

// Apply executes the delta. Steps run in parallel, each after its dependencies. When a step fails,
// its dependents are skipped and the other steps continue. When ctx is canceled or a host's lock is
// lost, no further step starts, and the running steps finish.
//
// Running services get a rolling update, in the order that package rollout decides. A member that
// fails its health check is rolled back, and the update of its group stops.
//
// Processes that were started outside a rolling update get a health check at the end.
//
// A resource that is already in the desired state is adopted: the host's state records it as
// managed. For a delta without changes, Apply does nothing else, and it does not write to a host
// whose state is already up to date.
//
// Apply first checks the workstation (see checkLocal). If that fails, the report is nil and the
// error is a *LocalError. Otherwise the report is complete. The error is then nil if every step
// finished, or else ErrInterrupted, a *FailedError, a *LockLostError, or the last two joined.
func (e *Executor) Apply(ctx context.Context, delta *plan.Delta) (*Report, error) {
	if len(delta.Problems) > 0 {
		return &Report{}, fmt.Errorf("the plan has %d problems; nothing was changed", len(delta.Problems))
	}
	e.delta, e.client, e.pending, e.paths = delta, nil, map[plan.StepID]fact.Record{}, podPaths{}
	e.progress, e.originals = nil, delta.Originals()
	e.hosts.Clear()
	e.releases.Clear()
	e.claimsWritten = false
	if err := e.checkLocal(ctx); err != nil && ctx.Err() == nil {
		return nil, err
	}
	e.reverts = newReverts(delta, e.Fleet.Options.ConfirmTimeout)
	if e.checks == nil {
		e.checks = clusterChecks{Executor: e}
	}
	if e.nodes == nil {
		e.nodes = clusterNodes{e}
	}
	if e.tokens == nil {
		e.tokens = clusterTokens{e}
	}
	serving, stopServing := context.WithCancel(context.WithoutCancel(ctx))
	defer stopServing()
	e.bootstrapTokens, e.mirrors = &bootstrapTokens{}, e.assignMirrors(serving)
	defer func() {
		e.bootstrapTokens.deleteAll(context.WithoutCancel(ctx), e)
		if e.client != nil {
			e.client.Close()
		}
	}()
	ctx, stop := e.Fleet.WhileLocked(ctx)
	defer stop()
	e.stopping = ctx
	report, err := e.recordingHistory(ctx, newRun(ctx, e).execute)
	e.Fleet.DiscardUploads(err == nil) // after a failure, the next apply resumes them
	return report, err
}
