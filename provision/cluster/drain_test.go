package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/strategicpatch"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
)

// podServer is a fake API server for drains, with one node, emei, and its pods.
type podServer struct {
	mu      sync.Mutex
	node    corev1.Node
	pods    []corev1.Pod
	budgets []policyv1.PodDisruptionBudget
	evicted []string // in request order
	// onEvict returns the error response to an eviction request, or nil to accept the request. If
	// onEvict is not set, an evicted pod is removed at once.
	onEvict func(s *podServer, pod *corev1.Pod) *metav1.Status
	onList  func(s *podServer)
	asked   string // the last list's field selector
}

func (s *podServer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s.mu.Lock()
	defer s.mu.Unlock()
	body, _ := io.ReadAll(r.Body)
	switch {
	case r.Method == http.MethodGet && r.URL.Path == "/api/v1/nodes":
		respond(w, http.StatusOK, corev1.NodeList{TypeMeta: metav1.TypeMeta{Kind: "NodeList", APIVersion: "v1"}, Items: []corev1.Node{s.node}})
	case r.Method == http.MethodGet && r.URL.Path == "/api/v1/nodes/emei":
		respond(w, http.StatusOK, s.node)
	case r.Method == http.MethodPatch && r.URL.Path == "/api/v1/nodes/emei":
		s.patch(body)
		respond(w, http.StatusOK, s.node)
	case r.Method == http.MethodGet && r.URL.Path == "/api/v1/pods":
		if s.onList != nil {
			s.onList(s)
		}
		s.asked = r.URL.Query().Get("fieldSelector")
		respond(w, http.StatusOK, corev1.PodList{TypeMeta: metav1.TypeMeta{Kind: "PodList", APIVersion: "v1"}, Items: s.pods})
	case r.Method == http.MethodGet && r.URL.Path == "/apis/policy/v1/poddisruptionbudgets":
		respond(w, http.StatusOK, policyv1.PodDisruptionBudgetList{TypeMeta: metav1.TypeMeta{Kind: "PodDisruptionBudgetList", APIVersion: "policy/v1"}, Items: s.budgets})
	case r.Method == http.MethodPost && strings.HasSuffix(r.URL.Path, "/eviction"):
		s.evict(w, r, body)
	default:
		respondStatus(w, http.StatusNotFound, metav1.StatusReasonNotFound, "no such path "+r.URL.Path)
	}
}

// patch applies a merge patch to the node, as the API server does.
func (s *podServer) patch(body []byte) {
	before, _ := json.Marshal(s.node)
	after, err := strategicpatch.StrategicMergePatch(before, body, corev1.Node{})
	if err == nil {
		s.node = corev1.Node{}
		err = json.Unmarshal(after, &s.node)
	}
	if err != nil {
		panic(err)
	}
}

func (s *podServer) evict(w http.ResponseWriter, r *http.Request, body []byte) {
	parts := strings.Split(r.URL.Path, "/") // /api/v1/namespaces/NAMESPACE/pods/NAME/eviction
	eviction := policyv1.Eviction{}
	if err := json.Unmarshal(body, &eviction); err != nil || eviction.APIVersion != "policy/v1" {
		respondStatus(w, http.StatusBadRequest, metav1.StatusReasonBadRequest, string(body))
		return
	}
	i := slices.IndexFunc(s.pods, func(p corev1.Pod) bool { return p.Namespace == parts[4] && p.Name == parts[6] })
	if i < 0 {
		respondStatus(w, http.StatusNotFound, metav1.StatusReasonNotFound, "no such pod")
		return
	}
	s.evicted = append(s.evicted, parts[4]+"/"+parts[6])
	if uid := eviction.DeleteOptions.Preconditions.UID; *uid != s.pods[i].UID {
		respondStatus(w, http.StatusConflict, metav1.StatusReasonConflict, "another pod")
		return
	}
	if s.onEvict != nil {
		if status := s.onEvict(s, &s.pods[i]); status != nil {
			respond(w, int(status.Code), status)
			return
		}
	} else {
		s.pods = slices.Delete(s.pods, i, i+1)
	}
	respond(w, http.StatusCreated, metav1.Status{Status: "Success"})
}

// The function pod returns a running pod that is owned by a controller of the given kind. If the
// kind is "", the pod has no controller.
func pod(name, controller string, edit ...func(*corev1.Pod)) corev1.Pod {
	p := corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: name, UID: types.UID("uid of " + name)}, Status: corev1.PodStatus{Phase: corev1.PodRunning}}
	if controller != "" {
		yes := true
		p.OwnerReferences = []metav1.OwnerReference{{APIVersion: "apps/v1", Kind: controller, Name: name, Controller: &yes}}
	}
	for _, e := range edit {
		e(&p)
	}
	return p
}

