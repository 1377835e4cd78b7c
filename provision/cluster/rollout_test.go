package cluster

import (
	"cmp"
	"fmt"
	"net/http"
	"path"
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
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

func TestDNSLacksOnlyNodes(t *testing.T) {
	const unschedulable = `"status": {"conditions": [{"type": "PodScheduled", "status": "False", "message": "no node"}]}`
	for name, tt := range map[string]struct {
		pod             string
		pods, available int
		want            bool
	}{
		"a replica has no node": {unschedulable, 2, 1, true},
		"a replica is starting": {`"spec": {"nodeName": "b"}`, 2, 1, false},
		"an old pod is left":    {unschedulable, 3, 1, false},
		"no replica is ready":   {unschedulable, 2, 0, false},
	} {
		ca := newTestCA(t)
		client := newClient(t, ca, serve(t, ca, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Content-Type", "application/json")
			if strings.HasSuffix(r.URL.Path, "/pods") {
				fmt.Fprintf(w, `{"items": [{%s}]}`, tt.pod)
			} else {
				fmt.Fprint(w, "{}")
			}
		}), "kubernetes.default.svc"))
		var live unstructured.Unstructured
		if err := live.UnmarshalJSON(fmt.Appendf(nil, `{"kind": "Deployment", "spec": {"replicas": 2, "selector": {}},
			"status": {"replicas": %d, "updatedReplicas": 2, "availableReplicas": %d}}`, tt.pods, tt.available)); err != nil {
			t.Fatal(err)
		}
		if got := client.dnsLacksOnlyNodes(testContext(t), &live); got != tt.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}

func TestCorefileRolloutDoesNotWaitForANode(t *testing.T) {
	ca := newTestCA(t)
	client := newClient(t, ca, serve(t, ca, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprint(w, cmp.Or(map[string]string{
			"v1":   `{"resources": [{"name": "deployments", "kind": "Deployment", "namespaced": true}]}`,
			"pods": `{"items": [{"status": {"conditions": [{"type": "PodScheduled", "status": "False", "message": "no node"}]}}]}`,
			"coredns": `{"apiVersion": "apps/v1", "kind": "Deployment", "spec": {"replicas": 2, "selector": {}},
				"status": {"replicas": 2, "updatedReplicas": 2, "availableReplicas": 1}}`,
		}[path.Base(r.URL.Path)], "{}"))
	}), "kubernetes.default.svc"))
	if err := client.awaitCoreDNS(testContext(t), "object:apps/v1/Deployment/kube-system/coredns"); err != nil {
		t.Error(err)
	}
}
