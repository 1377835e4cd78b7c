package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/kinstall/kinstall/e2e/components"
)

// benchUpgrade disables the kubeadm steps that kinstall does not perform either: pulling images,
// upgrading etcd, and upgrading a kube-proxy that was never installed.
const benchUpgrade = `apiVersion: kubeadm.k8s.io/v1beta4
kind: UpgradeConfiguration
apply: {kubernetesVersion: v%[1]s, forceUpgrade: true, etcdUpgrade: false, imagePullPolicy: Never, ignorePreflightErrors: [all], skipPhases: [addon/kube-proxy]}
node: {etcdUpgrade: false, imagePullPolicy: Never, ignorePreflightErrors: [all]}
`

// TestBenchmarkUpgrade measures a minor version upgrade of three control-plane nodes and two
// workers. It upgrades once with kinstall and once with kubeadm, on the same machines. It logs the
// measurements and does not fail on slow results.
func TestBenchmarkUpgrade(t *testing.T) {
	partOf(t, "bench")
	buildPrevious(t)
	w := newWorld(t, "bench-upgrade", kubernetes("upgrade")...)
	w.apply(t)
	w.edit(t, fmt.Sprintf("%q", components.PreviousKubernetes), fmt.Sprintf("%q", components.Default().Kubernetes))
	client := w.poll(t, "through the balancer", addresses["emei"]+":8443", "/version")
	ours := w.apply(t).elapsed
	t.Log(client())

	// Recreate the same machines for kubeadm. As in the installation benchmark, the time to prepare
	// the binaries and images of both versions is not measured.
	if err := w.lab.Down(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := w.lab.Up(t.Context(), w.machines(t)); err != nil {
		t.Fatal(err)
	}
	workers := []string{"huashan", "kunlun"}
	k := kubeadm{w: w, version: components.PreviousKubernetes}
	for i, host := range append(masters[:len(masters):len(masters)], workers...) {
		k.prepare(t, host, i)
	}
	k.init(t)
	for _, host := range masters[1:] {
		k.join(t, host)
	}
	for _, host := range workers {
		k.joinWorker(t, host)
	}
	ready := func(version string) {
		eventually(t, 5*time.Minute, "kubeadm's nodes are Ready with "+version, func() string {
			out := w.ssh(t, "shaolin", "kubectl --kubeconfig /etc/kubernetes/admin.conf get nodes --no-headers")
			if strings.Count(out, " Ready") == 5 && strings.Count(out, " v"+version) == 5 {
				return ""
			}
			return "the nodes: " + out
		})
	}
	ready(components.PreviousKubernetes)
	k.version = components.Default().Kubernetes
	for _, host := range append(masters[:len(masters):len(masters)], workers...) {
		for _, name := range []string{"kubelet", "kubeadm", "kubectl"} {
			k.send(t, host, k.binary(name), "/root/"+name)
		}
		w.ssh(t, host, "chmod 755 /root/kube*; mv /root/kubeadm /usr/local/bin/kubeadm")
		k.images(t, host)
		k.write(t, host, "/root/upgrade.yaml", fmt.Sprintf(benchUpgrade, k.version))
	}

	// Follow kubeadm's documented upgrade procedure:
	// https://kubernetes.io/docs/tasks/administer-cluster/kubeadm/kubeadm-upgrade/
	begin := time.Now()
	var parts []string
	for i, host := range append(masters[:len(masters):len(masters)], workers...) {
		command := "kubeadm upgrade node --config /root/upgrade.yaml"
		if i == 0 {
			command = "kubeadm upgrade apply --yes --config /root/upgrade.yaml"
		}
		_, upgraded := k.timed(t, host, command)
		_, drained := k.timed(t, "shaolin", "kubectl --kubeconfig /etc/kubernetes/admin.conf drain "+host+" --ignore-daemonsets")
		_, restarted := k.timed(t, host, "mv /root/kubelet /root/kubectl /usr/local/bin/ && systemctl daemon-reload && systemctl restart kubelet")
		_, uncordoned := k.timed(t, "shaolin", "kubectl --kubeconfig /etc/kubernetes/admin.conf uncordon "+host)
		parts = append(parts, fmt.Sprintf("%s %.1f + %.1f s", host, upgraded.Seconds(), (drained+restarted+uncordoned).Seconds()))
	}
	ready(k.version)
	theirs := time.Since(begin)
	t.Logf("kinstall: %s to %s on three control-plane nodes and two workers, binaries and images uploaded on the way, health checks passed: %.1f s",
		components.PreviousKubernetes, components.Default().Kubernetes, ours.Seconds())
	t.Logf("kubeadm: the same, with all of that there before, kubeadm + drain, kubelet, uncordon: %.1f s (%s)", theirs.Seconds(), strings.Join(parts, ", "))
	t.Logf("ratio kinstall/kubeadm: %.2f", ours.Seconds()/theirs.Seconds())
}
