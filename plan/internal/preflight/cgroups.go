package preflight

import (
	"fmt"
	"strconv"

	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
)

// checkCgroups reports a problem if a node uses cgroup v1 and the kubelet would therefore refuse to
// start. The kubelet setting failCgroupV1 is true by default since Kubernetes 1.35. The flag
// --fail-cgroupv1 overrides that setting.
func checkCgroups(inv *inventory.Inventory, host inventory.Host, o model.Observation) []model.Problem {
	if !host.IsNode() || !o.Facts.Host.CgroupV1 {
		return nil
	}
	minor := inventory.MinorOf(inv.Cluster.Version)
	refuses, allow := inventory.CompareVersions(minor, "1.35") >= 0, "failCgroupV1 = false in kubelet.settings"
	if set, ok := host.Kubelet.Settings["failCgroupV1"].(bool); ok {
		refuses = set
	}
	if set, err := strconv.ParseBool(host.Kubelet.Args["fail-cgroupv1"]); err == nil {
		refuses, allow = set, `"fail-cgroupv1" = "false" in kubelet.args`
	}
	if !refuses {
		return nil
	}
	return []model.Problem{{Code: "cgroup-v1", Host: host.Name, Summary: fmt.Sprintf("uses cgroup v1, on which kubelet %s would refuse to start", minor),
		Hint: "boot the host with the kernel parameter systemd.unified_cgroup_hierarchy=1; or, to keep the deprecated cgroup v1, set " + allow}}
}
