package main

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

func TestReport(t *testing.T) {
	file := filepath.Join(t.TempDir(), "sample_test.go")
	if err := os.WriteFile(file, []byte(`package sample
import ("os"; "testing")
func TestQuiet(t *testing.T)  { t.Log("passes") }
func TestLong(t *testing.T)   { t.Skip("part of make test-vm") }
func TestTool(t *testing.T)   { t.Run("sub", func(t *testing.T) { t.Skip("no groff") }) }
func TestBroken(t *testing.T) { t.Error("wrong result") }
func TestDies(t *testing.T)   { t.Log("last words"); os.Exit(3) }
`), 0o600); err != nil {
		t.Fatal(err)
	}
	events, _ := exec.CommandContext(t.Context(), "go", "test", "-json", file).Output() // fails on purpose
	var out strings.Builder
	skipped, err := report(bytes.NewReader(events), &out, false)
	if err != nil || len(skipped) != 1 || !strings.Contains(skipped[0], "no groff") {
		t.Errorf("skipped: %q, %v", skipped, err)
	}
	for text, want := range map[string]bool{"passes": false, "wrong result": true, "last words": true, "FAIL\t": true} {
		if strings.Contains(out.String(), text) != want {
			t.Errorf("the output has %q: %t\n%s", text, !want, &out)
		}
	}
}
