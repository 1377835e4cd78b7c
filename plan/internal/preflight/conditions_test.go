package preflight_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/internal/plantest"
	"github.com/kinstall/kinstall/plan/internal/preflight"
	"github.com/kinstall/kinstall/plan/inventory"
)

func TestConditionsAreDocumented(t *testing.T) {
	table := "| condition | remedy |\n|---|---|\n"
	for _, c := range preflight.HostConditions() {
		table += "| " + strings.ToUpper(c.State[:1]) + c.State[1:] + ". | " + strings.ToUpper(c.Remedy[:1]) + c.Remedy[1:] + ". |\n"
	}
	plantest.Documented(t, plantest.Path("docs/reference/preflight.md"), "plan/internal/preflight/conditions.go", table)
}

func TestResolverIsNotCheckedWithAnOwnFile(t *testing.T) {
	inv := plantest.Load(t, "lab")
	host, _ := inv.Host("shaolin")
	checked := func() bool {
		return slices.ContainsFunc(preflight.ConditionQueries(model.NewIndex(inv, nil, nil, model.Scope{}, model.Inputs{}), host), func(q fact.Query) bool { return q.Name == "resolver" })
	}
	inv.DNS.Upstreams = nil
	before := checked()
	host.Kubelet.Settings = map[string]any{"resolvConf": "/etc/kubernetes/resolv.conf"}
	if !before || checked() {
		t.Errorf("checked by default: %t; with resolvConf: %t", before, checked())
	}
}

