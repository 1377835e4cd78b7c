package main

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/invopop/jsonschema"
	validator "github.com/santhosh-tekuri/jsonschema/v6"

	"github.com/kinstall/kinstall/cmd/kinstall/progress"
	"github.com/kinstall/kinstall/plan/render"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/plan/status"
)

const (
	docs          = "../../docs"
	planSchema    = "plan.schema.json"
	explainSchema = "explain.schema.json"
	applySchema   = "apply.schema.json"
	statusSchema  = "status.schema.json"
)

// The type notice is a copy of the unexported type for notice events in package progress.
type notice struct {
	Type    string  `json:"type"`
	Elapsed float64 `json:"elapsed"`
	Text    string  `json:"text"`
}

// TestSchemas checks that the schemas in docs match the Go types, and that the output matches the
// schemas. -update regenerates the schemas.
func TestSchemas(t *testing.T) {
	r := &jsonschema.Reflector{Anonymous: true, AllowAdditionalProperties: true, Mapper: words}
	if err := r.AddGoComments("github.com/kinstall/kinstall/cmd/kinstall", "../../plan"); err != nil {
		t.Fatal(err)
	}
	document := r.Reflect(render.Document{})
	document.Title = "A plan of kinstall, format " + render.FormatVersion
	sameSchema(t, planSchema, document)

	r.Mapper = func(of reflect.Type) *jsonschema.Schema {
		switch of {
		case reflect.TypeFor[render.Document]():
			return &jsonschema.Schema{Ref: planSchema}
		case reflect.TypeFor[render.Change]():
			return &jsonschema.Schema{Ref: planSchema + "#/$defs/Change"}
		}
		return words(of)
	}
	explanation := r.Reflect(render.Explanation{})
	explanation.Title = "The output of kinstall explain -json"
	sameSchema(t, explainSchema, explanation)
	document = r.Reflect(status.Document{})
	document.Title = "The output of kinstall status -json, format " + status.FormatVersion
	sameSchema(t, statusSchema, document)
	events := &jsonschema.Schema{Version: jsonschema.Version, Title: "A line of kinstall apply -json", Definitions: jsonschema.Definitions{}}
	for name, event := range eventTypes() {
		s := r.Reflect(event)
		for of, definition := range s.Definitions {
			events.Definitions[of] = definition
		}
		kind, _ := events.Definitions[strings.TrimPrefix(s.Ref, "#/$defs/")].Properties.Get("type")
		kind.Const = name
	}
	for _, name := range []string{"diagnostics", "plan", "stale", "step", "notice", "report"} {
		events.OneOf = append(events.OneOf, &jsonschema.Schema{Ref: "#/$defs/" + reflect.TypeOf(eventTypes()[name]).Name()})
	}
	sameSchema(t, applySchema, events)

	strict := compiled(t, true)
	plans, err := filepath.Glob("../../plan/render/testdata/*.json")
	if err != nil || len(plans) < 5 {
		t.Fatalf("%d plans: %v", len(plans), err)
	}
	for _, file := range plans {
		content, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		fits(t, strict[planSchema], file, content)
	}
	pages, err := filepath.Glob("../../plan/status/testdata/*.json")
	if err != nil || len(pages) < 3 {
		t.Fatalf("%d pages: %v", len(pages), err)
	}
	for _, file := range pages {
		content, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		fits(t, strict[statusSchema], file, content)
	}
	explained, err := os.ReadFile("testdata/saved-explain-json.txt")
	if err != nil {
		t.Fatal(err)
	}
	_, explained, _ = bytes.Cut(explained, []byte("\n")) // skip the line with the command
	explained, _, _ = bytes.Cut(explained, []byte("--- stderr"))
	fits(t, strict[explainSchema], "saved-explain-json.txt", explained)
	seen := map[string]bool{}
	sessions, err := filepath.Glob("testdata/*.txt")
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range sessions {
		content, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, line := range bytes.Split(content, []byte("\n")) {
			if after, is := bytes.CutPrefix(line, []byte(`{"type":"`)); is {
				kind, _, _ := bytes.Cut(after, []byte(`"`))
				seen[string(kind)] = true
				fits(t, strict[applySchema], file, line)
			}
		}
	}
	for name := range eventTypes() {
		if !seen[name] && name != "notice" { // no golden file has a notice, because a notice contains a time
			t.Errorf("no session has an event %s", name)
		}
	}
}

