package keys

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/component"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/keyring"
	"github.com/kinstall/kinstall/plan/resource"
)

// EncryptionQueries returns the queries that read the API server's encryption keys on a
// control-plane node. They are needed even if the inventory no longer enables encryption, because
// the API server may still use keys.
func EncryptionQueries(h inventory.Host) []fact.Query {
	if !h.Has(inventory.RoleMaster) {
		return nil
	}
	return resource.EncryptionConfig{Path: layout.EncryptionFile}.Queries()
}

// StoredQueries returns the queries that find out which keys encrypt the objects in etcd. They are
// needed even if the inventory's keys don't change: someone may have replaced etcd's data with data
// that the API servers can't decrypt.
func StoredQueries(p *model.Index, observed model.Observed) []fact.Query {
	holders, _ := Holders(p, observed)
	unknown := func(string) (fact.Stored, bool) { return fact.Stored{}, false }
	members, err := observed.Cluster.EtcdMembers()
	serving := err == nil && members.Quorum
	if len(holders) == 0 || !serving && len(keyring.Plan(holders, p.Keyring, unknown)) == 0 {
		return nil
	}
	var queries []fact.Query
	for _, name := range Encryptable {
		queries = append(queries, fact.Query{Kind: fact.KindStored, Name: name})
	}
	return queries
}

// Holders returns the encryption keys of each reachable control-plane node, and any
// problems with their configuration files.
func Holders(p *model.Index, observed model.Observed) (holders []keyring.Holder, problems []model.Problem) {
	for _, h := range p.Inventory.With(inventory.RoleMaster) {
		o, ok := observed.Hosts[h.Name]
		if !ok || o.Err != nil {
			continue
		}
		ring, exists, seen, err := resource.FoundKeyring(o.Facts, layout.EncryptionFile)
		if err != nil && !errors.Is(err, fact.ErrNotObserved) {
			problems = append(problems, model.Problem{Code: "encryption-config-unreadable", Host: h.Name, Summary: err.Error()})
		}
		holder := keyring.Holder{Host: h.Name, Ring: ring, Exists: exists, Seen: seen}
		if manifest, err := o.Facts.File(layout.ManifestPath(layout.APIServerPod)); err == nil && manifest.Exists {
			holder.Living = true
			holder.Runs = bytes.Contains(manifest.Content, []byte("--"+layout.EncryptionFlag+"="))
		}
		if ring := model.PredecessorOf(o.Facts).Keyring; ring != nil {
			holder.Runs = false // it reads the other installer's file
			if !exists {
				holder.Ring, holder.Imported = ring, true
			}
		}
		if holder.Living && !holder.Runs && len(p.Keyring) == 0 {
			holder.Ring, holder.Exists = nil, false
		}
		holders = append(holders, holder)
	}
	return holders, problems
}

// Changes computes the changes to the API servers' encryption keys, or the problems that block
// those changes. The last argument is Stored, unless the apply replaces etcd's data.
func Changes(p *model.Index, observed model.Observed, needed Needed) ([]keyring.Change, []model.Problem) {
	if !p.Inventory.Kubernetes() {
		return nil, nil
	}
	holders, problems := Holders(p, observed)
	stored := func(name string) (fact.Stored, bool) {
		found, err := observed.Cluster.Stored(name)
		return found, err == nil
	}
	var inUse resource.Keyring
	var unreadable []model.Problem
	if len(holders) > 0 {
		inUse, unreadable = needed(p, holders, observed)
	}
	changes := keyring.PlanReading(holders, p.Keyring, inUse, stored)
	if len(problems) == 0 {
		problems = lostKeys(p, holders, changes)
	}
	if len(problems) == 0 { // report unreadable data only if the key files have no problem, because such a problem would be the cause
		problems = unreadable
	}
	if len(changes) > 0 {
		problems = slices.Concat(problems, duplicateKMSProblems(changes), withoutKeys(p))
	}
	if len(problems) > 0 {
		return nil, problems
	}
	return changes, nil
}

// lostKeys reports keys that API servers use but that are missing from the pki directory, or have
// different content in that directory. A different key with the same name would make the encrypted
// data unreadable.
func lostKeys(p *model.Index, holders []keyring.Holder, changes []keyring.Change) []model.Problem {
	var problems []model.Problem
	var all []resource.StorageKey
	user := map[resource.StorageKey]string{} // maps each key to a host that uses it; keys with the same name and different fingerprints are separate entries
	missing := len(holders) > 0
	for _, h := range holders {
		missing = missing && h.Runs && !h.Exists
		for _, key := range h.Ring.Keys() {
			if user[key] == "" {
				all, user[key] = append(all, key), h.Host
			}
		}
	}
	if missing {
		return []model.Problem{{Code: "encryption-config-missing", Host: model.Cluster, Summary: layout.EncryptionFile + ", which holds the API servers' encryption keys, is missing on every control-plane node",
			Hint: "restore the file from a backup before any API server restarts"}}
	}
	for _, key := range all {
		if !key.Secret() || len(changes) == 0 && !slices.ContainsFunc(p.Keyring.Keys(), key.Is) {
			continue
		}
		file, exists := p.Keys[key.Name]
		name := component.EncryptionKeyName(p.Inventory, key.Name)
		given := slices.Contains(p.Keyring.Keys(), key) // the user supplied the key, and the apply will store it
		switch {
		case !exists && given:
		case !exists:
			problems = append(problems, model.Problem{Code: "encryption-key-missing", Host: model.Operator, Summary: fmt.Sprintf("%s is missing, but the API server of %s uses the %s", name, user[key], key),
				Hint: fmt.Sprintf("restore the file from a backup. Or create it, readable only by you, with the `secret` value of %s in %s on %s", key.Name, layout.EncryptionFile, user[key])})
		case file.Fingerprint != key.Fingerprint:
			problems = append(problems, model.Problem{Code: "encryption-key-differs", Host: model.Operator, Summary: fmt.Sprintf("%s differs from the %s that the API server of %s uses", name, key, user[key]),
				Hint: "restore the previous file, and give the new key a different name (encryption.key)"})
		}
	}
	return problems
}

// duplicateKMSProblems reports a problem if a key change would put one KMS plugin into two
// different key lists of the encryption configuration. API servers reject such a configuration.
func duplicateKMSProblems(changes []keyring.Change) []model.Problem {
	for _, c := range changes {
		for _, key := range c.After.Keys() {
			lists := map[string]bool{}
			for _, name := range c.After.Resources() {
				if key.Endpoint != "" && slices.ContainsFunc(c.After[name], key.Is) {
					lists[c.After.Words(name)] = true
				}
			}
			if len(lists) > 1 {
				return []model.Problem{{Code: "encryption-kms-resources", Host: model.Cluster, Summary: fmt.Sprintf("the resources that the %s encrypts can't be changed individually: a plugin may appear in only one key list", key),
					Hint: "switch to the secretbox provider and apply; then switch back to the plugin with all resources. Removing the encryption block instead would store them as plaintext in between"}}
			}
		}
	}
	return nil
}

// withoutKeys returns a problem for each control-plane node that -limit excludes. Call it when the
// encryption keys change, because every API server needs the new keys.
func withoutKeys(p *model.Index) []model.Problem {
	var problems []model.Problem
	for _, host := range p.Elsewhere(inventory.RoleMaster) {
		problems = append(problems, model.Problem{Code: "encryption-limit", Host: host, Summary: "the encryption keys change, and every API server needs them, but -limit excludes this host", Hint: "add the host to -limit, or run without -limit"})
	}
	return problems
}
