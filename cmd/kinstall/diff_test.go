package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/kinstall/kinstall/cmd/internal/exit"
	"github.com/kinstall/kinstall/plan/inventory"
)

func TestDiffOfFirstInstallation(t *testing.T) {
	th := newTestHarness(t)
	starter := string(inventory.Starter())
	expect := func(line string, code int, want string) {
		t.Helper()
		if got := th.run(strings.Fields(line)...); got != code || !strings.Contains(th.out.String()+th.err.String(), want) {
			t.Errorf("%s: exit code %d, want %d and %q:\n%s%s", line, got, code, want, th.out.String(), th.err.String())
		}
	}
	write(t, "other.hcl", starter)
	expect("diff other.hcl", exit.OK, "first installation")
	expect("diff", exit.Failure, "inventory.hcl does not exist")

	write(t, "inventory.hcl", starter)
	expect("diff", exit.OK, "first installation")
	golden(t, "diff-first.txt", th.out.String())
	expect("diff ./inventory.hcl -detailed-exitcode", exit.Changes, "first installation")
	expect("diff inventory.hcl -verbose", exit.OK, "--etcd-servers=")
	expect("diff other.hcl", exit.OK, "No changes.")
	expect("diff /dev/null other.hcl", exit.OK, "first installation")
	if code := th.run("diff", "", "inventory.hcl"); code == exit.OK {
		t.Error("an empty OLD counts as a first installation")
	}

	write(t, "inventory.hcl", strings.ReplaceAll(starter, "192.0.2.", "11.0.2."))
	expect("diff", exit.OK, "[public-ports]")
	if files, _ := os.ReadDir("."); len(files) != 3 {
		t.Errorf("diff has written files: %v", files)
	}
}

func TestDiffExitCodes(t *testing.T) {
	th := newTestHarness(t)
	for name, more := range map[string]string{"valid": "", "invalid": "rollout { drains = false }\n", "later": "rollout { drain = false }\n"} {
		write(t, name+".hcl", string(inventory.Starter())+more)
	}
	for _, c := range []struct {
		args string
		code int
		want string
	}{
		{"valid.hcl invalid.hcl", exit.Failure, "Unknown attribute"},
		{"valid.hcl missing.hcl", exit.Failure, "does not exist"},
		{"invalid.hcl valid.hcl", exit.OK, "OLD is invalid"},
		{"invalid.hcl valid.hcl -detailed-exitcode", exit.Changes, "OLD is invalid"},
		{"valid.hcl later.hcl -detailed-exitcode", exit.OK, "Nothing to apply now"},
	} {
		if code := th.run(strings.Fields("diff -format markdown " + c.args)...); code != c.code || !strings.Contains(th.out.String(), c.want) {
			t.Errorf("%v: exit code %d:\n%s", c, code, th.out.String())
		}
	}
}

func TestDiffOfExampleInventories(t *testing.T) {
	dir, err := filepath.Abs("../../inventories")
	if err != nil {
		t.Fatal(err)
	}
	th := newTestHarness(t)
	for _, name := range []string{"haproxy", "local", "pools", "single", "three-masters", "virtual-address"} {
		if code := th.run("diff", filepath.Join(dir, name+".hcl")); code != exit.OK || strings.Count(th.out.String(), "\n") > 50 {
			t.Errorf("%s: exit code %d, want a screen:\n%s%s", name, code, th.out.String(), th.err.String())
		}
	}
}
