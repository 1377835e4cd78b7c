package e2e

import (
	"fmt"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/kinstall/kinstall/e2e/components"
)

// TestNetworkPolicyConformance runs the upstream Kubernetes tests for network policies.
func TestNetworkPolicyConformance(t *testing.T) {
	partOf(t, "networks")
	w := newWorld(t, "e2e-conformance", kubernetes("addons")...)
	inMirror(t, (*components.Builder).BuildKubeRouter)
	inMirror(t, (*components.Builder).BuildConformance)
	const toolbox = `"kinstall.example/toolbox:1" = "toolbox.tar"`
	w.edit(t, toolbox, fmt.Sprintf("%q = %q", components.Agnhost, w.imageArchive(components.Agnhost)))
	w.edit(t, routesBlock, "network \"routes\" {\n  policies         = true\n  policies_version = \"2.1.0\"\n}")
	w.apply(t)
	w.mustRun(t, "kubeconfig", "-out", "admin.conf", w.inventory)
	r := w.exec(t, filepath.Join(w.mirror.Dir, components.ConformanceTests(components.Default())),
		"-kubeconfig", filepath.Join(w.dir, "admin.conf"), "-provider", "skeleton", "-test.timeout", "0", "-ginkgo.timeout", "2h",
		"-ginkgo.no-color", "-ginkgo.focus", `Netpol.*NetworkPolicy\]`, "-ginkgo.skip", "SCTPConnectivity")
	ran := regexp.MustCompile(`Ran \d+ of \d+ Specs.*\n.*`).FindString(r.stdout)
	t.Log(ran)
	if r.code != 0 || ran == "" {
		t.Errorf("%s", r)
	}
}
