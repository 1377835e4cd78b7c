package health

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// leaderElection is how long the controller manager or the scheduler may need after a start to
// elect a leader. A new process waits up to 20 seconds before it takes over the Lease of the
// previous leader.
const leaderElection = 50 * time.Second

// defaultRBAC reports missing or incomplete default roles and bindings, and plans the restart of
// one API server to repair them. An API server restores these objects when it starts. kinstall
// can't write them itself, because only the API server knows the default rules of its version.
func (j *judge) defaultRBAC() {
	var defects []string
	for _, d := range j.found.RBAC {
		switch {
		case d.Pinned:
			j.report("rbac-defaults", model.Cluster, fmt.Sprintf("the control plane lacks a permission: %s may not %s, and an API server would not restore that", d.Name, d.Denied),
				fmt.Sprintf("check your authorizers, or allow the API server to restore the role and then apply: `kubectl annotate --overwrite clusterrole,clusterrolebinding %s rbac.authorization.kubernetes.io/autoupdate=true`", d.Name))
		case d.Denied != "":
			defects = append(defects, fmt.Sprintf("ClusterRole or ClusterRoleBinding %s no longer grants %q", d.Name, d.Denied))
		default:
			defects = append(defects, fmt.Sprintf("%s %s is missing", d.Kind, d.Name))
		}
	}
	if len(defects) == 0 {
		return
	}
	const shown = 3
	if more := len(defects) - shown; more > 1 {
		defects = append(defects[:shown], fmt.Sprintf("%d more", more))
	}
	summary := "the default RBAC that Kubernetes components depend on is incomplete: " + model.Enumerate(defects)
	const action = "restarts an API server, which restores the default roles and bindings"
	servers := j.staticPods(layout.APIServerPod)
	if i := slices.IndexFunc(servers, func(item *model.Item) bool { return item.Change.Changes() && item.Change.Action != resource.Verify }); i >= 0 {
		j.reportRepair("rbac-defaults", model.Cluster, summary, servers[i], action)
		return
	}
	for _, server := range servers {
		if j.restartPod(server, layout.APIServerPod, "restart: it restores the default RBAC roles and bindings when it starts") {
			j.reportRepair("rbac-defaults", model.Cluster, summary, server, action)
			return
		}
	}
	j.report("rbac-defaults", model.Cluster, summary, "restart an API server, which restores the default roles and bindings: `pkill kube-apiserver` on a control-plane node")
}

// controllers reports a controller manager or scheduler that is running but does not do
// its work.
func (j *judge) controllers() {
	if len(j.found.RBAC) > 0 {
		return // missing RBAC rules are the likely cause, and are already reported
	}
	inv := j.Plan.Inventory
	args := map[string]map[string]string{layout.ControllerPod: inv.ControllerManager.Args, layout.SchedulerPod: inv.Scheduler.Args}
	reported := map[string]bool{}
	for _, c := range j.found.Controllers {
		uptime, runs := j.uptime(c.Component)
		if !runs || uptime < leaderElection || reported[c.Component] || c.Lease && !UsesDefaultLease(args[c.Component]) {
			continue // if the component is not running, its own step reports that
		}
		reported[c.Component] = true
		summary := fmt.Sprintf("%s runs but does not act: %s", c.Component, c.Evidence)
		logs := fmt.Sprintf("`kubectl -n kube-system logs -l component=%s --tail 50`", c.Component)
		if item := j.lastLeader(c); c.Lease && item != nil && j.restartPod(item, c.Component, "restart: it does not renew its Lease") {
			j.reportRepair("controller-stalled", model.Cluster, summary, item, "restarts it on "+item.Step.Host+". To find the cause first: "+logs)
			continue
		}
		j.report("controller-stalled", model.Cluster, summary, "check its args in the inventory, and its log: "+logs)
	}
}

// UsesDefaultLease reports whether a component with these flags uses leader election with the
// default Lease. The default Lease has the same name as the component.
func UsesDefaultLease(args map[string]string) bool {
	if elects, err := strconv.ParseBool(args["leader-elect"]); err == nil && !elects {
		return false
	}
	return args["leader-elect-resource-name"]+args["leader-elect-resource-namespace"]+args["config"] == ""
}

