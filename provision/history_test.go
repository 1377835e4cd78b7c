package provision

import (
	"io"
	"strings"
	"testing"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/fleet"
)

// withSettings copies the settings of an example inventory into the fleet's plan, so that the
// history of applies has settings to record.
func (f *testFleet) withSettings(t *testing.T, zone string) {
	t.Helper()
	inv, _, diags := inventory.Load("../inventories/lab.hcl", inventory.Options{HomeDir: "/home/user"})
	if diags.HasErrors() {
		t.Fatal(diags)
	}
	inv.Hosts[0].Labels["zone"] = zone
	digests := map[string]string{}
	for _, r := range plan.Releases(inv) {
		digests[r.Location] = resource.SHA256([]byte(r.Location))
	}
	f.goal = func(p *plan.Plan) *plan.Plan {
		compiled, diags := plan.Compile(inv, plan.ProposeLock(inv, inventory.Lock{}, digests), nil, &rehearsedAuthorities{}, nil)
		if diags.HasErrors() {
			t.Fatal(diags)
		}
		compiled.Inventory, compiled.Steps, compiled.Addresses = p.Inventory, p.Steps, nil
		return compiled
	}
}

func TestAppliesAreRecordedOnHosts(t *testing.T) {
	t.Parallel()
	f := newFleet(t, fleet.Options{}, "shaolin")
	h := f.hosts["shaolin"]
	var warnings []string
	survey := func(zone string) *plan.Delta {
		f.reconnect(t, fleet.Options{Log: func(line string) { warnings = append(warnings, line) }})
		f.withSettings(t, zone)
		f.steps = nil
		f.step("shaolin", resource.File{Path: h.path("/etc/zone"), Content: zone + "\n", Ownership: byRoot(0o644)})
		return f.survey(t)
	}
	failOn := func(text string) {
		h.answer = func(script string, _, _ io.Writer) (int, bool) {
			return 1, strings.Contains(script, text) && strings.Contains(script, "temporary ")
		}
	}

	f.mustApply(t, survey("north"))
	if name := h.stateFile(t).Host; name != "shaolin" {
		t.Errorf("the state names the host %q", name)
	}
	delta := survey("north")
	before := len(h.ran())
	f.mustApply(t, delta)
	if last := delta.History().Last; last == nil || last.By != fleet.User() || last.Partial || len(h.ran()) != before {
		t.Errorf("the last apply is %+v; one without changes ran %d scripts", last, len(h.ran())-before)
	}

	delta = survey("south")
	failOn("/etc/zone")
	if _, err := f.executor().Apply(t.Context(), delta); err == nil {
		t.Fatal("the apply did not fail")
	}
	h.answer = nil
	if history := survey("north").History(); !history.Last.Partial {
		t.Errorf("the failed apply is recorded as %+v", history.Last)
	}

	f.mustApply(t, survey("south"))
	delta = survey("north")
	if undone := delta.History().Undone; len(undone) != 1 || undone[0].Setting != `host "shaolin".labels.zone` {
		t.Errorf("the outdated inventory undoes %+v", undone)
	}

	failOn(fact.HistoryPath)
	f.mustApply(t, delta)
	if len(warnings) != 2 || !strings.Contains(warnings[0], "not recorded") {
		t.Errorf("warnings: %q", warnings)
	}
}
