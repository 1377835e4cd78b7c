package e2e

import (
	"net"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"
)

// serveDNS answers each query at an address of the workstation with NXDOMAIN. Like some routers, it
// drops the queries for the root zone.
func (w *world) serveDNS(t *testing.T, address string) net.PacketConn {
	t.Helper()
	server := must(w.lab.ListenPacket("udp", address+":53"))
	t.Cleanup(func() { server.Close() })
	go func() {
		for message := make([]byte, 1500); ; {
			n, from, err := server.ReadFrom(message)
			if err != nil {
				return
			}
			if message[12] == 0 {
				continue
			}
			message[2], message[3] = message[2]|0x80, 0x83
			_, _ = server.WriteTo(message[:n], from)
		}
	}()
	return server
}

// TestStateDiagnoses stages faults from the bug reports of other installers.
func TestStateDiagnoses(t *testing.T) {
	partOf(t, "states")
	w := newServiceWorld(t, "e2e-diagnoses", nil, append(currentVersion(), `, taishan = "23"`, "", "upstreams = []", "")...)
	w.shell(t, "ip addr add 10.88.0.2/32 dev lo")
	old := w.serveDNS(t, "10.88.0.254")
	w.serveDNS(t, "10.88.0.2")
	w.apply(t)
	w.reports(t)
	t.Run("the hosts get another DNS server", func(t *testing.T) {
		for _, host := range []string{"shaolin", "huashan", "kunlun"} {
			w.ssh(t, host, "echo nameserver 10.88.0.2 >/etc/resolv.conf")
		}
		old.Close()
		w.reports(t, "CoreDNS still forwards to 10.88.0.254")
		w.apply(t)
		w.reports(t)
	})
	for _, c := range []struct{ name, fault, repair, want string }{
		{"pods can't reach the DNS server", "iptables -t raw -A PREROUTING -d 10.88.0.2 -j DROP", "iptables -t raw -F PREROUTING", "CoreDNS gets no answer from 10.88.0.2"},
		{"DNS works only over TCP", "iptables -t raw -A PREROUTING -d 10.96.0.10 -p udp -j DROP", "iptables -t raw -F PREROUTING", "pods there get no answer from cluster DNS"},
		{"DNS over UDP is rejected", "iptables -I FORWARD -d 10.244.0.0/16 -p udp -j REJECT", "iptables -D FORWARD -d 10.244.0.0/16 -p udp -j REJECT", "-p udp -j REJECT"},
		{"the bridge is down", "ip link set cni0 down", "ip link set cni0 up", "an interface is down: `cni0` on huashan"},
		{"no forwarding", "sysctl -w net.ipv4.conf.cni0.forwarding=0", "sysctl -w net.ipv4.conf.cni0.forwarding=1", "forwarding is off: `net.ipv4.conf.cni0.forwarding` on huashan"},
		{"a firewall", "iptables -t raw -A PREROUTING -i eth0 -s 10.244.0.0/16 -j DROP", "iptables -t raw -F PREROUTING", "-A PREROUTING -s 10.244.0.0/16 -i eth0 -j DROP` on huashan"},
		{"large packets", "nft 'add table mtu; add chain mtu c { type filter hook forward priority 0; }; add rule mtu c meta length > 1400 drop'", "nft delete table mtu", "meta length > 1400 drop` on huashan"},
	} {
		t.Run(c.name, func(t *testing.T) {
			for _, host := range []string{"huashan", "kunlun"} {
				w.ssh(t, host, c.fault)
				defer w.ssh(t, host, c.repair)
			}
			w.reports(t, c.want)
		})
	}
	t.Run("a blackhole route", func(t *testing.T) {
		const routes = `ip route $0 blackhole 10.244.0.0/16; for subnet in $(ip route | grep -o '^10.244.*/24 via' | cut -d / -f 1); do ip route $0 blackhole $subnet/25; done`
		w.ssh(t, "huashan", strings.ReplaceAll(routes, "$0", "add"))
		defer w.ssh(t, "huashan", strings.ReplaceAll(routes, "$0", "del"))
		w.reports(t, "blocks a pod's address: `blackhole 10.244.", "/25` on huashan")
	})
	pod := w.mustKubectl(t, "-n", "kube-system", "get", "pods", "-l", "k8s-app=kube-dns", "-o", "jsonpath={.items[0].status.podIP}")
	for _, c := range []struct{ want, rule, hint string }{
		{"some queries from pods to cluster DNS fail", "FORWARD -d " + pod + " -p udp --dport 53 -j REJECT", "-j REJECT"},
		// This cluster has one API server, so the rule adds an endpoint at a closed port.
		{"some connections from pods to the API fail", "PREROUTING -t nat -d 10.96.0.1 -p tcp -m statistic --mode nth --every 3 --packet 0 -j DNAT --to 10.88.0.11:9", "the cause is unknown"},
	} {
		t.Run(c.want, func(t *testing.T) {
			w.ssh(t, "huashan", "iptables -I "+c.rule)
			defer w.ssh(t, "huashan", "iptables -D "+c.rule)
			w.reports(t, c.want, c.hint)
		})
	}
	t.Run("apply repairs hanging daemons, lost rules and a deleted plugin", func(t *testing.T) {
		w.ssh(t, "huashan", "systemctl kill -s STOP kubelet kube-proxy")
		// The pods of a NotReady node leave their Services, and kube-proxy rewrites KUBE-SERVICES at each
		// change of an endpoint. Rules that are flushed before that would not stay lost.
		w.reports(t, "huashan: NotReady")
		pods := w.mustKubectl(t, "-n", "kube-system", "get", "pods", "-l", "k8s-app=kube-dns", "--field-selector", "spec.nodeName=huashan", "-o", "jsonpath={.items[*].status.podIP}")
		for address := range strings.FieldsSeq(pods) {
			eventually(t, time.Minute, "kunlun has no rule for "+address, func() string {
				return w.ssh(t, "kunlun", "iptables -w -t nat -S | grep -e '^-A KUBE-SVC-' | grep -wF "+address+" || true")
			})
		}
		w.ssh(t, "kunlun", "iptables -t nat -F KUBE-SERVICES; rm /opt/cni/bin/bridge")
		w.reports(t, "huashan: kubelet.service runs, but does not answer", "huashan: kube-proxy.service runs, but does not answer", "huashan: NotReady",
			"kunlun: kube-proxy.service runs, but has lost its rules", "kunlun: /opt/cni/bin/bridge was deleted")
		w.apply(t)
		w.reports(t)
	})
	t.Run("apply repairs a plugin's mode", func(t *testing.T) {
		w.ssh(t, "kunlun", "chmod -x /opt/cni/bin/bridge")
		w.reports(t, "/opt/cni/bin/bridge is empty or not executable")
		w.apply(t)
		w.reports(t)
	})
	t.Run("a reboot would turn forwarding off", func(t *testing.T) {
		w.ssh(t, "huashan", "echo net.ipv4.conf.default.forwarding = 0 >>/etc/sysctl.conf")
		defer w.ssh(t, "huashan", "sed -i '$d' /etc/sysctl.conf")
		w.reports(t, "sets net.ipv4.conf.default.forwarding = 0")
		if r := w.run(t, "reboot", "-yes", "-limit", "huashan", w.inventory); r.code != 1 || !strings.Contains(r.stdout, "[sysctl-overridden]") {
			t.Error(r)
		}
	})
	t.Run("a forgotten host joins another cluster", func(t *testing.T) {
		other := w.checkout(t, "inventory.hcl")
		for _, host := range []string{"kunlun", "shaolin"} {
			if r := w.run(t, "reset", "-yes", w.inventory, "-host", host, "-left-by", "wuxia"); r.code != 1 {
				t.Fatalf("a node of the running cluster was cleaned: %s", r)
			}
		}
		w.edit(t, `, kunlun = "22"`, "")
		w.apply(t, "-forget", "kunlun")
		if r := w.run(t, "reset", "-yes", w.inventory, "-host", "huashen"); r.code != 1 || strings.Contains(r.stderr, "huashan") {
			t.Errorf("reset suggests another host: %s", r)
		}
		other.edit(t, `"wuxia"`, `"second"`)
		other.edit(t, `huashan = "21", kunlun = "22"`, "")
		other.edit(t, `shaolin = "11"`, `kunlun = "22"`)
		r := other.run(t, "plan", "inventory.hcl")
		hint := regexp.MustCompile(`kinstall reset .*`).FindString(r.stdout)
		if hint == "" || strings.Contains(r.stdout, "kinstall recover` or") {
			t.Fatal(r)
		}
		t.Log(other.shell(t, hint+" -yes"))
		other.mustRun(t, "plan", "inventory.hcl")
	})
	t.Run("a slow disk", func(t *testing.T) {
		// strace runs outside the machine, where etcd has another PID.
		namespace := w.ssh(t, "shaolin", "readlink /proc/self/ns/pid")
		for pid := range strings.FieldsSeq(string(must(exec.Command("pidof", "etcd").Output()))) {
			if found, _ := os.Readlink("/proc/" + pid + "/ns/pid"); found == namespace {
				t.Log(w.exec(t, "timeout", "12", "strace", "-qq", "-f", "-p", pid, "-o", "/dev/null", "-e", "trace=fdatasync", "-e", "inject=fdatasync:delay_enter=1500000"))
			}
		}
		w.reports(t, "etcd's disk is too slow", "up to 1.5 s")
	})
}
