// Package keyring plans the stages in which API servers change their keys for encryption at rest.
package keyring

import (
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
)

// Holder is a control-plane node and the keys with which its API server reads and writes etcd's
// data.
type Holder struct {
	Host string
	// Living is true if the node already has an API server, even one that is down. It is false for
	// a new node, whose API server reads the encryption configuration file at its first start.
	Living bool
	// Runs is true if the API server was started with the encryption configuration file, and so
	// reloads it on a change.
	Runs   bool
	Exists bool // the encryption configuration file exists
	Ring   resource.Keyring
	Seen   bool // the API server is known to have loaded the current file
	// Imported is true if Ring comes from kubeadm's file. The API server then needs a file with
	// the same keys before it restarts.
	Imported bool
}

// keyStage is one stage of a key change.
type keyStage string

// The stages, in order.
const (
	StageRead    keyStage = "read"    // an API server gets all keys that it needs for reading
	StageWrite   keyStage = "write"   // an API server starts to write with the desired keys
	StageRewrite keyStage = "rewrite" // all stored objects of a resource, such as secrets, are rewritten with the desired key
	StageDrop    keyStage = "drop"    // an API server loses all keys except the desired ones
)

// Change is one step of a key change.
type Change struct {
	Stage         keyStage
	Host          string           // the host whose file changes; "" for StageRewrite
	Before, After resource.Keyring // the keys in the host's file; Before is nil if there is no file yet
	Resource      string           // for StageRewrite: the resource whose objects are rewritten
	// ForStored is set if the change adds a key only to decrypt objects that are already in etcd.
	ForStored bool
}

// storedIn is a function that returns how the objects of a resource, such as secrets, are encrypted
// in etcd. Its second result is false if that is unknown.
type storedIn func(resource string) (fact.Stored, bool)

// Plan computes the changes that give API servers the desired keys. At every moment, every API
// server can read all data that any API server writes or has written. First, all API servers get
// the desired keys for reading. Then they write with these keys, and then all objects are
// rewritten. The old keys are removed when etcd no longer needs them.
//
// Plan stores no progress. It derives the progress from the API servers' files and etcd's data, so
// an interrupted or superseded change can resume. Plaintext is treated as one more key
// (resource.InTheClear).
func Plan(holders []Holder, wanted resource.Keyring, stored storedIn) []Change {
	return PlanReading(holders, wanted, nil, stored)
}

// PlanReading is like Plan, but takes the additional argument inUse, which lists the keys that the
// data in etcd is encrypted with. The API servers may lack these keys, for example after a restore.
// The plan gives them these keys until the objects have been rewritten.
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
	if len(wanted) > 0 { // if encryption is being disabled, the whole file is deleted later instead
		p.stage(StageDrop, func(name string, _ []resource.StorageKey) []resource.StorageKey { return wanted[name] })
	}
	return p.changes
}

// keyPlanner holds the working state of Plan.
type keyPlanner struct {
	holders []Holder
	wanted  resource.Keyring
	extra   resource.Keyring // keys that are needed to read stored objects, but that the inventory does not specify
	stored  storedIn
	names   []string // the names of all affected resources, such as "secrets"
	changes []Change
}

// The method needed reports whether the keys must change. That is the case if an existing API
// server's keys differ from the desired keys, or if stored objects need additional keys.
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
		if !h.Living || h.Runs && !h.Exists { // a new API server, or one whose file is missing, starts with the other servers' keys
			p.holders[i].Ring = p.known()
		}
	}
	return true
}

// The method known returns the keys that the existing API servers have.
func (p *keyPlanner) known() resource.Keyring {
	if !slices.ContainsFunc(p.holders, func(h Holder) bool { return h.Living }) {
		return p.wanted // a new cluster starts with the desired keys, so it never writes unencrypted data
	}
	for _, h := range p.holders {
		if h.Living && (h.Exists || !h.Runs) {
			return h.Ring
		}
	}
	return resource.Keyring{}
}

// The method stage adds the changes of one stage. The keys function computes the keys that an API
// server needs for a resource in this stage. A server gets a change if its current keys differ from
// those, or if it may not have loaded its file yet.
func (p *keyPlanner) stage(stage keyStage, keys func(name string, had []resource.StorageKey) []resource.StorageKey) {
	for i := range p.holders {
		h := &p.holders[i]
		if h.Living && !h.Runs && len(p.wanted) == 0 {
			continue // this API server no longer uses the file
		}
		after := resource.Keyring{}
		for _, name := range p.names {
			if ring := keys(name, h.Ring.Of(name)); len(ring) > 1 || len(ring) == 1 && ring[0] != resource.InTheClear() {
				after[name] = ring
			}
		}
		look := stage == StageRead && (h.Imported || !h.Exists && (!h.Living || h.Runs) || h.Exists && h.Runs && !h.Seen)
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

// The method readable returns an API server's keys for the read stage. It keeps the server's
// current keys, and adds the desired key and the key with which each API server currently writes.
// If some stored objects may not use the desired key, it adds all keys of all API servers, because
// those objects could use any of them.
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

// The method written returns an API server's keys for the write stage. The desired key comes first,
// because an API server writes with the first key.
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

// The method rewrite adds a StageRewrite change for each resource whose stored objects may be
// encrypted with a key other than the desired one.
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

// key returns the desired write key of a resource.
func (p *keyPlanner) key(name string) resource.StorageKey { return p.wanted.Of(name)[0] }

// The method settled reports whether all objects of a resource are stored with the desired key.
func (p *keyPlanner) settled(name string) bool {
	found, known := p.stored(name)
	return known && found.All(p.key(name).Prefix())
}

// DescribeStored describes how objects are encrypted in etcd.
func DescribeStored(found fact.Stored, known bool) string {
	switch {
	case !known:
		return "unknown"
	case found.Count == 0:
		return "none"
	case found.First == found.Last || !Encrypted(found.First) && !Encrypted(found.Last):
		return StoredUnder(found.First)
	}
	return StoredUnder(found.First) + " and " + StoredUnder(found.Last)
}

// Encrypted reports whether an etcd value with this prefix is encrypted.
func Encrypted(prefix string) bool { return strings.HasPrefix(prefix, fact.EncryptedPrefix) }

// StoredUnder describes the encryption of an etcd value that begins with the given prefix, for
// example "under secretbox key 2026-11".
func StoredUnder(prefix string) string {
	rest, ok := strings.CutPrefix(prefix, fact.EncryptedPrefix)
	if !ok {
		return "unencrypted"
	}
	parts := strings.SplitN(strings.TrimSuffix(rest, ":"), ":", 3)
	if len(parts) < 3 {
		return "under " + rest
	}
	return "under " + (resource.StorageKey{Provider: parts[0], Name: parts[2]}).String()
}
