package check

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/panics"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/shell"
)

const (
	// reachableTimeout limits the wait for a host's pods to become reachable. Routing daemons
	// discover each other within seconds.
	reachableTimeout = time.Minute
	reachableAgain   = 500 * time.Millisecond
	// pingHeaders is the size of the IPv4 and ICMP headers in an echo request.
	pingHeaders = 28
)

// connectivity is the level of connectivity between the pods of two hosts.
type connectivity int

const (
	connectivityNone  connectivity = iota
	connectivitySmall              // only small packets
	connectivityFull               // packets as large as the pod MTU
)

// connectivityByWord maps the ping script's output to connectivity values.
var connectivityByWord = map[string]connectivity{"nothing": connectivityNone, "small": connectivitySmall, "full": connectivityFull}

// podPaths records which pairs of hosts had pod connectivity before a change of the pod network.
// The change must preserve this connectivity. Each pair is stored in both directions, and pairs
// without connectivity are omitted.
//
// To measure connectivity, kinstall pings a host's pod bridge and not its pods. The bridge has an
// address in the pod subnet, so it is reached by the same route as the pods. The bridge exists as
// soon as the host has a pod.
type podPaths struct {
	mu     sync.Mutex
	before map[string]map[string]connectivity
}

// of returns the connectivity that was recorded between the given host and each other
// host.
func (p *podPaths) of(host string) map[string]connectivity {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.before[host]
}

func (p *podPaths) put(a, b string, found connectivity) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for range 2 {
		if p.before[a] == nil {
			p.before[a] = map[string]connectivity{}
		}
		p.before[a][b] = found
		a, b = b, a
	}
}

// waitReachable waits until the pods of g.Host have at least the connectivity that they had before
// the change. For resource.CheckStillReachable, which runs after the previous pod network is
// removed, packets as large as the pod MTU must also pass. If g.Host is empty, waitReachable only
// records the current connectivity.
func (e Cluster) waitReachable(ctx context.Context, g resource.Gate, report func(string)) error {
	if g.Host == "" {
		return e.probePodPaths(ctx, report)
	}
	wanted := map[string]connectivity{}
	var peers []string
	for peer, before := range e.paths.of(g.Host) {
		if g.Kind == resource.CheckStillReachable {
			before = connectivityFull
		}
		wanted[peer] = before
		peers = append(peers, peer)
	}
	if len(peers) == 0 {
		report("nothing to check: no pod on this host could reach other hosts before the change")
		return nil
	}
	slices.Sort(peers)
	silent, err := e.untilNoneMissing(ctx, func() ([]string, error) {
		found, err := e.pingPeers(ctx, g.Host, peers)
		var missing []string
		for _, peer := range peers {
			switch {
			case err != nil || found[peer] >= wanted[peer]:
			case found[peer] == connectivitySmall:
				missing = append(missing, fmt.Sprintf("%s with packets of %d bytes", peer, e.Delta.Plan.Inventory.Network.PodMTU()))
			default:
				missing = append(missing, peer)
			}
		}
		return missing, err
	}, func(missing string) { report("waiting for " + missing) })
	if len(silent) > 0 {
		return fmt.Errorf("after %s, pods on %s can't reach pods on %s; no further host was changed; "+
			"to roll back, set the previous network in the inventory and apply again; for slow hosts, raise cluster.timeout_factor",
			e.timeLimit(), g.Host, strings.Join(silent, ", "))
	}
	return err
}

// timeLimit returns how long to wait for connectivity between hosts.
func (e Cluster) timeLimit() time.Duration {
	return cmp.Or(e.ReachableLimit, e.Fleet.Scaled(reachableTimeout))
}

// untilNoneMissing calls the given function repeatedly until the function returns no hosts. The
// function lists the hosts that still fail a network check. On timeout, untilNoneMissing returns
// the last list that it received, and the error of the last call if that call failed.
func (e Cluster) untilNoneMissing(ctx context.Context, ask func() ([]string, error), report func(string)) (missing []string, err error) {
	over := time.After(e.timeLimit())
	for {
		var found []string
		if found, err = ask(); err == nil {
			missing = found
			if len(missing) == 0 {
				return nil, nil
			}
			report(strings.Join(missing, ", "))
		}
		select {
		case <-over:
			return missing, err
		case <-ctx.Done():
			return missing, cmp.Or(err, ctx.Err())
		case <-time.After(reachableAgain):
		}
	}
}

// addressRows returns the planned network addresses of each host that is part of this run, is
// reachable over SSH, and has a pod subnet.
func (e Cluster) addressRows() []plan.AddressRow {
	changing := e.Delta.Plan.Hosts()
	return slices.DeleteFunc(slices.Clone(e.Delta.Plan.Addresses), func(row plan.AddressRow) bool {
		return row.Bridge == "" || !slices.Contains(changing, row.Host) || e.Delta.Unreachable[row.Host] != nil
	})
}

