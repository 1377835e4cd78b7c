package e2e

import (
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/kinstall/kinstall/e2e/components"
)

// TestNetworkPolicyConformance runs the upstream Kubernetes tests for network policies.
func TestNetworkPolicyConformance(t *testing.T) {
	partOf(t, "networks")
	w := newWorld(t, "e2e-conformance", kubernetes("addons")...)
	inMirror(t, (*components.Builder).BuildKubeRouter)
	inMirror(t, (*components.Builder).BuildConformance)
	suite := filepath.Join(w.mirror.Dir, components.ConformanceTests(components.Default()))
	if r := w.exec(t, suite, "-list-images"); !strings.Contains(r.stdout, components.Agnhost) {
		t.Fatalf("update components.Agnhost to the image that these tests use: %s", r)
	}
	const toolbox = `"kinstall.example/toolbox:1" = "toolbox.tar"`
	w.edit(t, toolbox, fmt.Sprintf("%q = %q", components.Agnhost, w.imageArchive(components.Agnhost)))
	w.edit(t, routesBlock, "network \"routes\" {\n  policies         = true\n  policies_version = \"2.1.0\"\n}")
	w.apply(t)
	w.mustRun(t, "kubeconfig", "-out", "admin.conf", w.inventory)
	r := w.exec(t, suite,
		"-kubeconfig", filepath.Join(w.dir, "admin.conf"), "-provider", "skeleton", "-test.timeout", "0", "-ginkgo.timeout", "2h",
		"-ginkgo.no-color", "-ginkgo.focus", `Netpol.*NetworkPolicy\]`, "-ginkgo.skip", "SCTPConnectivity")
	ran := regexp.MustCompile(`Ran \d+ of \d+ Specs.*\n.*`).FindString(r.stdout)
	t.Log(ran)
	if r.code != 0 || ran == "" {
		t.Errorf("%s", r)
	}
}
