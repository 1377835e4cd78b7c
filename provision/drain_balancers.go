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

// The method drainable returns the load balancers from which a backend server can be removed
// temporarily while that server is updated. It omits each load balancer whose configuration file
// this run has yet to change, because that file does not have the expected content yet.
func (r *run) drainable(member plan.Item) []plan.Drain {
	return slices.DeleteFunc(slices.Clone(member.Step.Rollout.Drains), func(d plan.Drain) bool {
		return r.changes[plan.NewStepID(d.Host, d.File.ID())]
	})
}

// drain removes a backend server from the load balancers before the server is restarted in a
// rolling update. It ignores errors, for example if a configuration file has changed or a host is
// not locked. The server then stays in that load balancer, and clients fail over to another server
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

// undrain adds a backend server back to the load balancers from which [run.drain] removed it. If
// that fails, the next plan finds the changed configuration and fixes it.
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
// clients to the backend server that is about to stop.
//
// For nginx, the script waits up to 5 s until each old worker shows "shutting down" in its process
// title. For HAProxy, the old process listens until the new process has started to listen. This
// handover takes milliseconds and can't be detected, so the script sleeps for one second.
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
