// Package keyring plans how the keys with which API servers encrypt are changed, in stages.
package keyring

import (
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
)

// Holder is a master, and with what its API server reads and writes what is stored
// in etcd.
type Holder struct {
	Host string
	// Living: it has an API server, if perhaps one that is down. One that is still to
	// come reads the file when it starts.
	Living bool
	// Runs: its API server is started with the file, and reads it anew when it changes.
	Runs   bool
	Exists bool // the file
	Ring   resource.Keyring
	Seen   bool // the API server was seen to have read the file as it is
}

// keyStage is a stage on the way from some keys to others.
type keyStage string

// The stages, in their order.
const (
	StageRead    keyStage = "read"    // an API server learns to read with all keys that are needed
	StageWrite   keyStage = "write"   // it writes with the wanted ones
	StageRewrite keyStage = "rewrite" // all objects of a resource are stored anew
	StageDrop    keyStage = "drop"    // it forgets the others
)

// Change is one step on that way.
type Change struct {
	Stage         keyStage
	Host          string           // "" where objects are rewritten
	Before, After resource.Keyring // before is nil where there is no file
	Resource      string           // of objects that are rewritten
	// ForStored is set if the change adds a key that only stored objects need.
	ForStored bool
}

// storedIn tells how the objects of a resource lie in etcd; false if it is not known.
type storedIn func(resource string) (fact.Stored, bool)

// Plan computes how the keys of API servers become the wanted ones, so that at
// each moment every API server can read whatever any of them writes or wrote:
// first all of them learn to read with the wanted keys, then they write with them,
// then all objects are rewritten, and when etcd holds nothing else the other keys go.
// Nothing is remembered of how far a change got: the API servers' files and what lies
// in etcd say so, and a change that was killed, or overtaken by another one, is taken
// further from there. No encryption is a key among others (resource.InTheClear).
func Plan(holders []Holder, wanted resource.Keyring, stored storedIn) []Change {
	return PlanReading(holders, wanted, nil, stored)
}

// PlanReading is Plan for data that needs the keys in inUse, which the API servers may
// lack, as after a restore. They get these keys until the objects have been rewritten.
func PlanReading(holders []Holder, wanted, inUse resource.Keyring, stored storedIn) []Change {
	p := keyPlanner{holders: slices.Clone(holders), wanted: wanted, stored: stored, extra: resource.Keyring{}}
	for name, keys := range inUse {
		for _, key := range keys {
			if !key.Is(p.key(name)) {
				p.extra[name] = append(p.extra[name], key)
			}
		}
	}
	if !p.needed() {
		return nil
	}
	p.stage(StageRead, p.readable)
	p.stage(StageWrite, p.written)
	p.rewrite()
	if len(wanted) > 0 { // else the file goes, when no API server is started with it
		p.stage(StageDrop, func(name string, _ []resource.StorageKey) []resource.StorageKey { return wanted[name] })
	}
	return p.changes
}

// keyPlanner is the computation of Plan.
type keyPlanner struct {
	holders []Holder
	wanted  resource.Keyring
	extra   resource.Keyring // needed by stored objects, and not wanted
	stored  storedIn
	names   []string // of all resources
	changes []Change
}

// needed reports whether a running API server or a stored object has keys that are not wanted.
func (p *keyPlanner) needed() bool {
	p.names = append(p.wanted.Resources(), p.extra.Resources()...)
	needed := len(p.extra) > 0
	for _, h := range p.holders {
		p.names = append(p.names, h.Ring.Resources()...)
		needed = needed || h.Living && !h.Ring.Equal(p.wanted)
	}
	slices.Sort(p.names)
	p.names = slices.Compact(p.names)
	if !needed {
		return false
	}
	for i, h := range p.holders {
		if !h.Living || h.Runs && !h.Exists { // it gets what the others have
			p.holders[i].Ring = p.known()
		}
	}
	return true
}

// known is what an API server has that has a file.
func (p *keyPlanner) known() resource.Keyring {
	if !slices.ContainsFunc(p.holders, func(h Holder) bool { return h.Living }) {
		return p.wanted // new machines never write unencrypted
	}
	for _, h := range p.holders {
		if h.Living && (h.Exists || !h.Runs) {
			return h.Ring
		}
	}
	return resource.Keyring{}
}

