package starter

import (
	"fmt"
	"io/fs"
	"net/netip"
	"strings"
	"testing"

	"github.com/kinstall/kinstall/cmd/internal/kubeadm/convert"
	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/inventory"
)

// machine returns a Debian machine that kinstall reached at the first of its addresses. Each address
// has an interface of its own, and the default route uses the first.
func machine(hostname string, prefixes ...string) Machine {
	h := fact.Host{Hostname: hostname, OS: "debian", OSVersion: "13", Architecture: "amd64",
		Interfaces: map[string][]string{}, Holders: map[string]string{}, Links: map[string]fact.Link{},
		Routes: []fact.HostRoute{{Destination: "0.0.0.0/0", Route: fact.Route{Device: "eth0"}}}}
	for i, text := range prefixes {
		prefix, device := netip.MustParsePrefix(text), fmt.Sprint("eth", i)
		h.Addresses, h.Networks = append(h.Addresses, prefix.Addr().String()), append(h.Networks, prefix.Masked().String())
		h.Interfaces[device], h.Holders[prefix.Addr().String()], h.Links[device] = []string{text}, device, fact.Link{MTU: 1500}
	}
	m := Machine{Login: convert.Login{User: "debian"}, Observed: plan.Observation{Facts: fact.NewSet(h)}}
	return m.at(h.Addresses[0], 0)
}

func (m Machine) at(address string, port int) Machine {
	m.Argument, m.Login.Address, m.Login.Port, m.Observed.SSH.Address = fmt.Sprint(address, ":", port), address, port, address
	return m
}

func (m Machine) with(condition string, lines ...string) Machine {
	m.Observed.Facts.Put(fact.Key{Kind: fact.KindCondition, Name: condition}, lines)
	return m
}

func (m Machine) edited(edit func(*fact.Host)) Machine {
	edit(&m.Observed.Facts.Host)
	return m
}

func numbered(n int) (machines []Machine) {
	for i := range n {
		machines = append(machines, machine(fmt.Sprint("m", i), fmt.Sprintf("10.0.0.%d/24", 11+i)))
	}
	return machines
}

func load(t *testing.T, p *Proposal) *inventory.Inventory {
	t.Helper()
	inv, _, diags := inventory.Load("inventory.hcl", inventory.Options{ReadFile: func(path string) ([]byte, error) {
		if path == "inventory.hcl" {
			return p.Text(), nil
		}
		return nil, fs.ErrNotExist
	}})
	if diags.HasErrors() {
		t.Fatalf("%v\n%s", diags, p.Text())
	}
	return inv
}

