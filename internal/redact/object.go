package redact

import (
	"encoding/base64"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
)

func isSecretObject(object map[string]any) bool {
	return object["kind"] == "Secret" && object["apiVersion"] == "v1"
}

// secretValues returns the decoded values of a Secret, and nothing for any other object.
func secretValues(object map[string]any) map[string]any {
	values := map[string]any{}
	if !isSecretObject(object) {
		return values
	}
	encoded, _ := object["data"].(map[string]any)
	for key, value := range encoded {
		values[key] = value
		if decoded, err := base64.StdEncoding.DecodeString(fmt.Sprint(value)); err == nil {
			values[key] = string(decoded)
		}
	}
	plain, _ := object["stringData"].(map[string]any)
	maps.Copy(values, plain)
	return values
}

func scalar(value any) string {
	switch value := value.(type) {
	case nil:
		return ""
	case float64:
		return strconv.FormatFloat(value, 'f', -1, 64)
	}
	return fmt.Sprint(value)
}

func (h hider) root(object map[string]any) map[string]any { return h.fields("", object) }

// value returns a copy of a decoded JSON value without its secrets. The value's field has the given
// name, and belongs to the field that parent names.
func (h hider) value(parent, name string, value any) any {
	switch value := value.(type) {
	case map[string]any:
		return h.fields(name, value)
	case []any:
		shown, previous := make([]any, len(value)), ""
		for i, element := range value {
			switch element.(type) {
			case map[string]any, []any:
				shown[i] = h.value(parent, name, element)
			default:
				judgedBy, v := judgeElement(name, previous, scalar(element))
				if strings.HasPrefix(lastWord(parent), "header") {
					v = max(v, classify(parent, name, scalar(element)))
				}
				shown[i], previous = h.scalar(judgedBy, element, v), scalar(element)
			}
		}
		return shown
	}
	return h.scalar(name, value, classify(parent, name, scalar(value)))
}

func (h hider) scalar(name string, value any, v verdict) any {
	text, isText := value.(string)
	switch {
	case v != public && value != Generated:
		if isText && v == unsure {
			h.file(text) // tell a collector about the credentials inside the value
		}
		return h.hide(name, scalar(value), v)
	case isText:
		return h.content(text)
	}
	return value
}

// fields is like value for a map.
func (h hider) fields(name string, object map[string]any) map[string]any {
	if object == nil || object["kind"] == "CustomResourceDefinition" { // a schema only describes credentials
		return object
	}
	shown := make(map[string]any, len(object))
	variable, named := object["name"].(string)
	for _, key := range slices.Sorted(maps.Keys(object)) {
		value := object[key]
		_, nested := value.(map[string]any)
		switch {
		case isSecretObject(object) && (key == "data" || key == "stringData"):
			shown[key] = h.all(key, value)
		case key == "value" && !nested && named && (IsSecretName(variable) || slices.Contains(opaqueParents, lastWord(name))):
			shown[key] = h.scalar(variable, value, judgeVariable(variable, scalar(value)))
		case key == "value" && !nested && IsSecretName(name): // as in env: {TOKEN: {value: …}}
			shown[key] = h.value("", name, value)
		default:
			shown[key] = h.value(name, key, value)
		}
	}
	// kubectl and other tools store a copy of the whole Secret in an annotation.
	if metadata, _ := object["metadata"].(map[string]any); isSecretObject(object) && metadata["annotations"] != nil {
		shown["metadata"].(map[string]any)["annotations"] = h.all("annotations", metadata["annotations"])
	}
	return shown
}

// all hides every value of a map, except Helm's own annotations.
func (h hider) all(field string, value any) any {
	values, ok := value.(map[string]any)
	if !ok && value != nil {
		return h.scalar(field, value, unsure)
	}
	shown := maps.Clone(values)
	for _, key := range slices.Sorted(maps.Keys(values)) {
		if !strings.HasPrefix(key, "helm.sh/") && !strings.HasPrefix(key, "meta.helm.sh/") {
			shown[key] = h.scalar(field+"."+key, values[key], unsure)
		}
	}
	return shown
}
