package main

import (
	"regexp"
	"testing"

	"github.com/kinstall/kinstall/plan/resource"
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
		if want := regexp.MustCompile(`\n# destructive changes\n(  [! ] .*\n)+\n` + prompt); code != exitFailure || !want.MatchString(th.out.String()) {
			t.Errorf("%v: exit code %d:\n%s%s", args, code, th.out.String(), th.err.String())
		}
	}
}
