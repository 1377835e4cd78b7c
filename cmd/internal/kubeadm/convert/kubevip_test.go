package convert

import (
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

func TestKubeVIPCheck(t *testing.T) {
	const (
		manager = "1 2 8:1 /etc/kubernetes/controller-manager.conf /etc/kubernetes/controller-manager.conf ro\n"
		kubeVIP = "1 2 8:1 /etc/kubernetes/controller-manager.conf /etc/kubernetes/admin.conf rw\n"
	)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	host, port, _ := net.SplitHostPort(listener.Addr().String())
	check := func(mounts, want string) {
		t.Helper()
		file := filepath.Join(t.TempDir(), "mountinfo")
		if err := os.WriteFile(file, []byte(mounts), 0o600); err != nil {
			t.Fatal(err)
		}
		script := "sleep() { :; }\n" + strings.Replace(string(kubeVIPCheck), "/proc/[0-9]*/mountinfo", file, 1)
		out, err := exec.CommandContext(t.Context(), "sh", "-c", script, "sh", host, port).CombinedOutput()
		if (err == nil) != (want == "") || !strings.Contains(string(out), want) {
			t.Errorf("got %v, %q; want %q", err, out, want)
		}
	}
	check(manager+kubeVIP, "")
	check(manager, "does not keep running")
	_ = listener.Close()
	check(manager+kubeVIP, "does not answer")
}
