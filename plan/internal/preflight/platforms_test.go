package preflight_test

import (
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/kinstall/kinstall/plan/internal/preflight"
)

// TestPlatformScripts runs the scripts in a directory that has the kernel's files of each platform.
func TestPlatformScripts(t *testing.T) {
	relative := strings.NewReplacer("cat /", "cat ", "-e /", "-e ", "-w /", "-w ", "in /", "in ")
	for _, c := range []struct{ name, setup, want string }{
		{"cgroup-controllers", "echo cpuset cpu io pids >sys/fs/cgroup/cgroup.controllers", "memory\n"},
		{"cgroup-controllers", "echo cpuset cpu io memory pids >sys/fs/cgroup/cgroup.controllers", ""},
		{"cgroup-controllers", "", ""}, // cgroup v1
		{"kernel-access", "", "/dev/kmsg is missing\n/proc/sys is read-only\n"},
		{"kernel-access", "touch dev/kmsg proc/sys/vm/overcommit_memory", ""},
		{"vmware", "mkdir -p sys/bus/pci/drivers/vmxnet3/0000:0b:00.0/net/ens192", "ens192\n"},
		{"vmware", "", ""},
	} {
		all := preflight.HostConditions()
		script := all[slices.IndexFunc(all, func(h preflight.HostCondition) bool { return h.Name == c.name })].Script
		sh := exec.Command("sh", "-c", "installed() { false; }; mkdir -p dev proc/sys/vm sys/fs/cgroup\n"+c.setup+"\n"+relative.Replace(script))
		sh.Dir = t.TempDir()
		if got, _ := sh.Output(); string(got) != c.want {
			t.Errorf("%s after %q: got %q, want %q", c.name, c.setup, got, c.want)
		}
	}
}
