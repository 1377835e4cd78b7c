// Package clusterapply changes Node objects, etcd's members and the data in etcd.
package clusterapply

import (
	"context"
	"errors"
	"slices"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/cluster"
	"github.com/kinstall/kinstall/provision/internal/drain"
	"github.com/kinstall/kinstall/provision/internal/step"
)

// Appliers makes the changes of one apply.
type Appliers struct {
	*step.Session
	Nodes drain.Nodes
	// WatchCrashes returns an error when a process fails permanently, or nil when its context is done.
	WatchCrashes func(context.Context, resource.Process) error
}

// AdmitReturning lets installed hosts without a Node register, in case they were forgotten. Their
// kubelets may restart before the step of the Node, and must then become Ready.
func (ap *Appliers) AdmitReturning(ctx context.Context) {
	for _, item := range ap.Delta.Items {
		n, ok := item.Step.Resource.(resource.Node)
		if !ok || len(ap.Delta.Observed.Facts(n.Name).Host.State.Resources) == 0 {
			continue
		}
		if found, err := ap.Delta.Observed.Cluster.Node(n.Name); err == nil && !found.Exists {
			// The step of the Node tries again, and reports an error.
			_ = ap.Patch(ctx, func(ctx context.Context, client *cluster.Client) error { return client.AllowRegistration(ctx, n.Name) })
		}
	}
}

// Node sets the labels and taints of a node, and drains the node if the inventory asks for it.
func (ap *Appliers) Node(ctx context.Context, t *step.Task, n resource.Node) (fact.Record, error) {
	client, err := ap.Kubernetes(ctx)
	if err != nil {
		return fact.Record{}, err
	}
	patching, cancel := ap.Fleet.WithTimeout(ctx, step.GateTimeout)
	defer cancel()
	found, _ := ap.Delta.Observed.Cluster.Node(n.Name) // empty if the plan could not read the node
	if !found.Exists {                                 // a host of this name may have been forgotten
		if err := client.AllowRegistration(patching, n.Name); err != nil {
			return fact.Record{}, err
		}
	}
	t.Report("waiting for the kubelet to register")
	if err := client.ApplyNode(patching, n); err != nil || n.Schedule != resource.Drained || found.Drained() {
		return fact.Record{}, err
	}
	if len(found.Pods) > 0 {
		err = drain.Check(ctx, ap.Session, n.Name, inventory.CheckBefore, t.Report)
	}
	if err == nil {
		err = drain.Retire(ctx, ap.Session, ap.Nodes, n.Name, t.Report)
	}
	if err != nil && !found.Unschedulable {
		err = errors.Join(err, ap.Nodes.Uncordon(ctx, n.Name, resource.CordonForState))
	}
	return fact.Record{}, err
}

// RemoveNode deletes a Node object.
func (ap *Appliers) RemoveNode(ctx context.Context, _ *step.Task, o resource.Orphan) error {
	return ap.Nodes.Remove(ctx, o.Was.Name())
}

// Drain cordons and drains the node of a host that is being removed. If the drain fails,
// Drain uncordons the node, unless the node was already cordoned for another reason.
func (ap *Appliers) Drain(ctx context.Context, t *step.Task, d resource.Drain) (fact.Record, error) {
	// The checks may fail for good once a node is drained, so an interrupted removal skips them.
	if found, _ := ap.Delta.Observed.Cluster.Node(d.Node); found.Cordon == "" {
		if err := drain.Check(ctx, ap.Session, d.Node, inventory.CheckBefore, t.Report); err != nil {
			return fact.Record{}, err
		}
	}
	nodes := ap.Nodes
	own, err := nodes.Cordon(ctx, d.Node, resource.CordonForDeparture)
	if err != nil {
		return fact.Record{}, err
	}
	err = drain.Retire(ctx, ap.Session, ap.Nodes, d.Node, t.Report)
	if err == nil && d.LeavesEndpoints(ap.Delta.Observed.Cluster) {
		err = ap.withdraw(ctx, d.Node, t.Report)
	}
	if err != nil && own {
		err = errors.Join(err, nodes.Uncordon(ctx, d.Node, resource.CordonForDeparture))
	}
	return fact.Record{}, err
}

// withdraw takes the remaining pods of a node out of their Services, before the other hosts delete
// their routes to these pods.
func (ap *Appliers) withdraw(ctx context.Context, node string, report func(string)) error {
	var leaving []string
	for _, l := range ap.Delta.Leaving {
		leaving = append(leaving, l.Name)
	}
	if err := drain.AwaitOtherPods(ctx, ap.Session, node, leaving, report); err != nil {
		return err
	}
	return drain.Withdraw(ctx, ap.Session, node, report)
}

// RemoveHost cleans up the state file of a host that was removed from the inventory, if the plan
// could read that file. It deletes the records of cluster-wide resources, such as Kubernetes
// objects.
//
// The control-plane nodes also list the host in their own state files. The executor deletes that
// record afterwards, as it does for every removed resource.
func (ap *Appliers) RemoveHost(ctx context.Context, _ *step.Task, o resource.Orphan) error {
	if !slices.Contains(ap.Delta.Hosts(), o.Was.Name()) {
		return nil
	}
	m, err := ap.Fleet.Connect(ctx, o.Was.Name())
	if err != nil {
		return err
	}
	for id := range m.State.Snapshot().Resources {
		if d, _ := resource.Describe(resource.ID(id).Kind()); d.Scope != resource.ScopeHost {
			m.State.Remove(resource.ID(id))
		}
	}
	return m.Flush(ctx)
}
