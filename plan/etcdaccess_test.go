package plan

import (
	"slices"
	"strings"
	"testing"

	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// Every etcd client certificate belongs to an etcd user or a member. No worker has the certificate
// of a user with the root role.
func TestEveryClientOfEtcdIsKnown(t *testing.T) {
	clients := map[string]etcdClient{}
	for _, c := range etcdClients() {
		clients[c.user] = c
		if !slices.Contains(inventory.EtcdUsers(), c.user) {
			t.Errorf("%s is not among the names that hosts may not have", c.user)
		}
	}
	if len(clients) != len(inventory.EtcdUsers()) {
		t.Errorf("%d clients, %d names", len(clients), len(inventory.EtcdUsers()))
	}
	for name, inv := range variants(t) {
		for _, h := range inv.Hosts {
			for _, row := range certificateTable() {
				if row.authority != AuthorityEtcd || !row.client || !row.on(inv, h) {
					continue
				}
				own := strings.Contains(row.commonName, "%s")
				client, known := clients[row.commonName]
				switch {
				case own && !h.Has(inventory.RoleEtcd):
					t.Errorf("%s: %s on %s has a host's name, which etcd may know as a user", name, row.path, h.Name)
				case !own && !known:
					t.Errorf("%s: nobody says what %q (%s) may do in etcd", name, row.commonName, row.path)
				case client.role == resource.EtcdRootRole && !h.Has(inventory.RoleMaster) && !h.Has(inventory.RoleEtcd):
					t.Errorf("%s: %s on %s, which is no master, opens all of etcd", name, row.path, h.Name)
				}
			}
		}
	}
}

func TestWantedEtcdAccess(t *testing.T) {
	inv := &inventory.Inventory{}
	inv.Hosts = []inventory.Host{{Name: "m", Roles: []string{inventory.RoleEtcd, inventory.RoleMaster}}}
	inv.Cluster.Version = "1.36.3"
	if access, ok := wantedEtcdAccess(inv); ok {
		t.Errorf("it is not left as it is: %v", access)
	}
	inv.Etcd.Access = inventory.EtcdAccessCertificates
	if access, ok := wantedEtcdAccess(inv); !ok || access.Enabled || len(access.Users) > 0 {
		t.Errorf("certificates alone: %v, %v", access, ok)
	}
	inv.Etcd.Access = inventory.EtcdAccessRoles
	access, _ := wantedEtcdAccess(inv)
	if !access.Enabled || access.Users["flannel"] != "" || access.Users["kube-apiserver-etcd-client"] != "root" || access.Users[EtcdClient] != "root" {
		t.Errorf("without flannel: %v", access)
	}
	inv.Network = inventory.Network{Kind: inventory.NetworkFlannel, Store: inventory.StoreEtcd}
	if access, _ = wantedEtcdAccess(inv); access.Users["flannel"] != "flannel" || access.Roles["flannel"][0].String() != "readwrite /coreos.com/network/*" {
		t.Errorf("with flannel: %v", access)
	}
}

// Hints name a certificate that has the required permissions.
func TestAdviceOnEtcd(t *testing.T) {
	both := inventory.Host{Name: "both", Roles: []string{inventory.RoleEtcd, inventory.RoleMaster}}
	member := inventory.Host{Name: "member", Roles: []string{inventory.RoleEtcd}}
	for _, tt := range []struct {
		access string
		host   inventory.Host
		want   string
	}{
		{"", both, etcdHealthCert},
		{inventory.EtcdAccessRoles, both, apiServerEtcdCert},
		{inventory.EtcdAccessRoles, member, "root.crt"},
	} {
		inv := &inventory.Inventory{Hosts: []inventory.Host{tt.host}}
		inv.Etcd.Access = tt.access
		if got := etcdctl(inv); !strings.Contains(got, "--cert "+tt.want+" --key "+strings.TrimSuffix(tt.want, ".crt")+".key") {
			t.Errorf("access %q on %s: %s", tt.access, tt.host.Name, got)
		}
	}
}
