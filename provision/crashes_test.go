package provision

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/fleet"
	"github.com/kinstall/kinstall/provision/internal/check"
)

// A wait ends early if a watched process has failed permanently, and the error includes the host's
// diagnosis.
func TestWaitingEndsWithAProgram(t *testing.T) {
	t.Parallel()
	needLab(t)
	f := newFleet(t, fleet.Options{}, "shaolin", "wudang")
	dead := resource.Process{Host: "wudang", Unit: "kubelet.service"}
	f.hosts["wudang"].program(t, "systemctl", "printf 'LoadState=loaded\\nActiveState=failed\\nSubState=failed\\nResult=exit-code\\nExecMainCode=1\\nExecMainStatus=78\\nNRestarts=2\\n'\n")
	f.hosts["wudang"].program(t, "journalctl", "echo 'too many open files'\n")
	closed := httptest.NewServer(http.NotFoundHandler())
	closed.Close()
	gate := resource.Gate{
		Check:   resource.Check{Kind: resource.CheckHealthz, Host: "shaolin", URL: closed.URL},
		Watches: []resource.Process{dead},
	}
	checks := realChecks(f.executor())
	silent := func(string) {}
	for name, wait := range map[string]func(context.Context) error{
		"a gate": func(ctx context.Context) error { return checks.Gate(ctx, gate, silent) },
		"before a member's rolling update": func(ctx context.Context) error {
			return checks.WaitBeforeChange(ctx, plan.Rollout{Before: []resource.Gate{gate}}, silent)
		},
		"a static pod whose kubelet is dead": func(ctx context.Context) error {
			_, err := checks.WaitAfterChange(ctx, plan.Rollout{After: []resource.Check{{Kind: resource.CheckProcess, Process: resource.Process{Host: "wudang", Pod: "kube-apiserver"}}}}, check.Processes{}, silent)
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
			defer cancel()
			var told *ProcessError
			if err := wait(ctx); ctx.Err() != nil || !errors.As(err, &told) || told.Process != dead || !strings.Contains(err.Error(), "too many open files") {
				t.Errorf("%v; %v", err, ctx.Err())
			}
		})
	}
}

// A process may still recover if it has crashed only once, or if this run will change it. The wait
// then continues until the timeout, and the error names the process.
func TestWaitingInVainNamesTheProgram(t *testing.T) {
	t.Parallel()
	needLab(t)
	kubelet := resource.Process{Host: "wudang", Unit: "kubelet.service"}
	for _, c := range []struct {
		state   string
		changes bool
	}{
		{"activating\\nSubState=auto-restart", false},
		{"failed\\nSubState=failed", true},
	} {
		f := newFleet(t, fleet.Options{}, "wudang")
		f.hosts["wudang"].program(t, "systemctl", "printf 'LoadState=loaded\\nActiveState="+c.state+"\\nResult=exit-code\\nExecMainCode=1\\nExecMainStatus=78\\nNRestarts=1\\n'\n")
		f.hosts["wudang"].program(t, "journalctl", "echo 'no such flag'\n")
		e := f.executor()
		e.delta = &plan.Delta{}
		if c.changes {
			f.step("wudang", resource.Unit{Name: kubelet.Unit})
			e.delta = f.everything(t)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		gate := resource.Gate{Check: resource.Check{Kind: "unanswered"}, Watches: []resource.Process{kubelet}}
		err := realChecks(e).WaitBeforeChange(ctx, plan.Rollout{Before: []resource.Gate{gate}}, func(string) {})
		var told *ProcessError
		if !errors.As(err, &told) || !strings.Contains(err.Error(), "unanswered") || !strings.Contains(err.Error(), "no such flag") || ctx.Err() == nil {
			t.Errorf("%s: %v; %v", c.state, err, ctx.Err())
		}
	}
}
