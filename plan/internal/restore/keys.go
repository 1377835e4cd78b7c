package restore

import (
	"fmt"

	"github.com/kinstall/kinstall/plan/internal/component"
	"github.com/kinstall/kinstall/plan/internal/keys"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/keyring"
	"github.com/kinstall/kinstall/plan/resource"
)

// backupKeys returns the keys that the backup needs, and a problem for each unavailable key.
func (r Planner) backupKeys(p *model.Index, holders []keyring.Holder, _ model.Observed) (resource.Keyring, []model.Problem) {
	if r.Snapshot.Contents == nil {
		return nil, nil
	}
	again := ". Then run:\n" + model.RestoreCommand(p.Inventory, r.argument())
	needed := resource.Keyring{}
	var problems []model.Problem
	for _, name := range r.Snapshot.Contents.Keys.Resources() {
		for _, stored := range r.Snapshot.Contents.Keys[name] {
			key, ok := keys.Find(p, stored, holders)
			file, exists := p.Keys[stored.Name]
			path := component.EncryptionKeyName(p.Inventory, stored.Name)
			switch {
			case stored.Secret() && exists && file.Fingerprint != stored.Fingerprint:
				problems = append(problems, model.Problem{Code: "backup-key-differs", Host: model.Cluster, Summary: fmt.Sprintf("the backup's %s were encrypted with a different key that has the same name as %s", name, path),
					Hint: r.replaceKeyHint(p, stored, holders) + again})
			case stored.Secret() && !exists, !ok:
				problems = append(problems, model.Problem{Code: "backup-key-missing", Host: model.Cluster, Summary: fmt.Sprintf("the backup's %s are encrypted with the %s, which is not available", name, stored), Hint: keys.ProvideHint(p, stored, r.argument()) + again})
			case len(p.Keyring) == 0 && key != resource.InTheClear():
				problems = append(problems, model.Problem{Code: "backup-needs-encryption", Host: model.Cluster, Summary: fmt.Sprintf("the backup's %s are encrypted with the %s, and the inventory has no encryption block", name, stored), Hint: keys.ProvideHint(p, stored, r.argument()) + again})
			default:
				needed[name] = append(needed[name], key)
			}
		}
	}
	return needed, problems
}

// replaceKeyHint returns advice for a key file that has the same name as a backup's key but
// different content. It explains how to replace the file with the backup's key.
func (r Planner) replaceKeyHint(p *model.Index, key resource.StorageKey, holders []keyring.Holder) string {
	hint := "move that file to a safe place, because newer backups need it, and " + keys.CopyHint(p, key, r.argument())
	if keys.AnyHolds(holders, key) {
		hint = fmt.Sprintf("the cluster uses that file: set encryption.key to a new name and run `kinstall apply %s` first. After that, %s", model.ShellWord(p.Inventory.Path), hint)
	}
	return hint
}
