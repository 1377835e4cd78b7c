package keys

import (
	"strings"
	"testing"

	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/keyring"
	"github.com/kinstall/kinstall/plan/resource"
)

// Two control-plane nodes may have different encryption keys with the same name, for example after
// a mistake with backups. The pki directory has only one of these keys. The other key must be
// reported as lost, regardless of the order of the nodes.
func TestDifferentEncryptionKeysWithSameName(t *testing.T) {
	key := func(fingerprint string) resource.StorageKey {
		return resource.StorageKey{Provider: inventory.ProviderSecretbox, Name: "one", Fingerprint: fingerprint}
	}
	p := &model.Index{Inventory: &inventory.Inventory{}, Inputs: model.Inputs{
		Keyring: resource.Keyring{"secrets": {key("known")}},
		Keys:    map[string]resource.EncryptionKeyFile{"one": {Fingerprint: "known", Length: 32}},
	}}
	for _, order := range [][]string{{"known", "other"}, {"other", "known"}} {
		var holders []keyring.Holder
		for _, fingerprint := range order {
			holders = append(holders, keyring.Holder{Host: "master-" + fingerprint, Runs: true, Exists: true, Ring: resource.Keyring{"secrets": {key(fingerprint)}}})
		}
		problems := lostKeys(p, holders, nil)
		if len(problems) != 1 || !strings.Contains(problems[0].Summary, "master-other") {
			t.Errorf("%v: %v", order, problems)
		}
	}
}
