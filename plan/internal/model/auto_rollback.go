package model

import (
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/resource"
)

// RevertsItself reports whether a change needs an automatic rollback, because it may break
// kinstall's connection to the host. This applies to changing or removing routes, firewall rules,
// kernel parameters, the hostname, and the pod network's daemons and interfaces. The host rolls
// such a change back unless kinstall reaches the host again over a new connection.
//
// Workloads that Kubernetes runs on a host, such as flannel's DaemonSet, are not included. They get
// a health check instead.
func (i Item) RevertsItself() bool {
	if i.Step.Host == Operator || i.Step.Host == Cluster || !i.Change.Changes() || i.Change.Action == resource.Verify {
		return false
	}
	r := i.Step.Resource
	id := r.ID()
	if id.Kind() == resource.KindUnit {
		if unit, ok := r.(resource.Unit); ok && unit.Docker != nil {
			// Docker configures docker0 when it starts, but not on a reload.
			return unit.Docker.Bridge != "" && i.Change.Action != resource.Reload
		}
		return id.Name() == layout.NetworkUnit && !i.Step.Repeats || CarriesPods(id)
	}
	return Describe(id).CutsOff
}
