// Package templates embeds every unit, manifest and configuration file that kinstall writes. Each
// template is stored at its path on the host. Those under objects/ are Kubernetes objects.
//
// The files are Go templates, and every value is escaped. The functions quote, pod, env, unit,
// line, sh and nginx escape a value for one file format. Any other value is passed to the function
// "word", which rejects special characters. Rendering is deterministic.
package templates

import (
	"bytes"
	"embed"
	"encoding/json"
	"fmt"
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strings"
	"sync"
	"text/template"
	"text/template/parse"
)

//go:embed etc var usr objects *.tmpl
var files embed.FS

// Set is every template, parsed. It is safe for concurrent use.
type Set struct{ parsed *template.Template }

// New returns the embedded templates. They are parsed once, and all callers share the result.
func New() *Set { return shared() }

var shared = sync.OnceValue(parseAll)

func parseAll() *Set {
	root := template.New("").Option("missingkey=error").Funcs(template.FuncMap{
		"base":    path.Base,
		"dict":    dict,
		"env":     environmentValue,
		"envname": environmentName,
		"line":    line,
		"nginx":   nginxWord,
		"pod":     PodWord,
		"quote":   Quote,
		"sh":      ShellWord,
		"unit":    UnitWord,
		"word":    word,
	})
	for _, name := range Names() {
		text, err := files.ReadFile(name)
		if err != nil {
			panic(err) // embedded files are always readable
		}
		template.Must(root.New(name).Parse(string(text)))
	}
	for _, t := range root.Templates() {
		if t.Tree != nil {
			guard(t.Tree, t.Root)
		}
	}
	return &Set{root}
}

// escapers returns the names of the template functions that escape a value.
func escapers() []string {
	return []string{"env", "envname", "line", "nginx", "pod", "quote", "sh", "unit", "word"}
}

// The function guard appends the template function "word" to every pipeline that does not end in an
// escaping function.
func guard(tree *parse.Tree, node parse.Node) {
	switch n := node.(type) {
	case *parse.ListNode:
		if n == nil {
			return
		}
		for _, inner := range n.Nodes {
			guard(tree, inner)
		}
	case *parse.IfNode:
		guard(tree, n.List)
		guard(tree, n.ElseList)
	case *parse.RangeNode:
		guard(tree, n.List)
		guard(tree, n.ElseList)
	case *parse.WithNode:
		guard(tree, n.List)
		guard(tree, n.ElseList)
	case *parse.ActionNode:
		if len(n.Pipe.Decl) > 0 {
			return // a variable declaration produces no output
		}
		last := n.Pipe.Cmds[len(n.Pipe.Cmds)-1]
		if name, ok := last.Args[0].(*parse.IdentifierNode); ok && slices.Contains(escapers(), name.Ident) {
			return
		}
		n.Pipe.Cmds = append(n.Pipe.Cmds, &parse.CommandNode{
			NodeType: parse.NodeCommand,
			Args:     []parse.Node{parse.NewIdentifier("word").SetTree(tree).SetPos(n.Pos)},
		})
	}
}

var wordForm = regexp.MustCompile(`^[A-Za-z0-9_./:@+,\[\]-]*$`)

// The function word accepts only values that need no quoting in any format: numbers, addresses,
// names and paths.
func word(v any) (string, error) {
	s := fmt.Sprint(v)
	if !wordForm.MatchString(s) {
		return "", fmt.Errorf("%q is not a plain word", s)
	}
	return s, nil
}

// The function line accepts any value without a line break. The value must be the last on its line.
func line(s string) (string, error) {
	if err := oneLine(s); err != nil {
		return "", err
	}
	return s, nil
}

// PodWord quotes one argument of a container's command as a YAML string. It doubles dollar signs,
// because the kubelet expands $(NAME) from the pod's environment
// (https://kubernetes.io/docs/tasks/inject-data-application/define-command-argument-container/).
func PodWord(s string) (string, error) {
	return Quote(strings.ReplaceAll(s, "$", "$$"))
}

