package resource

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan/fact"
)

// Node holds the settings that kinstall manages on a Kubernetes Node object: labels, taints, pod
// CIDRs and schedulability.
type Node struct {
	Name   string
	Labels map[string]string
	Taints []fact.Taint
	// PodCIDRs has one prefix for each address family. kinstall sets the prefixes only on a node
	// that has no pod CIDRs yet. If the list is empty, kinstall does not manage the node's pod
	// CIDRs.
	PodCIDRs []string
	// Annotations are added and updated, but never removed from the node.
	Annotations map[string]string
	Schedule    Schedule
}

func (n Node) ID() ID { return NewID(KindNode, n.Name) }

func (n Node) Queries() []fact.Query {
	return []fact.Query{{Kind: fact.KindNode, Name: n.Name, Pods: n.Schedule == Drained}}
}

func formatTaint(t fact.Taint) string {
	if t.Value == "" {
		return t.Key + ":" + t.Effect
	}
	return t.Key + "=" + t.Value + ":" + t.Effect
}

// pair returns "key=value", or "" if value is empty.
func pair(key, value string) string {
	if value == "" {
		return ""
	}
	return key + "=" + value
}

// SetsPodCIDRs reports whether the node's pod CIDRs need to be set. It returns an error if the node
// already has different pod CIDRs, because they are immutable
// (https://kubernetes.io/docs/reference/kubernetes-api/cluster-resources/node-v1/).
func (n Node) SetsPodCIDRs(found []string) (bool, error) {
	switch {
	case len(n.PodCIDRs) == 0 || slices.Equal(found, n.PodCIDRs):
		return false, nil
	case len(found) == 0:
		return true, nil
	}
	return false, fmt.Errorf("has the pod network %s, but the plan specifies %s; a node's pod network is immutable: restore the lock file, or set the host's pod_subnet to the node's. To change it, drain the node, delete the Node object and restart its kubelet; its pods and manually added labels are lost",
		strings.Join(found, ","), strings.Join(n.PodCIDRs, ","))
}

func (n Node) Diff(facts fact.Set) (Change, error) {
	found, err := facts.Node(n.Name)
	if errors.Is(err, fact.ErrNotObserved) {
		change := Change{Action: Deferred}
		change.because(Unknown, "the API server does not answer yet")
		n.describe(&change)
		return change, nil
	}
	if err != nil {
		return Change{}, err
	}
	change := Change{Action: NoOp}
	if !found.Exists {
		change.Action = Deferred
		change.because(Unknown, "the kubelet has not registered yet")
		n.describe(&change)
		return change, nil
	}
	n.differences(&change, found)
	n.schedules(&change, found)
	set, err := n.SetsPodCIDRs(found.PodCIDRs)
	if err != nil {
		return Change{}, fmt.Errorf("node %s %w", n.Name, err)
	}
	if set {
		change.Fields = append(change.Fields, Field{Name: "podCIDR", After: strings.Join(n.PodCIDRs, ",")})
		change.because(Intent, "pod network not set")
	}
	if len(change.Fields) > 0 {
		change.Action = Update
	} else if text := n.recordOf(found); text != "" {
		change.Action = Update
		change.because(Intent, text)
	}
	if trouble := found.Trouble(); trouble != "" {
		cause := Drift
		if _, seen := found.Annotations[ManagedLabelsAnnotation]; !seen {
			cause = Unknown // kinstall has never updated this node, so it has probably just registered
		}
		change.because(cause, trouble)
		change.Hint = fact.Hint(trouble)
		if change.Action == NoOp {
			change.Action = Verify
		}
	}
	return change, nil
}

// describe adds all of the node's desired settings to the Change, for display in a plan. It is used
// when the Node object can't be read yet, so that there is nothing to compare with.
func (n Node) describe(change *Change) {
	for _, key := range slices.Sorted(maps.Keys(n.Labels)) {
		change.Fields = append(change.Fields, Field{Name: "label", After: key + "=" + n.Labels[key]})
	}
	for _, t := range n.Taints {
		change.Fields = append(change.Fields, Field{Name: "taint", After: formatTaint(t)})
	}
	for _, key := range slices.Sorted(maps.Keys(n.Annotations)) {
		change.Fields = append(change.Fields, Field{Name: "annotation", After: pair(key, n.Annotations[key])})
	}
	if len(n.PodCIDRs) > 0 {
		change.Fields = append(change.Fields, Field{Name: "podCIDR", After: strings.Join(n.PodCIDRs, ",")})
	}
	if n.Schedule != Active {
		change.Fields = append(change.Fields, Field{Name: "unschedulable", After: "true"})
	}
}
