package cluster

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/kinstall/kinstall/plan/fact"
)

// The cause of a pod's failure is read from its events and its log. For healthy pods, neither is
// requested.
func TestPods(t *testing.T) {
	pod := func(name, node string, change func(*corev1.Pod)) corev1.Pod {
		p := corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: name, Namespace: "kube-system"}, Spec: corev1.PodSpec{NodeName: node}}
		if change != nil {
			change(&p)
		}
		return p
	}
	well := func(p *corev1.Pod) {
		p.Status.PodIP = "10.244.1.2"
		p.Status.Conditions = []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionTrue}}
	}
	crashed := func(p *corev1.Pod) {
		p.Status.PodIP = "10.244.2.2"
		p.Status.ContainerStatuses = []corev1.ContainerStatus{{RestartCount: 4, LastTerminationState: corev1.ContainerState{Terminated: &corev1.ContainerStateTerminated{ExitCode: 1}}}}
	}
	unplaced := func(p *corev1.Pod) {
		p.Spec.Affinity = &corev1.Affinity{NodeAffinity: &corev1.NodeAffinity{RequiredDuringSchedulingIgnoredDuringExecution: &corev1.NodeSelector{
			NodeSelectorTerms: []corev1.NodeSelectorTerm{{MatchFields: []corev1.NodeSelectorRequirement{{Key: "metadata.name", Operator: corev1.NodeSelectorOpIn, Values: []string{"wudang"}}}}},
		}}}
		p.Status.Conditions = []corev1.PodCondition{{Type: corev1.PodScheduled, Status: corev1.ConditionFalse, Message: "0/4 nodes are available"}}
	}
	young := func(p *corev1.Pod) {
		well(p)
		p.Status.ContainerStatuses = []corev1.ContainerStatus{{Ready: true, State: corev1.ContainerState{Running: &corev1.ContainerStateRunning{StartedAt: metav1.Now()}}}}
	}
	ended := func(p *corev1.Pod) { p.Status.Phase = corev1.PodFailed }
	event := func(pod, message string, ago time.Duration) corev1.Event {
		return corev1.Event{InvolvedObject: corev1.ObjectReference{Name: pod}, Message: message, LastTimestamp: metav1.NewTime(time.Now().Add(-ago))}
	}
	pods := []corev1.Pod{pod("a", "emei", well)}
	const binding = "/apis/rbac.authorization.k8s.io/v1/clusterrolebindings/" + kubeletBinding
	asked, authorized := []string{}, true
	ca := newTestCA(t)
	client := newClient(t, ca, serve(t, ca, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		asked = append(asked, strings.TrimPrefix(r.URL.Path, "/api/v1/namespaces/kube-system/"))
		switch {
		case r.URL.Path == binding && authorized:
			respond(w, http.StatusOK, metav1.PartialObjectMetadata{TypeMeta: metav1.TypeMeta{Kind: "PartialObjectMetadata", APIVersion: "meta.k8s.io/v1"}})
		case r.URL.Path == binding:
			respondStatus(w, http.StatusNotFound, metav1.StatusReasonNotFound, "no such binding")
		case strings.HasSuffix(r.URL.Path, "/log"):
			_, _ = w.Write([]byte("[INFO] plugin/reload: Running\n[FATAL] plugin/loop: Loop detected\n"))
		case strings.HasSuffix(r.URL.Path, "/events"):
			respond(w, http.StatusOK, corev1.EventList{TypeMeta: metav1.TypeMeta{Kind: "EventList", APIVersion: "v1"}, Items: []corev1.Event{
				event("c", `Failed to create pod sandbox: rpc error: code = Unknown desc = failed to setup network for sandbox "`+strings.Repeat("0a", 32)+`": plugin type="calico" failed (add): x`, time.Second), event("c", "old", time.Hour), event("else", "x", 0),
			}})
		case r.URL.Query().Get("labelSelector") == "k8s-app=network-check":
			respond(w, http.StatusOK, corev1.PodList{TypeMeta: metav1.TypeMeta{Kind: "PodList", APIVersion: "v1"}, Items: pods})
		}
	}), "kubernetes.default.svc"))
	check := func(want []fact.ClusterPod, requests ...string) {
		t.Helper()
		asked = nil
		set, err := client.Observe(testContext(t), []fact.Query{{Kind: fact.KindPods, Name: "kube-system/network-check"}})
		if err != nil {
			t.Fatal(err)
		}
		got, err := set.Pods("kube-system/network-check")
		if err != nil || !cmp.Equal(want, got) {
			t.Errorf("%v (-want +got):\n%s", err, cmp.Diff(want, got))
		}
		if diff := cmp.Diff(requests, asked); diff != "" {
			t.Errorf("requests (-want +got):\n%s", diff)
		}
	}
	a := fact.ClusterPod{Name: "a", Node: "emei", Address: "10.244.1.2", Ready: true}
	check([]fact.ClusterPod{a}, "pods")
	pods = append(pods, pod("d", "", unplaced), pod("c", "shaolin", nil), pod("b", "huashan", crashed), pod("e", "emei", ended), pod("f", "young", young))
	check([]fact.ClusterPod{
		a, {Name: "b", Node: "huashan", Address: "10.244.2.2", Trouble: "crashes: [FATAL] plugin/loop: Loop detected"},
		{Name: "c", Node: "shaolin", Trouble: `plugin type="calico" failed (add): x`}, {Name: "d", Node: "wudang", Trouble: "0/4 nodes are available"}, {Name: "f", Node: "young", Address: "10.244.1.2"},
	}, "pods", "events", binding, "pods/b/log")

	authorized, asked = false, nil
	if _, err := client.readLog(testContext(t), "kube-system", "b", &corev1.PodLogOptions{}); err == nil || !cmp.Equal(asked, []string{binding}) {
		t.Errorf("without the kubelets' binding: requests %q, error %v", asked, err)
	}
}