// The function budget returns the error response for an eviction that a disruption budget forbids.
func budget(message string) *metav1.Status {
	return &metav1.Status{TypeMeta: metav1.TypeMeta{Kind: "Status", APIVersion: "v1"}, Status: "Failure", Reason: metav1.StatusReasonTooManyRequests, Code: http.StatusTooManyRequests,
		Message: "Cannot evict pod as it would violate the pod's disruption budget.",
		Details: &metav1.StatusDetails{Causes: []metav1.StatusCause{{Type: policyv1.DisruptionBudgetCause, Message: message}}, RetryAfterSeconds: 10}}
}

func tolerant(p *corev1.Pod) {
	p.Spec.Tolerations = []corev1.Toleration{{Operator: corev1.TolerationOpExists}}
}

func left(s *podServer) []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	var names []string
	for _, p := range s.pods {
		names = append(names, p.Name)
	}
	return names
}

func TestDrain(t *testing.T) {
	ca := newTestCA(t)
	api := &podServer{pods: []corev1.Pod{
		pod("web-1", "ReplicaSet"),
		pod("store-0", "StatefulSet", func(p *corev1.Pod) { p.Namespace = "data" }),
		pod("agent", "ReplicaSet", tolerant), // onList below adds its replacement, "agent-2"
		pod("flannel", "DaemonSet"),
		pod("kube-apiserver-emei", "Node", func(p *corev1.Pod) { p.Annotations = map[string]string{corev1.MirrorPodAnnotationKey: "x"} }),
		pod("job", "Job", func(p *corev1.Pod) { p.Status.Phase = corev1.PodSucceeded }),
		pod("ran", "", func(p *corev1.Pod) { p.Status.Phase = corev1.PodFailed }),
	}}
	lists := 0
	api.onList = func(s *podServer) {
		if lists++; lists == 2 { // add a pod that was bound before the cordon, and a pod that tolerates the cordon
			s.pods = append(s.pods, pod("late", "ReplicaSet"), pod("agent-2", "ReplicaSet", tolerant))
		}
	}
	client := newClient(t, ca, serve(t, ca, api, "kubernetes.default.svc"))
	if err := client.Drain(testContext(t), "emei", func(string) {}); err != nil {
		t.Fatal(err)
	}
	slices.Sort(api.evicted)
	if diff := cmp.Diff([]string{"data/store-0", "default/agent", "default/late", "default/web-1"}, api.evicted); diff != "" {
		t.Errorf("evicted (-want +got):\n%s", diff)
	}
	if diff := cmp.Diff([]string{"flannel", "kube-apiserver-emei", "job", "ran", "agent-2"}, left(api)); diff != "" {
		t.Errorf("left (-want +got):\n%s", diff)
	}
	if api.asked != "spec.nodeName=emei" {
		t.Errorf("asked for pods with %q", api.asked)
	}
}

// A pod counts as gone when it has terminated, not when it is evicted.
func TestDrainWaitsForPodsToEnd(t *testing.T) {
	ca := newTestCA(t)
	api := &podServer{pods: []corev1.Pod{pod("web-1", "ReplicaSet")}}
	api.onEvict = func(_ *podServer, p *corev1.Pod) *metav1.Status {
		p.DeletionTimestamp = &metav1.Time{}
		*p.DeletionTimestamp = metav1.Now()
		return nil
	}
	var said []string
	client := newClient(t, ca, serve(t, ca, api, "kubernetes.default.svc"))
	err := client.Drain(testContext(t), "emei", func(text string) {
		if said = append(said, text); len(said) == 2 {
			api.mu.Lock()
			defer api.mu.Unlock()
			api.pods = nil
		}
	})
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff([]string{"waiting for default/web-1: it is terminating", "waiting for default/web-1: it is terminating"}, said); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
	if len(api.evicted) != 1 {
		t.Errorf("evicted %v", api.evicted)
	}
}

