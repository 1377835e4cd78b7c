package component

import (
	"maps"

	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// authoritiesOf returns the names of the CAs and signing keys that an inventory's cluster needs.
func authoritiesOf(inv *inventory.Inventory) []string {
	switch {
	case inv.Kubernetes():
		return layout.AuthorityNames()
	case len(inv.With(inventory.RoleEtcd)) > 0:
		return []string{layout.AuthorityEtcd}
	}
	return nil
}

// NewAuthority returns the specification of a new CA or service account signing key.
func NewAuthority(inv *inventory.Inventory, name string) resource.Authority {
	pki := inv.PKI
	return resource.Authority{
		Name: name,
		// The service account signing key has no common name.
		CommonName: map[string]string{layout.AuthorityKubernetes: "kubernetes", layout.AuthorityEtcd: "etcd-ca", layout.AuthorityFrontProxy: "front-proxy-ca"}[name],
		Subject: resource.Subject{
			Organization: pki.Organization, OrganizationalUnit: pki.OrganizationalUnit, Country: pki.Country, Province: pki.Province, Locality: pki.Locality,
		},
		Key:      resource.KeyAlgorithm(pki.KeyAlgorithm),
		Validity: inv.Cluster.CAValidity,
	}
}

// localSteps adds the files on the local machine: the CAs, the keys and the lock file.
func (c *Compiler) localSteps(before []byte) {
	for _, name := range authoritiesOf(c.Inventory) {
		c.keepsKey(name)
		a := NewAuthority(c.Inventory, name)
		a.Exists = c.store.Exists(name)
		a.Certificate = c.store.Certificate(name) // nil for the service account signing key
		a.Remote = c.Inventory.PKI.SignerOf(name) != nil
		a.Encrypt = c.Inventory.PKI.Encryption != nil
		a.Encrypted = c.store.Encrypted(name)
		a.Stage = c.store.Stage(name)
		c.Add(model.Operator, a)
	}
	for _, s := range c.Inventory.Steps {
		if name := secretOf(s); s.Secret != "" {
			c.Add(model.Operator, resource.Authority{Name: name, Shared: true, Exists: c.store.Exists(name), Encrypt: c.Inventory.PKI.Encryption != nil, Encrypted: c.store.Encrypted(name)})
		}
	}
	if c.Inventory.Kubernetes() && !c.signsRequests() {
		c.warn("The cluster can't sign CSRs", "The key of the CA %q is held by the signer at %s, so the controller manager can't sign CertificateSigningRequests. This does not affect kinstall's own certificates, only clients that request certificates through the Kubernetes API.", layout.AuthorityKubernetes, c.Inventory.PKI.SignerOf(layout.AuthorityKubernetes).Place)
	}
	c.encryptionKeys()
	lock := c.lock
	lock.Subnets = c.Subnets
	// If the inventory pins a digest, leave that digest out of the lock file. Otherwise a wrong
	// digest would remain in the lock file after the inventory is corrected.
	lock.Artifacts = maps.Clone(lock.Artifacts)
	for _, r := range Releases(c.Inventory) {
		if c.Inventory.Artifacts.SHA256[r.PinName()] != "" {
			delete(lock.Artifacts, r.Location)
		}
	}
	after := inventory.FormatLock(lock)
	c.Add(model.Operator, resource.LockFile{Path: inventory.LockPath(c.Inventory.Path), Before: before, After: after})
	c.pkiCopies(after)
}

// keepsKey warns if an existing CA's key does not use the algorithm that the inventory sets.
// kinstall keeps the key anyway, because replacing it would invalidate all certificates that the CA
// has signed. There is no warning if the inventory sets no algorithm.
func (c *Compiler) keepsKey(ca string) {
	wanted := resource.KeyAlgorithm(c.Inventory.PKI.KeyAlgorithm)
	cert, err := resource.ParseCertificate(c.store.Certificate(ca))
	if err != nil || wanted.Or() == resource.KeyDefault || c.Inventory.PKI.SignerOf(ca) != nil {
		return
	}
	if found := resource.AlgorithmOf(cert.PublicKey); found != wanted {
		c.warn("CA keeps its key", "pki.key_algorithm is %q, but the existing CA %q keeps its %s key: a new key would invalidate all certificates that the CA signed. Leaf certificates get keys of the new algorithm.", wanted, ca, found)
	}
}
