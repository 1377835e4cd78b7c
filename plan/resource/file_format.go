package resource

import (
	"encoding/json"
	"reflect"

	"github.com/pelletier/go-toml/v2"

	"github.com/kinstall/kinstall/plan/fact"
)

// Format is the syntax of a configuration file that other programs also write. See File.Format.
type Format string

// The formats.
const (
	FormatTOML Format = "toml"
	FormatJSON Format = "json"
)

// decode returns the settings in a document, or nil if the document is invalid.
func (f Format) decode(content []byte) map[string]any {
	unmarshal := json.Unmarshal
	if f == FormatTOML {
		unmarshal = toml.Unmarshal
	}
	settings := map[string]any{}
	if unmarshal(content, &settings) != nil {
		return nil
	}
	return settings
}

// hasSettings reports whether a file on the host has exactly the settings of f, in any layout. It
// is always false if f has no Format.
func (f File) hasSettings(found fact.File) bool {
	switch {
	case f.Format == "":
		return false
	case found.SHA256 == f.Digest():
		return true
	case !found.HasContent:
		return false
	}
	settings := f.Format.decode(found.Content)
	return settings != nil && reflect.DeepEqual(settings, f.Format.decode([]byte(f.Content)))
}

// rewritten reports whether another program has written an input file without making it differ
// from the desired settings.
func rewritten(input Input, facts fact.Set) bool {
	f, ok := input.(File)
	if !ok || f.Format == "" {
		return false
	}
	found, _ := facts.File(f.Path)
	record, _ := recorded(facts, f.ID())
	return found.SHA256 != record.Files[f.Path] && f.On(facts).hasSettings(found)
}