// An eviction that a budget forbids is reported and retried until it succeeds or the drain is
// canceled.
func TestDrainWaitsForBudgets(t *testing.T) {
	const needs = "The disruption budget web needs 2 healthy pods and has 2 currently"
	for name, allowed := range map[string]bool{"allowed later": true, "given up": false} {
		t.Run(name, func(t *testing.T) {
			ca := newTestCA(t)
			api := &podServer{pods: []corev1.Pod{pod("web-1", "ReplicaSet"), pod("other", "ReplicaSet")}}
			client := newClient(t, ca, serve(t, ca, api, "kubernetes.default.svc"))
			open := false
			api.onEvict = func(s *podServer, p *corev1.Pod) *metav1.Status {
				if p.Name == "web-1" && !open {
					return budget(needs)
				}
				s.pods = slices.DeleteFunc(s.pods, func(other corev1.Pod) bool { return other.UID == p.UID })
				return nil
			}
			ctx, giveUp := context.WithCancelCause(testContext(t))
			tired := errors.New("timed out after 5m0s")
			said := ""
			err := client.Drain(ctx, "emei", func(text string) {
				said = text
				if strings.Contains(text, "1 other pod") {
					return // the pod that no budget protects is not gone yet
				}
				if !allowed {
					giveUp(tired)
					return
				}
				api.mu.Lock()
				defer api.mu.Unlock()
				open = true
			})
			if allowed && err != nil {
				t.Error(err)
			}
			if want := "default/web-1: the disruption budget web needs 2 healthy pods and has 2 currently"; !strings.HasSuffix(said, want) && !allowed {
				t.Errorf("said %q", said)
			} else if !allowed {
				var given *DrainError
				if !errors.As(err, &given) || !errors.Is(err, tired) || err.Error() != "node emei was not drained: timed out after 5m0s; it waited for "+want {
					t.Errorf("error %v", err)
				}
			}
		})
	}
}

// A drain that is canceled during a request reports the result of the previous request.
func TestDrainCanceledDuringARequest(t *testing.T) {
	for asked, want := range map[int]string{
		1: "node emei was not drained: given up",
		2: "node emei was not drained: given up; it waited for default/web-1: the disruption budget web needs 2 healthy pods",
	} {
		ca := newTestCA(t)
		api := &podServer{pods: []corev1.Pod{pod("web-1", "ReplicaSet")}}
		client := newClient(t, ca, serve(t, ca, api, "kubernetes.default.svc"))
		ctx, giveUp := context.WithCancelCause(testContext(t))
		api.onEvict = func(s *podServer, _ *corev1.Pod) *metav1.Status {
			if len(s.evicted) == asked {
				giveUp(errors.New("given up"))
			}
			return budget("The disruption budget web needs 2 healthy pods")
		}
		if err := client.Drain(ctx, "emei", func(string) {}); err == nil || err.Error() != want {
			t.Errorf("given up at eviction %d: %v, not %s", asked, err, want)
		}
	}
}

// The hint about disruption budgets depends on the cause in the API's response, not on any text.
func TestDrainHint(t *testing.T) {
	for name, refusal := range map[string]*metav1.Status{"budget-app": nil, "web": budget("Needs 2 healthy pods")} {
		ca := newTestCA(t)
		api := &podServer{pods: []corev1.Pod{pod(name, "ReplicaSet")}}
		api.onEvict = func(*podServer, *corev1.Pod) *metav1.Status { return refusal }
		ctx, giveUp := context.WithCancel(testContext(t))
		err := newClient(t, ca, serve(t, ca, api, "kubernetes.default.svc")).Drain(ctx, "emei", func(string) { giveUp() })
		giveUp()
		failed, ok := errors.AsType[*DrainError](err)
		if !ok {
			t.Fatalf("%s: Drain = %v", name, err)
		}
		if hint := failed.Hint(); hint == "" || strings.Contains(hint, "budget") != (refusal != nil) {
			t.Errorf("%v: the hint is %q", err, hint)
		}
	}
}

// If any pod has no controller, no pod is evicted.
func TestDrainLeavesBarePods(t *testing.T) {
	ca := newTestCA(t)
	api := &podServer{pods: []corev1.Pod{pod("a", "ReplicaSet"), pod("by-hand", ""), pod("z", "ReplicaSet")}}
	client := newClient(t, ca, serve(t, ca, api, "kubernetes.default.svc"))
	err := client.Drain(testContext(t), "emei", func(string) {})
	var bare *BarePodsError
	if !errors.As(err, &bare) || err.Error() != "node emei can't be drained: no controller would recreate these pods on another node: default/by-hand" {
		t.Errorf("error %v", err)
	}
	if len(api.evicted) > 0 {
		t.Errorf("evicted %v", api.evicted)
	}
}

