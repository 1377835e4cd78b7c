package component

import (
	"bytes"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/hashicorp/hcl/v2"
	yamlnode "go.yaml.in/yaml/v3"
	"k8s.io/apimachinery/pkg/util/validation/field"
	kjson "sigs.k8s.io/json"
	"sigs.k8s.io/yaml"

	"github.com/kinstall/kinstall/plan/inventory"
)

// FileProblem is an error in a local file.
type FileProblem struct {
	Line int // starts at 1; 0 means the whole file
	Text string
}

func fileProblemf(line int, format string, args ...any) FileProblem {
	return FileProblem{line, fmt.Sprintf(format, args...)}
}

// wrongKind reports a file with an unexpected apiVersion or kind.
func wrongKind(line int, version, kind, wantedVersion, wantedKind string) FileProblem {
	return fileProblemf(line, "found apiVersion %q, kind %q; expected %q, %q", version, kind, wantedVersion, wantedKind)
}

// The method at returns the source range of the problem's line, without its indentation.
func (f FileProblem) at(file string, content []byte) *hcl.Range {
	start := hcl.Pos{Line: max(f.Line, 1), Column: 1}
	for range start.Line - 1 {
		next := bytes.IndexByte(content[start.Byte:], '\n')
		if next < 0 {
			break
		}
		start.Byte += next + 1
	}
	text, _, _ := bytes.Cut(content[start.Byte:], []byte("\n"))
	indent := len(text) - len(bytes.TrimLeft(text, " \t"))
	start.Byte, start.Column = start.Byte+indent, start.Column+indent
	end := start
	end.Byte, end.Column = end.Byte+len(text)-indent, end.Column+len(text)-indent
	return &hcl.Range{Filename: file, Start: start, End: end}
}

// diagnostic converts the problem to an HCL diagnostic. It hides the source of a secret file.
func (f FileProblem) diagnostic(file policyFile, content []byte) *hcl.Diagnostic {
	return &hcl.Diagnostic{
		Severity: hcl.DiagError,
		Summary:  file.summary,
		Detail:   fmt.Sprintf("%s, %s: %s.", file.path, file.role, strings.TrimSuffix(f.Text, ".")),
		Subject:  f.at(file.path, content),
		Extra:    &inventory.Advice{HideSource: file.secret},
	}
}

var (
	lineForm  = regexp.MustCompile(`line ([0-9]+): (.*)`)
	fieldForm = regexp.MustCompile(`Go struct field [^. ]+\.(\S+) of type`)
	stepForm  = regexp.MustCompile(`[^.\[\]]+|\[[^\]]*\]`)
)

// yamlProblems splits an error of the YAML parser into problems with line numbers.
func yamlProblems(err error) []FileProblem {
	var all []FileProblem
	for _, m := range lineForm.FindAllStringSubmatch(err.Error(), -1) {
		line, _ := strconv.Atoi(m[1])
		all = append(all, FileProblem{line, m[2]})
	}
	if all == nil {
		return []FileProblem{{Text: strings.TrimPrefix(err.Error(), "yaml: ")}}
	}
	return all
}

// outline is a parsed YAML document. It maps field paths to line numbers.
type outline struct{ root *yamlnode.Node }

// line returns the line of a field such as "jwt[0].issuer.url". For a missing field it returns the
// line of the nearest existing parent.
func (o outline) line(path string) int {
	at := o.root
	for _, step := range stepForm.FindAllString(path, -1) {
		next := child(at, strings.Trim(step, "[]"))
		if next == nil {
			break
		}
		at = next
	}
	return at.Line
}

// child returns the child of a YAML node with the given key or list index, or nil. For a key, the
// result has the key's line number, because the value may begin on a later line.
func child(node *yamlnode.Node, step string) *yamlnode.Node {
	if node.Kind == yamlnode.AliasNode {
		node = node.Alias
	}
	switch node.Kind {
	case yamlnode.DocumentNode:
		if len(node.Content) == 1 {
			return child(node.Content[0], step)
		}
	case yamlnode.SequenceNode:
		if i, err := strconv.Atoi(step); err == nil && i >= 0 && i < len(node.Content) {
			return node.Content[i]
		}
	case yamlnode.MappingNode:
		for i := 0; i+1 < len(node.Content); i += 2 {
			if node.Content[i].Value == step {
				value := *node.Content[i+1]
				value.Line = node.Content[i].Line
				return &value
			}
		}
	}
	return nil
}

// fieldProblems converts Kubernetes validation errors to problems with line numbers.
func (o outline) fieldProblems(errs field.ErrorList) []FileProblem {
	var all []FileProblem
	for _, err := range errs {
		all = append(all, FileProblem{o.line(err.Field), err.Error()})
	}
	return all
}

// readStrict decodes exactly one YAML document, as strictly as API servers do, and returns all
// problems. If there are any, the caller must not use the decoded value.
func readStrict(content []byte, into any) (outline, []FileProblem) {
	var root yamlnode.Node
	if line := secondDocument(content); line > 0 {
		return outline{&root}, []FileProblem{{line, "a second YAML document"}}
	}
	if err := yamlnode.Unmarshal(content, &root); err != nil {
		return outline{&root}, yamlProblems(err)
	}
	o := outline{&root}
	text, err := yaml.YAMLToJSONStrict(content)
	if err != nil {
		return o, yamlProblems(err)
	}
	return o, decodeStrict(text, into, o.line)
}

// decodeStrict decodes JSON and rejects unknown fields. The function argument returns the line
// number of a field path.
func decodeStrict(text []byte, into any, line func(path string) int) []FileProblem {
	unknown, err := kjson.UnmarshalStrict(text, into)
	if err != nil {
		message, number := strings.TrimPrefix(err.Error(), "json: "), 0
		// The error's field path has no list indices. Look up its line only if the document has no
		// list of objects, because the lookup could otherwise find the wrong element.
		if m := fieldForm.FindStringSubmatch(message); m != nil && !bytes.Contains(text, []byte("[{")) {
			number = line(m[1])
		}
		return []FileProblem{{number, message}}
	}
	var all []FileProblem
	for _, err := range unknown {
		number := 0
		var field kjson.FieldError
		if errors.As(err, &field) {
			number = line(field.FieldPath())
		}
		all = append(all, FileProblem{number, err.Error()})
	}
	return all
}

// secondDocument returns the line on which a second YAML document begins, or 0. Parsers would
// silently ignore that document.
func secondDocument(content []byte) int {
	number, begun, ended := 0, false, false
	for line := range bytes.Lines(content) {
		number++
		text := bytes.TrimSpace(line)
		says := len(text) > 0 && text[0] != '#'
		switch {
		case ended && says, begun && bytes.HasPrefix(line, []byte("---")):
			return number
		case bytes.HasPrefix(line, []byte("...")):
			ended = true
		case says:
			begun = true
		}
	}
	return 0
}
