package provision

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	corev1 "k8s.io/api/core/v1"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/provision/cluster"
	"github.com/kinstall/kinstall/provision/internal/drain"
	"github.com/kinstall/kinstall/provision/internal/step"
	"github.com/kinstall/kinstall/provision/internal/survey"
)

// TestMaintenanceWithAPIServer tests the reading of workloads, and the waits for them. The tests
// write the status of pods and nodes themselves, because the cluster has no kubelet.
func TestMaintenanceWithAPIServer(t *testing.T) {
	t.Parallel()
	w := newAddonWorld(t)
	for _, c := range []addonCase{
		{"the placement has the constraints of a pod", placementOfPods},
		{"the users of new kinds and fields are found", usersOfAdditions},
		{"the recovery waits for replicas, DaemonSets and GPUs", recoveryOfNode},
		{"pods stop without a drain only after Jobs and replicas", stopWithoutDrain},
		{"the plan predicts the answers of the eviction API", evictionRules},
		{"a pod is a Job because of its owner", ownersOfPods},
		{"the placement says what fails with a Service", dependentsOfServices},
		{"a drain keeps the last endpoint, and waits for the controllers", guardedDrain},
		{"the inventory can accept an outage", outageAcceptedInInventory},
		{"an update of a drained node evicts nothing", updateOfDrainedNode},
		{"the outages of Services are measured", measuredOutages},
		{"the outage of one port is measured, unless the port was deleted", measuredPorts},
		{"a new workload stops the drain before its first eviction", workloadAfterThePlan},
		{"a run does not answer for an owner's change or a crash loop", causesOfOutages},
		{"a run does not answer for a deleted namespace", deletedNamespace},
		{"only a broken pod stays if its budget forbids the eviction", brokenPodStays},
		{"a pod stays if its StatefulSet would not recreate it", orderedPodStays},
		{"a pod stays if it would get the revision of a stuck rollout", stuckRolloutStays},
		{"a budget that allows nothing stops the drain before its first eviction", hopelessBudget},
		{"a flapping Service is logged once while the run leaves its nodes alone", flappingService},
		{"the survey finds an ingress controller", ingressIsFound},
		{"the recipes fit the real CRDs", recipesOfChecks},
	} {
		t.Run(c.name, func(t *testing.T) {
			defer w.kubectl(t, "delete pods,nodes,pdb --all --force")
			c.test(t, w)
		})
	}
}

// session starts a run of an inventory with these blocks.
func (w *addonWorld) session(t *testing.T, blocks string) (*step.Session, *cluster.Client) {
	t.Helper()
	w.blocks = blocks
	d, f := w.plan(t)
	s := &step.Session{Fleet: f, Delta: d, Stopping: t.Context()}
	t.Cleanup(func() { s.Close(); f.Close() })
	return s, must[*cluster.Client](t)(s.API(t.Context()))
}

func (w *addonWorld) createObjects(t *testing.T, manifest string) {
	t.Helper()
	w.put(t, "objects.yaml", manifest)
	w.kubectl(t, "create -f objects.yaml")
}

func (w *addonWorld) setStatus(t *testing.T, object, status string) {
	t.Helper()
	w.kubectl(t, "patch --subresource status --type merge "+object, "-p", `{"status":`+status+`}`)
}

func readiness(ready string) string {
	return `{"conditions":[{"type":"Ready","status":"` + ready + `"}]}`
}

// readyPod creates a ready pod. The owner is a kind and a name, such as "StatefulSet db".
func (w *addonWorld) readyPod(t *testing.T, name, owner, node, spec string) {
	t.Helper()
	kind, controller, _ := strings.Cut(owner, " ")
	w.createObjects(t, fmt.Sprintf(`apiVersion: v1
kind: Pod
metadata:
  name: %s
  labels: {app: %s, pod-template-hash: abc}
  ownerReferences: [{apiVersion: apps/v1, kind: %s, name: %[2]s, uid: "1", controller: true}]
spec: {nodeName: %[4]s, containers: [{name: c, image: i, resources: {requests: {cpu: 500m}}}], %[5]s}
`, name, controller, kind, node, spec))
	w.setStatus(t, "pod/"+name, readiness("True"))
}

