package preflight

import (
	_ "embed"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/component"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// portNeed describes a port that must be reachable. The field "at" selects the hosts that listen on
// the port, and the field "from" selects the hosts that connect to it.
type portNeed struct {
	what     string
	port     func(*inventory.Inventory) int
	at, from component.Condition
}

func always(port int) func(*inventory.Inventory) int {
	return func(*inventory.Inventory) int { return port }
}

// portNeeds lists the ports that cluster components connect to on other hosts.
var portNeeds = slices.Concat(componentPortNeeds, metricsPortNeeds())

var componentPortNeeds = []portNeed{
	{"etcd", always(layout.EtcdPeerPort), component.OnEtcd, component.OnEtcd},
	{"etcd", always(layout.EtcdClientPort), component.OnEtcd, component.AnyOf(component.OnControlPlane, component.OnFlannelEtcd)},
	{"the API server", always(layout.APIServerPort), component.OnControlPlane, dialsAPIServers},
	{"the load balancer", func(inv *inventory.Inventory) int { return inv.LoadBalancer.ListenPort() }, onSharedBalancer, component.OnNodes},
	{"the kubelet", always(layout.KubeletPort), component.OnNodes, component.OnControlPlane},
}

// dialsAPIServers selects the hosts that connect directly to API servers. These are the load
// balancer's hosts, or all nodes if the cluster has no load balancer, or its VIP has the same port.
func dialsAPIServers(inv *inventory.Inventory, h inventory.Host) bool {
	b, ok := component.BalancerOf(inv)
	return ok && b.On(inv, h) || (!ok || inv.LoadBalancer.Redirected) && h.IsNode()
}

// onSharedBalancer matches hosts with a load balancer that other hosts connect to.
func onSharedBalancer(inv *inventory.Inventory, h inventory.Host) bool {
	b, ok := component.BalancerOf(inv)
	return ok && !b.Local && b.On(inv, h)
}

// maxProbedPorts limits how many other hosts a host probes for each port. Each host probes the
// hosts that follow it in the inventory. Probing all hosts is unnecessary, because a firewall
// usually blocks all hosts behind it alike.
const maxProbedPorts = 32

// RemotePort is a port of another host.
type RemotePort struct {
	Host inventory.Host
	Port int
	what string
}

// Word formats the port as an argument for the probe script: "ADDRESS,PORT".
func (d RemotePort) Word() string { return d.Host.Address.String() + "," + strconv.Itoa(d.Port) }

// RemotePorts returns the ports on other hosts that a host must be able to reach.
func RemotePorts(p *model.Index, from inventory.Host) []RemotePort {
	inv := p.Inventory
	own := p.Positions[from.Name]
	var ports []RemotePort
	for _, need := range portNeeds {
		if !need.from(inv, from) {
			continue
		}
		tried := 0
		for i := 1; i < len(inv.Hosts) && tried < maxProbedPorts; i++ {
			if h := inv.Hosts[(own+i)%len(inv.Hosts)]; need.at(inv, h) {
				ports = append(ports, RemotePort{h, need.port(inv), need.what})
				tried++
			}
		}
	}
	return ports
}

// Connectivity returns the check for ports on other hosts that a firewall blocks. Before the
// installation, nothing listens on these ports. A connection that TCP refuses therefore counts as
// success, because the refusal shows that packets pass in both directions.
func Connectivity() HostCondition {
	return HostCondition{
		Name:   "reach",
		State:  "a firewall blocks a port that one host must reach on another; kinstall probes the ports from host to host",
		Remedy: "allow traffic from the host and pod networks; for ufw the plan prints the command; kinstall configures firewalld itself",
		Script: connectivityScript,
		args: func(p *model.Index, host inventory.Host) []string {
			var words []string
			for _, d := range RemotePorts(p, host) {
				words = append(words, d.Word())
			}
			return words
		},
	}
}

// UFW returns the check that lists the traffic that the ufw firewall accepts. Its script prints
// nothing if ufw is disabled. Otherwise it prints a header line, and then one line for each rule,
// with the port (or "any") and the source network.
func UFW() HostCondition {
	return HostCondition{
		Name:   "ufw",
		State:  "the ufw firewall blocks pods from the API server on this host, although other hosts can connect",
		Remedy: "allow traffic from the pod network; the plan prints the command",
		Script: `grep -qs '^ENABLED=yes' /etc/ufw/ufw.conf || exit
echo 'in force'
if grep -qs '^DEFAULT_INPUT_POLICY="*ACCEPT' /etc/default/ufw; then echo 'any 0.0.0.0/0'; fi
awk '$2 == "tuple" && ($4 == "allow" || $4 == "limit") && $NF ~ /^in/ { print $6, $9 }' /etc/ufw/user.rules`,
	}
}

// keepsPods reports whether a host's ufw blocks connections from pod addresses to the host's API
// server.
func keepsPods(inv *inventory.Inventory, host inventory.Host, facts fact.Set) bool {
	lines, err := facts.Condition(UFW().Name)
	return err == nil && len(lines) > 0 && component.OnControlPlane(inv, host) && !ufwAllows(lines[1:], inv.Cluster.PodCIDR, layout.APIServerPort)
}

// ufwAllows reports whether one of the rules that the check UFW prints opens a port to a whole
// network.
func ufwAllows(rules []string, clients netip.Prefix, wanted int) bool {
	return slices.ContainsFunc(rules, func(line string) bool {
		ports, from, _ := strings.Cut(line, " ")
		network, err := netip.ParsePrefix(from)
		return err == nil && network.Bits() <= clients.Bits() && network.Contains(clients.Addr()) &&
			slices.ContainsFunc(strings.Split(ports, ","), func(port string) bool {
				first, last, isRange := strings.Cut(port, ":")
				if !isRange {
					last = first
				}
				low, _ := strconv.Atoi(first)
				high, _ := strconv.Atoi(last)
				return port == "any" || low <= wanted && wanted <= high
			})
	})
}

// serviceRoute returns the check for hosts that have no route to the Service network, not even a
// default route. The kernel rejects a packet without a route before kube-proxy's rules can redirect
// it to a Service's pods.
func serviceRoute() HostCondition {
	return HostCondition{
		Name:   "service-route",
		State:  "the host has no default route and no route to the Service network, so host processes and host-network pods can't reach Services",
		Remedy: "add a route for the Service network; the plan prints the command",
		on: func(inv *inventory.Inventory, h inventory.Host) bool {
			return h.IsNode() && inv.KubeProxy.Mode != component.ProxyNone && inv.Cluster.ServiceCIDR.Addr().Is4()
		},
		Script: `ip -4 route get "$1" >/dev/null 2>&1 || echo none`,
		args: func(p *model.Index, _ inventory.Host) []string {
			return []string{p.Inventory.Cluster.ServiceCIDR.Addr().Next().String()}
		},
		evaluate: func(p *model.Index, host inventory.Host, _ []string, facts fact.Host) []model.Problem {
			return []model.Problem{{Code: "no-service-route", Host: host.Name, Summary: fmt.Sprintf("has no route to the service network %s: it has no default route", p.Inventory.Cluster.ServiceCIDR),
				Hint: fmt.Sprintf("add a route, and also add it to the host's network configuration so that it survives a reboot:\nip route add %s dev %s", p.Inventory.Cluster.ServiceCIDR, facts.Interface)}}
		},
	}
}

// CheckConnectivity reports the hosts whose ports other hosts could not reach.
func CheckConnectivity(p *model.Index, observed model.Observed, unreachable map[string]error) []model.Problem {
	type closed struct{ ports, from []string }
	found := map[string]*closed{}
	tried := map[string]map[string]bool{} // for each host, the hosts that probed it
	for _, name := range p.Hosts() {
		host, ok := p.Host(name)
		lines, err := observed.Hosts[name].Facts.Condition(Connectivity().Name)
		if !ok || unreachable[name] != nil || err != nil || len(lines) == 0 {
			continue
		}
		for _, d := range RemotePorts(p, host) {
			if facts, ok := observed.Learnt(d.Host.Name); !ok || facts.Host.Hostname == "" {
				continue // the target host is down
			}
			if tried[d.Host.Name] == nil {
				tried[d.Host.Name], found[d.Host.Name] = map[string]bool{}, &closed{}
			}
			tried[d.Host.Name][name] = true
			if c := found[d.Host.Name]; !slices.Contains(lines, d.Word()) {
				c.ports = append(c.ports, fmt.Sprintf("%d (%s)", d.Port, d.what))
				c.from = append(c.from, name)
			}
		}
	}
	var problems []model.Problem
	for _, h := range p.Inventory.Hosts {
		c := found[h.Name]
		facts, _ := observed.Learnt(h.Name)
		if c == nil || len(c.ports) == 0 {
			if keepsPods(p.Inventory, h, facts) {
				problems = append(problems, model.Problem{Code: "firewall-blocks-pods", Host: h.Name, Summary: fmt.Sprintf("ufw blocks pods from port %d (the API server)", layout.APIServerPort), Hint: openPortHint(p.Inventory, h, facts)})
			}
			continue
		}
		if opensItself(p, h.Name, observed) {
			continue
		}
		slices.Sort(c.ports)
		slices.Sort(c.from)
		c.ports, c.from = slices.Compact(c.ports), slices.Compact(c.from)
		who := "other hosts can't"
		if len(c.from) < len(tried[h.Name]) {
			who = model.Enumerate(c.from) + " can't"
		}
		problems = append(problems, model.Problem{Code: "firewall-blocks-hosts", Host: h.Name, Summary: fmt.Sprintf("is behind a firewall: %s connect to port %s", who, model.Enumerate(c.ports)), Hint: openPortHint(p.Inventory, h, facts)})
	}
	return problems
}

// openPortHint returns a hint that explains how to open a host's firewall to the cluster's networks
// and to clients.
func openPortHint(inv *inventory.Inventory, host inventory.Host, facts fact.Set) string {
	var networks []string
	add := func(network string) {
		if !slices.Contains(networks, network) {
			networks = append(networks, network)
		}
	}
	for _, h := range inv.Hosts {
		at := slices.IndexFunc(facts.Host.Networks, func(text string) bool {
			n, err := netip.ParsePrefix(text)
			return err == nil && n.Contains(h.Address)
		})
		if at < 0 || inventory.IsPublic(h.Address) { // a public network includes the provider's other customers
			add(h.Address.String())
		} else {
			add(facts.Host.Networks[at])
		}
	}
	if inv.Kubernetes() {
		add(inv.Cluster.PodCIDR.String())
	}
	if lines, err := facts.Condition(UFW().Name); err == nil && len(lines) > 0 {
		who, commands := "traffic from the cluster's networks", "for n in "+strings.Join(networks, " ")+"; do ufw allow from $n; done"
		if ports := component.PublicPorts(inv, host); len(ports) > 0 {
			who += ", and from any client to the public ports"
			for _, port := range ports {
				commands += fmt.Sprintf("\nufw allow %d/tcp", port)
			}
		}
		return "allow " + who + ":\n" + commands
	}
	return fmt.Sprintf("allow traffic from these networks: %s. `nft list ruleset` shows the host's own rules; in a cloud, also check its security group", strings.Join(networks, ", "))
}

// opensItself reports whether the apply will change a host's firewalld zone to open the required
// ports.
func opensItself(p *model.Index, host string, observed model.Observed) bool {
	for _, s := range p.ByHost[host] {
		if zone, ok := s.Resource.(resource.FirewalldZone); ok {
			change, err := zone.Diff(observed.Facts(host))
			return err == nil && change.Changes()
		}
	}
	return false
}

// metricsPortNeeds returns the exposed metrics ports. Every node must be able to reach them,
// because Prometheus can run on any node.
func metricsPortNeeds() []portNeed {
	var needs []portNeed
	for _, e := range component.MetricsEndpoints {
		scrapes := func(inv *inventory.Inventory, h inventory.Host) bool { return inv.Metrics.Expose && h.IsNode() }
		needs = append(needs, portNeed{e.Name, always(e.Port), e.On, scrapes})
	}
	return needs
}

//go:embed connectivity.sh
var connectivityScript string
