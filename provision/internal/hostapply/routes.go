package hostapply

import (
	"bytes"
	"context"
	"fmt"
	"net/netip"
	"strconv"
	"strings"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/fleet"
	"github.com/kinstall/kinstall/provision/internal/step"
	"github.com/kinstall/kinstall/provision/shell"
	"github.com/kinstall/kinstall/provision/ssh"
)

// Route adds or replaces one route.
func Route(ctx context.Context, t *step.Task, r resource.Route) (fact.Record, error) {
	words := append(append([]string{r.Destination}, r.Way()...), "metric", routeMetric)
	return t.Change.Record, t.Machine.Script(ctx, t.Label, ipFor(r.Destination)+" route replace "+shell.Join(words...)+"\n")
}

// RemoveRoute deletes one route.
func RemoveRoute(ctx context.Context, t *step.Task, o resource.Orphan) error {
	return t.Machine.Script(ctx, t.Label, deleteRoute(o.Was.Name()))
}

// deleteRoute returns a script that deletes kinstall's route to a destination, if the route exists.
// The script recognizes kinstall's route by its metric.
func deleteRoute(destination string) string {
	return fmt.Sprintf("if [ -n \"$(%[1]s route show exact %[2]s metric %[3]s)\" ]; then %[1]s route del %[2]s metric %[3]s; fi\n", ipFor(destination), shell.Quote(destination), routeMetric)
}

// StaticRoutes sets all desired routes with one "ip -batch" call, and then deletes obsolete routes.
// Setting a route that is already correct has no effect.
func StaticRoutes(ctx context.Context, t *step.Task, r resource.StaticRoutes) (fact.Record, error) {
	script := staticRoutesScript(t.Change.Removes)
	return t.Change.Record, t.Machine.Write(ctx, ssh.Command{Label: t.Label, Script: script, Stdin: routeBatch(r, " metric "+routeMetric), Root: true})
}

// staticRoutesScript returns a script that sets the routes from its standard input. The script then
// deletes the routes to the given destinations.
func staticRoutesScript(removes []string) string {
	var b strings.Builder
	b.WriteString(fleet.ScriptHeader + setRoutes)
	for _, destination := range removes {
		b.WriteString(deleteRoute(destination))
	}
	return b.String()
}

// InterimRoutes sets temporary routes while the pod network changes. The new routing daemon takes
// them over, so kinstall does not mark them as its own. They get neither resource.RouteMetric nor a
// record in the host's state file.
func InterimRoutes(ctx context.Context, t *step.Task, r resource.InterimRoutes) (fact.Record, error) {
	return fact.Record{}, t.Machine.Write(ctx, ssh.Command{Label: t.Label, Script: fleet.ScriptHeader + setRoutes, Stdin: routeBatch(r.StaticRoutes, ""), Root: true})
}

const setRoutes = "sent | ip -batch -\n"

// routeBatch returns the input for `ip -batch`, one route per line. IPv4 and IPv6 routes can be
// mixed, because ip infers the IP family from the addresses.
func routeBatch(r resource.StaticRoutes, suffix string) []byte {
	var b bytes.Buffer
	for _, route := range r.Routes() {
		fmt.Fprintf(&b, "route replace %s via %s%s\n", route.Destination, route.Via, suffix)
	}
	return b.Bytes()
}

// RemoveStaticRoutes deletes kinstall's routes to the address ranges that the host's state file
// lists for this resource. It deletes only routes whose next hop is another host.
func RemoveStaticRoutes(ctx context.Context, t *step.Task, o resource.Orphan) error {
	return t.Machine.Script(ctx, t.Label, removeRoutesScript(o.Record.Ranges))
}

func removeRoutesScript(ranges []string) string {
	var script strings.Builder
	for _, prefix := range ranges {
		fmt.Fprintf(&script, "routes=$(%[1]s route show root %[2]s metric %[3]s)\n"+
			"printf '%%s\\n' \"$routes\" | sed -n 's/^\\([^ ]*\\) via .*/route del \\1 metric %[3]s/p' | %[1]s -batch -\n", ipFor(prefix), shell.Quote(prefix), routeMetric)
	}
	return script.String()
}

// RemoveDynamicRoutes deletes the routes that a pod network's daemon has set.
func RemoveDynamicRoutes(ctx context.Context, t *step.Task, o resource.Orphan) error {
	return t.Machine.Script(ctx, t.Label, removeDynamicScript(o.Was.Name()))
}

// removeDynamicScript returns a script that deletes the routes that a routing daemon has set within
// the given address range. A route that disappears in the meantime is not an error, because another
// step may delete the network's tunnel interface at the same time.
func removeDynamicScript(network string) string {
	// Keep the routes of other pod networks. In IPv4, these are all routes with a metric. In IPv6,
	// every route has a metric, so only routes with kinstall's metric are kept. A bridge's own
	// route is kept too, because it has no next hop.
	others := "*' metric '*"
	if prefix, err := netip.ParsePrefix(network); err == nil && prefix.Addr().Is6() {
		others = "*' metric " + routeMetric + " '*"
	}
	return fmt.Sprintf(`%[1]s route show root %[2]s | while read -r route; do
	case " $route " in
	%[3]s) ;;
	*' via '*) %[1]s route del $route </dev/null || ! %[1]s route show exact "${route%%%% *}" | grep -qF -- "$route" || exit 1 ;;
	esac
done
`, ipFor(network), shell.Quote(network), others)
}

var routeMetric = strconv.Itoa(resource.RouteMetric)

// ipFor returns the ip command for a destination's IP family. The family must be explicit, because
// "ip route show" assumes IPv4.
func ipFor(destination string) string {
	if prefix, err := netip.ParsePrefix(destination); err == nil && prefix.Addr().Is6() {
		return "ip -6"
	}
	return "ip -4"
}
