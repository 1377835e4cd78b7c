package redact

import (
	"strings"

	"sigs.k8s.io/yaml"
)

// ManifestChange is like ObjectChange for lists of objects, which it returns as YAML documents.
func (s Set) ManifestChange(old, changed []any) (shownOld, shownChanged string) {
	text := func(list map[string]any) string {
		var documents []string
		for _, object := range list["objects"].([]any) {
			document, _ := yaml.Marshal(object) // it was decoded from JSON
			documents = append(documents, string(document))
		}
		return strings.Join(documents, "---\n")
	}
	a, b := s.ObjectChange(map[string]any{"objects": old}, map[string]any{"objects": changed})
	return text(a), text(b)
}
