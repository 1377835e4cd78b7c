package main

import (
	"context"
	"regexp"
	"strings"
	"testing"

	"github.com/kinstall/kinstall/cmd/internal/exit"
	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision"
)

func TestDestructiveChangesAreRepeatedAboveThePrompt(t *testing.T) {
	for prompt, args := range map[string][]string{
		"All data of this cluster": {"reset", "lab.hcl"},
		"Apply these changes":      {"rotate", "lab.hcl", "etcd"},
	} {
		th := newTestHarness(t)
		th.changes, th.stage = false, resource.StageForget
		answer("no\n")(th)
		code := th.run(args...)
		if want := regexp.MustCompile(`\n# destructive changes\n(  [! ] .*\n)+\n` + prompt); code != exit.Failure || !want.MatchString(th.out.String()) {
			t.Errorf("%v: exit code %d:\n%s%s", args, code, th.out.String(), th.err.String())
		}
	}
}

func TestRevertNeedsMoreThanYes(t *testing.T) {
	for _, c := range []struct {
		flags, answer string
		applied       bool
	}{{"-yes", "", false}, {"", "yes\n", false}, {"", "revert\n", true}, {"-yes -allow-revert", "", true}, {"-allow-revert", "yes\n", true}} {
		th := newTestHarness(t)
		object := resource.Object{APIVersion: "v1", Kind: "ConfigMap", Name: "conf", Addon: true, Owner: "web", Place: "web.yaml:1"}
		th.edit = func(p *plan.Plan) {
			p.Steps = append(p.Steps, plan.Step{Host: plan.Cluster, Resource: object})
			th.fleet.observed.Cluster = fact.NewSet(fact.Host{})
			th.fleet.observed.Cluster.Put(object.Queries()[0].Key(), fact.Object{Exists: true, Live: "a", Planned: "b", GitOps: "Flux"})
		}
		if c.answer != "" {
			answer(c.answer)(th)
		}
		applied := false
		th.fleet.apply = func(ctx context.Context, d *plan.Delta, notify func(provision.Event)) (*provision.Report, error) {
			applied = true
			return succeed(ctx, d, notify)
		}
		code := th.run(strings.Fields("apply lab.hcl " + c.flags)...)
		if applied != c.applied || (code == 0) != c.applied || !strings.Contains(th.out.String(), "add-on web was taken over by Flux") {
			t.Errorf("%+v: exit code %d:\n%s%s", c, code, th.out.String(), th.err.String())
		}
	}
}
