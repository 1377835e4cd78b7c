package e2e

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"

	"github.com/kinstall/kinstall/e2e/components"
)

// TestVMArm64 installs an emulated arm64 worker with default settings, beside an amd64
// control-plane node.
func TestVMArm64(t *testing.T) {
	partOf(t, "vm")
	inMirror(t, (*components.Builder).BuildArm64Worker)
	w := newVMWorld(t, "e2e-vm-arm64", "trixie-vm-arm64")
	w.edit(t, `host "`+vmWorker+`" {`, `host "`+vmWorker+`" {`+"\n  architecture = \"arm64\"")
	both := w.toolboxForBothArchitectures(t)
	w.edit(t, toolboxFile, both)

	tell(t, []chapter{
		{"install", func(t *testing.T) {
			t.Logf("applied in %s", w.apply(t).elapsed)
			if got := w.mustKubectl(t, "get", "nodes", "-l", "kubernetes.io/arch=arm64", "-o", "name"); got != "node/"+vmWorker {
				t.Errorf("the arm64 nodes are %q, want only %s", got, vmWorker)
			}
		}},
		{"pods", func(t *testing.T) {
			w.webAnswers(t, vmControlPlane, vmWorker)
			for node, want := range map[string]string{vmControlPlane: "x86_64", vmWorker: "aarch64"} {
				if r := w.inWeb(t, node, "uname -m"); strings.TrimSpace(r.stdout) != want {
					t.Errorf("uname -m in a pod on %s, want %s: %s", node, want, r)
				}
			}
		}},
		{"empty plan", func(t *testing.T) { w.unchanged(t) }},
		{"image archive without arm64", func(t *testing.T) {
			w.edit(t, both, toolboxFile)
			r := w.run(t, "apply", "-yes", w.inventory)
			if r.code == 0 || !strings.Contains(r.stdout+r.stderr, "the archive has no image for linux/arm64") {
				t.Errorf("apply does not name the missing architecture: %s", r)
			}
		}},
	})
}

// toolboxForBothArchitectures writes an OCI archive with the toolbox image for amd64 and arm64, and
// returns its path.
func (w *world) toolboxForBothArchitectures(t *testing.T) string {
	t.Helper()
	var platforms v1.ImageIndex = empty.Index
	for architecture, file := range map[string]string{
		"amd64": filepath.Join(w.dir, toolboxFile),
		"arm64": w.imageArchive(components.Toolbox + "-arm64"),
	} {
		image, err := tarball.ImageFromPath(file, nil)
		if err != nil {
			t.Fatal(err)
		}
		platforms = mutate.AppendManifests(platforms, mutate.IndexAddendum{
			Add: image, Descriptor: v1.Descriptor{Platform: &v1.Platform{OS: "linux", Architecture: architecture}},
		})
	}
	named := mutate.AppendManifests(empty.Index, mutate.IndexAddendum{
		Add: platforms, Descriptor: v1.Descriptor{Annotations: map[string]string{"io.containerd.image.name": components.Toolbox}},
	})
	dir, archive := t.TempDir(), filepath.Join(w.dir, "toolbox-amd64-arm64.tar")
	if _, err := layout.Write(dir, named); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.CommandContext(t.Context(), "tar", "-C", dir, "-cf", archive, "oci-layout", "index.json", "blobs").CombinedOutput(); err != nil {
		t.Fatalf("tar: %v: %s", err, out)
	}
	return archive
}
