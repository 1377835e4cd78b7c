package provision

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/internal/clusterapply"
	"github.com/kinstall/kinstall/provision/internal/drain"
	"github.com/kinstall/kinstall/provision/internal/endpoints"
	"github.com/kinstall/kinstall/provision/internal/step"
	"github.com/kinstall/kinstall/provision/internal/survey"
)

// serve makes pods on node "a" the only endpoints of a Service.
func (w *addonWorld) serve(t *testing.T, service string, pods ...string) {
	t.Helper()
	for i, pod := range pods {
		pods[i] = fmt.Sprintf("{addresses: [10.1.0.%d], nodeName: a, targetRef: {kind: Pod, name: %s}}", i+1, pod)
	}
	w.put(t, "service.yaml", fmt.Sprintf(`apiVersion: v1
kind: Service
metadata: {name: %s, labels: {test: a}}
spec: {clusterIP: None}
---
{apiVersion: discovery.k8s.io/v1, kind: EndpointSlice, metadata: {name: %[1]s, labels: {test: a, kubernetes.io/service-name: %[1]s}}, addressType: IPv4, endpoints: [%s]}
`, service, strings.Join(pods, ", ")))
	w.kubectl(t, "apply -f service.yaml")
}

const deleteServices = "delete services,endpointslices -l test"

func evictionRules(t *testing.T, w *addonWorld) {
	const allowed fact.EvictionRefusal = -1
	cases := map[string]struct {
		phase, ready               string
		expected, healthy, desired int
		budgets                    int
		metadata, spec             string
		want                       fact.EvictionRefusal
	}{
		"spare":     {"Running", "True", 2, 2, 1, 1, "", "", allowed},
		"strict":    {"Running", "True", 1, 1, 1, 1, "", "", fact.BudgetTooStrict},
		"job":       {"Running", "True", 1, 1, 1, 1, "", "", fact.BudgetUsedUp},
		"used-up":   {"Running", "True", 2, 1, 1, 1, "", "", fact.BudgetUsedUp},
		"unready":   {"Running", "False", 2, 1, 1, 1, "", "", allowed},
		"disrupted": {"Running", "False", 3, 1, 2, 1, "", "", fact.BudgetUsedUp},
		"only-pod":  {"Running", "False", 1, 0, 0, 1, "", "", fact.BudgetUsedUp},
		"always":    {"Running", "False", 3, 1, 2, 1, "", "unhealthyPodEvictionPolicy: AlwaysAllow", allowed},
		"pending":   {"Pending", "False", 1, 0, 1, 2, "", "", allowed},
		"overlap":   {"Running", "True", 2, 2, 1, 2, "", "", fact.BudgetsOverlap},
		"operated":  {"Running", "True", 1, 1, 1, 1, `ownerReferences: [{apiVersion: db.example/v1, kind: Cluster, name: a, uid: "1"}]`, "", fact.BudgetManaged},
	}
	w.createObjects(t, "{apiVersion: v1, kind: Node, metadata: {name: a}}")
	for name, c := range cases {
		owner := "StatefulSet " + name
		if name == "job" {
			owner = "Job job"
		}
		w.readyPod(t, name, owner, "a", "")
		w.setStatus(t, "pod/"+name, fmt.Sprintf(`{"phase":%q,%s`, c.phase, readiness(c.ready)[1:]))
		for i := range c.budgets {
			w.createObjects(t, fmt.Sprintf("{apiVersion: policy/v1, kind: PodDisruptionBudget, metadata: {name: %s-%d, %s}, spec: {selector: {matchLabels: {app: %s}}, %s}}", name, i, c.metadata, name, c.spec))
			w.setStatus(t, "-f objects.yaml", fmt.Sprintf(`{"observedGeneration":1,"expectedPods":%d,"currentHealthy":%d,"desiredHealthy":%d,"disruptionsAllowed":%d}`, c.expected, c.healthy, c.desired, max(0, c.healthy-c.desired)))
		}
	}
	_, client := w.session(t, "")
	facts := must[fact.Set](t)(client.Observe(t.Context(), []fact.Query{{Kind: fact.KindNode, Name: "a", Pods: true}}))
	node := must[fact.Node](t)(facts.Node("a"))
	if len(node.Pods) != len(cases) {
		t.Fatalf("the node has the pods %v", node.Pods)
	}
	for _, pod := range node.Pods {
		eviction := &unstructured.Unstructured{Object: map[string]any{"apiVersion": "policy/v1", "kind": "Eviction", "metadata": map[string]any{"name": pod.Name}}}
		_, err := client.Resource(corev1.SchemeGroupVersion.WithResource("pods")).Namespace("default").Create(t.Context(), eviction, metav1.CreateOptions{}, "eviction")
		if pod.Budget == "" {
			pod.Refusal = allowed
		}
		if want := cases[pod.Name].want; pod.Refusal != want || (err == nil) != (want == allowed) {
			t.Errorf("%s: the plan has the refusal %d, want %d; the API answers %v", pod.Name, pod.Refusal, want, err)
		}
	}
}