// TestConditionsOfHosts simulates the output of each preflight script, and checks the problems that
// are reported for it.
func TestConditionsOfHosts(t *testing.T) {
	for _, tt := range []struct {
		condition string
		lines     []string
		edit      func(*inventory.Inventory, *inventory.Host)
		want      []string // SUMMARY: HINT
	}{
		{condition: "installers", lines: []string{"/usr/local/bin/k3s-uninstall.sh"}, want: []string{
			"k3s is installed, and its components would conflict with the cluster's: use another machine, or back up that cluster first. Uninstalling it deletes its workloads, volumes and database on this host:\n/usr/local/bin/k3s-uninstall.sh"}},
		{condition: "kernel-package", lines: []string{"kernel-modules-extra"}, want: []string{
			"its repositories have no kernel-modules-extra for the running kernel : install the current kernel, and reboot:\ndnf -y install --best kernel kernel-modules-extra && reboot"}},
		{condition: "static-pods", lines: []string{"etcd.yaml", "kube-apiserver.yaml", "kube-apiserver.yaml.bak"}, want: []string{
			"the kubelet would start a duplicate control-plane pod from /etc/kubernetes/manifests/etcd.yaml: move it out of that directory:\nmv /etc/kubernetes/manifests/etcd.yaml /root/",
			"the kubelet would start a duplicate control-plane pod from /etc/kubernetes/manifests/kube-apiserver.yaml.bak: move it out of that directory:\nmv /etc/kubernetes/manifests/kube-apiserver.yaml.bak /root/"}},
		{condition: "cni", lines: []string{"10-kinstall.conflist", "10-calico.conflist", "87-podman-bridge.conflist", "0 b.conf"}, want: []string{
			"pods would use the CNI configuration /etc/cni/net.d/10-calico.conflist, whose name sorts before kinstall's file: if that network is no longer used, rename the file so that the runtime ignores it:\nmv /etc/cni/net.d/10-calico.conflist /etc/cni/net.d/10-calico.conflist.old",
			"pods would use the CNI configuration /etc/cni/net.d/0 b.conf, whose name sorts before kinstall's file: if that network is no longer used, rename the file so that the runtime ignores it:\nmv '/etc/cni/net.d/0 b.conf' '/etc/cni/net.d/0 b.conf.old'"}},
		{condition: "policies", lines: []string{`/var/lib/kubelet/cpu_manager_state:"policyName":"static"`, `/var/lib/kubelet/memory_manager_state:"policyName":"None"`}, want: []string{
			`an earlier kubelet used the cpuManagerPolicy "static"; its checkpoint /var/lib/kubelet/cpu_manager_state would keep the new kubelet ("none") from starting: set cpuManagerPolicy = "static" in kubelet.settings. Or remove the checkpoint, which loses only the CPU and memory assignments of the old pods:` + "\nrm /var/lib/kubelet/cpu_manager_state"}},
		{condition: "policies", lines: []string{`/var/lib/kubelet/cpu_manager_state:"policyName":"static"`}, edit: func(_ *inventory.Inventory, h *inventory.Host) {
			h.Kubelet.Settings = map[string]any{"cpuManagerPolicy": "static"}
		}},
		{condition: "policies", lines: []string{`/var/lib/kubelet/cpu_manager_state:"policyName":"static"`}, edit: func(_ *inventory.Inventory, h *inventory.Host) {
			h.Kubelet.Args = map[string]string{"cpu-manager-policy": "static"}
		}},
		{condition: "networks", lines: []string{"cilium_net", "cilium_host", "local0"}, want: []string{
			"Cilium's files, interfaces, firewall rules, mounts and eBPF programs are still on the host, and would handle the traffic of pods: first check that no cluster still uses this host, because its pods would lose their network. Then run:\n" +
				"rm -rf /etc/cni/net.d/*cilium* /etc/sysctl.d/99-zzz-override_cilium.conf /opt/cni/bin/cilium-cni; reboot"}},
		{condition: "docker", lines: []string{"2"}, want: []string{"Docker runs 2 containers here: containers keep running, and Docker will use the containerd that kinstall installs: "}},
		{condition: "drop-ins", lines: []string{
			"/usr/lib/systemd/system/kubelet.service.d/10-kubeadm.conf", "/etc/systemd/system/kubelet.service.d/20-limits.conf",
			"/usr/lib/systemd/system/kubelet.service.d/10-kubeadm.conf:ExecStart=", "/usr/lib/systemd/system/kubelet.service.d/10-kubeadm.conf:ExecStart=/usr/bin/kubelet",
		}, want: []string{
			"/usr/lib/systemd/system/kubelet.service.d/10-kubeadm.conf overrides ExecStart of kinstall's kubelet.service: disable the drop-in:\n" +
				"mkdir -p /etc/systemd/system/kubelet.service.d && ln -s /dev/null /etc/systemd/system/kubelet.service.d/10-kubeadm.conf && systemctl daemon-reload"}},
		{condition: "drop-ins", lines: []string{ // no problem: a file of the same name in /etc masks the drop-in
			"/etc/systemd/system/kubelet.service.d/10-kubeadm.conf", "/usr/lib/systemd/system/kubelet.service.d/10-kubeadm.conf",
			"/usr/lib/systemd/system/kubelet.service.d/10-kubeadm.conf:ExecStart=",
		}},
		{condition: "drop-ins", lines: []string{"/etc/systemd/system/etcd.service.d/user.conf", "/etc/systemd/system/etcd.service.d/user.conf: User = nobody"}, want: []string{
			"/etc/systemd/system/etcd.service.d/user.conf overrides User of kinstall's etcd.service: disable the drop-in:\nmv /etc/systemd/system/etcd.service.d/user.conf /etc/systemd/system/etcd.service.d/user.conf.disabled && systemctl daemon-reload"}},
		{condition: "modules", lines: []string{"/etc/modprobe.d/cis.conf:install overlay /bin/true"}, want: []string{
			"/etc/modprobe.d/cis.conf prevents loading the kernel module overlay, which containers need: install overlay /bin/true: remove that line from the file:\nsed -i '/^[[:blank:]]*install[[:blank:]]*overlay[[:blank:]]/d' /etc/modprobe.d/cis.conf"}},
		{condition: "resolver", lines: []string{"/etc/resolv.conf", "nameserver 10.0.0.2"}},
		{condition: "resolver", lines: []string{"/etc/resolv.conf", "nameserver 10.0.0.2", "nameserver ::1"}, want: []string{
			"uses a DNS server at the loopback address ::1, which pods can't reach: CoreDNS would forward queries to itself and exit: in the inventory, list DNS servers that pods can reach, such as the upstream servers of the local one:\ndns {\n  upstreams = [\"ADDRESS\"]\n}"}},
		{condition: "resolver", lines: []string{"/run/systemd/resolve/resolv.conf"}, want: []string{
			"has no DNS server in /run/systemd/resolve/resolv.conf, so CoreDNS could not resolve names outside the cluster: list DNS servers in the inventory, or \"none\" if there are no external names to resolve:\ndns {\n  upstreams = [\"ADDRESS\"]\n}"}},
		{condition: "pressure", lines: []string{
			"/dev/sda1 1000 850 150 85% /", "/dev/sda1 1000 850 150 85% /", "/dev/sda1 100 1 99 1% /", "- 0 0 0 - /"}},
		{condition: "pressure", lines: []string{
			"tmpfs 102400 94208 8192 92% /var/lib/kubelet", "/dev/mapper/a b 1000 900 100 90% /", "tmpfs 100 99 1 99% /var/lib/kubelet", "/dev/mapper/a b 100 1 99 1% /"}, want: []string{
			"the file system /var/lib/kubelet, which contains /var/lib/kubelet, has 8 % of its space free; below 10 % the kubelet evicts pods: free up disk space or inodes, or set `evictionHard` in the kubelet's settings",
			"the file system /, which contains /var/lib/containerd, has 10 % of its space free; below 15 % the kubelet evicts pods: free up disk space or inodes, or set `evictionHard` in the kubelet's settings"}},
		{condition: "mounts", lines: []string{"", "/usr/local/bin rw,relatime /", "/opt/cni/bin rw /", "/var/lib/containerd rw,nosuid,noexec /var", "/var/lib/kubelet rw,noexec /var", "/var/lib/etcd ro /data"}, want: []string{
			"/var, which contains /var/lib/containerd, is mounted with noexec, so binaries and containers can't run from it: remount it and update /etc/fstab, or give /var/lib/containerd its own file system:\nmount -o remount,exec /var",
			"/data, which contains /var/lib/etcd, is mounted read-only: remount it and update /etc/fstab, or give /var/lib/etcd its own file system:\nmount -o remount,rw /data"}},
		{condition: "immutable", lines: []string{"/etc/passwd", "/etc/shadow"}, want: []string{
			"chattr protects /etc/passwd and /etc/shadow from changes, even by root: remove the protection, at least until the installation is complete:\nchattr -i -a /etc/passwd /etc/shadow"}},
		{condition: "forwarding", lines: []string{"inet filter forward", "legacy"}, want: []string{
			"the chain inet filter forward of its nftables drops forwarded packets, including pod traffic: allow forwarding for the pod network, and add the same rules to the firewall's boot configuration:\n" +
				"nft insert rule inet filter forward ip saddr 10.244.0.0/16 accept && nft insert rule inet filter forward ip daddr 10.244.0.0/16 accept",
			"the chain FORWARD of its iptables-legacy drops forwarded packets, including pod traffic: allow forwarding for the pod network, and add the same rules to the firewall's boot configuration:\n" +
				"iptables-legacy -I FORWARD -s 10.244.0.0/16 -j ACCEPT && iptables-legacy -I FORWARD -d 10.244.0.0/16 -j ACCEPT"}},
		{condition: "endpoint", lines: []string{"10.0.0.9"}, want: []string{
			"its /etc/hosts maps the cluster's endpoint kubernetes.default.svc to 10.0.0.9 instead of 10.88.0.13: remove the name from that line:\n" +
				`sed -i -E '/^[[:blank:]]*10\.0\.0\.9[[:blank:]]/s/[[:blank:]]kubernetes\.default\.svc([[:blank:]]|$)/\1/' /etc/hosts`}},
	} {
		inv := plantest.Load(t, "lab")
		host, _ := inv.Host("shaolin")
		if tt.edit != nil {
			tt.edit(inv, &host)
		}
		o := plan.Observation{Facts: fact.NewSet(fact.Host{})}
		o.Facts.Put(fact.Key{Kind: fact.KindCondition, Name: tt.condition}, tt.lines)
		var got []string
		for _, p := range slices.Concat(preflight.CheckConditions(model.NewIndex(inv, nil, nil, model.Scope{}, model.Inputs{}), host, o, false), preflight.CheckConditions(model.NewIndex(inv, nil, nil, model.Scope{}, model.Inputs{}), host, o, true)) {
			got = append(got, p.Summary+": "+p.Hint)
		}
		if diff := cmp.Diff(tt.want, got); diff != "" {
			t.Errorf("%s %q (-want +got):\n%s", tt.condition, tt.lines, diff)
		}
	}
}

