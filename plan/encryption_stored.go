package plan

import (
	"fmt"
	"slices"

	"github.com/kinstall/kinstall/plan/internal/component"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/keyring"
	"github.com/kinstall/kinstall/plan/resource"
)

// The data in etcd, or in a backup, may be encrypted with keys that the inventory no longer names.
// If the pki directory has those keys, the API servers use them until the objects are re-encrypted.
// Otherwise the plan reports a problem.

// encryptableResources are the resources that the encryption block can name.
var encryptableResources = []string{inventory.ResourceConfigMaps, inventory.ResourceSecrets}

// storedKeys returns the keys that are needed to decrypt etcd's data, by API resource. For a
// restore, it returns the keys that are needed to decrypt the backup.
func (p *Plan) storedKeys(holders []keyring.Holder, observed Observed) (resource.Keyring, []Problem) {
	if len(holders) == 0 { // no API server's keys are known
		return nil, nil
	}
	if p.restores != nil {
		return p.backupKeys(holders)
	}
	needed := resource.Keyring{}
	var problems []Problem
	for _, name := range encryptableResources {
		found, err := observed.Cluster.Stored(name)
		if err != nil || found.Count == 0 {
			continue
		}
		if found.WrongKey != "" {
			file := component.EncryptionKeyName(p.Inventory, resource.KeyOf([]byte(found.WrongKey)).Name)
			problems = append(problems, Problem{Host: Cluster, Summary: fmt.Sprintf("%s in etcd can't be decrypted: they were encrypted with a different key that has the same name as %s", name, file),
				Hint: "restore a backup that was made with the current key. Everything written since that backup is lost:\n" + p.restoreCommand("BACKUP")})
			continue
		}
		for _, prefix := range slices.Compact([]string{found.First, found.Last}) {
			stored := resource.KeyOf([]byte(prefix))
			key, ok := p.findKey(stored, holders)
			if key != resource.InTheClear() && !anyHolds(holders, key) {
				// No API server has this key yet. kinstall can add the key only if the inventory
				// has an encryption block. The key must also be a KMS key or already exist, because
				// a newly generated key can't decrypt existing data.
				ok = ok && len(p.keyring) > 0 && (key.KMS() || key.Fingerprint != "")
			}
			if !ok {
				problems = append(problems, Problem{Host: Cluster, Summary: fmt.Sprintf("%s are stored in etcd %s, which no API server has", name, keyring.StoredUnder(prefix)),
					Hint: p.provideKeyHint(stored) + ". Then run:\nkinstall apply " + model.ShellWord(p.Inventory.Path)})
				continue
			}
			needed[name] = append(needed[name], key)
		}
	}
	return needed, problems
}

// backupKeys returns the keys that the backup needs, and a problem for each unavailable key.
func (p *Plan) backupKeys(holders []keyring.Holder) (resource.Keyring, []Problem) {
	if p.restores.Contents == nil {
		return nil, nil
	}
	again := ". Then run:\n" + p.restoreCommand(p.backupArgument())
	needed := resource.Keyring{}
	var problems []Problem
	for _, name := range p.restores.Contents.Keys.Resources() {
		for _, stored := range p.restores.Contents.Keys[name] {
			key, ok := p.findKey(stored, holders)
			file, exists := p.keys[stored.Name]
			path := component.EncryptionKeyName(p.Inventory, stored.Name)
			switch {
			case stored.Secret() && exists && file.Fingerprint != stored.Fingerprint:
				problems = append(problems, Problem{Host: Cluster, Summary: fmt.Sprintf("the backup's %s were encrypted with a different key that has the same name as %s", name, path),
					Hint: p.replaceKeyHint(stored, holders) + again})
			case stored.Secret() && !exists, !ok:
				problems = append(problems, Problem{Host: Cluster, Summary: fmt.Sprintf("the backup's %s are encrypted with the %s, which is not available", name, stored), Hint: p.provideKeyHint(stored) + again})
			case len(p.keyring) == 0 && key != resource.InTheClear():
				problems = append(problems, Problem{Host: Cluster, Summary: fmt.Sprintf("the backup's %s are encrypted with the %s, and the inventory has no encryption block", name, stored), Hint: p.provideKeyHint(stored) + again})
			default:
				needed[name] = append(needed[name], key)
			}
		}
	}
	return needed, problems
}

// findKey returns the complete key that encrypted some stored data. The data itself contains only
// the key's provider and name. findKey looks for that provider and name in the inventory, then in
// the API servers' configuration, and then in the pki directory.
func (p *Plan) findKey(stored resource.StorageKey, holders []keyring.Holder) (resource.StorageKey, bool) {
	known := append(p.keyring.Keys(), resource.InTheClear())
	for _, h := range holders {
		known = append(known, h.Ring.Keys()...)
	}
	if i := slices.IndexFunc(known, stored.Is); i >= 0 {
		return known[i], true
	}
	file, exists := p.keys[stored.Name]
	stored.Fingerprint = file.Fingerprint
	return stored, exists && stored.Secret() && resource.CheckStorageSecret(stored.Provider, file.Length) == nil
}

// provideKeyHint says how to make a key available to the API servers.
func (p *Plan) provideKeyHint(key resource.StorageKey) string {
	block := fmt.Sprintf("add an encryption block with `provider = %q` and `key = %q` to the inventory; you can remove it again afterwards", key.Provider, key.Name)
	_, exists := p.keys[key.Name]
	switch {
	case key.KMS():
		return fmt.Sprintf("start that KMS plugin on the control-plane nodes, and set `key = %q` and its `endpoint` in the encryption block", key.Name)
	case !key.Secret():
		return "kinstall does not support this provider; re-encrypt the data with secretbox or aescbc in the cluster that wrote it"
	case exists && len(p.keyring) == 0:
		return block
	case len(p.keyring) == 0:
		return p.copyKeyHint(key) + ", and " + block
	}
	return p.copyKeyHint(key)
}

func (p *Plan) copyKeyHint(key resource.StorageKey) string {
	backup := "BACKUP"
	if p.restores != nil {
		backup = p.backupArgument()
	}
	return fmt.Sprintf("copy the original key to %s (`kinstall restore -unpack DIR %s` extracts the keys of a file that `kinstall backup` wrote)", component.EncryptionKeyName(p.Inventory, key.Name), backup)
}

// replaceKeyHint returns advice for a key file that has the same name as a backup's key but
// different content. It explains how to replace the file with the backup's key.
func (p *Plan) replaceKeyHint(key resource.StorageKey, holders []keyring.Holder) string {
	hint := "move that file to a safe place, because newer backups need it, and " + p.copyKeyHint(key)
	if anyHolds(holders, key) {
		hint = fmt.Sprintf("the cluster uses that file: set encryption.key to a new name and run `kinstall apply %s` first. After that, %s", model.ShellWord(p.Inventory.Path), hint)
	}
	return hint
}

// anyHolds reports whether an API server is configured with the key.
func anyHolds(holders []keyring.Holder, key resource.StorageKey) bool {
	return slices.ContainsFunc(holders, func(h keyring.Holder) bool { return slices.ContainsFunc(h.Ring.Keys(), key.Is) })
}
