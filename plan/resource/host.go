package resource

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/kinstall/kinstall/plan/fact"
)

// Hostname is the machine's own name.
type Hostname struct{ Name string }

func (h Hostname) ID() ID { return NewID(KindHostname, h.Name) }

// Queries are none: the hostname is always learnt.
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

// Sysctl is the live value of a kernel parameter; a file in /etc/sysctl.d
// keeps it over a reboot.
type Sysctl struct {
	Key, Value string
	// AtLeast makes Value, a whole number, a lower bound: a higher one is as
	// good, and is never lowered.
	AtLeast bool
}

func (s Sysctl) ID() ID { return NewID(KindSysctl, s.Key) }

func (s Sysctl) Queries() []fact.Query {
	return []fact.Query{{Kind: fact.KindSysctl, Name: s.Key}}
}

// Allows tells whether the parameter may have a value. Values are compared word
// by word: the kernel separates with tabs.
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

// compareRecord gives the reason for a kind whose record is a plain value.
func (c *Change) compareRecord(facts fact.Set, id ID, wanted string) {
	switch record, known := recorded(facts, id); {
	case !known:
	case record.Digest == wanted:
		c.because(Drift, "changed on the host")
	default:
		c.because(Intent, "changed in the inventory")
	}
}

// driftOrMissing tells what was right once and is no more from what never was.
func driftOrMissing(facts fact.Set, id ID) Cause {
	if _, known := recorded(facts, id); known {
		return Drift
	}
	return Missing
}

// Module is a kernel module that must be there; a file in /etc/modules-load.d
// keeps it over a reboot.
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
