package inventory

import (
	"cmp"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strings"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/zclconf/go-cty/cty"
)

// The roles of hosts. A host may have several. A worker runs a kubelet but no control plane. A
// "container" host runs a container runtime and the network, without Kubernetes.
const (
	RoleEtcd      = "etcd"
	RoleMaster    = "master"
	RoleWorker    = "worker"
	RoleContainer = "container"
)

// The scheduling states of a node.
const (
	StateActive   = "active"   // schedulable
	StateCordoned = "cordoned" // unschedulable
	StateDrained  = "drained"  // unschedulable, and its pods are evicted
)

// The supported CPU architectures, named as in GOARCH.
const (
	ArchitectureAMD64 = "amd64"
	ArchitectureARM64 = "arm64"
)

// Host is one machine.
type Host struct {
	Name string // the name of the Kubernetes node; an RFC 1123 subdomain
	// Hostname is the machine's hostname if it differs from Name; see MachineName.
	Hostname string
	Address  netip.Addr
	Roles    []string // sorted
	Labels   map[string]string
	Taints   []Taint
	// Architecture is the CPU architecture, or "" for ArchitectureAMD64; see Arch.
	Architecture string
	// State is StateActive (default), StateCordoned or StateDrained. It is "" if the host is not a
	// node.
	State string
	// PodSubnet pins the host's pod subnet. If it is zero, the plan allocates one.
	PodSubnet netip.Prefix
	// AddressV6 and PodSubnetV6 are the IPv6 counterparts in a dual-stack cluster, where every host
	// that runs containers has an AddressV6.
	AddressV6   netip.Addr
	PodSubnetV6 netip.Prefix
	// TunnelAddress is the tunnel endpoint for NetworkOpenVSwitch, with its prefix length. If it is
	// zero, tunnels end at Address.
	TunnelAddress netip.Prefix
	// Kubelet and Runtime hold this host's effective settings: the top-level blocks, merged with
	// the overrides of the host's pool and of its own block. Without overrides, they point to
	// Inventory.Kubelet and Inventory.Runtime. Attributes that can't be overridden are equal on all
	// hosts.
	Kubelet *Kubelet
	Runtime *Runtime
	SSH     SSH
}

// MachineName returns the hostname that the machine must have.
func (h Host) MachineName() string { return cmp.Or(h.Hostname, h.Name) }

// Arch returns the CPU architecture: ArchitectureAMD64 or ArchitectureARM64.
func (h Host) Arch() string { return cmp.Or(h.Architecture, ArchitectureAMD64) }

// TunnelEnd is the address that other hosts send tunnelled packets to.
func (h Host) TunnelEnd() netip.Addr {
	if h.TunnelAddress.IsValid() {
		return h.TunnelAddress.Addr()
	}
	return h.Address
}

// Has reports whether the host has the role.
func (h Host) Has(role string) bool { return slices.Contains(h.Roles, role) }

// IsNode reports whether the host runs a kubelet, as control-plane nodes and workers do.
func (h Host) IsNode() bool { return h.Has(RoleMaster) || h.Has(RoleWorker) }

// RunsContainers reports whether the host has a container runtime and a pod subnet. That is true
// for nodes and for hosts with the role "container".
func (h Host) RunsContainers() bool { return h.IsNode() || h.Has(RoleContainer) }

// The method `matches` reports whether the host has all of the labels and at least one of the
// roles. An empty list of roles matches any host.
func (h Host) matches(roles []string, labels map[string]string) bool {
	if len(roles) > 0 && !slices.ContainsFunc(roles, h.Has) {
		return false
	}
	for key, value := range labels {
		if found, ok := h.Labels[key]; !ok || found != value {
			return false
		}
	}
	return true
}

// hostDecl is a host while its block is being decoded. Until the defaults are filled in, h.SSH
// holds only the values from the host's own ssh block. In h.Own, a label with a nil value removes
// an inherited label.
type hostDecl struct {
	Host   // its Labels, Taints, Kubelet and Runtime are filled in after decoding
	Own    nodeSettings
	Pool   string
	pool   *poolDecl // the pool that the field Pool names, or nil
	header hcl.Range
}

