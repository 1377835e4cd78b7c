package resource

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/kinstall/kinstall/plan/fact"
)

// Switch is the runtime state of an Open vSwitch bridge: its ports, its flows and its link to a
// Linux bridge. A script on the host configures the bridge, at boot and during an apply. When the
// inventory changes, kinstall restarts the unit that runs the script. This resource is therefore
// needed only to detect changes that were made on the host.
type Switch struct {
	Name     string
	Datapath string // Open vSwitch datapath type: "system", "netdev"
	FailMode string // "secure", or "" for a learning switch
	Ports    []SwitchPort
	// Flows is the path of a file with exactly the flows that must be installed. If it is "", flows
	// are not checked.
	Flows string
	// Address is the address and prefix length of the switch's own interface, or "" if it needs
	// none.
	Address string
	Cable   *Cable
	Script  string // path of the script
	// Device is the path of a device file that must exist on the host, or "". A preflight check
	// reports a missing file.
	Device string `json:"-"`
}

// SwitchPort is a port of a Switch.
type SwitchPort struct {
	Name    string
	Type    string // "" for an interface of the host
	Options map[string]string
}

// Cable is the network interface that connects the switch to a Linux bridge. It must be attached to
// that bridge as a port.
type Cable struct {
	Name   string
	Bridge string
	MTU    int
}

func (s Switch) ID() ID { return NewID(KindSwitch, s.Name) }

// Queries returns the facts to collect for the switch. Network interfaces need no query, because
// kinstall always collects them.
func (s Switch) Queries() []fact.Query {
	q := fact.Query{Kind: fact.KindSwitch, Name: s.Name}
	if s.Flows != "" {
		q.Args = []string{s.Flows}
	}
	queries := []fact.Query{q}
	if s.Device != "" {
		queries = append(queries, fact.Query{Kind: fact.KindFile, Name: s.Device})
	}
	return queries
}

// digest returns a hash of the switch's desired state. The hash does not cover the flows, because a
// separate File resource manages them.
func (s Switch) digest() string {
	data, err := json.Marshal(s) // maps are sorted by encoding/json
	if err != nil {
		panic(err) // plain strings always encode
	}
	return SHA256(data)
}

// flowsShown is the maximum number of differing flows that a plan lists.
const flowsShown = 10

func (s Switch) Diff(facts fact.Set) (Change, error) {
	found, err := facts.Switch(s.Name)
	if err != nil {
		return Change{}, err
	}
	change := Change{Action: NoOp, Record: fact.Record{Digest: s.digest()}}
	if !found.Exists {
		change.Action = Create
		change.compareRecord(facts, s.ID(), change.Record.Digest)
		return change, nil
	}
	field := func(name, before, after string) {
		if before != after {
			change.Fields = append(change.Fields, Field{Name: name, Before: before, After: after})
		}
	}
	field("datapath", found.Datapath, s.Datapath)
	field("fail mode", found.FailMode, s.FailMode)
	for _, port := range s.Ports {
		before := "" // the port is missing
		if p, ok := found.Ports[port.Name]; ok {
			before = cmp.Or(p.Error, describePort(p.Type, p.Options))
		}
		field("port "+port.Name, before, describePort(port.Type, port.Options))
	}
	if s.Address != "" && !slices.Contains(facts.Host.Interfaces[s.Name], s.Address) {
		field("address", strings.Join(facts.Host.Interfaces[s.Name], ", "), s.Address)
	}
	if c := s.Cable; c != nil {
		link := facts.Host.Links[c.Name]
		field(c.Name+" in", link.Master, c.Bridge)
		if link.MTU != c.MTU && link.MTU != 0 {
			field("MTU of "+c.Name, strconv.Itoa(link.MTU), strconv.Itoa(c.MTU))
		}
	}
	for i, line := range found.Flows {
		if i == flowsShown {
			field("flow", "", fmt.Sprintf("and %d more", len(found.Flows)-i))
			break
		}
		// "-" marks a flow that is only in the switch, "+" one that is only in the file. Any other
		// line explains why the comparison failed.
		switch {
		case strings.HasPrefix(line, "-"):
			field("flow", line[1:], "")
		case strings.HasPrefix(line, "+"):
			field("flow", "", line[1:])
		default:
			field("flows", line, "those of "+s.Flows)
		}
	}
	if len(change.Fields) > 0 {
		change.Action = Update
		change.compareRecord(facts, s.ID(), change.Record.Digest)
	}
	return change, nil
}

// describePort formats a port's type and options: "vxlan remote_ip=flow".
func describePort(kind string, options map[string]string) string {
	words := []string{cmp.Or(kind, "present")}
	for _, name := range slices.Sorted(maps.Keys(options)) {
		words = append(words, name+"="+options[name])
	}
	return strings.Join(words, " ")
}
