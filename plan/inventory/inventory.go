// Package inventory decodes an HCL file into an Inventory, fills in defaults and validates it. An
// Inventory contains only the user's input, never facts from hosts.
//
// Load reports all problems at once as hcl.Diagnostics, each with a source range and a hint. If
// there is no error, the Inventory is complete: defaults are filled in, references resolve and all
// values are valid, so later stages need not check again. Callers must not modify it.
//
// Each inventory block has one Go file with its struct, schema, computed defaults and checks. The
// other files are:
//   - load.go: Load, which decodes, fills in defaults and validates.
//   - schema.go, decode.go: the description of all blocks, and the decoder that follows it.
//   - kinds.go: attribute types (the Go type kind).
//   - grammar.go, names.go, paths.go: validators for strings (the Go type grammar).
//   - validate.go: the list of checks that involve several attributes.
//   - problems.go: the classes of errors and warnings.
package inventory

import (
	_ "embed"
	"fmt"
	"slices"
	"strings"

	"github.com/hashicorp/hcl/v2/hclsyntax"
)

// Inventory is the desired configuration of a cluster and its hosts.
type Inventory struct {
	// Path is the inventory file. Dir is its directory, which is the base of relative paths and
	// holds pki/ and the lock file.
	Path string
	Dir  string

	Cluster           Cluster
	SSH               SSH // defaults for every host
	Etcd              Etcd
	Backup            Backup
	Network           Network
	Runtime           Runtime
	LoadBalancer      *LoadBalancer // if nil, clients connect to a control-plane node or to the user's own load balancer
	Artifacts         Artifacts
	PKI               PKI
	APIServer         Component
	Authentication    *Authentication // if nil, only certificates and service accounts can authenticate
	Authorization     *Authorization  // if nil, only the Node and RBAC authorizers are enabled
	Audit             *Audit          // nil: the API servers write no audit log
	Admission         Admission
	AtRest            *AtRest // nil: data in etcd is unencrypted
	ControllerManager Component
	Scheduler         Component
	Kubelet           Kubelet
	KubeProxy         KubeProxy
	Metrics           Metrics
	DNS               DNS
	Preparation       Preparation
	Rollout           Rollout
	Addons            []*Addon // in the order of the file
	RemovedAddons     []*RemovedAddon
	Steps             []*UserStep

	// Hosts lists the hosts in file order, with each host group expanded.
	Hosts []Host

	// Places holds the position (FILE:LINE) of each host, and of each top-level block that may
	// occur only once. The key is the block's name, such as "etcd", or the result of HostBlock.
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

// hostsWhere returns the matching hosts as pointers, because a Host is expensive to copy.
func (inv *Inventory) hostsWhere(fit func(*Host) bool) []*Host {
	var hosts []*Host
	for i := range inv.Hosts {
		if h := &inv.Hosts[i]; fit(h) {
			hosts = append(hosts, h)
		}
	}
	return hosts
}

// DualStack reports whether pods, services and hosts have both IPv4 and IPv6.
func (inv *Inventory) DualStack() bool { return inv.Cluster.PodCIDRv6.IsValid() }

// Kubernetes reports whether the inventory has a control plane. Without one, the hosts only run
// containers.
func (inv *Inventory) Kubernetes() bool {
	for i := range inv.Hosts {
		if inv.Hosts[i].Has(RoleMaster) {
			return true
		}
	}
	return false
}

// Without returns a copy of the inventory without the named hosts. It also removes them from the
// load balancer's host list. It fails if that would remove the last host, control-plane node, etcd
// member or load balancer. It also fails if only one load balancer would remain for a VIP.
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

// HostBlock returns a host's key in Inventory.Places.
func HostBlock(name string) string { return fmt.Sprintf("host %q", name) }

// places returns the value of Inventory.Places: the position of each host, and of each top-level
// block that may occur only once.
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

// Starter returns a commented inventory for `kinstall init`. It is valid, but its addresses are
// placeholders.
func Starter() []byte { return []byte(starter) }
