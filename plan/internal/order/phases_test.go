package order_test

import (
	"fmt"
	"os"
	"slices"
	"testing"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/internal/order"
	"github.com/kinstall/kinstall/plan/internal/plantest"
	"github.com/kinstall/kinstall/plan/internal/restore"
	"github.com/kinstall/kinstall/plan/internal/takeover"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// On a running cluster, no step waits for a step of a later phase. The test checks this for single
// inventory changes and for combinations. TestSimulation checks it for random changes.
func TestPhasesOfChanges(t *testing.T) {
	if os.Getenv("KINSTALL_TESTS") == "" {
		t.Skip("part of make test-lab")
	}
	const flannel = "\"flannel\" {\n  store = \"etcd\"\n}"
	first := plantest.Draft{Masters: 3, Workers: 2, Runtime: "containerd", Network: flannel, Minor: 35, Kubernetes: 2, Etcd: 7, Balancers: 3}
	shared := first
	shared.VIP = true
	worlds := map[bool]*plantest.World{false: plantest.Living(t, plantest.LoadDraft(t, first)), true: plantest.Living(t, plantest.LoadDraft(t, shared))}
	for name, change := range map[string]func(*plantest.Draft){
		"a VIP is added or removed":        func(d *plantest.Draft) { d.VIP = !d.VIP },
		"another port":                     func(d *plantest.Draft) { d.Port = 9443 },
		"another kind of balancer":         func(d *plantest.Draft) { d.Balancer = inventory.BalancerHAProxy },
		"one balancer less":                func(d *plantest.Draft) { d.Balancers-- },
		"no balancer":                      func(d *plantest.Draft) { d.Balancers = 0 },
		"another network":                  func(d *plantest.Draft) { d.Network = "\"routes\" {}" },
		"flannel in Kubernetes":            func(d *plantest.Draft) { d.Network = "\"flannel\" {\n  store = \"kubernetes\"\n}" },
		"one worker more":                  func(d *plantest.Draft) { d.Workers++ },
		"one worker less":                  func(d *plantest.Draft) { d.Workers-- },
		"certificates that kubelets renew": func(d *plantest.Draft) { d.Certificates = inventory.CertificatesRotated },
		"one member of etcd":               func(d *plantest.Draft) { d.Members = []string{"master-0"} },
		"members of etcd on workers":       func(d *plantest.Draft) { d.Members = []string{"master-0", "worker-0", "worker-1"} },
	} {
		t.Run(name, func(t *testing.T) {
			for _, first := range []plantest.Draft{first, shared} {
				w := worlds[first.VIP]
				for _, also := range []func(*plantest.Draft){
					func(*plantest.Draft) {},
					func(d *plantest.Draft) { d.Minor, d.Containerd = 36, "2.4.1" },
					func(d *plantest.Draft) {
						d.San, d.Proxy = "api.example.com", "http://proxy.example.com:3128"
						d.Args = map[string]string{"etcd": "2", "api_server": "2", "controller_manager": "2", "scheduler": "2", "kubelet": "2"}
					},
				} {
					second := first
					change(&second)
					also(&second)
					p := plantest.CompileWith(t, plantest.LoadDraft(t, second), plantest.ModelCA())
					observed := w.Observe(p)
					if first.VIP {
						holder := observed.Hosts["master-0"]
						holder.Facts.Host.Addresses = append(holder.Facts.Host.Addresses, "10.88.0.99")
						observed.Hosts["master-0"] = holder
					}
					delta := p.Diff(observed)
					plantest.KeepsPhases(t, delta, delta.Graph())
				}
			}
		})
	}
}

// New API servers wait for the certificates that add a VIP, so those must not wait for the servers.
func TestGrowingWithAVIP(t *testing.T) {
	one := plantest.Draft{Masters: 1, Workers: 1, Runtime: "containerd", Network: "\"routes\" {}", Minor: 35, Kubernetes: 2, Etcd: 7}
	three := one
	three.Masters, three.Balancers, three.VIP = 3, 3, true
	p := plantest.CompileWith(t, plantest.LoadDraft(t, three), plantest.ModelCA())
	delta := p.Diff(plantest.Living(t, plantest.LoadDraft(t, one)).Observe(p))
	id := plan.NewStepID("master-0", resource.Certificate{Path: plan.APIServerCertificate}.ID())
	for _, node := range delta.Graph() {
		if step := node.Items[len(node.Items)-1].Step; node.Turn != nil && step.ID() == id {
			if len(step.Rollout.Before) > 0 {
				t.Errorf("%s waits for %v", id, step.Rollout.Before)
			}
			return
		}
	}
	t.Errorf("%s has no rolling update", id)
}

// TestPhasesAreDocumented checks the table in docs/guides/changing.md against the phases.
func TestPhasesAreDocumented(t *testing.T) {
	number := func(phases []*order.Phase, p *order.Phase) string {
		if i := slices.Index(phases, p); i >= 0 {
			return fmt.Sprint(i + 1)
		}
		return ""
	}
	table := "| phase | install, change | upgrade | changes | health check |\n|---|---|---|---|---|\n"
	rest := order.UpgradePhases
	add := func(p *order.Phase) {
		table += fmt.Sprintf("| %s | %s | %s | %s | %s |\n", p.Title, number(order.ChangePhases, p), number(order.UpgradePhases, p), p.Changes, p.Check)
	}
	for _, p := range order.ChangePhases {
		if i := slices.Index(rest, p); i >= 0 {
			for _, before := range rest[:i] {
				add(before)
			}
			rest = rest[i+1:]
		}
		add(p)
	}
	plantest.Documented(t, plantest.Path("docs/guides/changing.md"), "plan/internal/order/phases.go", table)
}

// TestRulesAreDocumented checks the table in docs/guides/changing.md against the ordering rules.
func TestRulesAreDocumented(t *testing.T) {
	table := "| rule | reason |\n|---|---|\n"
	for _, r := range append(order.Rules(), restore.Rule, takeover.Rule) {
		table += fmt.Sprintf("| `%s` | %s |\n", r.Name, r.Reason)
	}
	plantest.Documented(t, plantest.Path("docs/guides/changing.md"), "plan/internal/order/rules.go", table)
}
