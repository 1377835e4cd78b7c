package inventory

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/hashicorp/hcl/v2"
	"k8s.io/apimachinery/pkg/util/net"

	"github.com/kinstall/kinstall/plan/inventory/internal/problem"
)

// servicePorts maps the ports that cluster components use on a host to a description.
func servicePorts(h *hostDecl) map[int]string {
	ports := map[int]string{}
	if h.Has(RoleMaster) {
		ports[APIPort] = "the API server"
		ports[2378] = "the etcd proxy"
		ports[10257] = "the controller manager"
		ports[10259] = "the scheduler"
	}
	if h.Has(RoleEtcd) {
		ports[2379] = "etcd's clients"
		ports[2380] = "etcd's peers"
		ports[2381] = "etcd's metrics"
	}
	if h.IsNode() {
		ports[10248] = "the kubelet's health check"
		ports[10249] = "kube-proxy's metrics"
		ports[10250] = "the kubelet"
		ports[10256] = "kube-proxy's health check"
	}
	return ports
}

// takenPorts returns servicePorts plus the SSH port.
func takenPorts(h *hostDecl) map[int]string {
	ports := servicePorts(h)
	ports[h.SSH.Port] = "sshd"
	return ports
}

// sshPorts reports an SSH port that a cluster component also uses.
func (r *rules) sshPorts() {
	reported := make(map[hcl.Range]bool) // report a shared setting once, not for each host
	for _, h := range r.hosts {
		if !r.Good(&h.SSH.Port, &h.Roles) {
			continue
		}
		by, at := servicePorts(h)[h.SSH.Port], r.of(h, &h.SSH.Port)
		if by != "" && !reported[*at] {
			reported[*at] = true
			r.Report(problem.PortConflict.At(at, "Port %d of %s is used by %s; sshd can't listen there.", h.SSH.Port, h.called(), by).
				Advise("Move sshd to another port.").From(r.Src[&h.SSH.Port]))
		}
	}
}

// nodePortFlag is the API server flag for the NodePort range, and usualNodePorts is its default.
const (
	nodePortFlag   = "service-node-port-range"
	usualNodePorts = "30000-32767"
)

// NodePortRange returns the ports that NodePort Services can use, such as "30000-32767".
func (inv *Inventory) NodePortRange() string {
	return cmp.Or(inv.APIServer.Args[nodePortFlag], usualNodePorts)
}

// nodePorts warns if the NodePort range contains ports that the nodes already use. kube-proxy
// redirects traffic for a NodePort on every node, even if another process listens on that port. For
// example, a Service with NodePort 6443 would make the API unreachable.
func (r *rules) nodePorts() {
	server, lb := &r.inv.APIServer, r.inv.LoadBalancer
	if !r.Good(&r.inv.Cluster.Version) || r.inv.Cluster.Version == "" {
		return
	}
	_, set := server.Args[nodePortFlag]
	text := r.inv.NodePortRange()
	ports, err := net.ParsePortRange(text)
	at := r.Subject(&server.Args, server, nodePortFlag)
	if err != nil || ports.Size == 0 {
		r.Report(problem.InvalidArgument.At(at, "%s is not a port range. The API server would not start.", problem.Quote(text)).Advise("Write it like %q.", usualNodePorts))
		return
	}
	if ports.Size == 1 {
		r.Report(problem.NodePortConflict.At(at, "The NodePort range %s has only one port.", text).Advise("Write a range, like %q.", usualNodePorts))
	}
	where := text
	if set {
		where += r.Elsewhere(&server.Args)
	}

	taken, balances := map[int]string{}, false
	for _, h := range r.hosts {
		if !r.Good(&h.Roles, &h.SSH.Port) || !h.IsNode() {
			continue
		}
		maps.Copy(taken, takenPorts(h))
		balances = balances || lb != nil && r.Good(&lb.Kind, &lb.Hosts, &lb.Port) && (lb.Kind == BalancerLocal || slices.Contains(lb.Hosts, h.Name))
	}
	if balances {
		chosen := map[*int]any{&lb.Port: lb}
		for _, l := range lb.Listeners {
			chosen[&l.Port] = l
		}
		for port, block := range chosen {
			if !r.IsSet(port) {
				taken[*port] = "the load balancer"
			} else if r.Good(port) && ports.Contains(*port) {
				r.Report(problem.NodePortConflict.At(r.Subject(port, block), "Port %d is inside the NodePort range %s.", *port, where).Advise("Choose a port outside that range."))
			}
		}
	}
	var both []string
	for _, port := range slices.Sorted(maps.Keys(taken)) {
		if ports.Contains(port) {
			both = append(both, fmt.Sprintf("%d (%s)", port, taken[port]))
		}
	}
	if set && len(both) > 0 {
		r.Report(problem.NodePortConflict.At(at, "The NodePort range contains ports that nodes use: %s.", strings.Join(both, ", ")).Advise("Choose a range without these ports. The default is %s.", usualNodePorts))
	}
}