// probePodPaths measures the current pod connectivity between each pair of hosts, and stores the
// results in e.paths.
func (e Cluster) probePodPaths(ctx context.Context, report func(string)) error {
	var hosts []string
	for _, row := range e.addressRows() {
		hosts = append(hosts, row.Host)
	}
	e.paths.before = map[string]map[string]connectivity{}
	var group panics.Group
	group.SetLimit(e.Fleet.Options.Parallelism)
	for i, host := range hosts {
		group.Go(func() error {
			found, err := e.pingPeers(ctx, host, hosts[i+1:])
			for peer, r := range found {
				if r != connectivityNone {
					e.paths.put(host, peer, r)
				}
			}
			return err
		})
	}
	err := group.Wait()
	report(fmt.Sprintf("pods on %d of %d hosts can reach pods on other hosts", len(e.paths.before), len(hosts)))
	return err
}

// pingPeers measures the pod connectivity from one host to each of the given peer hosts. It pings
// each peer's pod bridge from the host's own pod bridge.
func (e Cluster) pingPeers(ctx context.Context, host string, peers []string) (map[string]connectivity, error) {
	if len(peers) == 0 {
		return nil, nil
	}
	m, err := e.Fleet.Connect(ctx, host)
	if err != nil {
		return nil, err
	}
	bridges := map[string]string{}
	for _, row := range e.Delta.Plan.Addresses {
		bridges[row.Host] = row.Bridge
	}
	ping := "ping -n -q -c 1 -W 1 -I " + shell.Quote(bridges[host])
	script := fmt.Sprintf(`ask() {
	if %[1]s -M do -s %[2]d "$2" >/dev/null 2>&1; then
		echo "$1 full"
	elif %[1]s "$2" >/dev/null 2>&1; then
		echo "$1 small"
	else
		echo "$1 nothing"
	fi
}
`, ping, e.Delta.Plan.Inventory.Network.PodMTU()-pingHeaders)
	for _, peer := range peers {
		script += "ask " + shell.Join(peer, bridges[peer]) + " &\n"
	}
	out, err := m.Look(ctx, "check pod connectivity", script+"wait\n")
	if err != nil {
		return nil, err
	}
	found := map[string]connectivity{}
	for _, line := range strings.Split(strings.TrimSpace(out), "\n") {
		peer, word, _ := strings.Cut(line, " ")
		r, known := connectivityByWord[word]
		if !known {
			return nil, fmt.Errorf("check pod connectivity: unexpected output %q", line)
		}
		found[peer] = r
	}
	return found, nil
}

// waitRoutesLearned waits until the network's routing daemon on every host has set a route to each
// other host's subnet.
func (e Cluster) waitRoutesLearned(ctx context.Context, report func(string)) error {
	metric, learnt := plan.LearntRouteMetric(e.Delta.Plan.Inventory)
	if !learnt {
		return nil
	}
	rows := e.addressRows()
	var mu sync.Mutex
	var group panics.Group
	group.SetLimit(e.Fleet.Options.Parallelism)
	for _, row := range rows {
		group.Go(func() error {
			unknown, err := e.untilNoneMissing(ctx, func() ([]string, error) {
				return e.missingRoutes(ctx, row, rows, metric)
			}, func(missing string) {
				mu.Lock()
				defer mu.Unlock()
				report(row.Host + " is waiting for a route to " + missing)
			})
			if len(unknown) > 0 {
				return fmt.Errorf("after %s, %s has learned no route to the pods on %s; the previous network was not removed; for slow hosts, raise cluster.timeout_factor",
					e.timeLimit(), row.Host, strings.Join(unknown, ", "))
			}
			return err
		})
	}
	return group.Wait()
}

// missingRoutes checks the routing table of one host. It returns the other hosts whose pod subnet
// has no route with the given metric in that table.
func (e Cluster) missingRoutes(ctx context.Context, of plan.AddressRow, rows []plan.AddressRow, metric int) ([]string, error) {
	m, err := e.Fleet.Connect(ctx, of.Host)
	if err != nil {
		return nil, err
	}
	queries := make([]fact.Query, 0, len(rows))
	for _, row := range rows {
		queries = append(queries, fact.Query{Kind: fact.KindRoute, Name: fact.RouteOfMetric(row.PodSubnet, metric)})
	}
	facts, _, err := m.Ask(ctx, queries)
	if err != nil {
		return nil, err
	}
	var unknown []string
	for i, row := range rows {
		if row.Host == of.Host {
			continue
		}
		if route, err := facts.Route(queries[i].Name); err != nil || !route.Exists {
			unknown = append(unknown, row.Host)
		}
	}
	return unknown, nil
}