func TestProposals(t *testing.T) {
	for name, tt := range map[string]struct {
		machines []Machine
		adapt    func(*Proposal)
		want     []string
	}{
		"one": {machines: []Machine{machine("Web.example.com", "10.0.0.11/24")},
			want: []string{`ssh { user = "debian" }`, `network "routes" {`, "policies = true", `host "web" { address = "10.0.0.11" roles = ["etcd", "control-plane"] taints = []`}},
		"same hostnames": {machines: []Machine{machine("debian", "10.0.0.11/24"), machine("debian-1", "10.0.0.12/24"), machine("debian", "10.0.0.13/24"), machine("${x}\n", "10.0.0.14/24")},
			want: []string{"set_hostname = true", "dns { per_node = true }", `host "debian-2" { address = "10.0.0.11"`, `host "debian-1" { address = "10.0.0.12"`, `host "debian-3"`, `host "node-1"`}},
		"public addresses, and two zones": {machines: []Machine{machine("a", "172.31.0.5/20").at("203.0.113.1", 0), machine("b", "172.31.16.5/20").at("203.0.113.2", 0)},
			want: []string{"a reaches b through a router", `backend = "vxlan"`, `address = "172.31.16.5" roles = ["worker"] ssh { address = "203.0.113.2" }`}},
		"Vagrant": {machines: []Machine{machine("a", "10.0.2.15/24", "192.168.56.11/24").at("127.0.0.1", 2222), machine("b", "10.0.2.15/24", "192.168.56.12/24").at("127.0.0.1", 2200)},
			want: []string{`network "routes"`, `address = "192.168.56.12"`, "port = 2200"}},
		"a route to 10.0.0.0/8": {machines: []Machine{machine("a", "192.168.0.2/24").edited(func(h *fact.Host) {
			h.Routes = append(h.Routes, fact.HostRoute{Destination: "10.0.0.0/8"})
		})}, want: []string{`overlaps 10.0.0.0/8 on a. pod_cidr = "172.20.0.0/16"`, `service_cidr = "172.21.0.0/16"`}},
		"a resolver in the service network": {machines: []Machine{machine("a", "192.168.0.2/24").with("resolvers", "10.100.0.53")}, want: []string{`service_cidr = "10.245.0.0/16"`}},
		"old iptables, arm64": {machines: []Machine{machine("a", "10.0.0.11/24").with("iptables", "iptables v1.8.7 (nf_tables)").edited(func(h *fact.Host) { h.Architecture = "arm64" })},
			want: []string{"policies = false", `architecture = "arm64"`}},
		"no results": {machines: numbered(2), adapt: func(p *Proposal) { p.Adapt(nil, []plan.SourceTest{{Unknown: "blocked"}}) },
			want: []string{"it is unknown", `backend = "vxlan"`, "mtu = 1280"}},
		"dropped pod addresses, and a small MTU": {machines: numbered(2), adapt: func(p *Proposal) {
			paths := fact.NewSet(fact.Host{})
			paths.Put(fact.Key{Kind: fact.KindPath, Name: "10.0.0.12"}, fact.Path{Answers: true, Fits: true})
			paths.Put(fact.Key{Kind: fact.KindPath, Name: "10.0.0.11"}, fact.Path{Answers: true, Largest: 1450})
			p.Adapt(map[string]plan.Observation{"10.0.0.11:0": {Facts: paths}, "10.0.0.12:0": {Facts: paths}}, p.SourceTests()[:1])
		}, want: []string{`backend = "vxlan"`, "mtu = 1400"}},
	} {
		t.Run(name, func(t *testing.T) {
			p, err := Propose(tt.machines)
			if err != nil {
				t.Fatal(err)
			}
			if tt.adapt != nil {
				tt.adapt(p)
			}
			load(t, p)
			for _, want := range tt.want {
				if !strings.Contains(strings.Join(strings.Fields(string(p.Text())), " "), want) {
					t.Errorf("missing %q in:\n%s", want, p.Text())
				}
			}
		})
	}
}

func TestEtcdHasAnOddNumberOfMembers(t *testing.T) {
	for nodes, members := range map[int]int{1: 1, 2: 1, 3: 3, 4: 3, 5: 5, 7: 5} {
		p, err := Propose(numbered(7))
		if err != nil {
			t.Fatal(err)
		}
		p.ControlPlane = nodes
		if inv := load(t, p); len(inv.With(inventory.RoleMaster)) != nodes || len(inv.With(inventory.RoleEtcd)) != members {
			t.Errorf("%d control-plane nodes:\n%s", nodes, p.Text())
		}
	}
}

func TestUnusableMachines(t *testing.T) {
	for want, machines := range map[string][]Machine{
		"kinstall import 10.0.0.12":    {machine("a", "10.0.0.11/24").with("kubeadm", "kubelet.conf"), machine("b", "10.0.0.12/24").with("kubeadm", "admin.conf", "kubelet.conf")},
		`belongs to the cluster "old"`: {machine("a", "10.0.0.11/24").edited(func(h *fact.Host) { h.State.Cluster = "old" })},
		"list each machine once":       {machine("a", "10.0.0.11/24"), machine("a", "10.0.0.11/24").at("10.0.0.11", 22)},
		"no IPv4 address":              {machine("a", "2001:db8::1/64")},
	} {
		if _, err := Propose(machines); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
