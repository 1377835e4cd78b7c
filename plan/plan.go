// Package plan says what should be and how it differs from what is: it
// compiles an inventory into steps and compares them with observed facts.
//
// Everything here is pure: no clock, no network, no files, no randomness. The
// same inventory, lock file and authorities give the same Plan, byte for byte;
// the same Plan and Observed give the same Delta. What the user is shown is
// the Delta, and the executor carries out the Delta and nothing else.
package plan

import (
	"slices"
	"strings"
	"sync"

	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// GCPercent suits programs that make plans (see runtime/debug.SetGCPercent): most memory
// that a plan of thousands of hosts takes is in use until it is carried out, and garbage
// may not take as much again. BenchmarkPlan is run with it.
const GCPercent = 30

// Names that stand where a host's name does. Parentheses can't occur in a host's name.
const (
	Operator = "(operator)" // the machine kinstall runs on
	Cluster  = "(cluster)"  // the cluster's API
)

// StepID names a step: HOST/RESOURCE-ID.
type StepID string

// Step is one resource on one host, and what must be done before it.
type Step struct {
	Host     string
	Resource resource.Resource
	// After names the steps that must be done before, sorted: edges within and across
	// hosts.
	After []StepID
	// Rollout is how it is carried out where it changes what serves; nil for
	// what serves nobody.
	Rollout *Rollout
	// Successor steps carry pods between hosts: where another network did so
	// before, they take over from it host by host (see Delta.handOver).
	Successor bool
	// Repeats says that it does no more to the host's network than the steps before it, which
	// were confirmed: it need not revert by itself.
	Repeats bool
	// Block is the name of the inventory's block that says how the resource is to be,
	// beside that of its host. It may not stand in the inventory: all is as it is by
	// default then. "" is that of what belongs to a change alone, and of what leaves.
	Block string
	// User is the block `step` that it stems from, nil for any other.
	User *inventory.UserStep
}

// The blocks that steps stem from.
const (
	blockCluster      = "cluster"
	blockPKI          = "pki"
	blockPreparation  = "preparation"
	blockRuntime      = "runtime"
	blockNetwork      = "network"
	blockEtcd         = "etcd"
	blockBackup       = "backup"
	blockLoadBalancer = "load_balancer"
	blockKubelet      = "kubelet"
	blockKubeProxy    = "kube_proxy"
	blockDNS          = "dns"
	blockAddon        = "addon"
	blockStep         = "step"
)

// ID returns the step's name.
func (s Step) ID() StepID { return NewStepID(s.Host, s.Resource.ID()) }

// NewStepID joins a host and a resource.
func NewStepID(host string, id resource.ID) StepID { return StepID(host + "/" + string(id)) }

// Kind is that of the step's resource.
func (id StepID) Kind() resource.Kind {
	_, of, _ := strings.Cut(string(id), "/") // no host's name has a slash
	return resource.ID(of).Kind()
}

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
	cached  *index
}

// AddressRow is one host's line of the address plan.
type AddressRow struct {
	Host      string `json:"host"`
	Address   string `json:"address"`
	PodSubnet string `json:"pod_subnet"`
	Bridge    string `json:"bridge_address"`
	Routes    int    `json:"routes"`
	// With dual-stack only.
	AddressV6   string `json:"address_v6,omitempty"`
	PodSubnetV6 string `json:"pod_subnet_v6,omitempty"`
	BridgeV6    string `json:"bridge_address_v6,omitempty"`
}

// Hosts returns the names of the real hosts that have steps, in inventory order.
func (p *Plan) Hosts() []string {
	return p.look().Hosts()
}

// look returns the plan's index. The steps must not change after the first call.
func (p *Plan) look() *index {
	p.indexed.Do(func() { p.cached = newIndex(p.Inventory, p.Steps, p.Addresses) })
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
	limited := p.another()
	limited.Steps, limited.limited = nil, true
	kept := map[StepID]bool{}
	for _, s := range p.Steps {
		keep := stay[s.Host]
		if s.Host == Cluster {
			host := about(s.Resource)
			keep = host == "" || stay[host]
		}
		if !keep {
			continue
		}
		s.After = keptOnly(s.After, kept)
		kept[s.ID()] = true
		limited.Steps = append(limited.Steps, s)
	}
	return limited
}

