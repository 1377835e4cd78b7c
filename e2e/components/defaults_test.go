package components

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/kinstall/kinstall/plan/inventory"
)

// TestLabRunsDefaultVersions lists each version that differs from what users get. When a default
// changes, read upstream's changes since the lab's version, and then update its line.
func TestLabRunsDefaultVersions(t *testing.T) {
	exceptions := map[string]string{
		"containerd 2.3.8 for 2.3.9":   "it needs github.com/containerd/callscreen, which the module proxy lacks",
		"runc 1.1.5 for 1.5.4":         "`make lab` needs no C toolchain with Debian's package; TestExamplesInit builds and runs the default",
		"kube-router 2.1.0 for 2.11.1": "the module proxy has no newer version",
		"Traefik 3.7.1 for 3.7.13":     "conda-forge has no newer version, and the module proxy lacks its dependencies",
	}
	lab, previous := Default(), PreviousDefaults()
	inv, older := defaultsOf(t, lab.Kubernetes, "containerd"), defaultsOf(t, previous.Kubernetes, "containerd")
	tag := func(image string) string { return strings.TrimPrefix(image[strings.LastIndex(image, ":")+1:], "v") }
	for name, v := range map[string][2]string{
		"etcd": {lab.Etcd, inv.Etcd.Version}, "containerd": {lab.Containerd, inv.Runtime.Version}, "runc": {lab.Runc, inv.Runtime.RuncVersion},
		"BuildRunc": {defaultRunc, inv.Runtime.RuncVersion}, "CNI": {lab.CNI, inv.Runtime.CNIVersion}, "CoreDNS": {lab.CoreDNS, inv.DNS.Version}, "pause": {lab.Pause, tag(inv.Runtime.SandboxImage)},
		"flannel": {lab.Flannel, inv.Network.Version}, "kube-router": {lab.KubeRouter, inv.Network.PoliciesVersion}, "Traefik": {traefikVersion, tag(Traefik)},
		"cri-dockerd":   {CRIDockerd, defaultsOf(t, lab.Kubernetes, "docker").Runtime.CRIDockerdVersion},
		"previous etcd": {previous.Etcd, older.Etcd.Version}, "previous containerd": {previous.Containerd, older.Runtime.Version},
	} {
		difference := name + " " + v[0] + " for " + v[1]
		if v[0] != v[1] && exceptions[difference] == "" {
			t.Errorf("the lab runs %s: raise its version, or list the reason", difference)
		}
		delete(exceptions, difference)
	}
	for difference := range exceptions {
		t.Errorf("remove the exception %s", difference)
	}
}

// defaultsOf returns an inventory that sets no version but that of Kubernetes.
func defaultsOf(t *testing.T, kubernetes, runtime string) *inventory.Inventory {
	t.Helper()
	path := filepath.Join(t.TempDir(), "inventory.hcl")
	text := fmt.Sprintf("cluster \"c\" { version = %q }\nruntime %q {}\nnetwork \"flannel\" { policies = true }\nhost \"a\" {\naddress = \"10.0.0.1\"\nroles = [\"etcd\", \"control-plane\"]\n}", kubernetes, runtime)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	inv, _, diags := inventory.Load(path, inventory.Options{HomeDir: "/"})
	if diags.HasErrors() {
		t.Fatal(diags)
	}
	return inv
}
