package plan_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/internal/plantest"
	"github.com/kinstall/kinstall/plan/render"
)

func TestOfflineWithoutChange(t *testing.T) {
	if os.Getenv("KINSTALL_TESTS") == "" {
		t.Skip("part of make test-lab")
	}
	inventories := plantest.Variants(t)
	for _, name := range plantest.Cases(t) {
		inventories[name] = plantest.Load(t, name)
	}
	for name, inv := range inventories {
		d := plantest.SimulateChange(t, inv, inv)
		if changes := plantest.Changes(d); len(changes)+len(d.Problems)+len(d.Health) > 0 {
			t.Errorf("%s: %v %v %v", name, changes, d.Problems, d.Health)
		}
	}
}

// choices are the settings of offlineInventory, each with its values.
var choices = map[string][]string{
	"VERSION": {"1.36.3", "1.36.4", "1.37.3"}, "PODS": {"110", "150"}, "API": {"1", "2"}, "SCHEDULER": {"1", "2"}, "ETCD": {"info", "warn"},
	"WATCHES": {"1000", "2000"}, "UPSTREAM": {"10.0.0.53", "10.0.0.54"}, "BALANCER": {"nginx", "haproxy"}, "PROXY": {"iptables", "nftables"},
	"WORKERS": {"3", "4", "2"}, "MASTERS": {"3", "5"}, "ZONE": {"a", "b"}, "ALIAS": {"a.example.com", "b.example.com"}, "SERVICES": {"10.96.0.0/16", "10.97.0.0/16"},
	"ENCRYPTION": {"", `encryption { key = "2026-11" }`},
}

func offlineInventory(chosen map[string]int) string {
	text := `
cluster "prod" {
  version      = "VERSION"
  service_cidr = "SERVICES"
  cert_sans    = ["ALIAS"]
}
network "routes" {}
load_balancer "BALANCER" {
  hosts = ["cp-0", "cp-1"]
  vip   = "10.0.1.100"
}
kubelet { settings = { maxPods = PODS } }
api_server { args = { v = "API" } }
scheduler { args = { v = "SCHEDULER" } }
etcd { args = { log-level = "ETCD" } }
kube_proxy { mode = "PROXY" }
preparation { sysctls = { "fs.inotify.max_user_watches" = WATCHES } }
dns { upstreams = ["UPSTREAM"] }
ENCRYPTION
host "cp" {
  count   = MASTERS
  address = "10.0.1.${count.index + 1}"
  roles   = ["etcd", "control-plane"]
}
host "worker" {
  count   = WORKERS
  address = "10.0.2.${count.index + 1}"
  roles   = ["worker"]
  labels  = { zone = "ZONE" }
}
`
	for name, values := range choices {
		text = strings.ReplaceAll(text, name, values[chosen[name]])
	}
	return text
}

// TestOfflineMatchesSimulation compares the derived state with that of simulated hosts on which an
// installation has run: for each setting alone, and for seeded combinations.
func TestOfflineMatchesSimulation(t *testing.T) {
	if os.Getenv("KINSTALL_TESTS") == "" {
		t.Skip("part of make test-lab")
	}
	outline := func(d *plan.Delta) (lines []string) {
		doc := render.NewDocument(d)
		for _, c := range doc.Changes {
			if c.Host != plan.Operator && c.Kind != "pki-copy" && c.Kind != "swap" { // the simulation has no copy of pki/, and its new hosts swap
				lines = append(lines, fmt.Sprint(c.Host, " ", c.ID, " ", c.Action))
			}
		}
		for _, r := range doc.Risks {
			if r.Destructive || r.Kind == "restarts" {
				lines = append(lines, fmt.Sprint(r.Text, r.Hosts))
			}
		}
		for _, p := range doc.Problems {
			lines = append(lines, p.Code)
		}
		return slices.Sorted(slices.Values(lines))
	}
	names, random, ca := slices.Sorted(maps.Keys(choices)), rand.New(rand.NewPCG(74, 0)), plantest.ModelCA()
	vary := func(from map[string]int, n int) map[string]int {
		chosen := maps.Clone(from)
		for range n {
			name := names[random.IntN(len(names))]
			chosen[name] = random.IntN(len(choices[name]))
		}
		return chosen
	}
	for round := range 3 {
		base := vary(map[string]int{}, round*10)
		installed, w := plantest.Parse(t, offlineInventory(base)), plantest.NewWorld(t, ca)
		before := plantest.CompileWith(t, installed, ca)
		run := plantest.NewSimRun(nil, w, before.Diff(w.Observe(before)))
		run.Sorted = true
		if run.Execute(); len(run.Failed) > 0 {
			t.Fatal(run.Failed)
		}
		w.Observe(before) // the nodes register
		for _, name := range names {
			chosen := vary(base, round)
			chosen[name] = (base[name] + 1) % len(choices[name])
			edited := plantest.Parse(t, offlineInventory(chosen))
			after := plantest.CompileWith(t, edited, ca)
			want := outline(after.Diff(w.Observe(after)))
			if diff := cmp.Diff(want, outline(plantest.SimulateChange(t, installed, edited))); diff != "" || len(want) == 0 {
				t.Errorf("from %v to %v (-simulated +offline):\n%s", base, chosen, diff)
			}
		}
	}
}

func TestPlanLengthIsIndependentOfHosts(t *testing.T) {
	if os.Getenv("KINSTALL_TESTS") == "" {
		t.Skip("part of make test-lab")
	}
	for _, name := range []string{"PODS", "ZONE", "VERSION", "PROXY"} {
		for _, format := range []string{"text", "markdown"} {
			printed := func(workers string) string {
				with := strings.NewReplacer("count   = 3\n  address = \"10.0.2", "count = "+workers+"\naddress = \"10.0.2")
				d := plantest.SimulateChange(t, plantest.Parse(t, with.Replace(offlineInventory(nil))), plantest.Parse(t, with.Replace(offlineInventory(map[string]int{name: 1}))))
				var out strings.Builder
				if f, _ := render.Lookup(format); f.Write(&out, render.NewDocument(d), render.Options{}) != nil {
					t.Fatal("not printed")
				}
				return out.String()
			}
			if few, many := printed("10"), printed("30"); few == many || strings.Count(many, "\n") > strings.Count(few, "\n") {
				t.Errorf("%s: %s", name, cmp.Diff(few, many))
			}
		}
	}
}
