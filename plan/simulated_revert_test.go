package plan_test

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/plantest"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/provision/pki"
)

// installedTeam runs a test on a simulated cluster with a real pki directory.
func installedTeam(t *testing.T, masters int, firstKey string, test func(*team, *workstation)) {
	plantest.Seeded(t)
	plantest.UnlessSaid(t, "rapid.checks", "1")
	plantest.UnlessSaid(t, "rapid.shrinktime", "0s")
	rapid.Check(t, func(rt *rapid.T) {
		m := &team{t: rt, tb: t, w: plantest.NewWorld(t, plantest.CA{}), masters: masters, retired: map[string]bool{}, outcomes: map[string]int{}}
		m.inventories, m.plans, m.firstKey = map[string]*inventory.Inventory{}, map[string]*plan.Plan{}, firstKey
		m.w.Clock, m.w.Intercept = time.Now(), m.carryOut
		d := &workstation{pki: filepath.Join(t.TempDir(), "pki"), key: "one"}
		m.mustRun(d, "")
		test(m, d)
	})
}

// mustRun applies the inventory, with the next stage of a CA's rotation unless the name is "".
func (m *team) mustRun(d *workstation, ca string) {
	if m.rotating = ca != ""; !m.run("apply", d, m.compile(d, ca), false) {
		m.t.Fatal("the apply was refused")
	}
}

// TestRevertedHosts reverts hosts to a snapshot from before a change. The plan must name exactly
// those hosts, and one apply must bring them forward without using a retired key.
func TestRevertedHosts(t *testing.T) {
	if os.Getenv("KINSTALL_TESTS") == "" {
		t.Skip("part of make test-lab")
	}
	firstKey := t.TempDir()
	for _, c := range []struct {
		masters int
		hosts   string
	}{{1, "worker-0"}, {1, "master-0"}, {3, "master-1"}, {3, "master-0 master-1 master-2 worker-0"}} {
		for _, change := range append(plan.AuthorityNames(), "key", "upgrade") {
			t.Run(c.hosts+" across "+change, func(t *testing.T) {
				installedTeam(t, c.masters, firstKey, func(m *team, d *workstation) { m.revertAcross(d, strings.Fields(c.hosts), change) })
			})
		}
	}
}

func (m *team) revertAcross(d *workstation, hosts []string, change string) {
	revert, taken, stored := m.w.Snapshot(hosts...), m.w.Clock, m.stored
	m.w.Clock = taken.Add(time.Minute)
	switch change {
	case "key":
		d.key = "two"
	case "upgrade":
		d.version++
	default:
		for range 3 {
			m.mustRun(d, change)
		}
	}
	applied := m.diff(m.compile(d, "")).Applied()
	m.mustRun(d, "")
	if revert(); hosts[0] == "master-0" {
		m.stored = stored
	}
	p := m.compile(d, "")
	observed := m.w.Observe(p)
	for _, host := range hosts {
		o := observed.Hosts[host]
		o.Facts.Put(fact.Key{Kind: fact.KindFile, Name: fact.StatePath}, fact.File{Exists: true, MTime: taken})
		o.Applied = applied[host]
		observed.Hosts[host] = o
	}
	if problem := p.CheckRecovery(observed); (problem != nil) != (hosts[0] == "master-0") {
		m.t.Fatalf("recover must refuse only the copy of a reverted control plane, got %v", problem)
	}
	var named []string
	for _, f := range p.Diff(observed).Health {
		if f.Code == "etcd-reverted" && m.masters == 3 && !strings.Contains(f.Hint, "-from master-0,master-1,master-2") {
			m.t.Fatalf("the restore may take the data of a member that lags: %s", f.Hint)
		}
		if f.Code == "host-reverted" {
			named = append(named, f.Host)
			if mayCrash := m.masters > 1 && f.Host != "worker-0"; strings.Contains(f.Hint, "unless its etcd member crashes") != mayCrash {
				m.t.Fatalf("only a member with peers may need more than an apply, but the hint for %s is: %s", f.Host, f.Hint)
			}
		}
	}
	if change != plan.AuthorityKubernetes && change != "upgrade" { // nothing changes on a worker
		hosts = slices.DeleteFunc(hosts, func(host string) bool { return host == "worker-0" })
	}
	if !slices.Equal(named, hosts) {
		m.t.Fatalf("the plan names %v, want %v", named, hosts)
	}
	m.mustRun(d, "")
	if after := m.diff(m.compile(d, "")); len(plantest.Changes(after))+len(after.Health) > 0 {
		m.t.Fatalf("left: %v %v", plantest.Changes(after), after.Health)
	}
}

