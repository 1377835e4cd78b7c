package resource

import (
	"maps"
	"slices"
	"sort"
	"strings"

	"github.com/kinstall/kinstall/plan/fact"
)

// These node annotations list the labels, taints and annotations that kinstall last set on the
// node. kinstall uses the lists to distinguish changes in the inventory from changes on the
// cluster, and to remove only the labels and taints that it set itself. One patch updates both the
// node's settings and the lists, so the lists are correct whoever ran the last apply, and from
// whichever machine.
//
// Each list is sorted and comma-separated. Its elements are KEY=VALUE for labels and
// KEY=VALUE:EFFECT for taints. For annotations they are KEY=DIGEST, because an annotation's value
// may contain any character. Older versions of kinstall listed only the keys.
const (
	ManagedLabelsAnnotation      = "kinstall.io/managed-labels"
	ManagedTaintsAnnotation      = "kinstall.io/managed-taints"
	ManagedAnnotationsAnnotation = "kinstall.io/managed-annotations"
)

// Managed returns the kinstall.io/managed-* annotations for the node. They list the labels, taints
// and annotations that kinstall sets.
func (n Node) Managed() map[string]string {
	taints, annotations := []string{}, map[string]string{}
	for _, t := range n.Taints {
		taints = append(taints, t.Key+"="+t.Value+":"+t.Effect)
	}
	for key, value := range n.Annotations {
		annotations[key] = annotationDigest(value)
	}
	managed := map[string]string{
		ManagedLabelsAnnotation: joinPairs(n.Labels),
		ManagedTaintsAnnotation: strings.Join(sorted(taints), ","),
	}
	if len(annotations) > 0 {
		managed[ManagedAnnotationsAnnotation] = joinPairs(annotations)
	}
	return managed
}

func joinPairs(pairs map[string]string) string {
	var list []string
	for _, key := range slices.Sorted(maps.Keys(pairs)) {
		list = append(list, key+"="+pairs[key])
	}
	return strings.Join(list, ",")
}

// annotationDigest returns a short digest, long enough to detect a changed value.
func annotationDigest(value string) string { return SHA256([]byte(value))[:16] }

// The type setting is the value that kinstall last set for a label, taint or annotation. If an
// older version recorded only the key, the value is unknown and setting.known is false.
type setting struct {
	value string
	known bool
}

// The type settings is a parsed managed-* annotation. It is indexed by key, or by KEY:EFFECT for
// taints.
type settings map[string]setting

func readSettings(annotation string) settings {
	found := settings{}
	for _, entry := range strings.FieldsFunc(annotation, func(c rune) bool { return c == ',' }) {
		effect := ""
		if i := strings.LastIndexByte(entry, ':'); i >= 0 {
			entry, effect = entry[:i], entry[i:]
		}
		key, value, known := strings.Cut(entry, "=")
		found[key+effect] = setting{value, known}
	}
	return found
}

// The method cause explains why a node's label, taint or annotation differs from the desired value:
// the inventory changed, the cluster changed, or both. The last argument is false if the node does
// not have the key at all.
func (s settings) cause(name, wanted, found string, there bool) (Cause, string) {
	last, managed := s[name]
	switch {
	case !managed && !there:
		return Intent, "missing"
	case !managed:
		return Missing, "exists, but was not set by kinstall"
	case last.known && last.value != wanted && !there:
		return Drift, "changed in the inventory and removed on the cluster"
	case !there:
		return Drift, "removed on the cluster"
	case !last.known:
		return Unknown, "differs; the value that kinstall last set is not recorded"
	case last.value == wanted:
		return Drift, "changed on the cluster"
	case last.value == found:
		return Intent, "changed in the inventory"
	}
	return Drift, "changed in the inventory and on the cluster"
}

