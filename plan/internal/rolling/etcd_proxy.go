package rolling

import (
	"strings"

	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/resource"
)

// restartEtcdProxies turns the reload of an etcd proxy into a restart, if the reload would leave
// HAProxy's old process running. That process ends with its last connection. Its connections stay
// open if the API server does not restart. While the API is down, they may also lead to addresses
// that no longer answer.
func (u updates) restartEtcdProxies() {
	serverRestarts := map[string]bool{}
	for item, pod := range model.ChangesOf[resource.StaticPod](u.Items) {
		if pod.Name == layout.APIServerPod {
			serverRestarts[item.Step.Host] = item.Change.Restarts(pod.ID())
		}
	}
	for item, unit := range model.ChangesOf[resource.Unit](u.Items) {
		if unit.Name != layout.EtcdProxyUnit || item.Change.Action != resource.Reload || serverRestarts[item.Step.Host] && !u.restartsTogether(item) {
			continue
		}
		item.Change.Action = resource.Restart
		effect := model.EtcdProxyRestartEffect
		if u.restartsTogether(item) {
			effect = "" // the API is down anyway
		}
		for i, reason := range item.Change.Reasons {
			if cause, ok := strings.CutPrefix(reason.Text, "reload: "); ok {
				item.Change.Reasons[i].Text = "restart: " + cause + effect
			}
		}
	}
}