// Stage gives each holder what it has in a stage, if that is something else than
// before, or if it was not seen to have read what is there.
func (p *keyPlanner) stage(stage keyStage, keys func(name string, had []resource.StorageKey) []resource.StorageKey) {
	for i := range p.holders {
		h := &p.holders[i]
		if h.Living && !h.Runs && len(p.wanted) == 0 {
			continue // it has no use for the file any more
		}
		after := resource.Keyring{}
		for _, name := range p.names {
			if ring := keys(name, h.Ring.Of(name)); len(ring) > 1 || len(ring) == 1 && ring[0] != resource.InTheClear() {
				after[name] = ring
			}
		}
		look := stage == StageRead && (!h.Exists && (!h.Living || h.Runs) || h.Exists && h.Runs && !h.Seen)
		if after.Equal(h.Ring) && !look {
			continue
		}
		change := Change{Stage: stage, Host: h.Host, After: after}
		for name, keys := range p.extra {
			for _, key := range keys {
				change.ForStored = change.ForStored || stage == StageRead && !slices.ContainsFunc(h.Ring.Of(name), key.Is)
			}
		}
		if h.Exists {
			change.Before = h.Ring
		}
		p.changes = append(p.changes, change)
		h.Ring, h.Exists = after, true
	}
}

// readable adds what is missing to read whatever lies in etcd, and whatever comes to
// lie there before the next stage: with what API servers write now, and will write
// then. Unless all objects are known to lie under the wanted key, each key that an API
// server has may be needed.
func (p *keyPlanner) readable(name string, had []resource.StorageKey) []resource.StorageKey {
	need := []resource.StorageKey{p.key(name)}
	for _, h := range p.holders {
		keys := h.Ring.Of(name)
		if p.settled(name) {
			keys = keys[:1]
		}
		need = append(need, keys...)
	}
	need = append(need, p.extra[name]...)
	ring := slices.Clone(had)
	for _, key := range need {
		if !slices.ContainsFunc(ring, key.Is) {
			ring = append(ring, key)
		}
	}
	return ring
}

// written has the wanted key first.
func (p *keyPlanner) written(name string, had []resource.StorageKey) []resource.StorageKey {
	key := p.key(name)
	ring := []resource.StorageKey{key}
	for _, other := range had {
		if !other.Is(key) {
			ring = append(ring, other)
		}
	}
	return ring
}

// rewrite has the objects stored anew of all resources that may lie under another key.
func (p *keyPlanner) rewrite() {
	for _, name := range p.names {
		key := p.key(name)
		if slices.ContainsFunc(p.holders, func(h Holder) bool {
			return slices.ContainsFunc(h.Ring.Of(name), func(other resource.StorageKey) bool { return !other.Is(key) })
		}) {
			p.changes = append(p.changes, Change{Stage: StageRewrite, Resource: name})
		}
	}
}

// key is what a resource is to be written with.
func (p *keyPlanner) key(name string) resource.StorageKey { return p.wanted.Of(name)[0] }

// settled reports whether all objects of a resource lie in etcd as is wanted.
func (p *keyPlanner) settled(name string) bool {
	found, known := p.stored(name)
	return known && found.All(p.key(name).Prefix())
}

// DescribeStored says how objects lie in etcd.
func DescribeStored(found fact.Stored, known bool) string {
	switch {
	case !known:
		return "not known"
	case found.Count == 0:
		return "none"
	case found.First == found.Last || !Encrypted(found.First) && !Encrypted(found.Last):
		return StoredUnder(found.First)
	}
	return StoredUnder(found.First) + " and " + StoredUnder(found.Last)
}

// Encrypted reports whether what begins so in etcd is encrypted.
func Encrypted(prefix string) bool { return strings.HasPrefix(prefix, fact.EncryptedPrefix) }

// StoredUnder names a prefix: "under secretbox key 2026-11".
func StoredUnder(prefix string) string {
	rest, ok := strings.CutPrefix(prefix, fact.EncryptedPrefix)
	if !ok {
		return "in the clear"
	}
	parts := strings.SplitN(strings.TrimSuffix(rest, ":"), ":", 3)
	if len(parts) < 3 {
		return "under " + rest
	}
	return "under " + (resource.StorageKey{Provider: parts[0], Name: parts[2]}).String()
}
