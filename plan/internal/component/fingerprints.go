package component

import (
	"bytes"
	"fmt"

	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// fingerprints returns a fingerprint of each inventory setting, for the history of applies. The
// fingerprints also cover the content of local files and add-ons.
func (c *Compiler) fingerprints() map[string]string {
	public := map[string][]byte{}
	for path, secret := range PolicyFiles(c.Inventory) {
		if !secret {
			public[path] = c.files[path]
		}
	}
	for _, s := range c.Inventory.Steps {
		for _, path := range s.Files {
			if s.Mode&0o004 != 0 {
				public[path] = c.files[path]
			}
		}
	}
	all := inventory.FingerprintsWithSecrets(c.Inventory, public, c.files)
	for _, a := range c.Inventory.Addons {
		chart, values, _ := bytes.Cut(c.files[Rendered(a)], []byte("\n"))
		objects, secrets := bytes.Clone(chart), []byte(nil)
		for _, id := range c.Steps[c.places[model.NewStepID(model.Cluster, AddonGate(a.Name, nil).ID())]].After {
			switch o, _ := c.Steps[c.places[id]].Resource.(resource.Object); {
			case o.Addon && o.Kind == "Secret":
				secrets = append(secrets, o.Digest()...)
			case o.Addon:
				objects = append(objects, o.Digest()...)
			}
		}
		block := fmt.Sprintf("addon %q", a.Name)
		all[block+".objects"] = inventory.DigestFingerprint(objects)
		if len(a.Values)+len(a.ValuesFiles) > 0 {
			all[block+".values"] = inventory.SecretFingerprint(values)
		}
		if secrets != nil {
			all[block+".secrets"] = inventory.SecretFingerprint(secrets)
		}
	}
	return all
}
