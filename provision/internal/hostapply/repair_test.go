package hostapply

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/templates"
)

// repairedHost is a simulated host for testing repair.sh. Its files are in a temporary directory,
// its routes are in a network namespace, and its fake iptables stores rules in a file.
type repairedHost struct {
	namespace
	dir string
}

func newRepairedHost(t *testing.T, redirects ...resource.FirewallRule) repairedHost {
	t.Helper()
	h := repairedHost{newNamespace(t), t.TempDir()}
	fake, err := filepath.Abs("../../confirm/testdata/iptables")
	if err != nil {
		t.Fatal(err)
	}
	// Create a pod bridge, and a flannel VXLAN interface that knows one other host.
	h.run(`ip link add kin9 type bridge && ip link set kin9 up
ip link add flannel.1 type vxlan id 1 dstport 8472 nolearning && ip link set flannel.1 up
ip neighbour add 10.244.3.0 lladdr 0a:58:0a:f4:03:00 dev flannel.1 nud permanent`, nil)
	set := templates.New()
	routes := resource.NewRouteTable([]resource.Route{{Destination: "10.244.1.0/24", Via: "10.88.0.12"}, {Destination: "10.244.11.0/24", Via: "10.88.0.11"}, {Destination: "10.244.2.0/24", Via: "10.88.0.13"}})
	network := set.Render("usr/local/lib/kinstall/network.sh", map[string]any{
		"AddressV6": "", "Filter": nil, "Metric": resource.RouteMetric, "Routes": "/etc/kinstall/routes", "Own": []string{"10.88.0.11"},
		"Rules":        []resource.FirewallRule{{Table: "filter", Chain: "FORWARD", Rule: []string{"-s", "10.244.0.0/16", "-j", "ACCEPT"}}, {Table: "nat", Chain: "POSTROUTING", Rule: []string{"-j", "MASQUERADE"}}},
		"PortMappings": true, "Docker": false, "Proxied": false, "ProxyChains": nil, "Bridge": "kin9", "Network": "10.244.0.0/16",
		"Tunnels": []map[string]any{{"Family": "-4", "Device": "flannel.1", "Size": 24}},
	})
	for path, content := range map[string]string{
		"etc/hosts":                            "127.0.0.1 localhost\n",
		"etc/kinstall/hosts":                   "# BEGIN kinstall hosts\n10.88.0.11 shaolin\n10.88.0.12 wudang\n# END kinstall hosts\n",
		"etc/kinstall/routes":                  string(set.Render("etc/kinstall/routes", map[string]any{"Routes": routes.Routes})),
		"usr/local/lib/kinstall/network.sh":    h.moved(string(network)),
		"usr/local/lib/kinstall/repair.sh":     h.moved(string(set.Render("usr/local/lib/kinstall/repair.sh", map[string]any{"Redirects": redirects}))),
		"etc/sysctl.d/99-kinstall.conf":        "# Written by kinstall.\nnet.ipv4.ip_forward = 1\nnet.ipv4.ip_local_port_range = 20000 60000\n",
		"run/kinstall.lock":                    "",
		"var/lib/kinstall/revert/session-1/id": "",
		"iptables":                             "filter FORWARD\nnat POSTROUTING\n",
		"opt/cni/bin/portmap":                  "#!/bin/sh\necho \"$CNI_COMMAND $CNI_CONTAINERID $CNI_IFNAME\" >>$HOST/mapped\ncat >>$HOST/mapped\n",
		"var/lib/cni/results/kinstall-a1-eth0": podResult("a1", "web", "/proc/self", `"portMappings":[{"hostPort":8080,"containerPort":80,"protocol":"tcp"}]`),
		"var/lib/cni/results/kinstall-b2-eth0": podResult("b2", "gone", "/missing", `"portMappings":[{"hostPort":8081,"containerPort":80,"protocol":"tcp"}]`),
		"var/lib/cni/results/kinstall-c3-eth0": podResult("c3", "plain", "/proc/self", `"portMappings":null`),
	} {
		h.write(path, content)
	}
	if err := os.Symlink(fake, filepath.Join(h.dir, "usr/local/lib/kinstall/iptables")); err != nil {
		t.Fatal(err)
	}
	return h
}