func TestObserveEvictedPods(t *testing.T) {
	ca := newTestCA(t)
	budget := func(name, app string, allowed int32) policyv1.PodDisruptionBudget {
		return policyv1.PodDisruptionBudget{
			ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: name},
			Spec:       policyv1.PodDisruptionBudgetSpec{Selector: &metav1.LabelSelector{MatchLabels: map[string]string{"app": app}}},
			Status:     policyv1.PodDisruptionBudgetStatus{DisruptionsAllowed: allowed},
		}
	}
	api := &podServer{node: corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "emei"}}, budgets: []policyv1.PodDisruptionBudget{budget("keep", "web", 0), budget("may-go", "agent", 1)}, pods: []corev1.Pod{
		pod("web", "ReplicaSet", func(p *corev1.Pod) {
			p.Labels = map[string]string{"app": "web"}
			p.Spec.Volumes = []corev1.Volume{{VolumeSource: corev1.VolumeSource{EmptyDir: &corev1.EmptyDirVolumeSource{}}}}
		}),
		pod("by-hand", ""), pod("flannel", "DaemonSet", func(p *corev1.Pod) { p.Spec.HostNetwork = true }), pod("agent", "ReplicaSet", tolerant),
		pod("ingress", "DaemonSet", func(p *corev1.Pod) {
			p.Spec.Containers = []corev1.Container{{Ports: []corev1.ContainerPort{{HostPort: 80}}}}
		}),
		pod("ending", "ReplicaSet", func(p *corev1.Pod) { p.DeletionTimestamp = &metav1.Time{Time: time.Now()} }),
	}}
	client := newClient(t, ca, serve(t, ca, api, "kubernetes.default.svc"))
	look := func(pods bool) fact.Node {
		t.Helper()
		set, err := client.Observe(testContext(t), []fact.Query{{Kind: fact.KindNode, Name: "emei", Pods: pods}})
		if err != nil {
			t.Fatal(err)
		}
		node, err := set.Node("emei")
		if err != nil {
			t.Fatal(err)
		}
		return node
	}
	agent, byHand, web := fact.NodePod{Namespace: "default", Name: "agent", IgnoresCordon: true}, fact.NodePod{Namespace: "default", Name: "by-hand", Bare: true}, fact.NodePod{Namespace: "default", Name: "web", EmptyDir: true, Budget: "keep"}
	if diff := cmp.Diff([]fact.NodePod{agent, byHand, web}, look(true).Pods); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
	if got := look(false).Pods; got != nil {
		t.Errorf("without being asked: %v", got)
	}
	if got := look(true).Networked; len(got) != 4 || got[2] != (fact.NodePod{Namespace: "default", Name: "ingress", HostPort: true}) {
		t.Errorf("on the pod network: %+v", got)
	}
	// A drain of a cordoned node also evicts the pod that tolerates the cordon.
	api.node.Spec.Unschedulable = true
	if diff := cmp.Diff([]fact.NodePod{agent, byHand, web}, look(true).Pods); diff != "" {
		t.Errorf("cordoned (-want +got):\n%s", diff)
	}
}

// kinstall removes only its own cordons, and only when the operation that set the cordon ends.
func TestCordon(t *testing.T) {
	by := func(manager string) []metav1.ManagedFieldsEntry {
		return []metav1.ManagedFieldsEntry{{Manager: manager, FieldsV1: metav1.NewFieldsV1(`{"f:spec":{"f:unschedulable":{}}}`)}}
	}
	cordoned := func(mark, manager string) corev1.Node {
		node := corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "emei", ManagedFields: by(manager)}, Spec: corev1.NodeSpec{Unschedulable: true}}
		if mark != "" {
			node.Annotations = map[string]string{resource.CordonAnnotation: mark}
		}
		return node
	}
	for _, c := range []struct {
		name string
		node corev1.Node
		own  bool
		mark string // annotation after a cordon for a rolling update
		lift bool   // whether the end of the update removes the cordon
	}{
		{"free", corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "emei"}}, true, "turn", true},
		{"left by a turn", cordoned("turn", FieldManager), true, "turn", true},
		{"for its state", cordoned("state", FieldManager), false, "state", false},
		{"by somebody else", cordoned("", "kubectl-cordon"), false, "", false},
		{"by somebody else, since", cordoned("turn", "kubectl-cordon"), false, "turn", false},
	} {
		t.Run(c.name, func(t *testing.T) {
			ca := newTestCA(t)
			api := &podServer{node: c.node}
			client := newClient(t, ca, serve(t, ca, api, "kubernetes.default.svc"))
			own, err := client.Cordon(testContext(t), "emei", resource.CordonForTurn)
			if err != nil || own != c.own {
				t.Errorf("own: %v, %v", own, err)
			}
			if mark := api.node.Annotations[resource.CordonAnnotation]; !api.node.Spec.Unschedulable || mark != c.mark {
				t.Errorf("cordoned: %v, marked %q", api.node.Spec.Unschedulable, mark)
			}
			if err := client.Uncordon(testContext(t), "emei", resource.CordonForTurn); err != nil {
				t.Error(err)
			}
			if api.node.Spec.Unschedulable == c.lift {
				t.Errorf("still cordoned: %v", api.node.Spec.Unschedulable)
			}
			if _, marked := api.node.Annotations[resource.CordonAnnotation]; marked && c.lift {
				t.Error("the mark has outlived the cordon")
			}
		})
	}
	ca := newTestCA(t)
	nobody := newClient(t, ca, serve(t, ca, &podServer{}, "kubernetes.default.svc"))
	if own, err := nobody.Cordon(testContext(t), "kunlun", resource.CordonForTurn); own || err != nil {
		t.Errorf("a node that is not there: %v, %v", own, err)
	}
	if err := nobody.Uncordon(testContext(t), "kunlun", resource.CordonForTurn); err != nil {
		t.Errorf("a node that is not there: %v", err)
	}
	if err := nobody.DeleteNode(testContext(t), "kunlun"); err != nil {
		t.Errorf("a node that is not there: %v", err)
	}
	if err := newClient(t, newTestCA(t), gone("emei")).DeleteNode(canceled(t), "emei"); err == nil {
		t.Error("no API server is no error")
	}
}