// The method `called` returns a phrase that identifies the host in messages. If the host has no
// valid name, the phrase gives the position of its block.
func (h *hostDecl) called() string {
	if h.Name == "" {
		return fmt.Sprintf("the host at %s", place(h.header))
	}
	return fmt.Sprintf("host %q", h.Name)
}

func hostBlock() *block {
	return &block{
		name:     "host",
		doc:      "One machine, or a group of similar machines if you set count or for_each.",
		required: true,
		many:     true,
		apart:    true,
		label: &label{name: "NAME", doc: "The name of the host and of its Kubernetes node (RFC 1123, at most 63 characters). The hosts of a group are named NAME-0, NAME-1 … or NAME-KEY, unless you set name.",
			kind: text("name", hostName)},
		example: `host "huashan" {
  address = "10.27.52.80"
  roles   = ["worker"]
  labels  = { zone = "north" }
  taints  = ["dedicated=db:NoSchedule"]

  ssh {
    fingerprint = "SHA256:uNiVztksCsDhcc0u9e8BrrQXVUpKZIDTMczCvj3tD2s"
  }
}

host "worker" {
  count   = 3
  address = cidrhost("10.27.53.0/24", 100 + count.index)
  roles   = ["worker"]
}

host "db" {
  for_each = { north = "10.27.54.10", south = "10.27.55.10" }
  address  = each.value
  roles    = ["worker"]
  labels   = { zone = each.key }
}`,
		attrs: []attr{
			{name: "count", kind: kind{name: "number"}, meta: true,
				doc:     "Number of hosts in the group. Inside the block, count.index is 0, 1, 2 …",
				example: `3`},
			{name: "for_each", kind: kind{name: "map, or set or list of strings"}, meta: true,
				doc:     "Creates a host for each element. each.key and each.value are the element's key and value; for a set or list, both are the element itself.",
				example: `{ north = "10.27.54.10" }`},
			{name: "name", kind: text("name", hostName), computed: "the label; in groups NAME-INDEX or NAME-KEY", meta: true,
				doc:     "Overrides the name that is derived from the label.",
				example: `"rack${count.index}"`},
			{name: "hostname", kind: text("hostname", machineName), computed: "the host's name",
				doc:     "The machine's hostname, if it differs from the host's name. The plan checks the hostname, and preparation.set_hostname sets it. You don't need this attribute if the names differ only in case or by a domain suffix. The node is always named after the host block.",
				example: `"K8SMST1"`},
			{name: "address", kind: address(), required: true,
				doc:     "The host's IP address in the cluster. Other hosts connect to it. kinstall also uses it for SSH, unless you set `ssh { address }`.",
				example: `"10.27.52.80"`},
			{name: "address_v6", kind: addressV6(),
				doc:     "The host's IPv6 address in a dual-stack cluster (see cluster.pod_cidr_v6), on the same interface as address. With dual-stack, every host that runs containers needs one.",
				example: `"fd00:27:52::80"`},
			{name: "architecture", kind: choice(ArchitectureAMD64, ArchitectureARM64), fallback: `"amd64"`,
				doc:     "CPU architecture. A cluster can have hosts of both architectures.",
				example: `"arm64"`},
			{name: "roles", kind: roleList(),
				computed: "none, for a host that is only a load balancer",
				doc:      "`etcd`: an etcd member. `control-plane`: API server, controller manager, scheduler and kubelet. `master`: an alias of `control-plane`; `kinstall validate -resolved` prints this spelling. `worker`: a kubelet. `container`: a container runtime and the network, without Kubernetes. An inventory with only `container` hosts needs no cluster.version and no control plane, and needs etcd only for flannel.",
				example:  `["etcd", "control-plane"]`},
			{name: "pool", kind: text("name", dnsLabel), computed: "none",
				doc:     "The host's node pool. The host inherits the pool's settings and can override them. In a group you can use an expression: `count.index < 2 ? \"gpu\" : null`.",
				example: `"gpu"`},
			{name: "labels", kind: labelMap(), computed: "control-plane nodes: `{ \"node-role.kubernetes.io/control-plane\" = \"\" }`",
				field:   "Own.Labels",
				doc:     "Node labels, added to the default label and the pool's labels. The value null removes an inherited label.",
				example: `{ zone = "north" }`},
			{name: "taints", kind: taints(), computed: "the pool's taints; otherwise, on control-plane nodes, `[\"node-role.kubernetes.io/control-plane:NoSchedule\"]`",
				field:   "Own.Taints",
				doc:     "All taints of the node, as KEY[=VALUE]:EFFECT. The list replaces the pool's taints and the default. `taints = []` lets pods run on a control-plane node.",
				example: `["dedicated=db:NoSchedule"]`},
			{name: "state", kind: choice(StateActive, StateCordoned, StateDrained), fallback: `"active"`,
				doc:     "`active`: the node is schedulable. `cordoned`: no new pods are scheduled on it. `drained`: its pods are also evicted, as far as PodDisruptionBudgets allow; static pods and DaemonSet pods stay. kinstall does not uncordon a node that someone else has cordoned. See [Hosts](../guides/hosts.md).",
				example: `"drained"`},
			{name: "pod_subnet", kind: prefix(), computed: "allocated and recorded in the lock file",
				doc:     "A fixed pod subnet for this node. It must be inside pod_cidr.",
				example: `"10.244.7.0/24"`},
			{name: "pod_subnet_v6", kind: prefixV6(), computed: "with pod_cidr_v6: allocated and recorded in the lock file",
				doc:     "A fixed IPv6 pod subnet for this node. It must be inside pod_cidr_v6.",
				example: `"fd00:10:244:7::/64"`},
			{name: "tunnel_address", kind: interfaceAddress(), computed: "the host's address",
				doc:     "With network \"openvswitch\": the host's tunnel endpoint, with its prefix length. With datapath = \"userspace\" it is required, and kinstall assigns it on the host.",
				example: `"10.92.0.11/24"`},
		},
		blocks: append(nodeBlocks("this host", "Own."), sshBlock(true)),
	}
}