// TestPreflightBlockedPorts checks the reports of blocked ports in a cluster of three control-plane
// nodes and a worker.
func TestPreflightBlockedPorts(t *testing.T) {
	const networks = "allow traffic from these networks: 10.88.0.0/24, 10.244.0.0/16."
	open := func(string, string, int) bool { return false }
	for _, tt := range []struct {
		name   string
		ufw    []string
		closed func(from, to string, port int) bool
		want   []string
		hint   string
	}{
		{name: "all is open", closed: open},
		{name: "a worker lets in SSH alone", hint: networks, closed: func(_, to string, _ int) bool { return to == "huashan" }, want: []string{
			"huashan: is behind a firewall: other hosts can't connect to port 10250 (the kubelet)"}},
		{name: "one host can't reach another", hint: networks, closed: func(from, to string, port int) bool { return from == "emei" && to == "shaolin" && port == 2380 }, want: []string{
			"shaolin: is behind a firewall: emei can't connect to port 2380 (etcd)"}},
		{name: "a worker with ufw", ufw: []string{"in force", "any 10.244.0.0/16"}, closed: func(_, to string, _ int) bool { return to == "huashan" },
			want: []string{"huashan: is behind a firewall: other hosts can't connect to port 10250 (the kubelet)"},
			hint: "allow traffic from the cluster's networks:\nfor n in 10.88.0.0/24 10.244.0.0/16; do ufw allow from $n; done"},
		{name: "the load balancer's host with ufw", ufw: []string{"in force", "any 10.244.0.0/16"}, closed: func(_, to string, port int) bool { return to == "emei" && port == 8443 },
			want: []string{"emei: is behind a firewall: other hosts can't connect to port 8443 (the load balancer)"},
			hint: "allow traffic from the cluster's networks, and from any client to the public ports:\nfor n in 10.88.0.0/24 10.244.0.0/16; do ufw allow from $n; done\nufw allow 8443/tcp"},
		{name: "pods may not do what hosts may", ufw: []string{"in force", "any 10.88.0.0/24", "6443 10.244.1.0/24", "80,443 0.0.0.0/0", "any ::/0"}, closed: open,
			want: []string{"shaolin: ufw blocks pods from port 6443 (the API server)", "wudang: ufw blocks pods from port 6443 (the API server)", "emei: ufw blocks pods from port 6443 (the API server)"},
			hint: "allow traffic from the cluster's networks"},
		{name: "pods are let in", ufw: []string{"in force", "any 10.244.0.0/16"}, closed: open},
		{name: "everybody is, to the API", ufw: []string{"in force", "80,6000:7000 0.0.0.0/0"}, closed: open},
	} {
		p := plantest.Compile(t, plantest.Load(t, "lab"))
		observed := plan.Observed{Hosts: map[string]plan.Observation{}}
		for _, h := range p.Inventory.Hosts {
			lines := []string{"tried"}
			for _, d := range preflight.RemotePorts(plantest.Index(p), h) {
				if !tt.closed(h.Name, d.Host.Name, d.Port) {
					lines = append(lines, d.Word())
				}
			}
			o := plan.Observation{Facts: fact.NewSet(fact.Host{Hostname: h.Name, Networks: []string{"10.88.0.0/24"}})}
			o.Facts.Put(fact.Key{Kind: fact.KindCondition, Name: preflight.Connectivity().Name}, lines)
			o.Facts.Put(fact.Key{Kind: fact.KindCondition, Name: preflight.UFW().Name}, tt.ufw)
			observed.Hosts[h.Name] = o
		}
		var got []string
		for _, p := range preflight.CheckConnectivity(plantest.Index(p), observed, nil) {
			got = append(got, p.Host+": "+p.Summary)
			if !strings.HasPrefix(p.Hint, tt.hint) {
				t.Errorf("%s: hint %q, want %q", tt.name, p.Hint, tt.hint)
			}
		}
		if diff := cmp.Diff(tt.want, got); diff != "" {
			t.Errorf("%s (-want +got):\n%s", tt.name, diff)
		}
	}
}