func failsWith(t *testing.T, err error, wanted ...string) {
	t.Helper()
	for _, want := range wanted {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got the error %v, want %q", err, want)
		}
	}
}

func placementOfPods(t *testing.T, w *addonWorld) {
	w.createObjects(t, `
apiVersion: v1
kind: PersistentVolume
metadata: {name: data}
spec:
  capacity: {storage: 1Gi}
  accessModes: [ReadWriteOnce]
  claimRef: {namespace: default, name: data}
  local: {path: /srv}
  nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: disk, operator: Exists}]}]}}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: web}
spec: {maxUnavailable: 1, selector: {matchLabels: {app: web-abc}}}
---
apiVersion: v1
kind: Node
metadata: {name: a, labels: {disk: ssd}}
spec: {unschedulable: true, taints: [{key: node.kubernetes.io/unschedulable, effect: NoSchedule}]}
status: {capacity: {cpu: 4}, conditions: [{type: Ready, status: "True"}]}
`)
	w.setStatus(t, "pdb/web", `{"disruptionsAllowed":1}`)
	w.readyPod(t, "web-abc-1", "ReplicaSet web-abc", "a", `nodeSelector: {disk: ssd}, volumes: [{name: v, persistentVolumeClaim: {claimName: data}}],
  affinity: {podAntiAffinity: {requiredDuringSchedulingIgnoredDuringExecution: [
    {topologyKey: zone, labelSelector: {matchLabels: {app: web-abc}}}, {topologyKey: rack, labelSelector: {matchLabels: {app: other}}}]}}`)
	w.readyPod(t, "done", "Job done", "a", "restartPolicy: Never")
	w.setStatus(t, "pod/done", `{"phase":"Succeeded"}`)
	_, c := w.session(t, "")
	want := fact.Placement{
		Nodes: []fact.PlacementNode{{Name: "a", Labels: map[string]string{"disk": "ssd"}, Allocatable: fact.Amounts{"cpu": 4000}, Ready: true, Cordoned: true,
			Taints: []corev1.Taint{{Key: corev1.TaintNodeNotReady, Effect: "NoSchedule"}}}}, // set by an admission plugin
		Pods: []fact.PlacedPod{{
			Workload: "Deployment default/web", Node: "a", Ready: true, Grace: 30 * time.Second, NamesNode: true, Requests: fact.Amounts{"cpu": 500, "pods": 1000},
			NodeSelector: map[string]string{"disk": "ssd"}, Apart: []string{"zone"}, Budget: &fact.Budget{Name: "web", Allowed: 1},
			Volumes: []*corev1.NodeSelector{{NodeSelectorTerms: []corev1.NodeSelectorTerm{{MatchExpressions: []corev1.NodeSelectorRequirement{{Key: "disk", Operator: "Exists"}}}}}},
		}},
	}
	if diff := cmp.Diff(want, survey.Placement(t.Context(), c), cmpopts.IgnoreFields(want, "Time"), cmpopts.IgnoreFields(fact.PlacedPod{}, "Name", "Started", "Tolerations")); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}

func usersOfAdditions(t *testing.T, w *addonWorld) {
	w.readyPod(t, "plain", "StatefulSet plain", "a", "")
	w.readyPod(t, "scratch", "StatefulSet scratch", "a", "volumes: [{name: a, emptyDir: {}}, {name: b, emptyDir: {sizeLimit: 1Gi}}]")
	w.kubectl(t, "create priorityclass users --value 1")
	_, c := w.session(t, "")
	got := survey.Additions(t.Context(), c, []string{
		"field v1 Pod spec.volumes.*.emptyDir.sizeLimit",
		"field v1 Pod spec.hostAliases",
		"kind scheduling.k8s.io/v1 PriorityClass scheduling.k8s.io/v1alpha1", // the API server creates two classes itself
		"kind example.com/v1 Unserved",
	})
	want := fact.Additions{Uses: []fact.AdditionUse{{Object: "Pod default/scratch", Field: "spec.volumes.*.emptyDir.sizeLimit"}, {Object: "PriorityClass users"}}}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}

