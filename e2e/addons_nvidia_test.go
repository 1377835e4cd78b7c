package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/kinstall/kinstall/e2e/components"
)

// TestAddonsNvidia runs the real nvidia-ctk on a node, which needs no GPU for that. kinstall must
// neither undo the result nor restart containerd.
func TestAddonsNvidia(t *testing.T) {
	partOf(t, "addons")
	inMirror(t, (*components.Builder).BuildNvidiaCTK)
	w := newWorld(t, "e2e-nvidia", kubernetes("single")...)
	const (
		host      = "taishan"
		config    = "/etc/containerd/config.toml"
		dropIn    = "/etc/containerd/conf.d/99-nvidia.toml"
		configure = "/root/nvidia-ctk runtime configure --runtime=containerd"
		restart   = "systemctl restart containerd"
	)
	w.upload(t, host, "/root/nvidia-ctk", must(os.ReadFile(filepath.Join(w.mirror.Dir, components.NvidiaCTK))))
	w.ssh(t, host, "chmod +x /root/nvidia-ctk")
	w.apply(t)

	reads := func(text string) bool {
		return strings.Contains(w.ssh(t, host, "/usr/local/bin/containerd --config "+config+" config dump"), text)
	}
	leftAlone := func(when string) {
		t.Helper()
		const state = "systemctl show --property=InvocationID containerd; sha256sum " + config + " " + dropIn
		before := w.ssh(t, host, state)
		w.settles(t, 30*time.Second, when)
		w.apply(t)
		if after := w.ssh(t, host, state); after != before {
			t.Errorf("%s, an apply changed\n%s\nto\n%s", when, before, after)
		}
	}

	const setting = "max_container_log_line_size = 12345"
	w.upload(t, host, "/etc/containerd/conf.d/10-logs.toml", []byte("version = 3\n[plugins.'io.containerd.cri.v1.runtime']\n"+setting+"\n"))
	if !reads(setting) {
		t.Error("a new cluster's containerd does not read conf.d")
	}

	w.ssh(t, host, configure)
	leftAlone("after nvidia-ctk")
	w.ssh(t, host, configure+" && "+restart)
	leftAlone("after nvidia-ctk and a restart")
	if !reads("nvidia-container-runtime") {
		t.Error("containerd does not have NVIDIA's runtime")
	}

	w.ssh(t, host, "sed -i '1i oom_score = 1' "+config)
	if r := w.run(t, "plan", "-detailed-exitcode", w.inventory); r.code != 2 || !strings.Contains(r.stdout, "changed on the host") {
		t.Errorf("a changed setting is no drift: %s", r)
	}
	w.apply(t)
	w.unchanged(t)
	if reads("oom_score = 1") || !reads("nvidia-container-runtime") {
		t.Errorf("after the repair:\n%s", w.ssh(t, host, "cat "+config))
	}

	w.ssh(t, host, "sed -i '/^imports/d' "+config)
	if r := w.run(t, "apply", "-yes", w.inventory); r.code != 1 || !strings.Contains(r.stdout+r.stderr, dropIn) || reads("nvidia-container-runtime") {
		t.Errorf("an apply may activate unused drop-ins: %s", r)
	}
}
