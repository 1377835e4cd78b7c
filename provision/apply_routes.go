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

// deleteRoute returns a script that deletes the route with kinstall's metric to a destination, if
// it exists.
func deleteRoute(destination string) string {
	return fmt.Sprintf("if [ -n \"$(%[1]s route show exact %[2]s metric %[3]s)\" ]; then %[1]s route del %[2]s metric %[3]s; fi\n", ipFor(destination), shell.Quote(destination), routeMetric)
}

// applyStaticRoutes sets all routes in one batch; replacing a correct route has no effect. It
// deletes obsolete routes afterwards.
func applyStaticRoutes(ctx context.Context, t *task, r resource.StaticRoutes) (fact.Record, error) {
	script := staticRoutesScript(t.item.Change.Removes)
	return t.item.Change.Record, t.machine.Write(ctx, ssh.Command{Label: t.label(), Script: script, Stdin: routeBatch(r, " metric "+routeMetric), Root: true})
}

// staticRoutesScript sets the routes on its standard input and deletes the routes to removes.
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

// routeBatch returns the input for `ip -batch`, one route per line. The addresses determine the IP
// family.
func routeBatch(r resource.StaticRoutes, suffix string) []byte {
	var b bytes.Buffer
	for _, route := range r.Routes() {
		fmt.Fprintf(&b, "route replace %s via %s%s\n", route.Destination, route.Via, suffix)
	}
	return b.Bytes()
}

// removeStaticRoutes deletes kinstall's routes through other hosts to the ranges in the state
// record.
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

// removeDynamicScript deletes the routes to a network's hosts. It tolerates routes that disappear
// because the network's tunnel is deleted concurrently.
func removeDynamicScript(network string) string {
	// In IPv4, routes with a metric belong to another network. In IPv6, every route has a metric. A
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

// ipFor returns the ip command for a destination's IP family. The family must be explicit, because
// "ip route show" assumes IPv4.
func ipFor(destination string) string {
	if prefix, err := netip.ParsePrefix(destination); err == nil && prefix.Addr().Is6() {
		return "ip -6"
	}
	return "ip -4"
}
