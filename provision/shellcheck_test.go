package provision

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/fleet"
	"github.com/kinstall/kinstall/provision/probe"
)

// TestShellcheck checks the scripts that Go code assembles: the probe with its conditions, and what
// `kinstall explain` records for the creation, change and removal of each step of many inventories.
// TestShellcheckStrings in internal/shelltest checks the parts of the other scripts.
func TestShellcheck(t *testing.T) {
	t.Parallel()
	needLab(t)
	if _, err := exec.LookPath("shellcheck"); err != nil {
		t.Skip(err)
	}
	dir, shapes := t.TempDir(), map[string]bool{}
	// As in `make lint`, variables come from other fragments (SC2154), and "name=" sets an empty
	// value (SC1007). A generated list can have a single quoted word (SC2041).
	// dash, bash and BusyBox have "test -G" and "test -O" (SC3066, SC3067).
	args := []string{"--shell=sh", "--severity=warning", "--exclude=SC2154,SC1007,SC2041,SC3066,SC3067"}
	values, unsafe := regexp.MustCompile(`'[^'\n]*'|[^\s;]*[/0-9][^\s;]*`), regexp.MustCompile(`\W+`)
	add := func(name, script string) {
		if shape := values.ReplaceAllString(script, ""); !shapes[shape] {
			shapes[shape] = true
			args = append(args, fmt.Sprint(len(args), "-", unsafe.ReplaceAllString(name, "-")))
			if err := os.WriteFile(filepath.Join(dir, args[len(args)-1]), []byte(script), 0o600); err != nil {
				t.Fatal(err)
			}
		}
	}
	for i, p := range examplePlans(t) {
		for j, host := range p.Hosts() {
			queries := p.SkipUnreachable().Queries(host)
			if i+j == 0 {
				script, err := probe.Script(queries, "10.0.0.1")
				if err != nil {
					t.Fatal(err)
				}
				add("probe", probe.Functions+script)
			}
			for _, q := range queries {
				if q.Kind == fact.KindCondition {
					add(q.Name, q.Script)
				}
			}
		}
		rehearsal := Rehearse(&plan.Delta{Plan: p})
		record := func(s plan.Step, action resource.Action) {
			for _, script := range rehearsal.Scripts(t.Context(), plan.Item{Step: &s, Change: &resource.Change{Action: action}}).Scripts {
				add(string(s.Resource.ID()), fleet.ScriptHeader+script.Text)
			}
		}
		for _, s := range p.Steps {
			for _, action := range []resource.Action{resource.Create, resource.Update, resource.Restart} {
				record(s, action)
			}
			record(plan.Step{Host: s.Host, Resource: resource.Orphan{Was: s.Resource.ID()}}, resource.Delete)
		}
		snapshot := resource.EtcdSnapshot{Directory: "/var/lib/etcd"}
		for _, r := range []resource.Resource{ // these steps belong to other commands, or depend on the hosts' state
			snapshot, resource.EtcdRestore{EtcdSnapshot: snapshot}, resource.EtcdData{Directory: snapshot.Directory}, resource.EtcdBackup{Directory: "/backups"},
			resource.Containers{Runtime: p.Inventory.Runtime.Kind}, resource.Reset{},
		} {
			record(plan.Step{Host: p.Hosts()[0], Resource: r}, resource.Update)
		}
	}
	shellcheck := exec.Command("shellcheck", args...)
	shellcheck.Dir = dir
	if out, err := shellcheck.CombinedOutput(); err != nil || len(shapes) < 50 {
		t.Errorf("%d scripts: %v\n%s", len(shapes), err, out)
	}
	t.Log(len(shapes), "scripts")
}

// examplePlans compiles the example inventories and those of the golden files, except for the ones
// that name other local files.
func examplePlans(t *testing.T) (plans []*plan.Plan) {
	examples, _ := filepath.Glob("../inventories/*.hcl")
	cases, _ := filepath.Glob("../plan/testdata/compile/*/inventory.hcl")
	for _, path := range append(cases, examples...) {
		if strings.HasSuffix(path, ".lock.hcl") || strings.HasSuffix(path, "large.hcl") {
			continue
		}
		inv, lock, diags := inventory.Load(path, inventory.Options{HomeDir: "/home/user"})
		if diags.HasErrors() {
			t.Fatal(diags)
		}
		if len(plan.OperatorFiles(inv)) > 0 {
			continue
		}
		digests := map[string]string{}
		for _, r := range plan.Releases(inv) {
			digests[r.Location] = resource.SHA256([]byte(r.Location))
		}
		p, diags := plan.Compile(inv, plan.ProposeLock(inv, *lock, digests), nil, &rehearsedAuthorities{}, nil)
		if diags.HasErrors() {
			t.Fatal(diags)
		}
		plans = append(plans, p)
	}
	return plans
}
