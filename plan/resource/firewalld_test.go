package resource_test

import (
	"testing"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
)

// Diff compares the observed firewalld state with the desired zone. It ignores a source address
// that already belongs to one of the user's zones.
func TestFirewalldZoneDiff(t *testing.T) {
	z := resource.FirewalldZone{Sources: []string{"10.0.0.1", "10.0.0.2"}}
	says := func(lines ...string) map[fact.Key]any {
		return map[fact.Key]any{{Kind: fact.KindCondition, Name: "firewalld"}: lines}
	}
	run(t, []diffCase{
		{name: "no firewalld", r: z, answers: says(), want: resource.NoOp},
		{name: "missing", r: z, answers: says("running"), want: resource.Create},
		{name: "as wanted", r: z, answers: says("running", "loaded", "source 10.0.0.1", "source 10.0.0.2"), want: resource.NoOp},
		{name: "not read", r: z, answers: says("running", "source 10.0.0.1", "source 10.0.0.2"), want: resource.Update,
			reasons: because(resource.Drift, "firewalld has not loaded it")},
		{name: "all of it in the user's own zones, and empty", r: z, answers: says("running", "loaded", "taken 10.0.0.1", "taken 10.0.0.2"), want: resource.NoOp},
	})
}
