package provision

import (
	"context"
	"errors"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
)

func applyNode(ctx context.Context, t *task, n resource.Node) (fact.Record, error) {
	client, err := t.executor.kubernetes(ctx)
	if err != nil {
		return fact.Record{}, err
	}
	patching, cancel := t.executor.Fleet.WithTimeout(ctx, gateTimeout)
	defer cancel()
	t.report("waiting for the kubelet to register")
	if err := client.ApplyNode(patching, n); err != nil || n.Schedule != resource.Drained {
		return fact.Record{}, err
	}
	err = t.executor.drain(ctx, n.Name, t.report)
	if found, unknown := t.executor.delta.Observed.Cluster.Node(n.Name); err != nil && (unknown != nil || !found.Unschedulable) {
		err = errors.Join(err, t.executor.nodes.uncordon(ctx, n.Name, resource.CordonForState))
	}
	return fact.Record{}, err
}

func removeNode(ctx context.Context, t *task, o resource.Orphan) error {
	return t.executor.nodes.remove(ctx, o.Was.Name())
}
