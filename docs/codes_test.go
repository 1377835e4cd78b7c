package docs

import (
	"cmp"
	"flag"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var update = flag.Bool("update", false, "rewrite docs/reference/codes.md")

const codesHead = `# Codes of problems, risks and findings

<!-- Written by the tests of docs (go test ./docs -update); don't edit. -->

Follow the hint that kinstall prints with the message. A linked code has more advice in [Troubleshooting](../guides/troubleshooting.md). Codes don't change between releases, but messages do.

The tables show one message for each code, and the [errors without a code](#errors-without-a-code), with … in place of a value. A cell is empty if kinstall composes its text at run time, or has none.

| code | message |
|---|---|
`

// TestCodes checks that every problem, risk and finding has a code, and that codes.md lists exactly
// these codes. CI jobs of users depend on them, so even -update does not remove a listed code.
func TestCodes(t *testing.T) {
	const path = "reference/codes.md"
	page, guide, codes := read(t, path), read(t, "guides/troubleshooting.md"), codesIn(t, "../plan")
	lists := regexp.MustCompile("(?m)^(?:\\| [a-z-]* ?\\|? ?\\[?)?((?:`[a-z0-9]+(?:-[a-z0-9]+)+`(?:, )?)+)")
	for _, list := range lists.FindAllStringSubmatch(page+guide, -1) {
		for code := range strings.SplitSeq(strings.ReplaceAll(list[1], "`", ""), ", ") {
			if _, ok := codes[code]; !ok && code != "" {
				t.Fatalf("codes.md or troubleshooting.md lists the code %s, which kinstall no longer reports", code)
			}
		}
	}
	want := codesHead
	for _, code := range slices.Sorted(maps.Keys(codes)) {
		want += fmt.Sprintf("| %s | %s |\n", linkToGuide(guide, "`"+code+"`"), cell(codes[code]))
	}
	want += errorsTable(t)
	if *update {
		if err := os.WriteFile(path, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if page != want {
		t.Errorf("%s is outdated: run go test ./docs -update", path)
	}
}

// linkToGuide links text to the first section of troubleshooting.md that contains it, if any.
func linkToGuide(guide, text string) string {
	for _, section := range strings.Split(guide, "\n## ")[1:] {
		if title, body, _ := strings.Cut(section, "\n"); strings.Contains(body, text) {
			return fmt.Sprintf("[%s](../guides/troubleshooting.md#%s)", text, anchorOf(title))
		}
	}
	return text
}

// codesIn returns the strings that are used as a field Code, a constant Code… or a parameter code,
// each with its first literal message, or "". It fails the test for a message that lacks the field.
func codesIn(t *testing.T, root string) map[string]string {
	files, packages := token.NewFileSet(), map[string][]*ast.File{}
	err := filepath.WalkDir(root, func(path string, _ fs.DirEntry, err error) error {
		if err != nil || filepath.Ext(path) != ".go" || strings.HasSuffix(path, "_test.go") || strings.Contains(path, "/inventory/") || strings.Contains(path, "render") {
			return err
		}
		file, err := parser.ParseFile(files, path, nil, 0)
		packages[filepath.Dir(path)] = append(packages[filepath.Dir(path)], file)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	codes := map[string]string{}
	named := map[string]string{}     // messages, by the name of their code's constant
	constants := map[string]string{} // codes, by the name of their constant

	locals := map[string]ast.Expr{} // the initial values of the current function's variables
	add := func(code, summary ast.Expr) {
		texts, key := named, lastName(code)
		if _, ok := code.(*ast.BasicLit); ok {
			texts, key = codes, wording(code)
		}
		texts[key] = cmp.Or(texts[key], template(cmp.Or(locals[fmt.Sprint(summary)], summary)))
	}
	for _, dir := range slices.Sorted(maps.Keys(packages)) {
		takers := codeParameters(packages[dir])
		for _, file := range packages[dir] {
			for node := range ast.Preorder(file) {
				switch n := node.(type) {
				case *ast.FuncDecl:
					clear(locals)
				case *ast.AssignStmt:
					for i := 0; n.Tok == token.DEFINE && i < len(n.Rhs); i++ {
						locals[lastName(n.Lhs[i])] = n.Rhs[i]
					}
				case *ast.CompositeLit:
					if code := field(n, "Code"); code != nil {
						add(code, cmp.Or(field(n, "Summary"), field(n, "Text")))
					} else if field(n, "Summary") != nil && (field(n, "Host") != nil || field(n, "Impact") != nil) {
						t.Errorf("%s: the message has no code", files.Position(n.Pos()))
					}
				case *ast.ValueSpec:
					if strings.HasPrefix(n.Names[0].Name, "Code") && len(n.Values) > 0 && isCode(n.Values[0]) {
						constants[n.Names[0].Name] = wording(n.Values[0])
					}
				case *ast.CallExpr:
					args := arguments(n, takers[lastName(n.Fun)])
					if code := args["code"]; isCode(code) || strings.HasPrefix(lastName(code), "Code") {
						add(code, cmp.Or(args["summary"], args["text"], args["format"]))
					}
				}
			}
		}
	}
	for name, code := range constants {
		codes[code] = cmp.Or(codes[code], named[name])
	}
	return codes
}

// gaps matches adjacent values, and the end of a message to which the caller appends a value.
var gaps = regexp.MustCompile(`…( ?…)+|( )$`)

// The function template returns a message with "…" for each value, or "" for a mere format.
func template(e ast.Expr) string {
	text := gaps.ReplaceAllString(wording(e), "${2}…")
	switch {
	case len(word.FindAllString(text, 2)) < 2:
		return ""
	case strings.HasPrefix(text, "but "):
		return "… " + text
	}
	return text
}

// The function arguments returns a call's arguments by the names of their parameters.
func arguments(call *ast.CallExpr, names []string) map[string]ast.Expr {
	args := map[string]ast.Expr{}
	for i := range min(len(names), len(call.Args)) {
		args[names[i]] = call.Args[i]
	}
	return args
}

// codeParameters returns the parameter names of each function that has a parameter "code".
func codeParameters(files []*ast.File) map[string][]string {
	takers := map[string][]string{"DestructiveFor": {"code", "subjects", "impact", "format"}}
	takes := func(name string, f *ast.FuncType) {
		var names []string
		for _, parameters := range f.Params.List {
			for _, parameter := range parameters.Names {
				names = append(names, parameter.Name)
			}
		}
		if slices.Contains(names, "code") {
			takers[name] = names
		}
	}
	for _, file := range files {
		for node := range ast.Preorder(file) {
			if f, ok := node.(*ast.FuncDecl); ok {
				takes(f.Name.Name, f.Type)
			} else if set, ok := node.(*ast.AssignStmt); ok {
				if f, ok := set.Rhs[0].(*ast.FuncLit); ok {
					takes(lastName(set.Lhs[0]), f.Type)
				}
			}
		}
	}
	return takers
}

var codeLiteral = regexp.MustCompile(`^"[a-z0-9]+(-[a-z0-9]+)+"$`)

// isCode rules out the arguments of other functions that have the same name.
func isCode(e ast.Expr) bool {
	literal, ok := e.(*ast.BasicLit)
	return ok && codeLiteral.MatchString(literal.Value)
}

func lastName(e ast.Expr) string {
	if selector, ok := e.(*ast.SelectorExpr); ok {
		return selector.Sel.Name
	}
	return fmt.Sprint(e)
}

func field(literal *ast.CompositeLit, name string) ast.Expr {
	for _, e := range literal.Elts {
		if pair, ok := e.(*ast.KeyValueExpr); ok && fmt.Sprint(pair.Key) == name {
			return pair.Value
		}
	}
	return nil
}
