package kubeadm

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/cluster"
	"github.com/kinstall/kinstall/provision/fleet"
	"github.com/kinstall/kinstall/provision/internal/check"
	"github.com/kinstall/kinstall/provision/internal/drain"
	"github.com/kinstall/kinstall/provision/internal/hostapply"
	"github.com/kinstall/kinstall/provision/internal/step"
)

// Appliers takes services over from kubeadm, and returns them.
type Appliers struct {
	*step.Session
	Checks check.Checker
}

// Runs reports whether an item takes over a service from kubeadm.
func (ap *Appliers) Runs(item plan.Item) bool {
	return ap.Facts(item.Step.Host).Host.State.RunByKubeadm(string(item.Step.Resource.ID()))
}

// Displace returns the script that disables kubeadm's version of a service just before the unit or
// the pod starts. It returns "" if there is nothing to disable.
func (ap *Appliers) Displace(t *step.Task) string {
	if !ap.Runs(t.Item()) {
		return ""
	}
	if pod, ok := t.Step.Resource.(resource.StaticPod); ok && pod.Name == APIServerPod {
		return StopAPIServer
	}
	u, _ := t.Step.Resource.(resource.Unit)
	if u.Name == plan.KubeletUnit {
		return MaskDropIn
	}
	for _, input := range u.Inputs {
		if data, ok := input.(resource.Directory); ok && u.Name == EtcdUnit {
			// Change the owner again, because the pod has kept creating files as root.
			return StopEtcdPod(data.Path) + hostapply.ChangeOwnerScript(data)
		}
	}
	return ""
}

// Release prepares the cluster for an item that replaces one of kubeadm's pods by a unit.
func (ap *Appliers) Release(ctx context.Context, item plan.Item, _ func(string)) error {
	if ap.Runs(item) && item.Step.Resource.ID().Name() == ProxyUnit { // the node's rules stay in effect until the unit starts
		return ap.changeForTakeover(ctx, func(ctx context.Context, c *cluster.Client) error { return c.ReleaseKubeProxy(ctx, item.Step.Host) })
	}
	return nil
}

// changeForTakeover makes a change through the API. It waits as long as a health check, because an
// interrupted takeover may have left the API server restarting.
func (ap *Appliers) changeForTakeover(ctx context.Context, change func(context.Context, *cluster.Client) error) error {
	client, err := ap.API(ctx)
	if err != nil {
		return err
	}
	ctx, cancel := ap.Fleet.WithTimeout(ctx, step.GateTimeout)
	defer cancel()
	return change(ctx, client)
}

// RollBack undoes the failed takeover of one service. It restores the files, and runs the checks.
func (ap *Appliers) RollBack(ctx context.Context, item plan.Item, files []plan.KeptFile, checks []resource.Check, report func(string)) error {
	back := resource.Takeover{Service: item.Step.Resource.ID(), After: checks}
	for _, file := range files {
		back.Files = append(back.Files, file.Path)
	}
	report("restoring kubeadm's files")
	m, err := ap.Fleet.Connect(ctx, item.Step.Host)
	if err == nil {
		err = ap.returnService(ctx, m, back, report)
	}
	if err != nil {
		return fmt.Errorf("the rollback to kubeadm's files failed: %w", err)
	}
	return nil
}

// returnService runs a service as kubeadm configured it, and waits until the service is healthy.
func (ap *Appliers) returnService(ctx context.Context, m *fleet.Machine, r resource.Takeover, report func(string)) error {
	checks, name := plan.Rollout{After: r.After}, r.Service.Name()
	if name == EtcdUnit || name == ProxyUnit { // a pod replaces the unit
		checks.After = slices.DeleteFunc(slices.Clone(r.After), func(c resource.Check) bool { return c.Kind == resource.CheckProcess })
	}
	before, err := ap.Checks.Processes(ctx, checks)
	if err != nil {
		return err
	}
	if name == EtcdUnit && !ap.Facts(m.Host.Name).Host.State.RunByKubeadm(string(r.Service)) {
		drain.Leadership(ctx, ap.Session, m.Host.Name, report)
	}
	// Record the change first. After an interruption, an apply then takes the service over again.
	m.State.Put(r.Service, fact.Record{Digest: fact.KubeadmDigest})
	if err := m.Flush(ctx); err != nil {
		return err
	}
	script := ReturnScript(r.Service, r.Files, ap.Fleet.Inventory.Etcd.DataDir)
	if name == EtcdUnit && len(ap.Fleet.HostsWith(inventory.RoleEtcd)) < 3 {
		script += UnblockKubelet
	}
	before.Replaced = time.Now()
	out, err := m.Output(ctx, "return "+name+" to kubeadm", script)
	if err != nil {
		return err
	}
	if !strings.Contains(out, Restarted) {
		before = check.AnyProcesses
	}
	if name == ProxyUnit {
		var exists bool
		err := ap.changeForTakeover(ctx, func(ctx context.Context, c *cluster.Client) (err error) {
			exists, err = c.ReturnKubeProxy(ctx, m.Host.Name)
			return err
		})
		if err != nil || !exists {
			return err
		}
	}
	_, err = ap.Checks.WaitAfterChange(ctx, checks, before, report)
	return err
}

// Takeover prepares, rolls back or finalizes a takeover.
func (ap *Appliers) Takeover(ctx context.Context, t *step.Task, r resource.Takeover) (fact.Record, error) {
	if t.Machine == nil {
		return fact.Record{}, ap.UntilStopped(ctx, func(ctx context.Context) error {
			return ap.changeForTakeover(ctx, func(ctx context.Context, c *cluster.Client) error {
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
		if err := ap.Checks.WaitBeforeChange(ctx, plan.Rollout{Before: r.Before}, t.Report); err != nil {
			return fact.Record{}, fmt.Errorf("not changed, because the other members can't tolerate its downtime: %w", err)
		}
		// The last step restores the serving certificate, so health checks must accept either one.
		t.Machine.State.Remove(resource.NewID(resource.KindCertificate, plan.APIServerCertificate))
		return fact.Record{}, ap.returnService(ctx, t.Machine, r, t.Report)
	case resource.TakeoverUndo:
		return fact.Record{}, ap.undoTakeover(ctx, t, r)
	}
	if err := t.Machine.Script(ctx, t.Label, FinalizeScript(r.Files, ap.Fleet.Inventory.Etcd.DataDir)); err != nil {
		return fact.Record{}, err
	}
	t.Machine.State.EndImport()
	return fact.Record{}, t.Machine.Flush(ctx)
}

// undoTakeover removes the rest of kinstall's changes from a host whose services kubeadm runs.
func (ap *Appliers) undoTakeover(ctx context.Context, t *step.Task, r resource.Takeover) error {
	// Stop the units first, because one of them restores kinstall's block in /etc/hosts.
	if err := t.Machine.Script(ctx, t.Label, StopUnits); err != nil {
		return err
	}
	for _, id := range r.Added {
		remove := hostapply.RemoveBlock
		if id.Kind() == resource.KindFirewalldZone {
			remove = hostapply.RemoveFirewalldZone
		}
		if err := remove(ctx, t, resource.Orphan{Was: id}); err != nil {
			return err
		}
	}
	if err := t.Machine.Script(ctx, t.Label, Undo); err != nil {
		return err
	}
	t.Machine.State.Load(fact.State{Version: fact.StateVersion}) // the script deleted the state file
	return nil
}