// another returns a plan like this one, to be changed before it is used.
func (p *Plan) another() *Plan {
	return &Plan{Inventory: p.Inventory, Steps: p.Steps, Addresses: p.Addresses, fingerprints: p.fingerprints, limited: p.limited, skips: p.skips, forgotten: p.forgotten, restores: p.restores, rotates: p.rotates, reset: p.reset, keyring: p.keyring, keys: p.keys, pki: p.pki}
}

func keptOnly(ids []StepID, kept map[StepID]bool) []StepID {
	var rest []StepID
	for _, id := range ids {
		if kept[id] {
			rest = append(rest, id)
		}
	}
	return rest
}

// builder collects steps while an inventory is compiled.
type builder struct {
	inventory   *inventory.Inventory
	lock        inventory.Lock
	authorities Authorities
	steps       []Step
	places      map[StepID]int      // in steps
	block       string              // of the steps that are added now
	user        *inventory.UserStep // likewise
}

func newBuilder(inv *inventory.Inventory, lock inventory.Lock, authorities Authorities) builder {
	return builder{inventory: inv, lock: lock, authorities: authorities, places: map[StepID]int{}}
}

// add appends a step and returns its ID. Adding a resource twice on one host
// is a bug, unless it is of a kind that several
// components may ask for: then the edges are joined.
func (b *builder) add(host string, r resource.Resource, after ...[]StepID) StepID {
	return b.addStep(Step{Host: host, Resource: r}, after...)
}

func (b *builder) addStep(step Step, after ...[]StepID) StepID {
	step.Block, step.User = b.block, b.user
	id, before := step.ID(), slices.Concat(append(after, step.After)...)
	if i, twice := b.places[id]; twice {
		if !describe(step.Resource.ID()).Shared {
			panic("plan: step " + string(id) + " added twice")
		}
		b.steps[i].After = sortIDs(append(before, b.steps[i].After...))
		return id
	}
	step.After = sortIDs(before)
	b.places[id] = len(b.steps)
	b.steps = append(b.steps, step)
	return id
}

// resource returns what a step brings that was added before, nil if there is none.
func (b *builder) resource(host string, id resource.ID) resource.Resource {
	if i, ok := b.places[NewStepID(host, id)]; ok {
		return b.steps[i].Resource
	}
	return nil
}

// describe returns what has to be known of a resource's kind; nothing of one
// that a host remembers from another version of kinstall.
func describe(id resource.ID) resource.Descriptor {
	d, _ := resource.Describe(id.Kind())
	return d
}

// sortedIDs returns names sorted, each once, and "" left out.
func sortedIDs(ids []StepID) []StepID { return sortIDs(slices.Clone(ids)) }

// sortIDs does so in place.
func sortIDs(ids []StepID) []StepID {
	slices.Sort(ids)
	unique := slices.Compact(ids)
	if len(unique) > 0 && unique[0] == "" {
		unique = unique[1:]
	}
	if len(unique) == 0 {
		return nil
	}
	return unique
}

// Authorities is what compiling needs to know of the operator's pki
// directory. An authority that does not exist yet has no bytes.
type Authorities interface {
	// Certificate returns an authority's certificate in PEM, nil if there is none.
	Certificate(name string) []byte
	// Chain returns what follows a certificate that the authority signed where it
	// is served, in PEM: its own and those above it but for the root; nil of a root.
	Chain(name string) []byte
	// SHA256 returns the digest of a part's file, "" if there is none.
	SHA256(name string, part resource.Part) string
	// Encrypted reports whether an authority's private key is encrypted in its file.
	Encrypted(name string) bool
	// Exists reports whether the authority is there.
	Exists(name string) bool
	// Stage returns what the replacement of an authority by a new one comes to with the
	// plan, "" for nothing.
	Stage(name string) resource.Stage
	// EncryptionKeys returns what is known of the keys that API servers encrypt with,
	// by name: those in use, and those of before.
	EncryptionKeys() map[string]resource.EncryptionKeyFile
}
