package cluster

import (
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestTransferLeadership(t *testing.T) {
	names := []string{"shaolin", "wudang", "emei"}
	for from, want := range map[string][]string{"shaolin": {"lead 3"}, "emei": nil} {
		f := newFakeEtcd(names...)
		delete(f.index, 2)
		if err := TransferLeadership(testContext(t), f.serve(t, names...), nil, from); err != nil {
			t.Fatal(err)
		}
		if diff := cmp.Diff(want, f.calls); diff != "" {
			t.Errorf("from %s (-want +got):\n%s", from, diff)
		}
	}
}

// Both replicas of a workload are on the drained node. The second is evicted when the replacement
// of the first is ready, or when the wait is over. A pod without replicas is evicted at once.
func TestDrainSparesTheLastReplica(t *testing.T) {
	ready := func(owner string) func(*corev1.Pod) {
		return func(p *corev1.Pod) {
			p.OwnerReferences[0].Name = owner
			p.Status.Conditions = []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionTrue}}
		}
	}
	for _, replaced := range []bool{true, false} {
		api := &podServer{pods: []corev1.Pod{pod("single", "ReplicaSet", ready("single")), pod("web-1", "ReplicaSet", ready("web")), pod("web-2", "ReplicaSet", ready("web"))}}
		var elsewhere []corev1.Pod
		var spared []string
		handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path != "/api/v1/namespaces/default/pods" {
				api.ServeHTTP(w, r)
				return
			}
			api.mu.Lock()
			defer api.mu.Unlock()
			respond(w, http.StatusOK, corev1.PodList{TypeMeta: metav1.TypeMeta{Kind: "PodList", APIVersion: "v1"}, Items: slices.Concat(api.pods, elsewhere)})
		})
		wait, polls := time.Hour, 0
		if !replaced {
			wait = drainInterval
		}
		ca := newTestCA(t)
		err := newClient(t, ca, serve(t, ca, handler, "kubernetes.default.svc")).DrainSparingReplicas(testContext(t), "emei", wait, func(string) {
			if polls++; replaced && polls == 2 {
				spared = left(api)
				api.mu.Lock()
				defer api.mu.Unlock()
				elsewhere = append(elsewhere, pod("web-3", "ReplicaSet", ready("web")))
			}
		})
		if err != nil || len(left(api)) > 0 || replaced && !slices.Equal(spared, []string{"web-2"}) {
			t.Errorf("replaced = %t: %v; spared %v, left %v", replaced, err, spared, left(api))
		}
	}
}
