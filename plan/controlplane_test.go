package plan

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/kinstall/kinstall/plan/internal/component"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// The control plane must keep working if the load balancer fails. All components on a control-plane
// node therefore use that node's own API server, and their steps don't wait for a load balancer.
func TestControlPlaneUsesLocalAPIServer(t *testing.T) {
	for name, inv := range variants(t) {
		p := compile(t, inv)
		after := map[StepID][]StepID{}
		dialled := map[string]int{}
		for _, s := range p.Steps {
			after[s.ID()] = s.After
			h, _ := inv.Host(s.Host)
			f, isFile := s.Resource.(resource.File)
			if !isFile || !h.Has(inventory.RoleMaster) || !strings.Contains(f.Content, "\nkind: Config\n") {
				continue
			}
			dialled[s.Host]++
			if want := "server: \"https://" + component.HostPort(h.Address, APIServerPort) + "\""; !strings.Contains(f.Content, want) {
				t.Errorf("%s: %s lacks %s:\n%s", name, s.ID(), want, f.Content)
			}
		}
		for _, h := range inv.With(inventory.RoleMaster) {
			want := 4
			if !component.OnProxied(inv, *h) {
				want = 3
			}
			if dialled[h.Name] != want {
				t.Errorf("%s: %s has %d kubeconfigs, want %d", name, h.Name, dialled[h.Name], want)
			}
			for _, pod := range []string{layout.ControllerPod, layout.SchedulerPod} {
				id := model.IDOf(h.Name, resource.StaticPod{Path: layout.ManifestPath(pod)})[0]
				if waits := awaited(after, id); waits[NewStepID(Cluster, "gate:endpoint")] || waits[NewStepID(h.Name, layout.UnitID(layout.NginxUnit))] {
					t.Errorf("%s: %s waits for the load balancer", name, id)
				}
			}
		}
	}
}

// The function `awaited` returns a step's transitive dependencies.
func awaited(after map[StepID][]StepID, id StepID) map[StepID]bool {
	seen := map[StepID]bool{}
	var walk func(StepID)
	walk = func(id StepID) {
		for _, before := range after[id] {
			if !seen[before] {
				seen[before] = true
				walk(before)
			}
		}
	}
	walk(id)
	return seen
}

// Controller managers and schedulers exit when no API server responds for a while. Before an apply
// finishes, it checks that they are running again.
func TestControllersAreCheckedAfterAPIOutage(t *testing.T) {
	for _, tt := range []struct {
		masters int
		program string
		want    map[string]resource.Action
	}{
		{1, "api_server", map[string]resource.Action{layout.APIServerPod: resource.Update, layout.ControllerPod: resource.Verify, layout.SchedulerPod: resource.Verify}},
		{1, "etcd", map[string]resource.Action{layout.APIServerPod: resource.NoOp, layout.ControllerPod: resource.Verify, layout.SchedulerPod: resource.Verify}},
		{1, "scheduler", map[string]resource.Action{layout.APIServerPod: resource.NoOp, layout.ControllerPod: resource.NoOp, layout.SchedulerPod: resource.Update}},
		{3, "api_server", map[string]resource.Action{layout.APIServerPod: resource.Update, layout.ControllerPod: resource.NoOp, layout.SchedulerPod: resource.NoOp}},
	} {
		first := draft{masters: tt.masters, workers: 1, runtime: "containerd", network: "\"routes\" {}", minor: 36, kubernetes: 2, etcd: 7}
		w := living(t, loadDraft(t, first))
		next := first
		next.args = map[string]string{tt.program: "2"}
		p := compileWith(t, loadDraft(t, next), modelCA())
		got := map[string]resource.Action{}
		for _, item := range p.Diff(w.observe(p)).Items {
			if pod, ok := item.Step.Resource.(resource.StaticPod); ok && item.Step.Host == "master-0" {
				got[pod.Name] = item.Change.Action
			}
		}
		if diff := cmp.Diff(tt.want, got); diff != "" {
			t.Errorf("%d masters, %s (-want +got):\n%s", tt.masters, tt.program, diff)
		}
	}
}
