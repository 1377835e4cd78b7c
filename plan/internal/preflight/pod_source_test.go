package preflight_test

import (
	"slices"
	"testing"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/plantest"
)

func TestEachNewHostGetsASourceTest(t *testing.T) {
	inv := plantest.Load(t, "lab")
	p := plantest.Compile(t, inv)
	for _, added := range [][]string{nil, {"huashan"}, {"emei", "huashan"}} {
		observed := plan.Observed{Hosts: map[string]plan.Observation{}}
		for _, host := range inv.Hosts {
			facts := fact.Host{Holders: map[string]string{host.Address.String(): "eth0"}}
			if !slices.Contains(added, host.Name) {
				facts.State.Resources = map[string]*fact.Record{"unit:kubelet.service": {}}
			}
			observed.Hosts[host.Name] = plan.Observation{Facts: fact.NewSet(facts)}
		}
		var senders []string
		for _, test := range p.SourceTests(observed) {
			if test.To != "" && test.To != test.From {
				senders = append(senders, test.From)
			}
		}
		if slices.Sort(senders); !slices.Equal(senders, added) {
			t.Errorf("the new hosts are %v, but %v send", added, senders)
		}
	}
}