// The schema allows unknown attributes, but validates the known ones.
func TestSchemaIsForwardCompatible(t *testing.T) {
	content, err := os.ReadFile("../../plan/render/testdata/no-change.json")
	if err != nil {
		t.Fatal(err)
	}
	later := bytes.Replace(content, []byte("{"), []byte(`{"of_another_day": 1,`), 1)
	fits(t, compiled(t, false)[planSchema], "a later document", later)
	for name, wrong := range map[string][]byte{
		"an unknown attribute, read strictly": later,
		"a list that is none":                 bytes.Replace(content, []byte(`"changes": []`), []byte(`"changes": null`), 1),
	} {
		if err := compiled(t, true)[planSchema].Validate(parsed(t, wrong)); err == nil || bytes.Equal(wrong, content) {
			t.Errorf("%s is accepted", name)
		}
	}
}

func eventTypes() map[string]any {
	return map[string]any{
		"diagnostics": diagnosticsEvent{}, "plan": planEvent{}, "stale": staleEvent{}, "step": progress.StepEvent{}, "notice": notice{}, "report": reportEvent{},
	}
}

// The function words returns the enum schema for a type with a fixed set of values, and nil for any
// other type.
func words(of reflect.Type) *jsonschema.Schema {
	var all []any
	switch of {
	case reflect.TypeFor[resource.Action]():
		all = []any{resource.Create, resource.Update, resource.Replace, resource.Delete, resource.Restart, resource.Reload, resource.Verify, resource.Wait, resource.Deferred}
	case reflect.TypeFor[resource.Cause]():
		all = []any{resource.Missing, resource.Intent, resource.Drift, resource.Follows, resource.Expiry, resource.Unknown}
	case reflect.TypeFor[status.Severity]():
		all = []any{status.Critical, status.Error, status.Unknown, status.Warning}
	default:
		return nil
	}
	return &jsonschema.Schema{Type: "string", Enum: all}
}

func sameSchema(t *testing.T, name string, s *jsonschema.Schema) {
	t.Helper()
	var b bytes.Buffer
	encoder := json.NewEncoder(&b)
	encoder.SetEscapeHTML(false)
	encoder.SetIndent("", "  ")
	if err := encoder.Encode(s); err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(docs, name)
	if *update {
		write(t, path, b.String())
	}
	content, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(string(content), b.String()); diff != "" {
		t.Errorf("%s is not that of the types; -update writes it (-file +types):\n%s", path, diff)
	}
}

// The function compiled reads and compiles the schemas in docs. If the argument "strictly" is true,
// the schemas reject unknown attributes.
func compiled(t *testing.T, strictly bool) map[string]*validator.Schema {
	t.Helper()
	compiler := validator.NewCompiler()
	for _, name := range []string{planSchema, explainSchema, applySchema, statusSchema} {
		content, err := os.ReadFile(filepath.Join(docs, name))
		if err != nil {
			t.Fatal(err)
		}
		schema := parsed(t, content)
		if strictly {
			closeObjects(schema)
		}
		if err := compiler.AddResource("file:///docs/"+name, schema); err != nil {
			t.Fatal(err)
		}
	}
	all := map[string]*validator.Schema{}
	for _, name := range []string{planSchema, explainSchema, applySchema, statusSchema} {
		s, err := compiler.Compile("file:///docs/" + name)
		if err != nil {
			t.Fatal(err)
		}
		all[name] = s
	}
	return all
}

// closeObjects makes every object in the schema reject unknown attributes.
func closeObjects(schema any) {
	switch s := schema.(type) {
	case map[string]any:
		if _, object := s["properties"].(map[string]any); object && s["type"] == "object" {
			s["additionalProperties"] = false
		}
		for _, inner := range s {
			closeObjects(inner)
		}
	case []any:
		for _, inner := range s {
			closeObjects(inner)
		}
	}
}

func fits(t *testing.T, schema *validator.Schema, name string, content []byte) {
	t.Helper()
	if err := schema.Validate(parsed(t, content)); err != nil {
		t.Errorf("%s: %v", name, err)
	}
}

func parsed(t *testing.T, content []byte) any {
	t.Helper()
	value, err := validator.UnmarshalJSON(bytes.NewReader(content))
	if err != nil {
		t.Fatal(err)
	}
	return value
}
