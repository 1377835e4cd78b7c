package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/kinstall/kinstall/e2e/components"
)

// TestEarlierVersions installs clusters with earlier versions of kinstall and their inventories.
// The current version must take over each cluster in one apply, and a second apply must change
// nothing. The test needs the Git history.
func TestEarlierVersions(t *testing.T) {
	partOf(t, "earlier")
	buildVersions(t, components.Previous())
	for _, version := range []struct {
		commit string
		parts  []string
	}{
		{"10620eb", []string{"testdata/single.hcl"}},
		{"6a0d8dd", kubernetes("single")},
		{"0d469c76", kubernetes("single")},
	} {
		t.Run(version.commit, func(t *testing.T) {
			tree := buildEarlier(t, version.commit)
			var parts []string
			for _, part := range version.parts {
				parts = append(parts, filepath.Join(tree, "e2e", part))
			}
			w := newWorld(t, "e2e-earlier", parts...)
			w.pinPreviousEtcd(t)
			w.pinPreviousContainerd(t)
			if version.commit == "10620eb" {
				// The lab's machines share this machine's disk. With the default thresholds, the
				// kubelet evicts all pods if less than 15% of that disk is free.
				w.edit(t, "failCgroupV1 = false", "failCgroupV1 = false\nevictionHard = { \"imagefs.available\" = \"0%\", \"nodefs.available\" = \"0%\" }")
			}

			today := w.kinstall
			w.kinstall = filepath.Join(tree, "kinstall")
			w.apply(t)
			w.unchanged(t)
			w.create(t, "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: before}\n")

			w.kinstall = today
			r := w.apply(t)
			t.Logf("taken over in %s", r.elapsed.Round(100*time.Millisecond))
			if r := w.apply(t); !strings.Contains(r.stdout, "No changes") {
				t.Errorf("a second apply: %s", r)
			}
			clone := w.checkout(t, "inventory.hcl")
			clone.mustRun(t, "recover", clone.inventory)
			clone.unchanged(t)
			w.mustKubectl(t, "get", "configmap", "before")
			if nodes := w.mustKubectl(t, "get", "nodes", "--no-headers"); !strings.Contains(nodes, " Ready ") {
				t.Errorf("nodes: %s", nodes)
			}
		})
	}
}

// TestEarlierVersionsUpgrade installs a cluster with kinstall's commit 0d469c76. One apply of the
// current version must upgrade Kubernetes and etcd by a minor version, while a client reads from
// etcd through the API and loses no request.
func TestEarlierVersionsUpgrade(t *testing.T) {
	partOf(t, "earlier")
	buildVersions(t, components.Previous())
	tree := buildEarlier(t, "0d469c76")
	parts := kubernetes("upgrade")
	for i := range parts {
		parts[i] = filepath.Join(tree, "e2e", parts[i])
	}
	cluster, _, _ := strings.Cut(string(must(os.ReadFile(parts[0]))), `host "kunlun"`) // one worker is enough
	if err := os.WriteFile(parts[0], []byte(cluster), 0o644); err != nil {
		t.Fatal(err)
	}
	w := newWorld(t, "e2e-earlier", parts...)
	before, after := components.Previous(), components.Default()
	w.edit(t, `"1.35.4"`, fmt.Sprintf("%q", before.Kubernetes))
	w.pinPreviousContainerd(t)

	today := w.kinstall
	w.kinstall = filepath.Join(tree, "kinstall")
	w.apply(t)
	w.create(t, "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: before}\n")
	api := w.poll(t, "the API through the load balancer", addresses["emei"]+":8443", "/api/v1/namespaces/default/configmaps/before")

	w.kinstall = today
	w.edit(t, fmt.Sprintf("%q", before.Kubernetes), fmt.Sprintf("%q", after.Kubernetes))
	w.edit(t, fmt.Sprintf("  version = %q\n", before.Etcd), "") // remove the version, so that etcd is upgraded to the default version
	r := w.apply(t)
	seen := api()
	t.Logf("upgraded in %s; %s", r.elapsed.Round(100*time.Millisecond), seen)
	if len(seen.Lost) > 0 {
		t.Errorf("lost: %v", seen.Lost)
	}
	upgradedTo(t, w, append([]string{"huashan"}, masters...), "v"+after.Kubernetes)
	for _, host := range masters {
		if runs := w.ssh(t, host, "/proc/$(pidof etcd)/exe --version"); !strings.Contains(runs, "Version: "+after.Etcd) {
			t.Errorf("etcd on %s: %s", host, runs)
		}
	}
	w.unchanged(t)
}

// pinPreviousContainerd sets containerd's version in an inventory of an earlier commit. The mirror
// lacks the newer patch that the current version would choose.
func (w *world) pinPreviousContainerd(t *testing.T) {
	t.Helper()
	w.edit(t, `runtime "containerd" {`, fmt.Sprintf("runtime \"containerd\" {\n  version = %q", components.Previous().Containerd))
}

// buildEarlier returns a directory with the files of a commit and its kinstall binary.
func buildEarlier(t *testing.T, commit string) string {
	t.Helper()
	tree := t.TempDir()
	for _, script := range []string{
		"cd \"$(git rev-parse --show-toplevel)\" && git archive " + commit + " | tar -x -C \"$0\"",
		"cd \"$0\" && CGO_ENABLED=0 go build -trimpath -o kinstall ./cmd/kinstall",
	} {
		if out, err := exec.CommandContext(t.Context(), "sh", "-c", script, tree).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", script, err, out)
		}
	}
	return tree
}
