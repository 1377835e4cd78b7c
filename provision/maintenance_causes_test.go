package provision

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/provision/cluster"
	"github.com/kinstall/kinstall/provision/internal/drain"
	"github.com/kinstall/kinstall/provision/internal/endpoints"
	"github.com/kinstall/kinstall/provision/internal/step"
	"github.com/kinstall/kinstall/provision/internal/survey"
)

// statefulSets creates StatefulSets that each have a Service, and one ready pod on node "a".
func (w *addonWorld) statefulSets(t *testing.T, names ...string) {
	t.Helper()
	t.Cleanup(func() { w.kubectl(t, "delete statefulsets,services,endpointslices -l test") })
	w.createObjects(t, "{apiVersion: v1, kind: Node, metadata: {name: a}}")
	for _, name := range names {
		w.createObjects(t, `{apiVersion: apps/v1, kind: StatefulSet, metadata: {name: `+name+`, labels: {test: a}}, spec: {selector: {matchLabels: {a: b}},
  template: {metadata: {labels: {a: b}}, spec: {containers: [{name: c, image: i}]}}}}`)
		w.readyPod(t, name+"-0", "StatefulSet "+name, "a", "")
		w.serve(t, name, name+"-0")
	}
}

func workloadAfterThePlan(t *testing.T, w *addonWorld) {
	s, _ := w.session(t, "")
	w.statefulSets(t, "late")
	w.readyPod(t, "other", "Job other", "a", "restartPolicy: Never")
	const want = "stopped before an outage that the plan did not announce:\nService default/late is down"
	failsWith(t, drain.Node(t.Context(), s, drain.Cluster{Session: s}, "a", func(string) {}), want)
	failsWith(t, drain.AwaitOtherPods(t.Context(), s, "a", []string{"a"}, func(string) {}), want)
	s.Delta.Workloads = []plan.WorkloadEffect{{Workload: "StatefulSet default/late", Outage: true}} // only the Service is new
	s = &step.Session{Fleet: s.Fleet, Delta: s.Delta, Stopping: s.Stopping}
	defer s.Close()
	failsWith(t, drain.Node(t.Context(), s, drain.Cluster{Session: s}, "a", func(string) {}), want)
	w.expect(t, "", "get pods -o jsonpath={.items[*].metadata.deletionTimestamp}")
}

func causesOfOutages(t *testing.T, w *addonWorld) {
	names := []string{"crashing", "zero", "deleted", "redeployed", "grown"}
	w.statefulSets(t, names...)
	w.kubectl(t, "label pods --all controller-revision-hash=old")
	w.setStatus(t, "pod/crashing-0", `{"containerStatuses":[{"name":"c","state":{"waiting":{"reason":"CrashLoopBackOff"}}}]}`)
	s, _ := w.session(t, `rollout { recovery_timeout = "5s" }`)
	log := make(chan string, 20)
	s.Fleet.Options.Log = func(line string) { log <- line }
	m, batch, quiet := &drain.Maintenance{Session: s}, plan.Rollout{Batch: []string{"a"}}, func(string) {}
	if err := errors.Join(s.WatchServices(t.Context()), m.Begin(t.Context(), "a", batch, quiet)); err != nil {
		t.Fatal(err)
	}
	defer s.Services.Stop()
	w.kubectl(t, "scale statefulset/zero --replicas 0")
	w.kubectl(t, "scale statefulset/grown --replicas 2") // this explains no outage
	w.kubectl(t, "delete statefulset/deleted")
	w.kubectl(t, "set image statefulset/redeployed c=other")
	w.setStatus(t, "statefulset/redeployed", `{"updateRevision":"new"}`)
	w.kubectl(t, "delete pods --force zero-0 deleted-0 redeployed-0")
	for i, want := range []string{"is crash-looping", endpoints.ChangedByOwner, endpoints.ChangedByOwner, endpoints.ChangedByOwner, "has no ready endpoint"} {
		w.serve(t, names[i])
		select {
		case got := <-log:
			failsWith(t, errors.New(got), names[i]+" "+want)
		case <-time.After(time.Minute):
			t.Fatalf("no message about %s", names[i])
		}
	}
	w.serve(t, "grown", "grown-0")
	if err := m.End(t.Context(), "a", batch, quiet); fmt.Sprint(err) != "Service default/grown had no ready endpoint, which the plan did not announce" {
		t.Errorf("got %v, want only the outage of grown", err)
	}
	for len(log) > 0 {
		failsWith(t, errors.New(<-log), "grown is back")
	}
}

