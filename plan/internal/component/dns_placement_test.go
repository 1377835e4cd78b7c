package component_test

import (
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"sort"
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/internal/component"
	"github.com/kinstall/kinstall/plan/internal/plantest"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

func twoNodes(t *testing.T) (inv *inventory.Inventory, worker *inventory.Host) {
	t.Helper()
	inv = plantest.LoadDraft(t, plantest.Draft{Masters: 1, Workers: 1, Runtime: "containerd", Network: `"routes" {}`, Balancers: 1})
	return inv, &inv.Hosts[slices.IndexFunc(inv.Hosts, func(h inventory.Host) bool { return h.Name == "worker-0" })]
}

func objectStep(t *testing.T, p *plan.Plan, id resource.ID) (object resource.Object, after []plan.StepID) {
	t.Helper()
	i := slices.IndexFunc(p.Steps, func(s plan.Step) bool { return s.Resource.ID() == id })
	if i < 0 {
		t.Fatalf("the plan has no %s", id)
	}
	return p.Steps[i].Resource.(resource.Object), p.Steps[i].After
}

// A rule keeps CoreDNS's pods on different nodes, unless it would make a pod unschedulable for good.
func TestDNSPodsOnDifferentNodes(t *testing.T) {
	const apart, half = "requiredDuringScheduling", "minDomains"
	for name, tc := range map[string]struct {
		replicas int
		taints   []inventory.Taint
		drained  bool
		want     string
	}{
		"two nodes":                {want: apart},
		"one replica":              {replicas: 1},
		"more replicas than nodes": {replicas: 3, want: half},
		"a drained node":           {drained: true},
		"a taint that repels":      {taints: []inventory.Taint{{Key: "own", Effect: "NoSchedule"}}},
		"harmless taints":          {taints: []inventory.Taint{{Key: "own", Effect: "PreferNoSchedule"}, {Key: "CriticalAddonsOnly", Effect: "NoExecute"}}, want: apart},
	} {
		inv, worker := twoNodes(t)
		inv.DNS.Replicas, worker.Taints = tc.replicas, tc.taints
		if tc.drained {
			worker.State = inventory.StateDrained
		}
		deployment, after := objectStep(t, plantest.Compile(t, inv), component.DNSDeployment)
		for _, rule := range []string{apart, half} {
			if got := strings.Contains(deployment.YAML, rule); got != (rule == tc.want) {
				t.Errorf("%s: the Deployment has %s: %t", name, rule, got)
			}
		}
		if got := slices.Contains(after, plan.NewStepID(plan.Cluster, resource.Node{Name: worker.Name}.ID())); got != tc.drained {
			t.Errorf("%s: the Deployment waits for the worker: %t", name, got)
		}
	}
}

// While one of two nodes is cordoned, half of the new replicas are pending. A rollout must still be
// able to stop the last old pod, but only for a pod that has survived the user's Corefile.
func TestDNSRolloutWithCordonedNode(t *testing.T) {
	for replicas, pending := range map[int]int{1: 0, 2: 1, 3: 1, 4: 2} {
		inv, _ := twoNodes(t)
		inv.DNS.Replicas, inv.DNS.Plugins = replicas, "log"
		spec := dnsDeployment(t, inv).Spec
		if got := spec.Strategy.RollingUpdate.MaxUnavailable.IntValue(); got != pending || got > 0 && spec.MinReadySeconds == 0 {
			t.Errorf("%d replicas: maxUnavailable is %d, and minReadySeconds %d", replicas, got, spec.MinReadySeconds)
		}
	}
}

// kube-proxy keeps the UDP flows to a terminating pod until its readiness probe fails.
func TestDNSPodIsUnreadyBeforeItExits(t *testing.T) {
	const lameduck, propagation = 5, 2
	inv, _ := twoNodes(t)
	if corefile, _ := objectStep(t, plantest.Compile(t, inv), "object:v1/ConfigMap/kube-system/coredns"); !strings.Contains(corefile.YAML, fmt.Sprintf("lameduck %ds", lameduck)) {
		t.Fatalf("lameduck has changed:\n%s", corefile.YAML)
	}
	probe := dnsDeployment(t, inv).Spec.Template.Spec.Containers[0].ReadinessProbe
	if seconds := probe.PeriodSeconds * probe.FailureThreshold; seconds+propagation > lameduck {
		t.Errorf("a terminating pod stays ready for %d s", seconds)
	}
	if seconds := max(probe.PeriodSeconds, probe.TimeoutSeconds) * probe.FailureThreshold; seconds < 30 {
		t.Errorf("a slow pod is unready after %d s", seconds)
	}
}

func dnsDeployment(t *testing.T, inv *inventory.Inventory) (d appsv1.Deployment) {
	t.Helper()
	object, _ := objectStep(t, plantest.Compile(t, inv), component.DNSDeployment)
	if err := json.Unmarshal(object.Manifest, &d); err != nil {
		t.Fatal(err)
	}
	return d
}

// per_node leaves the Deployment as it is, so that its pods answer during a switch.
func TestDNSPerNode(t *testing.T) {
	inv, _ := twoNodes(t)
	inv.DNS.Plugins = "log"
	before, _ := objectStep(t, plantest.Compile(t, inv), component.DNSDeployment)
	inv.DNS.PerNode = true
	p := plantest.Compile(t, inv)
	if deployment, _ := objectStep(t, p, component.DNSDeployment); deployment.YAML != before.YAML {
		t.Errorf("the Deployment has changed:\n%s", deployment.YAML)
	}
	if service, _ := objectStep(t, p, "object:v1/Service/kube-system/kube-dns"); !strings.Contains(service.YAML, "trafficDistribution: PreferSameNode") {
		t.Errorf("the Service does not prefer a node's own pod:\n%s", service.YAML)
	}
	set, after := objectStep(t, p, component.DNSDaemonSet)
	if !slices.Contains(after, plan.NewStepID(plan.Cluster, component.DNSDeployment)) {
		t.Error("the DaemonSet may get a Corefile that the Deployment has not tested")
	}
	if corefile := regexp.MustCompile(`coredns-[0-9a-f]{10}`).FindString(before.YAML); corefile == "" || !strings.Contains(set.YAML, corefile) {
		t.Errorf("the DaemonSet does not mount %q:\n%s", corefile, set.YAML)
	}
}

// describeFiles concatenates the files and other resources of a host, sorted by ID.
func describeFiles(p *plan.Plan, host string) []byte {
	var parts []string
	for _, s := range p.Steps {
		if s.Host != host {
			continue
		}
		heading, details := plantest.DescribeResource(s.Resource)
		if path, content := plantest.RenderingOf(s.Resource); path != "" || details != "" {
			parts = append(parts, fmt.Sprintf("=== %s%s\n%s%s\n", s.Resource.ID(), heading, details, content))
		}
	}
	sort.Strings(parts)
	return []byte(strings.Join(parts, ""))
}
