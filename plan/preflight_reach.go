package plan

import (
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// portNeed is a port that must be reachable on some hosts from other hosts.
type portNeed struct {
	what     string
	port     func(*inventory.Inventory) int
	at, from condition
}

func always(port int) func(*inventory.Inventory) int {
	return func(*inventory.Inventory) int { return port }
}

// portNeeds lists the ports that cluster components connect to on other hosts.
var portNeeds = append([]portNeed{
	{"etcd", always(EtcdPeerPort), onEtcd, onEtcd},
	{"etcd", always(EtcdClientPort), onEtcd, anyOf(onMasters, onFlannelEtcd)},
	{"the API server", always(APIServerPort), onMasters, dialsAPIServers},
	{"the load balancer", func(inv *inventory.Inventory) int { return inv.LoadBalancer.Port }, onSharedBalancer, onNodes},
	{"the kubelet", always(kubeletPort), onNodes, onMasters},
}, metricsPortNeeds()...)

// dialsAPIServers matches hosts that connect directly to API servers: the load balancers or,
// without one, all nodes.
func dialsAPIServers(inv *inventory.Inventory, h inventory.Host) bool {
	b, ok := balancerOf(inv)
	return ok && b.on(inv, h) || !ok && h.IsNode()
}

// onSharedBalancer matches hosts with a load balancer that other hosts connect to.
func onSharedBalancer(inv *inventory.Inventory, h inventory.Host) bool {
	b, ok := balancerOf(inv)
	return ok && !b.local && b.on(inv, h)
}

// mostTried limits how many other hosts a host probes for each port. It probes the next hosts in
// the inventory. A sample is enough, because hosts behind one firewall fail together.
const mostTried = 32

// remotePort is a port of another host.
type remotePort struct {
	host inventory.Host
	port int
	what string
}

func (d remotePort) word() string { return d.host.Address.String() + "," + strconv.Itoa(d.port) }

// remotePorts returns the ports on other hosts that a host must be able to reach.
func remotePorts(p *index, from inventory.Host) []remotePort {
	inv := p.Inventory
	own := p.places[from.Name]
	var ports []remotePort
	for _, need := range portNeeds {
		if !need.from(inv, from) {
			continue
		}
		tried := 0
		for i := 1; i < len(inv.Hosts) && tried < mostTried; i++ {
			if h := inv.Hosts[(own+i)%len(inv.Hosts)]; need.at(inv, h) {
				ports = append(ports, remotePort{h, need.port(inv), need.what})
				tried++
			}
		}
	}
	return ports
}

// reach detects ports on other hosts that a firewall blocks. Nothing may be listening yet, so a
// refused connection also counts as reachable: packets passed in both directions.
func reach() hostCondition {
	return hostCondition{
		name:   "reach",
		state:  "a firewall keeps hosts from ports of others that the inventory needs; they are tried from host to host",
		remedy: "let the hosts' and the pods' networks in; the plan has the command for ufw; firewalld is told by kinstall itself",
		ask: `has bash && has timeout || exit
echo tried
try() { # SECONDS ADDRESS,PORT...: prints those that answer
	timeout "$1" bash -c 'shift
	for at; do
		(
			said=$({ : <>"/dev/tcp/${at%,*}/${at#*,}"; } 2>&1) || [[ $said == *refused* ]] && echo "$at"
		) &
	done
	wait' - "$@"
}
answered=" $(try 3 "$@" | tr '\n' ' ')"
for at; do
	shift
	case $answered in
	*" $at "*) echo "$at" ;;
	*) set -- "$@" "$at" ;;
	esac
done
if [ "$#" -gt 0 ]; then try 5 "$@"; fi # a busy host takes its time`,
		args: func(p *index, host inventory.Host) []string {
			var words []string
			for _, d := range remotePorts(p, host) {
				words = append(words, d.word())
			}
			return words
		},
	}
}

// ufw lists the traffic that ufw accepts. It prints one line if ufw is enabled, and then a port (or
// "any") and a source network for each rule.
func ufw() hostCondition {
	return hostCondition{
		name:   "ufw",
		state:  "a ufw keeps pods from the API server of its host, though other hosts get through",
		remedy: "let the pods' network in; the plan has the command",
		ask: `grep -qs '^ENABLED=yes' /etc/ufw/ufw.conf || exit
echo 'in force'
if grep -qs '^DEFAULT_INPUT_POLICY="*ACCEPT' /etc/default/ufw; then echo 'any 0.0.0.0/0'; fi
awk '$2 == "tuple" && ($4 == "allow" || $4 == "limit") && $NF ~ /^in/ { print $6, $9 }' /etc/ufw/user.rules`,
	}
}

// keepsPods reports whether a host's ufw blocks pods, which connect from their own addresses, from
// its API server.
func keepsPods(inv *inventory.Inventory, host inventory.Host, facts fact.Set) bool {
	lines, err := facts.Condition(ufw().name)
	return err == nil && len(lines) > 0 && onMasters(inv, host) && !slices.ContainsFunc(lines[1:], func(line string) bool {
		ports, from, _ := strings.Cut(line, " ")
		network, err := netip.ParsePrefix(from)
		pods := inv.Cluster.PodCIDR
		return err == nil && network.Bits() <= pods.Bits() && network.Contains(pods.Addr()) &&
			slices.ContainsFunc(strings.Split(ports, ","), func(port string) bool {
				first, last, isRange := strings.Cut(port, ":")
				if !isRange {
					last = first
				}
				low, _ := strconv.Atoi(first)
				high, _ := strconv.Atoi(last)
				return port == "any" || low <= APIServerPort && APIServerPort <= high
			})
	})
}

// serviceRoute detects hosts that have no route to the Service network, because they have no
// default route. A packet needs a route before it can be redirected to a Service's pods.
func serviceRoute() hostCondition {
	return hostCondition{
		name:   "service-route",
		state:  "there is no default route, and none to the service network: the host's own programs and pods on its network reach no service",
		remedy: "add a route for the service network; the plan has the command",
		on: func(inv *inventory.Inventory, h inventory.Host) bool {
			return h.IsNode() && inv.KubeProxy.Mode != proxyNone && inv.Cluster.ServiceCIDR.Addr().Is4()
		},
		ask: `ip -4 route get "$1" >/dev/null 2>&1 || echo none`,
		args: func(p *index, _ inventory.Host) []string {
			return []string{p.Inventory.Cluster.ServiceCIDR.Addr().Next().String()}
		},
		judge: func(p *index, host inventory.Host, _ []string, facts fact.Host) []Problem {
			return []Problem{{host.Name, fmt.Sprintf("knows no way to the service network %s: it has no default route", p.Inventory.Cluster.ServiceCIDR),
				fmt.Sprintf("add a route, and the same to the host's network configuration, so that it is there after a reboot:\nip route add %s dev %s", p.Inventory.Cluster.ServiceCIDR, facts.Interface)}}
		},
	}
}

// checkReach reports the hosts whose ports other hosts could not reach.
func checkReach(p *index, observed Observed, unreachable map[string]error) []Problem {
	type closed struct{ ports, from []string }
	found := map[string]*closed{}
	tried := map[string]map[string]bool{} // for each host, the hosts that probed it
	for _, name := range p.Hosts() {
		host, ok := p.host(name)
		lines, err := observed.Hosts[name].Facts.Condition(reach().name)
		if !ok || unreachable[name] != nil || err != nil || len(lines) == 0 {
			continue
		}
		for _, d := range remotePorts(p, host) {
			if facts, ok := observed.Learnt(d.host.Name); !ok || facts.Host.Hostname == "" {
				continue // the target host is down
			}
			if tried[d.host.Name] == nil {
				tried[d.host.Name], found[d.host.Name] = map[string]bool{}, &closed{}
			}
			tried[d.host.Name][name] = true
			if c := found[d.host.Name]; !slices.Contains(lines, d.word()) {
				c.ports = append(c.ports, fmt.Sprintf("%d (%s)", d.port, d.what))
				c.from = append(c.from, name)
			}
		}
	}
	var problems []Problem
	for _, h := range p.Inventory.Hosts {
		c := found[h.Name]
		facts, _ := observed.Learnt(h.Name)
		if c == nil || len(c.ports) == 0 {
			if keepsPods(p.Inventory, h, facts) {
				problems = append(problems, Problem{h.Name, fmt.Sprintf("ufw keeps pods from port %d (the API server)", APIServerPort), letIn(p.Inventory, h, facts)})
			}
			continue
		}
		if opensItself(p, h.Name, observed) {
			continue
		}
		slices.Sort(c.ports)
		slices.Sort(c.from)
		c.ports, c.from = slices.Compact(c.ports), slices.Compact(c.from)
		who := "other hosts don't"
		if len(c.from) < len(tried[h.Name]) {
			who = enumerate(c.from) + " can't"
		}
		problems = append(problems, Problem{h.Name, fmt.Sprintf("a firewall stands before it: %s get through to port %s", who, enumerate(c.ports)), letIn(p.Inventory, h, facts)})
	}
	return problems
}

// letIn returns a hint on opening a host's firewall to the cluster's networks and to clients.
func letIn(inv *inventory.Inventory, host inventory.Host, facts fact.Set) string {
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
		if at < 0 {
			add(h.Address.String())
		} else {
			add(facts.Host.Networks[at])
		}
	}
	if inv.Kubernetes() {
		add(inv.Cluster.PodCIDR.String())
	}
	if lines, err := facts.Condition(ufw().name); err == nil && len(lines) > 0 {
		who, commands := "the cluster's networks in", "for n in "+strings.Join(networks, " ")+"; do ufw allow from $n; done"
		if ports := publicPorts(inv, host); len(ports) > 0 {
			who += ", and clients from anywhere to what is for them"
			for _, port := range ports {
				commands += fmt.Sprintf("\nufw allow %d/tcp", port)
			}
		}
		return "let " + who + ":\n" + commands
	}
	return fmt.Sprintf("let these networks in: %s. `nft list ruleset` shows the host's own rules; in a cloud, look at its security group, too", strings.Join(networks, ", "))
}

// opensItself reports whether the apply will change a host's firewalld zone to open the required
// ports.
func opensItself(p *index, host string, observed Observed) bool {
	for _, s := range p.steps[host] {
		if zone, ok := s.Resource.(resource.FirewalldZone); ok {
			change, err := zone.Diff(observed.Facts(host))
			return err == nil && change.Changes()
		}
	}
	return false
}
