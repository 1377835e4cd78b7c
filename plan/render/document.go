package render

import (
	"net"
	"slices"
	"strconv"

	"github.com/kinstall/kinstall/internal/english"
	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/internal/intent"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// FormatVersion is the version of the JSON document, as MAJOR.MINOR. MINOR increases when something
// is added, MAJOR when something is changed or removed. Readers should accept any document with a
// known MAJOR, and ignore unknown attributes.
const FormatVersion = "1.11"

// Document is a plan without secrets or raw observations. It can be written as JSON and read back,
// and all other formats are rendered from it. docs/reference/plan-json.md describes it for users.
type Document struct {
	FormatVersion string            `json:"format_version"`
	Offline       *Offline          `json:"offline,omitempty"` // present in the output of `kinstall diff`
	Cluster       Cluster           `json:"cluster"`
	Applicable    bool              `json:"applicable"` // true if there are no problems and every unreachable host is skipped
	Summary       plan.Summary      `json:"summary"`
	Hosts         []Host            `json:"hosts"`             // in inventory order
	Risks         []Risk            `json:"risks"`             // the risks to review before applying
	History       *History          `json:"history,omitempty"` // absent if the hosts have recorded no apply
	Changes       []Change          `json:"changes"`           // grouped by host as in the text output; each group is in a valid execution order
	Later         []Later           `json:"later"`             // changes that wait for unreachable hosts
	Gates         []Gate            `json:"gates"`
	Upgrade       *Upgrade          `json:"upgrade,omitempty"` // present if the plan changes versions on a running cluster
	Phases        []plan.Phase      `json:"phases,omitempty"`  // the phases of the apply, in order
	Rollouts      []Rollout         `json:"rollouts"`          // the rolling updates of running services; empty on a first installation
	Problems      []plan.Problem    `json:"problems"`
	Addresses     []plan.AddressRow `json:"addresses"`
	// Intents is the summary: what happens to hosts, versions, add-ons, settings and workloads.
	Intents []intent.Line `json:"intents,omitempty"`
	// Settings lists the edited settings of the inventory.
	Settings []intent.Edit `json:"settings,omitempty"`
	// Warnings lists the warnings about the inventory and its files.
	Warnings []inventory.JSONDiagnostic `json:"warnings,omitempty"`
	// Health lists defects of the running cluster, and checks that could not run.
	// They don't block an apply.
	Health []plan.HealthFinding `json:"health,omitempty"`
	// Workloads lists the effects of drains and reboots on applications, the worst first.
	Workloads []plan.WorkloadEffect `json:"workloads,omitempty"`
	// Services lists the effects on Services, the worst first.
	Services []plan.WorkloadEffect `json:"services,omitempty"`
	// NodeChecks lists the user's checks that run before or after the maintenance of each node.
	NodeChecks []NodeCheck `json:"node_checks,omitempty"`
	// Elsewhere lists hosts that a problem refers to but that the plan does not cover.
	Elsewhere []Host `json:"elsewhere,omitempty"`
	// Blocks maps each inventory block that a change refers to, to its FILE:LINE. A block that the
	// inventory omits has no entry.
	Blocks map[string]string `json:"blocks,omitempty"`
	// Rules maps the name of each ordering rule in after_rules to its reason.
	Rules map[string]string `json:"rules,omitempty"`
}

// Cluster identifies the cluster that the plan applies to.
type Cluster struct {
	Name     string `json:"name"`
	Version  string `json:"version"`
	Endpoint string `json:"endpoint"`
	Error    string `json:"error,omitempty"` // why the API could not be queried
	Hint     string `json:"hint,omitempty"`  // the suggested fix for the error
	// EndpointAddress is the IP address of the endpoint's name. It is absent if the inventory does
	// not specify one.
	EndpointAddress string    `json:"endpoint_address,omitempty"`
	Balancer        *Balancer `json:"balancer,omitempty"` // absent if the endpoint is a control-plane node or an external load balancer
	Network         *Network  `json:"network,omitempty"`  // the pod network; absent only in older documents
}

// Balancer is the load balancer in front of the API servers.
type Balancer struct {
	Kind           string   `json:"kind"`
	Hosts          []string `json:"hosts"` // the hosts that run it for other hosts
	Port           int      `json:"port,omitempty"`
	VirtualAddress string   `json:"virtual_address,omitempty"`
}

// Network is the pod network.
type Network struct {
	Kind          string `json:"kind"`
	Reached       string `json:"reached"` // a description of how hosts reach pods on other hosts
	PodCIDR       string `json:"pod_cidr,omitempty"`
	ServiceCIDR   string `json:"service_cidr,omitempty"`
	PodCIDRv6     string `json:"pod_cidr_v6,omitempty"`
	ServiceCIDRv6 string `json:"service_cidr_v6,omitempty"`
}

// Host is a host and its status in the plan.
type Host struct {
	Name    string `json:"name"`
	Address string `json:"address"`
	// Roles lists the host's roles in the inventory, sorted.
	Roles  []string `json:"roles,omitempty"`
	Status string   `json:"status"` // "unchanged", "changed" or "unreachable"
	Error  string   `json:"error,omitempty"`
	Hint   string   `json:"hint,omitempty"` // the suggested fix for the error
	// Skipped is true if the host is unreachable and apply continues without it.
	Skipped bool `json:"skipped,omitempty"`
	Leaves  bool `json:"leaves,omitempty"` // the host was removed from the inventory
	New     bool `json:"new,omitempty"`    // kinstall has not installed anything on the host
	// Place is the position of the host's block, as FILE:LINE.
	Place string `json:"place,omitempty"`
}

// Change is a planned change to one resource.
type Change struct {
	Host string      `json:"host"` // a host name, "(operator)" for the local machine, or "(cluster)"
	ID   resource.ID `json:"id"`   // KIND:NAME
	Kind string      `json:"kind"`
	Name string      `json:"name"`
	// If true, the host rolls the change back unless kinstall can reconnect to it.
	RevertsItself bool `json:"armed,omitempty"`
	// Brief summarizes a new resource whose fields and text are not enough, such as a certificate.
	Brief []string `json:"brief,omitempty"`
	// Binary replaces text if the content is binary.
	Binary *Binary `json:"binary,omitempty"`
	// After lists the changes and gates that this change waits for.
	After []plan.StepID `json:"after,omitempty"`
	// AfterRules names the ordering rule that caused each entry of After. An ordinary prerequisite
	// has no rule.
	AfterRules map[plan.StepID]string `json:"after_rules,omitempty"`
	// Block is the inventory block that configures the resource, in addition to its host block.
	Block string `json:"block,omitempty"`
	// ReadBy lists the units and static pods that use the resource as an input.
	ReadBy []plan.StepID `json:"read_by,omitempty"`
	// Checks lists the health checks that must pass before the change is complete.
	Checks []string `json:"checks,omitempty"`
	resource.Change
}

// restartsPod reports whether a change counts both as a change and as a restart.
func (c Change) restartsPod() bool { return c.Action == resource.Update && c.Restarts(c.ID) }

// Binary gives the old and new size of content that cannot be shown as text.
type Binary struct {
	Name   string `json:"name"` // label of the content, as in Text
	Before int    `json:"before"`
	After  int    `json:"after"` // size in bytes
}

// Gate is a health check that later steps wait for.
type Gate struct {
	Host string      `json:"host"`
	ID   resource.ID `json:"id"`
	Text string      `json:"text"`
	// Position is the number of entries in changes that precede the gate.
	Position int `json:"position"`
	// After lists the changes and gates that this gate waits for.
	After []plan.StepID `json:"after,omitempty"`
	// AfterRules names the ordering rule that caused each entry of After. An ordinary prerequisite
	// has no rule.
	AfterRules map[plan.StepID]string `json:"after_rules,omitempty"`
}

// NewDocument builds the document for a delta. It omits sensitive values.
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
		Workloads:     effectsOn(d, false),
		Services:      effectsOn(d, true),
		NodeChecks:    nodeChecksOf(d),
		Addresses:     append([]plan.AddressRow{}, d.Plan.Addresses...),
	}
	if err := d.Observed.ClusterErr; err != nil {
		doc.Cluster.Error, doc.Cluster.Hint = err.Error(), advice(err)
	}
	doc.addHistory(d.History())
	changed := doc.addChanges(d)
	doc.addMeaning(d.Meaning())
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
	doc.redact(d)
	for _, p := range d.Problems {
		named := func(h Host) bool { return h.Name == p.Host }
		if host := hostOf(d, p.Host); host.Address != "" && !slices.ContainsFunc(doc.Hosts, named) && !slices.ContainsFunc(doc.Elsewhere, named) {
			doc.Elsewhere = append(doc.Elsewhere, host)
		}
	}
	return doc
}

