package resource

import (
	"bytes"
	"cmp"
	"fmt"
	"net/netip"
	"slices"

	"github.com/kinstall/kinstall/plan/fact"
)

// StaticRoutes are a host's routes to the pod subnets of all other hosts. They have the metric
// RouteMetric, and kinstall-network.service restores them at boot. All routes form a single
// resource, and the state file lists only the address ranges that they cover. The state file
// therefore does not grow with each host.
type StaticRoutes struct {
	Table *RouteTable // shared by all hosts
	// Own lists this host's addresses, one for each IP family. The shared table also has the routes
	// to this host, with one of these addresses as the next hop. The host does not install those
	// routes.
	Own []string
}

// RouteTable holds the routes to the subnets of all hosts. Hosts share one table, which must not be
// modified.
type RouteTable struct {
	Routes []Route // each has a next hop; sorted by line()
	// SHA256 is the digest of the lines "DESTINATION via GATEWAY", sorted bytewise and each
	// terminated by a newline.
	SHA256 string
	// Ranges is the smallest set of prefixes that covers exactly the destinations.
	Ranges []string

	Gateways map[string]string // by destination
}

// line formats the route for the table's digest.
func (r Route) line() string { return r.Destination + " via " + r.Via }

// NewRouteTable builds a table. It sorts routes in place.
func NewRouteTable(routes []Route) *RouteTable {
	slices.SortFunc(routes, func(a, b Route) int { return cmp.Compare(a.line(), b.line()) })
	table := &RouteTable{Routes: routes, Gateways: make(map[string]string, len(routes))}
	var lines bytes.Buffer
	var destinations []netip.Prefix
	for _, r := range routes {
		lines.WriteString(r.line() + "\n")
		table.Gateways[r.Destination] = r.Via
		if prefix, err := netip.ParsePrefix(r.Destination); err == nil {
			destinations = append(destinations, prefix.Masked())
		}
	}
	table.SHA256 = SHA256(lines.Bytes())
	for _, p := range ranges(destinations) {
		table.Ranges = append(table.Ranges, p.String())
	}
	return table
}

// The function ranges returns the smallest set of prefixes that covers exactly the same addresses.
func ranges(prefixes []netip.Prefix) []netip.Prefix {
	slices.SortFunc(prefixes, func(a, b netip.Prefix) int {
		return cmp.Or(a.Addr().Compare(b.Addr()), cmp.Compare(a.Bits(), b.Bits()))
	})
	var merged []netip.Prefix
	for _, p := range prefixes {
		if last := len(merged) - 1; last >= 0 && merged[last].Overlaps(p) {
			continue // already covered
		}
		merged = append(merged, p)
		for len(merged) > 1 {
			a, b := merged[len(merged)-2], merged[len(merged)-1]
			if a.Bits() != b.Bits() || a.Bits() == 0 {
				break
			}
			parent := netip.PrefixFrom(a.Addr(), a.Bits()-1).Masked()
			if parent.Addr() != a.Addr() || !parent.Contains(b.Addr()) {
				break
			}
			merged = append(merged[:len(merged)-2], parent)
		}
	}
	return merged
}

func (r StaticRoutes) ID() ID { return NewID(KindStaticRoutes, "pods") }

// The method own reports whether the route leads to the host itself.
func (r StaticRoutes) own(route Route) bool { return slices.Contains(r.Own, route.Via) }

// Leads reports whether the host should have a route to destination.
func (r StaticRoutes) Leads(destination string) bool {
	via, ok := r.Table.Gateways[destination]
	return ok && !slices.Contains(r.Own, via)
}

// Routes returns the routes that the host should have.
func (r StaticRoutes) Routes() []Route {
	routes := make([]Route, 0, len(r.Table.Routes))
	for _, route := range r.Table.Routes {
		if !r.own(route) {
			routes = append(routes, route)
		}
	}
	return routes
}

// Queries asks the host to compare the digest of its routes with the digest of the shared table.
// The table also has routes to the host's own subnets, which the host does not install, so the
// digests would never match. The query therefore passes those routes as arguments, and the host
// includes them in its digest.
func (r StaticRoutes) Queries() []fact.Query {
	q := fact.Query{Kind: fact.KindRoutes, Name: fact.RoutesOfMetric(RouteMetric)}
	if r.Table == nil {
		return []fact.Query{q}
	}
	q.WantSHA256 = r.Table.SHA256
	for _, route := range r.Table.Routes {
		if r.own(route) {
			q.Args = append(q.Args, route.line())
		}
	}
	return []fact.Query{q}
}

// namedRoutes is the maximum number of added or changed routes that a Change lists. The same limit
// applies separately to removed routes.
const namedRoutes = 12