// Kubernetes deletes the pods of a namespace before their controllers.
func deletedNamespace(t *testing.T, w *addonWorld) {
	w.createObjects(t, `apiVersion: v1
kind: List
items:
- {apiVersion: v1, kind: Node, metadata: {name: a}}
- {apiVersion: v1, kind: Namespace, metadata: {name: preview}}
- {apiVersion: v1, kind: ServiceAccount, metadata: {name: default, namespace: preview}}
- {apiVersion: v1, kind: Service, metadata: {name: s, namespace: preview}, spec: {clusterIP: None}}
- {apiVersion: apps/v1, kind: StatefulSet, metadata: {name: s, namespace: preview}, spec: {selector: {matchLabels: {a: b}},
   template: {metadata: {labels: {a: b}}, spec: {containers: [{name: c, image: i}]}}}}
- {apiVersion: v1, kind: Pod, spec: {nodeName: a, containers: [{name: c, image: i}]},
   metadata: {name: s-0, namespace: preview, ownerReferences: [{apiVersion: apps/v1, kind: StatefulSet, name: s, uid: "1", controller: true}]}}
- {apiVersion: discovery.k8s.io/v1, kind: EndpointSlice, metadata: {name: s, namespace: preview, labels: {kubernetes.io/service-name: s}},
   addressType: IPv4, endpoints: [{addresses: [10.1.0.1], nodeName: a, targetRef: {kind: Pod, name: s-0}}]}`)
	defer w.kubectl(t, "-n preview delete statefulsets,services --all")
	w.setStatus(t, "-n preview pod/s-0", readiness("True"))
	s, _ := w.session(t, `rollout { recovery_timeout = "5s" }`)
	log := make(chan string, 20)
	s.Fleet.Options.Log = func(line string) { log <- line }
	m, batch, quiet := &drain.Maintenance{Session: s}, plan.Rollout{Batch: []string{"a"}}, func(string) {}
	if err := errors.Join(s.WatchServices(t.Context()), m.Begin(t.Context(), "a", batch, quiet)); err != nil {
		t.Fatal(err)
	}
	defer s.Services.Stop()
	w.kubectl(t, "delete namespace preview --wait=false")
	w.kubectl(t, "-n preview delete --force pod/s-0 endpointslice/s")
	failsWith(t, errors.New(<-log), "StatefulSet preview/s "+endpoints.ChangedByOwner)
	if err := m.End(t.Context(), "a", batch, quiet); err != nil {
		t.Error(err)
	}
}

func brokenPodStays(t *testing.T, w *addonWorld) {
	w.statefulSets(t, "broken")
	w.createObjects(t, "{apiVersion: policy/v1, kind: PodDisruptionBudget, metadata: {name: broken}, spec: {selector: {}, minAvailable: 1}}")
	w.setStatus(t, "-f objects.yaml", `{"observedGeneration":1,"expectedPods":1,"desiredHealthy":1}`)
	_, client := w.session(t, "")
	for _, c := range []struct {
		ready, named string
		stays        bool
	}{{"True", "default/broken-0", false}, {"False", "", false}, {"False", "default/broken-0", true}} {
		w.setStatus(t, "pod/broken-0", `{"phase":"Running",`+readiness(c.ready)[1:])
		ctx, cancel := context.WithCancel(t.Context())
		err := client.DrainGuarded(ctx, "a", cluster.Guard{Broken: []string{c.named}}, func(string) { cancel() })
		if cancel(); (err == nil) != c.stays {
			t.Errorf("%+v: %v", c, err)
		}
	}
	w.expect(t, "", "get pod broken-0 -o jsonpath={.metadata.deletionTimestamp}")
}

func orderedPodStays(t *testing.T, w *addonWorld) {
	w.statefulSets(t, "queue")
	w.readyPod(t, "queue-2", "StatefulSet queue", "b", "")
	w.readyPod(t, "queue-10", "StatefulSet queue", "c", "")
	w.setStatus(t, "pod/queue-2", `{"containerStatuses":[{"name":"c","state":{"waiting":{"reason":"ImagePullBackOff"}}}]}`)
	_, client := w.session(t, "")
	var stay []string
	for _, p := range survey.Placement(t.Context(), client).Pods {
		if p.NotRecreated {
			stay = append(stay, p.Name)
		}
	}
	if !slices.Equal(stay, []string{"default/queue-10"}) {
		t.Fatalf("these pods stay: %q", stay)
	}
	w.createObjects(t, "{apiVersion: policy/v1, kind: PodDisruptionBudget, metadata: {name: queue}, spec: {selector: {}, minAvailable: 1}}")
	w.setStatus(t, "pod/queue-10", `{"phase":"Running"}`)
	expect := func(name string, allowed int, g cluster.Guard, want string) {
		t.Helper()
		w.setStatus(t, "-f objects.yaml", fmt.Sprintf(`{"observedGeneration":1,"expectedPods":3,"desiredHealthy":1,"disruptionsAllowed":%d}`, allowed))
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		if err := client.DrainGuarded(ctx, "c", g, func(string) { cancel() }); (err == nil) != (want == "") || !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: %v", name, err)
		}
	}
	keep := func(n int) func(string) int { return func(string) int { return n } }
	expect("an exhausted budget", 0, cluster.Guard{Stay: stay}, "queue-10: ")
	expect("a pod that keeps running", 0, cluster.Guard{Ignore: stay, Keep: keep(3)}, "")
	expect("no other limit", 1, cluster.Guard{Stay: stay, Keep: keep(2)}, "")
	expect("the majority", 1, cluster.Guard{Stay: stay, Keep: keep(3)}, "needs it for a majority")
	w.readyPod(t, "queue-1", "StatefulSet queue", "c", "")
	w.setStatus(t, "pod/queue-1", `{"phase":"Running"}`)
	expect("another pod goes first", 1, cluster.Guard{Stay: stay}, "queue-1: it is terminating")
	w.kubectl(t, "delete --force pod queue-1")
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	failsWith(t, client.DrainGuarded(ctx, "c", cluster.Guard{Stay: stay}, func(string) { cancel() }), "queue-10: ") // that pod has used up the budget
	w.expect(t, "", "get pod queue-10 -o jsonpath={.metadata.deletionTimestamp}")
}

