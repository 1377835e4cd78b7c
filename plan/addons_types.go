package plan

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	yamlnode "go.yaml.in/yaml/v3"
	quantity "k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/kubernetes/scheme"
	kjson "sigs.k8s.io/json"
)

// mistyped finds what no API server would read in an object of Kubernetes' own stable kinds:
// unknown fields, and values of the wrong type. It needs no cluster. The object stands in a
// document at a path, "" or "items[2].".
func (o object) mistyped(document []byte, path string) []fileProblem {
	kind := schema.FromAPIVersionAndKind(o.text("apiVersion"), o.kind())
	if !scheme.Scheme.Recognizes(kind) || kind.Version != "v1" && kind.Version != "v2" { // others lose fields between releases
		return nil
	}
	decode := func(value any) (unknown []error, err error) {
		into, _ := scheme.Scheme.New(kind)
		text, _ := json.Marshal(value) // it was read from JSON
		return kjson.UnmarshalStrict(text, into)
	}
	problem := func(field, text string) fileProblem {
		var root yamlnode.Node
		_ = yamlnode.Unmarshal(document, &root) // it was read before
		return fileProblemf(outline{&root}.line(path+field), "%s %s: %s %s", o.kind(), o.text("metadata", "name"), strings.TrimPrefix(field, "."), text)
	}
	var problems []fileProblem
	unknown, err := decode(o)
	for _, err := range unknown {
		if field, ok := errors.AsType[kjson.FieldError](err); ok {
			problems = append(problems, problem(field.FieldPath(), "is no field of that kind"))
		}
	}
	if err == nil {
		return problems
	}
	narrow(map[string]any(o), "", func(value any) error { _, err := decode(value); return err }, func(field string, err error) {
		text := "can't be read: " + err.Error()
		if _, wanted, ok := strings.Cut(err.Error(), " of type "); ok {
			text = "must be of type " + wanted
		} else if errors.Is(err, quantity.ErrFormatWrong) || errors.Is(err, quantity.ErrSuffix) || errors.Is(err, quantity.ErrNumeric) {
			text = "is no quantity: write it like 500m, 2 or 16Gi"
		}
		problems = append(problems, problem(field, text))
	})
	return problems
}

// narrow reports the smallest parts of a value that can't be decoded: the decoder stops at
// the first, and does not say where that is.
func narrow(value any, path string, decode func(any) error, report func(path string, err error)) {
	err := decode(value)
	fields, isMap := value.(map[string]any)
	elements, isList := value.([]any)
	switch {
	case err == nil:
	case isMap && decode(map[string]any{}) == nil:
		for _, key := range slices.Sorted(maps.Keys(fields)) {
			step := "." + key
			if strings.Contains(key, ".") {
				step = "[" + key + "]"
			}
			narrow(fields[key], path+step, func(v any) error { return decode(map[string]any{key: v}) }, report)
		}
	case isList && decode([]any{}) == nil:
		for i, element := range elements {
			narrow(element, fmt.Sprintf("%s[%d]", path, i), func(v any) error { return decode([]any{v}) }, report)
		}
	default:
		report(path, err)
	}
}
