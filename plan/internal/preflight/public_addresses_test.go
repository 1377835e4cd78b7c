package preflight_test

import (
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/component"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/plantest"
	"github.com/kinstall/kinstall/plan/internal/preflight"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// onInternet returns the lab inventory on 203.0.113.11 (shaolin) to 203.0.113.14 (huashan).
func onInternet(t *testing.T, network inventory.Network) *inventory.Inventory {
	inv := plantest.Load(t, "lab")
	inv.Network = network
	for i := range inv.Hosts {
		inv.Hosts[i].Address = netip.AddrFrom4([4]byte{203, 0, 113, inv.Hosts[i].Address.As4()[3]})
	}
	return inv
}

func vxlanNetwork() inventory.Network {
	n := plantest.Networks()["flannel-etcd"]
	n.Store = inventory.StoreKubernetes
	return n
}

func contentOn(p *plan.Plan, host, path string) string {
	for _, s := range p.Steps {
		if f, ok := s.Resource.(resource.File); ok && s.Host == host && f.Path == path {
			return f.Content
		}
	}
	return ""
}

// withAddresses returns new machines, which also have the given addresses.
func withAddresses(p *plan.Plan, addresses ...string) plan.Observed {
	observed := plan.Observed{Hosts: map[string]plan.Observation{}, Cluster: fact.NewSet(fact.Host{})}
	for _, h := range p.Inventory.Hosts {
		o := plantest.Bare(p, h)
		o.Facts.Host.Addresses = append(o.Facts.Host.Addresses, addresses...)
		observed.Hosts[h.Name] = o
	}
	return observed
}

func TestWhichTunnelsAreFiltered(t *testing.T) {
	set := func(inv *inventory.Inventory, sources string) *inventory.Inventory {
		inv.Network = vxlanNetwork()
		inv.Network.TunnelSources = sources
		return inv
	}
	globalV6 := plantest.Dual(set(plantest.Load(t, "lab"), ""))
	globalV6.Hosts[0].AddressV6 = netip.MustParseAddr("2001:db8::1")
	for name, tt := range map[string]struct {
		inv  *inventory.Inventory
		want bool
	}{
		"private":            {set(plantest.Load(t, "lab"), ""), false},
		"private, hosts":     {set(plantest.Load(t, "lab"), inventory.SourcesHosts), true},
		"public IPv6":        {globalV6, true},
		"public":             {onInternet(t, vxlanNetwork()), true},
		"public, any":        {set(onInternet(t, vxlanNetwork()), inventory.SourcesAny), false},
		"public, no tunnels": {onInternet(t, plantest.Networks()["flannel-kubernetes"]), false},
	} {
		if got := contentOn(plantest.Compile(t, tt.inv), "emei", layout.TunnelSourcesFile) != ""; got != tt.want {
			t.Errorf("%s: filtered: %t", name, got)
		}
	}
}

func TestOrderOfTunnelRules(t *testing.T) {
	rule := func(host, source, target string) plan.StepID {
		return plan.StepID(host + "/firewall:mangle/INPUT -s " + source + " -p udp --dport 8472 -j " + target)
	}
	check := func(when string, delta *plan.Delta, id, on plan.StepID) {
		t.Helper()
		_, steps := plantest.LeavingSteps(t, delta)
		if plantest.KeepsPhases(t, delta, delta.Graph()); !plantest.WaitsFor(steps, id, on, map[plan.StepID]bool{}) {
			t.Errorf("%s: %s does not wait for %s", when, id, on)
		}
	}
	inv := onInternet(t, vxlanNetwork())
	inv.Hosts[3].Name = "yandang" // the other hosts keep their subnets only if this name sorts last
	open := plantest.Without(inv)
	open.Network.TunnelSources = inventory.SourcesAny
	four, three, unfiltered := plantest.Compile(t, inv), plantest.Compile(t, plantest.Without(inv, "yandang")), plantest.Compile(t, open)
	admit, drop := rule("emei", "203.0.113.14", "ACCEPT"), rule("emei", "0.0.0.0/0", "DROP")

	check("closing", four.Diff(plantest.Follows(unfiltered, four)), drop, admit)
	check("opening", unfiltered.Diff(plantest.Follows(four, unfiltered)), admit, drop)
	check("removing", three.Diff(plantest.Departed(four, three)), admit, plan.NewStepID(plan.Cluster, resource.Drain{Node: "yandang"}.ID()))
	observed := plantest.Follows(three, four)
	observed.Hosts["emei"].Facts.Put(fact.Key{Kind: fact.KindFirewall, Name: strings.TrimPrefix(string(drop), "emei/firewall:")}, fact.Value{Exists: true})
	check("adding", four.Diff(observed), plan.NewStepID("yandang", layout.UnitID(layout.KubeletUnit)), admit)
	if contentOn(three, "emei", layout.NetworkScript) != contentOn(four, "emei", layout.NetworkScript) {
		t.Error("adding a host changes the boot script, which restarts its unit")
	}
}

func TestPublicPortsWarning(t *testing.T) {
	metrics := onInternet(t, plantest.Networks()["bird-bgp"])
	metrics.Metrics.Expose = true
	open := onInternet(t, vxlanNetwork())
	open.Network.TunnelSources = inventory.SourcesAny
	open.Network.Policies, open.Network.PoliciesVersion = true, "2.11.1"
	for name, tt := range map[string]struct {
		inv            *inventory.Inventory
		other          []string
		want, unwanted []string
	}{
		"public":             {onInternet(t, vxlanNetwork()), nil, []string{"TCP 2379 (etcd)", "TCP 2380", "TCP 6443", "TCP 10250", "TCP 10256", "30000-32767"}, []string{"8472", "2381", "10257"}},
		"metrics and BGP":    {metrics, nil, []string{"TCP 179", "TCP 2381", "TCP 10249", "TCP 10257", "TCP 10259"}, nil},
		"open tunnels":       {open, nil, []string{"UDP 8472", "TCP 20244"}, nil},
		"OSPF":               {onInternet(t, plantest.Networks()["bird-ospf"]), nil, []string{"IP protocol 89"}, nil},
		"a public interface": {plantest.Load(t, "lab"), []string{"2001:db8::1"}, []string{"TCP 6443", "TCP 10250"}, []string{"etcd"}},
		"private":            {plantest.Load(t, "lab"), []string{"100.64.0.1", "fd00::1", "fe80::1", "127.0.0.1"}, nil, nil},
	} {
		p := plantest.Compile(t, tt.inv)
		risks := slices.DeleteFunc(p.Diff(withAddresses(p, tt.other...)).Risks, func(r plan.Problem) bool { return r.Code != plan.CodePublicPorts })
		if len(risks) != min(1, len(tt.want)) {
			t.Fatalf("%s: %+v", name, risks)
		}
		for _, text := range slices.Concat(tt.want, tt.unwanted) {
			if want := slices.Contains(tt.want, text); strings.Contains(risks[0].Summary, text) != want {
				t.Errorf("%s: contains %q: want %t in: %s", name, text, want, risks[0].Summary)
			}
		}
	}
}

// A public network also holds the provider's other customers.
func TestHintOpensNoPublicNetwork(t *testing.T) {
	p := plantest.Compile(t, onInternet(t, vxlanNetwork()))
	observed := withAddresses(p)
	o := observed.Hosts["emei"]
	o.Facts.Host.Networks = []string{"203.0.113.0/24"}
	o.Facts.Put(fact.Key{Kind: fact.KindCondition, Name: preflight.UFW().Name}, []string{"in force"})
	observed.Hosts["emei"] = o
	if got := preflight.CheckConnectivity(plantest.Index(p), observed, nil); len(got) != 1 || !strings.Contains(got[0].Hint, "for n in 203.0.113.11 203.0.113.12 ") {
		t.Errorf("%+v", got)
	}
}

func TestConvergedPublicClusterHasNoChanges(t *testing.T) {
	ca := plantest.NewCA(t)
	p := plantest.CompileWith(t, onInternet(t, vxlanNetwork()), ca)
	for _, item := range p.Diff(plantest.Installed(t, p, ca)).Items {
		if _, ok := component.TunnelRule(item.Step.Resource.ID()); (ok || item.Step.Resource.ID().Name() == layout.TunnelSourcesFile) && item.Change.Changes() {
			t.Errorf("%s changes", item.Step.ID())
		}
	}
}

// internetScript makes its network namespace the host shaolin, and connects it to the namespaces
// "peer" (wudang) and "stranger". The function says prints whether a command succeeds.
const internetScript = `mount -t tmpfs none /run
ip link set lo up
ip link add eth0 address 02:00:00:00:00:11 type bridge
ip link set eth0 up
ip addr add 203.0.113.11/24 dev eth0
ip addr add fd00:27::11/64 dev eth0 nodad
for m in peer:12 stranger:66; do
	n=${m#*:} m=${m%:*}
	ip netns add $m
	ip link add $m type veth peer name eth0 netns $m
	ip link set $m master eth0 up
	ip -n $m addr add 203.0.113.$n/24 dev eth0
	ip -n $m addr add fd00:27::$n/64 dev eth0 nodad
	ip -n $m link set eth0 up
done
says() { what=$1; shift; if "$@" >/dev/null 2>&1; then echo "$what yes"; else echo "$what no"; fi; }
reaches() { says "$1 $2" ip netns exec "$1" ping -c 1 -w 3 "$2"; }
`

// onShaolin runs a script after internetScript, in a directory with the given files. All processes
// end with the script.
func onShaolin(t *testing.T, programs string, files map[string]string, script string) string {
	t.Helper()
	if os.Getenv("KINSTALL_TESTS") == "" {
		t.Skip("part of make test-lab")
	}
	if exec.Command("unshare", "--net", "sh", "-ec", "for p in ip ping "+programs+"; do command -v $p; done").Run() != nil {
		t.Skip("needs root, ip, ping and: " + programs)
	}
	cmd := exec.CommandContext(t.Context(), "unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc", "sh", "-ec", internetScript+script)
	cmd.Dir = t.TempDir()
	for name, content := range files {
		if err := os.WriteFile(filepath.Join(cmd.Dir, name), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%v: %s%s", err, out, stderr.String())
	}
	return string(out)
}

func TestFlannelTunnelAdmitsOnlyHosts(t *testing.T) {
	t.Parallel()
	p := plantest.Compile(t, plantest.Dual(onInternet(t, vxlanNetwork())))
	got := onShaolin(t, "iptables ip6tables", map[string]string{
		"network.sh": strings.ReplaceAll(contentOn(p, "shaolin", layout.NetworkScript), layout.TunnelSourcesFile, "sources"),
		"sources":    contentOn(p, "shaolin", layout.TunnelSourcesFile),
	}, `for tunnel in 4:203.0.113.11 6:fd00:27::11; do
	v=${tunnel%%:*} end=${tunnel#*:}
	ip link add vx$v type vxlan id $v dstport 8472 local $end
	ip addr add 172.16.$v.11/24 dev vx$v
	ip link set vx$v up
	for m in peer:12 stranger:66; do
		ip -n ${m%:*} link add vx$v type vxlan id $v dstport 8472 remote $end
		ip -n ${m%:*} addr add 172.16.$v.${m#*:}/24 dev vx$v
		ip -n ${m%:*} link set vx$v up
	done
done
both() { reaches $1 172.16.4.11; reaches $1 172.16.6.11; }
both stranger
sh ./network.sh >/dev/null
both stranger
both peer
reaches stranger 203.0.113.11
echo "again:$(sh ./network.sh)"
printf '203.0.113.66\nfd00:27::66\n' >>sources
sh ./network.sh >/dev/null
for v in 4 6; do ip -n stranger neigh flush dev vx$v; done # an unanswered ARP request may still be pending
both stranger`)
	if want := `stranger 172.16.4.11 yes
stranger 172.16.6.11 yes
stranger 172.16.4.11 no
stranger 172.16.6.11 no
peer 172.16.4.11 yes
peer 172.16.6.11 yes
stranger 203.0.113.11 yes
again:
stranger 172.16.4.11 yes
stranger 172.16.6.11 yes
`; got != want {
		t.Errorf("got:\n%swant:\n%s", got, want)
	}
}

// The switch uses the userspace datapath, which needs no kernel module.
func TestOpenVSwitchTunnelAdmitsOnlyHosts(t *testing.T) {
	t.Parallel()
	network := plantest.Networks()["openvswitch"]
	network.Tunnel = inventory.TunnelVXLAN
	p := plantest.Compile(t, onInternet(t, network))
	row, _ := plantest.Index(p).AddressRow("shaolin")
	pod := netip.MustParsePrefix(row.PodSubnet).Addr().Next().String()
	// Replies to the stranger have no flow, so the test looks at which ARP requests reach the pod.
	got := onShaolin(t, "ovs-vswitchd", map[string]string{"flows": contentOn(p, "shaolin", layout.SwitchFlows), "pod": pod}, `pod=$(cat pod)
export OVS_RUNDIR=/run OVS_LOGDIR=/run OVS_DBDIR=/run
ovsdb-tool create
ovsdb-server --remote=punix:/run/db.sock --detach --pidfile >&2
ovs-vswitchd --detach --pidfile >&2
ip link del eth0
ovs-vsctl -t 30 add-br eth0 -- set bridge eth0 datapath_type=netdev -- add-port eth0 peer -- add-port eth0 stranger
ip addr add 203.0.113.11/24 dev eth0
ip link set eth0 up
ip netns add pod
ip link add pods0 type veth peer name eth0 netns pod
ip link set pods0 up
ip -n pod addr add $pod/16 dev eth0
ip -n pod link set eth0 up
ovs-vsctl -t 30 add-br br0 -- set bridge br0 datapath_type=netdev fail_mode=secure -- add-port br0 pods0 \
	-- add-port br0 tunnel0 -- set interface tunnel0 type=vxlan 'options={remote_ip=flow}'
ovs-ofctl --bundle -O OpenFlow14 replace-flows br0 ./flows
ovs-ofctl -O OpenFlow14 --names diff-flows br0 ./flows
for m in stranger:66 peer:12; do
	own=10.244.200.${m#*:} m=${m%:*}
	ip -n $m link add vx type vxlan id 0 dstport 4789 remote 203.0.113.11 noudpcsum # a veth leaves checksums incomplete
	ip -n $m addr add $own/16 dev vx
	ip -n $m link set vx up
	reaches $m 203.0.113.11
	reaches $m $pod >/dev/null
	says "from $m" test -n "$(ip -n pod neighbour show $own)"
done`)
	if want := "stranger 203.0.113.11 yes\nfrom stranger no\npeer 203.0.113.11 yes\nfrom peer yes\n"; got != want {
		t.Errorf("got:\n%swant:\n%s", got, want)
	}
}

func TestTunnelSourceCondition(t *testing.T) {
	t.Parallel()
	conditions := preflight.HostConditions()
	script := conditions[slices.IndexFunc(conditions, func(c preflight.HostCondition) bool { return c.Name == "tunnel-source" })].Script
	got := onShaolin(t, "", map[string]string{"check": script}, `check() { echo "$1: $(sh ./check $1 203.0.113.12)"; }
check 203.0.113.11
check fd00:27::11
ip addr add 203.0.113.21/24 dev eth0
ip addr add fd00:27::21/64 dev eth0 nodad
check 203.0.113.21
check fd00:27::11`)
	if want := "203.0.113.11: \nfd00:27::11: \n203.0.113.21: 203.0.113.11\nfd00:27::11: fd00:27::21\n"; got != want {
		t.Errorf("got:\n%swant:\n%s", got, want)
	}
}

// The commands of the hint run with the real ufw. They close the ports, keep the tunnel filter, and
// end the warning.
func TestPublicPortsRemedy(t *testing.T) {
	t.Parallel()
	p := plantest.Compile(t, onInternet(t, vxlanNetwork()))
	observed := withAddresses(p)
	_, remedy, _ := strings.Cut(plan.InternetPorts(p.Inventory, observed)[0].Hint, "\n")
	got := onShaolin(t, "ufw bash", map[string]string{
		"remedy": remedy, "rules": preflight.UFW().Script, "sources": contentOn(p, "shaolin", layout.TunnelSourcesFile),
		"network.sh": strings.ReplaceAll(contentOn(p, "shaolin", layout.NetworkScript), layout.TunnelSourcesFile, "sources"),
	}, `cp -a /etc/ufw /etc/default /run
mount --bind /run/ufw /etc/ufw
mount --bind /run/default /etc/default
sed -i '/^IPT_SYSCTL=/s/=.*/=/' /etc/default/ufw
ufw --force reset >&2
sh ./network.sh >&2
# Nothing listens, so an open port refuses the connection.
refused() { ip netns exec $1 timeout 2 bash -c ": </dev/tcp/203.0.113.11/$2" 2>&1 | grep refused; }
says before refused stranger 2379
sh -e ./remedy >&2
for port in 22 8443 2379 10250; do says "stranger $port" refused stranger $port; done
says "peer 2379" refused peer 2379
ufw reload >&2
echo "missing: $(sh ./network.sh)"
sh ./rules`)
	got, rules, _ := strings.Cut(got, "missing: \n")
	if want := "before yes\nstranger 22 yes\nstranger 8443 yes\nstranger 2379 no\nstranger 10250 no\npeer 2379 yes\n"; got != want {
		t.Fatalf("got:\n%swant:\n%s", got, want)
	}
	for _, o := range observed.Hosts {
		o.Facts.Put(fact.Key{Kind: fact.KindCondition, Name: preflight.UFW().Name}, strings.Split(strings.TrimSpace(rules), "\n"))
	}
	if risks := plan.InternetPorts(p.Inventory, observed); len(risks) > 0 {
		t.Errorf("the warning stays: %+v\n%s", risks, rules)
	}
}
