package provision

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/panics"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/cluster"
	"github.com/kinstall/kinstall/provision/fleet"
	"github.com/kinstall/kinstall/provision/internal/hostapply"
	"github.com/kinstall/kinstall/provision/internal/kubeadm"
)

// runByKubeadm reports whether an item takes over a service from kubeadm.
func (e *Executor) runByKubeadm(item plan.Item) bool {
	return e.facts(item.Step.Host).Host.State.RunByKubeadm(string(item.Step.Resource.ID()))
}

// handOverScript returns the script that disables kubeadm's version of a service just before the
// unit starts. It returns "" if there is nothing to disable.
func (t *task) handOverScript(u resource.Unit) string {
	if !t.executor.runByKubeadm(t.item) {
		return ""
	}
	if u.Name == plan.KubeletUnit {
		return kubeadm.MaskDropIn
	}
	for _, input := range u.Inputs {
		if data, ok := input.(resource.Directory); ok && u.Name == kubeadm.EtcdUnit {
			// Change the owner again, because the pod has kept creating files as root.
			return kubeadm.StopEtcdPod(data.Path) + hostapply.ChangeOwnerScript(data)
		}
	}
	return ""
}

// releaseFromKubeadm prepares the cluster for an item that replaces one of kubeadm's pods by a unit.
func (e *Executor) releaseFromKubeadm(ctx context.Context, item plan.Item, report func(string)) error {
	if !e.runByKubeadm(item) {
		return nil
	}
	switch item.Step.Resource.ID().Name() {
	case kubeadm.EtcdUnit:
		e.transferLeadershipLosslessly(ctx, item.Step.Host, report)
	case kubeadm.ProxyUnit: // the node's rules stay in effect until the unit starts
		return e.changeForTakeover(ctx, func(ctx context.Context, c *cluster.Client) error { return c.ReleaseKubeProxy(ctx, item.Step.Host) })
	}
	return nil
}

// transferLeadershipLosslessly moves etcd's leadership away from a host. A leader drops the writes
// that arrive during the transfer, so the API servers are suspended for that second.
//
// Errors are ignored: a leader that stops also transfers its leadership, and suspended API servers
// resume by themselves.
func (e *Executor) transferLeadershipLosslessly(ctx context.Context, host string, report func(string)) {
	ctx, cancel := e.Fleet.WithTimeout(ctx, patchTimeout)
	defer cancel()
	members, config, err := e.etcd(ctx)
	if err != nil || len(members) < 2 {
		return
	}
	if leader, _ := cluster.LeaderName(ctx, members, config); leader != host {
		return
	}
	onServers := func(label, script string) {
		var group panics.Group
		for _, name := range e.Fleet.HostsWith(inventory.RoleMaster) {
			group.Go(func() error {
				m, err := e.Fleet.Connect(ctx, name)
				if err != nil {
					return err
				}
				return m.Script(ctx, label, script)
			})
		}
		_ = group.Wait()
	}
	report("transferring etcd's leadership")
	onServers("suspend the API server", kubeadm.PauseAPIServer)
	_ = cluster.TransferLeadership(ctx, members, config, host)
	onServers("resume the API server", kubeadm.ResumeAPIServer)
}

// changeForTakeover makes a change through the API. It waits as long as a health check, because an
// interrupted takeover may have left the API server restarting.
func (e *Executor) changeForTakeover(ctx context.Context, change func(context.Context, *cluster.Client) error) error {
	client, err := e.api(ctx)
	if err != nil {
		return err
	}
	ctx, cancel := e.Fleet.WithTimeout(ctx, gateTimeout)
	defer cancel()
	return change(ctx, client)
}

// rollBackToKubeadm undoes the failed takeover of one service.
func (r *run) rollBackToKubeadm(t *turn) error {
	member := t.member()
	back := resource.Takeover{Service: member.Step.Resource.ID(), After: t.before.rollback(*member.Step.Rollout).After}
	for _, file := range t.node.turnPlan.Kept {
		back.Files = append(back.Files, file.Path)
	}
	report := r.reporter(member)
	report("restoring kubeadm's files")
	m, err := r.executor.Fleet.Connect(r.work, member.Step.Host)
	if err == nil {
		err = r.executor.returnService(r.work, m, back, report)
	}
	if err != nil {
		return fmt.Errorf("the rollback to kubeadm's files failed: %w", err)
	}
	return nil
}

