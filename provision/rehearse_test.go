package provision

import (
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/render"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/fleet"
)

// A Rehearsal previews the scripts of a plan. The previewed scripts must be the scripts that hosts
// run.
func TestRehearsedScriptsMatchTheRealOnes(t *testing.T) {
	t.Parallel()
	f := newFleet(t, fleet.Options{}, "shaolin")
	var mu sync.Mutex
	ran := ""
	f.hosts["shaolin"].answer = func(script string, stdout, _ io.Writer) (int, bool) {
		mu.Lock()
		defer mu.Unlock()
		ran += script
		for range joinedStep.FindAllString(script, -1) {
			fmt.Fprintln(stdout, joinedMark.FindStringSubmatch(script)[1], 0)
		}
		return 0, true
	}
	var before []plan.StepID // chain the steps, so that they are not batched
	for _, r := range []resource.Resource{
		resource.Directory{Path: "/etc/cni", Ownership: resource.Ownership{Mode: 0o700}},
		resource.File{Path: "/etc/cni/net.conf", Content: "{}\n"},
		resource.Module{Name: "overlay"},
		resource.Package{Name: "conntrack"},
		resource.Unit{Name: "etcd.service"},
	} {
		before = []plan.StepID{f.step("shaolin", r, before...)}
	}
	delta := f.everything(t)
	var told []string
	for _, item := range delta.Items {
		scripts := Rehearse(delta).Scripts(t.Context(), item)
		if len(scripts.Scripts) != 1 || scripts.Open != "" {
			t.Fatalf("%s: %+v", item.Step.ID(), scripts)
		}
		told = append(told, scripts.Scripts[0].Text)
	}
	if ran != "" {
		t.Fatalf("a rehearsal ran something: %s", ran)
	}
	f.mustApply(t, delta)
	mu.Lock()
	defer mu.Unlock()
	for _, text := range told {
		if !strings.Contains(ran, text) {
			t.Errorf("not run:\n%s", text)
		}
	}
}

// Every step of a first installation has a script preview, and no preview shows a secret.
func TestRehearseAllSteps(t *testing.T) {
	inv, _, diags := inventory.Load(filepath.Join("..", "inventories", "lab.hcl"), inventory.Options{HomeDir: "/home/user", ReadFile: func(p string) ([]byte, error) {
		if strings.HasSuffix(p, ".lock.hcl") {
			return nil, fs.ErrNotExist
		}
		return os.ReadFile(p)
	}})
	if diags.HasErrors() {
		t.Fatal(diags)
	}
	digests := map[string]string{}
	for _, r := range plan.Releases(inv) {
		digests[r.Location] = resource.SHA256([]byte(r.Location))
	}
	p, diags := plan.Compile(inv, plan.ProposeLock(inv, inventory.Lock{}, digests), nil, &rehearsedAuthorities{}, nil)
	if diags.HasErrors() {
		t.Fatal(diags)
	}
	delta := &plan.Delta{Plan: p, Observed: plan.Observed{Hosts: map[string]plan.Observation{}}}
	for _, h := range inv.Hosts {
		delta.Observed.Hosts[h.Name] = plan.Observation{Facts: fact.NewSet(fact.Host{})}
	}
	// A step of this kind runs no script. It only adds a record to the state file.
	silent := map[resource.Kind]bool{resource.KindHost: true}
	for i := range p.Steps {
		item := plan.Item{Step: &p.Steps[i], Change: &resource.Change{Action: resource.Create, Text: &resource.Text{After: "planned\n"}}}
		scripts := Rehearse(delta).Scripts(t.Context(), item)
		if len(scripts.Scripts) == 0 && scripts.Open == "" && !silent[item.Step.ID().Kind()] {
			t.Errorf("%s: nothing is told", item.Step.ID())
		}
		if item.Step.Host != plan.Cluster && item.Step.Host != plan.Operator && scripts.Open != "" && scripts.Open != fleet.ErrAnswer.Error() && len(scripts.Scripts) == 0 {
			t.Errorf("%s: %s", item.Step.ID(), scripts.Open)
		}
		for _, s := range scripts.Scripts {
			if strings.HasPrefix(s.Text, "set -eu") {
				t.Errorf("%s: its script has the header that all have", item.Step.ID())
			}
			if strings.Contains(s.Text+s.Input, "made then") {
				t.Errorf("%s: what is made then is shown", item.Step.ID())
			}
		}
	}
}

// A preview hides even the digest of a secret, because the digest of a short secret could reveal
// it.
func TestRehearsedKeepsSecrets(t *testing.T) {
	t.Parallel()
	const secret = "open sesame\n"
	f := newUnlockedFleet(t, fleet.Options{}, "shaolin")
	f.step("shaolin", resource.File{Path: "/etc/token", Content: secret})
	item := plan.Item{Step: &f.steps[0], Change: &resource.Change{Action: resource.Update, Sensitive: true, Evidence: resource.SHA256([]byte("before"))}}
	scripts := Rehearse(&plan.Delta{Plan: f.plan()}).Scripts(t.Context(), item)
	if len(scripts.Scripts) != 1 {
		t.Fatalf("%+v", scripts)
	}
	for _, hidden := range []string{secret, resource.SHA256([]byte(secret)), resource.SHA256([]byte("before"))} {
		if s := scripts.Scripts[0]; strings.Contains(s.Text+s.Input, hidden) {
			t.Errorf("it shows %q:\n%s", hidden, s.Text)
		}
	}
}

// A deferred step shows the scripts that it may run.
func TestRehearsedWhenDeferred(t *testing.T) {
	t.Parallel()
	f := newUnlockedFleet(t, fleet.Options{}, "shaolin")
	f.step("shaolin", resource.Image{Reference: "registry.k8s.io/pause:3.10.1"})
	f.step("shaolin", resource.ServingCertificate{})
	rehearsal := Rehearse(&plan.Delta{Plan: f.plan()})
	told := func(i int) render.Scripts {
		return rehearsal.Scripts(t.Context(), plan.Item{Step: &f.steps[i], Change: &resource.Change{Action: resource.Deferred}})
	}
	if image := told(0); len(image.Scripts) != 1 || !strings.Contains(image.Scripts[0].Text, "import") || !strings.HasPrefix(image.Open, "runs only if the image is missing") {
		t.Errorf("%+v", image)
	}
	if certificate := told(1); len(certificate.Scripts) != 0 || !strings.HasPrefix(certificate.Open, "nothing") {
		t.Errorf("%+v", certificate)
	}
}

// If a step's next script depends on the host's answer to an earlier script, the preview can't show
// that script and says so.
func TestRehearsalStopsAtAHostResponse(t *testing.T) {
	t.Parallel()
	f := newUnlockedFleet(t, fleet.Options{}, "shaolin")
	f.step("shaolin", resource.Joined{File: "/etc/kubernetes/bootstrap.conf"})
	item := plan.Item{Step: &f.steps[0], Change: &resource.Change{Action: resource.Create}}
	scripts := Rehearse(&plan.Delta{Plan: f.plan()}).Scripts(t.Context(), item)
	if len(scripts.Scripts) != 0 || scripts.Open != fleet.ErrAnswer.Error() {
		t.Errorf("%+v", scripts)
	}
}