func stuckRolloutStays(t *testing.T, w *addonWorld) {
	w.statefulSets(t, "stuck")
	w.readyPod(t, "stuck-1", "StatefulSet stuck", "b", "")
	w.setStatus(t, "pod/stuck-1", readiness("False"))
	_, client := w.session(t, "")
	for _, c := range []struct {
		updated, partition int
		stays              bool
	}{{1, 0, true}, {2, 0, false}, {1, 1, false}} {
		w.kubectl(t, "patch statefulset/stuck -p", fmt.Sprintf(`{"spec":{"updateStrategy":{"rollingUpdate":{"partition":%d}}}}`, c.partition))
		w.setStatus(t, "statefulset/stuck", fmt.Sprintf(`{"replicas":2,"updatedReplicas":%d,"updateRevision":"new"}`, c.updated))
		if pods := survey.Placement(t.Context(), client).Pods; pods[0].NotRecreated != c.stays || pods[1].NotRecreated {
			t.Errorf("%+v: %+v", c, pods)
		}
	}
}

func hopelessBudget(t *testing.T, w *addonWorld) {
	w.statefulSets(t, "guarded", "bystander")
	w.setStatus(t, "pod/guarded-0", `{"phase":"Running"}`)
	w.createObjects(t, "{apiVersion: policy/v1, kind: PodDisruptionBudget, metadata: {name: guarded}, spec: {selector: {matchLabels: {app: guarded}}, minAvailable: 1}}")
	w.setStatus(t, "-f objects.yaml", `{"observedGeneration":1,"expectedPods":1,"currentHealthy":1,"desiredHealthy":1}`)
	s, client := w.session(t, "")
	s.Delta.Workloads = []plan.WorkloadEffect{{Workload: "StatefulSet default/guarded", Outage: true}, {Service: "default/guarded", Outage: true},
		{Workload: "StatefulSet default/bystander", Outage: true}, {Service: "default/bystander", Outage: true}}
	query := fact.Query{Kind: fact.KindNode, Name: "a", Pods: true}
	s.Delta.Observed.Cluster.Put(query.Key(), must[fact.Node](t)(must[fact.Set](t)(client.Observe(t.Context(), []fact.Query{query})).Node("a")))
	run := func() error {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		return drain.Cluster{Session: s}.Drain(ctx, "a", func(string) { cancel() })
	}
	failsWith(t, run(), "node a was not drained: the disruption budget guarded forbids evicting default/guarded-0")
	w.expect(t, "", "get pods -o jsonpath={.items[*].metadata.deletionTimestamp}")
	w.setStatus(t, "pdb/guarded", `{"expectedPods":2}`) // a new replica is starting
	failsWith(t, run(), "it waited for default/guarded-0")
}

func flappingService(t *testing.T, w *addonWorld) {
	w.statefulSets(t, "flapping", "marker")
	s, _ := w.session(t, "")
	log := make(chan string, 20)
	s.Fleet.Options.Log = func(line string) { log <- line }
	if err := s.WatchServices(t.Context()); err != nil {
		t.Fatal(err)
	}
	defer s.Services.Stop()
	for range 2 {
		w.serve(t, "flapping")
		w.serve(t, "flapping", "flapping-0")
	}
	w.serve(t, "marker")
	for _, want := range []string{"flapping has no ready endpoint", "flapping is back", "marker has no ready endpoint"} {
		failsWith(t, errors.New(<-log), want)
	}
}

func ingressIsFound(t *testing.T, w *addonWorld) {
	_, client := w.session(t, "")
	before := survey.Placement(t.Context(), client)
	w.createObjects(t, "{apiVersion: networking.k8s.io/v1, kind: IngressClass, metadata: {name: i}, spec: {controller: example.com/i}}")
	defer w.kubectl(t, "delete ingressclass i")
	if after := survey.Placement(t.Context(), client); before.HasIngress || !after.HasIngress {
		t.Errorf("before: %+v, after: %+v", before, after)
	}
}