func recoveryOfNode(t *testing.T, w *addonWorld) {
	w.createObjects(t, `{apiVersion: v1, kind: Node, metadata: {name: a}, status: {capacity: {nvidia.com/gpu: 2}}}`)
	for name, kind := range map[string]string{"db": "StatefulSet", "scaled": "StatefulSet", "driver": "DaemonSet"} {
		w.createObjects(t, fmt.Sprintf(`{apiVersion: apps/v1, kind: %s, metadata: {name: %s}, spec: {selector: {matchLabels: {a: b}},
  template: {metadata: {labels: {a: b}}, spec: {containers: [{name: c, image: i}]}}}}`, kind, name))
		w.readyPod(t, name+"-0", kind+" "+name, "a", "")
	}
	w.readyPod(t, "driver-1", "DaemonSet driver", "b", "")
	w.readyPod(t, "broken-0", "StatefulSet broken", "a", "")
	w.setStatus(t, "pod/broken-0", readiness("False"))
	w.serve(t, "primary", "db-0")
	w.serve(t, "scaled", "scaled-0")
	defer w.kubectl(t, deleteServices)
	s, _ := w.session(t, `rollout { recovery_timeout = "2s" }`)
	batch, quiet := plan.Rollout{Batch: []string{"a"}}, func(string) {}
	if err := (&drain.Maintenance{Session: s}).Begin(t.Context(), "a", batch, quiet); err != nil {
		t.Fatal(err)
	}
	for _, pod := range []string{"db-0", "scaled-0", "driver-0"} {
		w.setStatus(t, "pod/"+pod, readiness("False"))
	}
	w.setStatus(t, "node/a", `{"allocatable":{"nvidia.com/gpu":"0"}}`)
	w.serve(t, "primary")
	w.serve(t, "scaled")
	w.kubectl(t, "scale statefulset/scaled --replicas 0")
	end := func() error { return (&drain.Maintenance{Session: s}).End(t.Context(), "a", batch, quiet) } // as a resumed run
	failsWith(t, end(), "(recovery_timeout): StatefulSet default/db has 0 of 1 ready pods; DaemonSet default/driver has 0 of 1 ready pods; the node has 0 of 2 nvidia.com/gpu",
		"pod default/db-0 on a is not ready")

	w.setStatus(t, "pod/db-0", readiness("True"))
	w.setStatus(t, "pod/driver-0", readiness("True"))
	failsWith(t, end(), "(recovery_timeout): Service default/primary has no ready endpoint; the node has 0 of 2 nvidia.com/gpu")
	w.serve(t, "primary", "db-0")
	w.setStatus(t, "node/a", `{"allocatable":{"nvidia.com/gpu":"2"}}`)
	if err := end(); err != nil {
		t.Error(err)
	}
	w.expect(t, "", "get node a -o jsonpath={.metadata.annotations}")
}

func stopWithoutDrain(t *testing.T, w *addonWorld) {
	w.readyPod(t, "train", "Job train", "a", "restartPolicy: Never")
	w.readyPod(t, "single-0", "StatefulSet single", "a", "")
	w.readyPod(t, "db-0", "StatefulSet db", "a", "")
	w.readyPod(t, "db-1", "StatefulSet db", "b", "")
	s, _ := w.session(t, "rollout {\ndrain = false\nwait_for_jobs = \"2s\"\ndrain_timeout = \"2s\"\n}")
	s.Delta.Workloads = []plan.WorkloadEffect{{Workload: "StatefulSet default/single", Outage: true}}
	await := func(batch ...string) error {
		return (&drain.Maintenance{Session: s}).AwaitReplicas(t.Context(), "a", plan.Rollout{Batch: batch}, func(string) {})
	}
	failsWith(t, await("a"), "(wait_for_jobs): Job default/train is still running")
	w.setStatus(t, "pod/train", `{"phase":"Succeeded"}`)
	failsWith(t, await("a", "b"), "StatefulSet default/db has no ready replica on another node")
	if err := await("a"); err != nil {
		t.Error(err)
	}
}

