package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/kinstall/kinstall/cmd/internal/exit"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/saved"
)

// TestSavedPlans saves a plan, optionally changes the inputs or hosts, and then shows or applies
// the plan.
func TestSavedPlans(t *testing.T) {
	const observed = "observe shaolin,wudang,emei,huashan"
	locked := []string{"lock shaolin,wudang,emei,huashan for kinstall apply", observed}
	nothing := append(append([]string{}, locked...), "release", "close")
	applied := append(append([]string{}, locked...), "apply", "release", "close")
	for _, s := range []struct {
		name  string
		plan  []string // the command that saves the plan; default: plan lab.hcl -out lab.plan
		moved func(*testHarness)
		args  []string // the command under test; default: apply lab.plan
		code  int
		calls []string
	}{
		{name: "saved-apply", calls: applied},
		{name: "saved-apply-json", args: []string{"apply", "lab.plan", "-yes", "-json"}, calls: applied},
		{name: "saved-show", args: []string{"show", "lab.plan"}, calls: []string{}},
		{name: "saved-show-addresses", args: []string{"show", "lab.plan", "-show-addresses"}, calls: []string{}},
		{name: "saved-graph", args: []string{"graph", "lab.plan"}, calls: []string{}},
		{name: "saved-graph-mermaid", args: []string{"graph", "lab.plan", "-format", "mermaid", "-limit", "emei"}, calls: []string{}},
		{name: "saved-graph-format", args: []string{"graph", "lab.plan", "-format", "svg"}, code: exit.Failure, calls: []string{}},
		{name: "saved-graph-limit", args: []string{"graph", "lab.plan", "-limit", "nobody"}, code: exit.Failure, calls: []string{}},
		{name: "saved-graph-inventory", args: []string{"graph", "lab.hcl"}, code: exit.Failure, calls: []string{}},
		{name: "saved-explain", args: []string{"explain", "lab.plan", "emei/file:/etc/kinstall.conf"}, calls: []string{}},
		{name: "saved-explain-unit", args: []string{"explain", "lab.plan", "emei", "unit", "kinstall.service", "-verbose"}, calls: []string{}},
		{name: "saved-explain-json", args: []string{"explain", "lab.plan", "emei/file:/etc/kinstall.conf", "-json"}, calls: []string{}},
		{name: "saved-explain-older", moved: withoutScripts, args: []string{"explain", "lab.plan", "emei/unit:kinstall.service"}, calls: []string{}},
		{name: "saved-explain-misspelt", args: []string{"explain", "lab.plan", "emei/unit:kinstal.service"}, code: exit.Failure, calls: []string{}},
		{name: "saved-explain-unchanged", args: []string{"explain", "lab.plan", "huashan/file:/etc/kinstall.conf"}, code: exit.Failure, calls: []string{}},
		{name: "saved-explain-which", args: []string{"explain", "lab.plan"}, code: exit.Failure, calls: []string{}},
		{name: "saved-completion", args: []string{"explain", "lab.plan", completionFlag}, calls: []string{}},
		{name: "saved-explain-inventory", args: []string{"explain", "lab.hcl", "emei/file:/etc/kinstall.conf"}, calls: []string{observed, "close"}},
		{name: "saved-show-inventory", args: []string{"show", "lab.hcl"}, code: exit.Failure, calls: []string{}},
		{name: "saved-show-absent", args: []string{"show", "no.plan"}, code: exit.Failure, calls: []string{}},
		{name: "saved-show-which", args: []string{"show"}, code: exit.Failure, calls: []string{}},
		{name: "saved-plan-of-plan", args: []string{"plan", "lab.plan"}, code: exit.Failure, calls: []string{}},
		{name: "saved-over-inventory", args: []string{"plan", "lab.hcl", "-out", "lab.hcl"}, code: exit.Failure, calls: []string{}},
		{name: "saved-over-plan", args: []string{"plan", "lab.hcl", "-out", "lab.plan"}, calls: []string{observed, "close"}},
		{name: "saved-limit", plan: []string{"plan", "lab.hcl", "-out", "lab.plan", "-limit", "emei"},
			calls: []string{"lock emei for kinstall apply", "observe emei", "apply", "release", "close"}},
		{name: "saved-limit-again", args: []string{"apply", "lab.plan", "-limit", "emei"}, code: exit.Failure, calls: []string{}},
		{name: "saved-done", moved: noChanges, calls: applied},
		{name: "saved-inventory-changed", moved: func(th *testHarness) { write(th.t, "lab.hcl", labInventory+"\n# a word more\n") }, code: exit.Stale, calls: nothing},
		{name: "saved-inventory-gone", moved: func(th *testHarness) {
			if err := os.Remove("lab.hcl"); err != nil {
				th.t.Error(err)
			}
		}, code: exit.Failure, calls: []string{}},
		{name: "saved-variable-changed", moved: func(th *testHarness) {
			th.console.Environ = append(th.console.Environ, "KINSTALL_VAR_version=1.36.2")
		}, code: exit.Stale, calls: nothing},
		{name: "saved-host-moved", moved: func(th *testHarness) { th.fleet.observe = overwritten(th, "huashan") }, code: exit.Stale, calls: nothing},
		{name: "saved-host-moved-json", moved: func(th *testHarness) { th.fleet.observe = overwritten(th, "huashan") },
			args: []string{"apply", "lab.plan", "-yes", "-json"}, code: exit.Stale, calls: nothing},
		{name: "saved-other-change", moved: func(th *testHarness) { th.fleet.observe = overwritten(th, "emei") }, code: exit.Stale, calls: nothing},
		{name: "saved-failed", moved: func(th *testHarness) { th.fleet.apply = failFirst(exitFailed("write file")) }, code: exit.Failure, calls: applied},
		{name: "saved-unreachable", moved: emeiIsDown, code: exit.Unreachable, calls: nothing},
		{name: "saved-format", moved: func(th *testHarness) { edit(th.t, "lab.plan", `"kinstall_plan": 1,`, `"kinstall_plan": 2,`) }, code: exit.Failure, calls: []string{}},
		{name: "saved-version", moved: func(th *testHarness) {
			edit(th.t, "lab.plan", `"version": "development version"`, `"version": "0.1.0"`)
		}, code: exit.Stale, calls: nothing},
		{name: "saved-garbage", moved: func(th *testHarness) { edit(th.t, "lab.plan", `"salt"`, `"pepper"`) }, code: exit.Failure, calls: []string{}},
		{name: "saved-hostile", moved: func(th *testHarness) { edit(th.t, "lab.plan", `"emei"`, `"emei\u001b[2J"`) },
			args: []string{"show", "lab.plan"}, calls: []string{}},
	} {
		t.Run(s.name, func(t *testing.T) {
			th := newTestHarness(t)
			th.fleet.apply = succeed
			if s.plan == nil {
				s.plan = []string{"plan", "lab.hcl", "-out", "lab.plan"}
			}
			if code := th.run(s.plan...); code != exit.OK {
				t.Fatalf("exit code %d: %s", code, th.err.String())
			}
			if s.moved != nil {
				s.moved(th)
			}
			if s.args == nil {
				s.args = []string{"apply", "lab.plan"}
			}
			th.fleet.calls = nil
			code := th.run(s.args...)
			if code != s.code {
				t.Errorf("exit code %d, want %d", code, s.code)
			}
			if diff := cmp.Diff(s.calls, append([]string{}, th.fleet.calls...)); diff != "" {
				t.Errorf("calls (-want +got):\n%s", diff)
			}
			golden(t, s.name+".txt", fmt.Sprintf("$ kinstall %s\n%s--- stderr\n%s--- exit code %d\n", strings.Join(s.args, " "), th.out.String(), th.err.String(), code))
		})
	}
}

