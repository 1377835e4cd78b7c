package e2e

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/kinstall/kinstall/e2e/components"
)

// TestImportCilium takes over a cluster on which Helm has installed Cilium in place of kube-proxy.
// No request to a Service fails, and Cilium's pods keep running.
func TestImportCilium(t *testing.T) {
	partOf(t, "import")
	w := newWorld(t, "import-cilium", importMachines...)
	w.prepareCilium(t)
	inMirror(t, (*components.Builder).BuildHelm)
	c := oneControlPlaneNode
	c.network = func(k *kubeadm) {
		for _, host := range []string{"shaolin", "wudang", "emei"} {
			for _, image := range []string{components.Cilium, components.CiliumOperator} {
				k.load(t, host, mirrored(w, "%s.tar", strings.Replace(image, ":", "/", 1)))
			}
		}
		if r := w.exec(t, filepath.Join(w.mirror.Dir, components.Helm), "--kubeconfig", w.kubeconfig, "install", "-n", "kube-system", "cilium", "addons/cilium.tgz", "-f", "addons/lab.yaml",
			"--set", "ipam.mode=kubernetes,kubeProxyReplacement=true,k8sServiceHost=10.88.0.11,k8sServicePort=6443"); r.code != 0 {
			t.Fatal(r)
		}
		w.awaitWorkloads(t, "kube-system", "daemonset/cilium")
	}
	m := newMigration(t, w, c)
	agents := func() string {
		return m.mustKubectl(t, "-n", "kube-system", "get", "pods", "-l", "k8s-app=cilium", "-o", "jsonpath={.items[*].status.containerStatuses[*].containerID}")
	}
	before := agents()
	m.importCluster(t)
	done := m.watchOnlyServer(t, longestPause)
	m.takeOver(t)
	done()
	if after := agents(); after != before {
		t.Errorf("Cilium's containers were %s, and are %s", before, after)
	}
	m.ssh(t, "wudang", "! pidof kube-proxy")
	m.finalize(t)
}
