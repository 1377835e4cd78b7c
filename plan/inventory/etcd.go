package inventory

import (
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan/inventory/internal/problem"
	"github.com/kinstall/kinstall/plan/inventory/internal/schema"
	"github.com/kinstall/kinstall/plan/inventory/internal/upstream"
)

// Etcd is the `etcd` block.
type Etcd struct {
	Version string // has no leading "v"; the default depends on the Kubernetes version
	DataDir string // default /var/lib/etcd
	// Access is EtcdAccessRoles, EtcdAccessCertificates, or "" to keep the cluster's current mode.
	// The default is roles if the pod network stores its data in etcd.
	Access string
	Direct bool // API servers connect to all members, without a proxy
	Args   map[string]string
	Env    map[string]string
}

// The access control modes of etcd.
const (
	EtcdAccessRoles        = "roles"        // each client gets only the permissions that it needs
	EtcdAccessCertificates = "certificates" // any client certificate grants full access
)

// The names of etcd's users. etcd takes the user name from the common name (CN) of the client's
// certificate.
const (
	EtcdUserRoot      = "root" // built into etcd; no certificate has this name
	EtcdUserKinstall  = "kinstall"
	EtcdUserAPIServer = "kube-apiserver-etcd-client"
	EtcdUserHealth    = "kube-etcd-healthcheck-client"
	EtcdUserFlannel   = "flannel"
)

// EtcdUsers returns the names of all of etcd's users.
func EtcdUsers() []string {
	return []string{EtcdUserRoot, EtcdUserKinstall, EtcdUserAPIServer, EtcdUserHealth, EtcdUserFlannel}
}

func etcdBlock() *schema.Block {
	return &schema.Block{
		Name: "etcd",
		Doc:  "The etcd cluster, which runs on the hosts with the role `etcd`.",
		Example: `etcd {
  version = "3.7.5"
  args    = { "quota-backend-bytes" = 4294967296 }
}`,
		Attrs: []schema.Attr{
			{Name: "version", Kind: schema.Text("version", upstream.VersionText), Computed: "the [default for the Kubernetes version](inventory.md#versions); without Kubernetes, the minor version in the lock file, or else the newest default",
				Doc:     "etcd's version, without a leading v.",
				Example: `"3.7.5"`},
			{Name: "data_dir", Kind: schema.Text("path on the hosts", schema.DataDirectory("etcd")), Fallback: `"/var/lib/etcd"`,
				Doc: "etcd's data directory."},
			{Name: "access", Kind: schema.Choice(EtcdAccessRoles, EtcdAccessCertificates), Computed: "`roles` if the pod network stores its data in etcd; otherwise the current mode",
				Doc:     "Access control for etcd clients. `roles`: etcd users and roles give each client only the permissions that it needs (see [Security](../concepts/security.md)). `certificates`: any client certificate grants full access. Once enabled, roles stay on until you set `certificates`.",
				Example: schema.Quoted(EtcdAccessRoles)},
			{Name: "direct", Kind: schema.Boolean(),
				Doc:     "If `true`, API servers connect to all members directly, without the [etcd proxy](../guides/high-availability.md#etcd-proxy). One unhealthy member then fails requests on every API server. Set it only if you can't install HAProxy 2.4 or later.",
				Example: `true`},
			{Name: "args", Kind: upstream.Args(upstream.OwnedEtcdArgs),
				Doc:     "Additional flags by name, without leading dashes.",
				Example: `{ "quota-backend-bytes" = 4294967296 }`},
			envAttribute(etcdVariable),
		},
	}
}

func etcdVariable(name string) *problem.Problem {
	if strings.HasPrefix(name, "ETCD_") {
		return problem.InvalidText.New("%s sets a flag of etcd.", problem.Quote(name)).Advise("Set the flag in args.")
	}
	return variableName(name)
}

