package main

import (
	"flag"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/urfave/cli/v2"

	"github.com/kinstall/kinstall/cmd/internal/terminal"
)

func TestBecomePassword(t *testing.T) {
	dir := t.TempDir()
	good, open := filepath.Join(dir, "good"), filepath.Join(dir, "open")
	for path, mode := range map[string]os.FileMode{good: 0o600, open: 0o644} {
		if err := os.WriteFile(path, []byte("from file\n"), mode); err != nil {
			t.Fatal(err)
		}
	}
	typing := func(text string) func(string) (string, error) {
		return func(string) (string, error) { return text, nil }
	}
	for _, tt := range []struct {
		name      string
		args      []string
		typed     func(string) (string, error)
		want, err string
	}{
		{name: "none"},
		{name: "typed", args: []string{"-ask-become-password"}, typed: typing("typed"), want: "typed"},
		{name: "nothing typed", args: []string{"-ask-become-password"}, typed: typing(""), err: "no password was given"},
		{name: "no terminal", args: []string{"-ask-become-password"}, err: "no terminal"},
		{name: "file", args: []string{"-become-password-file", good}, want: "from file"},
		{name: "open file", args: []string{"-become-password-file", open}, err: "-become-password-file " + open + " is accessible to other users"},
		{name: "environment", args: []string{"-become-password-env", "SUDO_WORD"}, want: "from environment"},
		{name: "empty environment", args: []string{"-become-password-env", "OTHER"}, err: "the environment variable is not set"},
		{name: "two", args: []string{"-become-password-env", "SUDO_WORD", "-ask-become-password"}, err: "use only one of"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Setenv("SUDO_WORD", "from environment")
			set := flag.NewFlagSet("plan", flag.ContinueOnError)
			for _, f := range becomeFlags() {
				if err := f.Apply(set); err != nil {
					t.Fatal(err)
				}
			}
			if err := set.Parse(tt.args); err != nil {
				t.Fatal(err)
			}
			a := &app{Console: terminal.Console{Environ: os.Environ(), Password: tt.typed}}
			c := cli.NewContext(&cli.App{}, set, nil)
			c.Command = &cli.Command{Name: "plan"}
			got, err := a.becomePassword(c)
			if string(got) != tt.want && tt.err == "" || (err == nil) != (tt.err == "") || err != nil && !strings.Contains(err.Error(), tt.err) {
				t.Errorf("%q, %v", string(got), err)
			}
			if tt.want == "from environment" && os.Getenv("SUDO_WORD") != "" {
				t.Error("programs that are started would have the password")
			}
		})
	}
}
