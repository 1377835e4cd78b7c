package component

import (
	"maps"
	"slices"

	"github.com/kinstall/kinstall/internal/keyset"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// keyLister is implemented by Authorities that can describe their keys, such as *pki.Store. Without
// it, control-plane nodes get no copy of the pki directory, and the directory is not compared with
// the cluster.
type keyLister interface {
	// Keys describes the directory as it is on disk, without a rotation stage that is
	// only planned.
	Keys() keyset.Set
}

// NewPKICopy describes the pki directory. It returns nil if the cluster has no keys, or if store
// can't list them.
func NewPKICopy(inv *inventory.Inventory, store Authorities) *resource.PKICopy {
	lister, ok := store.(keyLister)
	if !ok || len(model.ControlPlane(inv)) == 0 {
		return nil
	}
	c := &resource.PKICopy{Keys: maps.Clone(lister.Keys())}
	for _, s := range inv.Steps {
		if s.Secret != "" {
			c.Secrets = append(c.Secrets, secretOf(s))
		}
	}
	for _, name := range slices.Concat(authoritiesOf(inv), c.Secrets) {
		c.Pending = c.Pending || !store.Exists(name) || store.Stage(name) != ""
		c.Forgets = c.Forgets || store.Stage(name) == resource.StageForget
	}
	return c
}

// pkiCopies adds the copy of the pki directory to each control-plane node. It must be
// called when all steps of the workstation have been added.
func (c *Compiler) pkiCopies(lock []byte) {
	c.pki = NewPKICopy(c.Inventory, c.store)
	if c.pki == nil {
		return
	}
	c.pki.Lock = lock
	if a := c.Inventory.AtRest; a != nil && a.Provider != inventory.ProviderKMS {
		c.pki.EncryptionKey = a.Key
		if name := keyset.EncryptionPrefix + a.Key; c.pki.Keys[name].Digest == "" {
			if given := c.givenKey(); given != nil {
				c.pki.Keys[name] = keyset.Key{Digest: resource.Fingerprint(given)}
			} else {
				c.pki.Pending = true
			}
		}
	}
	var written []model.StepID
	for _, s := range c.Steps {
		if s.Host == model.Operator {
			written = append(written, s.ID())
		}
	}
	for _, h := range model.ControlPlane(c.Inventory) {
		c.Add(h.Name, *c.pki, written)
	}
}