func TestRecoveryNeverGoesBackwards(t *testing.T) {
	installedTeam(t, 1, t.TempDir(), func(m *team, current *workstation) {
		old, lost := &workstation{pki: filepath.Join(t.TempDir(), "pki"), key: "one"}, &workstation{pki: filepath.Join(t.TempDir(), "pki")}
		m.copyPKI(current, old)
		revert := m.w.Snapshot("master-0")
		var stages []*workstation
		for i := range 3 {
			m.mustRun(current, plan.AuthorityKubernetes)
			stages = append(stages, &workstation{pki: filepath.Join(t.TempDir(), "pki"), key: "one"})
			m.copyPKI(current, stages[i])
		}
		expect := func(d *workstation, workerAnswers bool, want string) {
			p := m.compile(d, "")
			observed, got := m.w.Observe(p), ""
			if !workerAnswers {
				observed.Hosts["worker-0"] = plan.Observation{Err: errors.New("no route to host")}
			}
			if problem := p.CheckRecovery(observed); problem != nil {
				got = problem.Code
			}
			if got != want {
				m.t.Fatalf("got the problem %q, want %q", got, want)
			}
		}
		for _, d := range append(stages, old) {
			expect(d, true, "")
		}
		revert()
		expect(current, false, "pki-newer")
		expect(old, true, "host-unknown-ca")
		expect(lost, true, "host-unknown-ca")
		expect(lost, false, "pki-unconfirmed")
		m.must(os.Remove(filepath.Join(current.pki, "kubernetes.replaced"))) // earlier versions don't write it
		expect(current, true, "pki-newer")
		expect(current, false, "pki-unrelated")
	})
}

// No worker has the signing key of service accounts, so only pki/ knows about its rotation.
func TestRecoveryOfDamagedKey(t *testing.T) {
	installedTeam(t, 1, t.TempDir(), func(m *team, d *workstation) {
		revert := m.w.Snapshot("master-0")
		for range 3 {
			m.mustRun(d, plan.AuthorityServiceAccount)
		}
		revert()
		p := m.compile(d, "")
		m.must(os.Remove(filepath.Join(d.pki, "service-account.key")))
		damaged, err := pki.OpenDamaged(d.pki, pki.Options{})
		m.must(err)
		if problem := plan.PKIPlan(p.Inventory, damaged).CheckRecovery(m.w.Observe(p)); problem == nil || problem.Code != "pki-newer" {
			m.t.Fatalf("got %v", problem)
		}
	})
}

// A worker can't confirm the etcd CA, so the other control-plane nodes must.
func TestRecoveryNeedsAMajority(t *testing.T) {
	installedTeam(t, 3, t.TempDir(), func(m *team, d *workstation) {
		p := m.compile(&workstation{pki: filepath.Join(t.TempDir(), "pki")}, "")
		observed := m.w.Observe(p)
		observed.Hosts["master-1"] = plan.Observation{Err: errors.New("no route to host")}
		if problem := p.CheckRecovery(observed); problem != nil {
			m.t.Fatalf("two of three answer: %v", problem)
		}
		observed.Hosts["master-2"] = observed.Hosts["master-1"]
		if problem := p.CheckRecovery(observed); problem == nil || problem.Code != "pki-unconfirmed" {
			m.t.Fatalf("one of three answers: %v", problem)
		}
		if problem := m.compile(d, "").CheckRecovery(observed); problem == nil {
			m.t.Fatalf("one of three nodes may overwrite the lock file")
		}
	})
}
