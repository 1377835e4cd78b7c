// Package shelltest runs host scripts in tests, on a machine that seems to have only basic tools.
package shelltest

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// Hostile is an argument that creates a file if a script evaluates it. Run fails in that case.
const Hostile = `a'b"c $(touch injected) ; touch injected`

// Parse fails the test if a script has a syntax error.
func Parse(t *testing.T, name, script string) {
	t.Helper()
	if out, err := exec.Command("sh", "-n", "-c", script).CombinedOutput(); err != nil {
		t.Errorf("%s: %s", name, out)
	}
}

// Run runs a script with "set -eu". No package manager or container runtime is in its PATH.
func Run(t *testing.T, script string) (stdout, stderr string, err error) {
	t.Helper()
	dir := t.TempDir()
	for _, tool := range strings.Fields("awk cat grep sed sort touch uname") {
		path, err := exec.LookPath(tool)
		if err == nil {
			err = os.Symlink(path, filepath.Join(dir, tool))
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	var out, errs strings.Builder
	cmd := exec.Command("sh", "-eu", "-c", script)
	cmd.Dir, cmd.Env, cmd.Stdout, cmd.Stderr = dir, []string{"PATH=" + dir}, &out, &errs
	err = cmd.Run()
	if _, missing := os.Stat(filepath.Join(dir, "injected")); missing == nil {
		t.Errorf("the script evaluates an argument:\n%s", script)
	}
	return out.String(), errs.String(), err
}