// podResult returns libcni's cached result for a pod's network.
func podResult(id, name, namespace, capabilities string) string {
	return fmt.Sprintf(`{"kind":"cniCacheV1","containerId":%q,"config":"e30=","ifName":"eth0","networkName":"kinstall","netns":%q,`+
		`"cniArgs":[["K8S_POD_NAME",%q],["K8S_POD_NAMESPACE","default"]],"capabilityArgs":{"dns":{},%s},"result":{"cniVersion":"1.0.0","ips":[{"address":"10.244.11.2/24"}]}}`, id, namespace, name, capabilities)
}

// The method moved remaps the system paths in a script into the host's directory.
func (h repairedHost) moved(script string) string {
	return strings.NewReplacer("/etc/", h.dir+"/etc/", "/run/", h.dir+"/run/", "/usr/local/", h.dir+"/usr/local/", "/var/lib/", h.dir+"/var/lib/", "/opt/", h.dir+"/opt/").Replace(script)
}

func (h repairedHost) write(path, content string) {
	h.t.Helper()
	path = filepath.Join(h.dir, path)
	err := os.MkdirAll(filepath.Dir(path), 0o755)
	if err == nil {
		err = os.WriteFile(path, []byte(content), 0o755)
	}
	if err != nil {
		h.t.Fatal(err)
	}
}

func (h repairedHost) read(path string) string {
	h.t.Helper()
	content, err := os.ReadFile(filepath.Join(h.dir, path))
	if err != nil {
		h.t.Fatal(err)
	}
	return string(content)
}

// repair runs repair.sh as its systemd timer would, and returns the script's output.
func (h repairedHost) repair() string {
	h.t.Helper()
	return h.run("cd "+h.dir+"; export HOST="+h.dir+" PATH="+h.dir+"/usr/local/lib/kinstall:$PATH; exec usr/local/lib/kinstall/repair.sh 2>&1", nil)
}

func TestRepairRestoresMissingSettings(t *testing.T) {
	h := newRepairedHost(t)
	const all = "127.0.0.1 localhost\n# BEGIN kinstall hosts\n10.88.0.11 shaolin\n10.88.0.12 wudang\n# END kinstall hosts\n"
	everything := func(when string) {
		t.Helper()
		if got := h.read("etc/hosts"); got != all {
			t.Errorf("%s, /etc/hosts is %q", when, got)
		}
		if got := strings.Join(h.routes(), ", "); got != "10.244.1.0/24 10.88.0.12 64, 10.244.2.0/24 10.88.0.13 64, 10.244.3.0/24 10.244.3.0 0" {
			t.Errorf("%s, the routes are %s", when, got)
		}
		if got := h.read("iptables"); !strings.Contains(got, "filter FORWARD -s 10.244.0.0/16 -j ACCEPT\n") {
			t.Errorf("%s, the rules are %q", when, got)
		}
		if said := h.repair(); said != "" {
			t.Errorf("%s, it says of a host that has everything: %s", when, said)
		}
	}
	h.run("sysctl -q -w net.ipv4.ip_forward=0 net.ipv4.ip_local_port_range='32768 60999'", nil)
	if said := h.repair(); strings.Count(said, "\n") != 10 {
		t.Errorf("of two parameters, four routes, two rules, a pod's host port and the names it says:\n%s", said)
	}
	everything("at first")
	for _, lost := range []struct{ what, says string }{
		{"sysctl -q -w net.ipv4.ip_forward=0", "set again: net.ipv4.ip_forward = 1, which was 0\n"},
		{"ip route del 10.244.2.0/24 metric 64", "set again: the route 10.244.2.0/24 via 10.88.0.13\n"},
		{"ip route replace 10.244.1.0/24 via 10.88.0.99 metric 64", "set again: the route 10.244.1.0/24 via 10.88.0.12\n"},
		{"sed -i '/^filter/d' " + h.dir + "/iptables", "set again: the rule filter/FORWARD -s 10.244.0.0/16 -j ACCEPT\nset again: the host ports of the pod web\n"},
		{"sed -i '/^nat/d' " + h.dir + "/iptables; rm " + h.dir + "/mapped", "set again: the rule nat/POSTROUTING -j MASQUERADE\nset again: the host ports of the pod web\n"},
		{"echo 127.0.0.1 localhost >" + h.dir + "/etc/hosts", "set again: the names of the cluster's hosts in " + h.dir + "/etc/hosts\n"},
		{"ip route del 10.244.0.0/16", "set again: the route 10.244.0.0/16 dev kin9\n"},
		{"ip route del 10.244.3.0/24", "set again: the route 10.244.3.0/24 dev flannel.1\n"},
		{"sed -i s/10.88.0.12/10.88.0.99/ " + h.dir + "/etc/hosts", "set again: the names of the cluster's hosts in " + h.dir + "/etc/hosts\n"},
	} {
		h.run(lost.what, nil)
		if said := h.repair(); said != lost.says {
			t.Errorf("after %s it says %q", lost.what, said)
		}
		everything("after " + lost.what)
	}

	const mapped = `ADD a1 eth0
{"cniVersion":"1.0.0","name":"kinstall","type":"portmap","runtimeConfig":{"dns":{},"portMappings":[{"hostPort":8080,"containerPort":80,"protocol":"tcp"}]},` +
		`"prevResult":{"cniVersion":"1.0.0","ips":[{"address":"10.244.11.2/24"}]}}`
	if got := h.read("mapped"); got != mapped {
		t.Errorf("the plugin of host ports was run with\n%s\nwant\n%s", got, mapped)
	}

	// The repair keeps the lines around kinstall's block in /etc/hosts. If the block lacks a marker
	// line, the repair fails and leaves the file unchanged.
	h.write("etc/hosts", "10.0.0.1 before\n# BEGIN kinstall hosts\n10.88.0.11 old\n# END kinstall hosts\n\n10.0.0.2 after")
	h.repair()
	want := "10.0.0.1 before\n" + strings.TrimPrefix(all, "127.0.0.1 localhost\n") + "\n10.0.0.2 after\n"
	if got := h.read("etc/hosts"); got != want {
		t.Errorf("among others' lines: %q", got)
	}
	const half = "# BEGIN kinstall hosts\n10.0.0.2 mine\n"
	h.write("etc/hosts", half)
	out, err := exec.Command("sh", "-c", "cd "+h.dir+"; export HOST="+h.dir+" PATH="+h.dir+"/usr/local/lib/kinstall:$PATH; ip netns exec "+h.name+" usr/local/lib/kinstall/repair.sh 2>&1").Output()
	if err == nil || !strings.Contains(string(out), "is missing") || h.read("etc/hosts") != half {
		t.Errorf("half a block: %v, %s%s", err, out, h.read("etc/hosts"))
	}
}