// Stale returns the label keys and taints (KEY:EFFECT) that kinstall set on the node and that are
// no longer desired. Both lists are sorted.
func (n Node) Stale(found fact.Node) (labels, taints []string) {
	for key := range readSettings(found.Annotations[ManagedLabelsAnnotation]) {
		_, wanted := n.Labels[key]
		if _, there := found.Labels[key]; there && !wanted {
			labels = append(labels, key)
		}
	}
	if _, wanted := n.Labels[ExcludedLabel]; !wanted && found.Annotations[ExcludedAnnotation] != "" {
		labels = append(labels, ExcludedLabel)
	}
	is := func(name string) func(fact.Taint) bool {
		return func(t fact.Taint) bool { return t.Key+":"+t.Effect == name }
	}
	for name := range readSettings(found.Annotations[ManagedTaintsAnnotation]) {
		if slices.ContainsFunc(found.Taints, is(name)) && !slices.ContainsFunc(n.Taints, is(name)) {
			taints = append(taints, name)
		}
	}
	if name := PendingTaint + ":PreferNoSchedule"; slices.ContainsFunc(found.Taints, is(name)) { // left by a run that was killed
		taints = append(taints, name)
	}
	sort.Strings(labels)
	sort.Strings(taints)
	return labels, taints
}

// The method differences compares the labels, taints and annotations of an existing node with the
// desired ones, and records each difference in the given Change.
func (n Node) differences(change *Change, found fact.Node) {
	last := readSettings(found.Annotations[ManagedLabelsAnnotation])
	for _, key := range slices.Sorted(maps.Keys(n.Labels)) {
		value, there := found.Labels[key]
		if there && value == n.Labels[key] {
			continue
		}
		before := ""
		if there {
			before = key + "=" + value
		}
		change.Fields = append(change.Fields, Field{Name: "label", Before: before, After: key + "=" + n.Labels[key]})
		cause, text := last.cause(key, n.Labels[key], value, there)
		change.because(cause, "label "+key+" "+text)
	}
	last = readSettings(found.Annotations[ManagedTaintsAnnotation])
	for _, want := range n.Taints {
		i := slices.IndexFunc(found.Taints, func(t fact.Taint) bool { return t.Key == want.Key && t.Effect == want.Effect })
		there, value, before := i >= 0, "", ""
		if there {
			value, before = found.Taints[i].Value, formatTaint(found.Taints[i])
		}
		if there && value == want.Value {
			continue
		}
		change.Fields = append(change.Fields, Field{Name: "taint", Before: before, After: formatTaint(want)})
		cause, text := last.cause(want.Key+":"+want.Effect, want.Value, value, there)
		change.because(cause, "taint "+formatTaint(want)+" "+text)
	}
	labels, taints := n.Stale(found)
	for _, key := range labels {
		change.Fields = append(change.Fields, Field{Name: "label", Before: key + "=" + found.Labels[key]})
		if key == ExcludedLabel && found.Annotations[ExcludedAnnotation] != "" {
			change.because(Drift, "an interrupted run has excluded it from external load balancers")
		} else {
			change.because(Intent, "label "+key+" left the inventory")
		}
	}
	for _, name := range taints {
		change.Fields = append(change.Fields, Field{Name: "taint", Before: name})
		change.because(Intent, "taint "+name+" left the inventory")
	}
	last = readSettings(found.Annotations[ManagedAnnotationsAnnotation])
	for _, key := range slices.Sorted(maps.Keys(n.Annotations)) {
		value, there := found.Annotations[key]
		if value == n.Annotations[key] {
			continue
		}
		change.Fields = append(change.Fields, Field{Name: "annotation", Before: pair(key, value), After: pair(key, n.Annotations[key])})
		cause, text := last.cause(key, annotationDigest(n.Annotations[key]), annotationDigest(value), there)
		change.because(cause, "annotation "+key+" "+text)
	}
}

// recordOf returns the reason to update the node's managed-* annotations, or "" if they are
// current.
func (n Node) recordOf(found fact.Node) string {
	text := ""
	for _, key := range slices.Sorted(maps.Keys(n.Managed())) {
		switch value, there := found.Annotations[key]; {
		case !there && key != ManagedAnnotationsAnnotation:
			return "not yet marked as managed by kinstall"
		case value != n.Managed()[key]:
			text = "kinstall's record of its labels, taints and annotations is out of date"
		}
	}
	return text
}
