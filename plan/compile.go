package plan

import (
	"container/heap"
	"fmt"
	"net"
	"net/netip"
	"path"
	"strconv"

	"github.com/hashicorp/hcl/v2"

	"github.com/kinstall/kinstall/plan/distribution"
	"github.com/kinstall/kinstall/plan/hardening"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/templates"
)

// Compile returns the desired state of every host as a plan.
//
// The lock must hold a digest for each of Releases(inv) that the inventory does not pin; ProposeLock
// returns such a lock. The plan shows it as a change of the lock file, whose current content is
// before (nil if there is no file). files holds the content of each of OperatorFiles(inv).
//
// All errors are reported together as diagnostics, and the plan is then nil. The order of host
// blocks affects only the order of steps, never the content of a file.
func Compile(inv *inventory.Inventory, lock inventory.Lock, before []byte, authorities Authorities, files map[string][]byte) (*Plan, hcl.Diagnostics) {
	s, diags := desiredState(inv, lock, before, authorities, files)
	if s == nil {
		return nil, diags
	}
	return &Plan{Inventory: inv, Steps: s.steps, Addresses: s.addresses, fingerprints: s.fingerprints, keyring: s.keyring, keys: authorities.EncryptionKeys(), pki: s.pki}, diags
}

// state is the desired state of a cluster.
type state struct {
	steps        []Step // each after its dependencies
	addresses    []AddressRow
	fingerprints map[string]string // the inventory's settings as the history records them
	keyring      resource.Keyring  // the final encryption keys
	pki          *resource.PKICopy // describes the pki directory; nil if there is nothing to check
}

// desiredState runs all components. Its arguments and diagnostics are those of plan.Compile.
func desiredState(inv *inventory.Inventory, lock inventory.Lock, before []byte, authorities Authorities, files map[string][]byte) (*state, hcl.Diagnostics) {
	c := &compiler{
		builder:   newBuilder(inv, lock, authorities),
		templates: templates.New(),
		merges:    map[string][]byte{},
		releases:  map[string]Release{},
		drained:   map[string][]Drain{},
		modes:     map[string]uint32{},
		files:     files,
	}
	c.check()
	c.locate()
	if c.diags.HasErrors() {
		return nil, c.diags
	}
	c.names, c.own, c.requests = c.hostsBlock(), ownImages(inv), c.certificateRequests()
	c.namesCopy = copyOf(c.names)
	c.sorted = byName(inv.ContainerHosts())
	if inv.Network.Kind == inventory.NetworkRoutes {
		c.routes = c.routeTable()
		c.routesCopy = newFile(routesFile, c.templates.Render(routesFile[1:], map[string]any{"Routes": c.routes.Routes}))
	}
	c.block = blockPKI
	c.operator(before)
	for _, component := range []struct {
		block string
		add   func(inventory.Host)
	}{
		{blockPreparation, c.prepare}, {blockPKI, c.certificates}, {blockRuntime, c.runtime}, {blockNetwork, c.network}, {blockEtcd, c.etcd}, {blockBackup, c.backup},
		{blockLoadBalancer, c.loadBalancer}, {blockCluster, c.controlPlane}, {blockKubelet, c.kubelet}, {blockKubeProxy, c.kubeProxy},
	} {
		c.block = component.block
		for _, h := range inv.Hosts {
			component.add(h)
		}
	}
	c.block = blockCluster
	c.gates()
	c.hosts()
	if inv.Kubernetes() {
		c.rbac()
	}
	c.block = blockNetwork
	c.flannelStore(c.etcdAccess())
	if inv.Kubernetes() {
		c.block = blockDNS
		c.dns()
		c.block = blockCluster
		c.usable()
		c.block = blockNetwork
		c.policyObjects()
		c.block = blockAddon
		c.addons()
	}
	c.block = blockStep
	c.userSteps()
	if c.diags.HasErrors() {
		return nil, c.diags
	}
	return &state{steps: inOrder(c.steps), addresses: c.addresses(), fingerprints: c.fingerprints(), keyring: c.keyring(), pki: c.pki}, c.diags
}

