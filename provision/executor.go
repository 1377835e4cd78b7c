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
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/provision/cluster"
	"github.com/kinstall/kinstall/provision/fleet"
)

// Executor applies the changes that a plan.Delta lists. It can apply only one delta at a time.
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
	// The field "reverts" manages the automatic rollback of steps that may break SSH access.
	reverts *reverts

	// The field stopping is canceled when the run is interrupted or loses a lock. No further step
	// starts after that, and steps that only wait for a condition end early.
	stopping context.Context
	// The field nodes cordons and drains nodes. If it is nil, Apply uses the real cluster.
	nodes nodes
	// The field tokens manages the kubelets' bootstrap tokens. If it is nil, Apply uses the real
	// cluster.
	tokens tokens
	// The field "checks" runs the health checks. If it is nil, Apply uses the real hosts and
	// cluster.
	checks checker
	paths  podPaths
	// reachableLimit limits the wait for pod connectivity between hosts. 0 selects
	// reachableTimeout.
	reachableLimit time.Duration

	// The fields destructive and contested hold what the plan has announced. Deferred steps check them.
	destructive   []plan.DestructiveChange
	contested     []plan.ContestedAddon
	removedAddons map[string]fact.Record
	redact        func(string) string // hides the delta's secrets in a message
	notify        sync.Mutex
	progress      map[string]*hostProgress

	clientMu sync.Mutex
	client   *cluster.Client

	bootstrapTokens *bootstrapTokens
	hosts           sync.Map // *hostWork by name

	releases      sync.Map // the *cluster.Release that was applied, by add-on
	claimsMu      sync.Mutex
	claimsWritten bool // writeClaims has written the state records of add-ons to the hosts

	pendingMu sync.Mutex
	pending   map[plan.StepID]fact.Record // state records of rolling updates, kept here until the health check passes
}

// hostWork is the state that the steps of one host share.
type hostWork struct {
	packages  packageManager
	transfers chan struct{} // semaphore with one element for each running transfer

	originalsMu    sync.Mutex
	originalsSaved bool // the host's original state has been saved for a later reset; see saveOriginals
}

func (e *Executor) work(host string) *hostWork {
	stored, _ := e.hosts.LoadOrStore(host, &hostWork{transfers: make(chan struct{}, transfersPerHost)})
	w, _ := stored.(*hostWork)
	return w
}

// The method facts returns the facts of a host at plan time.
func (e *Executor) facts(host string) fact.Set { return e.delta.Observed.Facts(host) }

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
	e.delta, e.client, e.pending, e.paths = delta, nil, map[plan.StepID]fact.Record{}, podPaths{}
	e.progress, e.originals = nil, delta.Originals()
	e.hosts.Clear()
	e.releases.Clear()
	e.claimsWritten, e.redact = false, delta.Redactor()
	e.destructive, e.contested, e.removedAddons = delta.Destructive(), delta.ContestedAddons(), removedAddons(delta)
	if err := e.checkLocal(ctx); err != nil && ctx.Err() == nil {
		return nil, err
	}
	if err := e.beginReboots(ctx); err != nil {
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
	e.Fleet.DiscardUploads(err == nil) // keep the uploads after a failure, so that the next apply can resume them
	return report, err
}
