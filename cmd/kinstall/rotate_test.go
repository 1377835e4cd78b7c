package main

import (
	"context"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/kinstall/kinstall/cmd/internal/exit"
	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision"
)

// The function rotation sets up a fake CA rotation. Each apply advances the rotation by one stage.
// The exception is the first apply if th.changes is true: it only creates the missing file on emei.
func rotation(th *testHarness) {
	th.stage = resource.StageTrust
	next := map[resource.Stage]resource.Stage{resource.StageTrust: resource.StageSign, resource.StageSign: resource.StageForget}
	th.fleet.apply = func(ctx context.Context, d *plan.Delta, notify func(provision.Event)) (*provision.Report, error) {
		if th.changes {
			th.changes = false
		} else {
			th.stage = next[th.stage]
		}
		return succeed(ctx, d, notify)
	}
}

func TestRotate(t *testing.T) {
	th := newTestHarness(t)
	rotation(th)
	if code := th.run("rotate", "lab.hcl", "kubernetes", "-yes"); code != exit.OK {
		t.Fatalf("exit code %d\n%s%s", code, th.out.String(), th.err.String())
	}
	var calls []string
	for _, call := range th.fleet.calls {
		if call == "apply" || strings.HasPrefix(call, "restart") {
			calls = append(calls, call)
		}
	}
	if diff := cmp.Diff([]string{"apply", "apply", "restart [Deployment kube-system/coredns]", "apply", "apply"}, calls); diff != "" {
		t.Errorf("calls (-want +got):\n%s", diff)
	}
	at := 0
	for _, text := range []string{
		"The hosts need the following changes before the next stage.", "/etc/kinstall.conf", "Stage 1 of 3", "trusted the old one → the old and the new one",
		"Stage 2 of 3", "Deployment kube-system/coredns", "then recreate them", "shop/import", "Stage 3 of 3", "The kubernetes CA has been rotated. Create and distribute new kubeconfigs",
	} {
		i := strings.Index(th.out.String()[at:], text)
		if i < 0 {
			t.Fatalf("%q is not said, or not in this order:\n%s", text, th.out.String())
		}
		at += i
	}
}

func TestRotateStops(t *testing.T) {
	for _, tt := range []struct {
		name  string
		setup func(*testHarness)
		args  []string
		code  int
		want  string
	}{
		{"no CA", nil, []string{"lab.hcl"}, exit.Failure, "expected an inventory and the name of a CA"},
		{"a misspelled CA", nil, []string{"lab.hcl", "kubernets", "-yes"}, exit.Failure, "did you mean kubernetes?"},
		{"no terminal", nil, []string{"lab.hcl", "etcd"}, exit.Failure, "add -yes"},
		{"a dry run", noChanges, []string{"lab.hcl", "etcd", "-dry-run"}, exit.OK, "Stage 1 of 3"},
		{"not confirmed", func(th *testHarness) { noChanges(th); answer("no\n")(th) }, []string{"lab.hcl", "etcd"}, exit.Failure, "nothing was changed"},
		{"a host that is down", emeiIsDown, []string{"lab.hcl", "etcd", "-yes"}, exit.Unreachable, "a host that misses a stage"},
		{"with -keep-pods", func(th *testHarness) { noChanges(th); th.stage = resource.StageSign }, []string{"lab.hcl", "kubernetes", "-yes", "-keep-pods"}, exit.Failure, "restart them, then run this command again"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			th := newTestHarness(t)
			rotation(th)
			if tt.setup != nil {
				tt.setup(th)
			}
			code := th.run(append([]string{"rotate"}, tt.args...)...)
			if said := th.out.String() + th.err.String(); code != tt.code || !strings.Contains(said, tt.want) {
				t.Errorf("exit code %d, want %d and %q\n%s", code, tt.code, tt.want, said)
			}
			for _, call := range th.fleet.calls {
				if call == "apply" {
					t.Error("something was applied")
				}
			}
		})
	}
}
