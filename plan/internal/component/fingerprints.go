package component

import (
	"bytes"
	"fmt"

	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// fingerprints returns a fingerprint of each inventory setting, for the history of applies. The
// fingerprints also cover the content of local files and add-ons, except content that may hold
// secrets.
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
	all := inventory.Fingerprints(c.Inventory, public)
	for _, a := range c.Inventory.Addons {
		digests, _, _ := bytes.Cut(bytes.Clone(c.files[Rendered(a)]), []byte("\n"))
		for _, id := range c.Steps[c.places[model.NewStepID(model.Cluster, AddonGate(a.Name, nil).ID())]].After {
			if o, ok := c.Steps[c.places[id]].Resource.(resource.Object); ok && o.Addon && o.Kind != "Secret" {
				digests = append(digests, o.Digest()...)
			}
		}
		all[fmt.Sprintf("addon %q.objects", a.Name)] = inventory.DigestFingerprint(digests)
	}
	return all
}
