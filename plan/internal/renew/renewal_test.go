package renew_test

import (
	"crypto/x509"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/plantest"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// changesOnHosts lists the steps that a delta changes, except those of the API and the workstation.
func changesOnHosts(d *plan.Delta) (ids []string) {
	for _, item := range d.Items {
		if item.Change.Changes() && item.Step.Host != plan.Cluster && item.Step.Host != plan.Operator {
			ids = append(ids, string(item.Step.ID()))
		}
	}
	return slices.Sorted(slices.Values(ids))
}

func TestRenewedCertificatesAreNoDrift(t *testing.T) {
	a := plantest.NewCA(t)
	p := plantest.LabWith(t, a)
	observed := plantest.Becomes(t, a, p, p)
	before := changesOnHosts(p.Diff(observed))
	for _, s := range p.Steps {
		facts := observed.Hosts[s.Host].Facts
		switch r := s.Resource.(type) {
		case resource.Certificate:
			a.Resign(t, facts, r.Path, func(c *x509.Certificate) { c.NotAfter = c.NotAfter.Add(time.Hour) })
		case resource.Unit: // the host has rebooted since the apply, but before the renewal
			facts.Host.State.Resources[string(r.ID())].Started = "first"
			facts.Put(fact.Key{Kind: fact.KindUnit, Name: r.Name}, fact.Unit{LoadState: "loaded", ActiveState: "active", UnitFileState: "enabled", Started: "second", StartedTime: plantest.BenchTime.Add(-time.Hour)})
		}
	}
	if diff := cmp.Diff(before, changesOnHosts(p.Diff(observed))); diff != "" {
		t.Errorf("changes (-before +after the renewal):\n%s", diff)
	}

	other := plantest.NewCA(t).Key.Public()
	a.Resign(t, observed.Hosts["huashan"].Facts, layout.KubeProxyCert, func(c *x509.Certificate) { c.PublicKey = other })
	if got := changesOnHosts(p.Diff(observed)); !slices.Contains(got, "huashan/cert:"+layout.KubeProxyCert) {
		t.Errorf("a certificate for another key is not replaced: %v", got)
	}
}

func TestRenewalKeepsCAKeysOffWorkers(t *testing.T) {
	keys := func(edit func(*inventory.Inventory)) (got []string) {
		for _, s := range plantest.LabWith(t, plantest.NewCA(t), edit).Steps {
			if f, ok := s.Resource.(resource.AuthorityFile); ok && f.Secret() && f.Authority != layout.AuthorityServiceAccount && slices.Contains([]string{"shaolin", "huashan"}, s.Host) {
				got = append(got, s.Host+" "+f.Authority)
			}
		}
		return slices.Sorted(slices.Values(got))
	}
	for want, edit := range map[string]func(*inventory.Inventory){
		"shaolin etcd, shaolin front-proxy, shaolin kubernetes": func(*inventory.Inventory) {},
		"shaolin kubernetes": func(inv *inventory.Inventory) { inv.Cluster.CertAutoRenew = false },
	} {
		if got := strings.Join(keys(edit), ", "); got != want {
			t.Errorf("the CA keys are %q, want %q", got, want)
		}
	}
}

func TestRenewalsOnly(t *testing.T) {
	a := plantest.NewCA(t)
	installed := plantest.LabWith(t, a)
	due := map[string][]string{"huashan": {layout.KubeProxyCert}, "wudang": {layout.SchedulerCert, layout.EtcdPeerCert}}
	renewals := []string{
		"huashan/cert:" + layout.KubeProxyCert, "huashan/unit:kube-proxy.service",
		"wudang/cert:" + layout.EtcdPeerCert, "wudang/cert:" + layout.SchedulerCert,
		"wudang/staticpod:" + layout.ManifestPath(layout.SchedulerPod), "wudang/unit:etcd.service",
	}
	for _, c := range []struct {
		name     string
		edit     func(*inventory.Inventory)
		conflict string
	}{
		{"nothing else is pending", func(*inventory.Inventory) {}, ""},
		{"other changes are left out", func(inv *inventory.Inventory) {
			inv.APIServer.Args, inv.Backup.Enabled = map[string]string{"v": "3"}, false
			plantest.WorkerZone("north")(inv)
		}, ""},
		{"a flag of a static pod", plantest.SchedulerLevel("3"), "wudang/staticpod:" + layout.ManifestPath(layout.SchedulerPod)},
		{"a flag of a unit", func(inv *inventory.Inventory) { inv.Etcd.Args = map[string]string{"snapshot-count": "5"} }, "wudang/unit:etcd.service"},
	} {
		t.Run(c.name, func(t *testing.T) {
			p := plantest.LabWith(t, a, c.edit).RenewalsOnly()
			observed := plantest.Becomes(t, a, installed, p)
			for _, s := range installed.Steps {
				if pod, ok := s.Resource.(resource.StaticPod); ok {
					facts := observed.Hosts[s.Host].Facts
					manifest, _ := pod.Render(facts)
					facts.Put(fact.Key{Kind: fact.KindFile, Name: pod.Path}, fact.File{Exists: true, Type: "file", Mode: 0o600, Owner: "root", Group: "root", SHA256: resource.SHA256([]byte(manifest))})
				}
			}
			if got := p.Diff(observed).Summary().Changes(); got != 0 {
				t.Errorf("%d changes while nothing is due", got)
			}
			for host, paths := range due {
				for _, path := range paths {
					a.Resign(t, observed.Hosts[host].Facts, path, func(c *x509.Certificate) { c.NotAfter = plantest.BenchTime.Add(time.Hour) })
				}
			}
			d := p.Diff(observed)
			var got, conflicts []string
			for _, id := range plantest.Ordered(t, d) {
				got = append(got, string(id))
			}
			for _, problem := range d.Problems {
				conflicts = append(conflicts, string(problem.Step))
			}
			if diff := cmp.Diff(renewals, slices.Sorted(slices.Values(got))); diff != "" || strings.Join(conflicts, ", ") != c.conflict {
				t.Errorf("conflicts %q, want %q; changes (-want +got):\n%s", conflicts, c.conflict, diff)
			}
		})
	}
}

// An ordinary apply would not finish the renewal, so the hint must not suggest one.
func TestPostponedRenewNow(t *testing.T) {
	p := plantest.CompileWith(t, plantest.Load(t, "lab"), plantest.ModelCA())
	w := plantest.NewWorld(t, plantest.ModelCA())
	w.Install(p)
	w.PowerCut("emei")
	p = p.RenewNow().SkipUnreachable()
	var text string
	for _, f := range p.Diff(w.Observe(p)).Health {
		text += f.Summary + "; " + f.Hint + "\n"
	}
	plantest.ContainsInOrder(t, text, "can't be renewed without emei;", "with -renew-now again")
}

func TestRenewNow(t *testing.T) {
	a := plantest.NewCA(t)
	p := plantest.LabWith(t, a)
	d := p.RenewNow().Diff(plantest.Becomes(t, a, p, p))
	plantest.ContainsInOrder(t, plantest.ProblemsText(d.Problems))
	changed := changesOnHosts(d)
	for _, s := range p.Steps {
		reads := slices.ContainsFunc(resource.InputsOf(s.Resource), func(i resource.Input) bool { return i.ID().Kind() == resource.KindCertificate })
		if want := reads || s.ID().Kind() == resource.KindCertificate; slices.Contains(changed, string(s.ID())) != want {
			t.Errorf("%s changes: %t", s.ID(), !want)
		}
	}
}
