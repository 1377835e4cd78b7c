// Package reboot executes the steps of `kinstall reboot`.
package reboot

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/panics"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/cluster"
	"github.com/kinstall/kinstall/provision/fleet"
	"github.com/kinstall/kinstall/provision/internal/check"
	"github.com/kinstall/kinstall/provision/internal/drain"
	"github.com/kinstall/kinstall/provision/internal/runtimes"
	"github.com/kinstall/kinstall/provision/internal/step"
	"github.com/kinstall/kinstall/provision/shell"
	"github.com/kinstall/kinstall/provision/ssh"
)

// Appliers reboots the hosts of one run.
type Appliers struct {
	*step.Session
	Checks          check.Checker
	Nodes           drain.Nodes
	Maintenance     *drain.Maintenance
	UpgradePackages func(ctx context.Context, t *step.Task, held []string) error
}

// Begin records on each host of a rolling reboot that its reboot is pending. It must succeed
// before any host reboots. Otherwise an interrupted run could look complete.
func (ap *Appliers) Begin(ctx context.Context) error {
	group, ctx := panics.WithContext(ctx)
	group.SetLimit(ap.Fleet.Options.Parallelism)
	for _, item := range ap.Delta.Items {
		if r, ok := item.Step.Resource.(resource.Reboot); ok && !r.Begun {
			group.Go(func() error {
				return recordReboot(ctx, ap.Fleet.Machines[item.Step.Host], fact.RebootRecord{Stage: fact.RebootPending, Run: r.Run})
			})
		}
	}
	return group.Wait()
}

func recordReboot(ctx context.Context, m *fleet.Machine, record fact.RebootRecord) error {
	return m.WriteFile(ctx, fleet.FileWrite{
		Label: "write " + fact.RebootPath, Path: fact.RebootPath, Content: record.Format(),
		Own:       resource.Ownership{Mode: 0o600, Owner: "root", Group: "root"},
		AnyBefore: true, // this run has held the host's lock since it read the file
	})
}

// Reboot takes a host out of service, reboots it, and returns it to service when it is
// healthy. Each action can be repeated, so the next run can resume after any of them.
//
// An interrupt takes effect only until the pods have left their Services. After that, the step
// finishes. If the host does not become healthy, its node stays cordoned.
func (ap *Appliers) Reboot(ctx context.Context, t *step.Task, r resource.Reboot) (fact.Record, error) {
	if !r.Finish {
		if err := ap.drainAndReboot(ctx, t, r); err != nil {
			return fact.Record{}, err
		}
	}
	checks := ap.Checks
	t.Report("checking its services")
	if _, err := checks.WaitAfterChange(ctx, *t.Step.Rollout, check.Processes{Restarted: true, Booted: true}, t.Report); err != nil {
		return fact.Record{}, err
	}
	if r.Pods != nil {
		t.Report("starting a pod")
		if err := checks.Gate(ctx, *r.Pods, t.Report); err != nil {
			return fact.Record{}, err
		}
	}
	if err := ap.returnToService(ctx, t, r); err != nil {
		return fact.Record{}, err
	}
	if err := ap.UntilStopped(ctx, func(ctx context.Context) error {
		return ap.Maintenance.End(ctx, t.Step.Host, *t.Step.Rollout, t.Report)
	}); err != nil {
		return fact.Record{}, err
	}
	return fact.Record{}, recordReboot(ctx, t.Machine, fact.RebootRecord{Stage: fact.RebootDone, Run: r.Run})
}

// drainAndReboot returns when the host is back, or if it turns out to need no reboot. If it fails
// before the host goes down, it returns the host to service.
func (ap *Appliers) drainAndReboot(ctx context.Context, t *step.Task, r resource.Reboot) error {
	host := t.Step.Host
	needed, err := ap.prepareReboot(ctx, t, r)
	switch {
	case err != nil && ap.Stopping.Err() != nil:
		return step.ErrInterrupted
	case err != nil:
		return err
	case !needed:
		ap.Fleet.Options.Log(host + " needs no reboot after the upgrade")
		return nil
	}
	err = ap.handOver(ctx, t, r)
	stopsPods := err == nil
	if stopsPods {
		t.Report("rebooting")
		if err = t.Machine.Reboot(ctx, rebootOf(r), t.Report); !errors.As(err, new(*ssh.ExitError)) {
			return err
		}
	}
	var undo error
	if ap.withdraws(t) {
		undo = drain.StartKubelet(ctx, ap.Session, host)
	}
	if undo = errors.Join(undo, ap.returnToService(ctx, t, r)); undo == nil && !stopsPods && !r.Begun { // the next run must repeat all checks
		undo = recordReboot(ctx, t.Machine, fact.RebootRecord{Stage: fact.RebootPending, Run: r.Run})
	}
	ap.warnOutOfService(t, undo)
	if !stopsPods && ap.Stopping.Err() != nil {
		return step.ErrInterrupted
	}
	return err
}

