package provision

import (
	"context"
	"errors"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/cluster"
	"github.com/kinstall/kinstall/provision/fleet"
)

func applyObject(ctx context.Context, t *task, o resource.Object) (fact.Record, error) {
	client, err := t.executor.kubernetes(ctx)
	if err != nil {
		return fact.Record{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, gateTimeout)
	defer cancel()
	if t.item.Change.Action == resource.Verify { // the name service: a gate sees to it
		return t.item.Change.Record, client.ReplaceCrashed(ctx, plan.DNSPods)
	}
	switch t.item.Change.Action {
	case resource.Restart:
		return t.item.Change.Record, client.Restart(ctx, []cluster.Workload{{Kind: o.Kind, Namespace: o.Namespace, Name: o.Name}}, t.report)
	case resource.Replace: // only Service kube-dns
		seen, err := t.facts().DNSService()
		if err == nil {
			err = client.RecreateDNSService(ctx, o, seen)
		}
		return t.item.Change.Record, stale(err)
	}
	return t.item.Change.Record, stale(client.ApplyObject(ctx, o, t.seen(o)))
}

// seen is what the plan saw of an object; nil if it is judged only now.
func (t *task) seen(o resource.Object) *fact.Object {
	found, err := t.executor.delta.Observed.Cluster.Object(o.ID().Name())
	if err != nil || t.item.Change.Action == resource.Deferred {
		return nil
	}
	return &found
}

// stale has what moved in the cluster count as ErrStale.
func stale(err error) error {
	if errors.Is(err, cluster.ErrMoved) {
		return staleError{err}
	}
	return err
}

// staleError is ErrStale in the words of its cause.
type staleError struct{ error }

func (e staleError) Is(target error) bool { return target == fleet.ErrStale }
func (e staleError) Unwrap() error        { return e.error }

func removeObject(ctx context.Context, t *task, o resource.Orphan) error {
	client, err := t.executor.kubernetes(ctx)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, gateTimeout)
	defer cancel()
	return client.DeleteObject(ctx, o.Was)
}
