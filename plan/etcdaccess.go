package plan

import (
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// EtcdClient is the common name in kinstall's own etcd client certificate.
const EtcdClient = inventory.EtcdUserKinstall

// etcdClient is an etcd user. It authenticates with a certificate that has its name.
type etcdClient struct {
	user string
	// role is either the root role or a role of its own, which has the grants below.
	role   string
	grants []fact.EtcdGrant
	// on reports whether an inventory needs the user. nil means always.
	on func(*inventory.Inventory) bool
}

// etcdClients lists the etcd users. The members' own peer and server certificates carry host names
// and deliberately map to no user: etcd's HTTP gateway connects to its own member with the server
// certificate, on behalf of any client.
//
// docs/concepts/security.md has this list as a table.
func etcdClients() []etcdClient {
	const root = resource.EtcdRootRole
	return []etcdClient{
		{user: resource.EtcdRootUser, role: root}, // etcd requires this user; no certificate has its name
		{user: EtcdClient, role: root},
		{user: inventory.EtcdUserAPIServer, role: root, on: (*inventory.Inventory).Kubernetes},
		// `etcdctl endpoint health` reads a key, but accepts "permission denied" once a quorum has
		// agreed. It needs no grant.
		{user: inventory.EtcdUserHealth, role: "health"},
		{
			user: inventory.EtcdUserFlannel, role: "flannel",
			grants: []fact.EtcdGrant{{Mode: "readwrite", Key: flannelPrefix, End: fact.EtcdPrefixEnd(flannelPrefix)}},
			on:     func(inv *inventory.Inventory) bool { return flannelIn(inv, inventory.StoreEtcd) },
		},
	}
}

// wantedEtcdAccess returns the desired etcd users and roles. ok is false if kinstall leaves etcd's
// access control unchanged.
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

// etcdAccess adds the step that configures etcd's users and roles, and returns it.
func (c *compiler) etcdAccess() []StepID {
	access, ok := wantedEtcdAccess(c.inventory)
	if !ok || len(c.inventory.With(inventory.RoleEtcd)) == 0 {
		return nil
	}
	return []StepID{c.add(Cluster, access, step(Cluster, c.etcdGate()))}
}
