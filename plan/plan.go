// Package plan compiles an inventory into steps, and compares the steps with the observed state.
// Compile and Plan.Diff are the entry points. The packages below plan/internal hold the components,
// the preflight checks and the ordering rules.
//
// Everything here is pure: it uses no clock, network, files or randomness. The same inventory, lock
// file and CAs give the same Plan, and the same Plan and Observed give the same Delta. The user is
// shown the Delta, and the executor runs exactly that Delta.
package plan

import (
	"sync"

	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// GCPercent is the recommended argument of runtime/debug.SetGCPercent for programs that make plans.
// A plan for thousands of hosts keeps most of its memory until it is applied, so the default would
// double the memory use. BenchmarkPlan uses this value.
const GCPercent = 30

// Plan is the desired state of all hosts. Each step is listed after its dependencies.
type Plan struct {
	Inventory *inventory.Inventory
	Steps     []Step
	Addresses []AddressRow // the addresses and pod subnets of each host

	// fingerprints holds the inventory's settings in the form that the apply history stores. It is
	// nil if the plan does not come from Compile.
	fingerprints map[string]string

	limited   bool               // Limit excluded some hosts
	skips     bool               // unreachable hosts are skipped
	forgotten []string           // permanently lost hosts
	restores  *resource.Snapshot // the backup to restore, or nil
	rotates   string             // the CA to rotate, or ""
	ends      TakeoverEnd        // how the plan ends a takeover from kubeadm, or ""
	reset     *reset             // the options for resetting removed hosts; nil if they are not reset and keep their data
	reboot    *RebootOptions     // the options of a rolling reboot, or nil
	// checksReboots is true if the hosts are asked whether they need a reboot.
	checksReboots bool
	// The keyring field holds the encryption keys that are in use at the end of the apply. The keys
	// field holds the key files in the pki directory, by name.
	keyring resource.Keyring
	keys    map[string]resource.EncryptionKeyFile
	// pki describes the pki directory, for Plan.CheckPKI. It is nil if there is nothing to check.
	pki *resource.PKICopy

	indexed sync.Once
	cached  *model.Index
}

// Hosts returns the names of the real hosts that have steps, in inventory order.
func (p *Plan) Hosts() []string {
	return p.index().Hosts()
}

// index returns the plan's index. The steps must not change after the first call.
func (p *Plan) index() *model.Index {
	p.indexed.Do(func() { p.cached = model.NewIndex(p.Inventory, p.Steps, p.Addresses) })
	return p.cached
}

// Limit returns a plan that changes only the given hosts. It also keeps the steps on the local
// machine. It keeps the cluster-wide steps too, except for those that concern an excluded host,
// such as the step for that host's Node object. Dependencies on the removed steps are dropped.
func (p *Plan) Limit(hosts []string) *Plan {
	if len(hosts) == 0 {
		return p
	}
	stay := map[string]bool{Operator: true}
	for _, h := range hosts {
		stay[h] = true
	}
	limited := p.clone()
	limited.Steps, limited.limited = nil, true
	kept := map[StepID]bool{}
	for _, s := range p.Steps {
		keep := stay[s.Host]
		if s.Host == Cluster {
			host := subjectHost(s.Resource)
			keep = host == "" || stay[host]
		}
		if !keep {
			continue
		}
		s.After = filterIDs(s.After, kept)
		kept[s.ID()] = true
		limited.Steps = append(limited.Steps, s)
	}
	return limited
}

// clone returns a shallow copy of the plan. The caller may modify the copy only before the copy's
// index is built, which happens on first use.
func (p *Plan) clone() *Plan {
	return &Plan{Inventory: p.Inventory, Steps: p.Steps, Addresses: p.Addresses, fingerprints: p.fingerprints, limited: p.limited, skips: p.skips, forgotten: p.forgotten, restores: p.restores, rotates: p.rotates, ends: p.ends, reset: p.reset, reboot: p.reboot, checksReboots: p.checksReboots, keyring: p.keyring, keys: p.keys, pki: p.pki}
}

func filterIDs(ids []StepID, kept map[StepID]bool) []StepID {
	var rest []StepID
	for _, id := range ids {
		if kept[id] {
			rest = append(rest, id)
		}
	}
	return rest
}
