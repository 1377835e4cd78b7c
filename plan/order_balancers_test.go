package plan

import (
	"bytes"
	"testing"

	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/upgrade"
	"github.com/kinstall/kinstall/plan/resource"
)

// An apply was killed after it took an API server out of a load balancer. The next apply must
// update that server before the load balancer adds it back, and the other servers afterwards.
func TestChangeResumesWithDrainedServer(t *testing.T) {
	first := draft{masters: 3, workers: 2, runtime: "containerd", network: "\"routes\" {}", minor: 35, kubernetes: 2, etcd: 7, balancers: 3}
	for name, also := range map[string]func(*draft){
		"nothing else":        func(*draft) {},
		"a worker is added":   func(d *draft) { d.workers++ },
		"a worker is removed": func(d *draft) { d.workers-- },
		"a VIP is added":      func(d *draft) { d.vip = true },
		"etcd shrinks":        func(d *draft) { d.members = []string{"master-0"} },
		"every service changes": func(d *draft) {
			d.san, d.proxy = "api.example.com", "http://proxy.example.com:3128"
			d.args = map[string]string{"etcd": "2", "api_server": "2", "controller_manager": "2", "scheduler": "2", "kubelet": "2"}
		},
	} {
		t.Run(name, func(t *testing.T) {
			second := first
			second.args = map[string]string{"api_server": "2"}
			also(&second)
			w, p := living(t, loadDraft(t, first)), compileWith(t, loadDraft(t, second), modelCA())
			server := func(host string) StepID { return NewStepID(host, layout.PodID(layout.APIServerPod)) }
			for _, s := range p.Steps {
				if s.ID() == server("master-1") {
					drain := s.Rollout.Drains[0]
					w.write(drain.Host, drain.File.Path, drain.Without, drain.File.Own())
				}
			}
			nodes := p.Diff(w.observe(p)).Graph()
			if left := cycle(nodes); len(left) > 0 {
				t.Fatalf("these wait for each other: %v", left)
			}
			at := map[StepID]int{}
			for i, n := range nodes {
				for _, item := range n.Items {
					at[item.Step.ID()] = i
				}
			}
			balancer := NewStepID("master-0", layout.UnitID(layout.NginxUnit))
			want := map[StepID]StepID{server("master-0"): balancer, server("master-2"): balancer}
			if !second.vip { // a new VIP must be up before any API server restarts
				want[balancer] = server("master-1")
			}
			for then, first := range want {
				if !reaches(nodes, at[then], at[first]) {
					t.Errorf("%s does not wait for %s", then, first)
				}
			}
		})
	}
}

// A downgrade was killed while the first API server restarted. The load balancer must not add that
// server back before it has passed its health check.
func TestDowngradeResumesWithDrainedServer(t *testing.T) {
	inv := loadDraft(t, upgradable(35, 4))
	w, p := living(t, inv), compileWith(t, inv, modelCA())
	server := NewStepID("master-0", layout.PodID(layout.APIServerPod))
	var balancer StepID
	for _, s := range p.Steps {
		switch pod, _ := s.Resource.(resource.StaticPod); {
		case s.ID() == server:
			drain := s.Rollout.Drains[0]
			w.write(drain.Host, drain.File.Path, drain.Without, drain.File.Own())
			balancer = NewStepID(drain.Host, layout.UnitID(drain.Unit))
		case pod.Name == layout.APIServerPod:
			w.write(s.Host, pod.Path, bytes.ReplaceAll(w.host(s.Host).files[pod.Path].Content, []byte("v1.35.4"), []byte("v1.36.3")), pod.Own())
		}
	}
	observed := w.observe(p)
	observed.Facts("master-0").Host.State.Resources[string(layout.PodID(layout.APIServerPod))].Unproven = true
	delta := p.Diff(observed)
	nodes, at := delta.Graph(), map[StepID]int{}
	for i, n := range nodes {
		for _, item := range n.Items {
			at[item.Step.ID()] = i
		}
	}
	if !upgrade.IsDowngrade(delta.Upgrade) || len(cycle(nodes)) > 0 {
		t.Fatalf("upgrade = %v, cycle = %v", delta.Upgrade, cycle(nodes))
	}
	if !reaches(nodes, at[balancer], at[server]) {
		t.Errorf("%s does not wait for %s", balancer, server)
	}
}