// clusterOf returns the inventory's cluster-wide settings.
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

// The function written formats an address or prefix, or returns "" if it is not set.
func written(a interface {
	IsValid() bool
	String() string
}) string {
	if !a.IsValid() {
		return ""
	}
	return a.String()
}

// addChanges adds the delta's changes and health checks to the document, grouped by host. It
// returns the set of hosts that have changes.
func (doc *Document) addChanges(d *plan.Delta) (changed map[string]bool) {
	changed = map[string]bool{}
	byPlace, readers := map[string][]plan.Item{}, readersOf(d)
	waits, rules := d.WaitsWithRules()
	for _, item := range d.Items {
		if item.Change.Action != resource.NoOp {
			byPlace[item.Step.Host] = append(byPlace[item.Step.Host], item)
		}
	}
	for _, place := range placesOf(d, byPlace) {
		for _, item := range byPlace[place] {
			id := item.Step.Resource.ID()
			if gate, ok := item.Step.Resource.(resource.Gate); ok {
				doc.Gates = append(doc.Gates, Gate{Host: place, ID: id, Text: gate.Text, Position: len(doc.Changes), After: waits[item.Step.ID()], AfterRules: doc.addRules(rules[item.Step.ID()])})
				continue
			}
			changed[place] = true
			change := changeOf(item)
			change.After, change.ReadBy = waits[item.Step.ID()], readers[item.Step.ID()]
			change.AfterRules = doc.addRules(rules[item.Step.ID()])
			doc.remember(d, change.Block)
			doc.Changes = append(doc.Changes, change)
		}
	}
	return changed
}

