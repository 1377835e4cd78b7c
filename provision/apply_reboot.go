package provision

import (
	"context"
	"errors"
	"fmt"
	"net/netip"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/panics"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/cluster"
	"github.com/kinstall/kinstall/provision/fleet"
	"github.com/kinstall/kinstall/provision/packages"
	"github.com/kinstall/kinstall/provision/shell"
	"github.com/kinstall/kinstall/provision/ssh"
)

// beginReboots records on each host of a rolling reboot that its reboot is pending. It must succeed
// before any host reboots. Otherwise an interrupted run could look complete.
func (e *Executor) beginReboots(ctx context.Context) error {
	group, ctx := panics.WithContext(ctx)
	group.SetLimit(e.Fleet.Options.Parallelism)
	for _, item := range e.delta.Items {
		if r, ok := item.Step.Resource.(resource.Reboot); ok && !r.Begun {
			group.Go(func() error {
				return recordReboot(ctx, e.Fleet.Machines[item.Step.Host], fact.RebootRecord{Stage: fact.RebootPending, Run: r.Run})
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

// applyReboot takes a host out of service, reboots it, and returns it to service when it is
// healthy. Each action can be repeated, so the next run can resume after any of them.
//
// An interrupt takes effect only until the host records fact.RebootBegun. After that, the step
// finishes. If the host does not become healthy, its node stays cordoned.
func applyReboot(ctx context.Context, t *task, r resource.Reboot) (fact.Record, error) {
	if !r.Finish {
		if err := t.drainAndReboot(ctx, r); err != nil {
			return fact.Record{}, err
		}
	}
	checks := t.executor.checks
	t.report("checking its services")
	if _, err := checks.waitAfterChange(ctx, *t.item.Step.Rollout, processes{restarted: true, booted: true}, t.report); err != nil {
		return fact.Record{}, err
	}
	if r.Pods != nil {
		t.report("starting a pod")
		if err := checks.gate(ctx, *r.Pods, t.report); err != nil {
			return fact.Record{}, err
		}
	}
	if err := t.returnToService(ctx, r); err != nil {
		return fact.Record{}, err
	}
	return fact.Record{}, recordReboot(ctx, t.machine, fact.RebootRecord{Stage: fact.RebootDone, Run: r.Run})
}

// drainAndReboot returns when the host is back, or if it turns out to need no reboot. If it fails
// before the host goes down, it returns the host to service.
func (t *task) drainAndReboot(ctx context.Context, r resource.Reboot) error {
	e, host := t.executor, t.item.Step.Host
	needed, err := t.prepareReboot(ctx, r)
	switch {
	case err != nil && e.stopping.Err() != nil:
		return ErrInterrupted
	case err != nil:
		return err
	case !needed:
		e.Fleet.Options.Log(host + " needs no reboot after the upgrade")
		return nil
	}
	if err = t.handOver(ctx, r); err == nil {
		t.report("rebooting")
		if err = t.machine.Reboot(ctx, rebootOf(r), t.report); !errors.As(err, new(*ssh.ExitError)) {
			return err
		}
	}
	t.warnOutOfService(t.returnToService(ctx, r))
	return err
}

func (t *task) warnOutOfService(err error) {
	if err != nil {
		t.executor.Fleet.Options.Log(fmt.Sprintf("Warning: %s stays out of service until the next reboot or apply: %v", t.item.Step.Host, err))
	}
}

// prepareReboot checks the other hosts, drains the node and upgrades the packages. It reports
// whether the host needs the reboot. If it fails, it uncordons the node, unless an earlier run may
// have stopped the node's services.
func (t *task) prepareReboot(ctx context.Context, r resource.Reboot) (needed bool, err error) {
	e, rollout := t.executor, *t.item.Step.Rollout
	checkOthers := func() error {
		t.report("checking the other hosts")
		if err := e.checks.waitBeforeChange(e.stopping, rollout, t.report); err != nil {
			return &othersUnhealthyError{err}
		}
		return e.stopping.Err()
	}
	if err := checkOthers(); err != nil {
		return false, err
	}
	if node := rollout.Evacuate; node != "" {
		if _, err := e.nodes.cordon(ctx, node, resource.CordonForTurn); err != nil {
			return false, err
		}
		defer func() {
			if err != nil && !r.Begun {
				t.warnOutOfService(e.nodes.uncordon(ctx, node, resource.CordonForTurn))
			}
		}()
		if err := e.drain(ctx, node, t.report); err != nil {
			return false, err
		}
	}
	if r.Upgrade {
		if err := t.upgradePackages(ctx, r.Held); err != nil {
			return false, err
		}
	}
	if r.IfRequired {
		facts, _, err := t.machine.Ask(ctx, []fact.Query{fact.RebootQuery()})
		if err != nil {
			return false, err
		}
		// If the answer is unknown, reboot: the host is drained, and may run outdated code.
		if found, err := facts.Reboot(); err != nil || found.Required == "" && found.Unknown == "" {
			return false, err
		}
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

func (t *task) upgradePackages(ctx context.Context, held []string) error {
	const label = "upgrade packages"
	script := packages.APTUpgradeScript(held)
	if t.executor.usesDNF(t.item.Step.Host) {
		script = packages.DNFUpgradeScript(held)
	}
	t.report("upgrading packages")
	ctx, cancel := ssh.WithTimeout(ctx, t.item.Step.Host, label, t.executor.Fleet.Options.Deadlines.OfStep(resource.KindPackage))
	defer cancel()
	err := installation{{task: t}}.runScript(ctx, script)
	if exit, ok := errors.AsType[*ssh.ExitError](err); ok {
		return packages.ExplainUpgrade(label, exit)
	}
	return err
}

// handOver moves the API's traffic and etcd's leadership to other hosts.
func (t *task) handOver(ctx context.Context, r resource.Reboot) error {
	e, host := t.executor, t.item.Step.Host
	if err := recordReboot(ctx, t.machine, fact.RebootRecord{Stage: fact.RebootBegun, Run: r.Run, BootID: r.BootID}); err != nil {
		return err
	}
	for _, d := range t.item.Step.Rollout.Drains {
		t.report("removing it from the load balancer on " + d.Host)
		// An error is harmless: clients then fail over to another server, as they do in an outage.
		_ = e.reconfigureBalancer(ctx, d, []byte(d.File.Content), d.Without)
	}
	if r.VIP.IsValid() {
		t.report("releasing the VIP")
		if err := t.machine.Script(ctx, "release the VIP", releaseVIPScript(r.VIP)); err != nil {
			return err
		}
		moved := resource.Gate{Check: resource.Check{Kind: resource.CheckVirtualAddress}}
		if err := e.checks.waitBeforeChange(ctx, plan.Rollout{Before: []resource.Gate{moved}}, t.report); err != nil {
			return &othersUnhealthyError{err}
		}
	}
	if !r.Member {
		return nil
	}
	t.report("transferring etcd's leadership")
	ctx, cancel := e.Fleet.WithTimeout(ctx, patchTimeout)
	defer cancel()
	members, config, err := e.etcd(ctx)
	if err != nil {
		return err
	}
	return cluster.TransferLeadership(ctx, members, config, host)
}

// returnToService undoes the cordon and handOver. It also undoes those of an interrupted run.
func (t *task) returnToService(ctx context.Context, r resource.Reboot) error {
	e := t.executor
	var errs []error
	if r.VIP.IsValid() {
		errs = append(errs, t.machine.Script(ctx, "start keepalived", "systemctl start -- "+shell.Quote(plan.KeepalivedUnit)+"\n"))
	}
	for _, d := range t.item.Step.Rollout.Drains {
		// If the file has other content, handOver has not changed it.
		if err := e.reconfigureBalancer(ctx, d, d.Without, []byte(d.File.Content)); err == nil {
			errs = append(errs, e.recordReload(ctx, d))
		} else if !errors.Is(err, fleet.ErrStale) {
			errs = append(errs, err)
		}
	}
	if r.Runtime != "" {
		errs = append(errs, e.nodes.uncordon(ctx, t.item.Step.Host, resource.CordonForTurn))
	}
	return errors.Join(errs...)
}

// recordReload records that a load balancer's current process has read its configuration. The state
// file may still name the process from before that host's reboot. A plan would then report drift,
// because the configuration is newer than the process.
func (e *Executor) recordReload(ctx context.Context, d plan.Drain) error {
	m, unit := e.Fleet.Machines[d.Host], resource.Unit{Name: d.Unit}
	process := resource.Process{Host: d.Host, Unit: d.Unit}
	now, err := e.checks.processes(ctx, plan.Rollout{After: []resource.Check{{Kind: resource.CheckProcess, Host: d.Host, Process: process}}})
	record, known := m.State.Record(unit.ID())
	if err != nil || !known || now.identity[process] == "" {
		return err
	}
	record.Started = now.identity[process]
	m.State.Put(unit.ID(), record)
	return m.Flush(ctx)
}

// releaseVIPScript returns a script that stops keepalived, so that another host takes the VIP.
//
// Open connections break when the VIP moves. The script therefore drops new connections for a
// second first, which lets short requests finish. Clients repeat a dropped SYN, and then reach the
// new host. A host without nft and iptables skips this part.
func releaseVIPScript(vip netip.Addr) string {
	family, iptables := "ip", "iptables"
	if vip.Is6() {
		family, iptables = "ip6", "ip6tables"
	}
	return fmt.Sprintf(`rule() { %[3]s -w "$1" INPUT -d %[1]s -p tcp --syn -j DROP; }
if [ -n "$(ip -o addr show to %[1]s)" ]; then
	trap '{ nft delete table inet kinstall-reboot || rule -D || true; } 2>/dev/null' EXIT
	{
		nft 'add table inet kinstall-reboot; add chain inet kinstall-reboot input { type filter hook input priority -10; }; add rule inet kinstall-reboot input %[2]s daddr %[1]s tcp flags & (syn | ack) == syn drop' ||
			rule -I || true
	} 2>/dev/null
	sleep 1
fi
systemctl stop -- %[4]s
`, vip, family, iptables, shell.Quote(plan.KeepalivedUnit))
}

// rebootOf returns how to reboot a host. A node's containers are stopped first, because systemd
// would stop them only after the network is down. An API server can then finish its requests.
func rebootOf(r resource.Reboot) fleet.Reboot {
	reboot := fleet.Reboot{BootID: r.BootID, Timeout: r.Timeout}
	if r.Runtime == "" {
		return reboot
	}
	pods := stopContainerdPods
	if r.Runtime == plan.DockerUnit {
		pods = stopDockerPods
	}
	// A hanging runtime must not delay the reboot that would fix it.
	const limits = `ctr() { timeout $((10 * ${timeout_factor:-1})) ctr "$@"; }
docker() { timeout $((60 * ${timeout_factor:-1})) docker "$@"; }
`
	reboot.Stop = "systemctl stop -- " + shell.Quote(plan.KubeletUnit) + "\n" + limits + pods
	reboot.Restart = "systemctl start -- " + shell.Quote(plan.KubeletUnit) + "\n"
	return reboot
}
