package component

import (
	"encoding/json"
	"fmt"

	"github.com/pelletier/go-toml/v2"
	"sigs.k8s.io/yaml"

	"github.com/kinstall/kinstall/plan/inventory"
)

// WrittenBy is the header of generated files that are a plain list of settings.
const WrittenBy = "# Written by kinstall.\n"

// The method "merged" applies a user's settings to a rendered configuration file, with the given
// merge function. Results are cached, because merging is the slowest part of compiling a host, and
// most hosts have the same settings.
func (c *Compiler) merged(document []byte, user map[string]any, merge func([]byte, map[string]any) []byte) []byte {
	key := string(document) + string(Must(json.Marshal(user))) // values decoded from HCL always encode as JSON
	text, known := c.merges[key]
	if !known {
		text = merge(document, user)
		c.merges[key] = text
	}
	return text
}

// MergedYAML merges a user's settings over a rendered YAML document, and sorts the keys.
func MergedYAML(document []byte, user map[string]any) []byte {
	var base map[string]any
	if err := yaml.UnmarshalStrict(document, &base); err != nil {
		panic(fmt.Sprintf("plan: template is not YAML: %v", err))
	}
	return written(inventory.Merged(base, user))
}

// The function "written" returns a configuration as YAML with the WrittenBy header.
func written(config any) []byte {
	return append([]byte(WrittenBy), Must(yaml.Marshal(config))...)
}

// MergedTOML merges the user's settings into a TOML document.
func MergedTOML(document []byte, user map[string]any) []byte {
	var base map[string]any
	if err := toml.Unmarshal(document, &base); err != nil {
		panic(fmt.Sprintf("plan: template is not TOML: %v", err))
	}
	return append([]byte(WrittenBy), Must(toml.Marshal(inventory.Merged(base, user)))...)
}

// Must returns value, and panics if err is not nil. Use it for calls that can't fail, such as
// encoding plain data.
func Must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
