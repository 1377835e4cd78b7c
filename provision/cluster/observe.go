package cluster

import (
	"context"
	"fmt"

	appsv1 "k8s.io/api/apps/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/panics"
	"github.com/kinstall/kinstall/plan/resource"
)

// parallelObjects limits how many objects are queried concurrently.
const parallelObjects = 8

// Observe answers the queries that need the Kubernetes API, such as queries about nodes, pods,
// objects and network policies. It ignores other queries. It changes nothing, because it applies
// objects only as a dry run. The error matches ErrNoAPI if no API server exists yet.
//
// The queries cost this many API requests:
//   - one for all nodes together
//   - one for the pods of each workload, and of each node that will be drained
//   - two for each object
//   - one for network policies, or two if any exist
func (c *Client) Observe(ctx context.Context, queries []fact.Query) (fact.Set, error) {
	set := fact.NewSet(fact.Host{})
	var nodes, objects []fact.Query
	for _, q := range queries {
		switch q.Kind {
		case fact.KindNode:
			nodes = append(nodes, q)
		case fact.KindObject:
			objects = append(objects, q)
		case fact.KindLiveObject:
			// An error here can be ignored, because apply checks the object's identity again before
			// it deletes the object.
			if _, live, err := c.resolve(ctx, resource.NewID(resource.KindObject, q.Name)); err == nil {
				set.Put(q.Key(), withContent(live, nil))
			}
		case fact.KindDependents:
			set.Put(q.Key(), c.dependents(ctx))
		case fact.KindPods:
			pods, err := c.Pods(ctx, q.Name)
			if err != nil {
				return fact.Set{}, err
			}
			set.Put(q.Key(), pods)
		case fact.KindServiceCIDRs:
			ranges, err := c.serviceCIDRs(ctx)
			if err != nil {
				return fact.Set{}, err
			}
			set.Put(q.Key(), ranges)
		case fact.KindWorkload:
			found, err := c.Workload(ctx, q.Name)
			if err != nil {
				return fact.Set{}, err
			}
			set.Put(q.Key(), found)
		case fact.KindDNSService:
			found, err := c.dnsService(ctx, q.Args)
			if err != nil {
				return fact.Set{}, fmt.Errorf("observe Service %s: %w", dnsServiceName, err)
			}
			set.Put(q.Key(), found)
		case fact.KindDaemonSets:
			list, err := c.metadata.Resource(appsv1.SchemeGroupVersion.WithResource("daemonsets")).List(ctx, metav1.ListOptions{})
			if err != nil {
				return fact.Set{}, fmt.Errorf("observe DaemonSets: %w", err)
			}
			var names []string
			for i := range list.Items {
				names = append(names, list.Items[i].Name)
			}
			set.Put(q.Key(), names)
		case fact.KindNetworkPolicies:
			found, err := c.networkPolicies(ctx)
			if err != nil {
				return fact.Set{}, err
			}
			set.Put(q.Key(), found)
		}
	}
	if len(nodes) > 0 {
		list, err := c.nodes.List(ctx, metav1.ListOptions{})
		if err != nil {
			return fact.Set{}, fmt.Errorf("observe nodes: %w", err)
		}
		found := map[string]fact.Node{}
		for i := range list.Items {
			found[list.Items[i].Name] = NodeFact(&list.Items[i])
		}
		set.Put(fact.NodesKey, found)
		for _, q := range nodes {
			node := found[q.Name]
			if q.Pods && node.Exists {
				if err := c.observePods(ctx, q.Name, &node); err != nil {
					return fact.Set{}, fmt.Errorf("observe nodes: %w", err)
				}
			}
			set.Put(q.Key(), node)
		}
	}
	answers := make([]fact.Object, len(objects))
	group, groupCtx := panics.WithContext(ctx)
	group.SetLimit(parallelObjects)
	for i, q := range objects {
		group.Go(func() (err error) {
			if answers[i], err = c.observeObject(groupCtx, q); err != nil {
				return fmt.Errorf("observe object %s: %w", q.Name, err)
			}
			return nil
		})
	}
	if err := group.Wait(); err != nil {
		return fact.Set{}, err
	}
	for i, q := range objects {
		set.Put(q.Key(), answers[i])
	}
	return set, nil
}