// returnService runs a service as kubeadm configured it, and waits until the service is healthy.
func (e *Executor) returnService(ctx context.Context, m *fleet.Machine, r resource.Takeover, report func(string)) error {
	checks, name := plan.Rollout{After: r.After}, r.Service.Name()
	if name == kubeadm.EtcdUnit || name == kubeadm.ProxyUnit { // a pod replaces the unit
		checks.After = slices.DeleteFunc(slices.Clone(r.After), func(c resource.Check) bool { return c.Kind == resource.CheckProcess })
	}
	before, err := e.checks.processes(ctx, checks)
	if err != nil {
		return err
	}
	if name == kubeadm.EtcdUnit && !e.facts(m.Host.Name).Host.State.RunByKubeadm(string(r.Service)) {
		e.transferLeadershipLosslessly(ctx, m.Host.Name, report)
	}
	// Record the change first. After an interruption, an apply then takes the service over again.
	m.State.Put(r.Service, fact.Record{Digest: fact.KubeadmDigest})
	if err := m.Flush(ctx); err != nil {
		return err
	}
	script := kubeadm.ReturnScript(r.Service, r.Files, e.Fleet.Inventory.Etcd.DataDir)
	if name == kubeadm.EtcdUnit && len(e.Fleet.HostsWith(inventory.RoleEtcd)) < 3 {
		script += kubeadm.UnblockKubelet
	}
	before.replaced = time.Now()
	out, err := m.Output(ctx, "return "+name+" to kubeadm", script)
	if err != nil {
		return err
	}
	if !strings.Contains(out, kubeadm.Restarted) {
		before = anyProcesses
	}
	if name == kubeadm.ProxyUnit {
		var exists bool
		err := e.changeForTakeover(ctx, func(ctx context.Context, c *cluster.Client) (err error) {
			exists, err = c.ReturnKubeProxy(ctx, m.Host.Name)
			return err
		})
		if err != nil || !exists {
			return err
		}
	}
	_, err = e.checks.waitAfterChange(ctx, checks, before, report)
	return err
}

func applyTakeover(ctx context.Context, t *task, r resource.Takeover) (fact.Record, error) {
	e := t.executor
	if t.machine == nil {
		return fact.Record{}, e.untilStopped(ctx, func(ctx context.Context) error {
			return e.changeForTakeover(ctx, func(ctx context.Context, c *cluster.Client) error {
				switch r.Action {
				case resource.TakeoverPrepare:
					return c.PrepareTakeover(ctx, r.Proxy, r.Proxied)
				case resource.TakeoverUndo:
					return c.UndoTakeover(ctx, r.Added)
				}
				return c.FinalizeTakeover(ctx)
			})
		})
	}
	switch r.Action {
	case resource.TakeoverReturn:
		if err := e.checks.waitBeforeChange(ctx, plan.Rollout{Before: r.Before}, t.report); err != nil {
			return fact.Record{}, fmt.Errorf("not changed, because the other members can't tolerate its downtime: %w", err)
		}
		// The last step restores the serving certificate, so health checks must accept either one.
		t.machine.State.Remove(resource.NewID(resource.KindCertificate, plan.APIServerCertificate))
		return fact.Record{}, e.returnService(ctx, t.machine, r, t.report)
	case resource.TakeoverUndo:
		return fact.Record{}, t.undoTakeover(ctx, r)
	}
	if err := t.machine.Script(ctx, t.label(), kubeadm.FinalizeScript(r.Files, e.Fleet.Inventory.Etcd.DataDir)); err != nil {
		return fact.Record{}, err
	}
	t.machine.State.EndImport()
	return fact.Record{}, t.machine.Flush(ctx)
}

// undoTakeover removes the rest of kinstall's changes from a host whose services kubeadm runs.
func (t *task) undoTakeover(ctx context.Context, r resource.Takeover) error {
	// Stop the units first, because one of them restores kinstall's block in /etc/hosts.
	if err := t.machine.Script(ctx, t.label(), kubeadm.StopUnits); err != nil {
		return err
	}
	for _, id := range r.Added {
		remove := hostapply.RemoveBlock
		if id.Kind() == resource.KindFirewalldZone {
			remove = hostapply.RemoveFirewalldZone
		}
		if err := remove(ctx, t.hostTask(), resource.Orphan{Was: id}); err != nil {
			return err
		}
	}
	if err := t.machine.Script(ctx, t.label(), kubeadm.Undo); err != nil {
		return err
	}
	t.machine.State.Load(fact.State{Version: fact.StateVersion}) // the script deleted the state file
	return nil
}
