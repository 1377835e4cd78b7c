package rollback

import (
	"strings"
	"testing"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/resource"
)

// A load balancer keeps its connections during a rollback. An etcd proxy must not keep them.
func TestRollbackOfReload(t *testing.T) {
	for check, reloads := range map[resource.CheckKind]bool{resource.CheckProcess: true, resource.CheckEtcdProxy: false} {
		step := plan.Step{Resource: resource.Unit{Name: "a.service"}, Rollout: &plan.Rollout{After: []resource.Check{{Kind: check}}}}
		_, script := RestartScripts(plan.Item{Step: &step, Change: &resource.Change{Action: resource.Reload}})
		if strings.Contains(script, "reload-or-restart") != reloads {
			t.Errorf("with the check %s, want a reload: %t; got:\n%s", check, reloads, script)
		}
	}
}
