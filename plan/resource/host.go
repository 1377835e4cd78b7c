package resource

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/kinstall/kinstall/plan/fact"
)

// Hostname is the hostname of a machine.
type Hostname struct{ Name string }

func (h Hostname) ID() ID { return NewID(KindHostname, h.Name) }

// Queries returns no queries, because kinstall always collects the hostname from every host.
func (h Hostname) Queries() []fact.Query { return nil }

func (h Hostname) Diff(facts fact.Set) (Change, error) {
	change := Change{Action: NoOp, Record: fact.Record{Digest: h.Name}}
	if facts.Host.Hostname != h.Name {
		change.Action = Update
		change.Fields = []Field{{Name: "hostname", Before: facts.Host.Hostname, After: h.Name}}
		change.because(driftOrMissing(facts, h.ID()), fmt.Sprintf("hostname is %s", facts.Host.Hostname))
	}
	return change, nil
}

// Sysctl is the runtime value of a kernel parameter. A separate file in /etc/sysctl.d makes it
// persist across reboots.
type Sysctl struct {
	Key, Value string
	// AtLeast is true if Value is an integer minimum. A higher value on the host is accepted and
	// never lowered.
	AtLeast bool
}

func (s Sysctl) ID() ID { return NewID(KindSysctl, s.Key) }

func (s Sysctl) Queries() []fact.Query {
	return []fact.Query{{Kind: fact.KindSysctl, Name: s.Key}}
}

// Allows reports whether the kernel's current value satisfies the setting. A value may have several
// fields, which the kernel separates with tabs, so differences in whitespace are ignored.
func (s Sysctl) Allows(value string) bool {
	if s.AtLeast {
		wanted, err := strconv.ParseUint(s.Value, 10, 64)
		found, foundErr := strconv.ParseUint(strings.TrimSpace(value), 10, 64)
		if err == nil && foundErr == nil {
			return found >= wanted
		}
	}
	return strings.Join(strings.Fields(value), " ") == strings.Join(strings.Fields(s.Value), " ")
}

func (s Sysctl) Diff(facts fact.Set) (Change, error) {
	found, err := facts.Sysctl(s.Key)
	if err != nil {
		return Change{}, err
	}
	change := Change{Action: NoOp, Record: fact.Record{Digest: s.Value}}
	if found.Exists && s.Allows(found.Value) {
		return change, nil
	}
	change.Action = Update
	change.Fields = []Field{{Name: "value", Before: found.Value, After: s.Value}}
	change.compareRecord(facts, s.ID(), s.Value)
	return change, nil
}

// compareRecord adds the reason for a change, by comparing the desired value with the value in the
// host's state file. If they are equal, the host has changed (Drift). If they differ, the inventory
// has changed (Intent). Use it for resources whose state is a single value.
func (c *Change) compareRecord(facts fact.Set, id ID, wanted string) {
	switch record, known := recorded(facts, id); {
	case !known:
	case record.Digest == wanted:
		c.because(Drift, "changed on the host")
	default:
		c.because(Intent, "changed in the inventory")
	}
}

// driftOrMissing returns Drift if kinstall has applied the resource before, and otherwise Missing.
func driftOrMissing(facts fact.Set, id ID) Cause {
	if _, known := recorded(facts, id); known {
		return Drift
	}
	return Missing
}

// Module is a kernel module that must be loaded. A separate file in /etc/modules-load.d loads it
// again at boot.
type Module struct{ Name string }

func (m Module) ID() ID { return NewID(KindModule, m.Name) }

func (m Module) Queries() []fact.Query {
	return []fact.Query{{Kind: fact.KindModule, Name: m.Name}}
}

func (m Module) Diff(facts fact.Set) (Change, error) {
	found, err := facts.Module(m.Name)
	if err != nil {
		return Change{}, err
	}
	change := Change{Action: NoOp, Record: fact.Record{Digest: "loaded"}}
	if !found.Exists {
		change.Action = Create
		change.compareRecord(facts, m.ID(), "loaded")
	}
	return change, nil
}
