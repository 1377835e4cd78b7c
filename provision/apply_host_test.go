package provision

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/fleet"
)

func TestSysctl(t *testing.T) {
	t.Parallel()
	for key, file := range map[string]string{
		"net.ipv4.ip_forward":              "net/ipv4/ip_forward",
		"net/ipv4/conf/eth0.100/rp_filter": "net/ipv4/conf/eth0.100/rp_filter",
		"net.ipv4.conf.eth0/100.rp_filter": "net/ipv4/conf/eth0.100/rp_filter",
	} {
		f := newFleet(t, fleet.Options{}, "shaolin")
		h := f.hosts["shaolin"]
		target := h.path("/proc/sys/" + file)
		if err := os.MkdirAll(target[:strings.LastIndex(target, "/")], 0o755); err != nil {
			t.Fatal(err)
		}
		f.step("shaolin", resource.Sysctl{Key: key, Value: "1"})
		f.mustApply(t, f.everything(t))
		if got := h.read(t, target); got != "1\n" {
			t.Errorf("%s: %q", key, got)
		}
	}
}

// A sysctl with AtLeast is only a minimum. If another program has set a higher value since the
// plan, apply keeps that value.
func TestSysctlAtLeast(t *testing.T) {
	t.Parallel()
	for found, want := range map[string]string{"128\n": "8192\n", "8192\n": "8192\n", "16384\n": "16384\n"} {
		f := newFleet(t, fleet.Options{}, "shaolin")
		h := f.hosts["shaolin"]
		f.step("shaolin", resource.Sysctl{Key: "fs.inotify.max_user_instances", Value: "8192", AtLeast: true})
		target := h.path("/proc/sys/fs/inotify/max_user_instances")
		if err := os.MkdirAll(filepath.Dir(target), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(target, []byte("128\n"), 0o644); err != nil {
			t.Fatal(err)
		}
		delta := f.everything(t)
		if err := os.WriteFile(target, []byte(found), 0o644); err != nil {
			t.Fatal(err)
		}
		f.mustApply(t, delta)
		if got := h.read(t, target); got != want {
			t.Errorf("found %q: left at %q, want %q", found, got, want)
		}
	}
}