func ownersOfPods(t *testing.T, w *addonWorld) {
	w.readyPod(t, "vm", "VirtualMachineInstance vm", "a", "restartPolicy: Never")
	w.readyPod(t, "train", "PyTorchJob train", "a", "restartPolicy: OnFailure")
	w.readyPod(t, "importer", "PersistentVolumeClaim disk", "a", "restartPolicy: OnFailure")
	w.readyPod(t, "engine", "InstanceManager a", "a", "restartPolicy: Never")
	w.readyPod(t, "canary", "ReplicaSet shop-xyz", "a", "")
	w.kubectl(t, "label pod canary rollouts-pod-template-hash=xyz")
	_, c := w.session(t, "")
	got := map[string]fact.PodRole{}
	for _, p := range survey.Placement(t.Context(), c).Pods {
		got[p.Workload] = p.Role
	}
	if diff := cmp.Diff(map[string]fact.PodRole{"VirtualMachineInstance default/vm": fact.Replica, "PyTorchJob default/train": fact.Job, "Rollout default/shop": fact.Replica,
		"PersistentVolumeClaim default/disk": fact.Job, "InstanceManager default/a": fact.NodeOnly}, got); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}

func dependentsOfServices(t *testing.T, w *addonWorld) {
	defer w.kubectl(t, deleteServices)
	w.readyPod(t, "policy", "StatefulSet policy", "a", "")
	for _, name := range []string{"exempt", "ignored", "metrics", "strict"} {
		w.serve(t, name, "policy")
	}
	_, c := w.session(t, "")
	webhook := func(kind, name, rule, more string) string {
		return fmt.Sprintf(`---
{apiVersion: admissionregistration.k8s.io/v1, kind: %sWebhookConfiguration, metadata: {name: %s}, webhooks: [{name: a.b.example, admissionReviewVersions: [v1], sideEffects: None,
  clientConfig: {service: {namespace: default, name: %[2]s}}, rules: [{apiGroups: [""], apiVersions: ["*"], %s}], %s}]}
`, kind, name, rule, more)
	}
	const pods = "operations: [CREATE], resources: [pods]"
	w.createObjects(t, webhook("Mutating", "exempt", pods, "namespaceSelector: {matchExpressions: [{key: kubernetes.io/metadata.name, operator: NotIn, values: [default]}]}")+
		webhook("Validating", "ignored", pods, "failurePolicy: Ignore")+webhook("Validating", "strict", "operations: [CREATE, UPDATE], resources: [nodes, pods]", "")+`---
{apiVersion: apiregistration.k8s.io/v1, kind: APIService, metadata: {name: v1.metrics.example}, spec: {group: metrics.example, version: v1, groupPriorityMinimum: 1, versionPriority: 1, service: {namespace: default, name: metrics}}}`)
	defer w.kubectl(t, "delete -f objects.yaml")
	want := []*fact.Service{
		{Name: "default/exempt", Affects: []string{"pods can't be created where its admission webhooks apply"}, BlocksCheckPods: true},
		{Name: "default/ignored"},
		{Name: "default/metrics", Affects: []string{"the API metrics.example/v1 is unavailable"}},
		{Name: "default/strict", Affects: []string{"pods, nodes can't be created or changed where its admission webhooks apply"}, BlocksOwnPods: true, BlocksCheckPods: true, BlocksNodes: true},
	}
	if p := survey.Placement(t.Context(), c); len(p.Pods) != 1 {
		t.Errorf("the placement is %v", p)
	} else if diff := cmp.Diff(want, p.Pods[0].Services); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}

