package e2e

import (
	"fmt"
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
			w.edit(t, "network \"routes\" {}", fmt.Sprintf("etcd {\n  version = %q\n}\n\nnetwork \"routes\" {}", components.Default().Etcd))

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
