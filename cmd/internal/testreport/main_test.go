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
	var saved []string
	skipped, err := options{}.report(bytes.NewReader(events), &out, func(r result) { saved = append(saved, r.Test+" "+r.Result) })
	if got := strings.Join(saved, ", "); got != "TestQuiet pass, TestTool skip, TestBroken fail, TestDies fail" {
		t.Errorf("saved: %s", got)
	}
	if err != nil || len(skipped) != 1 || !strings.Contains(skipped[0], "no groff") {
		t.Errorf("skipped: %q, %v", skipped, err)
	}
	for text, want := range map[string]bool{"passes": false, "wrong result": true, "last words": true, "FAIL\t": true} {
		if strings.Contains(out.String(), text) != want {
			t.Errorf("the output has %q: %t\n%s", text, !want, &out)
		}
	}
}

func TestResume(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.WriteFile("sample_test.go", []byte(`package sample
import ("os"; "testing")
func TestOnce(t *testing.T)     { if os.Mkdir("once", 0o700) != nil { t.Error("ran again") } }
func TestOnceMore(t *testing.T) { if os.Mkdir("more", 0o700) == nil { os.Exit(3) } }
func TestLast(t *testing.T)     {}
`), 0o600); err != nil {
		t.Fatal(err)
	}
	args := []string{"-count", "1", "./sample_test.go"}
	for _, c := range []struct {
		commit, want string
		fails        bool
	}{
		{"one", "FAIL: long TestOnceMore in command-line-arguments (0s, at one)", true},
		{"two", "passed only on a later try: long TestOnceMore in command-line-arguments", false},
		{"three", "3 tests have passed, at one, two.", false},
	} {
		var out strings.Builder
		o := options{record: "record", target: "long", commit: c.commit}
		if err := o.run(args, &out); err != nil {
			t.Fatalf("the run does not continue: %v\n%s", err, &out)
		}
		if err := o.run(nil, &out); (err != nil) != c.fails || !strings.Contains(out.String(), c.want) {
			t.Errorf("want %q, got %v:\n%s", c.want, err, &out)
		}
	}
	var out strings.Builder
	if (options{record: "record", expected: "long other"}).run(nil, &out) == nil || !strings.Contains(out.String(), ")\nNOT RUN: other\n3 tests") {
		t.Errorf("a target without results:\n%s", &out)
	}
	if (options{}).run(args, &strings.Builder{}) == nil {
		t.Error("without a record, a failed test is no error")
	}
}

func TestResumeRepeatsUnfinishedWork(t *testing.T) {
	for name, source := range map[string]string{
		"a failure after the tests": `var ran bool
func TestA(*testing.T) { ran = true }
func TestMain(m *testing.M) { if m.Run(); ran { panic("late") } }`,
		"a skipped test of the target": `func TestA(*testing.T) {}
func TestB(t *testing.T) { t.Skip("part of make long") }`,
	} {
		t.Chdir(t.TempDir())
		t.Setenv("KINSTALL_TESTS", "long")
		if err := os.WriteFile("sample_test.go", []byte("package sample\nimport \"testing\"\n"+source), 0o600); err != nil {
			t.Fatal(err)
		}
		var out strings.Builder
		o := options{record: "record", target: "long"}
		for range 2 {
			if err := o.run([]string{"./sample_test.go"}, &out); err != nil || o.run(nil, &out) == nil {
				t.Errorf("%s: error %v, or a success:\n%s", name, err, &out)
			}
		}
	}
}

func TestResumeAfterAChangeOfTheCommand(t *testing.T) {
	t.Chdir(t.TempDir())
	for name, source := range map[string]string{
		"a_test.go": `func TestA(t *testing.T) { if !fixed { t.Fail() } }; var fixed bool`,
		"b_test.go": `func TestB(*testing.T) {}; func init() { fixed = true }`,
	} {
		if err := os.WriteFile(name, []byte("package sample\nimport \"testing\"\n"+source), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	var out strings.Builder
	o := options{record: "record", target: "long"}
	for _, args := range []string{"-run A ./a_test.go", "-run A|B ./a_test.go ./b_test.go"} {
		if err := o.run(strings.Fields(args), &out); err != nil {
			t.Fatal(err)
		}
	}
	if err := o.run(nil, &out); err != nil || !strings.Contains(out.String(), "passed only on a later try: long TestA") {
		t.Errorf("error %v:\n%s", err, &out)
	}
}
