// Package objects applies and deletes Kubernetes objects and Helm releases.
package objects

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/fleet"
	"github.com/kinstall/kinstall/provision/internal/step"
)

// Appliers makes the changes of one apply.
type Appliers struct {
	*step.Session
	flush func(ctx context.Context, hosts []string) error // writes the state files

	// Deferred steps compare their effects with what the plan has announced.
	deletedData   []string
	contested     []plan.ContestedAddon
	removedAddons map[string]fact.Record
	releases      sync.Map // the *cluster.Release that was applied, by add-on

	claimsMu      sync.Mutex
	claimsWritten bool
}

// New returns the appliers for a session. The function writes the state files of hosts.
func New(s *step.Session, flush func(ctx context.Context, hosts []string) error) *Appliers {
	return &Appliers{Session: s, flush: flush}
}

// Claim adds a state record for each add-on object and Helm release that this apply may
// create or must delete. If the apply is killed, the next plan then still knows that kinstall
// manages them. The records are only added in memory; writeClaims writes them to the hosts.
//
// Call it before the first step.
func (ap *Appliers) Claim() {
	ap.deletedData, ap.contested, ap.removedAddons = ap.Delta.DeletedData(), ap.Delta.ContestedAddons(), removedAddons(ap.Delta)
	for _, item := range ap.Delta.Items {
		record, id := item.Change.Record, item.Step.Resource.ID()
		if id.Kind() == resource.KindAddon {
			if record.Content = resource.Installing; item.Change.Action == resource.Create {
				for _, m := range ap.claimHosts() {
					m.State.Put(id, record)
				}
			}
			continue
		}
		if orphan, ok := item.Step.Resource.(resource.Orphan); ok && orphan.OfAddon() {
			record = orphan.Record // an object that was dropped from a Helm release has no state record of its own yet
		}
		if found, _ := ap.Delta.ObservedObject(item.Step.ID()); !(resource.Orphan{Record: record}).OfAddon() || found.Exists || !item.Change.Changes() {
			continue
		}
		record.Content = "" // a non-empty Content would mean that the step has succeeded
		for _, m := range ap.claimHosts() {
			if _, recorded := m.State.Record(id); !recorded {
				m.State.Put(id, record)
			}
		}
	}
}

// claimHosts returns the hosts that store the state records of add-ons: all control-plane nodes
// whose state the plan could read. This includes nodes that -limit excludes, because apply locks
// those nodes too.
func (ap *Appliers) claimHosts() []*fleet.Machine {
	var all []*fleet.Machine
	for _, host := range plan.ControlPlane(ap.Fleet.Inventory) {
		if _, known := ap.Delta.Observed.Learnt(host.Name); known {
			all = append(all, ap.Fleet.Machines[host.Name])
		}
	}
	return all
}

// writeClaims writes the records that Claim created to the hosts. After one call has
// succeeded, later calls do nothing.
func (ap *Appliers) writeClaims(ctx context.Context) error {
	ap.claimsMu.Lock()
	defer ap.claimsMu.Unlock()
	if ap.claimsWritten {
		return nil
	}
	var hosts []string
	for _, m := range ap.claimHosts() {
		hosts = append(hosts, m.Host.Name)
	}
	err := ap.flush(ctx, hosts)
	ap.claimsWritten = err == nil
	return err
}

// removedAddons returns the records of the add-ons whose blocks are gone, by name.
func removedAddons(delta *plan.Delta) map[string]fact.Record {
	records := map[string]fact.Record{}
	for _, item := range delta.Items {
		if orphan, ok := item.Step.Resource.(resource.Orphan); ok && orphan.Was.Kind() == resource.KindAddon {
			records[orphan.Was.Name()] = orphan.Record
		}
	}
	return records
}

// Timeout returns the add-on's scaled timeout, or -step-timeout if that is shorter.
func (ap *Appliers) Timeout(addon string) time.Duration {
	limit := cmp.Or(ap.removedAddons[addon].Timeout, step.GateTimeout)
	for _, a := range ap.Fleet.Inventory.Addons {
		if a.Name == addon {
			limit = cmp.Or(a.Timeout, limit)
		}
	}
	limit = ap.Fleet.Scaled(limit)
	return min(limit, cmp.Or(ap.Fleet.Options.Deadlines.Step, limit))
}

// changeAddon runs the given function, which changes an add-on in the cluster. It first writes the
// add-on state records to the hosts (see Claim). The function is canceled when the add-on's
// timeout expires or the user presses Ctrl-C.
func (ap *Appliers) changeAddon(ctx context.Context, addon string, change func(context.Context) error) error {
	if err := ap.writeClaims(ctx); err != nil {
		return err
	}
	limit := ap.Timeout(addon)
	ctx, cancel := context.WithTimeoutCause(ctx, limit, fmt.Errorf("timed out after %s (the add-on's timeout, cluster.timeout_factor)", limit))
	defer cancel()
	return step.Stale(ap.UntilStopped(ctx, change))
}
