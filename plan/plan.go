// Package plan says what should be and how it differs from what is: it
// compiles an inventory into steps and compares them with observed facts.
//
// Everything here is pure: no clock, no network, no files, no randomness. The
// same inventory, lock file and authorities give the same Plan, byte for byte;
// the same Plan and Observed give the same Delta. What the user is shown is
// the Delta, and the executor carries out the Delta and nothing else.
package plan

import (
	"sync"

	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// GCPercent suits programs that make plans (see runtime/debug.SetGCPercent): most memory
// that a plan of thousands of hosts takes is in use until it is carried out, and garbage
// may not take as much again. BenchmarkPlan is run with it.
const GCPercent = 30

// Plan is what should be, on every host: steps in an order in which each
// stands after those it depends on.
type Plan struct {
	Inventory *inventory.Inventory
	Steps     []Step
	Addresses []AddressRow // the address plan

	// fingerprints are the inventory's settings as the history records them; nil if the plan
	// was not compiled.
	fingerprints map[string]string

	limited   bool               // hosts were left out
	skips     bool               // those that can't be reached are left for later
	forgotten []string           // hosts that are gone for good
	restores  *resource.Snapshot // what etcd is to begin anew with, nil for what it has
	rotates   string             // the authority that is replaced by a new one, "" for none
	reset     *reset             // how hosts leave that are to be as before; nil: their data stay
	// keyring is what API servers encrypt with in the end, keys those that lie beside
	// the authorities, by name.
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

// Limit returns the plan for some hosts only; steps of the operator's machine
// stay, steps on the cluster's API stay when they are about a host that stays.
// Edges to steps that are left out are dropped.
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

// clone returns a plan like this one, to be changed before it is used.
func (p *Plan) clone() *Plan {
	return &Plan{Inventory: p.Inventory, Steps: p.Steps, Addresses: p.Addresses, fingerprints: p.fingerprints, limited: p.limited, skips: p.skips, forgotten: p.forgotten, restores: p.restores, rotates: p.rotates, reset: p.reset, keyring: p.keyring, keys: p.keys, pki: p.pki}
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
