package saved_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/plan/saved"
)

const secret = "open sesame"

var salt = []byte("sixteen bytes of")

// delta returns a Delta with one file change.
func delta(change resource.Change) *plan.Delta {
	p := &plan.Plan{
		Inventory: &inventory.Inventory{Hosts: []inventory.Host{{Name: "emei"}}},
		Steps:     []plan.Step{{Host: "emei", Resource: resource.File{Path: "/etc/token"}}},
	}
	return &plan.Delta{Plan: p, Items: []plan.Item{{Step: &p.Steps[0], Change: &change}}}
}

func sources(files ...string) []saved.Source {
	var all []saved.Source
	for i := 0; i < len(files); i += 2 {
		all = append(all, saved.Source{Name: files[i], Content: []byte(files[i+1])})
	}
	return all
}

// The function taken saves a plan and reads it back, as a later run would.
func taken(t *testing.T, d *plan.Delta, from []saved.Source) saved.Plan {
	t.Helper()
	p, err := saved.New("1.0", "lab.hcl", saved.Options{}, from, d, salt)
	if err != nil {
		t.Fatal(err)
	}
	content, err := p.Encode()
	if err != nil {
		t.Fatal(err)
	}
	if !saved.Is(content) {
		t.Fatal("what was written is not known as a plan")
	}
	again, err := saved.Decode(content)
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(p, again); diff != "" {
		t.Fatalf("read as something else than was written (-written +read):\n%s", diff)
	}
	return again
}

func TestCompareWithSavedPlan(t *testing.T) {
	update := resource.Change{Action: resource.Update, Evidence: strings.Repeat("a", 64), Text: &resource.Text{Name: "content", Before: "a\n", After: "b\n"}}
	changed := func(f func(*resource.Change)) resource.Change {
		c := update
		f(&c)
		return c
	}
	lab := sources("lab.hcl", "x = 1")
	for _, c := range []struct {
		name          string
		planned, now  resource.Change
		before, after []saved.Source
		want          saved.Comparison
	}{
		{name: "nothing moved", planned: update, now: update, before: lab, after: lab},
		{name: "it is told in other words why", planned: update, before: lab, after: lab,
			now: changed(func(c *resource.Change) { c.Reasons = []resource.Reason{{Cause: resource.Drift, Text: "differs"}} })},
		{name: "done", planned: update, now: resource.Change{Action: resource.NoOp}, before: lab, after: lab, want: saved.Comparison{Done: []plan.StepID{"emei/file:/etc/token"}}},
		{name: "other content found", planned: update, before: lab, after: lab,
			now: changed(func(c *resource.Change) { c.Evidence = strings.Repeat("c", 64) }),
			want: saved.Comparison{Moved: []saved.Moved{{Host: "emei", ID: "file:/etc/token",
				Planned: "update, found sha256 aaaaaaaaaaaa…", Found: "update, found sha256 cccccccccccc…"}}}},
		{name: "other content wanted", planned: update, before: lab, after: lab,
			now: changed(func(c *resource.Change) { c.Text = &resource.Text{Name: "content", Before: "a\n", After: "c\n"} }),
			want: saved.Comparison{Moved: []saved.Moved{{Host: "emei", ID: "file:/etc/token",
				Planned: "update, found sha256 aaaaaaaaaaaa…", Found: "update, found sha256 aaaaaaaaaaaa…, but the change is different"}}}},
		{name: "not planned", planned: resource.Change{Action: resource.NoOp}, now: update, before: lab, after: lab,
			want: saved.Comparison{Moved: []saved.Moved{{Host: "emei", ID: "file:/etc/token", Planned: "no change", Found: "update, found sha256 aaaaaaaaaaaa…"}}}},
		{name: "known after apply", planned: resource.Change{Action: resource.Deferred}, now: update, before: lab, after: lab},
		{name: "the inventory changed", planned: update, now: update, before: lab, after: sources("lab.hcl", "x = 2"), want: saved.Comparison{Inputs: []string{"lab.hcl changed"}}},
		{name: "a file is gone", planned: update, now: update, before: sources("lab.hcl", "x = 1", "policy", "y"), after: sources("lab.hcl", "x = 1", "policy", ""),
			want: saved.Comparison{Inputs: []string{"policy no longer exists"}}},
		{name: "a file is new", planned: update, now: update, before: lab, after: sources("lab.hcl", "x = 1", "policy", "y"), want: saved.Comparison{Inputs: []string{"policy is new"}}},
		{name: "what the plan makes was made", planned: update, now: update, before: sources("authority etcd", ""), after: sources("authority etcd", "PEM")},
	} {
		t.Run(c.name, func(t *testing.T) {
			got, err := taken(t, delta(c.planned), c.before).Compare("1.0", c.after, delta(c.now))
			if err != nil {
				t.Fatal(err)
			}
			if diff := cmp.Diff(c.want, got); diff != "" {
				t.Errorf("(-want +got):\n%s", diff)
			}
			if stale := len(c.want.Inputs)+len(c.want.Moved) > 0; got.Stale() != stale {
				t.Errorf("stale: %v, want %v", got.Stale(), stale)
			}
		})
	}
	t.Run("another version", func(t *testing.T) {
		got, err := taken(t, delta(update), lab).Compare("1.1", lab, delta(update))
		if err != nil {
			t.Fatal(err)
		}
		if diff := cmp.Diff(saved.Comparison{Inputs: []string{"the plan was made by kinstall 1.0; this is kinstall 1.1"}}, got); diff != "" {
			t.Errorf("(-want +got):\n%s", diff)
		}
	})
}

