package cluster

import (
	"context"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/kinstall/kinstall/plan/fact"
)

// discoveryRetry is how long a failed discovery check of an aggregated API is ignored. The API
// server repeats a failed check within 30 seconds, so a temporary failure has cleared by then.
const discoveryRetry = 40 * time.Second

// apiService has the fields of an APIService that show its availability.
type apiService struct {
	metav1.ObjectMeta `json:"metadata"`
	Spec              struct {
		Service *struct {
			Namespace string `json:"namespace"`
			Name      string `json:"name"`
		} `json:"service"`
	} `json:"spec"`
	Status struct {
		Conditions []metav1.Condition `json:"conditions"`
	} `json:"status"`
}

// apiServices finds aggregated APIs that are unavailable.
func (h *healthCheck) apiServices(ctx context.Context) error {
	all, err := listAs[apiService](ctx, h.Client, schema.GroupVersionResource{Group: "apiregistration.k8s.io", Version: "v1", Resource: "apiservices"}, "", metav1.ListOptions{})
	if err != nil {
		return err
	}
	for i := range all {
		api := &all[i]
		available, service := meta.FindStatusCondition(api.Status.Conditions, "Available"), api.Spec.Service
		if service == nil || available == nil || available.Status == metav1.ConditionTrue {
			continue
		}
		if available.Reason == "FailedDiscoveryCheck" {
			// Ignore a recent failure. Discovery checks normally fail for a short time after the
			// backend or the API server has started.
			changed, err := h.endpointsChanged(ctx, service.Namespace, service.Name)
			if err != nil {
				return err
			}
			if min(h.now.Sub(changed), h.now.Sub(available.LastTransitionTime.Time)) < discoveryRetry {
				continue
			}
		}
		h.found.APIServices = append(h.found.APIServices, fact.UnavailableAPIService{Name: api.Name, Service: service.Namespace + "/" + service.Name, Message: available.Message})
	}
	return nil
}

// endpointsChanged returns when the endpoints of a Service last changed, or the zero time.
func (c *Client) endpointsChanged(ctx context.Context, namespace, service string) (time.Time, error) {
	endpointSlices, err := c.endpointSlices(ctx, namespace, service)
	var last time.Time
	for i := range endpointSlices {
		if at, err := time.Parse(time.RFC3339Nano, endpointSlices[i].Annotations[corev1.EndpointsLastChangeTriggerTime]); err == nil && at.After(last) {
			last = at
		}
	}
	return last, err
}
