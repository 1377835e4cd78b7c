package provision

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
	"github.com/kinstall/kinstall/provision/shell"
	"github.com/kinstall/kinstall/provision/ssh"
)

func applyRoute(ctx context.Context, t *task, r resource.Route) (fact.Record, error) {
	words := append(append([]string{r.Destination}, r.Way()...), "metric", routeMetric)
	return t.item.Change.Record, t.machine.Script(ctx, t.label(), ipFor(r.Destination)+" route replace "+shell.Join(words...)+"\n")
}

func removeRoute(ctx context.Context, t *task, o resource.Orphan) error {
	return t.machine.Script(ctx, t.label(), deleteRoute(o.Was.Name()))
}

// deleteRoute deletes the route of kinstall's metric to a destination, if there
// is one.
func deleteRoute(destination string) string {
	return fmt.Sprintf("if [ -n \"$(%[1]s route show exact %[2]s metric %[3]s)\" ]; then %[1]s route del %[2]s metric %[3]s; fi\n", ipFor(destination), shell.Quote(destination), routeMetric)
}

// applyStaticRoutes sets all routes at once, those that are right already
// included, which changes nothing about them. Routes that are no longer wanted
// go when the others are there.
func applyStaticRoutes(ctx context.Context, t *task, r resource.StaticRoutes) (fact.Record, error) {
	script := staticRoutesScript(t.item.Change.Removes)
	return t.item.Change.Record, t.machine.Write(ctx, ssh.Command{Label: t.label(), Script: script, Stdin: routeBatch(r, " metric "+routeMetric), Root: true})
}

// staticRoutesScript sets the routes that are sent with it and deletes others.
func staticRoutesScript(removes []string) string {
	var b strings.Builder
	b.WriteString(fleet.ScriptHeader + setRoutes)
	for _, destination := range removes {
		b.WriteString(deleteRoute(destination))
	}
	return b.String()
}

func applyInterimRoutes(ctx context.Context, t *task, r resource.InterimRoutes) (fact.Record, error) {
	return fact.Record{}, t.machine.Write(ctx, ssh.Command{Label: t.label(), Script: fleet.ScriptHeader + setRoutes, Stdin: routeBatch(r.StaticRoutes, ""), Root: true})
}

const setRoutes = "sent | ip -batch -\n"

// routeBatch is what `ip -batch` reads to set routes: a line each, which tells
// the family by its addresses.
func routeBatch(r resource.StaticRoutes, suffix string) []byte {
	var b bytes.Buffer
	for _, route := range r.Routes() {
		fmt.Fprintf(&b, "route replace %s via %s%s\n", route.Destination, route.Via, suffix)
	}
	return b.Bytes()
}

// removeStaticRoutes removes what leads, by way of other hosts, to where the
// record has it that kinstall's routes led.
func removeStaticRoutes(ctx context.Context, t *task, o resource.Orphan) error {
	return t.machine.Script(ctx, t.label(), removeRoutesScript(o.Record.Ranges))
}

func removeRoutesScript(ranges []string) string {
	var script strings.Builder
	for _, prefix := range ranges {
		fmt.Fprintf(&script, "routes=$(%[1]s route show root %[2]s metric %[3]s)\n"+
			"printf '%%s\\n' \"$routes\" | sed -n 's/^\\([^ ]*\\) via .*/route del \\1 metric %[3]s/p' | %[1]s -batch -\n", ipFor(prefix), shell.Quote(prefix), routeMetric)
	}
	return script.String()
}

func removeDynamicRoutes(ctx context.Context, t *task, o resource.Orphan) error {
	return t.machine.Script(ctx, t.label(), removeDynamicScript(o.Was.Name()))
}

// removeDynamicScript deletes the routes to a network's hosts. Its tunnel is deleted at the
// same time, and takes them along.
func removeDynamicScript(network string) string {
	// In IPv4, those with a metric are another network's; in IPv6 all have one. A
	// bridge's own route has no next hop.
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

// ipFor begins a command about a destination. The family is said outright:
// "ip route show" takes IPv4 for granted.
func ipFor(destination string) string {
	if prefix, err := netip.ParsePrefix(destination); err == nil && prefix.Addr().Is6() {
		return "ip -6"
	}
	return "ip -4"
}
