package cluster

import (
	"context"
	"maps"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/kinstall/kinstall/plan/fact"
)

// Guard limits the evictions of a drain. A subject is a workload or a Service, such as "Deployment
// shop/web" or "Service shop/web".
type Guard struct {
	// Keep returns how many pods of a subject must stay ready. If it is nil, there is no limit.
	Keep func(subject string) int
	// Services returns, for the name of each pod in a namespace, the Services that have the pod as a
	// ready endpoint. It may be nil.
	Services func(ctx context.Context, namespace string) (map[string][]string, error)
	// Last reports whether the last pod of a subject is evicted only after all other pods. It may be nil.
	Last func(subject string) bool
	// Broken names the pods (NAMESPACE/NAME) that stay on the node if a budget forbids their eviction,
	// and they are not ready.
	Broken []string
	// Stay names the pods that are not evicted, but stop with the node. After the other pods have left,
	// the drain waits until Keep and their budget would allow each of them to be evicted.
	Stay []string
	// Ignore names the pods that keep running on the node.
	Ignore []string
	// Check runs before each round of evictions, with the subjects that are at their limit. Its error
	// ends the drain. It may be nil.
	Check func(ctx context.Context, kept []string) error
}

// DrainGuarded is like Drain, but waits while an eviction would exceed a limit.
func (c *Client) DrainGuarded(ctx context.Context, node string, g Guard, report func(string)) error {
	d := drain{client: c, node: node, report: report, guard: g, replicated: map[string]bool{}}
	return d.run(ctx)
}

// DrainKeepingReplicas is like Drain, but evicts the last ready replica of a workload only if
// mayStop returns true for it. Otherwise it waits until another replica is ready.
func (c *Client) DrainKeepingReplicas(ctx context.Context, node string, mayStop func(workload string) bool, report func(string)) error {
	return c.DrainGuarded(ctx, node, keepOne(mayStop), report)
}

// DrainSparingReplicas is like DrainKeepingReplicas. It may stop a workload with one replica at
// once, and any other workload after the given time.
func (c *Client) DrainSparingReplicas(ctx context.Context, node string, wait time.Duration, report func(string)) error {
	d, until := drain{client: c, node: node, report: report, replicated: map[string]bool{}}, time.Now().Add(wait)
	d.guard = keepOne(func(workload string) bool { return !d.replicated[workload] || time.Now().After(until) })
	return d.run(ctx)
}

func keepOne(mayStop func(workload string) bool) Guard {
	return Guard{Keep: func(workload string) int {
		if mayStop == nil || mayStop(workload) {
			return 0
		}
		return 1
	}}
}

// lastReplicas returns the pods that must stay for now, each with the reason, so that the guard's
// limits hold when all other given pods are evicted. It also returns the subjects at their limit.
func (d *drain) lastReplicas(ctx context.Context, pods []corev1.Pod) (spared map[types.UID]string, kept []string, err error) {
	if d.guard.Keep == nil {
		return nil, nil, nil
	}
	ready, services, late := map[string]int{}, map[string]map[string][]string{}, map[types.UID]string{}
	spared = map[types.UID]string{}
	for i := range pods {
		pod := &pods[i]
		if !IsSteady(pod) {
			continue
		}
		if _, listed := services[pod.Namespace]; !listed {
			if services[pod.Namespace], err = d.countReplicas(ctx, pod.Namespace, ready); err != nil {
				return nil, nil, err
			}
		}
		subjects := services[pod.Namespace][pod.Name]
		if workload, role := WorkloadOf(pod); role == fact.Replica {
			subjects = append([]string{workload}, subjects...)
		}
		if at := slices.IndexFunc(subjects, func(s string) bool { return ready[s] <= d.guard.Keep(s) && ready[s] > 0 }); at >= 0 {
			if spared[pod.UID], kept = "it is the last ready replica of "+subjects[at], append(kept, subjects[at]); ready[subjects[at]] > 1 {
				spared[pod.UID] = subjects[at] + " needs it for a majority"
			}
			continue
		}
		if d.stays(*pod) { // the plan has announced the loss of all such pods, so they don't add up
			continue
		}
		// The pods of a storage system may be unable to leave before the pods that use its volumes.
		for _, s := range subjects {
			if ready[s]--; ready[s] == 0 && !hasClaims(pod) && d.guard.Last != nil && d.guard.Last(s) {
				late[pod.UID] = deferredReason + s
			}
		}
	}
	if len(late) < len(pods) {
		maps.Copy(spared, late)
	}
	return spared, kept, nil
}

// countReplicas adds the number of ready pods of each subject in a namespace to the map, and returns
// the Services of each pod. It counts pods, because an endpoint stays ready for a moment after an eviction.
func (d *drain) countReplicas(ctx context.Context, namespace string, ready map[string]int) (services map[string][]string, err error) {
	if d.guard.Services != nil {
		if services, err = d.guard.Services(ctx, namespace); err != nil {
			return nil, err
		}
	}
	seen := map[string]bool{}
	return services, d.client.EachPod(ctx, namespace, "", func(pod *corev1.Pod) {
		workload, _ := WorkloadOf(pod)
		d.replicated[workload] = d.replicated[workload] || seen[workload]
		seen[workload] = true
		if IsSteady(pod) {
			ready[workload]++
			for _, s := range services[pod.Name] {
				ready[s]++
			}
		}
	})
}
