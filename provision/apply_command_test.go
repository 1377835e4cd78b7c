package provision

import (
	"os"
	"strings"
	"testing"

	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/fleet"
)

func TestCommands(t *testing.T) {
	t.Parallel()
	f := newFleet(t, fleet.Options{}, "shaolin")
	h := f.hosts["shaolin"]
	log := t.TempDir() + "/log"
	apply := func(script, unless string) error {
		t.Helper()
		f.steps = nil
		f.step("shaolin", resource.Command{Name: "one", Script: script, Unless: unless})
		_, err := f.withReleases(&localReleases{}).Apply(t.Context(), f.survey(t))
		if left := f.survey(t).Summary().Changes(); (err == nil) != (left == 0) {
			t.Errorf("%s: %d changes are left after %v", script, left, err)
		}
		return err
	}
	for _, c := range []struct{ script, unless, want string }{
		{`echo "it's" >>` + log, "", "it's\n"},
		{`echo "it's" >>` + log, "", "it's\n"},
		{"echo changed >>" + log, "", "it's\nchanged\n"},
		{"echo never >>" + log, "grep changed " + log, "it's\nchanged\n"},
		{"echo needed >" + log, "grep needed " + log, "needed\n"},
	} {
		if err := apply(c.script, c.unless); err != nil || h.read(t, log) != c.want {
			t.Errorf("%s: %v, %q", c.script, err, h.read(t, log))
		}
	}
	if info, err := os.Stat(log); err != nil || info.Mode().Perm() != 0o644 {
		t.Errorf("it ran with another umask than a shell's: %v, %v", info, err)
	}
	if err := apply("echo no disk\nfalse\ntrue", ""); err == nil || !strings.Contains(err.Error(), "no disk") {
		t.Errorf("a line that fails: %v", err)
	}
	if err := apply("true", "test -e /no/such/file"); err == nil || !strings.Contains(err.Error(), "its condition still fails: test -e /no/such/file") {
		t.Errorf("a command without effect: %v", err)
	}
}
