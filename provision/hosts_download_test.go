package provision

import (
	"encoding/pem"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/fleet"
	"github.com/kinstall/kinstall/provision/release"
)

// downloading returns an executor whose host downloads the given files from an HTTPS source with a
// private CA. It also returns the workstation's cache directory.
func downloading(t *testing.T, f *testFleet, files map[string][]byte) (e *Executor, cache string) {
	t.Helper()
	if _, err := exec.LookPath("curl"); err != nil {
		t.Skip(err)
	}
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		content, ok := files[r.URL.Path[1:]]
		if !ok {
			http.NotFound(w, r)
			return
		}
		w.Header().Set("Content-Length", strconv.Itoa(len(content)))
		_, _ = w.Write(content)
	}))
	t.Cleanup(server.Close)
	// A key in the file must neither reach the host nor be taken for a mirror host's key.
	ca := append(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: []byte("key")})...)
	caFile := filepath.Join(t.TempDir(), "ca.pem")
	if err := os.WriteFile(caFile, ca, 0o600); err != nil {
		t.Fatal(err)
	}
	f.inventory.Artifacts.HostsDownload, f.inventory.Artifacts.CAFile = true, caFile
	store, err := release.New(release.Config{Source: server.URL, CAFile: caFile, CacheDir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	e = f.executor()
	e.Releases = store
	return e, store.CacheDir()
}

func TestWorkstationDoesNotFetchWhatHostsDownload(t *testing.T) {
	t.Parallel()
	const wanted, archived = "registry.k8s.io/kube-scheduler:v1", "registry.k8s.io/kube-scheduler-amd64:v1"
	digest := "sha256:" + resource.SHA256([]byte("manifest"))
	list := fmt.Sprintf("[{\"Config\": \"%s.json\",\n\"RepoTags\": [%q]}]\n", resource.SHA256([]byte("config")), archived)
	for name, image := range map[string][]byte{
		"docker-archive": imageArchive("manifest.json", list, false),
		"compressed":     imageArchive("./manifest.json", list, true),
		"OCI archive":    imageArchive("index.json", fmt.Sprintf(`{"manifests":[{"digest":%q,"annotations":{"io.containerd.image.name":%q}}]}`, digest, archived), false),
	} {
		t.Run(name, func(t *testing.T) {
			f := newFleet(t, fleet.Options{}, "shaolin")
			h := f.hosts["shaolin"]
			h.program(t, "sync", "")
			h.program(t, "ctr", `if [ "$4" = tag ]; then echo "$6 $7" >"$HOST/tagged"; fi`)
			e, cache := downloading(t, f, map[string][]byte{"example.org/kubelet": []byte("KUBELET"), "example.org/image.tar": image})
			f.step("shaolin", resource.Artifact{Name: "kubelet", Version: "1", Location: "example.org/kubelet", SHA256: resource.SHA256([]byte("KUBELET")),
				Members: []resource.Member{{To: h.path("/usr/bin/kubelet")}}})
			f.step("shaolin", resource.Image{Reference: wanted, Location: "example.org/image.tar", SHA256: resource.SHA256(image)})
			delta := f.everything(t)
			for i := range delta.Items {
				delta.Items[i].Change.Action = resource.Create
			}
			if _, err := e.Apply(t.Context(), delta); err != nil {
				t.Fatal(err)
			}
			if binary, tagged := h.read(t, h.path("/usr/bin/kubelet")), h.read(t, h.path("/tagged")); binary != "KUBELET" || tagged != archived+" "+wanted+"\n" {
				t.Errorf("the host has the binary %q and the tag %q", binary, tagged)
			}
			if fetched, _ := filepath.Glob(filepath.Join(cache, "sha256", "*")); len(fetched) > 0 {
				t.Errorf("the workstation fetched %q", fetched)
			}
		})
	}
}

func TestHostsDownloadRefusesMissingAndAlteredFiles(t *testing.T) {
	t.Parallel()
	for want, files := range map[string]map[string][]byte{"404": nil, "SHA-256 is": {"example.org/kubelet": []byte("altered")}} {
		f := newFleet(t, fleet.Options{}, "shaolin")
		binary := f.hosts["shaolin"].path("/usr/bin/kubelet")
		e, _ := downloading(t, f, files)
		f.step("shaolin", resource.Artifact{Name: "kubelet", Version: "1", Location: "example.org/kubelet", SHA256: resource.SHA256([]byte("KUBELET")), Members: []resource.Member{{To: binary}}})
		_, err := e.Apply(t.Context(), f.survey(t))
		_, beforeAnyChange := errors.AsType[*LocalError](err)
		if err == nil || !strings.Contains(err.Error(), want) || beforeAnyChange != (files == nil) {
			t.Errorf("got %v, want %q", err, want)
		}
		if _, err := os.Stat(binary); err == nil {
			t.Errorf("%s: the file was installed", want)
		}
	}
}