// compiler is a builder with what all components share.
type compiler struct {
	builder
	templates *templates.Set
	merges    map[string][]byte       // see merged
	releases  map[string]Release      // by PinName
	subnets   map[string]netip.Prefix // by host
	subnetsV6 map[string]netip.Prefix // by host; none but with dual-stack
	files     map[string][]byte       // of the operator's machine, by path
	modes     map[string]uint32       // of files, by path
	names     resource.Block          // of /etc/hosts, the same on every host
	namesCopy resource.File           // of them
	own       []Release               // images that the user names
	requests  []resource.Object       // see certificateRequests
	drained   map[string][]Drain      // by the host of the API server that is sent nothing new
	sorted    []*inventory.Host       // with containers, by name
	pki       *resource.PKICopy       // see Plan.pki
	trusted   []string                // by firewalld, the same on every host
	// With static routes between hosts only, the same on every host.
	routes     *resource.RouteTable
	routesCopy resource.File
	diags      hcl.Diagnostics
}

func (c *compiler) fail(summary, detail string, args ...any) {
	c.diags = append(c.diags, &hcl.Diagnostic{Severity: hcl.DiagError, Summary: summary, Detail: fmt.Sprintf(detail, args...)})
}

func (c *compiler) warn(summary, detail string, args ...any) {
	c.diags = append(c.diags, &hcl.Diagnostic{Severity: hcl.DiagWarning, Summary: summary, Detail: fmt.Sprintf(detail, args...)})
}

// check reports what an inventory may say and this compiler can't do.
func (c *compiler) check() {
	inv := c.inventory
	for _, path := range OperatorFiles(inv) {
		if _, ok := c.files[path]; !ok {
			c.fail("File not readable", "%s, which the inventory names, was not read.", path)
		}
	}
	c.diags = append(c.diags, CheckPolicies(inv, c.files)...)
	c.checkAtRest()
	if _, ok := nthAddress(inv.Cluster.ServiceCIDR, dnsIndex); !ok {
		c.fail("Service network too small", "cluster.service_cidr is %s; the name service needs its address number %d.", inv.Cluster.ServiceCIDR, dnsIndex)
	}
	if _, ok := nthAddress(inv.Cluster.ServiceCIDRv6, dnsIndex); !ok && inv.DualStack() {
		c.fail("Service network too small", "cluster.service_cidr_v6 is %s; the name service needs its address number %d.", inv.Cluster.ServiceCIDRv6, dnsIndex)
	}
}

// locate finds a digest for every release and a subnet for every node.
func (c *compiler) locate() {
	images := map[string]Release{}
	for _, r := range Releases(c.inventory) {
		own, twice := images[r.Image]
		if !twice {
			own, twice = c.releases[r.Name]
		}
		if twice && r.IsImage() && r.Architecture == "" {
			c.fail("Image named twice", "artifacts.images has an archive for %q, which kinstall imports itself; put that archive into a mirror (artifacts.source) at %s.", r.Image, own.Location)
			continue
		}
		images[r.Image] = r
		c.releases[r.PinName()] = r
		if c.digest(r) == "" {
			what := r.Name + " " + r.Version
			if r.Version == "" {
				what = r.Image
			}
			c.fail("Unknown digest", "Nothing says what SHA-256 %s (%s) must have; pin it in artifacts.sha256 as %q.", what, r.Location, r.PinName())
		}
	}
	var err error
	if c.subnets, err = AllocateSubnets(c.inventory, c.lock); err == nil {
		c.subnetsV6, err = AllocateSubnetsV6(c.inventory, c.lock)
	}
	if err != nil {
		c.fail("Pod subnets can't be allocated", "%s.", err)
	}
	if flannelIn(c.inventory, inventory.StoreEtcd) {
		c.checkFlannelSubnets("pod_subnet_size", c.inventory.Cluster.PodSubnetSize, c.subnets)
		c.checkFlannelSubnets("pod_subnet_size_v6", c.inventory.Cluster.PodSubnetSizeV6, c.subnetsV6)
	}
}

// checkFlannelSubnets finds subnets that the lock file remembers from before
// the size was changed.
func (c *compiler) checkFlannelSubnets(attribute string, size int, subnets map[string]netip.Prefix) {
	for _, h := range c.inventory.ContainerHosts() {
		if subnet, ok := subnets[h.Name]; ok && subnet.Bits() != size {
			c.fail("Pod subnets of different sizes", "Host %q has the pod subnet %s; flannel in etcd wants them all of %d bits (cluster.%s).", h.Name, subnet, size, attribute)
		}
	}
}

