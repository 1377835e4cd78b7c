package e2e

import (
	"bytes"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"testing"

	"github.com/kinstall/kinstall/e2e/components"
	"github.com/kinstall/kinstall/plan/render"
	"github.com/kinstall/kinstall/plan/resource"
)

// TestConformance runs the upstream Kubernetes conformance tests on the inventory that `kinstall
// init` writes.
func TestConformance(t *testing.T) {
	partOf(t, "conformance")
	w := starterWorld(t)
	// More tests at once starve the pods, whose readiness probes time out after one second.
	procs := strconv.Itoa(2 * runtime.NumCPU())
	w.upstreamTests(t, components.ConformanceImages(), "--procs", procs, "--focus", `\[Conformance\]`)

	// Some tests pull an image again, which gives it the registry's manifest. Nothing else may differ.
	r := w.mustRun(t, "plan", "-json", w.inventory)
	var doc render.Document
	if err := json.Unmarshal([]byte(r.stdout), &doc); err != nil {
		t.Fatal(err)
	}
	for _, c := range doc.Changes {
		if c.ID.Kind() != resource.KindImage {
			t.Errorf("the tests left a change: %s of %s", c.ID, c.Host)
		}
	}
	w.apply(t)
	w.unchanged(t)
}

// TestNetworkPolicyConformance runs the upstream Kubernetes tests for network policies.
func TestNetworkPolicyConformance(t *testing.T) {
	partOf(t, "networks")
	w := newWorld(t, "e2e-conformance", kubernetes("addons")...)
	inMirror(t, (*components.Builder).BuildKubeRouter)
	w.edit(t, routesBlock, "network \"routes\" {\n  policies         = true\n  policies_version = \"2.1.0\"\n}")
	w.upstreamTests(t, []string{components.Agnhost}, "--focus", `Netpol.*NetworkPolicy\]`, "--skip", "SCTPConnectivity")
}

// upstreamTests installs the cluster with the given test images, and runs the Kubernetes e2e tests
// that ginkgo's flags select.
func (w *world) upstreamTests(t *testing.T, images []string, flags ...string) {
	t.Helper()
	inMirror(t, (*components.Builder).BuildConformance)
	suite := filepath.Join(w.mirror.Dir, components.ConformanceTests(components.Default()))
	used := w.exec(t, suite, "-list-images")
	registry := serveRegistry(t, w.lab, operatorAddress(t, w), "", tls.Certificate{}) // for the tests that always pull
	var archives []string
	for _, image := range images {
		if !strings.Contains(used.stdout, image+"\n") {
			t.Fatalf("the tests no longer use %s; update it in package components: %s", image, used)
		}
		archives = append(archives, fmt.Sprintf("%q = %q", image, w.imageArchive(image)))
		registry.push(t, w, w.imageArchive(image), strings.TrimPrefix(image, "registry.k8s.io/"), nil)
	}
	w.edit(t, `runtime "containerd" {`, fmt.Sprintf("runtime \"containerd\" {\n  registry \"registry.k8s.io\" {\n    mirrors = [\"http://%s\"]\n  }", registry.address))
	w.edit(t, `"kinstall.example/toolbox:1" = "toolbox.tar"`, strings.Join(archives, ", "))
	w.apply(t)

	args := append([]string{filepath.Join(filepath.Dir(suite), "ginkgo"), "--no-color", "--timeout", "2h"}, flags...)
	kubectl := filepath.Join(filepath.Dir(suite), "kubectl")
	ginkgo := w.lab.Exec(t.Context(), append(args, suite, "--", "-kubeconfig", w.administrator(t), "-provider", "skeleton", "-kubectl-path", kubectl)...)
	var out bytes.Buffer
	ginkgo.Dir, ginkgo.Stdout, ginkgo.Stderr = w.dir, io.MultiWriter(&out, os.Stdout), os.Stderr
	if err := ginkgo.Run(); err != nil {
		t.Errorf("ginkgo: %v", err)
	}
	if !regexp.MustCompile(`Ran [1-9]\d* of \d+ Specs`).Match(out.Bytes()) {
		t.Error("no test ran")
	}
}
