package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// Bash completes step names, including the part after a colon.
func TestCompletionInBash(t *testing.T) {
	for line, want := range map[string]string{
		"kinstall explain lab.plan ":                "emei/unit:etcd.service emei/unit:kubelet.service cluster/node:emei --json",
		"kinstall explain lab.plan em":              "emei/unit:etcd.service emei/unit:kubelet.service",
		"kinstall explain lab.plan emei/unit:e":     "etcd.service", // bash treats the text before the colon as a separate word
		"kinstall explain lab.plan -j":              "-json",
		"kinstall explain lab.plan emei/unit:zebra": "",
	} {
		got := complete(t, "bash", `COMP_LINE=$1 COMP_POINT=${#1}; _kinstall; echo "${COMPREPLY[*]}"`, line)
		if got != want {
			t.Errorf("%q is completed to %q, want %q", line, got, want)
		}
	}
}

func TestCompletionInZsh(t *testing.T) {
	for word, want := range map[string]string{
		"em": "emei/unit:etcd.service emei/unit:kubelet.service cluster/node:emei --json", // the script offers all words, and zsh filters them by prefix later
		"-j": "emei/unit:etcd.service emei/unit:kubelet.service cluster/node:emei -json",
	} {
		// Replace compadd with a stub, because the real command works only in zsh's line editor.
		got := complete(t, "zsh", `compadd() { print -r -- ${(P)2} }; words=(kinstall explain lab.plan "$1") CURRENT=4; _kinstall`, word)
		if got != want {
			t.Errorf("%q is completed to %q, want %q", word, got, want)
		}
	}
}

func TestCompletionInFish(t *testing.T) {
	for line, want := range map[string]string{
		"kinstall explain lab.plan emei/": "emei/unit:etcd.service emei/unit:kubelet.service",
		"kinstall explain lab.plan -j":    "-json",
		"kinstall explain lab.plan --j":   "--json",
	} {
		if got := complete(t, "fish", `complete -C $argv[1]`, line); got != want {
			t.Errorf("%q is completed to %q, want %q", line, got, want)
		}
	}
}

// The function complete starts a shell, loads kinstall's completion script, and runs the test's
// script. It returns the words that the test's script prints. kinstall itself is replaced with a
// stub that offers four completions.
func complete(t *testing.T, shell, script, arg string) string {
	t.Helper()
	program, err := exec.LookPath(shell)
	if err != nil {
		t.Skip("no " + shell)
	}
	dir := t.TempDir()
	write(t, filepath.Join(dir, "kinstall"), "#!/bin/sh\nprintf '%s\\n' emei/unit:etcd.service emei/unit:kubelet.service cluster/node:emei --json\n")
	if err := os.Chmod(filepath.Join(dir, "kinstall"), 0o700); err != nil {
		t.Fatal(err)
	}
	completion, err := completionScripts.ReadFile("completion." + shell)
	if err != nil {
		t.Fatal(err)
	}
	args := []string{"-c", string(completion) + script, shell, arg}
	switch shell {
	case "zsh":
		args[1] = "compdef() { }\n" + args[1]
	case "fish":
		args = []string{"-N", "-c", args[1], arg}
	}
	cmd := exec.Command(program, args...)
	cmd.Env = append(os.Environ(), "PATH="+dir+":"+os.Getenv("PATH"), "HOME="+dir)
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v: %s", arg, err, out)
	}
	return strings.Join(strings.Fields(string(out)), " ")
}

// A completion request never runs the command.
func TestCompletionRunsNothing(t *testing.T) {
	for _, args := range [][]string{{"apply", "lab.hcl", "-yes"}, {"apply", "-yes", "--", "lab.hcl"}, {"init", "new.hcl"}} {
		th := newTestHarness(t)
		th.fleet.apply = succeed
		th.run(append(args, completionFlag)...)
		if len(th.fleet.calls) > 0 {
			t.Errorf("%v: %v", args, th.fleet.calls)
		}
		if _, err := os.Stat("new.hcl"); err == nil {
			t.Error("a file was written")
		}
	}
}