// digest of a release: what the inventory pins, else what the lock file does.
func (c *compiler) digest(r Release) string {
	if sum := c.inventory.Artifacts.SHA256[r.PinName()]; sum != "" {
		return sum
	}
	return c.lock.Artifacts[r.Location]
}

// addresses is the address plan in inventory order.
func (c *compiler) addresses() []AddressRow {
	var rows []AddressRow
	for _, h := range c.inventory.Hosts {
		row := AddressRow{Host: h.Name, Address: h.Address.String()}
		if subnet, ok := c.subnets[h.Name]; ok {
			row.PodSubnet = subnet.String()
			if c.inventory.Network.Bridged() {
				row.Bridge = bridgeAddress(subnet).Addr().String()
				row.Routes = len(c.subnets) - 1 + max(len(c.subnetsV6)-1, 0)
			}
		}
		if h.AddressV6.IsValid() {
			row.AddressV6 = h.AddressV6.String()
		}
		if subnet, ok := c.subnetsV6[h.Name]; ok {
			row.PodSubnetV6 = subnet.String()
			if c.inventory.Network.Bridged() {
				row.BridgeV6 = bridgeAddress(subnet).Addr().String()
			}
		}
		rows = append(rows, row)
	}
	return rows
}

// file adds the file at a path, rendered from the template of the same name.
func (c *compiler) file(host, path string, data any, after ...[]StepID) resource.File {
	return c.content(host, path, c.templates.Render(path[1:], data), after...)
}

func (c *compiler) content(host, path string, content []byte, after ...[]StepID) resource.File {
	return c.shared(host, newFile(path, content), after...)
}

// shared adds a file that may be that of all hosts: one with a line for each of them is
// made once.
func (c *compiler) shared(host string, f resource.File, after ...[]StepID) resource.File {
	f.Mode = c.mode(f.Path)
	return c.place(host, f, after...)
}

// place adds a file after the directory that it lies in.
func (c *compiler) place(host string, f resource.File, after ...[]StepID) resource.File {
	c.add(host, f, append(after, c.parents(host, f.Path))...)
	return f
}

func newFile(path string, content []byte) resource.File {
	return resource.File{Path: path, Content: string(content), SHA256: resource.SHA256(content)}
}

// script adds a file as file does, to be run.
func (c *compiler) script(host, path string, data any, after ...[]StepID) resource.File {
	f := newFile(path, c.templates.Render(path[1:], data))
	f.Mode = 0o755
	return c.place(host, f, after...)
}

// tested adds a file as file does, which the program that reads it is asked about
// before it is written.
func (c *compiler) tested(host, path string, test resource.ConfigTest, data any, after ...[]StepID) resource.File {
	f := newFile(path, c.templates.Render(path[1:], data))
	f.Test = test
	for family, other := range distribution.Paths(path) {
		if f.Elsewhere == nil {
			f.Elsewhere = map[string]resource.File{}
		}
		there := newFile(other, c.templates.Render(other[1:], data))
		there.Test = test
		f.Elsewhere[family] = there
	}
	return c.place(host, f, after...)
}

// mode is what the table of hardening says of a file; 0 for the kind's default.
func (c *compiler) mode(path string) uint32 {
	mode, known := c.modes[path]
	if !known {
		mode = hardening.Mode(path, c.inventory.Cluster.Hardening, c.inventory.Cluster.Version)
		c.modes[path] = mode
	}
	return mode
}

// hardeningFlags are what the table of hardening sets of a program.
func (c *compiler) hardeningFlags(program string) map[string]string {
	return hardening.Flags(program, c.inventory.Cluster.Hardening, c.inventory.Cluster.Version)
}

// directory adds a directory; it may be added by several components. It does not wait for the
// one above it, which is made with it: all of a host's directories take one script.
func (c *compiler) directory(host, path string, mode uint32, after ...[]StepID) {
	c.add(host, resource.Directory{Path: path, Ownership: resource.Ownership{Mode: mode}}, after...)
}

// parents returns the step that makes the nearest managed directory above a path.
func (c *compiler) parents(host, of string) []StepID {
	for dir := path.Dir(of); dir != "/" && dir != "."; dir = path.Dir(dir) {
		id := NewStepID(host, resource.Directory{Path: dir}.ID())
		if _, ok := c.places[id]; ok {
			return []StepID{id}
		}
	}
	return nil
}

