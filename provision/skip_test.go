package provision

import (
	"os"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/fleet"
)

// When an unreachable host is skipped, the other hosts are still changed. This includes their steps
// that would normally wait for the skipped host.
func TestSkipUnreachable(t *testing.T) {
	t.Parallel()
	f := newUnlockedFleet(t, fleet.Options{}, "shaolin", "wudang", "emei", "huashan")
	f.roles(map[string]string{"shaolin": inventory.RoleMaster, "wudang": inventory.RoleMaster, "emei": inventory.RoleMaster, "huashan": inventory.RoleWorker})
	made, away := f.directory("shaolin"), f.directory("huashan")
	waiting := resource.Directory{Path: f.hosts["wudang"].path("/etc/waiting"), Ownership: byRoot(0o755)}
	f.step("wudang", waiting, f.steps[1].ID())
	f.hosts["huashan"].Close()
	release, err := f.Lock(t.Context(), []string{"shaolin", "wudang", "emei", "huashan"}, "test")
	if err != nil {
		t.Fatal(err)
	}
	defer release()

	p := f.plan().SkipUnreachable()
	observed, err := f.Observe(t.Context(), p)
	if err != nil {
		t.Fatal(err)
	}
	delta := p.Diff(observed)
	delta.Problems = nil // ignore preflight problems of the test machine
	if diff := cmp.Diff([]string{"huashan"}, delta.Skipped()); diff != "" {
		t.Fatalf("left for later (-want +got):\n%s", diff)
	}
	report, err := f.executor().Apply(t.Context(), delta)
	if err != nil {
		t.Fatal(err)
	}
	want := map[plan.StepID]EventKind{f.steps[0].ID(): Finished, f.steps[2].ID(): Finished}
	if diff := cmp.Diff(want, outcomes(report)); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
	for _, path := range []string{made, waiting.Path} {
		if _, err := os.Stat(path); err != nil {
			t.Error(err)
		}
	}
	absent(t, away)
}
