package provision

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"fmt"
	"io"
	"os"
	"strings"
	"testing"

	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/fleet"
)

// imageArchive returns an archive with one file.
func imageArchive(name, content string, compressed bool) []byte {
	var b bytes.Buffer
	var to io.Writer = &b
	zipped := gzip.NewWriter(&b)
	if compressed {
		to = zipped
	}
	w := tar.NewWriter(to)
	_ = w.WriteHeader(&tar.Header{Name: name, Size: int64(len(content))})
	_, _ = io.WriteString(w, content)
	_ = w.Close()
	if compressed {
		_ = zipped.Close()
	}
	return b.Bytes()
}

// The plan says "create" if the runtime was too slow to list its images, or if the image has another
// name because an apply was interrupted between the import and the tag.
func TestImageContentDecidesTheUpload(t *testing.T) {
	t.Parallel()
	const wanted, archived = "registry.k8s.io/pause:3.10", "registry.k8s.io/pause-amd64:3.10"
	digest := func(of string) string { return "sha256:" + resource.SHA256([]byte(of)) }
	id, manifest, index, other, otherIndex := digest("config"), digest("manifest"), digest("index"), digest("other"), digest("other index")
	list := fmt.Sprintf(`[{"Config":"%s.json","RepoTags":[%q]}]`, strings.TrimPrefix(id, "sha256:"), archived)
	plain, compressed := imageArchive("manifest.json", list, false), imageArchive("manifest.json", list, true)
	oci := imageArchive("index.json", fmt.Sprintf(`{"manifests":[{"digest":%q,"annotations":{"io.containerd.image.name":%q}}]}`, manifest, archived), false)
	row := func(name, kind, digest string) string {
		return name + " application/vnd.oci.image." + kind + ".v1+json " + digest + " complete (2/2) 1 KiB/1 KiB true\n"
	}
	for _, tt := range []struct {
		name    string
		archive []byte
		docker  bool
		has     string // containerd's images, or the ID of Docker's image
		uploads bool
		tagged  string // the source of the expected tag
	}{
		{name: "same name", archive: plain, has: row(wanted, "manifest", manifest)},
		{name: "compressed archive", archive: compressed, has: row(wanted, "manifest", manifest)},
		{name: "OCI archive", archive: oci, has: row(wanted, "manifest", manifest)},
		{name: "pulled with an index", archive: plain, has: row(wanted, "index", index)},
		{name: "imported but not tagged", archive: plain, has: row(archived, "manifest", manifest), tagged: archived},
		{name: "name was moved", archive: plain, has: row(wanted, "manifest", other) + row(id, "manifest", manifest), tagged: id},
		{name: "no images", archive: plain, uploads: true},
		{name: "other content", archive: plain, has: row(wanted, "manifest", other) + row(archived, "manifest", other), uploads: true},
		{name: "other content, OCI archive", archive: oci, has: row(wanted, "manifest", other), uploads: true},
		{name: "other content in an index", archive: plain, has: row(wanted, "index", otherIndex), uploads: true},
		{name: "Docker", archive: plain, docker: true, has: id, tagged: id},
		{name: "Docker with containerd's store", archive: oci, docker: true, has: manifest, tagged: manifest},
		{name: "Docker, other content", archive: plain, docker: true, has: other, uploads: true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			releases := &localReleases{files: map[string]string{}}
			f := newFleet(t, fleet.Options{}, "shaolin")
			if tt.docker {
				f.inventory.Runtime.Kind = inventory.RuntimeDocker
			}
			h := f.hosts["shaolin"]
			h.program(t, "sync", "")
			h.program(t, "docker", fmt.Sprintf(`case "$1 $6" in
'image %[1]s' | 'image %[2]s') echo '%[1]s' ;;
image*) echo 'No such image' >&2; exit 1 ;;
tag*) echo "$2 $3" >"$HOST/tagged" ;;
esac`, strings.Fields(tt.has + " none")[0], wanted))
			h.program(t, "ctr", fmt.Sprintf(`case "$4 $5" in
check* | ls*) printf '%%s' '%s' ;;
'get %s') echo '{"config":{"digest":"%s"}}' ;;
'get %s') echo '{"manifests":[{"digest":"%s"},{"digest":"%[2]s"}]}' ;;
'get %[6]s') echo '{"config":{"digest":"%[5]s"}}' ;;
'get %[7]s') echo '{"manifests":[{"digest":"%[6]s"}]}' ;;
get*) exit 1 ;;
tag*) echo "$6 $7" >"$HOST/tagged" ;;
esac`, tt.has, manifest, id, index, digest("absent"), other, otherIndex))
			f.step("shaolin", resource.Image{Reference: wanted, Location: "pause.tar", SHA256: releases.release(t, "pause.tar", tt.archive), Docker: tt.docker})
			delta := f.everything(t)
			delta.Items[0].Change.Action = resource.Create
			e, uploaded := f.withReleases(releases), false
			e.Notify = func(event Event) { uploaded = uploaded || strings.HasPrefix(event.Text, "uploading") }
			if _, err := e.Apply(t.Context(), delta); err != nil || uploaded != tt.uploads {
				t.Fatalf("uploaded: %t, %v", uploaded, err)
			}
			if tt.uploads {
				return
			}
			want := ""
			if tt.tagged != "" {
				want = tt.tagged + " " + wanted + "\n"
			}
			if got, _ := os.ReadFile(h.path("/tagged")); string(got) != want {
				t.Errorf("tagged %q, want %q", got, want)
			}
			if record := h.stateFile(t).Resources["image:"+wanted]; record.Content == "" {
				t.Errorf("record: %+v", record)
			}
		})
	}
}