// Diff compares the host's routes with the shared table. It removes a route that the table lacks
// only if the destination is within the address ranges in the host's state file. Any other route
// was not installed by kinstall, even if it has the same metric.
func (r StaticRoutes) Diff(facts fact.Set) (Change, error) {
	found, err := facts.Routes(fact.RoutesOfMetric(RouteMetric))
	if err != nil {
		return Change{}, err
	}
	change := Change{Action: NoOp, Record: fact.Record{Digest: r.Table.SHA256, Ranges: r.Table.Ranges}}
	if found.AsWanted {
		return change, nil
	}
	record, _ := recorded(facts, r.ID())
	present := make(map[string]fact.Route, len(found.Routes))
	for _, route := range found.Routes {
		present[route.Destination] = route.Route
	}
	var differ, missing []Field
	unnamed, right := 0, 0
	for _, route := range r.Table.Routes {
		if r.own(route) {
			continue
		}
		is, there := present[route.Destination]
		switch {
		case there && is.Via == route.Via:
			right++
		case there:
			differ = append(differ, Field{Name: route.Destination, Before: way(is), After: "via " + route.Via})
		case len(missing) < namedRoutes:
			missing = append(missing, Field{Name: route.Destination, After: "via " + route.Via})
		default:
			unnamed++
		}
	}
	var extra []Field
	for _, route := range found.Routes {
		if route.Via != "" && !r.Leads(route.Destination) && within(record.Ranges, route.Destination) {
			extra = append(extra, Field{Name: route.Destination, Before: way(route.Route)})
			change.Removes = append(change.Removes, route.Destination)
		}
	}
	if len(differ)+len(missing)+len(extra) == 0 {
		return change, nil
	}
	change.Action = Update
	if right+len(differ)+len(extra) == 0 {
		change.Action = Create
	}
	change.Fields = slices.Concat(differ, missing)
	if rest := len(change.Fields) - namedRoutes; rest > 0 {
		unnamed += rest
		change.Fields = change.Fields[:namedRoutes]
	}
	if len(extra) > namedRoutes {
		unnamed += len(extra) - namedRoutes
		extra = extra[:namedRoutes]
	}
	change.Fields = append(change.Fields, extra...)
	if unnamed > 0 {
		change.Fields = append(change.Fields, Field{Name: fmt.Sprintf("… and %d more", unnamed)})
	}
	change.compareRecord(facts, r.ID(), r.Table.SHA256)
	return change, nil
}

// The function way formats the next hop or device of an observed route.
func way(r fact.Route) string {
	if r.Via == "" {
		return "dev " + r.Device
	}
	return "via " + r.Via
}

// The function within reports whether one of the ranges contains destination.
func within(ranges []string, destination string) bool {
	d, err := netip.ParsePrefix(destination)
	if err != nil {
		return false
	}
	return slices.ContainsFunc(ranges, func(text string) bool {
		p, err := netip.ParsePrefix(text)
		return err == nil && p.Bits() <= d.Bits() && p.Contains(d.Addr())
	})
}

// InterimRoutes are temporary static routes during a migration to another pod network. They keep
// pods connected until the new routing daemon has installed its own routes. The host's state file
// does not list them.
type InterimRoutes struct{ StaticRoutes }

func (r InterimRoutes) ID() ID { return NewID(KindInterimRoutes, "pods") }

func (r InterimRoutes) Queries() []fact.Query { return nil }

// Diff never reports a change: the plan decides whether the routes are needed.
func (r InterimRoutes) Diff(fact.Set) (Change, error) { return Change{Action: NoOp}, nil }

// RouteMetric is the metric of kinstall's static routes. Routing daemons use other metrics: flannel
// sets none, and bird defaults to 32. The old and new pod network therefore do not overwrite each
// other's routes during a migration.
const RouteMetric = 64

// Route is a single static route with metric RouteMetric. The pod network's systemd unit restores
// the route at boot. State files from other versions of kinstall list one Route for each other
// host, instead of a single StaticRoutes.
type Route struct {
	Destination string // prefix: "10.244.1.0/24"
	Via         string // next hop; "" for a network directly attached to Device
	Device      string // "" to derive the device from the next hop
}

// Way returns the ip-route(8) arguments for the next hop or device.
func (r Route) Way() []string {
	if r.Via == "" {
		return []string{"dev", r.Device}
	}
	return []string{"via", r.Via}
}

func (r Route) ID() ID { return NewID(KindRoute, r.Destination) }

func (r Route) Queries() []fact.Query {
	return []fact.Query{{Kind: fact.KindRoute, Name: r.question()}}
}

func (r Route) question() string { return fact.RouteOfMetric(r.Destination, RouteMetric) }

func (r Route) Diff(facts fact.Set) (Change, error) {
	found, err := facts.Route(r.question())
	if err != nil {
		return Change{}, err
	}
	name, before, after := "via", found.Via, r.Via
	if r.Via == "" {
		name, before, after = "dev", found.Device, r.Device
	}
	change := Change{Action: NoOp, Record: fact.Record{Digest: after}}
	if found.Exists && found.Via == r.Via && before == after {
		return change, nil
	}
	change.Action = Create
	if found.Exists {
		change.Action = Update
	}
	change.Fields = []Field{{Name: name, Before: before, After: after}}
	change.compareRecord(facts, r.ID(), after)
	return change, nil
}

// DynamicRoutes stands for the routes to other hosts that a routing daemon maintains within a
// network. kinstall never creates these routes. It tracks them only to delete them when the daemon
// is removed.
type DynamicRoutes struct{ Network string } // prefix: "10.244.0.0/16"

func (r DynamicRoutes) ID() ID { return NewID(KindDynamicRoutes, r.Network) }

func (r DynamicRoutes) Queries() []fact.Query { return nil }

func (r DynamicRoutes) Diff(fact.Set) (Change, error) {
	return Change{Action: NoOp, Record: fact.Record{Digest: "made by their program"}}, nil
}