// moduleFile returns the path of a file in a Go module, which it downloads.
func moduleFile(t *testing.T, module, file string) string {
	t.Helper()
	download := exec.CommandContext(t.Context(), "go", "mod", "download", "-json", module)
	download.Dir = t.TempDir()
	text, _ := download.Output() // the text has the error
	var found struct{ Dir string }
	if err := json.Unmarshal(text, &found); err != nil || found.Dir == "" {
		t.Fatalf("%s: %v: %s", module, err, text)
	}
	return filepath.Join(found.Dir, file)
}

// The API server drops a status field that a CRD lacks, so a condition with a wrong name never holds.
func recipesOfChecks(t *testing.T, w *addonWorld) {
	guide := must[[]byte](t)(os.ReadFile("../docs/guides/maintenance.md"))
	s, c := w.session(t, string(regexp.MustCompile("(?s)```hcl\n(.*?)```").FindSubmatch(guide)[1]))
	recipes := map[string]struct {
		module, crds, spec string
		healthy, unhealthy []string
	}{
		"longhorn": {"github.com/longhorn/longhorn-manager@v1.13.1", "k8s/crds.yaml", "{}",
			[]string{`{"state":"attached","robustness":"healthy"}`, `{"state":"detached","robustness":"unknown"}`},
			[]string{`{"state":"attached","robustness":"degraded"}`, `{"state":"detached","robustness":"faulted"}`}},
		"rook": {"github.com/rook/rook@v1.18.0", "deploy/examples/crds.yaml", "{}",
			[]string{`{"ceph":{"health":"HEALTH_OK"}}`}, []string{`{"ceph":{"health":"HEALTH_WARN"}}`}},
		"cloudnative-pg": {"github.com/cloudnative-pg/cloudnative-pg@v1.30.2", "config/crd/bases/postgresql.cnpg.io_clusters.yaml", "{instances: 3}",
			[]string{`{"readyInstances":3,"phase":"Cluster in healthy state"}`},
			[]string{`{"readyInstances":2,"phase":"Cluster in healthy state"}`, `{"readyInstances":3,"phase":"Switchover in progress"}`}},
	}
	checks := s.Fleet.Inventory.Rollout.NodeChecks()
	if len(checks) != len(recipes) {
		t.Fatalf("the guide has %d checks", len(checks))
	}
	failsWith(t, drain.Check(t.Context(), s, "a", inventory.CheckBefore, func(string) {}), `check "longhorn" did not pass`, cluster.ErrNoKind.Error())
	for _, check := range checks {
		recipe := recipes[check.Name]
		manifest := must[[]byte](t)(os.ReadFile(moduleFile(t, recipe.module, recipe.crds)))
		// Longhorn's file is also a template of its chart.
		w.createObjects(t, regexp.MustCompile(`\{\{-? include .*\}\}`).ReplaceAllString(string(manifest), ""))
		w.kubectl(t, "wait --for condition=Established crds --all")
		w.createObjects(t, fmt.Sprintf("{apiVersion: %s, kind: %s, metadata: {name: one}, spec: %s}", check.APIVersion, check.Kind, recipe.spec))
		holds := func() error { _, err := drain.Holds(t.Context(), c, check, "a"); return err }
		failsWith(t, holds(), check.Kind+" default/one") // the operator has not written a status yet
		for _, status := range slices.Concat(recipe.healthy, recipe.unhealthy) {
			w.setStatus(t, "-f objects.yaml", status)
			if !slices.Contains(recipe.healthy, status) {
				failsWith(t, holds(), check.Kind+" default/one does not meet the condition")
			} else if err := holds(); err != nil {
				t.Errorf("%s: %v", status, err)
			}
		}
	}
}