// TestConditionScripts checks the syntax of each script with the shells that hosts have.
func TestConditionScripts(t *testing.T) {
	for _, c := range preflight.HostConditions() {
		for _, shell := range []string{"sh", "dash", "bash", "busybox"} {
			path, err := exec.LookPath(shell)
			if err != nil {
				continue
			}
			args := []string{"-n", "-c", c.Script}
			if shell == "busybox" {
				args = append([]string{"sh"}, args...)
			}
			if out, err := exec.Command(path, args...).CombinedOutput(); err != nil {
				t.Errorf("%s in %s: %v\n%s", c.Name, shell, err, out)
			}
		}
	}
}

// A firewall chain is reported if it would block pod traffic: it drops forwarded packets by
// default, and accepts only replies and pings.
func TestPreflightForwardingChains(t *testing.T) {
	at := slices.IndexFunc(preflight.HostConditions(), func(c preflight.HostCondition) bool { return c.Name == "forwarding" })
	for _, tt := range []struct{ chain, policy, rules, want string }{
		{"inet filter", "drop", "ct state established,related accept\nmeta l4proto { icmp, ipv6-icmp } accept", "inet filter forward\n"},
		{"inet filter", "drop", "ct state vmap { established : accept, invalid : drop }", "inet filter forward\n"},
		{"inet filter", "drop", "ip saddr 10.244.0.0/16 accept", ""},
		{"inet filter", "drop", "ct state new iifname \"cni0\" accept", ""},
		{"inet filter", "drop", "jump pods", ""},
		{"inet filter", "accept", "", ""},
		{"ip6 filter", "drop", "", ""},
	} {
		dir := t.TempDir()
		for name, script := range map[string]string{
			"iptables": "echo 'iptables v1.8.9 (nf_tables)'", "iptables-legacy": "exit 1",
			"nft": "echo 'table " + tt.chain + " {\n\tchain forward {\n\t\ttype filter hook forward priority filter; policy " + tt.policy + ";'\n" +
				"[ \"$2\" = chains ] || cat <<'END'\n" + tt.rules + "\nEND\necho '\t}\n}'",
		} {
			if err := os.WriteFile(filepath.Join(dir, name), []byte("#!/bin/sh\n"+script+"\n"), 0o755); err != nil {
				t.Fatal(err)
			}
		}
		sh := exec.Command("sh", "-c", preflight.HostConditions()[at].Script)
		sh.Env = []string{"PATH=" + dir + ":" + os.Getenv("PATH")}
		if got, _ := sh.Output(); string(got) != tt.want {
			t.Errorf("with policy %s and %q in %s: %q", tt.policy, tt.rules, tt.chain, got)
		}
	}
}

