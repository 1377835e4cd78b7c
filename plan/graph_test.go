package plan_test

import (
	"slices"
	"testing"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/plantest"
	"github.com/kinstall/kinstall/plan/resource"
)

// The API server and etcd both read etcd's CA file, and only one rolling update can repair it.
func TestGraphWithASharedFile(t *testing.T) {
	const host = "master-2"
	server, etcd := plan.NewStepID(host, layout.PodID(layout.APIServerPod)), plan.NewStepID(host, layout.EtcdUnit)
	for name, c := range map[string]struct {
		before, after func(*plantest.Draft)
		then, first   plan.StepID
	}{
		"an upgrade of the runtime and the API server": {
			func(d *plantest.Draft) { d.Containerd = "2.4.0" },
			func(d *plantest.Draft) { d.Containerd, d.Kubernetes = "2.4.1", 5 },
			server, plan.NewStepID(host, layout.UnitID("containerd.service")),
		},
		"a new etcd member": {
			func(d *plantest.Draft) { d.Members = []string{"master-0"} },
			func(d *plantest.Draft) { d.Args = map[string]string{"api_server": "2"} },
			etcd, plan.NewStepID(host, resource.AuthorityFile{Path: layout.EtcdCAFile}.ID()),
		},
	} {
		t.Run(name, func(t *testing.T) {
			before, after := plantest.Upgradable(35, 4), plantest.Upgradable(35, 4)
			c.before(&before)
			c.after(&after)
			w, p := plantest.Living(t, plantest.LoadDraft(t, before)), plantest.CompileWith(t, plantest.LoadDraft(t, after), plantest.ModelCA())
			w.Write(host, layout.EtcdCAFile, append(slices.Clone(w.Host(host).Files[layout.EtcdCAFile].Content), '\n'), resource.AuthorityFile{}.Own())
			nodes := p.Diff(w.Observe(p)).Graph()
			if left := plantest.Cycle(nodes); len(left) > 0 {
				t.Fatalf("these steps wait for each other: %v", left)
			}
			at := func(id plan.StepID) int {
				return slices.IndexFunc(nodes, func(n plan.Node) bool {
					return slices.ContainsFunc(n.Items, func(item plan.Item) bool { return item.Step.ID() == id })
				})
			}
			if !plantest.Reaches(nodes, at(c.then), at(c.first)) {
				t.Errorf("%s does not wait for %s", c.then, c.first)
			}
		})
	}
}