func canceled(t *testing.T) context.Context {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	return ctx
}

// The cordon that the inventory's state attribute requires is applied in the same patch as the
// node's other settings.
func TestApplyNodeSchedules(t *testing.T) {
	ca := newTestCA(t)
	api := &podServer{node: corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "emei"}}}
	client := newClient(t, ca, serve(t, ca, api, "kubernetes.default.svc"))
	steps := []struct {
		schedule resource.Schedule
		edit     func()
		cordoned bool
		mark     string
	}{
		{resource.Active, func() {}, false, ""},
		{resource.Cordoned, func() {}, true, "state"},
		{resource.Drained, func() {}, true, "state"},
		{resource.Active, func() {}, false, ""},
		// Someone else cordons the node. kinstall keeps that cordon.
		{resource.Active, func() { api.node.Spec.Unschedulable = true }, true, ""},
		// The inventory now wants a cordon too, but kinstall does not mark the cordon as its own.
		{resource.Drained, func() {}, true, ""},
		// An interrupted rolling update left its cordon behind. kinstall removes that cordon.
		{resource.Active, func() { api.node.Annotations[resource.CordonAnnotation] = "turn" }, false, ""},
		// Someone removed a cordon of kinstall's but left the annotation. kinstall removes the
		// annotation.
		{resource.Active, func() { api.node.Annotations[resource.CordonAnnotation] = "departure" }, false, ""},
	}
	for i, s := range steps {
		s.edit()
		if err := client.ApplyNode(testContext(t), resource.Node{Name: "emei", Schedule: s.schedule}); err != nil {
			t.Fatal(err)
		}
		if mark := api.node.Annotations[resource.CordonAnnotation]; api.node.Spec.Unschedulable != s.cordoned || mark != s.mark {
			t.Errorf("%d: cordoned %v, marked %q", i, api.node.Spec.Unschedulable, mark)
		}
	}
}

// A node has up to hundreds of pods, and the terminating ones must not hide the one that is blocked.
func TestDrainNamesTheBlockedPodFirst(t *testing.T) {
	ca := newTestCA(t)
	api := &podServer{pods: []corev1.Pod{pod("web-1", "ReplicaSet")}}
	for _, name := range []string{"a", "b", "c", "d", "e", "f"} {
		api.pods = append(api.pods, pod(name, "ReplicaSet", func(p *corev1.Pod) { p.DeletionTimestamp = new(metav1.Now()) }))
	}
	api.onEvict = func(*podServer, *corev1.Pod) *metav1.Status {
		return budget("The disruption budget web needs 2 healthy pods")
	}
	client := newClient(t, ca, serve(t, ca, api, "kubernetes.default.svc"))
	ctx, cancel := context.WithCancel(testContext(t))
	defer cancel()
	said := ""
	err := client.Drain(ctx, "emei", func(text string) { said = text; cancel() })
	const blocked = "default/web-1: the disruption budget web needs 2 healthy pods"
	if want := "waiting for " + blocked + " (and 6 other pods)"; said != want {
		t.Errorf("got the progress %q, want %q", said, want)
	}
	if err == nil || !strings.Contains(err.Error(), "it waited for "+blocked) {
		t.Errorf("got the error %v", err)
	}
}
