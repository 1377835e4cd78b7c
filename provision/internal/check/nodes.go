package check

import (
	"context"
	"fmt"
	"slices"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/cluster"
)

// tryOtherNodes checks that the nodes in g.Asks are Ready, except those in g.Without.
func (e Cluster) tryOtherNodes(ctx context.Context, g resource.Gate) error {
	client, err := e.Kubernetes(ctx)
	if err != nil {
		return err
	}
	found, err := client.Observe(ctx, g.Asks)
	if err != nil {
		return err
	}
	for _, q := range g.Asks {
		if node, _ := found.Node(q.Name); !node.Ready && !slices.Contains(g.Without, q.Name) {
			return fmt.Errorf("node %s is %s", q.Name, node.Trouble())
		}
	}
	return nil
}

// waitNewPod replaces the network check pod on a node, and waits until the new pod works. The old
// pod would prove nothing, because the API may still show its status from before a reboot.
func (e Cluster) waitNewPod(ctx context.Context, g resource.Gate, report func(string)) error {
	err := e.Patch(ctx, func(ctx context.Context, client *cluster.Client) error {
		return client.DeletePodsOn(ctx, plan.CheckPods, g.Host)
	})
	if err != nil {
		return err
	}
	return e.waitUsable(ctx, g, report)
}
