package apply

import (
	"slices"
	"strconv"
	"strings"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// EndpointQuery is the name of the query that prints a line if a worker can connect to the API
// endpoint.
const EndpointQuery = "endpoint-answers"

// endpointQueries returns the query that LostEndpoint needs from a host.
func endpointQueries(p *model.Index, h inventory.Host) []fact.Query {
	if !p.SkipsUnreachable || !isWorker(h) || p.Inventory.BalancesLocally() {
		return nil
	}
	endpoint := p.Inventory.Cluster.Endpoint
	if endpoint.Address.IsValid() { // the worker's /etc/hosts may have an earlier address
		endpoint.Host = endpoint.Address.String()
	}
	return []fact.Query{{Kind: fact.KindCondition, Name: EndpointQuery, Args: []string{endpoint.Host + "/" + strconv.Itoa(endpoint.Port)},
		Script: `if timeout 3 bash -c ': <>"/dev/tcp/$0"' "$1" 2>/dev/null; then echo connected; fi`}}
}

// isWorker reports whether a host is a node without an API server of its own.
func isWorker(h inventory.Host) bool { return h.IsNode() && !h.Has(inventory.RoleMaster) }

// LostEndpoint returns the hosts through which workers reach the API, if the run skips all of them.
// It returns nil if a worker still connects, as it does if only SSH has failed.
func (d *Delta) LostEndpoint() []string {
	inv, skipped := d.Plan.Inventory, d.Skipped()
	var hosts []string
	if inv.LoadBalancer != nil {
		hosts = inv.LoadBalancer.Hosts
	}
	for _, h := range inv.Hosts {
		if connected, _ := d.Observed.Facts(h.Name).Condition(EndpointQuery); len(connected) > 0 {
			return nil
		}
		if h.Address == inv.NodeEndpoint().Address {
			hosts = []string{h.Name}
		}
	}
	if slices.ContainsFunc(hosts, func(host string) bool { return !slices.Contains(skipped, host) }) {
		return nil
	}
	return hosts
}

// losesAddressOf reports whether a step removes the address of one of the hosts from a certificate.
func (d *Delta) losesAddressOf(s *model.Step, hosts []string) bool {
	wanted, ok := s.Resource.(resource.Certificate)
	if !ok {
		return false
	}
	file, _ := d.Observed.Facts(s.Host).File(wanted.Path)
	current, err := resource.ParseCertificate(file.Content)
	return err == nil && slices.ContainsFunc(hosts, func(name string) bool {
		h, _ := d.Plan.Host(name)
		return current.VerifyHostname(h.Address.String()) == nil && !slices.Contains(wanted.Addresses, h.Address.String())
	})
}

// postponeWithoutEndpoint postpones the steps that need the API endpoint, if its hosts are skipped.
// It reports an outage if that disconnects a reachable worker that has already joined the cluster.
func (d *Delta) postponeWithoutEndpoint(reasons map[model.StepID]postponement) {
	lost := strings.Join(d.LostEndpoint(), " or ")
	if lost == "" {
		return
	}
	root := "the API endpoint on " + lost
	workers, outage := map[string]bool{}, false
	for _, h := range d.Plan.Inventory.Hosts {
		node, _ := d.Observed.Cluster.Node(h.Name)
		workers[h.Name] = isWorker(h)
		outage = outage || isWorker(h) && node.Exists && d.Plan.Covers(h.Name) && d.Unreachable[h.Name] == nil
	}
	if outage {
		d.Health = append(d.Health, model.HealthFinding{Code: "endpoint-down", Host: model.Cluster, Summary: "workers can't connect to " + root,
			Hint: "start " + lost + ". Or move the endpoint to another host, with load_balancer.hosts or cluster.endpoint, and apply with -skip-unreachable"})
	}
	gate := model.NewStepID(model.Cluster, resource.Gate{Check: resource.Check{Kind: resource.CheckEndpoint}}.ID())
	for _, item := range d.Items {
		s := item.Step
		if _, waits := reasons[s.ID()]; waits || item.Change.Action == resource.NoOp {
			continue
		}
		if s.ID() == gate || slices.Contains(s.After, gate) && (outage || workers[s.Host]) || outage && needsConnectedWorkers(s, workers) {
			reasons[s.ID()] = postponement{"waits for " + root, root}
		}
	}
}

// needsConnectedWorkers reports whether a step is unsafe, or would fail, while the workers can't
// reach the API.
func needsConnectedWorkers(s *model.Step, workers map[string]bool) bool {
	switch r := s.Resource.(type) {
	case resource.Drain:
		return true
	case resource.Gate:
		return r.Kind == resource.CheckUsable || r.Kind == resource.CheckNode && workers[r.Host]
	case resource.Unit:
		return workers[s.Host] && s.Rollout != nil && (s.Rollout.Group == model.GroupWorkerRuntimes || s.Rollout.Group == model.GroupProxies)
	case resource.Block: // the endpoint's name may still resolve to an earlier address that works
		return workers[s.Host] && r.Path == "/etc/hosts"
	case resource.File:
		return workers[s.Host] && r.Path == layout.NamesFile
	}
	return false
}
