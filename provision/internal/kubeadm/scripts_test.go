package kubeadm

import (
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/fleet"
)

// host is a directory that stands for a host's root. kinstall has replaced the files "replaced" and
// "manifests/pod.yaml", and has created "new/added".
type host struct{ root string }

func newHost(t *testing.T) host {
	t.Helper()
	h := host{t.TempDir()}
	list := strings.ReplaceAll("file\t@/replaced\tkept\nfile\t@/manifests/pod.yaml\tkept\nfile\t@/new/added\tnone\ndirectory\t@/new\tnone\nfile\t/etc/kubernetes/none-such\tunknown\n", "@", h.root)
	for name, content := range map[string]string{
		"replaced": "kinstall", "manifests/pod.yaml": "kinstall", "new/added": "kinstall", "state/originals/list": list,
		"state/originals/files" + h.root + "/replaced":           "kubeadm",
		"state/originals/files" + h.root + "/manifests/pod.yaml": "    image: registry.example/pod:1\n",
	} {
		file := filepath.Join(h.root, name)
		if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(file, []byte(content), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	return h
}

// run runs a script with stubs for systemctl and ctr. The runtime has the given image.
func (h host) run(image, script string) (string, error) {
	stubs := "kinstall_token=0123456789abcdef\nsystemctl() { :; }\nctr() { echo " + image + "; }\n"
	out, err := exec.Command("sh", "-c", fleet.ScriptHeader+stubs+strings.ReplaceAll(script, "/var/lib/kinstall", h.root+"/state")).CombinedOutput()
	return string(out), err
}

// The method has checks the content of files. "" means that the file must not exist.
func (h host) has(t *testing.T, want map[string]string) {
	t.Helper()
	got := map[string]string{}
	for name := range want {
		content, _ := os.ReadFile(filepath.Join(h.root, name))
		got[name] = string(content)
	}
	if !maps.Equal(got, want) {
		t.Errorf("got the files %q, want %q", got, want)
	}
}

func TestReturnRestartsOnce(t *testing.T) {
	for _, kind := range []resource.Kind{resource.KindUnit, resource.KindStaticPod} {
		h := newHost(t)
		id := resource.NewID(kind, "containerd.service")
		if kind == resource.KindStaticPod {
			id = resource.NewID(kind, h.root+"/manifests/pod.yaml")
		}
		script := ReturnScript(id, []string{h.root + "/replaced", h.root + "/new/added"}, "")
		for _, want := range []string{Restarted + "\n", ""} {
			if out, err := h.run("registry.example/pod:1", script); err != nil || out != want {
				t.Errorf("%s: got %q, %v; want %q", id, out, err, want)
			}
		}
		h.has(t, map[string]string{"replaced": "kubeadm", "new/added": ""})
	}
}

func TestReturnNeedsTheImage(t *testing.T) {
	h := newHost(t)
	out, err := h.run("other", ReturnScript(resource.NewID(resource.KindStaticPod, h.root+"/manifests/pod.yaml"), []string{h.root + "/replaced"}, ""))
	if err == nil || !strings.Contains(out, "crictl pull registry.example/pod:1") {
		t.Errorf("got %q, %v", out, err)
	}
	h.has(t, map[string]string{"replaced": "kinstall", "manifests/pod.yaml": "kinstall"})
}

func TestUndo(t *testing.T) {
	h := newHost(t)
	if out, err := h.run("", StopUnits+Undo); err != nil {
		t.Fatal(out, err)
	}
	h.has(t, map[string]string{"replaced": "kubeadm"})
	if left, _ := os.ReadDir(h.root); len(left) != 2 {
		t.Errorf("the host has %v", left)
	}
}

func TestFinalize(t *testing.T) {
	h := newHost(t)
	if out, err := h.run("", FinalizeScript([]string{h.root + "/new/added"}, "/data")); err != nil {
		t.Fatal(out, err)
	}
	h.has(t, map[string]string{"new/added": ""})
	if list, _ := os.ReadFile(h.root + "/state/originals/list"); !strings.Contains(string(list), "/replaced\tkept\n") || !strings.Contains(string(list), "/none-such\tnone\n") {
		t.Errorf("the list of originals:\n%s", list)
	}
}