func (d *decoder) completeEtcd(inv *Inventory, hosts []*hostDecl) {
	n, e, version := &inv.Network, &inv.Etcd, &inv.Cluster.Version
	if !d.IsSet(&e.Access) && d.Good(&e.Access, &n.Kind, &n.Store) && n.Kind == NetworkFlannel && n.Store == StoreEtcd {
		e.Access = EtcdAccessRoles // with flannel, every host has an etcd client certificate, so limit what those certificates allow
	}
	if d.IsSet(&e.Version) {
		return
	}
	switch _, ok := upstream.ReleaseOf(*version); {
	case ok && d.Good(version), !d.IsSet(version) && slices.ContainsFunc(hosts, func(h *hostDecl) bool { return h.Has(RoleEtcd) }):
		e.Version = upstream.DefaultsFor(*version, d.locked).Etcd
	default:
		d.Bad[&e.Version] = true
	}
}

func (r *rules) etcd() {
	e := &r.inv.Etcd
	if r.Good(&e.Version, &r.inv.Cluster.Version) {
		if f := upstream.EtcdFits(e.Version, r.inv.Cluster.Version); f != nil {
			r.Report(f.At(r.Subject(&e.Version, e)))
		}
	}
	n := &r.inv.Network
	flannel := r.Good(&n.Kind, &n.Store) && n.Kind == NetworkFlannel && n.Store == StoreEtcd // flannel needs etcd even without Kubernetes
	if !r.rolesKnown() || r.standalone() && !flannel {
		return
	}
	members := r.with(RoleEtcd)
	switch n := len(members); {
	case n == 0:
		r.Report(problem.NoEtcd.At(r.Subject(nil, &r.inv.Cluster), "No host has the role \"etcd\"."))
		return
	case n > 7:
		r.Report(problem.ManyEtcd.At(r.of(members[n-1], &members[n-1].Roles), "%s is the %dth etcd member.", members[n-1].called(), n))
	case n%2 == 0:
		r.Report(problem.EvenEtcd.At(r.of(members[n-1], &members[n-1].Roles), "%d hosts have the role \"etcd\": %s; %d members tolerate no more failures than %d.", n, listHosts(members), n, n-1))
	}
	r.etcdAccess(members)
	for _, h := range r.with(RoleMaster) {
		reachable := slices.ContainsFunc(members, func(m *hostDecl) bool {
			return !r.Good(&h.Address, &m.Address) || m.Address.Is4() == h.Address.Is4()
		})
		if !reachable {
			r.Report(problem.EtcdUnreachable.At(r.of(h, &h.Address), "%s has the %s address %s; no etcd member has one of that family.", h.called(), family(h.Address), h.Address).From(r.Src[&h.Address]))
		}
	}
}

// etcdAccess warns if etcd's clients would have more permissions than they need. If roles are
// enabled, it also rejects an etcd host that has the same name as an etcd user.
func (r *rules) etcdAccess(members []*hostDecl) {
	n, e := &r.inv.Network, &r.inv.Etcd
	if !r.Good(&e.Access, &n.Kind, &n.Store) {
		return
	}
	if e.Access == EtcdAccessCertificates && n.Kind == NetworkFlannel && n.Store == StoreEtcd {
		r.Report(problem.OpenEtcd.At(r.Subject(&e.Access, e), "etcd.access is %q, and network %q stores its data in etcd.", e.Access, n.Kind))
	}
	if e.Access == EtcdAccessRoles && r.Good(&e.Version) && !EtcdKeepsRoles(e.Version) {
		r.Report(problem.LeakyEtcd.At(r.eitherOf(&e.Version, &e.Access), "etcd.access is %q, but etcd %s does not fully enforce roles.", e.Access, e.Version))
	}
	for _, m := range members {
		if e.Access == EtcdAccessRoles && r.Good(&m.Name) && slices.Contains(EtcdUsers(), m.Name) {
			r.Report(problem.EtcdUserName.At(r.of(m, &m.Name), "%s has the role \"etcd\", and its name is one of the etcd users: %s.", m.called(), strings.Join(EtcdUsers(), ", ")))
		}
	}
}
