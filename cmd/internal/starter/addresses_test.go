package starter

import (
	"net/netip"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
)

// plus adds an address to an interface.
func (m Machine) plus(device, text string) Machine {
	return m.edited(func(h *fact.Host) {
		prefix := netip.MustParsePrefix(text)
		h.Addresses, h.Networks = append(h.Addresses, prefix.Addr().String()), append(h.Networks, prefix.Masked().String())
		h.Interfaces[device], h.Holders[prefix.Addr().String()] = append(h.Interfaces[device], text), device
	})
}

// answering answers the queries of ConfirmAddresses. The machines reach each other in the network
// "shared". At all other addresses, a stranger answers.
func answering(machines []Machine, shared string) func(func(string) []fact.Query) map[string]plan.Observation {
	return func(queries func(string) []fact.Query) map[string]plan.Observation {
		answers := map[string]plan.Observation{}
		for _, m := range machines {
			facts := fact.NewSet(fact.Host{})
			for _, q := range queries(m.Argument) {
				key := "stranger"
				if prefix, _ := netip.ParsePrefix(shared); prefix.Contains(netip.MustParseAddr(q.Args[2])) {
					key = q.Args[2]
				}
				facts.Put(q.Key(), []string{"own ssh-ed25519 " + q.Args[0], "next ssh-ed25519 " + key})
			}
			answers[m.Argument] = plan.Observation{Facts: facts}
		}
		return answers
	}
}

func TestAddressesInClouds(t *testing.T) {
	a := func(more ...string) Machine { return machine("a", append([]string{"203.0.113.1/24"}, more...)...) }
	b := func(more ...string) Machine { return machine("b", append([]string{"203.0.113.2/24"}, more...)...) }
	hetzner := func(h *fact.Host) {
		h.Links["eth1"] = fact.Link{MTU: 1450}
		h.Routes = append(h.Routes, fact.HostRoute{Destination: "10.0.0.0/16", Route: fact.Route{Via: "10.0.0.1", Device: "eth1"}})
	}
	const public = "203.0.113.1 203.0.113.2"
	for name, tt := range map[string]struct {
		machines          []Machine
		shared, addresses string
		want, unwanted    []string // in the inventory or the warnings
	}{
		"DigitalOcean": {[]Machine{a("10.114.0.2/20").plus("eth0", "10.19.0.5/16"), b("10.114.0.3/20").plus("eth0", "10.19.0.6/16")}, "10.114.0.0/20", "10.114.0.2 10.114.0.3",
			[]string{`ssh { address = "203.0.113.2" }`, `network "routes"`, `cert_sans = ["203.0.113.1"]`, "TCP 10250 (the kubelet)"}, []string{"(etcd)"}},
		"DigitalOcean without a VPC": {[]Machine{a().plus("eth0", "10.19.0.5/16"), b().plus("eth0", "10.19.0.6/16")}, "", public,
			[]string{"a does not reach the SSH server of b at 10.19.0.6", "TCP 2379 (etcd)", "[public-ports]", "ufw --force enable"}, []string{"cert_sans"}},
		"one droplet":               {[]Machine{a("10.114.0.2/20").plus("eth0", "10.19.0.5/16")}, "", "10.114.0.2", nil, nil},
		"one droplet without a VPC": {[]Machine{a().plus("eth0", "10.19.0.5/16")}, "", "203.0.113.1", nil, nil},
		"Hetzner": {[]Machine{a("10.0.0.2/32").edited(hetzner), b("10.0.0.3/32").edited(hetzner)}, "10.0.0.0/16", "10.0.0.2 10.0.0.3",
			[]string{`backend = "vxlan"`, "mtu = 1400", `tunnel_sources = "hosts"`}, []string{"(VXLAN)"}},
		"Hetzner, two projects":    {[]Machine{a("10.0.0.2/32").edited(hetzner), b("10.0.0.3/32").edited(hetzner)}, "", public, []string{`network "routes"`}, []string{"mtu"}},
		"Linode":                   {[]Machine{a().plus("eth0", "192.168.130.4/17"), b().plus("eth0", "192.168.201.9/17")}, "192.168.128.0/17", "192.168.130.4 192.168.201.9", nil, nil},
		"the second network works": {[]Machine{a("192.168.1.5/24", "172.16.0.1/24"), b("172.16.0.2/24", "192.168.1.6/24")}, "172.16.0.0/24", "172.16.0.1 172.16.0.2", nil, []string{"does not reach"}},
		"unrelated networks":       {[]Machine{a("192.168.1.5/24"), b("192.168.1.6/24")}, "", public, nil, nil},
		"only one has a network":   {[]Machine{a("10.0.0.2/24"), b()}, "10.0.0.0/24", public, []string{"203.0.113.2:0 has no private address"}, nil},
		"bridges and Tailscale": {[]Machine{a().plus("docker0", "172.17.0.1/16").plus("virbr0", "10.1.0.1/16").plus("tailscale0", "100.64.0.1/10"),
			b().plus("docker0", "172.17.0.1/16").plus("virbr0", "10.1.0.2/16").plus("tailscale0", "100.64.0.2/10")}, "0.0.0.0/0", public, nil, nil},
		"connected to private addresses": {[]Machine{a("10.0.0.2/24", "10.1.0.2/24").at("10.1.0.2", 0), b("10.0.0.3/24", "10.1.0.3/24").at("10.1.0.3", 0)}, "10.0.0.0/8", "10.1.0.2 10.1.0.3", nil, []string{"cert_sans"}},
		"AWS":                            {[]Machine{machine("a", "172.31.0.5/20").at("203.0.113.1", 0), machine("b", "172.31.16.5/20").at("203.0.113.2", 0)}, "", "172.31.0.5 172.31.16.5", []string{`tunnel_sources = "hosts"`, "TCP 10250 (the kubelet)"}, []string{"(etcd)"}},
		"public IPv6":                    {[]Machine{machine("a", "172.31.0.5/20").plus("eth0", "2001:db8::1/64"), machine("b", "172.31.16.5/20").plus("eth0", "2001:db8::2/64")}, "", "172.31.0.5 172.31.16.5", []string{`tunnel_sources = "hosts"`}, []string{"(VXLAN)"}},
		"only a worker is public":        {[]Machine{machine("a", "10.0.0.1/24"), machine("b", "10.0.0.2/24", "203.0.113.2/24")}, "", "10.0.0.1 10.0.0.2", []string{"for p in 22 6443;"}, nil},
		"no public address":              {numbered(2), "", "10.0.0.11 10.0.0.12", nil, []string{"Warning"}},
	} {
		t.Run(name, func(t *testing.T) {
			p, err := Propose(tt.machines)
			if err == nil {
				err = p.ConfirmAddresses(answering(tt.machines, tt.shared))
			}
			if err != nil {
				t.Fatal(err)
			}
			var addresses []string
			for _, h := range load(t, p).Hosts {
				addresses = append(addresses, h.Address.String())
			}
			if got := strings.Join(addresses, " "); got != tt.addresses {
				t.Errorf("addresses: %s, want %s", got, tt.addresses)
			}
			said := strings.Join(append(strings.Fields(string(p.Text())), p.Warnings()...), " ")
			for _, text := range slices.Concat(tt.want, tt.unwanted) {
				if want := slices.Contains(tt.want, text); strings.Contains(said, text) != want {
					t.Errorf("contains %q: want %t in:\n%s", text, want, said)
				}
			}
		})
	}
}

