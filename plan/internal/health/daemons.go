package health

import (
	_ "embed"
	"fmt"
	"net/url"
	"slices"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/component"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
)

// HungDaemonsQuery is the name of the query that probes a node's kubelet, kube-proxy and etcd proxy.
const HungDaemonsQuery = "hung-daemons"

//go:embed hung_daemons.sh
var hungDaemonsScript string

func hungDaemonsQuery(inv *inventory.Inventory) fact.Query {
	args := []string{layout.KubeletUnit, "127.0.0.1/10248", layout.EtcdProxyUnit, fmt.Sprintf("%s/%d", layout.ProxyStateAddress, layout.EtcdProxyPort)}
	if u, err := url.Parse(component.ProxyHealthz(inv)); err == nil && u.Port() != "" {
		args = append(args, layout.KubeProxyUnit, u.Hostname()+"/"+u.Port())
	}
	return fact.Query{Kind: fact.KindCondition, Name: HungDaemonsQuery, Script: hungDaemonsScript, Args: args}
}

// daemons restarts each kubelet, kube-proxy and etcd proxy that runs, but does not work. It also
// restarts each etcd proxy that has loaded an edited file.
func (j *judge) daemons() {
	for _, host := range j.Plan.HostNames {
		facts := j.Observed.Facts(host)
		hung, _ := facts.Condition(HungDaemonsQuery)
		for _, unit := range slices.Sorted(slices.Values(hung)) {
			j.restartIfSettled("daemon-hangs", host, unit, "does not answer its health check")
		}
		j.restartEditedProxy(host)
		view, _ := facts.PodView(component.CheckPods)
		if (view.API == fact.Silent || view.API == fact.Refuses) && lacksServiceRules(j.Plan.Inventory, view) && j.hasReconnected(host) {
			j.restartIfSettled("service-rules-missing", host, layout.KubeProxyUnit, "has lost its rules for Services")
		}
	}
}

// restartIfSettled reports the defect of a unit that has had time to start, and plans its restart.
func (j *judge) restartIfSettled(code, host, name, defect string) {
	if unit, _ := j.Observed.Facts(host).Unit(name); unit.Running() && unit.Age >= fact.Settling {
		j.restartUnit(code, host, name, name+" runs, but "+defect, defect)
	}
}

// restartUnit reports a finding that a restart repairs, and plans that restart if it is allowed.
func (j *judge) restartUnit(code, host, name, summary, defect string) {
	if item := j.restart(model.NewStepID(host, layout.UnitID(name)), "restart: it "+defect); item != nil {
		j.reportRepair(code, host, summary, item, fmt.Sprintf("restarts %s. To find the cause first: `journalctl -u %[1]s` on the node", name))
	} else {
		j.report(code, host, summary, fmt.Sprintf("read `journalctl -u %s` on the node, and run `systemctl restart %[1]s`", name))
	}
}