// lastLeader returns the static pod step of the host on which a component last held its Lease. If
// that host is unknown, it returns the component's step on the first host.
func (j *judge) lastLeader(c fact.StalledController) *model.Item {
	instances := j.staticPods(c.Component)
	if len(instances) == 0 {
		return nil
	}
	return instances[max(0, slices.IndexFunc(instances, func(item *model.Item) bool {
		return strings.EqualFold(j.Observed.Facts(item.Step.Host).Host.Hostname, c.Leader)
	}))]
}

// staticPods returns the steps of a control-plane component on the hosts that were reached.
func (j *judge) staticPods(name string) []*model.Item {
	var items []*model.Item
	for _, h := range j.Plan.Inventory.With(inventory.RoleMaster) {
		if item := j.item(model.NewStepID(h.Name, layout.PodID(name))); item != nil {
			items = append(items, item)
		}
	}
	return items
}

// restartPod plans a restart of an unchanged static pod. It reports whether the restart was
// planned.
func (j *judge) restartPod(item *model.Item, name, reason string) bool {
	pod, err := j.Observed.Facts(item.Step.Host).Pod(name)
	if err != nil || !pod.Running || item.Change.Action != resource.NoOp || !j.mayRestart {
		return false
	}
	item.Change.Action, item.Change.Evidence = resource.Restart, strconv.Itoa(pod.PID)
	item.Change.Reasons = []resource.Reason{{Cause: resource.Drift, Text: reason}}
	return true
}

// uptime returns the shortest uptime among all instances of the given component, all API
// servers and all etcd members. The second result reports whether the component is running on at
// least one host.
func (j *judge) uptime(component string) (uptime time.Duration, runs bool) {
	uptime = math.MaxInt64
	for _, h := range j.Plan.Inventory.With(inventory.RoleMaster) {
		for _, name := range []string{layout.APIServerPod, component} {
			if pod, err := j.Observed.Facts(h.Name).Pod(name); err == nil && pod.Running {
				uptime, runs = min(uptime, pod.Age), runs || name == component
			}
		}
	}
	for _, h := range j.Plan.Inventory.With(inventory.RoleEtcd) {
		uptime = min(uptime, j.unitUptime(h.Name, layout.EtcdService))
	}
	return uptime, runs
}

// unitUptime returns the time since a unit started, or the maximum duration if the unit is not
// running.
func (j *judge) unitUptime(host, name string) time.Duration {
	if unit, err := j.Observed.Facts(host).Unit(name); err == nil && unit.Running() {
		return unit.Age
	}
	return math.MaxInt64
}

// VerifyControllers adds health checks for the controller manager and the scheduler if the
// cluster's only API server or only etcd member restarts. Both components exit if no API server
// answers for ten seconds. The kubelet restarts them only after a back-off delay, so the apply must
// wait for them.
func VerifyControllers(inv *inventory.Inventory, all []model.Item) {
	masters := inv.With(inventory.RoleMaster)
	if len(masters) != 1 {
		return
	}
	items := model.ItemsByID(all)
	restarts := []model.StepID{model.ServerStep(masters[0].Name)}
	if members := inv.With(inventory.RoleEtcd); len(members) == 1 {
		restarts = append(restarts, model.NewStepID(members[0].Name, layout.EtcdUnit))
	}
	if !slices.ContainsFunc(restarts, func(id model.StepID) bool {
		item := items[id]
		return item != nil && item.Change.Changes() && item.Change.Action != resource.Verify
	}) {
		return
	}
	for _, name := range []string{layout.ControllerPod, layout.SchedulerPod} {
		if item := items[model.NewStepID(masters[0].Name, layout.PodID(name))]; item != nil && item.Change.Action == resource.NoOp {
			item.Change.Action = resource.Verify
			item.Change.Reasons = append(item.Change.Reasons, resource.Reason{Cause: resource.Follows, Text: "may exit while no API server answers"})
		}
	}
}
