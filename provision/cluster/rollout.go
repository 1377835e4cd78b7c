package cluster

import (
	"context"
	"fmt"

	appsv1 "k8s.io/api/apps/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
)

// OnlyOldPods returns an error while a changed Deployment may still be served only by the pods of
// its previous template. It does not require the rollout to complete, because some replicas may
// have no node to run on. It returns nil for a Deployment that is paused or has no available pod.
func (c *Client) OnlyOldPods(ctx context.Context, w Workload) error {
	live, err := c.endpointOf(w).Get(ctx, w.Name, metav1.GetOptions{})
	if err != nil {
		return fmt.Errorf("%s: %w", w, err)
	}
	var d appsv1.Deployment
	if err := runtime.DefaultUnstructuredConverter.FromUnstructured(live.Object, &d); err != nil {
		return fmt.Errorf("%s: %w", w, err)
	}
	s := d.Status
	old := s.Replicas - s.UpdatedReplicas
	if d.Spec.Paused || s.ObservedGeneration >= d.Generation && (s.AvailableReplicas == 0 || s.AvailableReplicas > old) {
		return nil
	}
	state, _ := c.readiness(ctx, live) // only adds the cause
	return fmt.Errorf("%s has no ready pod with its new settings: %s", w, state.Trouble)
}
