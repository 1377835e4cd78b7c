package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kinstall/kinstall/cmd/internal/exit"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/provision/fleet"
)

func TestReboot(t *testing.T) {
	required := map[string][]string{"wudang": {"required /run/reboot-required exists"}}
	interrupted := map[string][]string{"huashan": {"record done 2026-03-13T08:00:00Z"}, "wudang": {"record begun 2026-03-13T08:00:00Z earlier"}}
	for _, c := range []struct {
		name, args string
		answers    map[string][]string
		setup      func(*testHarness)
		code       int
		applies    bool
	}{
		{name: "reboot", args: "reboot lab.hcl", applies: true, setup: func(th *testHarness) { th.console.In, th.console.InTerminal = strings.NewReader("yes\n"), true }},
		{name: "reboot-no-terminal", args: "reboot lab.hcl", code: exit.Failure},
		{name: "reboot-bad-timeout", args: "reboot lab.hcl -yes -reboot-timeout=-1s", code: exit.Failure},
		{name: "reboot-unreachable", args: "reboot lab.hcl -yes -limit huashan", setup: emeiIsDown, code: exit.Unreachable},
		{name: "reboot-no-endpoint", args: "reboot lab.hcl -yes -limit huashan -skip-unreachable", setup: emeiIsDown, code: exit.Failure},
		{name: "reboot-none-required", args: "reboot lab.hcl -yes -if-required"},
		{name: "reboot-required", args: "reboot lab.hcl -dry-run -if-required", answers: required},
		{name: "reboot-resumed", args: "reboot lab.hcl -yes", answers: interrupted, applies: true},
		{name: "reboot-not-back", args: "reboot lab.hcl -yes -limit huashan,wudang", code: exit.Failure, applies: true, setup: func(th *testHarness) {
			th.fleet.apply = failFirst(&fleet.NotBackError{Host: "huashan", After: 15 * time.Minute, Last: errors.New("huashan: no route to host")})
		}},
		{name: "status-reboot-required", args: "status lab.hcl", answers: map[string][]string{"wudang": required["wudang"], "emei": {"record pending 2026-03-13T08:00:00Z"}}},
	} {
		t.Run(c.name, func(t *testing.T) {
			th := newTestHarness(t)
			healthyCluster(th)
			healthy := th.fleet.observe
			th.fleet.apply, th.fleet.observe = succeed, func(ctx context.Context) error {
				for name, o := range th.fleet.observed.Hosts {
					if o.Err == nil {
						o.Facts.Put(fact.RebootQuery().Key(), c.answers[name])
					}
				}
				return healthy(ctx)
			}
			if c.setup != nil {
				c.setup(th)
			}
			code := th.run(strings.Fields(c.args)...)
			if code != c.code || slices.Contains(th.fleet.calls, "apply") != c.applies {
				t.Errorf("exit code %d, want %d; calls %q", code, c.code, th.fleet.calls)
			}
			golden(t, c.name+".txt", fmt.Sprintf("$ kinstall %s\n%s--- stderr\n%s--- exit code %d\n", c.args, th.out.String(), th.err.String(), code))
		})
	}
}
