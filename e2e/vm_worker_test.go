package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// TestVMWorker tests a worker that has its own kernel and kinstall's default settings.
func TestVMWorker(t *testing.T) {
	w := newVMWorld(t, "e2e-vm", "trixie-vm")
	with := func(test func(*testing.T, *world)) func(*testing.T) { return func(t *testing.T) { test(t, w) } }
	tell(t, []chapter{
		{"power cuts during the installation leave every file whole", with(vmPowerCuts)},
		{"pods run with cgroup v2, the systemd driver and AppArmor", with(vmDefaults)},
		{"a memory limit is enforced", func(t *testing.T) { w.limitsMemory(t, vmWorker) }},
		{"kube-proxy in nftables mode", with(vmNFTables)},
		{"kinstall reboot reboots the host that needs it", with(vmReboot)},
		{"kube-proxy in IPVS mode", with(vmIPVS)},
		{"a shutdown stops pods gracefully", with(vmShutdown)},
		{"modules are loaded and swap is off after a boot", with(vmAfterBoot)},
		{"cut and heal", with(vmCable)},
	})
}

// installedSizes returns the size of each file that kinstall installs on the worker, including the
// unpacked images, but not the temporary files.
func installedSizes(t *testing.T, w *world) map[string]string {
	t.Helper()
	sizes := map[string]string{}
	for line := range strings.Lines(w.ssh(t, vmWorker, `find /usr/local /opt /etc/kubernetes /etc/containerd /etc/cni /etc/systemd /etc/sysctl.d /etc/modules-load.d /etc/hosts /etc/fstab \
	/var/lib/kube-proxy /var/lib/kubelet/config.yaml /var/lib/containerd/*.overlayfs/snapshots/[0-9]*/fs \
	-type f ! -name '.kinstall.*' -printf '%s %p\n' 2>/dev/null || true`)) {
		size, path, _ := strings.Cut(strings.TrimSpace(line), " ")
		sizes[path] = size
	}
	return sizes
}

func vmPowerCuts(t *testing.T, w *world) {
	if swap := w.ssh(t, vmWorker, "swapon --noheadings --show=NAME"); swap != "/dev/vda2" {
		t.Fatalf("the new machine's swap: %q", swap)
	}
	var afterCuts []map[string]string
	for _, moment := range []string{"test -e /usr/local/bin/containerd", hasText("/var/lib/kinstall/state.json", "image:")} {
		w.cutPowerWhen(t, w.begin(t, "apply", "-yes", "-lock-timeout", "2m", w.inventory), vmWorker, moment)
		sizes := installedSizes(t, w)
		for path, size := range sizes {
			if size == "0" {
				t.Errorf("after a power cut, %s is empty", path)
			}
		}
		afterCuts = append(afterCuts, sizes)
	}
	r := w.apply(t, "-lock-timeout", "2m")
	t.Logf("the apply after the power cuts took %s", r.elapsed.Round(time.Second))
	final := installedSizes(t, w)
	for i, sizes := range afterCuts {
		for path, size := range sizes {
			// These files exist before kinstall edits them, and keys and certificates vary in size.
			varies := path == "/etc/hosts" || path == "/etc/fstab" || strings.Contains(path, "/pki/") || strings.HasSuffix(path, ".crt") || strings.HasSuffix(path, ".key")
			if want, kept := final[path]; kept && size != want && !varies {
				t.Errorf("after power cut %d, %s had %s bytes; it now has %s", i+1, path, size, want)
			}
		}
	}
	if left := w.ssh(t, vmWorker, leftovers); left != "" {
		t.Errorf("left behind: %s", left)
	}
	w.webAnswers(t, vmControlPlane, vmWorker)
	w.settles(t, vmWait, "after the power cuts")
}

func vmDefaults(t *testing.T, w *world) {
	got := w.ssh(t, vmWorker, `stat -f -c %T /sys/fs/cgroup; pid=$(pgrep -o httpd); cat /proc/$pid/cgroup /proc/$pid/attr/current`)
	for _, want := range []string{"cgroup2fs\n", "0::/kubepods.slice/", "/cri-containerd-", "cri-containerd.apparmor.d (enforce)"} {
		if !strings.Contains(got, want) {
			t.Errorf("the cgroup and profile of a container lack %q:\n%s", want, got)
		}
	}
	// The container could not test these: they need CAP_SYS_RESOURCE and a kernel of its own.
	if got := w.ssh(t, vmWorker, "cat /proc/$(pidof kubelet)/oom_score_adj /proc/sys/net/netfilter/nf_conntrack_tcp_timeout_established"); got != "-999\n86400" {
		t.Errorf("the kubelet's oom_score_adj and kube-proxy's conntrack timeout:\n%s", got)
	}
}

