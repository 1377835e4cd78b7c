package provision

import (
	"archive/tar"
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/fleet"
	"github.com/kinstall/kinstall/provision/internal/step"
	"github.com/kinstall/kinstall/provision/internal/transfer"
)

// stagingDirs lists the staging directories of all connections to a host.
func (h *testHost) stagingDirs() []string {
	dirs, _ := filepath.Glob("/var/tmp/" + h.stagingPrefix() + "????")
	return dirs
}

// readerFunc is an empty reader that calls a function when it is read. In an io.MultiReader, it
// triggers an action at a chosen position of the stream.
type readerFunc func()

func (f readerFunc) Read([]byte) (int, error) { f(); return 0, io.EOF }

// A snapshot's upload resumes after a reconnect, although its source can't seek.
func TestUploadResumesAfterAReconnect(t *testing.T) {
	t.Parallel()
	f := newFleet(t, fleet.Options{}, "shaolin")
	h := f.hosts["shaolin"]
	t.Cleanup(func() { f.DiscardUploads(true) })
	content := make([]byte, 14<<20)
	rand.Read(content)
	f.step("shaolin", resource.EtcdSnapshot{})
	e := f.executor()
	e.connect(f.everything(t))
	if err := e.parts.begin(t.Context()); err != nil {
		t.Fatal(err)
	}
	task, err := e.newTask(t.Context(), e.delta.Items[0])
	if err != nil {
		t.Fatal(err)
	}
	opened, first := 0, ""
	task.Report = func(text string) {
		if opened == 2 && first == "" {
			first = text
		}
	}
	open := func() (io.ReadCloser, error) {
		if opened++; opened > 1 {
			return io.NopCloser(bytes.NewReader(content)), nil
		}
		// Drop the connection after 13 MiB. At most 4 MiB are in transit at any time, so part of
		// the file has already reached the host.
		return io.NopCloser(io.MultiReader(bytes.NewReader(content[:13<<20]), readerFunc(h.DropConnections), bytes.NewReader(content[13<<20:]))), nil
	}
	remote, err := e.parts.files.Upload(t.Context(), task.Task, open, int64(len(content)), resource.SHA256(content))
	if err != nil || h.read(t, remote) != string(content) {
		t.Fatalf("the upload differs: %v", err)
	}
	var megabytes float64
	if _, err := fmt.Sscanf(first, "uploading %f", &megabytes); err != nil || megabytes < 8 {
		t.Errorf("the second attempt began with %q", first)
	}
}

// A failed apply leaves a partly uploaded file on the host. The next apply resumes that upload, or
// removes the file if it is no longer needed.
func TestPartialUploadsBetweenApplies(t *testing.T) {
	t.Parallel()
	needLab(t)
	content := make([]byte, 9<<20)
	rand.Read(content)
	for _, wanted := range []bool{true, false} {
		t.Run(fmt.Sprint("wanted=", wanted), func(t *testing.T) {
			releases := &localReleases{files: map[string]string{}}
			f := newFleet(t, fleet.Options{}, "shaolin")
			h := f.hosts["shaolin"]
			kubelet := resource.Artifact{Name: "kubelet", Location: "example.org/kubelet", Members: []resource.Member{{To: h.path("/usr/bin/kubelet")}}}
			kubelet.SHA256 = releases.release(t, kubelet.Location, content)
			f.step("shaolin", kubelet)
			name := transfer.UploadName(&step.Task{Step: f.everything(t).Items[0].Step}, kubelet.SHA256, kubelet.Location)
			dir := "/var/tmp/" + h.stagingPrefix() + "left"
			t.Cleanup(func() { os.RemoveAll(dir) })
			if err := errors.Join(os.Mkdir(dir, 0o700), os.WriteFile(filepath.Join(dir, name), content[:8<<20+9], 0o600)); err != nil {
				t.Fatal(err)
			}

			f.steps = nil
			f.step("shaolin", resource.File{Path: "/dev/null/file", Ownership: byRoot(0o600)})
			if _, err := f.executor().Apply(t.Context(), f.everything(t)); err == nil {
				t.Fatal("the first apply succeeded")
			}
			f.reconnect(t, fleet.Options{})
			if len(h.stagingDirs()) != 1 {
				t.Fatalf("after a failed apply: %v", h.stagingDirs())
			}

			if f.steps = nil; wanted {
				f.step("shaolin", kubelet)
			}
			e, first := f.withReleases(releases), ""
			e.Notify = func(event Event) {
				if first == "" && strings.HasPrefix(event.Text, "uploading") {
					first = event.Text
				}
			}
			h.program(t, "openssl", `echo >>"$HOST/hashed"; exec /usr/bin/openssl "$@"`)
			if _, err := e.Apply(t.Context(), f.everything(t)); err != nil {
				t.Fatal(err)
			}
			if wanted && (!strings.HasPrefix(first, "uploading 8.") || h.read(t, kubelet.Members[0].To) != string(content)) {
				t.Errorf("the upload began with %q, or the file differs", first)
			}
			if wanted && h.read(t, h.path("/hashed")) != "\n" {
				t.Error("the host hashed the binary more than once")
			}
			f.unlock()
			if left := h.stagingDirs(); len(left) > 0 {
				t.Errorf("left behind %v", left)
			}
		})
	}
}