// Names are the paths of all templates, sorted.
func Names() []string {
	var names []string
	err := fs.WalkDir(files, ".", func(path string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() {
			names = append(names, path)
		}
		return err
	})
	if err != nil {
		panic(err) // embedded files are always readable
	}
	return names
}

// Render executes the named template. The name is its path without the leading slash. Render panics
// if the template does not exist or the data does not fit, because both are programming errors.
func (s *Set) Render(name string, data any) []byte {
	var b bytes.Buffer
	if err := s.parsed.ExecuteTemplate(&b, name, data); err != nil {
		panic(fmt.Sprintf("templates: %v", err))
	}
	return b.Bytes()
}

// dict makes a map of alternating names and values.
func dict(pairs ...any) (map[string]any, error) {
	if len(pairs)%2 != 0 {
		return nil, fmt.Errorf("dict: odd number of arguments")
	}
	m := map[string]any{}
	for i := 0; i < len(pairs); i += 2 {
		name, ok := pairs[i].(string)
		if !ok {
			return nil, fmt.Errorf("dict: name %v is not a string", pairs[i])
		}
		m[name] = pairs[i+1]
	}
	return m, nil
}

// Quote returns s as a JSON string, which is also valid in YAML and TOML (YAML 1.2, 7.3.1; TOML
// 1.0, basic strings).
func Quote(s string) (string, error) {
	var b bytes.Buffer
	encoder := json.NewEncoder(&b)
	encoder.SetEscapeHTML(false)
	if err := encoder.Encode(s); err != nil {
		return "", err
	}
	return strings.TrimSuffix(b.String(), "\n"), nil
}

var (
	unitEscapes        = strings.NewReplacer(`\`, `\\`, `"`, `\"`, `%`, `%%`, `$`, `$$`)
	environmentEscapes = strings.NewReplacer(`\`, `\\`, `"`, `\"`, "`", "\\`", `$`, `\$`)
)

// UnitWord quotes one argument of a systemd ExecStart line, and escapes specifiers and variables
// (systemd.service(5), "Command lines").
func UnitWord(s string) (string, error) {
	if err := oneLine(s); err != nil {
		return "", err
	}
	return `"` + unitEscapes.Replace(s) + `"`, nil
}

// environmentValue quotes a value for an EnvironmentFile= (systemd.exec(5)). In double quotes,
// backslash escapes work as in a shell. Specifiers and variables are not expanded.
func environmentValue(s string) (string, error) {
	if err := oneLine(s); err != nil {
		return "", err
	}
	return `"` + environmentEscapes.Replace(s) + `"`, nil
}

// environmentName converts a flag name to a variable name: "data-dir" becomes DATA_DIR.
func environmentName(flag string) string {
	return strings.ToUpper(strings.ReplaceAll(flag, "-", "_"))
}

var (
	plainWord    = regexp.MustCompile(`^[A-Za-z0-9_./:@%+=,-]+$`) // needs no quoting in a shell
	nginxAddress = regexp.MustCompile(`^[A-Za-z0-9.:\[\]-]+$`)
)

// ShellWord quotes one argument of a POSIX shell command.
func ShellWord(s string) (string, error) {
	if err := oneLine(s); err != nil {
		return "", err
	}
	if plainWord.MatchString(s) {
		return s, nil
	}
	return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'", nil
}

// nginxWord accepts only addresses and ports, because nginx cannot escape a dollar sign.
func nginxWord(s string) (string, error) {
	if !nginxAddress.MatchString(s) {
		return "", fmt.Errorf("nginx: %q is not an address", s)
	}
	return s, nil
}

func oneLine(s string) error {
	if strings.ContainsAny(s, "\n\r\x00") {
		return fmt.Errorf("%q has more than one line", s)
	}
	return nil
}
