package docs

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// TestCodes checks that every problem, risk and finding has a code, and that troubleshooting.md
// lists exactly these codes. CI jobs of users depend on them, so a listed code must not disappear.
func TestCodes(t *testing.T) {
	page, err := os.ReadFile("guides/troubleshooting.md")
	if err != nil {
		t.Fatal(err)
	}
	codes := codesIn(t, "../plan")
	for code, place := range codes {
		if !strings.Contains(string(page), "`"+code+"`") {
			t.Errorf("%s: add the code %s to troubleshooting.md", place, code)
		}
	}
	lists := regexp.MustCompile("(?m)^(?:\\| [a-z-]* ?\\|? ?|For these codes.*?: )?((?:`[a-z0-9]+(?:-[a-z0-9]+)+`(?:, )?)+)")
	for _, list := range lists.FindAllStringSubmatch(string(page), -1) {
		for code := range strings.SplitSeq(strings.ReplaceAll(list[1], "`", ""), ", ") {
			if _, ok := codes[code]; !ok && code != "" {
				t.Errorf("troubleshooting.md lists the code %s, which kinstall no longer reports", code)
			}
		}
	}
}

// codesIn returns the strings that are used as a field Code, a constant Code… or a parameter code,
// each with one position. It fails the test for a message that lacks the field.
func codesIn(t *testing.T, root string) map[string]token.Position {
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
	codes := map[string]token.Position{}
	add := func(e ast.Expr) {
		if literal, ok := e.(*ast.BasicLit); ok {
			code, _ := strconv.Unquote(literal.Value)
			codes[code] = files.Position(e.Pos())
		}
	}
	for _, all := range packages {
		takers := codeParameters(all)
		for _, file := range all {
			for node := range ast.Preorder(file) {
				switch n := node.(type) {
				case *ast.CompositeLit:
					if code := field(n, "Code"); code != nil {
						add(code)
					} else if field(n, "Summary") != nil && (field(n, "Host") != nil || field(n, "Impact") != nil) {
						t.Errorf("%s: the message has no code", files.Position(n.Pos()))
					}
				case *ast.ValueSpec:
					if strings.HasPrefix(n.Names[0].Name, "Code") && len(n.Values) > 0 {
						add(n.Values[0])
					}
				case *ast.CallExpr:
					if at, ok := takers[lastName(n.Fun)]; ok && at < len(n.Args) && isCode(n.Args[at]) {
						add(n.Args[at])
					}
				}
			}
		}
	}
	return codes
}

// codeParameters returns the position of the parameter "code", by the name of its function.
func codeParameters(files []*ast.File) map[string]int {
	takers := map[string]int{"DestructiveFor": 0}
	takes := func(name string, f *ast.FuncType) {
		var names []string
		for _, parameters := range f.Params.List {
			for _, parameter := range parameters.Names {
				names = append(names, parameter.Name)
			}
		}
		if at := slices.Index(names, "code"); at >= 0 {
			takers[name] = at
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
