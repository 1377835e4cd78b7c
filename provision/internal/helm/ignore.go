package helm

import (
	"maps"
	"slices"
	"strconv"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
)

// Ignored returns the fields of an object that keep their live values.
func (c *Chart) Ignored(o *unstructured.Unstructured) [][]string {
	return c.ignored(o.GetKind(), o.GetName())
}

// KeepFields returns the wanted object with the live values at the given paths. Omitting these
// fields would not do: server-side apply deletes a field that its only manager omits. The arguments
// are not modified.
func KeepFields(want, live map[string]any, paths [][]string) map[string]any {
	for _, path := range paths {
		if want["kind"] == "Secret" && (path[0] == "data" || path[0] == "stringData") { // a live Secret has only data
			want, _ = keep(want, nil, slices.Concat([]string{"stringData"}, path[1:])).(map[string]any)
			path = slices.Concat([]string{"data"}, path[1:])
		}
		want, _ = keep(want, live, path).(map[string]any)
	}
	return want
}

// keep returns a copy of want with the value that live has at the path. A nil value is absent.
func keep(want, live any, path []string) any {
	if len(path) == 0 {
		return live
	}
	selected := func(key string) bool { return path[0] == "*" || path[0] == key }
	if elements, ok := want.([]any); ok {
		result := slices.Clone(elements)
		for i, element := range elements {
			if other := counterpart(live, element, i); other != nil && (selected(strconv.Itoa(i)) || nameOf(element) == path[0]) {
				result[i] = keep(element, other, path[1:])
			}
		}
		return result
	}
	wanted, isMap := want.(map[string]any)
	found, _ := live.(map[string]any)
	result := map[string]any{}
	maps.Copy(result, wanted)
	for _, fields := range []map[string]any{wanted, found} {
		for key := range fields {
			if !selected(key) {
				continue
			}
			if result[key] = keep(wanted[key], found[key], path[1:]); result[key] == nil {
				delete(result, key)
			}
		}
	}
	if !isMap && len(result) == 0 {
		return want
	}
	return result
}

// counterpart returns the element of a live list that has the same name as a wanted element. If the
// element has no name, it returns the live element at the same index.
func counterpart(live, element any, index int) any {
	elements, _ := live.([]any)
	if name := nameOf(element); name != "" {
		index = slices.IndexFunc(elements, func(other any) bool { return nameOf(other) == name })
	}
	if index < 0 || index >= len(elements) {
		return nil
	}
	return elements[index]
}

func nameOf(element any) string {
	fields, _ := element.(map[string]any)
	name, _ := fields["name"].(string)
	return name
}
