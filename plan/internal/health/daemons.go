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
	"github.com/kinstall/kinstall/plan/resource"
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

// OldProxiesQuery prints a line for each process of the etcd proxy that is from before a reload. Such a
// process runs until its connections end.
var OldProxiesQuery = fact.Query{Kind: fact.KindCondition, Name: "old-etcd-proxies",
	Script: `read -r pid </run/kinstall-etcd-proxy/haproxy.pid && pgrep -P "$pid" -x haproxy | sed 1d`}

// UnreadyProxyQuery prints a line if the etcd proxy answers, but no member passes its health check.
var UnreadyProxyQuery = fact.Query{Kind: fact.KindCondition, Name: "unready-etcd-proxy", Args: []string{layout.EtcdProxySocket},
	Script: `echo 'show stat' | timeout 2 socat -t 2 - "UNIX-CONNECT:$1" 2>/dev/null |
	awk '/^kinstall-check-/ { checks++ } /^kinstall-check-.*L7OK,/ { ready++ } END { if (checks && !ready) print "unready" }'`}

// LoadedProxyQuery prints a line if the etcd proxy has loaded the configuration that is on disk. Each
// start and reload rewrites the file with the certificate and its key.
var LoadedProxyQuery = fact.Query{Kind: fact.KindCondition, Name: "loaded-etcd-proxy", Args: []string{layout.EtcdProxyPair, layout.EtcdProxyConfig},
	Script: `if [ -e "$1" ] && [ -z "$(find "$2" -newer "$1" 2>&1)" ]; then echo loaded; fi`}

// daemons restarts each kubelet, kube-proxy and etcd proxy that runs, but does not work.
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

// restartEditedProxy restarts an etcd proxy that was reloaded with an edited configuration. Restoring
// the file would not be enough, and a reload would leave the API server's connections behind.
func (j *judge) restartEditedProxy(host string) {
	loaded, _ := j.Observed.Facts(host).Condition(LoadedProxyQuery.Name)
	config := j.item(model.NewStepID(host, resource.File{Path: layout.EtcdProxyConfig}.ID()))
	if len(loaded) > 0 && config != nil && config.Change.Action == resource.Update && config.Change.Text != nil {
		j.restart(model.NewStepID(host, layout.UnitID(layout.EtcdProxyUnit)),
			"restart: has loaded a manually changed "+layout.EtcdProxyConfig+"; this fails the API server's writes in progress")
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