// proxyRules is a shell command that prints which proxy modes have rules for Services.
const proxyRules = `if iptables-save | grep -q KUBE-SVC-; then echo iptables; fi
if nft list table ip kube-proxy 2>/dev/null | grep -q service-; then echo nftables; fi
if grep -qs '^TCP' /proc/net/ip_vs; then echo ipvs; fi`

func (w *world) proxiesWith(t *testing.T, mode string) {
	t.Helper()
	eventually(t, vmWait, "rules of only the mode "+mode, func() string {
		if got := w.ssh(t, vmWorker, proxyRules); got != mode {
			return fmt.Sprintf("rules of %q", got)
		}
		return ""
	})
	w.webAnswers(t, vmControlPlane, vmWorker)
}

func vmNFTables(t *testing.T, w *world) {
	w.edit(t, routesBlock, "kube_proxy {\n  mode = \"nftables\"\n}\n"+routesBlock)
	w.apply(t)
	w.proxiesWith(t, "nftables")
}

func vmReboot(t *testing.T, w *world) {
	const bootID = "cat /proc/sys/kernel/random/boot_id"
	worker, controlPlane := w.ssh(t, vmWorker, "touch /run/reboot-required; "+bootID), w.ssh(t, vmControlPlane, bootID)
	r := w.mustRun(t, "reboot", "-yes", "-if-required", w.inventory)
	if w.ssh(t, vmWorker, bootID) == worker || w.ssh(t, vmControlPlane, bootID) != controlPlane {
		t.Errorf("only the worker should have a new boot ID: %s", r)
	}
	t.Logf("the reboot took %s", r.elapsed.Round(time.Second))
	w.proxiesWith(t, "nftables")
	w.unchanged(t)
}

// vmIPVS changes only the worker, because the container's kernel may lack IPVS.
func vmIPVS(t *testing.T, w *world) {
	w.edit(t, `mode = "nftables"`, `mode = "ipvs"`)
	w.apply(t, "-limit", vmWorker)
	w.proxiesWith(t, "ipvs")
}

// vmShutdown presses the power button of the worker. Without graceful node shutdown, systemd stops
// containers without running their preStop hooks.
func vmShutdown(t *testing.T, w *world) {
	w.create(t, `apiVersion: v1
kind: Pod
metadata: {name: careful}
spec:
  nodeName: `+vmWorker+`
  volumes: [{name: host, hostPath: {path: /var/tmp}}]
  containers:
  - name: toolbox
    image: kinstall.example/toolbox:1
    command: [sh, -c, "trap 'echo terminated >>/host/careful; exit' TERM; sleep 86400 & wait"]
    volumeMounts: [{name: host, mountPath: /host}]
    lifecycle: {preStop: {exec: {command: [sh, -c, "sleep 6; echo preStop >>/host/careful"]}}}
`)
	w.mustKubectl(t, "--request-timeout=0", "wait", "--for=condition=Ready", "pod/careful", "--timeout="+vmWait.String())
	if err := w.lab.Reboot(t.Context(), vmWorker); err != nil {
		t.Fatal(err)
	}
	if got := w.ssh(t, vmWorker, "cat /var/tmp/careful"); got != "preStop\nterminated" {
		t.Errorf("during the shutdown, the pod recorded %q", got)
	}
}

func vmAfterBoot(t *testing.T, w *world) {
	// kube-proxy and containerd load modules too, so ask who loaded them.
	loaded := w.ssh(t, vmWorker, "journalctl -b -o cat -u systemd-modules-load.service")
	for _, module := range []string{"br_netfilter", "overlay", "ip_vs", "ip_vs_rr"} {
		if !strings.Contains(loaded, "Inserted module '"+module+"'") {
			t.Errorf("%s was not loaded at boot:\n%s", module, loaded)
		}
	}
	if swap := w.ssh(t, vmWorker, "swapon --noheadings"); swap != "" {
		t.Errorf("swap is on: %s", swap)
	}
	w.proxiesWith(t, "ipvs")
	w.unchanged(t, "-limit", vmWorker)
}

// vmCable checks that the lab disconnects a virtual machine like a container.
func vmCable(t *testing.T, w *world) {
	if err := w.lab.Cut(t.Context(), vmWorker); err != nil {
		t.Fatal(err)
	}
	if r := w.exec(t, "timeout", "5", "bash", "-c", "</dev/tcp/10.93.0.21/22"); r.code == 0 {
		t.Error("the disconnected machine accepts connections")
	}
	if err := w.lab.Heal(t.Context(), vmWorker); err != nil {
		t.Fatal(err)
	}
	w.webAnswers(t, vmControlPlane, vmWorker)
	if log := w.ssh(t, vmWorker, "journalctl -b -o cat -u systemd-networkd.service"); !strings.Contains(log, "eth0: Lost carrier") {
		t.Errorf("eth0 kept its carrier:\n%s", log)
	}
}