// addRules takes the ordering rule behind each dependency of a step, and stores each rule's reason
// in doc.Rules. It returns the name of the rule for each dependency.
func (doc *Document) addRules(rules map[plan.StepID]*plan.Rule) map[plan.StepID]string {
	if len(rules) == 0 {
		return nil
	}
	if doc.Rules == nil {
		doc.Rules = map[string]string{}
	}
	names := make(map[plan.StepID]string, len(rules))
	for id, rule := range rules {
		names[id], doc.Rules[rule.Name] = rule.Name, rule.Reason
	}
	return names
}

func changeOf(item plan.Item) Change {
	id := item.Step.Resource.ID()
	c := Change{
		Host: item.Step.Host, ID: id, Kind: string(id.Kind()), Name: id.Name(), RevertsItself: item.RevertsItself(), Brief: briefOf(item), Change: *item.Change,
		Block: item.Step.Block, Checks: checksOf(item.Step),
	}
	if item.Step.User != nil && c.Text != nil && slices.ContainsFunc(c.Fields, wasPrivate) {
		c.Text = &resource.Text{Name: c.Text.Name, Before: notShown + "\n", After: c.Text.After}
	}
	if text := c.Text; text != nil && (isBinary(text.Before) || isBinary(text.After)) {
		if c.Text = nil; text.Before != text.After {
			c.Binary = &Binary{text.Name, len(text.Before), len(text.After)}
		}
	}
	return c
}

// briefOf summarizes a new certificate. It returns nil for other changes.
func briefOf(item plan.Item) []string {
	c, ok := item.Step.Resource.(resource.Certificate)
	if !ok || item.Change.Action != resource.Create && item.Change.Action != resource.Deferred {
		return nil
	}
	brief := []string{"CN=" + c.CommonName}
	if n := len(c.DNSNames) + len(c.Addresses); n > 0 {
		brief = append(brief, english.Count(n, "SAN"))
	}
	return brief
}

// hostOf describes the named host. The address is empty unless the host is in the inventory or is
// being removed.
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

// The method blocked reports whether an unreachable host prevents the apply.
func (doc *Document) blocked() bool {
	return slices.ContainsFunc(doc.Hosts, func(h Host) bool { return h.Error != "" && !h.Skipped })
}
