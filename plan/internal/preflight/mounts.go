package preflight

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/component"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// mountedPaths checks the host paths of mount blocks. Like the kubelet, it follows symbolic links.
func mountedPaths() HostCondition {
	return HostCondition{
		Name:   "host-paths",
		State:  "the host path of a `mount` block is missing or has another type: the kubelet would not start the component",
		Remedy: "create the path, or correct the block; for a directory, you can set `create = true`",
		on:     component.OnControlPlane,
		Script: `while [ "$#" -ge 3 ]; do
	if [ -d "$3" ]; then found=directory; elif [ -f "$3" ]; then found=file; elif [ -S "$3" ]; then found=socket; elif [ -e "$3" ]; then found=other; else found=missing; fi
	[ "$found" = "$2" ] || echo "$1 $2 $3 $found"
	shift 3
done`,
		args: func(p *model.Index, _ inventory.Host) []string {
			var args []string
			for _, b := range component.ControlPlaneBlocks(p.Inventory) {
				for _, m := range b.Mounts {
					args = append(args, b.Name, m.Type, cmp.Or(m.HostPath, m.Path))
				}
			}
			return args
		},
		evaluate: judgeMountedPaths,
	}
}

// judgeMountedPaths reports host paths of `mount` blocks that are missing or have the wrong type.
// Each line of the script's output has the form "BLOCK EXPECTED-TYPE PATH FOUND-TYPE".
func judgeMountedPaths(p *model.Index, host inventory.Host, lines []string, _ fact.Host) []model.Problem {
	var problems []model.Problem
	for _, b := range component.ControlPlaneBlocks(p.Inventory) {
		for _, m := range b.Mounts {
			path := cmp.Or(m.HostPath, m.Path)
			prefix := b.Name + " " + m.Type + " " + path + " "
			switch i := slices.IndexFunc(lines, func(line string) bool { return strings.HasPrefix(line, prefix) }); {
			case i < 0:
			case lines[i] != prefix+"missing":
				problems = append(problems, model.Problem{Code: "mount-wrong-type", Host: host.Name, Summary: fmt.Sprintf("%s, which the %s block mounts, is not a %s", path, b.Name, m.Type),
					Hint: "correct `type` or the path in the mount block"})
			case !m.Create && !createdBeforePods(p, host, m.Type, path):
				problems = append(problems, model.Problem{Code: "mount-missing", Host: host.Name, Summary: fmt.Sprintf("the %s %s, which the %s block mounts, does not exist", m.Type, path, b.Name),
					Hint: "create it on the host. If a service creates it later, mount its directory with `create = true`"})
			}
		}
	}
	return problems
}

// createdBeforePods reports whether the plan creates a missing path early enough for a
// control-plane pod to mount it. The kubelet retries the mount until the path exists. A `step`
// block with an `after` attribute does not count, because the phase that it waits for may need the
// pod.
func createdBeforePods(p *model.Index, host inventory.Host, kind, path string) bool {
	want, creatable := map[string]fact.OriginalKind{inventory.MountDirectory: fact.OriginalDirectory, inventory.MountFile: fact.OriginalFile}[kind]
	for _, s := range p.ByHost[host.Name] {
		if s.User != nil && s.User.After != "" {
			continue
		}
		for _, o := range model.Originals(&model.Item{Step: &model.Step{Resource: s.Resource}, Change: &resource.Change{}}, fact.Set{}) {
			if creatable && o.Kind == want && o.Name == path {
				return true
			}
		}
	}
	return false
}
