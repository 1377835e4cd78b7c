package keys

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

// Encryptable are the resources that the encryption block can name.
var Encryptable = []string{inventory.ResourceConfigMaps, inventory.ResourceSecrets}

// Needed returns the keys that the API servers need to decrypt the data, by API resource, and a
// problem for each key that is not available.
type Needed func(*model.Index, []keyring.Holder, model.Observed) (resource.Keyring, []model.Problem)

// Stored returns the keys that are needed for the data that etcd has now.
func Stored(p *model.Index, holders []keyring.Holder, observed model.Observed) (resource.Keyring, []model.Problem) {
	needed := resource.Keyring{}
	var problems []model.Problem
	for _, name := range Encryptable {
		found, err := observed.Cluster.Stored(name)
		if err != nil || found.Count == 0 {
			continue
		}
		if found.WrongKey != "" {
			file := component.EncryptionKeyName(p.Inventory, resource.KeyOf([]byte(found.WrongKey)).Name)
			problems = append(problems, model.Problem{Code: "stored-key-differs", Host: model.Cluster, Summary: fmt.Sprintf("%s in etcd can't be decrypted: they were encrypted with a different key that has the same name as %s", name, file),
				Hint: "restore a backup that was made with the current key. Everything written since that backup is lost:\n" + model.RestoreCommand(p.Inventory, "BACKUP")})
			continue
		}
		for _, prefix := range slices.Compact([]string{found.First, found.Last}) {
			stored := resource.KeyOf([]byte(prefix))
			key, ok := Find(p, stored, holders)
			if key != resource.InTheClear() && !AnyHolds(holders, key) {
				// No API server has this key yet. kinstall can add the key only if the inventory
				// has an encryption block. The key must also be a KMS key or already exist, because
				// a newly generated key can't decrypt existing data.
				ok = ok && len(p.Keyring) > 0 && (key.KMS() || key.Fingerprint != "")
			}
			if !ok {
				problems = append(problems, model.Problem{Code: "stored-key-missing", Host: model.Cluster, Summary: fmt.Sprintf("%s are stored in etcd %s, which no API server has", name, keyring.StoredUnder(prefix)),
					Hint: ProvideHint(p, stored, "BACKUP") + ". Then run:\nkinstall apply " + model.ShellWord(p.Inventory.Path)})
				continue
			}
			needed[name] = append(needed[name], key)
		}
	}
	return needed, problems
}

// Find returns the complete key that encrypted some stored data. The data itself contains only
// the key's provider and name. Find looks for that provider and name in the inventory, then in
// the API servers' configuration, and then in the pki directory.
func Find(p *model.Index, stored resource.StorageKey, holders []keyring.Holder) (resource.StorageKey, bool) {
	known := append(p.Keyring.Keys(), resource.InTheClear())
	for _, h := range holders {
		known = append(known, h.Ring.Keys()...)
	}
	if i := slices.IndexFunc(known, stored.Is); i >= 0 {
		return known[i], true
	}
	file, exists := p.Keys[stored.Name]
	stored.Fingerprint = file.Fingerprint
	return stored, exists && stored.Secret() && resource.CheckStorageSecret(stored.Provider, file.Length) == nil
}

// ProvideHint says how to make a key available to the API servers.
func ProvideHint(p *model.Index, key resource.StorageKey, backup string) string {
	block := fmt.Sprintf("add an encryption block with `provider = %q` and `key = %q` to the inventory; you can remove it again afterwards", key.Provider, key.Name)
	_, exists := p.Keys[key.Name]
	switch {
	case key.KMS():
		return fmt.Sprintf("start that KMS plugin on the control-plane nodes, and set `key = %q` and its `endpoint` in the encryption block", key.Name)
	case !key.Secret():
		return "kinstall does not support this provider; re-encrypt the data with secretbox or aescbc in the cluster that wrote it"
	case exists && len(p.Keyring) == 0:
		return block
	case len(p.Keyring) == 0:
		return CopyHint(p, key, backup) + ", and " + block
	}
	return CopyHint(p, key, backup)
}

// CopyHint says how to get a key from a backup.
func CopyHint(p *model.Index, key resource.StorageKey, backup string) string {
	return fmt.Sprintf("copy the original key to %s (`kinstall restore -unpack DIR %s` extracts the keys of a file that `kinstall backup` wrote)", component.EncryptionKeyName(p.Inventory, key.Name), backup)
}

// AnyHolds reports whether an API server is configured with the key.
func AnyHolds(holders []keyring.Holder, key resource.StorageKey) bool {
	return slices.ContainsFunc(holders, func(h keyring.Holder) bool { return slices.ContainsFunc(h.Ring.Keys(), key.Is) })
}
