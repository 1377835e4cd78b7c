package inventory

import (
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/kinstall/kinstall/plan/inventory/internal/upstream"
)

// TestDefaultsAreCurrent asks the Go module proxy for newer patch releases of the default versions.
func TestDefaultsAreCurrent(t *testing.T) {
	if os.Getenv("KINSTALL_TESTS") != "outdated" {
		t.Skip("part of make outdated")
	}
	defaults := map[string][]string{
		"github.com/opencontainers/runc":            {upstream.DefaultRunc},
		"github.com/Mirantis/cri-dockerd":           {upstream.DefaultCRIDockerd, upstream.PreviousCRIDockerd},
		"github.com/containernetworking/plugins":    {upstream.DefaultCNI},
		"github.com/coredns/coredns":                {upstream.DefaultCoreDNS},
		"github.com/flannel-io/flannel":             {upstream.DefaultFlannel},
		"github.com/cloudnativelabs/kube-router/v2": {upstream.DefaultKubeRouter},
	}
	for _, r := range upstream.Releases() {
		for module, version := range map[string]string{"k8s.io/kubernetes": r.Patch, "go.etcd.io/etcd/server/v3": r.Etcd, "github.com/containerd/containerd/v2": r.Containerd} {
			if !slices.Contains(defaults[module], version) {
				defaults[module] = append(defaults[module], version)
			}
		}
	}
	for module, versions := range defaults {
		list := exec.CommandContext(t.Context(), "go", "list", "-m", "-versions", module)
		list.Dir = t.TempDir() // outside of this module, so that its requirements don't matter
		out, err := list.CombinedOutput()
		if err != nil {
			t.Errorf("%s: can't list the releases: %v\n%s", module, err, out)
			continue
		}
		for _, version := range versions {
			newest := ""
			for _, tag := range strings.Fields(string(out)) { // in ascending order
				if v := strings.TrimPrefix(tag, "v"); MinorOf(v) == MinorOf(version) && !strings.Contains(v, "-") {
					newest = v
				}
			}
			switch {
			case newest == "":
				t.Errorf("%s: the module proxy lists no release of %s", module, MinorOf(version))
			case CompareVersions(newest, version) > 0:
				t.Errorf("%s: update %s to %s in plan/inventory/internal/upstream/releases.go", module, version, newest)
			}
		}
	}
}
