package plan

import (
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// EtcdClient is the common name by which etcd knows kinstall itself.
const EtcdClient = inventory.EtcdUserKinstall

// etcdClient is a user of etcd's: what shows a certificate with its name.
type etcdClient struct {
	user string
	// role is what it has: the root role, or one of its own name with these grants.
	role   string
	grants []fact.EtcdGrant
	// on says in which inventories there is one; nil: in all.
	on func(*inventory.Inventory) bool
}

// etcdClients are all programs with a certificate by which etcd lets them in, but
// for the members themselves: their certificates, which bear the names of hosts,
// are for what members say to each other and to whoever dials them. They are no
// user's: etcd's HTTP gateway dials its own member with the server's, on behalf of
// whoever asks it.
//
// docs/concepts/security.md has this as a table.
func etcdClients() []etcdClient {
	const root = resource.EtcdRootRole
	return []etcdClient{
		{user: resource.EtcdRootUser, role: root}, // etcd insists; nobody has a certificate of that name
		{user: EtcdClient, role: root},
		{user: inventory.EtcdUserAPIServer, role: root, on: (*inventory.Inventory).Kubernetes},
		// `etcdctl endpoint health` reads a key, and is content with being refused it
		// once a quorum has agreed: it needs no grant.
		{user: inventory.EtcdUserHealth, role: "health"},
		{
			user: inventory.EtcdUserFlannel, role: "flannel",
			grants: []fact.EtcdGrant{{Mode: "readwrite", Key: flannelPrefix, End: fact.EtcdPrefixEnd(flannelPrefix)}},
			on:     func(inv *inventory.Inventory) bool { return flannelIn(inv, inventory.StoreEtcd) },
		},
	}
}

// wantedEtcdAccess is who may do what in etcd; ok is false where that is left as
// it is.
func wantedEtcdAccess(inv *inventory.Inventory) (access resource.EtcdAccess, ok bool) {
	access = resource.EtcdAccess{Own: EtcdClient}
	if inv.Etcd.Access != inventory.EtcdAccessRoles {
		return access, inv.Etcd.Access == inventory.EtcdAccessCertificates
	}
	access.Enabled = true
	access.Users, access.Roles = map[string]string{}, map[string][]fact.EtcdGrant{resource.EtcdRootRole: nil}
	for _, client := range etcdClients() {
		if client.on != nil && !client.on(inv) {
			continue
		}
		access.Users[client.user] = client.role
		access.Roles[client.role] = client.grants
	}
	return access, true
}

// etcdAccess adds who may do what in etcd, and returns the step after which it is
// so.
func (c *compiler) etcdAccess() []StepID {
	access, ok := wantedEtcdAccess(c.inventory)
	if !ok || len(c.inventory.With(inventory.RoleEtcd)) == 0 {
		return nil
	}
	return []StepID{c.add(Cluster, access, step(Cluster, c.etcdGate()))}
}
