package lab

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

func TestHostWithoutApt(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("PATH", dir)
	install := func(name string) {
		if err := os.WriteFile(filepath.Join(dir, name), nil, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	install("ssh")
	err := checkPackageManager()
	if err == nil || strings.Contains(err.Error(), "ssh,") {
		t.Fatalf("without apt-get, and with ssh: %v", err)
	}
	for _, missing := range []string{"apt-get", "dpkg-deb", "debootstrap", "systemd-nspawn"} {
		if !strings.Contains(err.Error(), missing) {
			t.Errorf("%q does not name %s", err, missing)
		}
	}
	install("apt-get")
	if err := checkPackageManager(); err != nil {
		t.Errorf("apt-get can install the other packages: %v", err)
	}
}

// Every test target above the first level first reports or installs its programs.
func TestTargetsInstallFirst(t *testing.T) {
	makefile, err := os.ReadFile("../../Makefile")
	must(t, err)
	targets := regexp.MustCompile(`(?m)^(test-[a-z]+|bench|lint): (.*)## `).FindAllStringSubmatch(string(makefile), -1)
	if len(targets) < 20 {
		t.Fatalf("found only %d test targets", len(targets))
	}
	for _, m := range targets {
		if !strings.HasPrefix(m[2], "needs-"+m[1]+" ") {
			t.Errorf("the first prerequisite of %s is not needs-%[1]s: %s", m[1], m[2])
		}
	}
}

// A user without root learns what is missing, and which tests can't run.
func TestInstallWithoutRoot(t *testing.T) {
	dir := t.TempDir()
	for name, script := range map[string]string{"id": "echo 1000", "zsh": "", "apt-get": "echo apt-get ran"} {
		must(t, os.WriteFile(filepath.Join(dir, name), []byte("#!/bin/sh\n"+script+"\n"), 0o755))
	}
	for mode, fails := range map[string]bool{"": false, "required": true} {
		cmd := exec.Command("./install.sh", "test-lab")
		cmd.Env = []string{"PATH=" + dir, "KINSTALL_E2E=" + mode}
		out, err := cmd.CombinedOutput()
		said := string(out)
		if (err != nil) != fails || !contains(said, "boot lab machines can't run", "with sudo", "dot (package graphviz)", "can't run: TestPage*") ||
			strings.Contains(said, "zsh") || strings.Contains(said, "micromamba") || strings.Contains(said, "apt-get ran") {
			t.Errorf("KINSTALL_E2E=%s: %v:\n%s", mode, err, out)
		}
	}
}
