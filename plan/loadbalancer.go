package plan

import (
	"net"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// balancerKind describes one kind of load balancer: what is installed on its hosts, and the
// behaviour that other components rely on.
type balancerKind struct {
	kind     string
	packages []string
	// disables maps a package name to a link of that package to disable; see resource.Package.
	disables map[string]string
	unit     string // systemd unit; all files and packages are its inputs
	program  string // process name
	files    []balancerFile
	// credentials are the PKI files that the balancer reads with its configuration.
	credentials []string
	// local is true if every node runs an instance for its own use. Otherwise the inventory names
	// the hosts.
	local bool
	// quit is the signal that makes the balancer stop listening but keep its open connections.
	quit string
	// listens captures the API's listening port from the file that lists the API servers. It is nil
	// if no other host connects to the balancer.
	listens *regexp.Regexp
	// allowed are the SELinux booleans that the balancer needs to connect to API servers.
	allowed []string
	// webServer is true if SELinux treats the balancer as a web server, which may listen on only a
	// few ports.
	webServer bool
	// idle are unwanted units that the balancer's packages start.
	idle []string
	// asks reports whether the balancer polls each API server's readiness. A server that is
	// shutting down reports that it is not ready and gets no new connections (see shutdownDelay),
	// so kinstall need not reconfigure the balancers, which may be thousands. If the balancer can't
	// poll, kinstall marks the server as down in its configuration.
	asks func(*inventory.Inventory) bool
}

// balancerFile is a file of a load balancer, rendered from the template at its path.
type balancerFile struct {
	path string
	// upstream is true if the file lists the API servers and listeners. Its template gets a value
	// of type upstream.
	upstream bool
	// restart is true if a change to the file needs a restart. Other files need only a reload.
	restart bool
	// folder is true if kinstall creates the file's directory.
	folder bool
	test   resource.ConfigTest // validates the file before it is written
}

// balancerKinds describes each of inventory.BalancerKinds. The last is the user's external load
// balancer, which kinstall neither installs nor reconfigures.
var balancerKinds = []balancerKind{
	nginxBalancer(), haproxyBalancer(), localBalancer(),
	{kind: inventory.BalancerExternal, asks: func(*inventory.Inventory) bool { return true }},
}

// balancerOf returns the kind of an inventory's load balancer, or false if it has none.
func balancerOf(inv *inventory.Inventory) (balancerKind, bool) {
	if inv.LoadBalancer == nil {
		return balancerKind{}, false
	}
	for _, b := range balancerKinds {
		if b.kind == inv.LoadBalancer.Kind {
			return b, true
		}
	}
	panic("plan: load balancer " + inv.LoadBalancer.Kind + " is not described")
}

// balancersKnown returns the process names of the balancers that kinstall installed on a host. It
// checks the state file and also the configuration files, because an interrupted apply may not have
// recorded a balancer.
func balancersKnown(facts fact.Set) []string {
	var programs []string
	for _, b := range balancerKinds {
		known := facts.Host.State.Resources[string(unitID(b.unit))] != nil
		for _, f := range b.files {
			found, err := facts.File(f.path)
			known = known || f.upstream && err == nil && found.Exists
		}
		if known {
			programs = append(programs, b.program)
		}
	}
	return programs
}

// portIn returns the API's listening port in a configuration, or 0 if there is none.
func (b balancerKind) portIn(config []byte) int {
	if b.listens == nil {
		return 0
	}
	found := b.listens.FindSubmatch(config)
	if found == nil {
		return 0
	}
	port, _ := strconv.Atoi(string(found[1]))
	return port
}

// oldPort returns the port that a host's balancer currently listens on, or 0 if that port is
// unknown or already the desired one. The configuration's content is observed only if it differs.
func (d *Delta) oldPort(host string) int {
	inv := d.Plan.Inventory
	b, _ := balancerOf(inv)
	for _, f := range b.files {
		if found, err := d.Observed.Facts(host).File(f.path); f.upstream && err == nil {
			if port := b.portIn(found.Content); port != inv.LoadBalancer.Port {
				return port
			}
		}
	}
	return 0
}

// withOldPorts returns a balancer's rollout with checks that also try the other balancers' current
// ports. Each balancer keeps its old port until the rolling update reaches it.
func (d *Delta) withOldPorts(r *Rollout) *Rollout {
	if r.Group != groupBalancers {
		return r
	}
	own := *r
	own.Before = slices.Clone(r.Before)
	for i := range own.Before {
		own.Before[i].OldPort = d.oldPort(own.Before[i].Host)
	}
	return &own
}

func (b balancerKind) on(inv *inventory.Inventory, h inventory.Host) bool {
	if b.local {
		return h.IsNode()
	}
	return inv.Balances(h.Name)
}

// onBalanced matches hosts whose load balancer reads the given PKI file.
func onBalanced(credential string) condition {
	return func(inv *inventory.Inventory, h inventory.Host) bool {
		b, ok := balancerOf(inv)
		return ok && b.on(inv, h) && slices.Contains(b.credentials, credential)
	}
}

// upstream is the template data for a balancer's configuration files.
type upstream struct {
	Servers []upstreamServer
	Listen  []upstreamListen
	Timeout string // for idle connections, such as "1h"
	// For health checks: the API servers' CA, the interval, and the HTTP status that means ready.
	Authority string
	Interval  string
	Ready     string
	// Services are the user's additional listeners.
	Services []service
}

type upstreamServer struct {
	Name, Address string
	Weight        int  // 0 means the default weight
	Down          bool // the server gets no new connections
}

// service is a user-defined TCP service. Its servers are sorted by name.
type service struct {
	Name    string
	Listen  []upstreamListen
	Servers []upstreamServer
}

// upstreamListen is a listening address. An empty Address means all IPv4 addresses.
type upstreamListen struct {
	Address string
	Port    int
}

// loadBalancer adds a layer 4 proxy for all API servers, if the host runs one. kinstall writes
// separate configuration files and does not modify those of the distribution's packages.
func (c *compiler) loadBalancer(h inventory.Host) {
	b, ok := balancerOf(c.inventory)
	if !ok || !b.on(c.inventory, h) {
		return
	}
	var packages []StepID
	unit := resource.Unit{Name: b.unit, Idle: b.idle, Allowed: resource.Allowed{Booleans: b.allowed}}
	if b.webServer {
		unit.Allowed.Ports = []int{c.inventory.LoadBalancer.Port}
		for _, l := range c.inventory.LoadBalancer.Listeners {
			unit.Allowed.Ports = append(unit.Allowed.Ports, l.Port)
		}
	}
	for _, name := range b.packages {
		p := resource.Package{Name: name, Disables: b.disables[name]}
		packages, unit.Inputs = append(packages, c.add(h.Name, p)), append(unit.Inputs, p)
	}
	data := c.upstream(b, h)
	// Validating a configuration requires all files that it refers to.
	read := c.credentials(h, b.credentials...)
	credentials := inputSteps(h.Name, read)
	var earlier []StepID
	for _, f := range b.files {
		if f.folder {
			c.directory(h.Name, path.Dir(f.path), 0o755, packages)
		}
		var file resource.File
		if f.upstream {
			file = c.tested(h.Name, f.path, f.test, data, packages, credentials)
			c.drains(b, h.Name, file, data)
		} else {
			file = c.tested(h.Name, f.path, f.test, nil, packages, earlier)
		}
		earlier = append(earlier, step(h.Name, file)...)
		unit.Inputs = append(unit.Inputs, file)
		if !f.restart {
			unit.ReloadOn = append(unit.ReloadOn, file.ID())
		}
	}
	for _, input := range read {
		unit.Inputs = append(unit.Inputs, input)
		unit.ReloadOn = append(unit.ReloadOn, input.ID())
	}
	c.serving(h.Name, unit, c.balancerRollout(h, b), inputSteps(h.Name, unit.Inputs))
	c.virtualAddress(h, b)
}

// upstream returns the template data for a host's balancer.
func (c *compiler) upstream(b balancerKind, h inventory.Host) upstream {
	inv := c.inventory
	lb := inv.LoadBalancer
	data := upstream{
		Timeout: duration(lb.Timeout), Authority: caFile, Interval: duration(checkInterval(inv)), Ready: "200",
	}
	if !anonymousAsk(inv) {
		data.Ready = "401" // without anonymous access, a check shows only that the server responds
	}
	for _, m := range inv.With(inventory.RoleMaster) {
		data.Servers = append(data.Servers, upstreamServer{Name: m.Name, Address: hostPort(m.Address, APIServerPort), Weight: lb.Weights[m.Name]})
	}
	slices.SortFunc(data.Servers, func(a, b upstreamServer) int { return strings.Compare(a.Name, b.Name) })
	if b.local {
		data.Listen = []upstreamListen{{inventory.LocalAddress, lb.Port}}
		return data
	}
	endpoint := inv.Cluster.Endpoint.Address
	ipv6 := h.Address.Is6() && !h.Address.Is4In6() || endpoint.IsValid() && endpoint.Is6() && !endpoint.Is4In6()
	listen := func(port int) []upstreamListen {
		if !ipv6 { // a balancer would fail to start if it listened on IPv6 and IPv6 is disabled
			return []upstreamListen{{"", port}}
		}
		return []upstreamListen{{"", port}, {"::", port}}
	}
	data.Listen = listen(lb.Port)
	for _, l := range lb.Listeners {
		data.Services = append(data.Services, service{l.Name, listen(l.Port), c.targets(l)})
	}
	return data
}

// targets returns the backend servers of a user-defined listener.
func (c *compiler) targets(l *inventory.Listener) []upstreamServer {
	var servers []upstreamServer
	for _, h := range c.inventory.Hosts {
		if l.Takes(h) {
			servers = append(servers, upstreamServer{Name: h.Name, Address: hostPort(h.Address, l.TargetPort)})
		}
	}
	slices.SortFunc(servers, func(a, b upstreamServer) int { return strings.Compare(a.Name, b.Name) })
	return servers
}

// drains records, for each API server, a balancer configuration that sends it no new connections.
// Only balancers without health checks need this, and only if there is another API server.
func (c *compiler) drains(b balancerKind, host string, file resource.File, data upstream) {
	if len(data.Servers) < 2 || b.asks(c.inventory) {
		return
	}
	for i, s := range data.Servers {
		without := data
		without.Servers = slices.Clone(data.Servers)
		without.Servers[i].Down = true
		content := c.templates.Render(file.Path[1:], without)
		c.drained[s.Name] = append(c.drained[s.Name], Drain{Host: host, Unit: b.unit, File: file, Without: content})
	}
}

// replaceBalancers tells a new load balancer's unit which old balancer it replaces on its host. The
// old one keeps listening until the new one takes over the port.
func (d *Delta) replaceBalancers(gone []Item) {
	next, balanced := balancerOf(d.Plan.Inventory)
	if !balanced {
		return
	}
	leaving, created := map[StepID]bool{}, map[StepID]bool{}
	for _, item := range gone {
		leaving[item.Step.ID()] = true
	}
	for _, item := range d.Items {
		created[item.Step.ID()] = item.Change.Action == resource.Create
	}
	for _, item := range d.Items {
		unit, ok := item.Step.Resource.(resource.Unit)
		if !ok || unit.Name != next.unit {
			continue
		}
		// If HAProxy was already installed, the user may need its service: don't stop it.
		if !slices.ContainsFunc(next.packages, func(name string) bool {
			return created[NewStepID(item.Step.Host, resource.Package{Name: name}.ID())]
		}) {
			unit.Idle = nil
		}
		for _, b := range balancerKinds {
			if leaving[NewStepID(item.Step.Host, unitID(b.unit))] && !b.local && !next.local {
				unit.Replaces = append(unit.Replaces, resource.Replaced{Unit: b.unit, Quit: b.quit})
			}
		}
		item.Step.Resource = unit
	}
}

// server returns the API address for a host's components. A control-plane node uses its own API
// server, so that it depends on no other host.
func (c *compiler) server(h inventory.Host) string {
	switch {
	case h.Has(inventory.RoleMaster):
		return hostPort(h.Address, APIServerPort)
	case c.inventory.BalancesLocally():
		return net.JoinHostPort(inventory.LocalAddress, strconv.Itoa(c.inventory.LoadBalancer.Port))
	}
	return c.inventory.Cluster.Endpoint.String()
}

// anonymousAsk reports whether anonymous clients may query an API server's readiness. It parses the
// flag as API servers do: "False" and "0" also disable it.
func anonymousAsk(inv *inventory.Inventory) bool {
	on, err := strconv.ParseBool(inv.APIServer.Args["anonymous-auth"])
	return on || err != nil
}

// checkInterval returns how often a balancer polls each API server's readiness. With a balancer on
// every node, this limits a server to 500 to 1000 checks a second, each on its own connection.
func checkInterval(inv *inventory.Inventory) time.Duration {
	nodes := 0
	if b, ok := balancerOf(inv); ok && b.local {
		nodes = len(inv.Nodes())
	}
	switch {
	case nodes <= 500:
		return time.Second
	case nodes <= 2000:
		return 2 * time.Second
	default:
		return 5 * time.Second
	}
}

// shutdownDelay returns how long a terminating API server keeps serving while it reports that it is
// not ready. That is enough for the slowest balancer to check twice (the second check follows the
// first failure by half a second), plus one second.
func shutdownDelay(inv *inventory.Inventory) time.Duration {
	return checkInterval(inv) + 2*time.Second
}

// duration formats a duration for nginx and HAProxy.
func duration(d time.Duration) string {
	for _, unit := range []struct {
		of   time.Duration
		name string
	}{{time.Hour, "h"}, {time.Minute, "m"}, {time.Second, "s"}} {
		if d%unit.of == 0 {
			return strconv.FormatInt(int64(d/unit.of), 10) + unit.name
		}
	}
	return strconv.FormatInt(d.Milliseconds(), 10) + "ms"
}
