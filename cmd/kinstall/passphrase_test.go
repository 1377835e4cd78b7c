package main

import (
	"errors"
	"flag"
	"os"
	"strings"
	"testing"

	"github.com/urfave/cli/v2"

	"github.com/kinstall/kinstall/cmd/internal/terminal"
)

// TestPassphrase covers the sources of a passphrase, the cases in which kinstall prompts for it,
// and the errors for a missing passphrase.
func TestPassphrase(t *testing.T) {
	t.Chdir(t.TempDir())
	file := func(name, content string, mode os.FileMode) {
		if err := os.WriteFile(name, []byte(content), mode); err != nil {
			t.Fatal(err)
		}
	}
	file("good", "correct horse\nsecond line\n", 0o600)
	file("open", "correct horse\n", 0o644)
	file("empty", "\n", 0o600)
	typing := func(words ...string) func(string) (string, error) {
		return func(string) (string, error) {
			if len(words) == 0 {
				return "", errors.New("asked too often")
			}
			word := words[0]
			words = words[1:]
			return word, nil
		}
	}
	for _, tt := range []struct {
		name    string
		command string
		args    []string
		typed   func(string) (string, error)
		isNew   bool
		want    string
		err     string
	}{
		{name: "typed", command: "plan", typed: typing("correct horse"), want: "correct horse"},
		{name: "new, for a plan", command: "plan", typed: typing()},
		{name: "new, typed twice", command: "apply", typed: typing("correct horse", "correct horse"), isNew: true, want: "correct horse"},
		{name: "new, typed otherwise", command: "apply", typed: typing("correct horse", "correct hose"), isNew: true, err: "the two passphrases differ, nothing was changed"},
		{name: "new, nothing", command: "apply", typed: typing(""), isNew: true, err: "no passphrase was given, nothing was changed"},
		{name: "no terminal", command: "kubeconfig", err: "there is no terminal for the prompt"},
		{name: "file", command: "apply", args: []string{"-passphrase-file", "good"}, isNew: true, want: "correct horse"},
		{name: "file accessible to other users", command: "apply", args: []string{"-passphrase-file", "open"}, err: "is accessible to other users (mode 0644)"},
		{name: "empty file", command: "apply", args: []string{"-passphrase-file", "empty"}, err: "begins with an empty line"},
		{name: "no file", command: "apply", args: []string{"-passphrase-file", "none"}, err: "no such file"},
		{name: "environment", command: "plan", args: []string{"-passphrase-env", "PHRASE"}, want: "correct horse"},
		{name: "empty environment", command: "plan", args: []string{"-passphrase-env", "OTHER"}, err: "the environment variable is not set"},
		{name: "new, for a plan, environment", command: "plan", args: []string{"-passphrase-env", "PHRASE"}},
		{name: "both", command: "plan", args: []string{"-passphrase-env", "PHRASE", "-passphrase-file", "good"}, err: "can't be used together"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Setenv("PHRASE", "correct horse")
			isNew := tt.isNew || strings.HasPrefix(tt.name, "new")
			a := &app{Console: terminal.Console{Password: tt.typed, Environ: os.Environ()}}
			set := flag.NewFlagSet("", flag.ContinueOnError)
			for _, f := range secretFlags() {
				if err := f.Apply(set); err != nil {
					t.Fatal(err)
				}
			}
			if err := set.Parse(tt.args); err != nil {
				t.Fatal(err)
			}
			c := cli.NewContext(nil, set, nil)
			c.Command = &cli.Command{Name: tt.command}
			got, err := a.passphrase(c)(isNew)
			if got != tt.want || (err == nil) != (tt.err == "") || err != nil && !strings.Contains(err.Error(), tt.err) {
				t.Errorf("got %q, %v; want %q, %q", got, err, tt.want, tt.err)
			}
			if err != nil && strings.Contains(err.Error(), "horse") {
				t.Errorf("the error tells it: %v", err)
			}
			if strings.HasSuffix(tt.name, "environment") && tt.err == "" && os.Getenv("PHRASE") != "" {
				t.Error("programs that are started have it in their environment")
			}
		})
	}
}
