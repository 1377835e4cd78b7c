package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/dynamic"
	"sigs.k8s.io/cli-utils/pkg/kstatus/status"

	"github.com/kinstall/kinstall/plan/panics"
)

// Workload is a Deployment, DaemonSet or StatefulSet.
type Workload struct{ Kind, Namespace, Name string }

func (w Workload) String() string { return fmt.Sprintf("%s %s/%s", w.Kind, w.Namespace, w.Name) }

func (c *Client) endpointOf(w Workload) dynamic.ResourceInterface {
	return c.dynamic.Resource(appsv1.SchemeGroupVersion.WithResource(strings.ToLower(w.Kind) + "s")).Namespace(w.Namespace)
}

// parallelRestarts limits how many workloads restart concurrently.
const parallelRestarts = 4

// Restart restarts workloads like `kubectl rollout restart`, and waits for their new pods.
func (c *Client) Restart(ctx context.Context, workloads []Workload, told func(string)) error {
	failures := make([]error, len(workloads))
	var group panics.Group
	group.SetLimit(parallelRestarts)
	for i, w := range workloads {
		group.Go(func() error {
			failures[i] = c.restart(ctx, w)
			if failures[i] == nil {
				told(w.String() + " has new pods")
			}
			return nil
		})
	}
	return errors.Join(append(failures, group.Wait())...)
}

// BeginRestart starts a rolling restart of a workload, and does not wait for the new pods.
func (c *Client) BeginRestart(ctx context.Context, w Workload) error {
	patch, err := json.Marshal(map[string]any{"spec": map[string]any{"template": map[string]any{"metadata": map[string]any{
		"annotations": map[string]string{"kubectl.kubernetes.io/restartedAt": time.Now().Format(time.RFC3339)},
	}}}})
	if err != nil {
		return err
	}
	return c.retry(ctx, "restart "+w.String(), nil, func(ctx context.Context) error {
		_, err := c.endpointOf(w).Patch(ctx, w.Name, types.MergePatchType, patch, metav1.PatchOptions{FieldManager: FieldManager})
		return err
	})
}

func (c *Client) restart(ctx context.Context, w Workload) error {
	if err := c.BeginRestart(ctx, w); err != nil {
		return err
	}
	endpoint := c.endpointOf(w)
	return c.retry(ctx, w.String()+" replaces its pods", nil, func(ctx context.Context) error {
		found, err := endpoint.Get(ctx, w.Name, metav1.GetOptions{})
		if err != nil {
			return err
		}
		state, err := status.Compute(found)
		if err != nil || state.Status == status.CurrentStatus || w == coreDNSDeployment && c.dnsLacksOnlyNodes(ctx, found) {
			return err
		}
		return notYetError{errors.New(state.Message)}
	})
}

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
