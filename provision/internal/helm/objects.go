package helm

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"maps"
	"slices"
	"strings"

	release "helm.sh/helm/v4/pkg/release/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	utilyaml "k8s.io/apimachinery/pkg/util/yaml"
	"sigs.k8s.io/yaml"

	"github.com/kinstall/kinstall/plan/fact"
)

// Object is a Kubernetes object that belongs to a Helm release.
type Object struct {
	*unstructured.Unstructured
	// Second holds the same object from a second rendering of the chart. Values that
	// differ between the two renderings are generated values, such as random passwords. Second is
	// nil if the renderings are equal.
	Second *unstructured.Unstructured
}

// Stable returns the object in a form that is the same for every rendering. Each
// generated value, such as a random password, is replaced with redact.Generated.
func (o Object) Stable() *unstructured.Unstructured {
	if o.Second == nil {
		return o.Unstructured
	}
	return MarkGenerated(o.Unstructured, o.Second)
}

func (o Object) sameName(other Object) bool { return SameName(o.Unstructured, other.Unstructured) }

// SameName reports whether two objects of a chart have the same group, kind, namespace and name.
func SameName(a, b *unstructured.Unstructured) bool {
	return a.GetName() == b.GetName() && a.GetNamespace() == b.GetNamespace() && a.GroupVersionKind().GroupKind() == b.GroupVersionKind().GroupKind()
}

// firstDifference compares two lists of objects, ignoring generated values such as random
// passwords. It returns the kind and name of the first object that differs or that is in only one
// list. It returns "" if the lists match.
func firstDifference(expected, found []Object) string {
	rest := slices.Clone(found)
	for _, e := range expected {
		pattern := e.Stable()
		i := slices.IndexFunc(rest, func(o Object) bool {
			return o.GetKind() == pattern.GetKind() && matches(pattern.GetName(), o.GetName()) && matches(pattern.Object, o.Object)
		})
		if i < 0 {
			return pattern.GetKind() + " " + pattern.GetName()
		}
		rest = slices.Delete(rest, i, i+1)
	}
	if len(rest) > 0 {
		return rest[0].GetKind() + " " + rest[0].GetName()
	}
	return ""
}

// parse reads the objects from a stream of YAML documents. It replaces a List object with its
// items.
func parse(manifest string) ([]Object, error) {
	var objects []Object
	source := "a template" // for error messages; replaced by the file name in Helm's "# Source:" comment
	for reader := utilyaml.NewYAMLReader(bufio.NewReader(strings.NewReader(manifest))); ; {
		document, err := reader.Read()
		if errors.Is(err, io.EOF) {
			return objects, nil
		}
		if _, rest, found := bytes.Cut(document, []byte("# Source: ")); found {
			line, _, _ := bytes.Cut(rest, []byte("\n"))
			source = string(line)
		}
		if err == nil {
			document, err = yaml.YAMLToJSON(document)
		}
		if err != nil {
			return nil, err
		}
		if string(document) == "null" { // the document contains only comments
			continue
		}
		found, _, err := unstructured.UnstructuredJSONScheme.Decode(document, nil, nil)
		switch found := found.(type) {
		case *unstructured.UnstructuredList:
			for i := range found.Items {
				objects = append(objects, Object{Unstructured: &found.Items[i]})
			}
		case *unstructured.Unstructured:
			objects = append(objects, Object{Unstructured: found})
		}
		if err != nil { // don't return the decoder's error, which quotes the document and may reveal secrets
			return nil, errors.New(strings.TrimSpace(source) + ": a document has no kind, or is not an object")
		}
	}
}

// The annotations by which Helm marks the objects of a release.
const (
	nameAnnotation      = "meta.helm.sh/release-name"
	namespaceAnnotation = "meta.helm.sh/release-namespace"
)

// ReleaseOf returns the release that owns a live object, as NAMESPACE/NAME, or "".
func ReleaseOf(live *unstructured.Unstructured) string {
	annotations := live.GetAnnotations()
	if annotations[nameAnnotation] == "" {
		return ""
	}
	return annotations[namespaceAnnotation] + "/" + annotations[nameAnnotation]
}

// objectsOf returns the objects in a revision's manifest. It adds the ownership label and
// annotations that Helm adds when it applies the objects.
func objectsOf(r *release.Release) ([]Object, error) {
	objects, err := parse(r.Manifest)
	for _, o := range objects {
		metadata, _ := o.Object["metadata"].(map[string]any)
		if metadata == nil {
			return nil, errors.New("a " + o.GetKind() + " has no metadata")
		}
		add := func(field string, values map[string]any) {
			merged := map[string]any{}
			own, _ := metadata[field].(map[string]any)
			maps.Copy(merged, own)
			maps.Copy(merged, values)
			metadata[field] = merged
		}
		add("labels", map[string]any{"app.kubernetes.io/managed-by": "Helm"})
		add("annotations", map[string]any{nameAnnotation: r.Name, namespaceAnnotation: r.Namespace})
	}
	return objects, err
}

// hook is the object of a Helm hook, with the events that trigger the hook.
type hook struct {
	Object
	events []release.HookEvent
}

// hooksOf returns the hooks of a revision in the order in which Helm runs them. It omits test
// hooks, which only `helm test` runs.
func hooksOf(r *release.Release) ([]hook, error) {
	var hooks []hook
	for _, h := range slices.SortedStableFunc(slices.Values(r.Hooks), func(a, b *release.Hook) int {
		if a.Weight != b.Weight {
			return a.Weight - b.Weight
		}
		return strings.Compare(a.Name, b.Name)
	}) {
		if !slices.ContainsFunc(h.Events, func(e release.HookEvent) bool { return e != release.HookTest }) {
			continue
		}
		objects, err := parse(h.Manifest)
		if err != nil {
			return nil, err
		}
		for _, o := range objects {
			hooks = append(hooks, hook{o, h.Events})
		}
	}
	return hooks, nil
}

// runHooks adds the hooks for the given events to the plan, grouped by event.
func (p *Plan) runHooks(hooks []hook, events ...release.HookEvent) {
	for _, event := range events {
		for _, h := range hooks {
			if slices.Contains(h.events, event) {
				p.Hooks = append(p.Hooks, fact.Hook{Event: string(event), Object: h.GetKind() + " " + h.Stable().GetName()})
				p.HooksToRun = append(p.HooksToRun, h.Object)
			}
		}
	}
}

func hookObjects(hooks []hook) []Object {
	objects := make([]Object, len(hooks))
	for i, h := range hooks {
		objects[i] = h.Object
	}
	return objects
}

// DefinedVersions returns the API versions that the CRDs in objects serve, as GROUP/VERSION and
// GROUP/VERSION/KIND.
func DefinedVersions(objects []Object) []string {
	var defined []string
	for _, o := range objects {
		if o.GetKind() != "CustomResourceDefinition" {
			continue
		}
		group, _, _ := unstructured.NestedString(o.Object, "spec", "group")
		kind, _, _ := unstructured.NestedString(o.Object, "spec", "names", "kind")
		field, _, _ := unstructured.NestedFieldNoCopy(o.Object, "spec", "versions")
		versions, _ := field.([]any)
		for _, version := range versions {
			version, _ := version.(map[string]any)
			if name, ok := version["name"].(string); ok && version["served"] == true {
				defined = append(defined, group+"/"+name, group+"/"+name+"/"+kind)
			}
		}
	}
	return defined
}
