package health

import (
	_ "embed"
	"fmt"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/component"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// Names of the node health queries.
const (
	LayersQuery       = "image-layers"
	PodViewToolsQuery = "pod-view-tools"
)

// missingLayersScript detects deleted image layers. Each containerd snapshot should have one
// directory. If directories are missing, the script prints their number and their parent directory.
// It prints "unknown" if containerd does not answer. It counts up to three times, because a
// container that starts or stops during a count can cause a false difference.
//
//go:embed missing_layers.sh
var missingLayersScript string

// missingToolsScript prints the names of the required commands that a host lacks. The shell
// function pod_view needs these commands to test the network from inside a pod.
const missingToolsScript = `installed || exit
for tool in bash nsenter; do has "$tool" || echo "$tool"; done
`

// NodeQueries returns the health queries that run on a node, because the Kubernetes API does
// not have their answers.
func NodeQueries(inv *inventory.Inventory, h inventory.Host) []fact.Query {
	if !h.IsNode() {
		return nil
	}
	queries := []fact.Query{{Kind: fact.KindCondition, Name: PodViewToolsQuery, Script: missingToolsScript}, hungDaemonsQuery(inv)}
	if component.OnEtcdProxy(inv, h) {
		queries = append(queries, OldProxiesQuery, UnreadyProxyQuery, LoadedProxyQuery)
	}
	if component.RuntimeOf(inv).ChecksLayers {
		queries = append(queries, fact.Query{Kind: fact.KindCondition, Name: LayersQuery, Script: missingLayersScript})
	}
	return append(queries, UpstreamQueries(inv, OldUpstreamsQuery)...)
}

// nodes adds a health finding for each node that can't start new pods.
func (j *judge) nodes() {
	inv := j.Plan.Inventory
	for _, host := range j.Plan.HostNames {
		facts := j.Observed.Facts(host)
		if tools, _ := facts.Condition(PodViewToolsQuery); len(tools) > 0 {
			j.unknown("pod-network-unknown", host, "the pod network", "the host has no "+model.Enumerate(tools), "install the packages bash and util-linux")
		}
		if lines, _ := facts.Condition(LayersQuery); len(lines) > 0 {
			j.missingLayers(host, lines[0])
		}
	}
	if len(j.found.Sandboxes) == 0 {
		return
	}
	unusable, runtime := Failures(j.Plan, j.Observed), component.RuntimeOf(inv)
	for _, s := range j.found.Sandboxes {
		step := model.NewStepID(model.Cluster, resource.Node{Name: s.Node}.ID())
		node, err := j.Observed.Cluster.Node(s.Node)
		switch {
		case err != nil || !node.Ready: // skip a node that is not in the inventory, or that is already reported as NotReady
		case s.Age > min(j.unitUptime(s.Node, layout.KubeletUnit), j.unitUptime(s.Node, runtime.CRIUnit)): // the failure predates a restart or reboot
		case slices.ContainsFunc(unusable, func(u Unusable) bool { return u.Step == step }):
		case slices.Contains(RepairedHosts(j.Health, resource.LayersRepair), s.Node):
		default:
			hint := fmt.Sprintf("`journalctl -u kubelet -u %s` on the node shows more", runtime.CRIUnit)
			// A missing file is usually a symptom and not the cause. For example, the runtime's log
			// is missing if runc failed early.
			if cause := fact.Hint(s.Message); cause != "" && !strings.HasSuffix(cause, " is missing") {
				hint = cause + ". " + hint
			}
			j.report("sandbox-fails", s.Node, fmt.Sprintf("new pods can't start: the sandbox of pod %s/%s fails: %s", s.Namespace, s.Pod, s.Message),
				fmt.Sprintf("%s. `kubectl cordon %s` sends new pods to other nodes until it is fixed", hint, s.Node))
		}
	}
}

// missingLayers reports the deleted image layers that missingLayersScript found on a host, and
// plans their repair. The repair is added to the step that imports the sandbox image, because a
// successful import proves that containerd can unpack layers again.
func (j *judge) missingLayers(host, line string) {
	count, directory, known := strings.Cut(line, " ")
	if !known {
		if unit, err := j.Observed.Facts(host).Unit(layout.ContainerdUnit); err == nil && unit.Running() {
			j.unknown("image-layers-unknown", host, "the image layers", "containerd does not answer", "`journalctl -u containerd` on the node shows why")
		}
		return
	}
	summary := fmt.Sprintf("new pods can't start: image layers were deleted from %s (%s missing)", directory, count)
	item := j.item(model.NewStepID(host, resource.Image{Reference: j.Plan.Inventory.Runtime.SandboxImage}.ID()))
	if item == nil || item.Change.Action == resource.Deferred || !j.mayRestart {
		j.report("image-layers-missing", host, summary, "see docs/guides/status.md#deleted-image-layers")
		return
	}
	item.Change.AddRepair(resource.LayersRepair)
	j.reportRepair("image-layers-missing", host, summary, item, "makes containerd unpack them again. It stops no container; to replace the running ones, which have lost files, `kubectl drain "+host+"` afterwards")
	if gate := j.item(model.NewStepID(model.Cluster, component.UsableGate)); gate != nil {
		gate.Step.After = model.SortedIDs(append([]model.StepID{item.Step.ID()}, gate.Step.After...))
	}
}
