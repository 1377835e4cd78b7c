package render

import (
	"net"
	"slices"
	"strconv"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// FormatVersion of the JSON document. The part after the dot grows when
// something is added, the part before it when something is changed or removed:
// a reader should accept any document whose first part it knows, and ignore
// attributes it does not know.
const FormatVersion = "1.6"

// Document is a delta as readers see it, without secrets and without the world it
// was computed from: it is written as JSON and read again, and every other form
// (Text) is made of it alone. docs/reference/plan-json.md describes it to its readers.
type Document struct {
	FormatVersion string            `json:"format_version"`
	Cluster       Cluster           `json:"cluster"`
	Applicable    bool              `json:"applicable"` // no problems, nobody unreachable but whom apply goes on without
	Summary       plan.Summary      `json:"summary"`
	Hosts         []Host            `json:"hosts"`             // in inventory order
	Risks         []Risk            `json:"risks"`             // what should be known before anything else
	History       *History          `json:"history,omitempty"` // absent if the hosts have recorded no apply
	Changes       []Change          `json:"changes"`           // by place as in Text; within a place in an order that can be carried out
	Later         []Later           `json:"later"`             // changes that wait for unreachable hosts
	Gates         []Gate            `json:"gates"`
	Upgrade       *Upgrade          `json:"upgrade,omitempty"` // where versions change on a cluster that lives
	Phases        []plan.Phase      `json:"phases,omitempty"`  // that an apply goes through, in their order
	Rollouts      []Rollout         `json:"rollouts"`          // of members that serve; empty on a first installation
	Problems      []plan.Problem    `json:"problems"`
	Addresses     []plan.AddressRow `json:"addresses"`
	// Health lists defects of the running cluster, and checks that could not run.
	// They don't block an apply.
	Health []plan.HealthFinding `json:"health,omitempty"`
	// Elsewhere are hosts that the plan names and is not for.
	Elsewhere []Host `json:"elsewhere,omitempty"`
	// Blocks are where the inventory's blocks that changes name stand, as FILE:LINE;
	// none of those that are left out, and are as they are by default.
	Blocks map[string]string `json:"blocks,omitempty"`
}

// Cluster says what the plan is for.
type Cluster struct {
	Name     string `json:"name"`
	Version  string `json:"version"`
	Endpoint string `json:"endpoint"`
	Error    string `json:"error,omitempty"` // why the API was not observed
	Hint     string `json:"hint,omitempty"`  // what may be done about that
	// EndpointAddress is where the endpoint's name leads, "" where the inventory
	// does not say.
	EndpointAddress string    `json:"endpoint_address,omitempty"`
	Balancer        *Balancer `json:"balancer,omitempty"` // none: the endpoint is a master's, or provided by others
	Network         *Network  `json:"network,omitempty"`  // of pods; only documents of before have none
}

// Balancer is what spreads clients over the API servers.
type Balancer struct {
	Kind           string   `json:"kind"`
	Hosts          []string `json:"hosts"` // that carry it for others
	Port           int      `json:"port,omitempty"`
	VirtualAddress string   `json:"virtual_address,omitempty"`
}

// Network is that of the pods.
type Network struct {
	Kind          string `json:"kind"`
	Reached       string `json:"reached"` // how hosts reach each other's pods, in words
	PodCIDR       string `json:"pod_cidr,omitempty"`
	ServiceCIDR   string `json:"service_cidr,omitempty"`
	PodCIDRv6     string `json:"pod_cidr_v6,omitempty"`
	ServiceCIDRv6 string `json:"service_cidr_v6,omitempty"`
}

// Host is one host and how it stands.
type Host struct {
	Name    string `json:"name"`
	Address string `json:"address"`
	// Roles are those of the inventory, sorted.
	Roles  []string `json:"roles,omitempty"`
	Status string   `json:"status"` // unchanged, changed or unreachable
	Error  string   `json:"error,omitempty"`
	Hint   string   `json:"hint,omitempty"` // what may be done about the error
	// Skipped: apply goes on without it, see plan.Plan.SkipUnreachable.
	Skipped bool `json:"skipped,omitempty"`
	Leaves  bool `json:"leaves,omitempty"` // it left the inventory
	New     bool `json:"new,omitempty"`    // kinstall has not been at work there
	// Place is that of its block, as FILE:LINE.
	Place string `json:"place,omitempty"`
}

// Change is one resource that would change.
type Change struct {
	Host string      `json:"host"` // or "(operator)", "(cluster)"
	ID   resource.ID `json:"id"`   // KIND:NAME
	Kind string      `json:"kind"`
	Name string      `json:"name"`
	// The host undoes the change by itself unless it is reached again.
	RevertsItself bool `json:"armed,omitempty"`
	// Brief says what a new resource is where its fields and text do not.
	Brief []string `json:"brief,omitempty"`
	// Binary stands in the place of a text that is none.
	Binary *Binary `json:"binary,omitempty"`
	// After names the changes and gates that it waits for.
	After []plan.StepID `json:"after,omitempty"`
	// Block is the inventory's block that says how the resource is to be, beside that
	// of its host.
	Block string `json:"block,omitempty"`
	// ReadBy names the programs that are started with it.
	ReadBy []plan.StepID `json:"read_by,omitempty"`
	// Checks are what is seen of it before it counts as done.
	Checks []string `json:"checks,omitempty"`
	resource.Change
}

// Binary is content before and after that can't be shown.
type Binary struct {
	Name   string `json:"name"` // as that of a resource.Text
	Before int    `json:"before"`
	After  int    `json:"after"` // bytes
}

// Gate is a condition that is waited for.
type Gate struct {
	Host string      `json:"host"`
	ID   resource.ID `json:"id"`
	Text string      `json:"text"`
	// Position is the number of Changes that stand before it.
	Position int `json:"position"`
	// After is as that of a Change.
	After []plan.StepID `json:"after,omitempty"`
}

// NewDocument describes a delta. What is sensitive is left out.
func NewDocument(d *plan.Delta) Document {
	inv := d.Plan.Inventory
	doc := Document{
		FormatVersion: FormatVersion,
		Cluster:       clusterOf(inv),
		Applicable:    len(d.Problems) == 0 && !d.Blocked(),
		Summary:       d.Summary(),
		Hosts:         []Host{},
		Risks:         risksOf(d),
		Changes:       []Change{},
		Later:         laterOf(d),
		Gates:         []Gate{},
		Upgrade:       upgradeOf(d),
		Phases:        d.Phases(),
		Rollouts:      append([]Rollout{}, rolloutsOf(d)...),
		Problems:      append([]plan.Problem{}, d.Problems...),
		Health:        d.Health,
		Addresses:     append([]plan.AddressRow{}, d.Plan.Addresses...),
	}
	if err := d.Observed.ClusterErr; err != nil {
		doc.Cluster.Error, doc.Cluster.Hint = err.Error(), advice(err)
	}
	doc.addHistory(d.History())
	changed := doc.addChanges(d)
	for _, name := range d.Hosts() {
		host := hostOf(d, name)
		if changed[name] {
			host.Status = "changed"
		}
		if err := d.Unreachable[name]; err != nil {
			host.Status, host.Error, host.Hint, host.Skipped = "unreachable", err.Error(), advice(err), !d.Blocked()
		}
		doc.Hosts = append(doc.Hosts, host)
	}
	for _, p := range d.Problems {
		named := func(h Host) bool { return h.Name == p.Host }
		if host := hostOf(d, p.Host); host.Address != "" && !slices.ContainsFunc(doc.Hosts, named) && !slices.ContainsFunc(doc.Elsewhere, named) {
			doc.Elsewhere = append(doc.Elsewhere, host)
		}
	}
	return doc
}

// clusterOf is what an inventory says of the cluster as a whole.
func clusterOf(inv *inventory.Inventory) Cluster {
	c := Cluster{
		Name: inv.Cluster.Name, Version: inv.Cluster.Version,
		Endpoint: net.JoinHostPort(inv.Cluster.Endpoint.Host, strconv.Itoa(inv.Cluster.Endpoint.Port)),
		Network: &Network{
			Kind: inv.Network.Kind, Reached: plan.Reached(inv),
			PodCIDR: written(inv.Cluster.PodCIDR), ServiceCIDR: written(inv.Cluster.ServiceCIDR),
			PodCIDRv6: written(inv.Cluster.PodCIDRv6), ServiceCIDRv6: written(inv.Cluster.ServiceCIDRv6),
		},
	}
	if a := written(inv.Cluster.Endpoint.Address); a != inv.Cluster.Endpoint.Host {
		c.EndpointAddress = a
	}
	if b := inv.LoadBalancer; b != nil {
		c.Balancer = &Balancer{Kind: b.Kind, Hosts: append([]string{}, b.Hosts...), Port: b.Port, VirtualAddress: written(b.VirtualAddress)}
	}
	return c
}

// written is an address or a network as text, "" for none.
func written(a interface {
	IsValid() bool
	String() string
}) string {
	if !a.IsValid() {
		return ""
	}
	return a.String()
}

// addChanges lists what changes and what is waited for, by place, and reports
// where something changes.
func (doc *Document) addChanges(d *plan.Delta) (changed map[string]bool) {
	changed = map[string]bool{}
	byPlace, waits, readers := map[string][]plan.Item{}, d.Waits(), readersOf(d)
	for _, item := range d.Items {
		if item.Change.Action != resource.NoOp {
			byPlace[item.Step.Host] = append(byPlace[item.Step.Host], item)
		}
	}
	for _, place := range placesOf(d, byPlace) {
		for _, item := range byPlace[place] {
			id := item.Step.Resource.ID()
			if gate, ok := item.Step.Resource.(resource.Gate); ok {
				doc.Gates = append(doc.Gates, Gate{Host: place, ID: id, Text: gate.Text, Position: len(doc.Changes), After: waits[item.Step.ID()]})
				continue
			}
			changed[place] = true
			change := changeOf(item)
			change.After, change.ReadBy = waits[item.Step.ID()], readers[item.Step.ID()]
			doc.remember(d, change.Block)
			doc.Changes = append(doc.Changes, change)
		}
	}
	return changed
}

func changeOf(item plan.Item) Change {
	id := item.Step.Resource.ID()
	c := Change{
		Host: item.Step.Host, ID: id, Kind: string(id.Kind()), Name: id.Name(), RevertsItself: item.RevertsItself(), Brief: briefOf(item), Change: redacted(*item.Change),
		Block: item.Step.Block, Checks: checksOf(item.Step),
	}
	if text := c.Text; text != nil && (isBinary(text.Before) || isBinary(text.After)) {
		if c.Text = nil; text.Before != text.After {
			c.Binary = &Binary{text.Name, len(text.Before), len(text.After)}
		}
	}
	return c
}

// briefOf is what a new certificate is.
func briefOf(item plan.Item) []string {
	c, ok := item.Step.Resource.(resource.Certificate)
	if !ok || item.Change.Action != resource.Create && item.Change.Action != resource.Deferred {
		return nil
	}
	brief := []string{"CN=" + c.CommonName}
	if n := len(c.DNSNames) + len(c.Addresses); n > 0 {
		brief = append(brief, count(n, "SAN"))
	}
	return brief
}

// hostOf is one host, as far as its name tells: without an address where it is
// none of the inventory and none that leaves.
func hostOf(d *plan.Delta, name string) Host {
	host := Host{Name: name, Status: "unchanged", Place: d.Plan.Inventory.Places[inventory.HostBlock(name)]}
	if h, ok := d.Plan.Inventory.Host(name); ok {
		host.Address, host.Roles = written(h.Address), h.Roles
	} else {
		for _, l := range d.Leaving {
			if l.Name == name {
				host.Address, host.Leaves = l.Address, true
			}
		}
	}
	if o, observed := d.Observed.Hosts[name]; observed && o.Err == nil {
		host.New = len(o.Facts.Host.State.Resources) == 0
	}
	return host
}

// blocked reports whether hosts that can't be reached keep apply from beginning.
func (doc *Document) blocked() bool {
	return slices.ContainsFunc(doc.Hosts, func(h Host) bool { return h.Error != "" && !h.Skipped })
}

// redacted is a change without anything sensitive, should a kind have left
// something in it.
func redacted(c resource.Change) resource.Change {
	c.Evidence, c.Removes, c.Record = "", nil, fact.Record{} // for who applies it
	if c.Sensitive {
		c.Text = nil
	}
	fields := append([]resource.Field{}, c.Fields...)
	for i, f := range fields {
		if f.Sensitive {
			fields[i] = resource.Field{Name: f.Name, Sensitive: true}
		}
	}
	if c.Fields = nil; len(fields) > 0 {
		c.Fields = fields
	}
	return c
}
