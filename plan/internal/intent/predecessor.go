package intent

import (
	"path"
	"regexp"

	"github.com/kinstall/kinstall/plan/internal/apply"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/resource"
)

// contentHash matches the suffix that kustomize, or a cut of a hex digest, adds to a name.
var contentHash = regexp.MustCompile(`-([2456789bcdfghkmt]{10}|[0-9a-f]{5,64})$`)

// Predecessor is a deleted object that a new one replaces.
type Predecessor struct{ Name, YAML string }

// predecessors pairs each new object with the deleted one whose name differs only in a hash.
func predecessors(d *apply.Delta) map[model.StepID]Predecessor {
	deleted, pairs := map[string]Predecessor{}, map[model.StepID]Predecessor{}
	for _, action := range []resource.Action{resource.Delete, resource.Create} {
		for _, item := range d.Items {
			if item.Step.Host != model.Cluster || item.Change.Action != action || item.Step.Resource.ID().Kind() != resource.KindObject {
				continue
			}
			name := item.Step.Resource.ID().Name()
			stem := contentHash.ReplaceAllString(name, "")
			if live, _ := d.Observed.Cluster.LiveObject(name); action == resource.Delete {
				deleted[stem] = Predecessor{path.Base(name), live.YAML}
			} else if deleted[stem].YAML != "" {
				pairs[item.Step.ID()] = deleted[stem]
			}
		}
	}
	return pairs
}
