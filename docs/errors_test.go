package docs

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

const errorsHead = `
## Errors without a code

| message | hint |
|---|---|
`

// errorsTable lists the errors without a code that have their own type, or a literal with a hint.
func errorsTable(t *testing.T) string {
	var rows []string
	for _, m := range messages(t, "../plan", "../provision") {
		rows = append(rows, fmt.Sprintf("| %s | %s |\n", cell(m.text), cell(m.hint)))
	}
	slices.SortFunc(rows, func(a, b string) int {
		return strings.Compare(strings.ToLower(strings.TrimLeft(a, "|…:;, ")), strings.ToLower(strings.TrimLeft(b, "|…:;, ")))
	})
	return errorsHead + strings.Join(slices.Compact(rows), "")
}

// cell returns text as the content of a table's cell.
var cell = strings.NewReplacer("|", `\|`, "\n", " ").Replace

// message is a string in the source, with "…" in place of each value.
type message struct{ text, hint string }

var word = regexp.MustCompile(`\pL\S*`)

// The method says reports whether the message has more than three words. A shorter string is only a
// format, such as "%s: %w", and need not be documented.
func (m message) says() bool { return len(word.FindAllString(m.text, -1)) > 3 }

func messages(t *testing.T, roots ...string) []message {
	var all []message
	for _, root := range roots {
		err := filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
			switch {
			case err != nil:
				return err
			case entry.IsDir() && slices.Contains([]string{"inventory", "render", "sshtest"}, entry.Name()): // inventory messages have their own page
				return filepath.SkipDir
			case filepath.Ext(path) != ".go" || strings.HasSuffix(path, "_test.go"):
				return nil
			}
			var s source
			if s.file, err = parser.ParseFile(token.NewFileSet(), path, nil, 0); err != nil {
				return err
			}
			for _, declared := range s.file.Decls {
				var ok bool
				if s.function, ok = declared.(*ast.FuncDecl); !ok { // a declaration outside a function gets an empty placeholder function
					s.function = &ast.FuncDecl{Name: ast.NewIdent("_"), Type: &ast.FuncType{Params: &ast.FieldList{}}}
				}
				ast.Inspect(declared, s.look)
			}
			all = append(all, s.found...)
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	if len(all) < 30 {
		t.Fatalf("only %d messages were found", len(all))
	}
	return all
}

// source is a file that is searched for messages, one function at a time.
type source struct {
	file     *ast.File
	function *ast.FuncDecl
	hint     string // of the messages that are being added
	found    []message
}

func (s *source) look(node ast.Node) bool {
	switch n := node.(type) {
	case *ast.CompositeLit:
		var said, hint ast.Expr
		for _, e := range n.Elts {
			if field, ok := e.(*ast.KeyValueExpr); ok {
				switch fmt.Sprint(field.Key) {
				case "Code":
					return true
				case "hint", "Hint", "Advice", "Detail":
					hint = field.Value
				case "Summary", "Err", "Reason", "text":
					said = field.Value
				}
			}
		}
		if hint != nil && said != nil {
			s.add(said, template(hint))
		}
	case *ast.ReturnStmt:
		if s.function.Recv != nil && s.function.Name.Name == "Error" && len(n.Results) == 1 {
			s.add(n.Results[0], s.hintOfReceiver())
		} else if len(n.Results) == 2 {
			if change, ok := n.Results[0].(*ast.CompositeLit); ok && fmt.Sprint(change.Type) == "Change" {
				s.add(n.Results[1], "") // record the error that a resource's Diff method returns
			}
		}
	}
	return true
}

// hintOfReceiver returns the text of the method Hint that belongs to the current method's type, if
// that text is always the same.
func (s *source) hintOfReceiver() string {
	receiver := func(f *ast.FuncDecl) string { return types.ExprString(f.Recv.List[0].Type) }
	for _, declared := range s.file.Decls {
		if f, ok := declared.(*ast.FuncDecl); ok && f.Name.Name == "Hint" && f.Recv != nil && receiver(f) == receiver(s.function) {
			if only, ok := f.Body.List[0].(*ast.ReturnStmt); ok {
				return template(only.Results[0])
			}
		}
	}
	return ""
}

// The method add records the text of an expression as a message. If that text is too short to be a
// message, the method records the values that are assigned to the expression's variables instead.
func (s *source) add(e ast.Expr, hint string) {
	if s.hint = hint; s.note(e) {
		return
	}
	ast.Inspect(e, func(node ast.Node) bool {
		if variable, ok := node.(*ast.Ident); ok {
			s.follow(variable.Name)
		}
		return true
	})
}

func (s *source) note(e ast.Expr) bool {
	m := message{gaps.ReplaceAllString(wording(e), "${2}…"), s.hint}
	if m.says() {
		s.found = append(s.found, m)
	}
	return m.says()
}

// The method follow records each value that is assigned to a variable as a message. If the variable
// is a function parameter, the method also records the arguments that callers in the same file pass
// for it.
func (s *source) follow(variable string) {
	takers := map[string]int{} // the parameter's position, by function name
	takes := func(name string, f *ast.FuncType) {
		at := 0
		for _, field := range f.Params.List {
			for _, parameter := range field.Names {
				if parameter.Name == variable {
					takers[name] = at
				}
				at++
			}
		}
	}
	takes(s.function.Name.Name, s.function.Type)
	ast.Inspect(s.function, func(node ast.Node) bool {
		if set, ok := node.(*ast.AssignStmt); ok && set.Tok != token.ADD_ASSIGN && len(set.Lhs) == len(set.Rhs) {
			for i, to := range set.Lhs {
				if f, ok := set.Rhs[i].(*ast.FuncLit); ok {
					takes(fmt.Sprint(to), f.Type)
				} else if fmt.Sprint(to) == variable {
					s.note(set.Rhs[i])
				}
			}
		}
		return true
	})
	ast.Inspect(s.file, func(node ast.Node) bool {
		if call, ok := node.(*ast.CallExpr); ok {
			name := fmt.Sprint(call.Fun)
			if method, ok := call.Fun.(*ast.SelectorExpr); ok {
				name = method.Sel.Name
			}
			if at, ok := takers[name]; ok && at < len(call.Args) {
				s.note(call.Args[at])
			}
		}
		return true
	})
}

var values = regexp.MustCompile(`%(\[\d+\])?[-+#]*[\d.]*[a-zA-Z]|\$\d`)

// The function wording returns the text that an expression produces, with "…" in place of each
// value that is known only at run time.
func wording(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.BasicLit:
		text, _ := strconv.Unquote(e.Value)
		return strings.ReplaceAll(values.ReplaceAllString(text, "…"), "%%", "%")
	case *ast.BinaryExpr:
		return wording(e.X) + wording(e.Y)
	case *ast.CallExpr:
		if f, ok := e.Fun.(*ast.SelectorExpr); ok && slices.Contains([]string{"Sprintf", "Errorf", "New"}, f.Sel.Name) {
			return wording(e.Args[0])
		}
	}
	return "…"
}
