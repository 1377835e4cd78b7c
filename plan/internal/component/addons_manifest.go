package component

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strings"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
	"sigs.k8s.io/yaml"
)

// manifestObject is an object in a manifest file, with the line on which its YAML document begins.
type manifestObject struct {
	object
	line int
}

// ManifestObjects reads a file of YAML or JSON documents.
func ManifestObjects(content []byte) (objects []manifestObject, problems []FileProblem) {
	var document []byte
	begin, number := 0, 0 // line numbers: the document's first line with content, and the current line
	end := func() {
		found, wrong := objectsOf(document)
		for _, o := range found {
			objects = append(objects, manifestObject{o, begin})
		}
		for _, p := range wrong {
			if p.Line == 0 {
				p.Line = begin
			}
			problems = append(problems, p)
		}
	}
	for line := range bytes.Lines(withPlainLines(content)) {
		if bytes.HasPrefix(line, []byte("---")) {
			end()
			document, begin = bytes.Repeat([]byte("\n"), number), 0 // leading blank lines make the parser's line numbers match the file
		}
		number++
		if text := bytes.TrimSpace(line); begin == 0 && len(text) > 0 && text[0] != '#' && !bytes.HasPrefix(line, []byte("---")) {
			begin = number
		}
		document = append(document, line...)
	}
	end()
	if len(objects) == 0 && len(problems) == 0 {
		problems = []FileProblem{{Text: "it contains no object"}}
	}
	return objects, problems
}

var lineEnds = strings.NewReplacer("\r\n", "\n", "\r", "\n", "\u0085", "\n", "\u2028---", "\n---", "\u2029---", "\n---")

// withPlainLines converts the encodings and line ends that the YAML parser accepts. It would otherwise
// get several documents at once, and ignore all but the first.
func withPlainLines(content []byte) []byte {
	if decoded, _, err := transform.Bytes(unicode.BOMOverride(transform.Nop), content); err == nil {
		content = decoded
	}
	return []byte(lineEnds.Replace(string(content)))
}

// objectsOf returns the objects in a YAML document: a single object, or the items of a list. An
// empty document has no objects.
func objectsOf(document []byte) ([]object, []FileProblem) {
	var o object
	text, err := yaml.YAMLToJSONStrict(document)
	switch {
	case err != nil:
		return nil, yamlProblems(err)
	case json.Unmarshal(text, &o) != nil:
		return nil, []FileProblem{{Text: "it is not an object"}}
	case len(o) == 0: // the document has only comments
		return nil, nil
	}
	items, list := o["items"].([]any)
	if !list || o.kind() != "List" {
		if problem := o.unusable(); problem != "" {
			return nil, []FileProblem{{Text: problem}}
		}
		return []object{o}, o.mistyped(document, "")
	}
	var objects []object
	var problems []FileProblem
	for i, item := range items {
		element, _ := item.(map[string]any)
		if problem := object(element).unusable(); problem != "" {
			return nil, []FileProblem{{Text: fmt.Sprintf("items[%d]: %s", i, problem)}}
		}
		objects = append(objects, element)
		problems = append(problems, object(element).mistyped(document, fmt.Sprintf("items[%d].", i))...)
	}
	return objects, problems
}

// The method "unusable" returns the reason why kinstall can't apply an object, or "" if it can. An
// object needs an apiVersion, a kind and a fixed name.
func (o object) unusable() string {
	switch {
	case o.text("apiVersion") == "":
		return "it has no apiVersion"
	case o.kind() == "":
		return "it has no kind"
	case o.text("metadata", "generateName") != "":
		return "metadata.generateName would create another object on each apply: set metadata.name instead"
	case o.text("metadata", "name") == "":
		return "it has no metadata.name"
	}
	return ""
}
