// Package inventory turns an HCL file into an Inventory: decoded, defaulted
// and validated. It knows nothing of hosts beyond what the user wrote; nothing
// learnt from a machine ever flows back into it.
//
// Load reports every problem at once as hcl.Diagnostics, each with its source
// range and a hint. An Inventory that Load returned without an error is
// complete: every default is filled in, every reference resolves, every
// value has passed its grammar, so that later stages need not check again.
// It is immutable from then on.
//
// Each block of an inventory has a file: its struct, its schema, the defaults that are
// computed, and its checks. Load (load.go) decodes by the schema (schema.go, decode.go),
// then fills in defaults (complete) and checks (validate.go). What an attribute may hold is
// its kind (kinds.go), judged by a grammar (grammar.go, names.go, paths.go); what may be
// wrong stands in problems.go.
package inventory

import (
	_ "embed"
	"fmt"
	"slices"
	"strings"

	"github.com/hashicorp/hcl/v2/hclsyntax"
)

// Inventory is the whole of what the user asked for.
type Inventory struct {
	// Path is the file it was read from; Dir is its directory, against which
	// relative paths were resolved and beside which pki/ and the lock file lie.
	Path string
	Dir  string

	Cluster           Cluster
	SSH               SSH // defaults for every host
	Etcd              Etcd
	Backup            Backup
	Network           Network
	Runtime           Runtime
	LoadBalancer      *LoadBalancer // nil: the endpoint is provided from outside, or is a master
	Artifacts         Artifacts
	PKI               PKI
	APIServer         Component
	Authentication    *Authentication // nil: certificates and service accounts alone
	Authorization     *Authorization  // nil: Node and RBAC alone
	Audit             *Audit          // nil: the API servers write no audit log
	Admission         Admission
	AtRest            *AtRest // nil: what API servers store in etcd lies there in the clear
	ControllerManager Component
	Scheduler         Component
	Kubelet           Kubelet
	KubeProxy         KubeProxy
	DNS               DNS
	Preparation       Preparation
	Rollout           Rollout
	Addons            []*Addon // in the order of the file
	Steps             []*UserStep

	// Hosts in the order of the file, groups expanded in place.
	Hosts []Host

	// Places are where blocks stand, as FILE:LINE, by name: "etcd", and HostBlock of
	// each host. Blocks that don't stand in the file are not among them.
	Places map[string]string
}

// Host returns the host of that name.
func (inv *Inventory) Host(name string) (Host, bool) {
	for i := range inv.Hosts {
		if inv.Hosts[i].Name == name {
			return inv.Hosts[i], true
		}
	}
	return Host{}, false
}

// With returns the hosts that have the role, in inventory order.
func (inv *Inventory) With(role string) []*Host {
	return inv.hostsWhere(func(h *Host) bool { return h.Has(role) })
}

// Nodes returns the hosts that run a kubelet, in inventory order.
func (inv *Inventory) Nodes() []*Host {
	return inv.hostsWhere(func(h *Host) bool { return h.IsNode() })
}

// ContainerHosts returns the hosts that have a container runtime, in inventory order.
func (inv *Inventory) ContainerHosts() []*Host {
	return inv.hostsWhere(func(h *Host) bool { return h.RunsContainers() })
}

// hostsWhere returns the hosts that fit. A Host is large: none is copied to be
// looked at.
func (inv *Inventory) hostsWhere(fit func(*Host) bool) []*Host {
	var hosts []*Host
	for i := range inv.Hosts {
		if h := &inv.Hosts[i]; fit(h) {
			hosts = append(hosts, h)
		}
	}
	return hosts
}

// DualStack reports whether pods, services and hosts have IPv6 beside IPv4.
func (inv *Inventory) DualStack() bool { return inv.Cluster.PodCIDRv6.IsValid() }

// Kubernetes reports whether there is a Kubernetes cluster: without masters
// the hosts run containers and nothing else.
func (inv *Inventory) Kubernetes() bool {
	for i := range inv.Hosts {
		if inv.Hosts[i].Has(RoleMaster) {
			return true
		}
	}
	return false
}

// Without returns the inventory as it is when hosts have left it: as if their blocks
// were removed, and their names from the load balancer's. It is an error if nobody is
// left who does what only they did.
func (inv *Inventory) Without(names []string) (*Inventory, error) {
	gone := func(h Host) bool { return slices.Contains(names, h.Name) }
	rest := *inv
	rest.Hosts = slices.DeleteFunc(slices.Clone(inv.Hosts), gone)
	leaving := strings.Join(names, ", ")
	for _, role := range []string{RoleMaster, RoleEtcd} {
		if len(inv.With(role)) > 0 && len(rest.With(role)) == 0 {
			return nil, fmt.Errorf("no host with the role %q would be left without %s", role, leaving)
		}
	}
	if lb := inv.LoadBalancer; lb != nil && len(lb.Hosts) > 0 {
		balancer := *lb
		balancer.Hosts = slices.DeleteFunc(slices.Clone(lb.Hosts), func(name string) bool { return slices.Contains(names, name) })
		if len(balancer.Hosts) == 0 {
			return nil, fmt.Errorf("no load balancer would be left without %s", leaving)
		}
		if len(balancer.Hosts) == 1 && lb.VirtualAddress.IsValid() {
			return nil, fmt.Errorf("only %s would be left to hold the virtual IP %s without %s", balancer.Hosts[0], lb.VirtualAddress, leaving)
		}
		rest.LoadBalancer = &balancer
	}
	if len(rest.Hosts) == 0 {
		return nil, fmt.Errorf("no host would be left without %s", leaving)
	}
	return &rest, nil
}

// HostBlock is what a host's block is called in Inventory.Places.
func HostBlock(name string) string { return fmt.Sprintf("host %q", name) }

// places are those of all blocks of a file that stand once, and of hosts.
func places(root *block, body *hclsyntax.Body, hosts []*hostDecl) map[string]string {
	all := map[string]string{}
	for _, b := range body.Blocks {
		if described := root.nested(b.Type); described != nil && !described.many {
			all[b.Type] = place(b.DefRange())
		}
	}
	for _, h := range hosts {
		all[HostBlock(h.Name)] = place(h.header)
	}
	return all
}

//go:embed starter.hcl
var starter string

// Starter returns a commented inventory for `kinstall init`. It validates as
// it is; its addresses are to be replaced.
func Starter() []byte { return []byte(starter) }
