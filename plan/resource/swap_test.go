package resource_test

import (
	"slices"
	"testing"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
)

// The plan lists the systemd units that turn swap on. It omits the .swap units if the drop-in that
// blocks them already exists.
func TestSwapUnits(t *testing.T) {
	for _, tt := range []struct {
		name   string
		held   bool
		action resource.Action
		fields []string
	}{
		{"a bare machine", false, resource.Update, []string{"dev-zram0.swap", "var-swapfile.swap", "zramswap.service"}},
		{"the drop-in is there", true, resource.Update, []string{"zramswap.service"}},
	} {
		facts := fact.NewSet(fact.Host{SwapUnits: []string{"dev-zram0.swap", "var-swapfile.swap", "zramswap.service"}})
		facts.Put(file("/etc/fstab"), found("", 0o644))
		facts.Put(file(resource.SwapDropIn), fact.File{Exists: tt.held, Type: "file"})
		change, err := resource.SwapOff{}.Diff(facts)
		var fields []string
		for _, f := range change.Fields {
			fields = append(fields, f.Name)
		}
		if err != nil || change.Action != tt.action || !slices.Equal(fields, tt.fields) || !slices.Equal(change.Removes, []string{"zramswap.service"}) {
			t.Errorf("%s: %+v, %v", tt.name, change, err)
		}
	}
}
