package provision

import (
	"context"
	"fmt"
	"slices"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/fleet"
	"github.com/kinstall/kinstall/provision/shell"
)

// drainable returns the load balancers from which the member can be removed during its update. A
// load balancer qualifies if its configuration has no pending change in this run.
func (r *run) drainable(member plan.Item) []plan.Drain {
	return slices.DeleteFunc(slices.Clone(member.Step.Rollout.Drains), func(d plan.Drain) bool {
		return r.changes[plan.NewStepID(d.Host, d.File.ID())]
	})
}

// drain removes a member from the load balancers during its rolling update. Errors, such as a
// changed configuration or an unlocked host, are ignored: clients then fail over to another server,
// as they do in an outage.
func (r *run) drain(t *turn) {
	member := t.member()
	for _, d := range t.drains {
		r.reporter(member)("removing it from the load balancer on " + d.Host)
		if err := r.executor.reconfigureBalancer(r.work, d, []byte(d.File.Content), d.Without); err == nil {
			t.drained = append(t.drained, d)
		}
	}
}

// undrain adds the member to the load balancers again. If that fails, the next plan finds the
// changed configuration and fixes it.
func (r *run) undrain(t *turn) {
	for _, d := range t.drained {
		if err := r.executor.reconfigureBalancer(r.work, d, d.Without, []byte(d.File.Content)); err != nil {
			r.reporter(t.member())(fmt.Sprintf("could not add it back to the load balancer on %s: %v", d.Host, err))
		}
	}
	t.drained = nil
}

// reconfigureBalancer replaces a load balancer's configuration and reloads it.
func (e *Executor) reconfigureBalancer(ctx context.Context, d plan.Drain, from, to []byte) error {
	m, err := e.Fleet.Connect(ctx, d.Host)
	if err != nil {
		return err
	}
	return m.WriteFile(ctx, fleet.FileWrite{
		Label: "change " + d.File.Path, Path: d.File.Path, Content: to, Own: d.File.Own(), Before: resource.SHA256(from), Test: d.File.Test,
		Then: reloadScript(d.Unit),
	})
}

// reloadScript returns a script that reloads a load balancer and waits until the old processes stop
// accepting connections. The old processes keep accepting briefly after the reload, and would send
// clients to the member that is about to stop.
//
// An old nginx worker shows "shutting down" in its process title; the script waits up to 5 s for
// that title. The old HAProxy process listens until the new process has started to listen. This
// handover takes milliseconds and can't be observed, so the script sleeps.
func reloadScript(unit string) string {
	return fmt.Sprintf(`main=$(systemctl show -p MainPID -- %[1]s | sed -n 's/^MainPID=//p')
before=
for pid in $(cat "/proc/$main/task/$main/children" 2>/dev/null || true); do
	if grep -aqs '^nginx: worker process' "/proc/$pid/cmdline"; then before="$before $pid"; fi
done
systemctl reload -- %[1]s
if [ "$(cat "/proc/$main/comm" 2>/dev/null || true)" = haproxy ]; then sleep 1; fi
tries=0
for pid in $before; do
	while [ "$tries" -lt 100 ] && grep -aqs '^nginx: worker process' "/proc/$pid/cmdline" && ! grep -aqs 'shutting down' "/proc/$pid/cmdline"; do
		sleep 0.05
		tries=$((tries + 1))
	done
done
`, shell.Quote(unit))
}
