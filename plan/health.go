package plan

import (
	"fmt"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/inventory"
)

// HealthFinding is a defect of the running cluster, or a check that could not run. Unlike a
// Problem, it does not block an apply, because the apply may fix the defect.
type HealthFinding struct {
	Host    string `json:"host"` // or "(cluster)"
	Summary string `json:"summary"`
	Hint    string `json:"hint,omitempty"`
	// True if the check could not run. The summary says why.
	Unknown bool `json:"unknown,omitempty"`
	// Repair is the step of this plan that repairs the defect, if there is one.
	Repair StepID `json:"repair,omitempty"`
}

// HealthUnknown reports whether a check of the cluster could not run.
func (d *Delta) HealthUnknown() bool {
	return d.Observed.ClusterErr != nil || slices.ContainsFunc(d.Health, func(f HealthFinding) bool { return f.Unknown })
}

// healthQueries returns the API queries that show whether a new pod would start.
func healthQueries(inv *inventory.Inventory) []fact.Query {
	if !inv.Kubernetes() {
		return nil
	}
	return append(DNSServiceQueries(inv), fact.Query{Kind: fact.KindHealth, Args: dnsAddresses(inv)})
}

// healthJudge turns observed facts into findings, and adds safe repairs to a delta.
type healthJudge struct {
	*Delta
	found fact.Health
	items map[StepID]*Item // built by the first call of healthJudge.item
}

// checkHealth adds the health findings and their repairs to the delta. It must run after diffSteps,
// because a repair modifies the item of a step that diffSteps found unchanged.
func (d *Delta) checkHealth() {
	j := &healthJudge{Delta: d}
	j.found, _ = d.Observed.Cluster.Health() // empty if no API server answers
	j.webhooks()
	j.defaultRBAC()
	j.controllers()
	j.nodes()
	j.dnsService()
	j.coreDNS()
	for _, api := range j.found.APIServices {
		j.report(Cluster, fmt.Sprintf("APIService %s is unavailable, which breaks API discovery and the deletion of namespaces: %s", api.Name, api.Message),
			fmt.Sprintf("fix the pods behind its Service: %s. If the extension was uninstalled, remove the registration, and its API with it: `kubectl delete apiservice %s`", describeService(api.Service), api.Name))
	}
	for _, u := range j.found.Unchecked {
		// Skip a check that depends only on unreachable nodes, because the plan already lists
		// those.
		if len(u.Nodes) == 0 || slices.ContainsFunc(u.Nodes, func(node string) bool { return d.Unreachable[node] == nil }) {
			j.unknown(Cluster, u.What, u.Why, "fix the cause and run the command again")
		}
	}
	if why := d.Observed.Cluster.EtcdError(); why != "" && !d.EtcdStopped() {
		j.unknown(Cluster, "etcd", why, "kinstall connects to etcd through SSH, with a certificate from the etcd CA in pki/; `journalctl -u etcd` on a member shows rejected connections")
	}
}

func (j *healthJudge) report(host, summary, hint string) {
	j.Health = append(j.Health, HealthFinding{Host: host, Summary: summary, Hint: hint})
}

// reportRepair reports a defect that the given step repairs. The hint is the apply command followed
// by the text in action, such as "restarts CoreDNS".
func (j *healthJudge) reportRepair(host, summary string, step *Item, action string) {
	j.Health = append(j.Health, HealthFinding{Host: host, Summary: summary, Hint: "`kinstall apply " + j.Plan.Inventory.Path + "` " + action, Repair: step.Step.ID()})
}

func (j *healthJudge) unknown(host, what, why, hint string) {
	j.Health = append(j.Health, HealthFinding{Host: host, Summary: "could not check " + what + ": " + why, Hint: hint, Unknown: true})
}

// The item method returns the delta's item for a step, or nil. The index of all items is large, so
// it is built on the first call. A healthy cluster never needs the index.
func (j *healthJudge) item(id StepID) *Item {
	if j.items == nil {
		j.items = j.byStep()
	}
	return j.items[id]
}

// mayRestart reports whether a repair may restart a component. It returns false during a CA
// rotation. A rotation moves to its next stage only when the plan has no other changes. If a
// restart did not fix the defect, every plan would contain the restart again, and the rotation
// would never continue.
func (j *healthJudge) mayRestart() bool { return j.Plan.rotates == "" }

func (j *healthJudge) webhooks() {
	for _, w := range j.found.Webhooks {
		object := strings.ToLower(w.Kind) + " " + w.Configuration
		hint := fmt.Sprintf("fix the webhook's server: `kubectl describe %s` shows its URL", object)
		if w.Service != "" {
			hint = "fix the pods behind the webhook's Service: " + describeService(w.Service)
		}
		affected := w.Resource
		if w.Labels != "" {
			affected += " with the labels " + w.Labels
		}
		j.report(Cluster, fmt.Sprintf("%s can't be created, for example in namespace %s: webhook %s of %s %s fails: %s", affected, w.Namespace, w.Name, w.Kind, w.Configuration, w.Cause),
			fmt.Sprintf("%s. To skip the webhook's checks until then, set failurePolicy to Ignore: `kubectl edit %s`", hint, object))
	}
}

// describeService returns the command that shows the endpoints of a Service ("NAMESPACE/NAME").
func describeService(service string) string {
	namespace, name, _ := strings.Cut(service, "/")
	return fmt.Sprintf("`kubectl -n %s describe service %s`", namespace, name)
}

// EtcdStopped reports whether too few etcd units are running to form a quorum.
func (d *Delta) EtcdStopped() bool {
	members, stopped := d.Plan.Inventory.With(inventory.RoleEtcd), 0
	for _, h := range members {
		if unit, err := d.Observed.Facts(h.Name).Unit(layout.EtcdService); err == nil && (!unit.Running() || unit.Trouble() != "") {
			stopped++
		}
	}
	return stopped > (len(members)-1)/2
}
