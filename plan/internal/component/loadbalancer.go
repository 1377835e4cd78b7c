package component

import (
	"net"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// BalancerKind describes one type of load balancer, such as nginx: its packages and files, and the
// behaviour that other components rely on.
type BalancerKind struct {
	Kind     string
	Packages []string
	// The field "disables" maps a package name to a symlink that the package installs, such as
	// nginx's default site. kinstall disables that symlink. See resource.Package.
	disables map[string]string
	Unit     string // the systemd unit, which reloads or restarts when a file or package changes
	Program  string // process name
	Files    []balancerFile
	// credentials are the PKI files that the balancer reads with its configuration.
	credentials []string
	// Local is true if every node runs an instance for its own use. Otherwise the load balancer
	// runs on the hosts that the inventory lists for it.
	Local bool
	// The field Quit names the signal that makes the balancer stop listening but keep its open
	// connections.
	Quit string
	// The field Listens holds the pattern that finds the API's listening port in the balancer's
	// configuration. It is nil if no other host connects to the balancer.
	Listens *regexp.Regexp
	// The field "allowed" lists the SELinux booleans that the balancer needs to connect to API
	// servers.
	allowed []string
	// webServer is true if SELinux treats the balancer as a web server, which may listen on only a
	// few ports.
	webServer bool
	// beforeStart is the unit's resource.Unit.BeforeStart.
	beforeStart string
	// The field "idle" lists the systemd units that the balancer's packages start but that kinstall
	// does not need.
	idle []string
	// The function in the field Asks reports whether the balancer polls each API server's
	// readiness. Such a balancer notices that a server is shutting down, and stops sending it new
	// connections (see ShutdownDelay). For a balancer that does not poll, kinstall must mark the
	// server as down in the balancer's configuration before it restarts the server.
	Asks func(*inventory.Inventory) bool
}

// balancerFile is a configuration file of a load balancer. It is rendered from the template that
// has the same path.
type balancerFile struct {
	Path string
	// Upstream is true if the file lists the API servers and listeners. The file's template is then
	// rendered with the upstream struct as its data.
	Upstream bool
	// The field "restart" is true if a change to the file needs a restart. Other files need only a
	// reload.
	restart bool
	// folder is true if kinstall creates the file's directory.
	folder bool
	test   resource.ConfigTest // validates the file before it is written
}

// BalancerKinds describes each type of load balancer in inventory.BalancerKinds. The last element
// is the user's external load balancer, which kinstall neither installs nor reconfigures.
var BalancerKinds = []BalancerKind{
	NginxBalancer(), haproxyBalancer(), localBalancer(),
	{Kind: inventory.BalancerExternal, Asks: func(*inventory.Inventory) bool { return true }},
}

// BalancerOf returns the description of an inventory's load balancer, or false if the inventory has
// none.
func BalancerOf(inv *inventory.Inventory) (BalancerKind, bool) {
	if inv.LoadBalancer == nil {
		return BalancerKind{}, false
	}
	for _, b := range BalancerKinds {
		if b.Kind == inv.LoadBalancer.Kind {
			return b, true
		}
	}
	panic("plan: load balancer " + inv.LoadBalancer.Kind + " is not described")
}

// BalancersKnown returns the process names of the balancers that kinstall installed on a host. It
// checks the state file and also the configuration files, because an interrupted apply may not have
// recorded a balancer.
func BalancersKnown(facts fact.Set) []string {
	var programs []string
	for _, b := range BalancerKinds {
		known := facts.Host.State.Resources[string(layout.UnitID(b.Unit))] != nil
		for _, f := range b.Files {
			found, err := facts.File(f.Path)
			known = known || f.Upstream && err == nil && found.Exists
		}
		if known {
			programs = append(programs, b.Program)
		}
	}
	return programs
}

// PortIn returns the API's listening port in a configuration, or 0 if there is none.
func (b BalancerKind) PortIn(config []byte) int {
	if b.Listens == nil {
		return 0
	}
	found := b.Listens.FindSubmatch(config)
	if found == nil {
		return 0
	}
	port, _ := strconv.Atoi(string(found[1]))
	return port
}

// On reports whether a host runs this load balancer.
func (b BalancerKind) On(inv *inventory.Inventory, h inventory.Host) bool {
	if b.Local {
		return h.IsNode()
	}
	return inv.Balances(h.Name)
}

// onBalanced matches hosts whose load balancer reads the given PKI file.
func onBalanced(credential string) Condition {
	return func(inv *inventory.Inventory, h inventory.Host) bool {
		b, ok := BalancerOf(inv)
		return ok && b.On(inv, h) && slices.Contains(b.credentials, credential)
	}
}

// upstream is the template data for a balancer's configuration files.
type upstream struct {
	failover
	Listen  []upstreamListen
	Timeout string // for idle connections, such as "1h"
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
func (c *Compiler) loadBalancer(h inventory.Host) {
	b, ok := BalancerOf(c.Inventory)
	if !ok || !b.On(c.Inventory, h) {
		return
	}
	var packages []model.StepID
	unit := resource.Unit{Name: b.Unit, Idle: b.idle, BeforeStart: b.beforeStart, Allowed: resource.Allowed{Booleans: b.allowed}}
	if b.webServer {
		unit.Allowed.Ports = []int{c.Inventory.LoadBalancer.ListenPort()}
		for _, l := range c.Inventory.LoadBalancer.Listeners {
			unit.Allowed.Ports = append(unit.Allowed.Ports, l.Port)
		}
	}
	for _, name := range b.Packages {
		p := resource.Package{Name: name, Disables: b.disables[name]}
		packages, unit.Inputs = append(packages, c.Add(h.Name, p)), append(unit.Inputs, p)
	}
	if !h.RunsContainers() && b.Kind == inventory.BalancerHAProxy {
		packages = append(packages, c.packages(h.Name, "procps")...) // the unit reloads HAProxy with /bin/kill
	}
	data := c.upstream(b, h)
	// The PKI files are written first, because the balancer can validate its configuration only if
	// all files that it refers to exist.
	read := c.credentials(h, b.credentials...)
	credentials := model.InputSteps(h.Name, read)
	var earlier []model.StepID
	for _, f := range b.Files {
		if f.folder {
			c.directory(h.Name, path.Dir(f.Path), 0o755, packages)
		}
		var file resource.File
		if f.Upstream {
			file = c.validatedFile(h.Name, f.Path, f.test, data, packages, credentials)
			c.drains(b, h.Name, file, data)
		} else {
			file = c.validatedFile(h.Name, f.Path, f.test, nil, packages, earlier)
		}
		earlier = append(earlier, model.IDOf(h.Name, file)...)
		unit.Inputs = append(unit.Inputs, file)
		if !f.restart {
			unit.ReloadOn = append(unit.ReloadOn, file.ID())
		}
	}
	for _, input := range read {
		unit.Inputs = append(unit.Inputs, input)
		unit.ReloadOn = append(unit.ReloadOn, input.ID())
	}
	if len(read) > 0 {
		// With earlier versions of kinstall, HAProxy read CAFile. Dropping that input needs no restart.
		unit.ReloadOn = append(unit.ReloadOn, resource.AuthorityFile{Path: layout.CAFile}.ID())
	}
	c.addService(h.Name, unit, c.balancerRollout(h, b), model.InputSteps(h.Name, unit.Inputs))
	c.virtualAddress(h, b)
}

// upstream returns the template data for a host's balancer.
func (c *Compiler) upstream(b BalancerKind, h inventory.Host) upstream {
	inv := c.Inventory
	lb := inv.LoadBalancer
	data := upstream{failover: newFailover(lb.ListenPort(), CheckInterval(inv), serverGrace, serverHold), Timeout: duration(lb.Timeout)}
	data.CAFile, data.Ready, data.Neighbors = layout.HAProxyCAFile, "200", c.neighbors(h)
	if !anonymousAsk(inv) {
		data.Ready = "401" // without anonymous access, the API server answers every health check with 401
	}
	for _, m := range inv.With(inventory.RoleMaster) {
		data.Servers = append(data.Servers, upstreamServer{Name: m.Name, Address: HostPort(m.Address, layout.APIServerPort), Weight: lb.Weights[m.Name]})
	}
	slices.SortFunc(data.Servers, func(a, b upstreamServer) int { return strings.Compare(a.Name, b.Name) })
	if b.Local {
		data.Listen = []upstreamListen{{inventory.LocalAddress, lb.ListenPort()}}
		return data
	}
	endpoint := inv.Cluster.Endpoint.Address
	ipv6 := h.Address.Is6() && !h.Address.Is4In6() || endpoint.IsValid() && endpoint.Is6() && !endpoint.Is4In6()
	listen := func(port int) []upstreamListen {
		if !ipv6 { // listen only on IPv4: IPv6 may be disabled on the host, and the balancer would then fail to start
			return []upstreamListen{{"", port}}
		}
		return []upstreamListen{{"", port}, {"::", port}}
	}
	data.Listen = listen(lb.ListenPort())
	for _, l := range lb.Listeners {
		data.Services = append(data.Services, service{l.Name, listen(l.Port), c.targets(l)})
	}
	return data
}

// The targets method returns the backend servers of a user-defined listener.
func (c *Compiler) targets(l *inventory.Listener) []upstreamServer {
	var servers []upstreamServer
	for _, h := range c.Inventory.Hosts {
		if l.Takes(h) {
			servers = append(servers, upstreamServer{Name: h.Name, Address: HostPort(h.Address, l.TargetPort)})
		}
	}
	slices.SortFunc(servers, func(a, b upstreamServer) int { return strings.Compare(a.Name, b.Name) })
	return servers
}

// The drains method renders one variant of a load balancer's configuration for each API server. The
// variant marks that server as down. The rolling update uses the variant while it restarts the
// server. No variants are needed if the balancer polls the servers' readiness, or if there is only
// one API server.
func (c *Compiler) drains(b BalancerKind, host string, file resource.File, data upstream) {
	if len(data.Servers) < 2 || b.Asks(c.Inventory) {
		return
	}
	for i, s := range data.Servers {
		without := data
		without.Servers = slices.Clone(data.Servers)
		without.Servers[i].Down = true
		content := c.Templates.Render(file.Path[1:], without)
		c.drained[s.Name] = append(c.drained[s.Name], model.Drain{Host: host, Unit: b.Unit, File: file, Without: content})
	}
}

// The server method returns the API address for a host's components. A control-plane node uses its
// own API server, so that it depends on no other host.
func (c *Compiler) server(h inventory.Host) string {
	switch {
	case h.Has(inventory.RoleMaster):
		return HostPort(h.Address, layout.APIServerPort)
	case c.Inventory.BalancesLocally():
		return net.JoinHostPort(inventory.LocalAddress, strconv.Itoa(c.Inventory.LoadBalancer.ListenPort()))
	}
	return c.Inventory.Cluster.Endpoint.String()
}

// anonymousAsk reports whether anonymous clients may query an API server's readiness. It parses the
// anonymous-auth flag as API servers do, so "False" and "0" also mean false.
func anonymousAsk(inv *inventory.Inventory) bool {
	on, err := strconv.ParseBool(inv.APIServer.Args["anonymous-auth"])
	return on || err != nil
}

// CheckInterval returns how often a balancer polls each API server's readiness. Each poll opens a
// connection. If every node has a balancer, the interval grows with the number of nodes, so that an
// API server gets at most about 1000 polls a second.
func CheckInterval(inv *inventory.Inventory) time.Duration {
	nodes := 0
	if b, ok := BalancerOf(inv); ok && b.Local {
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

// ShutdownDelay returns how long a terminating API server keeps serving while it reports that it is
// not ready. HAProxy notices that within CheckInterval, and stops using the server within another
// statePoll. The rest of the delay is a safety margin.
func ShutdownDelay(inv *inventory.Inventory) time.Duration {
	return CheckInterval(inv) + 2*time.Second
}

// The duration function formats a duration for nginx and HAProxy.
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
