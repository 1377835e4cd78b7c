package main

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/kinstall/kinstall/cmd/internal/exit"
	"github.com/kinstall/kinstall/cmd/internal/kubeadm/convert"
	"github.com/kinstall/kinstall/provision/sshtest"
)

func TestImportArguments(t *testing.T) {
	th := newTestHarness(t)
	write(t, "bad.hcl", "ssh {\n")
	for want, args := range map[string][]string{
		"expected one control-plane node": {},
		"is not [USER@]HOST[:PORT]":       {"root@127.0.0.1:port"},
		"lab.hcl already exists":          {"-out", "lab.hcl", "127.0.0.1"},
		"bad.hcl":                         {"-settings", "bad.hcl", "127.0.0.1"},
	} {
		if code := th.run(append([]string{"import"}, args...)...); code != exit.Failure || !strings.Contains(th.err.String(), want) {
			t.Errorf("%v: exit code %d: %s", args, code, th.err.String())
		}
	}
}

func TestImportConnects(t *testing.T) {
	th := newTestHarness(t)
	t.Setenv("HOME", t.TempDir())
	server := sshtest.New(t, sshtest.Options{Handler: func(string, io.Reader, io.Writer, io.Writer) int { return 1 }})
	target := server.Target("cp1")
	write(t, "site.hcl", fmt.Sprintf("variable \"file\" { default = %q }\nssh { known_hosts = var.file }\n", target.KnownHosts))
	code := th.run("import", "-settings", "site.hcl", "-ssh-key", target.KeyFiles[0], target.User+"@"+server.Addr())
	if code == exit.OK || server.Counts().Execs == 0 {
		t.Errorf("exit code %d after %d commands: %s", code, server.Counts().Execs, th.err.String())
	}
}

func TestImportWritesAllOrNothing(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "inventory.hcl")
	result := &convert.Result{PKIDir: filepath.Join(dir, "pki"), PKI: map[string]convert.File{"a.key": {Secret: true}}, Files: map[string]convert.File{"x": {}}}
	write(t, filepath.Join(dir, "x"), "mine")
	if err := writeImport(file, result); err == nil {
		t.Error("an existing file was overwritten")
	}
	if entries, _ := os.ReadDir(dir); len(entries) != 1 {
		t.Errorf("a failed import left %v", entries)
	}
	result.Files = nil
	if err := writeImport(file, result); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"pki", "pki/a.key"} {
		if info, err := os.Stat(filepath.Join(dir, name)); err != nil || info.Mode().Perm()&0o077 != 0 {
			t.Errorf("%s is not private: %v", name, err)
		}
	}
}

func TestImportIgnoresOnlyFindingsWithAnID(t *testing.T) {
	th := newTestHarness(t)
	a := &app{Console: th.console}
	findings := []convert.Finding{{ID: "a", Text: "first"}, {Text: "second\x1b[2J"}}
	if err := a.reportFindings(findings[:1], []string{"a"}); err != nil {
		t.Error(err)
	}
	if err := a.reportFindings(findings, []string{"a", ""}); err == nil || strings.Contains(th.err.String(), "first") || strings.Contains(th.err.String(), "\x1b") {
		t.Errorf("got %v: %q", err, th.err.String())
	}
}
