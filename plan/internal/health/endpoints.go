package health

import (
	_ "embed"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/component"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
)

//go:embed endpoints.sh
var endpointsScript string

// endpointsQuery is the name of the query that EndpointQueries returns.
const endpointsQuery = "service-endpoints"

// EndpointQueries returns the query that PartialLosses needs from each node.
func EndpointQueries(inv *inventory.Inventory) []fact.Query {
	if !inv.Kubernetes() {
		return nil
	}
	api, dns := serviceAddresses(inv)
	args := []string{strings.Replace(component.CheckPods, "/", "_", 1), "tcp/" + api + "/443"}
	if dns != "" {
		args = append(args, "udp/"+dns+"/53")
	}
	return []fact.Query{{Kind: fact.KindCondition, Name: endpointsQuery, Script: endpointsScript, Args: args}}
}

// PartialLosses returns the nodes whose pods reach the API or cluster DNS only with some connections.
func PartialLosses(inv *inventory.Inventory, o model.Observed) (found []model.HealthFinding) {
	if !apiHasSettled(inv, o) {
		return nil
	}
	views := map[string]fact.PodView{}
	for _, h := range inv.Nodes() {
		view, _ := o.Facts(h.Name).PodView(component.CheckPods)
		view.Evidence, _ = o.Facts(h.Name).Condition(endpointsQuery)
		if len(view.Evidence) > 0 { // the connections that succeed show that forwarding is on
			view.Evidence = append(slices.Clip(view.Evidence), "checked")
		}
		views[h.Name] = view
	}
	hint := evidenceOf(views).explainLoss(inv, o.Cluster)
	for _, h := range inv.Nodes() {
		view := views[h.Name]
		if view.API == fact.Answers && slices.Contains(view.Evidence, "fails tcp") {
			found = append(found, model.HealthFinding{Code: "pods-cant-reach-api", Host: h.Name, Summary: "some connections from pods to the API fail", Hint: hint})
		}
		if view.DNS == fact.Answers && slices.Contains(view.Evidence, "fails udp") {
			found = append(found, model.HealthFinding{Code: "pods-cant-reach-dns", Host: h.Name, Summary: "some queries from pods to cluster DNS fail", Hint: hint})
		}
	}
	return found
}