func (ap *Appliers) warnOutOfService(t *step.Task, err error) {
	if err != nil {
		ap.Fleet.Options.Log(fmt.Sprintf("Warning: %s stays out of service until the next reboot or apply: %v", t.Step.Host, err))
	}
}

// prepareReboot checks the other hosts, drains the node and upgrades the packages. It reports
// whether the host needs the reboot. If it fails, it uncordons the node, unless an earlier run may
// have stopped the node's services.
func (ap *Appliers) prepareReboot(ctx context.Context, t *step.Task, r resource.Reboot) (needed bool, err error) {
	rollout := *t.Step.Rollout
	checkOthers := func() error {
		t.Report("checking the other hosts")
		if err := ap.Checks.WaitBeforeChange(ap.Stopping, rollout, t.Report); err != nil {
			return &othersUnhealthyError{err}
		}
		return ap.Stopping.Err()
	}
	if err := checkOthers(); err != nil {
		return false, err
	}
	if r.Begun { // the interrupted run has already waited for the workloads, and may have stopped the API
		rollout.Batch = nil
	}
	if err := ap.Maintenance.Begin(ctx, t.Step.Host, rollout, t.Report); err != nil {
		return false, err
	}
	if node := rollout.Evacuate; node != "" {
		if _, err := ap.Nodes.Cordon(ctx, node, resource.CordonForTurn); err != nil {
			return false, err
		}
		defer func() {
			if err != nil && !r.Begun {
				ap.warnOutOfService(t, ap.Nodes.Uncordon(ctx, node, resource.CordonForTurn))
			}
		}()
		if err := drain.Node(ctx, ap.Session, ap.Nodes, node, t.Report); err != nil {
			return false, err
		}
	}
	if r.Upgrade {
		if r.VIP.IsValid() { // the host that takes the VIP may have failed during the drain
			if err := checkOthers(); err != nil {
				return false, err
			}
		}
		// The packages restart the load balancer and keepalived. A returning host does not take the VIP back.
		if err := errors.Join(ap.releaseVIP(ctx, t, r), startKeepalived(ctx, t, r)); err != nil {
			return false, err
		}
		if err := ap.UpgradePackages(ctx, t, r.Held); err != nil {
			return false, err
		}
	}
	if r.IfRequired {
		facts, _, err := t.Machine.Ask(ctx, []fact.Query{fact.RebootQuery()})
		if err != nil {
			return false, err
		}
		// If the answer is unknown, reboot: the host is drained, and may run outdated code.
		found, err := facts.Reboot()
		if err != nil || found.Required == "" && found.Unknown == "" {
			return false, err
		}
		ap.Fleet.Options.Log(t.Step.Host + " reboots after the upgrade: " + cmp.Or(found.Required, "could not check whether it needs to: "+found.Unknown))
	}
	if ap.withdraws(t) { // also in a resumed run, because pods may have returned to the node
		rollout = *t.Step.Rollout
	}
	if err := ap.Maintenance.AwaitReplicas(ctx, t.Step.Host, rollout, t.Report); err != nil {
		return false, err
	}
	return true, checkOthers() // the drain and the upgrade can take minutes
}

// othersUnhealthyError reports that the cluster can't tolerate the reboot of a host.
type othersUnhealthyError struct{ err error }

func (e *othersUnhealthyError) Error() string {
	return "not rebooted, because another host is unhealthy: " + e.err.Error()
}

func (e *othersUnhealthyError) Unwrap() error { return e.err }

// Hint tells the user what to do.
func (e *othersUnhealthyError) Hint() string {
	return "`kinstall status` shows the cause. Repair that host, or reboot it first with -limit"
}

// withdraws reports whether the host is a node of a cluster whose API has answered the plan.
func (ap *Appliers) withdraws(t *step.Task) bool {
	return t.Step.Rollout.Batch != nil && ap.Services != nil
}