// withoutScripts removes the scripts from the plan, as if an older kinstall had written it.
func withoutScripts(th *testHarness) {
	content, err := os.ReadFile("lab.plan")
	if err != nil {
		th.t.Fatal(err)
	}
	p, err := saved.Decode(content)
	if err != nil {
		th.t.Fatal(err)
	}
	p.Scripts = nil
	if content, err = p.Encode(); err != nil {
		th.t.Fatal(err)
	}
	write(th.t, "lab.plan", string(content))
}

// The show command prints the same output as the plan command. Only the owner can read the saved
// plan.
func TestSavedPlanMatchesPrintedPlan(t *testing.T) {
	th := newTestHarness(t)
	for _, flags := range [][]string{nil, {"-json"}, {"-verbose"}} {
		if code := th.run(append([]string{"plan", "lab.hcl", "-out", "lab.plan"}, flags...)...); code != exit.OK {
			t.Fatalf("exit code %d: %s", code, th.err.String())
		}
		printed := th.out.String()
		info, err := os.Stat("lab.plan")
		if err != nil {
			t.Fatal(err)
		}
		if info.Mode() != 0o600 {
			t.Errorf("mode %v", info.Mode())
		}
		if code := th.run(append([]string{"show", "lab.plan"}, flags...)...); code != exit.OK {
			t.Fatalf("exit code %d: %s", code, th.err.String())
		}
		if diff := cmp.Diff(printed, th.out.String()); diff != "" {
			t.Errorf("%v: shown is something else than what was printed (-printed +shown):\n%s", flags, diff)
		}
	}
}

// A variable's value may be secret. The plan stores only its digest, so apply needs the value
// again.
func TestSavedPlanKeepsNoVariables(t *testing.T) {
	th := newTestHarness(t)
	th.fleet.apply = succeed
	write(t, "lab.hcl", labInventory+"\nvariable \"password\" {\n  type = string\n}\n")
	if code := th.run("plan", "lab.hcl", "-var", "password=open sesame", "-out", "lab.plan"); code != exit.OK {
		t.Fatalf("exit code %d: %s", code, th.err.String())
	}
	content, err := os.ReadFile("lab.plan")
	if err != nil {
		t.Fatal(err)
	}
	if strings.Contains(string(content), "sesame") {
		t.Error("the value is in the file")
	}
	for value, want := range map[string]int{"open sesame": exit.OK, "open barley": exit.Stale} {
		if code := th.run("apply", "lab.plan", "-var", "password="+value); code != want {
			t.Errorf("%s: exit code %d, want %d: %s", value, code, want, th.err.String())
		}
	}
}

// The function overwritten simulates a manual edit of a managed file on a host.
func overwritten(th *testHarness, host string) func(context.Context) error {
	return func(context.Context) error {
		o, ok := th.fleet.observed.Hosts[host]
		if !ok {
			return errors.New("no such host")
		}
		o.Facts.Put(fact.Key{Kind: fact.KindFile, Name: "/etc/kinstall.conf"},
			fact.File{Exists: true, Type: "file", Mode: 0o644, Owner: "root", Group: "root", SHA256: strings.Repeat("ab", 32), Content: []byte("by hand\n"), HasContent: true})
		th.fleet.observed.Hosts[host] = o
		return nil
	}
}

func edit(t *testing.T, path, old, replacement string) {
	t.Helper()
	content, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(string(content), old) {
		t.Fatalf("%s does not hold %s", path, old)
	}
	write(t, path, strings.ReplaceAll(string(content), old, replacement))
}