func guardedDrain(t *testing.T, w *addonWorld) {
	defer w.kubectl(t, deleteServices)
	w.readyPod(t, "db-0", "StatefulSet db", "a", "")
	w.readyPod(t, "db-1", "StatefulSet db", "b", "")
	w.serve(t, "primary", "db-0")
	s, _ := w.session(t, `rollout { drain_timeout = "2s" }`)
	err := drain.Node(t.Context(), s, drain.Cluster{Session: s}, "a", func(string) {})
	failsWith(t, err, "default/db-0: it is the last ready replica of Service default/primary")
	if failed, ok := errors.AsType[*drain.Error](err); !ok || !strings.HasSuffix(failed.Hint(), "-accept-outage Service/default/primary") {
		t.Errorf("no hint in %#v", err)
	}
	failsWith(t, drain.AwaitOtherPods(t.Context(), s, "a", []string{"a"}, func(string) {}), "Service default/primary has no ready replica on another node")

	s = &step.Session{Fleet: s.Fleet, Delta: s.Delta, Stopping: t.Context()}
	defer s.Close()
	s.Delta.Workloads = []plan.WorkloadEffect{{Service: "default/primary", Outage: true}}
	if err := s.WatchServices(t.Context()); err != nil {
		t.Fatal(err)
	}
	defer s.Services.Stop()
	renew := func(seconds int) {
		for _, name := range []string{"kube-controller-manager", "kube-scheduler"} {
			w.put(t, "lease.yaml", fmt.Sprintf(`{apiVersion: coordination.k8s.io/v1, kind: Lease, metadata: {name: %s, namespace: kube-system},
  spec: {acquireTime: "2026-01-01T00:00:00.000000Z", renewTime: "2026-01-01T00:00:%02d.000000Z"}}`, name, seconds))
			w.kubectl(t, "apply -f lease.yaml")
		}
	}
	renew(0)
	defer w.kubectl(t, "delete -n kube-system leases kube-controller-manager kube-scheduler")
	short, cancel := context.WithTimeout(t.Context(), 3*time.Second)
	defer cancel()
	err = drain.Node(short, s, drain.Cluster{Session: s}, "a", func(string) {})
	failsWith(t, err, "no pod was stopped")
	advisesRetry(t, err)
	waits := 0
	err = drain.Node(t.Context(), s, drain.Cluster{Session: s}, "a", func(text string) {
		for message, seconds := range map[string]int{"has not renewed its Lease": 2, "has been leading for less than": 12} {
			if strings.Contains(text, message) {
				w.expect(t, "", "get pod db-0 -o jsonpath={.metadata.deletionTimestamp}")
				renew(seconds)
				waits++
			}
		}
	})
	if failsWith(t, err, "default/db-0: it is terminating"); waits != 2 { // no kubelet ends the pod
		t.Errorf("the drain has waited %d times for the controllers, want 2", waits)
	}
	advisesRetry(t, err)
	w.kubectl(t, "delete pod db-0 --force")
	if err := drain.Node(t.Context(), s, drain.Cluster{Session: s}, "a", func(string) {}); err != nil {
		t.Errorf("after the pod has ended: %v", err)
	}
}

func advisesRetry(t *testing.T, err error) {
	t.Helper()
	var hinted interface{ Hint() string }
	if !errors.As(err, &hinted) || !strings.Contains(hinted.Hint(), "run the same command again") {
		t.Errorf("no hint in %#v", err)
	}
}

func outageAcceptedInInventory(t *testing.T, w *addonWorld) {
	defer w.kubectl(t, deleteServices)
	w.readyPod(t, "db-0", "StatefulSet db", "a", "")
	w.readyPod(t, "db-1", "StatefulSet db", "b", "")
	w.serve(t, "primary", "db-0")
	s, _ := w.session(t, `rollout { accept_outages = ["Service/default/primary"] }`)
	if err := drain.AwaitOtherPods(t.Context(), s, "a", []string{"a"}, func(text string) { t.Log(text) }); err != nil {
		t.Error(err)
	}
}