func TestRepairRestoresRedirect(t *testing.T) {
	h := newRepairedHost(t, resource.FirewallRule{Table: "nat", Chain: "OUTPUT", Rule: []string{"-d", "10.88.0.40", "-j", "DNAT"}})
	h.write("iptables", h.read("iptables")+"nat OUTPUT\n")
	if said := h.repair(); !strings.Contains(said, "set again: the rule nat/OUTPUT -d 10.88.0.40 -j DNAT\n") {
		t.Errorf("the first run says %q", said)
	}
	if said := h.repair(); said != "" {
		t.Errorf("the second run says %q", said)
	}
}

// The repair does nothing while an apply changes the host.
func TestRepairWaitsForChanges(t *testing.T) {
	h := newRepairedHost(t)
	idle := func(when string) {
		t.Helper()
		if said := h.repair(); said != "" || h.read("etc/hosts") != "127.0.0.1 localhost\n" || len(h.routes()) > 0 {
			t.Errorf("%s it says %q; /etc/hosts is %q, the routes are %q", when, said, h.read("etc/hosts"), h.routes())
		}
	}
	holder := exec.Command("sh", "-c", `exec 9>>run/kinstall.lock; flock -n 9 || exit; echo $$ >run/kinstall.lock.writers; echo held; read -r end`)
	holder.Dir = h.dir
	end, err := holder.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := holder.StdoutPipe()
	if err == nil {
		err = holder.Start()
	}
	if err == nil {
		_, err = out.Read(make([]byte, 5))
	}
	if err != nil {
		t.Fatal(err)
	}
	idle("during an apply")
	end.Close()
	_ = holder.Wait()

	for _, state := range []string{"armed", "reverting"} {
		mark := "var/lib/kinstall/revert/session-1/" + state
		h.write(mark, "")
		idle("while a change is " + state)
		if err := os.Remove(filepath.Join(h.dir, mark)); err != nil {
			t.Fatal(err)
		}
	}
	if said := h.repair(); said == "" {
		t.Error("it does nothing afterwards")
	}
}