// startKubeletLater is a script that starts the kubelet again if kinstall is killed before the reboot.
// Kubernetes would evict the node's pods after five minutes. The timer does not survive the reboot.
var startKubeletLater = `systemctl stop kinstall-start-kubelet.timer 2>/dev/null || true
systemd-run --quiet --collect --unit kinstall-start-kubelet --on-active=4min --timer-property=AccuracySec=1s systemctl start -- ` + shell.Quote(plan.KubeletUnit) + "\n"

// handOver moves the traffic of Services and of the API, and etcd's leadership, to other hosts.
func (ap *Appliers) handOver(ctx context.Context, t *step.Task, r resource.Reboot) error {
	host := t.Step.Host
	if err := recordReboot(ctx, t.Machine, fact.RebootRecord{Stage: fact.RebootBegun, Run: r.Run, BootID: r.BootID}); err != nil {
		return err
	}
	if ap.withdraws(t) {
		if err := t.Machine.Script(ctx, "set a timer for the kubelet", startKubeletLater); err != nil {
			return err
		}
		if err := drain.Withdraw(ctx, ap.Session, host, t.Report); err != nil {
			return err
		}
	}
	for _, d := range t.Step.Rollout.Drains {
		t.Report("removing it from the load balancer on " + d.Host)
		// An error is harmless: clients then fail over to another server, as they do in an outage.
		_ = drain.Reconfigure(ctx, ap.Fleet, d, []byte(d.File.Content), d.Without)
	}
	if err := ap.releaseVIP(ctx, t, r); err != nil {
		return err
	}
	if !r.Member {
		return nil
	}
	drain.Leadership(ctx, ap.Session, host, t.Report)
	ctx, cancel := ap.Fleet.WithTimeout(ctx, step.PatchTimeout)
	defer cancel()
	members, config, err := ap.Etcd(ctx)
	if err != nil {
		return err
	}
	return cluster.TransferLeadership(ctx, members, config, host) // fails if the host is still the leader
}

// returnToService undoes the cordon and handOver. It also undoes those of an interrupted run.
func (ap *Appliers) returnToService(ctx context.Context, t *step.Task, r resource.Reboot) error {
	errs := []error{startKeepalived(ctx, t, r)}
	for _, d := range t.Step.Rollout.Drains {
		// If the file has other content, handOver has not changed it.
		if err := drain.Reconfigure(ctx, ap.Fleet, d, d.Without, []byte(d.File.Content)); err == nil {
			errs = append(errs, ap.recordReload(ctx, d))
		} else if !errors.Is(err, fleet.ErrStale) {
			errs = append(errs, err)
		}
	}
	if r.Runtime != "" {
		errs = append(errs, ap.Nodes.Uncordon(ctx, t.Step.Host, resource.CordonForTurn))
	}
	return errors.Join(errs...)
}

// recordReload records that a load balancer's current process has read its configuration. The state
// file may still name the process from before that host's reboot. A plan would then report drift,
// because the configuration is newer than the process.
func (ap *Appliers) recordReload(ctx context.Context, d plan.Drain) error {
	m, unit := ap.Fleet.Machines[d.Host], resource.Unit{Name: d.Unit}
	process := resource.Process{Host: d.Host, Unit: d.Unit}
	now, err := ap.Checks.Processes(ctx, plan.Rollout{After: []resource.Check{{Kind: resource.CheckProcess, Host: d.Host, Process: process}}})
	record, known := m.State.Record(unit.ID())
	if err != nil || !known || now.Identity[process] == "" {
		return err
	}
	record.Started = now.Identity[process]
	m.State.Put(unit.ID(), record)
	return m.Flush(ctx)
}

// rebootOf returns how to reboot a host. A node's containers are stopped first, because systemd
// would stop them only after the network is down. An API server can then finish its requests.
func rebootOf(r resource.Reboot) fleet.Reboot {
	reboot := fleet.Reboot{BootID: r.BootID, Timeout: r.Timeout}
	if r.Runtime == "" {
		return reboot
	}
	runtime := runtimes.Of(r.Runtime) // if it hangs, it must not delay the reboot that would fix it
	reboot.Stop = "systemctl stop -- " + shell.Quote(plan.KubeletUnit) + "\n" + runtime.LimitCommands() + runtime.StopPods()
	reboot.Restart = "systemctl start -- " + shell.Quote(plan.KubeletUnit) + "\n"
	return reboot
}