func updateOfDrainedNode(t *testing.T, w *addonWorld) {
	w.createObjects(t, "{apiVersion: v1, kind: Node, metadata: {name: a}, spec: {unschedulable: true}}")
	w.readyPod(t, "agent", "StatefulSet agent", "a", "") // it sets nodeName
	s, c := w.session(t, "")
	node := resource.Node{Name: "a", Schedule: resource.Drained, Labels: map[string]string{"zone": "north"}}
	s.Delta.Observed.Cluster = must[fact.Set](t)(c.Observe(t.Context(), node.Queries()))
	appliers := clusterapply.Appliers{Session: s, Nodes: &fakeNodes{checks: &fakeChecks{}, drains: func(context.Context, string) error {
		return errors.New("the node was drained again")
	}}}
	if _, err := appliers.Node(t.Context(), &step.Task{Report: func(string) {}}, node); err != nil {
		t.Error(err)
	}
	w.expect(t, "north", "get node a -o jsonpath={.metadata.labels.zone}")
}

func measuredOutages(t *testing.T, w *addonWorld) {
	defer w.kubectl(t, deleteServices)
	for _, name := range []string{"announced", "deleted", "steady", "surprise"} {
		w.serve(t, name, "p", "q")
	}
	w.serve(t, "empty")
	s, c := w.session(t, "")
	s.Delta.Workloads = []plan.WorkloadEffect{{Service: "default/announced", Outage: true}}
	log := make(chan string, 10)
	watcher := must[*endpoints.Watcher](t)(endpoints.Watch(t.Context(), c, s.Protection(), func(line string) { log <- line }, nil))
	defer watcher.Stop()
	watcher.Guard("a")
	watcher.Guard("b")
	w.kubectl(t, "delete service/deleted endpointslice/deleted endpointslice/announced")
	w.serve(t, "steady", "q")
	w.serve(t, "surprise")
	w.serve(t, "surprise", "r")
	for _, want := range []string{"announced has no ready endpoint, as announced", "surprise has no ready endpoint; the plan did not", "surprise is back after"} {
		select {
		case got := <-log:
			if !strings.Contains(got, want) {
				t.Fatalf("got %q, want %q", got, want)
			}
		case <-time.After(time.Minute):
			t.Fatalf("no message %q", want)
		}
	}
	if got := fmt.Sprint(watcher.Failed("a")); got != "[Service default/surprise] [Service default/announced]" || len(slices.Concat(watcher.Failed("b"))) > 0 {
		t.Errorf("the failures of node a are %s, and node b must have none", got)
	}
	want := []endpoints.Outage{{Service: "default/announced", Announced: true, Ongoing: true}, {Service: "default/surprise"}}
	if diff := cmp.Diff(want, watcher.Stop().Outages, cmpopts.IgnoreFields(want[0], "Down")); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}

func measuredPorts(t *testing.T, w *addonWorld) {
	defer w.kubectl(t, deleteServices)
	w.serve(t, "web", "p")
	w.kubectl(t, "patch service web", "-p", `{"spec": {"ports": [{"name": "lost", "port": 1}]}}`)
	w.createObjects(t, `{apiVersion: discovery.k8s.io/v1, kind: EndpointSlice, metadata: {name: ports, labels: {kubernetes.io/service-name: web}}, addressType: IPv4,
  ports: [{name: lost, port: 1}, {name: deleted, port: 2}], endpoints: [{addresses: [10.1.0.9], nodeName: b, targetRef: {kind: Pod, name: q}}]}`)
	_, c := w.session(t, "")
	log := make(chan string, 10)
	watcher := must[*endpoints.Watcher](t)(endpoints.Watch(t.Context(), c, plan.Protection{}, func(line string) { log <- line }, nil))
	w.kubectl(t, "delete endpointslice/ports")
	select {
	case <-log:
	case <-time.After(time.Minute):
	}
	if got := watcher.Stop().Outages; len(got) != 1 || got[0].Service != "default/web:lost" {
		t.Errorf("outages: %+v", got)
	}
}
