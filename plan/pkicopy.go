package plan

import (
	"maps"
	"slices"

	"github.com/kinstall/kinstall/internal/keyset"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// keyLister is implemented by Authorities that can describe their keys, as *pki.Store
// does. Only then do control-plane nodes get a copy, and only then is the directory
// compared with the cluster.
type keyLister interface {
	// Keys describes the directory as it is on disk, without a rotation stage that is
	// only planned.
	Keys() keyset.Set
}

// newPKICopy describes the pki directory. It returns nil if the cluster has no keys, or
// if authorities can't list them.
func newPKICopy(inv *inventory.Inventory, authorities Authorities) *resource.PKICopy {
	lister, ok := authorities.(keyLister)
	if !ok || len(ControlPlane(inv)) == 0 {
		return nil
	}
	c := &resource.PKICopy{Keys: maps.Clone(lister.Keys())}
	for _, s := range inv.Steps {
		if s.Secret != "" {
			c.Secrets = append(c.Secrets, secretOf(s))
		}
	}
	for _, name := range slices.Concat(authoritiesOf(inv), c.Secrets) {
		c.Pending = c.Pending || !authorities.Exists(name) || authorities.Stage(name) != ""
		c.Forgets = c.Forgets || authorities.Stage(name) == resource.StageForget
	}
	return c
}

// pkiCopies adds the copy of the pki directory to each control-plane node. It must be
// called when all steps of the workstation have been added.
func (c *compiler) pkiCopies(lock []byte) {
	c.pki = newPKICopy(c.inventory, c.authorities)
	if c.pki == nil {
		return
	}
	c.pki.Lock = lock
	if a := c.inventory.AtRest; a != nil && a.Provider != inventory.ProviderKMS {
		c.pki.EncryptionKey = a.Key
		if name := keyset.EncryptionPrefix + a.Key; c.pki.Keys[name].Digest == "" {
			if given := c.givenKey(); given != nil {
				c.pki.Keys[name] = keyset.Key{Digest: resource.Fingerprint(given)}
			} else {
				c.pki.Pending = true
			}
		}
	}
	var written []StepID
	for _, s := range c.steps {
		if s.Host == Operator {
			written = append(written, s.ID())
		}
	}
	for _, h := range ControlPlane(c.inventory) {
		c.add(h.Name, *c.pki, written)
	}
}

// PKIPlan returns a plan that only compares the pki directory with the control-plane
// nodes, for commands that compile nothing. See Plan.CheckPKI. authorities may be nil.
func PKIPlan(inv *inventory.Inventory, authorities Authorities) *Plan {
	p := &Plan{Inventory: inv, pki: newPKICopy(inv, authorities)}
	if p.pki == nil {
		p.pki = &resource.PKICopy{}
	}
	return p
}

// PKIQueries returns the queries that Plan.CheckPKI needs from a control-plane node.
func PKIQueries() []fact.Query {
	queries := resource.PKICopy{}.Queries()
	for _, name := range AuthorityNames() {
		queries = append(queries, fact.Query{Kind: fact.KindFile, Name: trustFiles[name], Content: true})
	}
	return queries
}

// elsewherePKIQueries returns the PKIQueries for a host that -limit leaves out.
func (p *Plan) elsewherePKIQueries(h inventory.Host) []fact.Query {
	if p.pki == nil || !slices.ContainsFunc(ControlPlane(p.Inventory), func(other *inventory.Host) bool { return other.Name == h.Name }) {
		return nil
	}
	return PKIQueries()
}

func isPKICopy(item Item) bool {
	_, ok := item.Step.Resource.(resource.PKICopy)
	return ok
}
