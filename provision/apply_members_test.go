package provision

import (
	"errors"
	"os"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/fleet"
)

// When an etcd member is removed, etcd is stopped and its data directory is renamed to keep it as a
// backup. That backup replaces an older backup.
func TestEtcdDataIsMovedAside(t *testing.T) {
	t.Parallel()
	f := newFleet(t, fleet.Options{}, "shaolin")
	h := f.hosts["shaolin"]
	h.program(t, "systemctl", systemctl)
	member := "/var/lib/it's etcd/member"
	for path, content := range map[string]string{
		"/run/units/etcd.service": "", member + "/wal": "of today", member + ".removed/wal": "of yesterday", member + ".removed/snap": "x",
	} {
		h.file(t, path, content)
	}
	data := resource.EtcdData{Directory: h.path(member), Unit: "etcd.service", Reason: resource.Reason{Cause: resource.Drift, Text: "x"}}
	step := f.step("shaolin", data)
	delta := f.survey(t)
	if diff := cmp.Diff(map[plan.StepID]resource.Action{step: resource.Update}, changes(delta)); diff != "" {
		t.Fatalf("(-want +got):\n%s", diff)
	}
	f.mustApply(t, delta)
	if got := h.read(t, h.path(member+".removed/wal")); got != "of today" {
		t.Errorf("moved aside: %q", got)
	}
	for _, gone := range []string{member, member + ".removed/snap"} {
		if _, err := os.Stat(h.path(gone)); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("%s is there: %v", gone, err)
		}
	}
	if diff := cmp.Diff([]string{"stop etcd.service"}, h.journal(t)); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
	f.reconnect(t, fleet.Options{})
	if found := changes(f.survey(t)); len(found) > 0 {
		t.Errorf("a second plan changes %v", found)
	}
}
