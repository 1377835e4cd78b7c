package plan

import (
	"io/fs"
	"slices"
	"strings"
	"testing"

	"github.com/kinstall/kinstall/plan/inventory"
)

// Update exports the -update flag to the tests of package plan_test.
var Update = update

// SimulateChange installs one inventory on simulated hosts and returns the plan for another.
// It is exported for package plan_test, which can import package render without a cycle.
func SimulateChange(t *testing.T, installed, edited string) *Delta {
	t.Helper()
	ca := modelCA()
	compile := func(text string) *Plan {
		inv, _, diags := inventory.Load("/inventories/inventory.hcl", inventory.Options{HomeDir: "/home/user", ReadFile: func(path string) ([]byte, error) {
			if strings.HasSuffix(path, ".lock.hcl") {
				return nil, fs.ErrNotExist
			}
			return []byte(text), nil
		}})
		if diags.HasErrors() {
			t.Fatal(diags)
		}
		return compileWith(t, inv, ca)
	}
	w, before, after := newWorld(t, ca), compile(installed), compile(edited)
	run := newSimRun(nil, w, before.Diff(w.observe(before)))
	run.sorted = true
	if run.execute(); len(run.failed) > 0 {
		t.Fatalf("installation: %v", run.failed)
	}
	delta := after.Diff(w.observe(after))
	// Drop the steps that run on the workstation. The simulation stores no files there, so these
	// steps would appear in every plan.
	delta.Items = slices.DeleteFunc(delta.Items, func(item Item) bool { return item.Step.Host == Operator })
	return delta
}
