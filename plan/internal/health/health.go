// Package health finds the defects of a running cluster, and plans the repairs that are safe.
package health

import (
	"fmt"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
)

// ClusterQueries returns the API queries that show whether a new pod would start.
func ClusterQueries(inv *inventory.Inventory) []fact.Query {
	if !inv.Kubernetes() {
		return nil
	}
	return append(DNSServiceQueries(inv), fact.Query{Kind: fact.KindHealth, Args: dnsAddresses(inv)})
}

// judge turns observed facts into findings and repairs.
type judge struct {
	model.View
	Items      []model.Item
	Health     []model.HealthFinding
	mayRestart bool
	found      fact.Health
	byID       map[model.StepID]*model.Item // built by the first call of judge.item
}

// Check returns the health findings. It turns unchanged items into repairs and health checks. If
// mayRestart is false, it only reports the defects whose repair restarts a component.
func Check(v model.View, items []model.Item, mayRestart bool) []model.HealthFinding {
	j := &judge{View: v, Items: items, mayRestart: mayRestart}
	j.registerAgain()
	j.found, _ = v.Observed.Cluster.Health() // empty if no API server answers
	j.startingMembers()
	j.revertedHosts()
	j.stalledKubelets()
	j.daemons()
	j.webhooks()
	j.defaultRBAC()
	j.controllers()
	j.nodes()
	j.dnsService()
	j.coreDNS()
	j.oldUpstreams()
	for _, api := range j.found.APIServices {
		j.report("apiservice-unavailable", model.Cluster, fmt.Sprintf("APIService %s is unavailable, which breaks API discovery and the deletion of namespaces: %s", api.Name, api.Message),
			fmt.Sprintf("fix the pods behind its Service: %s. If the extension was uninstalled, remove the registration, and its API with it: `kubectl delete apiservice %s`", describeService(api.Service), api.Name))
	}
	for _, u := range j.found.Unchecked {
		// Skip a check that depends only on unreachable nodes, because the plan already lists
		// those.
		if len(u.Nodes) == 0 || slices.ContainsFunc(u.Nodes, func(node string) bool { return v.Unreachable[node] == nil }) {
			j.unknown("check-failed", model.Cluster, u.What, u.Why, "fix the cause and run the command again")
		}
	}
	if why := v.Observed.Cluster.EtcdError(); why != "" && !EtcdStopped(v) {
		j.unknown("etcd-unknown", model.Cluster, "etcd", why, etcdHint(v, why))
	}
	j.verifyUnusable()
	return j.Health
}

func (j *judge) report(code, host, summary, hint string) {
	j.Health = append(j.Health, model.HealthFinding{Code: code, Host: host, Summary: summary, Hint: hint})
}

// reportRepair reports a defect that the given step repairs. The hint is the apply command followed
// by the text in action, such as "restarts CoreDNS".
func (j *judge) reportRepair(code, host, summary string, step *model.Item, action string) {
	j.Health = append(j.Health, model.HealthFinding{Code: code, Host: host, Summary: summary, Hint: "`kinstall apply " + model.ShellWord(j.Plan.Inventory.Path) + "` " + action, Repair: step.Step.ID(), Work: step.Change.Repair})
}

func (j *judge) unknown(code, host, what, why, hint string) {
	j.Health = append(j.Health, model.HealthFinding{Code: code, Host: host, Summary: "could not check " + what + ": " + why, Hint: hint, Unknown: true})
}

// item returns the delta's item for a step, or nil. The index of all items is large, so
// it is built on the first call. A healthy cluster never needs the index.
func (j *judge) item(id model.StepID) *model.Item {
	if j.byID == nil {
		j.byID = model.ItemsByID(j.Items)
	}
	return j.byID[id]
}

func (j *judge) webhooks() {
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
		j.report("webhook-fails", model.Cluster, fmt.Sprintf("%s can't be created, for example in namespace %s: webhook %s of %s %s fails: %s", affected, w.Namespace, w.Name, w.Kind, w.Configuration, w.Cause),
			fmt.Sprintf("%s. To skip the webhook's checks until then, set failurePolicy to Ignore: `kubectl edit %s`", hint, object))
	}
}

// describeService returns the command that shows the endpoints of a Service ("NAMESPACE/NAME").
func describeService(service string) string {
	namespace, name, _ := strings.Cut(service, "/")
	return fmt.Sprintf("`kubectl -n %s describe service %s`", namespace, name)
}