// If one clock differs from all others, that clock is reported.
func TestPreflightClockSkew(t *testing.T) {
	for _, tt := range []struct {
		name string
		skew []time.Duration // the clock skew of shaolin, wudang, emei and huashan
		want []string
	}{
		{"healthy", []time.Duration{0, time.Second, 0, -time.Second}, nil},
		{"a host's", []time.Duration{0, -4512 * time.Millisecond, 0, 0}, []string{"wudang: its clock is off by 4.51s (allowed: 2s)"}},
		{"the operator's", []time.Duration{time.Hour, time.Hour + time.Second, time.Hour, time.Hour}, []string{
			"(operator): the clock of this machine is off by 1h0m1s: the clocks of all 4 hosts agree with each other"}},
		{"each another one", []time.Duration{time.Hour, -time.Hour, time.Minute, time.Hour}, []string{
			"shaolin: its clock is off by 1h0m0s (allowed: 2s)", "wudang: its clock is off by 1h0m0s (allowed: 2s)",
			"emei: its clock is off by 1m0s (allowed: 2s)", "huashan: its clock is off by 1h0m0s (allowed: 2s)"}},
	} {
		p := plantest.Compile(t, plantest.Load(t, "lab"))
		p.Inventory.Preparation.MaxClockSkew = 2 * time.Second
		observed := plan.Observed{Hosts: map[string]plan.Observation{}}
		for i, skew := range tt.skew {
			observed.Hosts[p.Inventory.Hosts[i].Name] = plan.Observation{Skew: skew}
		}
		var got []string
		for _, p := range preflight.CheckClocks(plantest.Index(p), observed, nil) {
			got = append(got, p.Host+": "+p.Summary)
		}
		if diff := cmp.Diff(tt.want, got); diff != "" {
			t.Errorf("%s (-want +got):\n%s", tt.name, diff)
		}
	}
}

