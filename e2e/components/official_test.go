package components

import (
	"context"
	"errors"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/registry"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/remote"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/provision/release"
)

// TestOfficial serves the files of the lab's inventory at the locations from which kinstall itself
// downloads them. One local server answers for all hosts.
func TestOfficial(t *testing.T) {
	t.Setenv("KINSTALL_COMPONENTS", "official")
	t.Setenv("DOCKER_CONFIG", t.TempDir())
	inv, _, diags := inventory.Load("../../inventories/lab.hcl", inventory.Options{})
	if diags.HasErrors() {
		t.Fatal(diags)
	}
	files, images := map[string]string{}, registry.New(registry.Logger(log.New(io.Discard, "", 0)))
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if content, ok := files[r.Host+r.URL.Path]; ok {
			_, _ = io.WriteString(w, content)
		} else {
			images.ServeHTTP(w, r)
		}
	}))
	defer server.Close()
	transport := server.Client().Transport.(*http.Transport)
	transport.TLSClientConfig.ServerName = "example.com"
	transport.DialContext = func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, server.Listener.Addr().String())
	}
	releases := plan.Releases(inv)
	for _, r := range releases {
		if r.Name == "kubelet" {
			for _, tool := range []string{"kubectl", "kubeadm"} {
				tools := strings.NewReplacer("kubelet", tool)
				releases = append(releases, plan.Release{Location: tools.Replace(r.Location), Checksum: plan.Checksum{Location: tools.Replace(r.Checksum.Location)}})
			}
		}
	}
	for _, r := range releases {
		if !r.Registry {
			files[r.Location], files[r.Checksum.Location] = r.Location, digest(t, r.Location)+"  "+filepath.Base(r.Location)+"\n"
			continue
		}
		image, err := mutate.ConfigFile(empty.Image, &v1.ConfigFile{OS: goos, Architecture: goarch, RootFS: v1.RootFS{Type: "layers"}})
		tag, badTag := name.NewTag(r.Image)
		if err != nil || badTag != nil {
			t.Fatal(err, badTag)
		}
		if err := remote.Write(tag, image, remote.WithTransport(transport)); err != nil {
			t.Fatal(err)
		}
	}
	pieces := slices.DeleteFunc(clusterPieces(Default()), func(p piece) bool { return p.name == "toolbox" })
	mirror, err := (&Builder{CacheDir: t.TempDir(), transport: transport}).fill(t.Context(), pieces)
	if err != nil {
		t.Fatal(err)
	}
	if err := mirror.Check(); err != nil {
		t.Error(err)
	}
	for _, r := range releases {
		file := filepath.Join(mirror.Dir, r.Location)
		if tags, _ := release.ArchiveTags(file); r.Registry && !slices.Contains(tags, r.Image) {
			t.Errorf("%s has the images %v", r.Location, tags)
		}
		if content, _ := os.ReadFile(file); !r.Registry && string(content) != r.Location {
			t.Errorf("%s has the content %q", r.Location, content)
		}
	}

	files[releases[0].Location] = "tampered"
	if _, err := (&Builder{CacheDir: t.TempDir(), transport: transport}).fill(t.Context(), pieces); !errors.As(err, new(*release.MismatchError)) {
		t.Errorf("a file that differs from its checksum: %v", err)
	}
}
