package cluster

import (
	"context"
	"fmt"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

// DrainSparingReplicas is like Drain, but does not evict the last ready replica of a workload that
// has several replicas. It waits for another replica to be ready, and evicts the pod anyway after
// the given time. A rolling reboot needs this, because draining one node often moves all replicas
// to the node that is drained next.
func (c *Client) DrainSparingReplicas(ctx context.Context, node string, wait time.Duration, report func(string)) error {
	d := drain{client: c, node: node, report: report, spareUntil: time.Now().Add(wait), replicated: map[types.UID]bool{}}
	return d.run(ctx)
}

// lastReplicaReason is the wait reason for a pod that lastReplicas selects.
const lastReplicaReason = "it is the last ready replica of its workload"

// lastReplicas returns the pods that must stay for now, so that each replicated workload keeps one
// ready pod when all other given pods are evicted. None of the given pods may lack a controller,
// unless it is terminating.
func (d *drain) lastReplicas(ctx context.Context, pods []corev1.Pod) (map[types.UID]bool, error) {
	if time.Now().After(d.spareUntil) {
		return nil, nil
	}
	ready, listed, spared := map[types.UID]int{}, map[string]bool{}, map[types.UID]bool{}
	for i := range pods {
		pod := &pods[i]
		if !isServing(pod) {
			continue
		}
		if !listed[pod.Namespace] {
			listed[pod.Namespace] = true
			if err := d.countReplicas(ctx, pod.Namespace, ready); err != nil {
				return nil, err
			}
		}
		if owner := metav1.GetControllerOf(pod).UID; d.replicated[owner] && ready[owner] <= 1 {
			spared[pod.UID] = true
		} else {
			ready[owner]--
		}
	}
	return spared, nil
}

// countReplicas adds the number of ready pods of each controller in a namespace to the map. It also
// remembers which controllers have several pods, because a controller briefly has fewer pods after
// an eviction.
func (d *drain) countReplicas(ctx context.Context, namespace string, ready map[types.UID]int) error {
	list, err := d.client.pods.Pods(namespace).List(ctx, metav1.ListOptions{})
	if err != nil {
		return fmt.Errorf("pods in %s: %w", namespace, err)
	}
	seen := map[types.UID]bool{}
	for i := range list.Items {
		pod := &list.Items[i]
		owner := metav1.GetControllerOf(pod)
		if owner == nil || !evictable(pod) {
			continue
		}
		d.replicated[owner.UID] = d.replicated[owner.UID] || seen[owner.UID]
		seen[owner.UID] = true
		if isServing(pod) {
			ready[owner.UID]++
		}
	}
	return nil
}

// isServing reports whether a pod is ready and not terminating.
func isServing(pod *corev1.Pod) bool {
	return pod.DeletionTimestamp == nil && slices.ContainsFunc(pod.Status.Conditions, func(c corev1.PodCondition) bool {
		return c.Type == corev1.PodReady && c.Status == corev1.ConditionTrue
	})
}
