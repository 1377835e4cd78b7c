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

// postponeWithoutEndpoint postpones the changes that can't succeed, or can't be checked, while the
// API endpoint is lost. It reports the outage if a reachable worker has already joined.
func (d *Delta) postponeWithoutEndpoint(reasons map[model.StepID]postponement) {
	lost := d.LostEndpoint()
	if len(lost) == 0 {
		return
	}
	root := "the API endpoint on " + strings.Join(lost, " or ")
	hold := func(id model.StepID) {
		if _, waits := reasons[id]; !waits {
			reasons[id] = postponement{"waits for " + root, root}
		}
	}
	onWorker := func(host string) bool {
		h, _ := d.Plan.Host(host)
		return isWorker(h)
	}
	joined := slices.ContainsFunc(d.Plan.HostNames, func(host string) bool {
		node, _ := d.Observed.Cluster.Node(host)
		return node.Exists && onWorker(host) && d.Unreachable[host] == nil
	})
	if joined {
		d.Health = append(d.Health, model.HealthFinding{Code: "endpoint-down", Host: model.Cluster, Summary: "workers can't connect to " + root,
			Hint: "start " + strings.Join(lost, " or ") + ". Or move the endpoint to another host, with load_balancer.hosts or cluster.endpoint, and apply with -skip-unreachable"})
	}
	endpoint := model.NewStepID(model.Cluster, resource.Gate{Check: resource.Check{Kind: resource.CheckEndpoint}}.ID())
	for _, item := range d.Items {
		s := item.Step
		if item.Change.Action == resource.NoOp {
			continue
		}
		needs := s.ID() == endpoint || slices.Contains(s.After, endpoint) && (joined || onWorker(s.Host))
		switch r := s.Resource.(type) {
		case resource.Drain:
			needs = joined
		case resource.Gate:
			needs = needs || r.Kind == resource.CheckNode && onWorker(r.Host) || r.Kind == resource.CheckUsable && joined
		case resource.Unit:
			needs = needs || r.Name == layout.KubeProxyUnit && onWorker(s.Host)
		}
		if needs {
			hold(s.ID())
		}
	}
	items := model.ItemsByID(d.Items)
	for _, turn := range d.Turns {
		if turn.Group == model.GroupWorkerRuntimes && onWorker(items[turn.Step].Step.Host) {
			hold(turn.Step)
		}
	}
}
