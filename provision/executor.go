// Package provision carries a delta out on a fleet, and nothing else: before it overwrites a
// file it checks that the file is still what the delta was computed from. How a kind of
// resource is carried out stands in one table, in appliers.go.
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

// Executor carries out deltas, one at a time.
type Executor struct {
	Fleet     *fleet.Fleet
	Releases  Releases
	Snapshots Snapshots // nil unless the delta restores one
	// Notify is told what happens, from many goroutines but never concurrently.
	Notify func(Event)

	delta        *plan.Delta
	originals    map[string][]fact.Original // what it takes over, by host
	mirrors      map[string]*mirror         // by the host that is served
	repositories map[string]need            // of a bundle, by the host that installs from it
	// reverts has the hosts undo by themselves what cuts them off.
	reverts *reverts

	// stopping ends when no further step is to begin: what only waits gives up then.
	stopping context.Context
	// nodes cordons and drains nodes; nil stands for the real ones.
	nodes nodes
	// tokens are what kubelets join with; nil stands for the real ones.
	tokens tokens
	// checks asks hosts and the cluster; nil stands for the real ones.
	checks checker
	paths  podPaths
	// patience with pods' hosts that don't reach each other; 0 stands for reachableTimeout.
	patience time.Duration

	notify   sync.Mutex
	progress map[string]*hostProgress

	clientMu sync.Mutex
	client   *cluster.Client

	joining *joining
	hosts   sync.Map // *hostWork by name

	releases      sync.Map // the *cluster.Release that was applied, by add-on
	claimsMu      sync.Mutex
	claimsWritten bool // see claimAddons

	pendingMu sync.Mutex
	pending   map[plan.StepID]fact.Record // of turns under way
}

// hostWork is what the steps of one host share.
type hostWork struct {
	packages  packageManager
	transfers chan struct{} // one for each that runs

	noting sync.Mutex
	noted  bool // what was there before, see noteOriginals
}

func (e *Executor) work(host string) *hostWork {
	stored, _ := e.hosts.LoadOrStore(host, &hostWork{transfers: make(chan struct{}, transfersPerHost)})
	w, _ := stored.(*hostWork)
	return w
}

// facts are those the delta was computed from.
func (e *Executor) facts(host string) fact.Set { return e.delta.Observed.Facts(host) }

// Apply carries out the delta: in parallel, each step after those it depends
// on. A failed step stops what depends on it; everything else goes on. When
// ctx ends, or the lock of a host is lost, no further step begins and those
// under way are finished.
//
// Members of what serves are changed in turns, as package rollout decides: one
// that is not seen to work gets its previous bytes back, and stops its group.
//
// What was started beside that is looked at once more when all else is done.
//
// What is as desired already is adopted: the hosts' states say from then on that
// it is managed. That is all there is to a delta without changes, and costs
// nothing on hosts whose state says so already.
//
// First of all, what is needed on this machine is checked (see checkLocal). If that
// fails, the report is nil and the error a *LocalError. Else the report is complete, and
// the error is nil when every step finished, or ErrInterrupted, a *FailedError, a
// *LockLostError, or both of these joined.
func (e *Executor) Apply(ctx context.Context, delta *plan.Delta) (*Report, error) {
	if len(delta.Problems) > 0 {
		return &Report{}, fmt.Errorf("%d problems stand in the way; nothing was changed", len(delta.Problems))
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
	e.joining, e.mirrors = &joining{}, e.assignMirrors(serving)
	defer func() {
		e.joining.forget(context.WithoutCancel(ctx), e)
		if e.client != nil {
			e.client.Close()
		}
	}()
	ctx, stop := e.Fleet.WhileLocked(ctx)
	defer stop()
	e.stopping = ctx
	return e.recordingHistory(ctx, newRun(ctx, e).execute)
}
