package component

import (
	"maps"
	"slices"

	"github.com/kinstall/kinstall/internal/keyset"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// keyLister is an optional interface of Authorities that lists the keys in the pki directory.
// *pki.Store implements it. If a store does not, control-plane nodes get no copy of the directory,
// and its keys are not compared with the cluster's keys.
type keyLister interface {
	// Keys returns the keys that are currently on disk. It ignores a CA rotation stage that is
	// planned but not yet applied.
	Keys() keyset.Set
}

// NewPKICopy returns the resource for a control-plane node's copy of the pki directory. It returns
// nil if the cluster has no keys, or if the store can't list its keys.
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

// pkiCopies adds a step to each control-plane node that copies the pki directory to it. These steps
// wait for all steps on the local machine, so the caller must add those first.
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
