package checkout

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/kinstall/kinstall/plan/fact"
)

func TestInspect(t *testing.T) {
	if _, err := exec.LookPath("git"); err != nil {
		t.Skip(err)
	}
	dir := t.TempDir()
	t.Setenv("GIT_CONFIG_GLOBAL", os.DevNull)
	t.Setenv("GIT_CEILING_DIRECTORIES", dir)
	shell := func(script string) string {
		t.Helper()
		command := exec.Command("sh", "-ec", `git() { command git -c user.name=test -c user.email=test@example.com "$@"; }; `+script)
		command.Dir = dir
		out, err := command.CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v\n%s", script, err, out)
		}
		return strings.TrimSpace(string(out))
	}
	inspect := func(site string) fact.Checkout {
		in := func(name string) string { return filepath.Join(dir, site, name) }
		return Inspect(t.Context(), "anna", in("prod/i.hcl"), []string{in("values[1].yaml"), in("secret.yaml"), in("../outside.yaml"), "https://example.com/a.yaml"})
	}

	shell("mkdir -p site/prod; touch outside.yaml; cd site; echo 1 >prod/i.hcl; echo secret.yaml >.gitignore; touch secret.yaml")
	if c := inspect("site"); c.Commit != "" || c.Edited.IsZero() {
		t.Errorf("without a repository: %+v", c)
	}
	shell("cd site; git init -q; git add .gitignore; git commit -qm ignore")
	if c := inspect("site"); c.Commit != "" {
		t.Errorf("with an untracked inventory: %+v", c)
	}
	applied := shell("cd site; git add .; git commit -qm one; echo 2 >prod/i.hcl; git commit -qam two; touch prod/i.lock.hcl; ln -s site ../link; git rev-parse HEAD")
	for _, site := range []string{"site", "link"} {
		if c := inspect(site); c.Commit != applied || c.Modified || len(c.Ancestors) != 2 {
			t.Errorf("%s, with an untracked lock file and an ignored input: %+v", site, c)
		}
	}
	shell(`cd site; git revert --no-edit HEAD; git clone -q --depth 1 "file://$PWD" ../shallow; touch 'values[1].yaml'`)
	if c := inspect("shallow"); !c.Ancestors[applied] || c.Ancestors[c.Commit] || c.Modified {
		t.Errorf("a shallow clone of a revert: %+v", c)
	}
	for _, site := range []string{"site", "link"} {
		if c := inspect(site); !c.Modified {
			t.Errorf("%s, with an untracked input: %+v", site, c)
		}
	}
}
