package plan

import (
	"encoding/json"
	"fmt"

	"github.com/pelletier/go-toml/v2"
	"sigs.k8s.io/yaml"

	"github.com/kinstall/kinstall/plan/inventory"
)

// writtenBy is the header of generated files that are a plain list of settings.
const writtenBy = "# Written by kinstall.\n"

// merged merges a user's settings over a document. Results are cached, because merging is the
// slowest part of compiling a host and most hosts have the same settings.
func (c *compiler) merged(document []byte, user map[string]any, merge func([]byte, map[string]any) []byte) []byte {
	key := string(document) + string(must(json.Marshal(user))) // values decoded from HCL always encode as JSON
	text, known := c.merges[key]
	if !known {
		text = merge(document, user)
		c.merges[key] = text
	}
	return text
}

// mergedYAML merges a user's settings over a rendered YAML document, and sorts the keys.
func mergedYAML(document []byte, user map[string]any) []byte {
	var base map[string]any
	if err := yaml.UnmarshalStrict(document, &base); err != nil {
		panic(fmt.Sprintf("plan: template is not YAML: %v", err))
	}
	return written(inventory.Merged(base, user))
}

// written returns a configuration as YAML with the writtenBy header.
func written(config any) []byte {
	return append([]byte(writtenBy), must(yaml.Marshal(config))...)
}

func mergedTOML(document []byte, user map[string]any) []byte {
	var base map[string]any
	if err := toml.Unmarshal(document, &base); err != nil {
		panic(fmt.Sprintf("plan: template is not TOML: %v", err))
	}
	return append([]byte(writtenBy), must(toml.Marshal(inventory.Merged(base, user)))...)
}

// must panics on an error. It is for encoding plain data, which can't fail.
func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