func TestImageOnTheHostIsNotUploaded(t *testing.T) {
	t.Parallel()
	const reference = "registry.k8s.io/pause:3.10"
	id := resource.SHA256([]byte("{}"))
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	manifest := `[{"Config":"` + id + `.json","RepoTags":["` + reference + `"]}]`
	w.WriteHeader(&tar.Header{Name: "manifest.json", Size: int64(len(manifest))})
	io.WriteString(w, manifest)
	w.Close()
	for _, tt := range []struct {
		name, status, id string
		docker, uploads  bool
	}{
		{"same", "complete (2/2) 1 KiB/1 KiB true", id, false, false},
		{"other image", "complete (2/2) 1 KiB/1 KiB true", contentDigest, false, true},
		{"incomplete", "incomplete (1/2) 1 B/1 KiB true", id, false, true},
		{"not unpacked", "complete (2/2) 1 KiB/1 KiB false", id, false, true},
		{"same in Docker", "", id, true, false},
		{"other image in Docker", "", contentDigest, true, true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			releases := &localReleases{files: map[string]string{}}
			f := newFleet(t, fleet.Options{}, "shaolin")
			if tt.docker {
				f.inventory.Runtime.Kind = inventory.RuntimeDocker
			}
			h := f.hosts["shaolin"]
			h.program(t, "sync", "")
			h.program(t, "docker", "echo sha256:"+tt.id)
			h.program(t, "ctr", fmt.Sprintf(`case $4 in
check | ls) echo '%s type sha256:%s %s' ;;
get) echo '{"config":{"digest":"sha256:%s"}}' ;;
label) touch "$HOST/pinned" ;;
esac`, reference, contentDigest, tt.status, tt.id))
			f.step("shaolin", resource.Image{Reference: reference, Location: "pause.tar", SHA256: releases.release(t, "pause.tar", b.Bytes()), Docker: tt.docker})
			delta := f.everything(t)
			delta.Items[0].Change.Action = resource.Replace
			e, uploaded := f.withReleases(releases), false
			e.Notify = func(event Event) { uploaded = uploaded || strings.HasPrefix(event.Text, "uploading") }
			if _, err := e.Apply(t.Context(), delta); err != nil || uploaded != tt.uploads {
				t.Fatalf("uploaded: %t, %v", uploaded, err)
			}
			if _, err := os.Stat(h.path("/pinned")); err != nil && !tt.docker {
				t.Error(err)
			}
			if record := h.stateFile(t).Resources["image:"+reference]; record.Content == "" {
				t.Errorf("record: %+v", record)
			}
		})
	}
}
