package health

import (
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/resource"
)

// OldProxiesQuery prints a line for each process of the etcd proxy that is from before a reload. Such a
// process runs until its connections end.
var OldProxiesQuery = fact.Query{Kind: fact.KindCondition, Name: "old-etcd-proxies",
	Script: `read -r pid </run/kinstall-etcd-proxy/haproxy.pid && pgrep -P "$pid" -x haproxy | sed 1d`}

// UnreadyProxyQuery prints a line if the etcd proxy answers, but no member passes its health check.
var UnreadyProxyQuery = fact.Query{Kind: fact.KindCondition, Name: "unready-etcd-proxy", Args: []string{layout.EtcdProxySocket},
	Script: `echo 'show stat' | timeout 2 socat -t 2 - "UNIX-CONNECT:$1" 2>/dev/null |
	awk '/^kinstall-check-/ { checks++ } /^kinstall-check-.*L7OK,/ { ready++ } END { if (checks && !ready) print "unready" }'`}

// LoadedProxyQuery prints a line if the etcd proxy has loaded the configuration that is on disk. Each
// start and reload rewrites layout.EtcdProxyPair, so that file is then the newer one. The reload of an
// invalid configuration rewrites it too, but loads nothing.
var LoadedProxyQuery = fact.Query{Kind: fact.KindCondition, Name: "loaded-etcd-proxy", Args: []string{layout.EtcdProxyPair, layout.EtcdProxyConfig},
	Script: `if [ -e "$1" ] && [ -z "$(find "$2" -newer "$1" 2>&1)" ] && /usr/sbin/haproxy -c -q -f "$2" >/dev/null 2>&1; then echo loaded; fi`}

// restartEditedProxy restarts an etcd proxy that was reloaded with an edited configuration. Restoring
// the file would not be enough, and a reload would leave the API server's connections behind.
func (j *judge) restartEditedProxy(host string) {
	loaded, _ := j.Observed.Facts(host).Condition(LoadedProxyQuery.Name)
	config := j.item(model.NewStepID(host, resource.File{Path: layout.EtcdProxyConfig}.ID()))
	if len(loaded) > 0 && config != nil && config.Change.Action == resource.Update && config.Change.Text != nil {
		j.restart(model.NewStepID(host, layout.UnitID(layout.EtcdProxyUnit)),
			"restart: has loaded a manually changed "+layout.EtcdProxyConfig+model.EtcdProxyRestartEffect)
	}
}
