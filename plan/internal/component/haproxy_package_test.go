package component_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/plantest"
)

func TestOldHAProxyIsRefused(t *testing.T) {
	for _, c := range []struct {
		os, version, installed string
		direct, refused        bool
	}{
		{os: "debian", version: "11", refused: true},
		{os: "ubuntu", version: "20.04", refused: true},
		{os: "debian", version: "11", installed: "2.2.9-2+deb11u6", refused: true},
		{os: "debian", version: "11", installed: "2.6.12-1~bpo11+1"},
		{os: "debian", version: "11", direct: true},
		{os: "ubuntu", version: "22.04"},
	} {
		inv := plantest.Load(t, "lab")
		inv.Etcd.Direct = c.direct
		p := plantest.CompileWith(t, inv, plantest.ModelCA())
		observed := plantest.NewWorld(t, plantest.ModelCA()).Observe(p)
		o := observed.Hosts["wudang"]
		o.Facts.Host.OS, o.Facts.Host.OSVersion = c.os, c.version
		o.Facts.Put(fact.Key{Kind: fact.KindPackage, Name: "haproxy"}, fact.Package{Installed: c.installed != "", Version: c.installed})
		observed.Hosts["wudang"] = o
		problems := p.Diff(observed).Problems
		if c.refused != slices.ContainsFunc(problems, func(p plan.Problem) bool {
			return p.Code == "old-haproxy" && strings.Contains(p.Hint, "etcd { direct = true }")
		}) {
			t.Errorf("%+v: %v", c, problems)
		}
	}
}
