package component

import (
	"fmt"
	"net"
	"path"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan/hardening"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// etcd adds an etcd member as a systemd service.
//
// The member's flags are in two files. etcd.env is used at every start, and changing it restarts
// the member. bootstrap.env (initial-cluster and similar flags) matters only at the first start, so
// it never causes a restart. An existing member's bootstrap.env stays unchanged when other members
// join or leave.
func (c *Compiler) etcd(h inventory.Host) {
	if !h.Has(inventory.RoleEtcd) {
		return
	}
	inv := c.Inventory
	credentials := c.credentials(h, layout.EtcdCAFile, layout.EtcdServerCert, layout.EtcdPeerCert)
	own := map[string]string{
		"name":                        h.Name,
		"listen-client-urls":          "https://" + HostPort(h.Address, layout.EtcdClientPort) + fmt.Sprintf(",https://127.0.0.1:%d", layout.EtcdClientPort),
		"advertise-client-urls":       "https://" + HostPort(h.Address, layout.EtcdClientPort),
		"listen-peer-urls":            "https://" + HostPort(h.Address, layout.EtcdPeerPort),
		"initial-advertise-peer-urls": "https://" + HostPort(h.Address, layout.EtcdPeerPort),
		"listen-metrics-urls":         EtcdMetricsURLs(inv, h),
		"client-cert-auth":            "true",
		"trusted-ca-file":             layout.EtcdCAFile,
		"cert-file":                   layout.EtcdCopies + "/" + path.Base(layout.EtcdServerCert),
		"key-file":                    etcdCredential(layout.KeyFile(layout.EtcdServerCert)),
		"peer-client-cert-auth":       "true",
		"peer-trusted-ca-file":        layout.EtcdCAFile,
		"peer-cert-file":              layout.EtcdCopies + "/" + path.Base(layout.EtcdPeerCert),
		"peer-key-file":               etcdCredential(layout.KeyFile(layout.EtcdPeerCert)),
	}
	first := c.file(h.Name, layout.BootstrapFile, BootstrapFlags(inv, c.etcdCluster(), "new"))
	inputs := append([]resource.Input{
		c.artifact(h, layout.ReleaseEtcd),
		c.file(h.Name, layout.EtcdConfig, map[string]any{"Flags": settings(own, etcdVersionFlags(inv.Etcd.Version), inv.Etcd.Args), "Env": settings(inv.Etcd.Env)}),
		c.unitFile(h.Name, layout.EtcdService, map[string]any{
			"DataDir": inv.Etcd.DataDir, "User": hardening.EtcdUser,
			"Credentials": []string{layout.KeyFile(layout.EtcdServerCert), layout.KeyFile(layout.EtcdPeerCert)},
			"Copies":      layout.EtcdCopies, "Certificates": []string{layout.EtcdServerCert, layout.EtcdPeerCert},
		}),
	}, credentials...)
	// The data directory is the last input to be changed, because changing its owner requires
	// stopping the member.
	inputs = append(inputs, etcdDirectory(inv))
	c.addService(h.Name, resource.Unit{Name: layout.EtcdService, Inputs: inputs, NoBlock: true}, c.etcdRollout(h),
		model.InputSteps(h.Name, inputs), model.IDOf(h.Name, first), model.IDOf(h.Name, c.names), c.etcdGuard(h),
		c.credentialSteps(h, layout.EtcdHealthCert))
}

// etcdDirectory returns a member's data directory, which belongs to the user that etcd runs as.
func etcdDirectory(inv *inventory.Inventory) resource.Directory {
	const user = hardening.EtcdUser
	return resource.Directory{
		Path: inv.Etcd.DataDir, Ownership: resource.Ownership{Mode: 0o700, Owner: user, Group: user},
		Like: "/var/lib/etcd", Unit: layout.EtcdService, Inner: []string{layout.MemberDirectory(inv), layout.LogDirectory(inv), layout.MemberDirectory(inv) + "/snap"},
	}
}

// etcdCredential returns the path at which etcd reads a key. Only root can read the keys, so systemd
// gives etcd copies when the unit starts (LoadCredential= in systemd.exec(5)).
func etcdCredential(file string) string {
	return "/run/credentials/" + layout.EtcdService + "/" + path.Base(file)
}

// BootstrapFlags returns the flags for an etcd member's first start. The cluster argument is the
// member list, in the form "NAME=URL,…". If state is "new", these members form a new cluster. If
// state is "existing", the member joins a running cluster, which must have exactly these members.
func BootstrapFlags(inv *inventory.Inventory, cluster, state string) map[string]any {
	return map[string]any{"Flags": settings(map[string]string{
		"initial-cluster":       cluster,
		"initial-cluster-state": state,
		"initial-cluster-token": inv.Cluster.Name,
	})}
}

// credentialSteps returns the steps that write a host's certificates and keys at the given paths.
// It is for files that must exist before a service starts, but that can change without restarting
// the service.
func (c *Compiler) credentialSteps(h inventory.Host, paths ...string) []model.StepID {
	return model.InputSteps(h.Name, c.credentials(h, paths...))
}

// etcdVersionFlags returns the flags for the initial corruption check and for watch progress
// notifications, which kubeadm also sets. Their names depend on the version, because etcd 3.6
// renamed the experimental flags and turned some into feature gates
// (https://etcd.io/docs/v3.6/upgrades/upgrade_3_6/).
func etcdVersionFlags(version string) map[string]string {
	if strings.HasPrefix(version, "3.5.") {
		return map[string]string{
			"experimental-initial-corrupt-check":          "true",
			"experimental-watch-progress-notify-interval": "5s",
		}
	}
	return map[string]string{
		"feature-gates":                  "InitialCorruptCheck=true",
		"watch-progress-notify-interval": "5s",
	}
}

// etcdCluster returns the names and peer URLs of all members, sorted:
// "emei=https://10.0.0.3:2380,…".
func (c *Compiler) etcdCluster() string {
	var all []string
	for _, m := range c.Inventory.With(inventory.RoleEtcd) {
		all = append(all, m.Name+"=https://"+HostPort(m.Address, layout.EtcdPeerPort))
	}
	slices.Sort(all)
	return strings.Join(all, ",")
}

// etcdServers returns the sorted client URLs of all members. etcd's client balances requests
// across them.
func (c *Compiler) etcdServers() string {
	var all []string
	for _, m := range c.Inventory.With(inventory.RoleEtcd) {
		all = append(all, "https://"+HostPort(m.Address, layout.EtcdClientPort))
	}
	slices.Sort(all)
	return strings.Join(all, ",")
}

// etcdGate returns the health check of the whole etcd cluster.
func (c *Compiler) etcdGate() resource.Gate {
	members := len(c.Inventory.With(inventory.RoleEtcd))
	text := fmt.Sprintf("%d members healthy, one leader", members)
	if members == 1 {
		text = "the member is healthy"
	}
	return resource.Gate{Check: resource.Check{Kind: resource.CheckEtcd, Text: text}, Watches: c.etcdMembers("")}
}

// etcdMembers returns the processes of the etcd members. The argument names a host to leave out.
func (c *Compiler) etcdMembers(without string) []resource.Process {
	var members []resource.Process
	for _, h := range c.Inventory.With(inventory.RoleEtcd) {
		if h.Name != without {
			members = append(members, resource.Process{Host: h.Name, Unit: layout.EtcdService})
		}
	}
	sortWatches(members)
	return members
}

// loopback returns the loopback address of the host's IP family.
func loopback(h inventory.Host) string {
	if h.Address.Is4() || h.Address.Is4In6() {
		return "127.0.0.1"
	}
	return net.IPv6loopback.String()
}

// etcdGuard adds the script and drop-in that stop a member from starting without its data. It
// returns the drop-in's step.
func (c *Compiler) etcdGuard(h inventory.Host) []model.StepID {
	script := c.script(h.Name, layout.EtcdGuardScript, map[string]any{"Log": layout.LogDirectory(c.Inventory), "Permit": layout.EtcdPermit})
	return model.IDOf(h.Name, c.dropIn(h.Name, layout.EtcdService, layout.EtcdGuardDropIn, "etcd-guard.conf", map[string]any{"Script": layout.EtcdGuardScript, "Permit": layout.EtcdPermit}, model.IDOf(h.Name, script)))
}

// Etcdctl returns an etcdctl command line for a member's host, with credentials that may change the
// member list. If etcd's access control is enabled and no member is a control-plane node, the user
// must first issue the certificate; see docs/concepts/security.md.
func Etcdctl(inv *inventory.Inventory) string {
	certificate := layout.EtcdHealthCert
	if inv.Etcd.Access == inventory.EtcdAccessRoles {
		certificate = inventory.EtcdUserRoot + ".crt"
		if slices.ContainsFunc(inv.With(inventory.RoleMaster), func(h *inventory.Host) bool { return h.Has(inventory.RoleEtcd) }) {
			certificate = layout.APIServerEtcdCert
		}
	}
	return "etcdctl --cacert " + layout.EtcdCAFile + " --cert " + certificate + " --key " + layout.KeyFile(certificate)
}