// The method hosts decodes all host blocks, and expands each host group into its hosts.
func (d *decoder) hosts(body *hclsyntax.Body, sc scope) []*hostDecl {
	var hosts []*hostDecl
	b := hostBlock()
	for _, blk := range body.Blocks {
		if blk.Type != b.name {
			continue
		}
		if len(blk.Labels) != 1 {
			d.hostsUnknown = true // decoder.labels has already reported the wrong number of labels
			continue
		}
		members, ok := d.members(blk, sc)
		if !ok {
			d.hostsUnknown = true
		}
		for _, m := range members {
			hosts = append(hosts, d.host(b, blk, m))
		}
	}
	return hosts
}

// The method host decodes a single host or one member of a host group.
func (d *decoder) host(b *block, blk *hclsyntax.Block, m member) *hostDecl {
	h := &hostDecl{header: blk.DefRange()}
	name := cty.StringVal(blk.Labels[0])
	if m.suffix != "" {
		name = cty.StringVal(blk.Labels[0] + "-" + m.suffix)
	}
	d.src[&h.Name] = m.origin
	if a := blk.Body.Attributes["name"]; a != nil {
		v, ok := d.eval(a.Expr, m.scope)
		switch {
		case !ok || !v.IsWhollyKnown():
			d.bad[&h.Name] = true
		case !v.IsNull():
			d.src[&h.Name] = origin{a.Expr.Range(), a.Expr, m.scope.ctx}
			name = v
		}
	}
	if d.good(&h.Name) {
		nameAttr, _ := b.attr("name")
		d.store(nameAttr.kind, name, &h.Name)
	}
	d.body(b, blk.Body, blk.DefRange(), h, m.scope)
	return h
}