// TestHostKeysScript runs the script against real SSH servers in network namespaces. The machines a
// and b share 10.1.0.0/24. Both also have a network 192.168.1.0/24, where c has the address of b.
func TestHostKeysScript(t *testing.T) {
	if os.Getenv("KINSTALL_TESTS") == "" {
		t.Skip("part of make test-lab")
	}
	if exec.Command("unshare", "--net", "sh", "-c", "command -v ip && command -v ssh-keyscan && test -x /usr/sbin/sshd").Run() != nil {
		t.Skip("needs root, ip, sshd and ssh-keyscan")
	}
	const script = `mount -t tmpfs none /run
mkdir /run/sshd
for m in a b c; do
	ip netns add $m
	ip -n $m link set lo up
	ssh-keygen -q -t ed25519 -N '' -f /run/$m.key
	ip netns exec $m /usr/sbin/sshd -f /dev/null -h /run/$m.key -o PidFile=/run/$m.pid
done
cable() {
	ip -n $1 link add to-$3 type veth peer name to-$1 netns $3
	ip -n $1 addr add $2/24 dev to-$3; ip -n $1 link set to-$3 up
	ip -n $3 addr add $4/24 dev to-$1; ip -n $3 link set to-$1 up
}
cable a 10.1.0.1 b 10.1.0.2
cable a 192.168.1.5 c 192.168.1.6
cable b 192.168.1.6 c 192.168.1.5
until [ -s /run/a.pid ] && [ -s /run/b.pid ] && [ -s /run/c.pid ]; do sleep 0.1; done
probe=$1
shift
for query; do
	ip netns exec ${query%% *} sh -c "$probe" - ${query#* } 2>/dev/null || true
	echo --
done`
	machines := []Machine{machine("a", "203.0.113.1/24", "192.168.1.5/24", "10.1.0.1/24"), machine("b", "203.0.113.2/24", "192.168.1.6/24", "10.1.0.2/24")}
	p, err := Propose(machines)
	if err != nil {
		t.Fatal(err)
	}
	err = p.ConfirmAddresses(func(queries func(string) []fact.Query) map[string]plan.Observation {
		// The servers end with the PID namespace.
		args := []string{"--net", "--mount", "--pid", "--fork", "--kill-child", "sh", "-ec", script, "-", hostKeysScript}
		for _, m := range machines {
			for _, q := range queries(m.Argument) {
				args = append(args, m.name+" "+strings.Join(q.Args, " "))
			}
		}
		out, err := exec.CommandContext(t.Context(), "unshare", args...).CombinedOutput()
		if err != nil || strings.Count(string(out), "next ssh-ed25519") < 2 {
			t.Fatalf("%v: %s", err, out)
		}
		outputs, answers := strings.Split(string(out), "--\n"), map[string]plan.Observation{}
		for _, m := range machines {
			answers[m.Argument] = plan.Observation{Facts: fact.NewSet(fact.Host{})}
			for _, q := range queries(m.Argument) {
				answers[m.Argument].Facts.Put(q.Key(), strings.Split(outputs[0], "\n"))
				outputs = outputs[1:]
			}
		}
		return answers
	})
	if got := machines[1].address.String(); err != nil || got != "10.1.0.2" {
		t.Errorf("b has the address %s: %v, %s", got, err, p.unproven)
	}
}
