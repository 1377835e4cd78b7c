package inventory

import (
	"regexp"
	"slices"

	"github.com/zclconf/go-cty/cty"
)

// IgnoredFields returns the paths in `ignore_changes` that apply to an object. Each element of a
// path is a key, a list index, or "*" for all keys or elements.
func (a *Addon) IgnoredFields(kind, name string) [][]string {
	var paths [][]string
	for _, text := range slices.Concat(a.IgnoreChanges[kind], a.IgnoreChanges[kind+"/"+name]) {
		paths = append(paths, fieldPath(text))
	}
	return paths
}

var (
	objectSelector = regexp.MustCompile(`^[A-Z][A-Za-z0-9]*(/[^/\s*]+)?$`)
	validFieldPath = regexp.MustCompile(`^[\w-]+(\.[\w-]+|\[[^\s\[\]"']+\])*$`)
	pathElement    = regexp.MustCompile(`([\w-]+)|\[([^\]]+)\]`)
)

func fieldPath(text string) []string {
	var path []string
	for _, match := range pathElement.FindAllStringSubmatch(text, -1) {
		path = append(path, match[1]+match[2])
	}
	return path
}

func ignoredField(text string) *problem {
	if !validFieldPath.MatchString(text) {
		return problemf(invalidText, "%s is not the path of a field.", quote(text)).
			advise(`Write it like "spec.replicas", "webhooks[*].failurePolicy" or "metadata.annotations[example.com/owner]".`)
	}
	if path := fieldPath(text); path[0] == "apiVersion" || path[0] == "kind" || path[0] == "metadata" && (len(path) == 1 || path[1] != "labels" && path[1] != "annotations") {
		return problemf(invalidText, "%s can't be ignored, because it identifies the object.", quote(text)).advise("In metadata, you can ignore labels and annotations.")
	}
	return nil
}

// ignoredFields returns the attribute type of `ignore_changes`.
func ignoredFields() kind {
	return kind{
		name: "map of field lists",
		want: cty.Map(cty.List(cty.String)),
		set: func(_ env, v cty.Value, dst any) (problems []*problem) {
			all := map[string][]string{}
			for it := v.ElementIterator(); it.Next(); {
				k, list := it.Element()
				var fields []string
				var found []*problem
				if !objectSelector.MatchString(k.AsString()) {
					found = one(problemf(invalidText, "%s is neither KIND nor KIND/NAME.", quote(k.AsString())).advise(`Write it like "Deployment" or "Deployment/web".`))
				} else if !list.IsNull() {
					found = setList(list, &fields, false, func(_ int, s string) (string, *problem) { return s, ignoredField(s) })
					all[k.AsString()] = fields
				}
				for _, f := range found {
					f.path = append([]any{k.AsString()}, f.path...)
				}
				problems = append(problems, found...)
			}
			if len(all) > 0 {
				*dst.(*map[string][]string) = all
			}
			return problems
		},
	}
}
