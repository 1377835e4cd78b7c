package shelltest

import (
	"encoding/json"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// computed stands for a part of a string that Go computes.
const computed = "${computed}"

// shellcheck stops reading a script at these findings.
const cannotParse, unmatchedKeyword = 1072, 1089

var (
	shellSyntax = regexp.MustCompile(`(?m)>/dev/null|>&2|; (then|do)$|^\s*(if|for|while|until) .*; (then|do) |\$\(|"\$\w| \|\| | && | -- |^(systemctl|ctr|docker|ip|cat|echo|printf|timeout|journalctl|grep|swapoff|sysctl|modprobe|mkdir|rm) -`)
	// Hints, help, CEL and regular expressions can resemble scripts.
	otherSyntax = regexp.MustCompile(`^(?:[^"'#\n]|\w')*(\b[Tt]he |\x60)|has\(request\.|^"\\\$|^\$\([A-Z_]*\)?$| && $`)
	verb        = regexp.MustCompile(`%(\[\d+\])?[0-9.]*[a-zA-Z%]`)
	// Computed parts that start a line, and are followed by a word, are whole lines.
	computedLines = regexp.MustCompile(`(?m)^\s*(?:\$\{computed\})+([a-z\[{}()#\t])`)
	// These computed parts are a list, a redirection and a part of a name.
	computedSyntax = strings.NewReplacer(" in"+computed, " in "+computed, `.err" `+computed, `.err"`, computed+"=$(", "x=$(")
)

// accepted has a part of each line whose findings are no defects.
var accepted = []string{
	// Word splitting is intended.
	"$(saved directory ", `$(cat "$originals/gone")`, "/cgroup.procs)", "$(processes)", " compact $(",
	// These are plain words.
	" -M do ", "found=file",
	// Only the last directory must be private.
	"mkdir -p -m 0700 -- ",
}

// incomplete counts each file's strings that can't be parsed alone, such as the start of a loop.
var incomplete = map[string]int{
	"plan-internal-preflight-containerd.go":  1,
	"plan-resource-file_imports.go":          2,
	"provision-internal-hostapply-routes.go": 1,
	"provision-internal-service-selinux.go":  1,
	"provision-internal-service-unit.go":     2,
}

// TestShellcheckStrings checks each string expression of the product that has shell syntax. It thus
// sees the scripts that `kinstall explain` does not record, but sees each expression alone.
func TestShellcheckStrings(t *testing.T) {
	if os.Getenv("KINSTALL_TESTS") == "" {
		t.Skip("part of make test-lab")
	}
	if _, err := exec.LookPath("shellcheck"); err != nil {
		t.Skip(err)
	}
	// Other strings set and use the variables (SC2154, SC2034). "name=" sets an empty value (SC1007).
	// The header has "set -e" (SC2164), and Go quotes the computed values (SC2027).
	// dash, bash and BusyBox have "test -G" and "test -O" (SC3066, SC3067).
	shellcheck := exec.Command("shellcheck", "--shell=sh", "--severity=warning", "--format=json", "--exclude=SC2154,SC2034,SC1007,SC2164,SC2027,SC3066,SC3067")
	shellcheck.Dir = t.TempDir()
	scripts := shellStrings(t)
	for name, script := range scripts {
		if err := os.WriteFile(filepath.Join(shellcheck.Dir, name), []byte(script), 0o600); err != nil {
			t.Fatal(err)
		}
		shellcheck.Args = append(shellcheck.Args, name)
	}
	var findings []struct {
		File, Message string
		Line, Code    int
	}
	if out, err := shellcheck.Output(); json.Unmarshal(out, &findings) != nil || len(scripts) < 150 {
		t.Fatalf("%d strings: %v\n%s", len(scripts), err, out)
	}
	unparsed, counts := map[string]bool{}, map[string]int{}
	for _, f := range findings {
		if file, _, _ := strings.Cut(f.File, ":"); incomplete[file] > 0 && (f.Code == cannotParse || f.Code == unmatchedKeyword) {
			unparsed[f.File] = true
			counts[file]++
		}
	}
	if !maps.Equal(counts, incomplete) {
		t.Errorf("strings with syntax errors: got %v, want %v", slices.Sorted(maps.Keys(unparsed)), incomplete)
	}
	for _, f := range findings {
		line := strings.Split(scripts[f.File], "\n")[f.Line-1]
		if !unparsed[f.File] && !slices.ContainsFunc(accepted, func(part string) bool { return f.Code != cannotParse && strings.Contains(line, part) }) {
			t.Errorf("%s: SC%d: %s\n%s", f.File, f.Code, f.Message, line)
		}
	}
	t.Log(len(scripts), "strings")
}

// shellStrings returns the strings with shell syntax, by their position.
func shellStrings(t *testing.T) map[string]string {
	t.Chdir("../../..")
	scripts, files := map[string]string{}, token.NewFileSet()
	visit := func(n ast.Node) bool {
		text := textOf(n)
		if !shellSyntax.MatchString(text) {
			return true
		}
		if !otherSyntax.MatchString(text) {
			name := strings.ReplaceAll(files.Position(n.Pos()).String(), "/", "-")
			scripts[name] = computedLines.ReplaceAllString(computedSyntax.Replace(text), ":\n$1")
		}
		return false
	}
	for _, root := range []string{"cmd/internal", "cmd/kinstall", "plan", "provision"} {
		err := filepath.WalkDir(root, func(path string, _ fs.DirEntry, err error) error {
			if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "test.go") {
				return err
			}
			file, err := parser.ParseFile(files, path, nil, parser.SkipObjectResolution)
			if err == nil {
				ast.Inspect(file, visit)
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return scripts
}

// textOf evaluates string literals, concatenations and formats.
func textOf(n ast.Node) string {
	switch n := n.(type) {
	case *ast.BasicLit:
		if text, err := strconv.Unquote(n.Value); err == nil {
			return text
		}
	case *ast.BinaryExpr:
		if n.Op == token.ADD {
			return textOf(n.X) + textOf(n.Y)
		}
	case *ast.CallExpr:
		if f, ok := n.Fun.(*ast.SelectorExpr); ok {
			if i, ok := map[string]int{"Sprintf": 0, "Fprintf": 1}[f.Sel.Name]; ok {
				return verb.ReplaceAllStringFunc(textOf(n.Args[i]), func(v string) string {
					if v == "%%" {
						return "%"
					}
					return computed
				})
			}
		}
	}
	return computed
}