// release is that for a host's architecture.
func (c *compiler) release(h inventory.Host, name string) Release {
	if r, ok := c.releases[Release{Name: name, Architecture: h.Arch()}.PinName()]; ok {
		return r
	}
	return c.releases[name] // an archive of the user's
}

func (c *compiler) artifact(h inventory.Host, name string, after ...[]StepID) resource.Artifact {
	host, r := h.Name, c.release(h, name)
	a := resource.Artifact{Name: r.Name, Version: r.Version, Location: r.Location, SHA256: c.digest(r), Members: r.Members}
	// An external network may install its own build of the CNI plugins, as Calico does.
	a.Replaceable = r.Name == releaseCNI && c.inventory.Network.Kind == inventory.NetworkExternal
	for _, m := range r.Members {
		after = append(after, c.parents(host, m.To))
	}
	c.add(host, a, after...)
	return a
}

func (c *compiler) packages(host string, names ...string) []StepID {
	var ids []StepID
	for _, name := range names {
		ids = append(ids, c.add(host, resource.Package{Name: name}))
	}
	return ids
}

// unitDirectory holds the units that kinstall writes.
const unitDirectory = "/etc/systemd/system"

// unitFile adds a unit's file. Its template is the whole file unless data say more.
func (c *compiler) unitFile(host, name string, data any) resource.File {
	return c.file(host, unitDirectory+"/"+name, data)
}

// dropIn adds a drop-in of a unit. Its template lies beside those of units.
func (c *compiler) dropIn(host, unit, name, template string, data any, after ...[]StepID) resource.File {
	return c.content(host, unitDirectory+"/"+unit+".d/"+name, c.templates.Render(unitDirectory[1:]+"/"+template, data), after...)
}

// inputSteps are the steps that bring about what a unit or pod is started
// with: it is never started before them.
func inputSteps(host string, inputs []resource.Input) []StepID {
	var ids []StepID
	for _, input := range inputs {
		ids = append(ids, NewStepID(host, input.ID()))
	}
	return ids
}

// step names a step that another component adds, before or after.
func step(host string, r resource.Resource) []StepID {
	return []StepID{NewStepID(host, r.ID())}
}

func hostPort(address netip.Addr, port int) string {
	return net.JoinHostPort(address.String(), strconv.Itoa(port))
}

// inOrder sorts steps so that each stands after those it depends on, and
// otherwise as they were added. A cycle, or an edge to a step that does not
// exist, is a bug.
func inOrder(steps []Step) []Step {
	places := make(map[StepID]int, len(steps))
	for i, s := range steps {
		places[s.ID()] = i
	}
	followers, waiting := make([][]int, len(steps)), make([]int, len(steps))
	ready := indexHeap{}
	for i, s := range steps {
		for _, id := range s.After {
			before, ok := places[id]
			if !ok {
				panic(fmt.Sprintf("plan: %s waits for %s, which does not exist", s.ID(), id))
			}
			followers[before] = append(followers[before], i)
		}
		if waiting[i] = len(s.After); waiting[i] == 0 {
			ready = append(ready, i) // sorted, so it is a heap
		}
	}
	ordered := make([]Step, 0, len(steps))
	for len(ready) > 0 {
		i := heap.Pop(&ready).(int)
		ordered = append(ordered, steps[i])
		for _, j := range followers[i] {
			if waiting[j]--; waiting[j] == 0 {
				heap.Push(&ready, j)
			}
		}
	}
	if len(ordered) < len(steps) {
		for i, s := range steps {
			if waiting[i] > 0 {
				panic(fmt.Sprintf("plan: %s waits for itself", s.ID()))
			}
		}
	}
	return ordered
}

type indexHeap []int

func (h indexHeap) Len() int           { return len(h) }
func (h indexHeap) Less(i, j int) bool { return h[i] < h[j] }
func (h indexHeap) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }

// Push implements heap.Interface.
func (h *indexHeap) Push(x any) { *h = append(*h, x.(int)) }

// Pop implements heap.Interface.
func (h *indexHeap) Pop() any {
	old := *h
	last := old[len(old)-1]
	*h = old[:len(old)-1]
	return last
}