// resolve fills in labels, taints and state, and returns the finished Host.
func (h *hostDecl) resolve(d *decoder) Host {
	h.Labels, h.Taints = h.labels(), h.taints(d)
	if h.IsNode() && h.State == "" {
		h.State = StateActive
	}
	return h.Host
}

// The function declare converts a finished Host back to a hostDecl, and is the inverse of
// hostDecl.resolve. The result has no pool, and omits the host's kubelet and runtime overrides.
func declare(host Host) *hostDecl {
	h := &hostDecl{Host: host, Own: nodeSettings{Labels: make(map[string]*string), Taints: host.Taints}}
	for key, value := range host.Labels {
		h.Own.Labels[key] = &value
	}
	if _, ok := host.Labels[controlPlane]; !ok && host.Has(RoleMaster) {
		h.Own.Labels[controlPlane] = nil
	}
	return h
}

func (r *rules) uniqueHosts() {
	names := make(map[string]*hostDecl)
	addresses := make(map[netip.Addr]*hostDecl)
	for _, h := range r.hosts {
		if r.good(&h.Name) {
			if other := names[h.Name]; other != nil {
				r.report(duplicateName.at(r.of(h, &h.Name), "%q is already the name of the host at %s.", h.Name, place(*r.of(other, &other.Name))).from(r.src[&h.Name]))
			} else {
				names[h.Name] = h
			}
		}
		for _, address := range []*netip.Addr{&h.Address, &h.AddressV6} {
			if !r.good(address) || !address.IsValid() {
				continue
			}
			if holder := addresses[*address]; holder != nil {
				r.report(duplicateAddress.at(r.of(h, address), "%s is already the address of %s (%s).", address, holder.called(), r.place(holding(holder, *address))).from(r.src[address]))
			} else {
				addresses[*address] = h
			}
		}
	}
}

func (r *rules) roles() {
	for _, h := range r.hosts {
		if !r.good(&h.Roles) {
			continue
		}
		if h.Has(RoleMaster) && h.Has(RoleWorker) {
			r.report(roleConflict.at(r.of(h, &h.Roles), "%s is both a control-plane node and a worker.", h.called()).from(r.src[&h.Roles]))
		}
		if h.Has(RoleContainer) && h.IsNode() {
			r.report(roleConflict.at(r.of(h, &h.Roles), "%s is a node and has the role \"container\".", h.called()).
				advise("Remove \"container\". Every node already has a container runtime.").from(r.src[&h.Roles]))
		}
		if len(h.Roles) == 0 && !r.carriesBalancer(h) {
			r.report(idleHost.at(r.of(h, &h.Roles), "%s has no role.", h.called()))
		}
	}
	for _, h := range r.hosts {
		if r.good(&h.Roles, &h.State) && r.isSet(&h.State) && h.State != StateActive && !h.IsNode() {
			r.report(stateOfNoNode.at(r.of(h, &h.State), "%s is %s, but it is not a node: it has neither the role \"worker\" nor \"control-plane\".", h.called(), h.State).from(r.src[&h.State]))
		}
	}
	if r.rolesKnown() && !r.standalone() && len(r.with(RoleMaster)) == 0 {
		r.report(noMaster.at(r.subject(nil, &r.inv.Cluster), "No host has the role \"control-plane\"."))
	}
}

// machineNameForm matches hostnames that both Linux and DNS accept. They have at most 64 bytes, and
// may contain upper-case letters.
var machineNameForm = regexp.MustCompile(`^[A-Za-z0-9]([A-Za-z0-9._-]{0,62}[A-Za-z0-9])?$`)

// machineName accepts a hostname as defined in hostname(7).
func machineName(s string) *problem {
	if !machineNameForm.MatchString(s) || strings.Contains(s, "..") {
		return problemf(invalidName, "%s is not a valid hostname: expected at most 64 letters, digits, '-', '_' and '.', beginning and ending with a letter or digit.", quote(s)).
			advise("`hostname` on the machine prints its name.")
	}
	return nil
}
