package resource

import (
	"fmt"

	"github.com/kinstall/kinstall/internal/english"
	"github.com/kinstall/kinstall/plan/fact"
)

// Schedule specifies whether pods may run on a node.
type Schedule string

// The schedules.
const (
	Active   Schedule = ""         // schedulable
	Cordoned Schedule = "cordoned" // no new pods are scheduled
	Drained  Schedule = "drained"  // cordoned, and existing pods are evicted
)

// CordonAnnotation marks a node that kinstall cordoned, and its value is the reason. kinstall
// uncordons only nodes that have this annotation. One patch both cordons the node and sets the
// annotation, so an interrupted apply can't leave a cordoned node unmarked.
const CordonAnnotation = "kinstall.io/cordoned"

// The values of CordonAnnotation.
const (
	CordonForState     = "state"            // the host's state attribute requires it
	CordonForTurn      = fact.CordonForTurn // a rolling update is in progress; uncordoned afterward
	CordonForDeparture = "departure"        // the host is being removed
)

// PendingTaint is the key of a PreferNoSchedule taint on the nodes that a run has yet to drain.
// Evicted pods then prefer the nodes that are done, and don't move again.
const PendingTaint = "kinstall.io/awaits-drain"

// ExcludedLabel tells external load balancers not to use a node. kinstall sets it before the host goes
// down, together with ExcludedAnnotation, and removes it only from a node with that annotation.
const (
	ExcludedLabel      = "node.kubernetes.io/exclude-from-external-load-balancers"
	ExcludedAnnotation = "kinstall.io/excluded"
)

// cordonReasons describes each value of CordonAnnotation for display.
var cordonReasons = map[string]string{
	CordonForState:     "for its `state` in the inventory",
	CordonForTurn:      "for a change of its host that did not complete",
	CordonForDeparture: "because its host was being removed",
}

// maxPodsShown is the maximum number of evicted pods that a plan lists.
const maxPodsShown = 20

// The method schedules adds a cordon, uncordon or drain to the Change, if the node needs one to
// match n.Schedule. It never uncordons a node that someone else cordoned.
func (n Node) schedules(change *Change, found fact.Node) {
	mark := func(value string) string { return pair(CordonAnnotation, value) }
	switch was := found.Annotations[CordonAnnotation]; {
	case n.Schedule == Active && found.Cordon != "":
		change.Fields = append(change.Fields, Field{Name: "unschedulable", Before: "true"})
		change.because(Intent, "uncordon: kinstall cordoned it "+cordonReasons[found.Cordon])
	case n.Schedule != Active && !found.Unschedulable:
		change.Fields = append(change.Fields, Field{Name: "unschedulable", After: "true"})
		if was == "" {
			change.because(Intent, "cordon: "+string(n.Schedule)+" in the inventory")
		} else {
			change.because(Drift, "cordon: it was uncordoned on the cluster")
		}
	case n.Schedule != Active && found.Cordon != "" && found.Cordon != CordonForState:
		change.Fields = append(change.Fields, Field{Name: "annotation", Before: mark(was), After: mark(CordonForState)})
		change.because(Intent, "stays cordoned: "+string(n.Schedule)+" in the inventory")
	case was != "" && found.Cordon == "":
		change.Fields = append(change.Fields, Field{Name: "annotation", Before: mark(was)})
		change.because(Drift, "kinstall cordoned the node, but it was uncordoned on the cluster")
	}
	if n.Schedule == Drained && !found.Drained() {
		change.evict(found.Pods)
	}
}

// evict adds the pods that a drain would evict to the Change, for display in a plan.
func (c *Change) evict(pods []fact.NodePod) {
	if len(pods) == 0 {
		return
	}
	data := 0
	for i, pod := range pods {
		if pod.EmptyDir {
			data++
		}
		if i < maxPodsShown {
			c.Fields = append(c.Fields, Field{Name: "pod", Before: pod.String()})
		}
	}
	if more := len(pods) - maxPodsShown; more > 0 {
		c.Fields = append(c.Fields, Field{Name: "pod", Before: fmt.Sprintf("and %d more", more)})
	}
	text := "drain: " + english.Count(len(pods), "pod") + " would be evicted"
	if data > 0 {
		text += fmt.Sprintf(", %d with data in an emptyDir volume, which is lost", data)
	}
	c.because(Intent, text)
}
