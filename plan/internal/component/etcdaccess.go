package component

import (
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// EtcdClient is the common name in kinstall's own etcd client certificate.
const EtcdClient = inventory.EtcdUserKinstall

// EtcdUser is an etcd user. A client authenticates as this user with a certificate whose common
// name is the user's name.
type EtcdUser struct {
	User string
	// Role is either etcd's root role, or a role that only this user has. The grants field lists
	// the permissions of such a role.
	Role   string
	grants []fact.EtcdGrant
	// The function in the field "on" reports whether an inventory needs the user. If it is nil, the
	// user is always needed.
	on func(*inventory.Inventory) bool
}

// EtcdUsers lists the users that kinstall creates in etcd. docs/concepts/security.md has this list
// as a table.
//
// There is deliberately no user for the members' own certificates, whose common names are host
// names. etcd's HTTP gateway forwards requests with the member's server certificate, so every
// client of the gateway would get that user's permissions.
func EtcdUsers() []EtcdUser {
	const root = resource.EtcdRootRole
	return []EtcdUser{
		{User: resource.EtcdRootUser, Role: root}, // etcd requires this user; no certificate has its name
		{User: EtcdClient, Role: root},
		{User: inventory.EtcdUserAPIServer, Role: root, on: (*inventory.Inventory).Kubernetes},
		// The health user needs no permissions. `etcdctl endpoint health` reads a key, but it
		// counts "permission denied" as healthy, because that answer also needs a quorum.
		{User: inventory.EtcdUserHealth, Role: "health"},
		{
			User: inventory.EtcdUserFlannel, Role: "flannel",
			grants: []fact.EtcdGrant{{Mode: "readwrite", Key: layout.FlannelPrefix, End: fact.EtcdPrefixEnd(layout.FlannelPrefix)}},
			on:     func(inv *inventory.Inventory) bool { return FlannelIn(inv, inventory.StoreEtcd) },
		},
	}
}

// WantedEtcdAccess returns the desired etcd users and roles. ok is false if kinstall leaves etcd's
// access control unchanged.
func WantedEtcdAccess(inv *inventory.Inventory) (access resource.EtcdAccess, ok bool) {
	access = resource.EtcdAccess{Own: EtcdClient}
	if inv.Etcd.Access != inventory.EtcdAccessRoles {
		return access, inv.Etcd.Access == inventory.EtcdAccessCertificates
	}
	access.Enabled = true
	access.Users, access.Roles = map[string]string{}, map[string][]fact.EtcdGrant{resource.EtcdRootRole: nil}
	for _, client := range EtcdUsers() {
		if client.on != nil && !client.on(inv) {
			continue
		}
		access.Users[client.User] = client.Role
		access.Roles[client.Role] = client.grants
	}
	return access, true
}

// etcdAccess adds the step that configures etcd's users and roles, and returns it.
func (c *Compiler) etcdAccess() []model.StepID {
	access, ok := WantedEtcdAccess(c.Inventory)
	if !ok || len(c.Inventory.With(inventory.RoleEtcd)) == 0 {
		return nil
	}
	return []model.StepID{c.Add(model.Cluster, access, model.IDOf(model.Cluster, c.etcdGate()))}
}