// A plan is refused if etcd's database would not fit into the quota after the apply.
func TestPreflightEtcdQuota(t *testing.T) {
	for _, tt := range []struct {
		name           string
		full           bool
		size, snapshot int64
		quota          string // the value of quota-backend-bytes in the inventory
		config         string // the observed content of etcd's configuration file; "" if it matches the plan
		want           bool
	}{
		{name: "healthy"},
		{name: "full", full: true, want: true},
		{name: "lowered below the size", size: 20 << 20, quota: "16777216", config: "ETCD_NAME=\"a\"\n", want: true},
		{name: "lowered to the size", size: 16<<20 - 4096, quota: "16777216", config: "ETCD_QUOTA_BACKEND_BYTES=\"-1\"\n", want: true},
		{name: "lowered, and still above the size", size: 8 << 20, quota: "16777216", config: "ETCD_NAME=\"a\"\n"},
		{name: "removed, and the default is too small", size: 3 << 30, config: "ETCD_QUOTA_BACKEND_BYTES=\"8589934592\"\n", want: true},
		{name: "full, and not raised enough", full: true, size: 20 << 20, quota: "17777216", config: "ETCD_QUOTA_BACKEND_BYTES=\"16777216\"\n", want: true},
		{name: "full, and the quota is disabled", full: true, size: 3 << 30, quota: "-1", config: "ETCD_NAME=\"a\"\n"},
		{name: "a backup is larger than the quota", snapshot: 3 << 30, want: true},
		{name: "full, and the quota is raised", full: true, quota: "8589934592", config: "ETCD_QUOTA_BACKEND_BYTES=\"16777216\"\n"},
		{name: "full, and raised above the default", full: true, quota: "8589934592", config: "ETCD_NAME=\"a\"\n"},
		{name: "full, and something else changes", full: true, config: "ETCD_NAME=\"a\"\n", want: true},
	} {
		p := plantest.Compile(t, plantest.Load(t, "lab"))
		p.Inventory.Etcd.Args = map[string]string{"quota-backend-bytes": tt.quota}
		observed := plan.Observed{Hosts: map[string]plan.Observation{}, Cluster: fact.NewSet(fact.Host{})}
		observed.Cluster.Put(fact.EtcdMembersKey, fact.EtcdMembers{Full: tt.full, Members: []fact.EtcdMember{{Size: tt.size}}})
		facts := fact.NewSet(fact.Host{})
		facts.Put(fact.Key{Kind: fact.KindFile, Name: layout.EtcdConfig}, fact.File{Exists: true, HasContent: tt.config != "", Content: []byte(tt.config)})
		observed.Hosts["shaolin"] = plan.Observation{Facts: facts}
		if got := preflight.CheckEtcdSpace(plantest.Index(p), observed, tt.snapshot); (len(got) > 0) != tt.want {
			t.Errorf("%s: %+v", tt.name, got)
		}
	}
}
