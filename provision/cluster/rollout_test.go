package cluster

import (
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestOnlyOldPods(t *testing.T) {
	s, ca := &workloadServer{}, newTestCA(t)
	client := newClient(t, ca, serve(t, ca, s, "kubernetes.default.svc"))
	for _, tt := range []struct {
		name                     string
		observed                 int64
		pods, updated, available int32
		paused, want             bool
	}{
		{name: "the controller has not seen the change", observed: 1, pods: 1, updated: 1, available: 1, want: true},
		{name: "the new pod is starting", observed: 2, pods: 2, updated: 1, available: 1, want: true},
		{name: "the new pod is ready", observed: 2, pods: 2, updated: 1, available: 2},
		{name: "one of two new pods has no node", observed: 2, pods: 2, updated: 2, available: 1},
		{name: "no pod is available", observed: 2, pods: 1, updated: 1},
		{name: "paused", observed: 2, pods: 1, available: 1, paused: true},
	} {
		s.mu.Lock()
		s.web = appsv1.Deployment{
			TypeMeta:   metav1.TypeMeta{Kind: "Deployment", APIVersion: "apps/v1"},
			ObjectMeta: metav1.ObjectMeta{Name: "web", Generation: 2},
			Spec:       appsv1.DeploymentSpec{Paused: tt.paused},
			Status:     appsv1.DeploymentStatus{ObservedGeneration: tt.observed, Replicas: tt.pods, UpdatedReplicas: tt.updated, AvailableReplicas: tt.available},
		}
		s.mu.Unlock()
		if err := client.OnlyOldPods(testContext(t), Workload{"Deployment", "shop", "web"}); (err != nil) != tt.want {
			t.Errorf("%s: got %v, want an error: %t", tt.name, err, tt.want)
		}
	}
}