// The saved plan contains no secret. It also contains no fast digest of a secret, which would allow
// guessing the secret.
func TestSavedPlanContainsNoSecrets(t *testing.T) {
	evidence := resource.SHA256([]byte(secret))
	c := resource.Change{Action: resource.Update, Sensitive: true, Evidence: evidence,
		Text: &resource.Text{Before: secret}, Fields: []resource.Field{{Name: "token", Sensitive: true}}}
	content, err := taken(t, delta(c), sources("lab.hcl", secret)).Encode()
	if err != nil {
		t.Fatal(err)
	}
	for _, found := range []string{secret, evidence, evidence[:12]} {
		if strings.Contains(string(content), found) {
			t.Errorf("%s is in the file:\n%s", found, content)
		}
	}
	moved := c
	moved.Evidence = resource.SHA256([]byte("another"))
	comparison, err := taken(t, delta(c), nil).Compare("1.0", nil, delta(moved))
	if err != nil {
		t.Fatal(err)
	}
	if !comparison.Stale() {
		t.Error("another secret is there by now, and nobody sees it")
	}
}

func TestDecode(t *testing.T) {
	for content, want := range map[string]bool{
		`{"kinstall_plan": 1}`: true, "\n { \"kinstall_plan\": 7 }": true,
		`{"cluster": {}}`: false, `cluster "lab" {}`: false, "": false, "[1]": false, `{"kinstall_plan": 1`: false,
	} {
		if got := saved.Is([]byte(content)); got != want {
			t.Errorf("%q: %v", content, got)
		}
	}
	var format *saved.FormatError
	if _, err := saved.Decode([]byte(`{"kinstall_plan": 2, "version": "9.9", "anything": 1}`)); !errors.As(err, &format) {
		t.Errorf("another format: %v", err)
	}
	if _, err := saved.Decode([]byte(`{"kinstall_plan": 1, "anything": 1}`)); err == nil {
		t.Error("what is not understood is taken")
	}
}

func TestNewOutageMakesAPlanStale(t *testing.T) {
	d := delta(resource.Change{Action: resource.Update})
	before := taken(t, d, nil)
	d.Workloads = []plan.WorkloadEffect{{Workload: "Deployment a/b", Summary: "Deployment a/b is down", Outage: true}}
	for p, stale := range map[*saved.Plan]bool{&before: true, new(taken(t, d, nil)): false} {
		if got, err := p.Compare(p.Version, nil, d); err != nil || got.Stale() != stale {
			t.Errorf("got %+v, %v; want stale = %t", got, err, stale)
		}
	}
}
