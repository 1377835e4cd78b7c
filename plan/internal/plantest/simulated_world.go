package plantest

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/component"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// badLevel is an invalid log level. A simulated process that reads it at startup fails.
const badLevel = "no-such-level"

// World is a simulated set of hosts with their cluster. It models what a plan can query:
// files, processes with the files that they loaded at startup, and the hosts' state files. The
// tests check the invariants of a whole run.
type World struct {
	tb    testing.TB
	CA    CA
	Clock time.Time
	Hosts map[string]*simHost
	Nodes map[string]fact.Node
	// The field registered holds the names of the nodes that have registered with the API.
	registered map[string]bool
	objects    map[string]string // manifests by key
	keys       map[string]string // etcd's keys
	access     fact.EtcdAccess   // etcd's users and roles
	NoQuorum   bool              // etcd reports that it has no quorum
	// Deprecated holds each API server's report of deprecated APIs, by host. The field
	// Pods holds the pods on each node.
	Additions  fact.Additions
	Deprecated map[string]fact.Deprecated
	Pods       map[string][]fact.NodePod
	// If the callback "started" is set, it is called each time a process starts.
	Started func(host, name string, p *SimProcess)
	Etcd    simEtcd
	// intercept, if not nil, is called before each step. If it returns true, it has executed the
	// step, and the simulation does not.
	Intercept func(host string, item plan.Item) (_ fact.Record, done bool)
}

type simHost struct {
	Files     map[string]fact.File
	Answers   map[fact.Key]any // answers to queries that are not about files or processes
	routes    resource.StaticRoutes
	swap      bool
	docker0   string
	Processes map[string]*SimProcess // by unit or pod
	State     fact.State             // the state file on the host's disk
	kept      map[string]fact.File
	Down      bool   // powered off
	Free      int64  // free disk space in bytes; 0 means plenty
	member    uint64 // the ID of the etcd member whose data is on the host; 0 for none
}

// SimProcess is the process of a unit or a static pod.
type SimProcess struct {
	pod   bool
	reads []string
	// Loaded holds the digests of the files that the process read at its last start.
	Loaded    map[string]string
	Starts    int
	began     time.Time
	Running   bool
	starting  bool // the process has started and will soon be running
	Unhealthy bool // the process failed to start
	// withKubelet is true for a pod that was restarted because its kubelet restarted.
	withKubelet bool
	// Version is the Kubernetes version in the process's binary or manifest, or "" if the process
	// is not part of Kubernetes.
	Version string
	// port is the port on which a load balancer listens, or 0 for other processes.
	port int
	// Only is used to inject a fault. If it is not nil, it maps paths to digests, and
	// the process fails to start unless its files have exactly these digests.
	Only map[string]string
}

func (p *SimProcess) identity() string {
	if p == nil || !p.Running {
		return ""
	}
	return fmt.Sprint("start ", p.Starts)
}

func NewWorld(tb testing.TB, a CA) *World {
	return &World{
		tb: tb, CA: a, Clock: BenchTime, Hosts: map[string]*simHost{}, Nodes: map[string]fact.Node{}, registered: map[string]bool{}, objects: map[string]string{}, keys: map[string]string{},
	}
}

// Host returns a host, and creates a fresh one on first use.
func (w *World) Host(name string) *simHost {
	if w.Hosts[name] == nil {
		w.Hosts[name] = &simHost{
			Files: map[string]fact.File{}, Answers: map[fact.Key]any{}, swap: true, Processes: map[string]*SimProcess{}, kept: map[string]fact.File{},
			State: fact.State{Version: fact.StateVersion, Resources: map[string]*fact.Record{}},
		}
		w.Write(name, "/etc/hosts", []byte("127.0.0.1 localhost\n"), resource.Ownership{Mode: 0o644})
		w.Write(name, "/etc/fstab", []byte("/dev/sda1 / ext4 defaults 0 1\n"), resource.Ownership{Mode: 0o644})
	}
	return w.Hosts[name]
}

// The method pass advances the clock by a second.
func (w *World) pass() { w.Clock = w.Clock.Add(time.Second) }

func (w *World) Put(host, path string, file fact.File) {
	w.pass()
	file.Owner, file.Group, file.CTime = cmp.Or(file.Owner, "root"), cmp.Or(file.Group, "root"), w.Clock
	w.Host(host).Files[path] = file
}

func (w *World) Write(host, path string, content []byte, own resource.Ownership) string {
	sum := resource.SHA256(content)
	w.pass()
	w.Put(host, path, fact.File{Exists: true, Type: "file", Mode: own.Mode, SHA256: sum, Content: content, HasContent: true, MTime: w.Clock})
	return sum
}

// The method "has" reports whether a process with an injected fault may start. The first map holds
// the required digests by path, and each of those files must be on the host. The second map holds
// the digests that the process has loaded, and each of them must be in the first map.
//
// The required files are looked up on the host and not in the second map. After a rollback, the
// simulation still gives the process the file list of the new configuration, which may lack a file
// of the old configuration.
func (h *simHost) has(only, loaded map[string]string) bool {
	for path, sum := range only {
		if h.Files[path].SHA256 != sum {
			return false
		}
	}
	for path, sum := range loaded {
		if only[path] != sum {
			return false
		}
	}
	return true
}

// Start starts or restarts a simulated process. The process fails if, for example, one of the files
// in reads contains badLevel.
func (w *World) Start(host, name string, pod bool, reads []string) {
	w.pass()
	h := w.Host(host)
	p := h.Processes[name]
	if p == nil {
		p = &SimProcess{pod: pod}
		h.Processes[name] = p
	}
	p.reads = reads
	was := p.Version
	p.Loaded = map[string]string{}
	p.Starts++
	p.began, p.Running, p.withKubelet = w.Clock, false, false
	p.starting = true
	for path, file := range h.Files {
		if slices.Contains(reads, path) || strings.HasPrefix(path, "/etc/systemd/system/"+name+".d/") {
			p.Loaded[path] = file.SHA256
			if v := versionIn(name, path, file.Content); v != "" {
				p.Version = v
			}
			for _, b := range component.BalancerKinds {
				if b.Unit == name && b.Listens != nil && b.Listens.Match(file.Content) {
					p.port = b.PortIn(file.Content)
				}
			}
			if bytes.Contains(file.Content, []byte(badLevel)) {
				p.starting = false
			}
		}
	}
	if p.Only != nil && !h.has(p.Only, p.Loaded) {
		p.starting = false
	}
	if name == layout.EtcdService && p.starting {
		p.starting = w.joins(host)
	}
	p.Unhealthy = !p.starting
	if w.Started != nil {
		w.Started(host, name, p)
	}
	if name == plan.KubeletUnit && was != "" && p.starting && inventory.MinorsBetween(was, p.Version) != 0 {
		// A kubelet of another minor version restarts the static pods.
		for _, pod := range slices.Sorted(maps.Keys(h.Processes)) {
			if h.Processes[pod].pod {
				w.Start(host, pod, true, h.Processes[pod].reads)
				h.Processes[pod].withKubelet = true
			}
		}
	}
}

// versionMark precedes the version in a simulated binary.
const versionMark = "version v"

// versionIn returns the Kubernetes version in a process's own binary or manifest, or "" for any
// other file.
func versionIn(process, path string, content []byte) string {
	switch {
	case process == plan.KubeletUnit && path == "/usr/local/bin/kubelet", process == layout.KubeProxyUnit && path == "/usr/local/bin/kube-proxy":
		_, version, _ := bytes.Cut(content, []byte(versionMark))
		return string(version)
	case path == layout.ManifestPath(process):
		if found := ImageVersion.FindSubmatch(content); found != nil {
			return string(found[1])
		}
	}
	return ""
}

var ImageVersion = regexp.MustCompile(`image: "[^"]*:v([0-9.]+)"`)

// ComeUp moves all starting processes to the running state.
func (w *World) ComeUp() {
	for _, h := range w.Hosts {
		for _, p := range h.Processes {
			if p.starting && !h.Down {
				p.starting, p.Running = false, true
			}
		}
	}
	w.serveMembers()
}

func (w *World) PowerCut(host string) {
	h := w.Host(host)
	h.Down = true
	for _, p := range h.Processes {
		p.Running, p.starting = false, false
	}
}

// powerOn starts a host's processes with the files on its disk.
func (w *World) powerOn(host string) {
	h := w.Host(host)
	h.Down = false
	for _, name := range slices.Sorted(maps.Keys(h.Processes)) {
		w.Start(host, name, h.Processes[name].pod, h.Processes[name].reads)
	}
	w.ComeUp()
}

func (w *World) Runs(host, process string) bool {
	p := w.Host(host).Processes[process]
	return p != nil && p.Running
}

// The method up returns two counts: the hosts with the given role that run the given process, and
// all hosts with that role.
func (w *World) up(inv *inventory.Inventory, role, process string) (up, all int) {
	for _, h := range inv.With(role) {
		all++
		if w.Runs(h.Name, process) {
			up++
		}
	}
	return up, all
}

func (w *World) api(inv *inventory.Inventory) bool {
	up, _ := w.up(inv, inventory.RoleMaster, layout.APIServerPod)
	return up > 0 && w.quorum()
}

func (w *World) ready(inv *inventory.Inventory, host string) bool {
	return w.Runs(host, plan.KubeletUnit) && (w.Runs(host, "containerd.service") || w.Runs(host, "docker.service")) && w.connected(inv, host)
}

// connected reports whether a node reaches the API: on its own host, through its own load balancer,
// or through a powered host that answers at the endpoint.
func (w *World) connected(inv *inventory.Inventory, node string) bool {
	if inv.BalancesLocally() || slices.ContainsFunc(inv.With(inventory.RoleMaster), func(h *inventory.Host) bool { return h.Name == node }) {
		return true
	}
	all, up := 0, 0
	for _, h := range inv.Hosts {
		if h.Address == inv.Cluster.Endpoint.Address || inv.VirtualAddress().IsValid() && inv.Balances(h.Name) {
			if all++; !w.Host(h.Name).Down {
				up++
			}
		}
	}
	return up > 0 || all == 0 // an endpoint outside the inventory never fails
}

var errNot = errors.New("does not hold")

// The method passes evaluates a health check step (a gate) once.
func (w *World) passes(inv *inventory.Inventory, g resource.Gate) bool {
	if len(g.Without) == 0 {
		return w.holds(inv, g.Check)
	}
	return w.quorum() && !slices.ContainsFunc(inv.With(inventory.RoleEtcd), func(h *inventory.Host) bool {
		return !slices.Contains(g.Without, h.Name) && !w.Runs(h.Name, layout.EtcdService)
	})
}

// The method holds reports whether a health check passes now. It simulates the checks in package
// provision.
func (w *World) holds(inv *inventory.Inventory, c resource.Check) bool {
	switch c.Kind {
	case resource.CheckEtcd:
		return w.holdsEtcd(inv, c)
	case resource.CheckEtcdWithout:
		for _, m := range w.Etcd.Members {
			if m.host != c.Host && !m.learner && !w.memberRuns(m) {
				return false
			}
		}
		return true
	case resource.CheckAPIServer:
		return w.Runs(c.Host, layout.APIServerPod) && w.quorum()
	case resource.CheckHealthz:
		u, err := url.Parse(c.URL)
		if err != nil {
			w.tb.Fatal(err)
		}
		process := map[string]string{"10257": layout.ControllerPod, "10259": layout.SchedulerPod, "10256": "kube-proxy.service"}[u.Port()]
		if process == "" {
			w.tb.Fatalf("nobody is known to answer at %s", c.URL)
		}
		return w.Runs(c.Host, process) && w.connected(inv, c.Host)
	case resource.CheckDocker:
		return w.Runs(c.Host, "docker.service")
	case resource.CheckContainerd:
		return w.Runs(c.Host, "containerd.service")
	case resource.CheckEndpoint:
		if !w.api(inv) {
			return false
		}
		balancer, ok := component.BalancerOf(inv)
		if !ok {
			return true
		}
		if c.Host != "" {
			at := w.Host(c.Host).Processes[balancer.Unit]
			return w.Runs(c.Host, balancer.Unit) && (at.port == inv.LoadBalancer.ListenPort() || at.port == c.OldPort)
		}
		return slices.ContainsFunc(inv.LoadBalancer.Hosts, func(host string) bool { return w.Runs(host, balancer.Unit) })
	case resource.CheckNode:
		return w.api(inv) && w.ready(inv, c.Host)
	}
	// All other checks pass. The caller checks processes itself, and the simulated network never
	// fails.
	return true
}

// Observe answers a plan's queries.
func (w *World) Observe(p *plan.Plan) plan.Observed {
	w.pass()
	w.ComeUp()
	observed := plan.Observed{Hosts: map[string]plan.Observation{}, Elsewhere: map[string]plan.Observation{}, Cluster: fact.NewSet(fact.Host{})}
	planned := p.Hosts()
	for _, h := range p.Inventory.Hosts {
		into, queries := observed.Hosts, p.Queries
		switch {
		case slices.Contains(planned, h.Name):
		case slices.Contains(p.ElsewhereAsked(), h.Name):
			into, queries = observed.Elsewhere, p.ElsewhereQueries
		default:
			continue
		}
		if w.Host(h.Name).Down {
			into[h.Name] = plan.Observation{Err: errors.New("no route to host")}
			continue
		}
		into[h.Name] = plan.Observation{Facts: w.Facts(h, queries(h.Name))}
	}
	leaving := p.Departures(observed)
	observed.Leaving = map[string]plan.Observation{}
	for _, l := range leaving {
		if w.Host(l.Name).Down {
			observed.Leaving[l.Name] = plan.Observation{Err: errors.New("no route to host")}
			continue
		}
		state := w.Host(l.Name).State
		state.Resources = maps.Clone(state.Resources)
		observed.Leaving[l.Name] = plan.Observation{Facts: fact.NewSet(fact.Host{State: state})}
	}
	inv := p.Inventory
	w.observeMembers(observed)
	for _, q := range append(p.Queries(plan.Cluster), p.DepartureQueries(leaving)...) {
		switch {
		case q.Kind == fact.KindEtcd && w.quorum():
			found := fact.Etcd{Keys: map[string]string{}}
			for key, value := range w.keys {
				if strings.HasPrefix(key, q.Name) {
					found.Keys[key] = value
				}
			}
			observed.Cluster.Put(q.Key(), found)
		case q.Kind == fact.KindEtcdAccess && w.quorum():
			observed.Cluster.Put(q.Key(), w.access)
		case !w.api(inv):
		case q.Kind == fact.KindNode:
			node := w.Nodes[q.Name]
			if p := w.Host(q.Name).Processes[plan.KubeletUnit]; p != nil {
				w.registered[q.Name] = true
				node.Kubelet = p.Version
			}
			node.Exists = w.registered[q.Name]
			node.Ready = w.ready(inv, q.Name)
			observed.Cluster.Put(q.Key(), node)
		case q.Kind == fact.KindObject:
			live, ok := w.objects[q.Name]
			observed.Cluster.Put(q.Key(), fact.Object{Exists: ok, Live: live, Planned: string(q.Manifest), Managed: ok, Applied: resource.SHA256([]byte(live))})
		}
	}
	for _, q := range p.LaterQueries(observed) {
		switch node, err := observed.Cluster.Node(q.Name); {
		case q.Kind == fact.KindDeprecated:
			observed.Cluster.Put(q.Key(), w.Deprecated[q.Name])
		case q.Kind == fact.KindAdditions:
			observed.Cluster.Put(q.Key(), w.Additions)
		case err == nil:
			node.Pods = w.Pods[q.Name]
			observed.Cluster.Put(q.Key(), node)
		}
	}
	return observed
}

// Facts answers the queries to one host.
func (w *World) Facts(h inventory.Host, queries []fact.Query) fact.Set {
	host := w.Host(h.Name)
	state := host.State
	state.Resources = maps.Clone(state.Resources)
	facts := fact.NewSet(fact.Host{
		Hostname: h.Name, OS: "debian", Architecture: "amd64", Time: w.Clock, MachineID: "machine of " + h.Name,
		Addresses: []string{h.Address.String()}, DiskFree: map[string]int64{"/": cmp.Or(host.Free, 100<<30)}, State: state,
		Interfaces: map[string][]string{},
	})
	if h.AddressV6.IsValid() {
		facts.Host.Addresses = append(facts.Host.Addresses, h.AddressV6.String())
	}
	if host.swap {
		facts.Host.SwapActive = []string{"/dev/sda2"}
	}
	if host.docker0 != "" {
		facts.Host.Interfaces[resource.DockerBridge] = []string{host.docker0}
	}
	for _, q := range queries {
		facts.Put(q.Key(), w.answer(host, q))
	}
	return facts
}

func (w *World) answer(host *simHost, q fact.Query) any {
	switch q.Kind {
	case fact.KindFile:
		file := host.Files[q.Name]
		if q.Block {
			content := string(file.Content)
			if i, j := strings.Index(content, "# BEGIN kinstall"), strings.Index(content, "# END kinstall"); i >= 0 && j > i {
				end := j + strings.IndexByte(content[j:], '\n') + 1
				file.BlockAsWanted = resource.SHA256([]byte(content[i:end])) == q.WantSHA256
			}
		}
		if !q.Content || file.SHA256 == q.WantSHA256 || file.BlockAsWanted {
			file.Content, file.HasContent = nil, false
		}
		return file
	case fact.KindUnit:
		process := host.Processes[q.Name]
		switch {
		case process == nil:
			return fact.Unit{LoadState: "not-found", ActiveState: "inactive"}
		case process.Running:
			return fact.Unit{LoadState: "loaded", ActiveState: "active", SubState: "running", UnitFileState: "enabled",
				Started: process.identity(), StartedTime: process.began, Age: w.Clock.Sub(process.began)}
		case process.Unhealthy:
			return fact.Unit{LoadState: "loaded", ActiveState: "activating", SubState: "auto-restart", UnitFileState: "enabled",
				NRestarts: 3, Result: "exit-code", ExecMainCode: 1, ExecMainStatus: 1}
		}
		return fact.Unit{LoadState: "loaded", ActiveState: "inactive", UnitFileState: "enabled"}
	case fact.KindCondition:
		return []string(nil)
	case fact.KindStaticPod:
		process := host.Processes[q.Name]
		if process == nil {
			return fact.Pod{}
		}
		pod := fact.Pod{UID: "manifest", Started: process.identity(), StartedTime: process.began, Age: w.Clock.Sub(process.began), Running: process.Running}
		if process.Unhealthy {
			pod.Attempt = 3
		}
		return pod
	case fact.KindRoutes:
		routes := fact.Routes{}
		if host.routes.Table == nil {
			return routes
		}
		if host.routes.Table.SHA256 == q.WantSHA256 {
			return fact.Routes{AsWanted: true}
		}
		for _, r := range host.routes.Routes() {
			routes.Routes = append(routes.Routes, fact.HostRoute{Destination: r.Destination, Route: fact.Route{Exists: true, Via: r.Via}})
		}
		return routes
	case fact.KindPath:
		return fact.Path{Answers: true, Fits: true}
	case fact.KindNeighbor:
		return fact.Neighbor{}
	case fact.KindEtcdData:
		if host.member == 0 {
			return fact.EtcdData{}
		}
		return fact.EtcdData{MemberID: host.member, ClusterID: simClusterID}
	}
	if value, ok := host.Answers[q.Key()]; ok {
		return value
	}
	switch q.Kind {
	case fact.KindCertificates:
		return fact.Certificates{}
	case fact.KindPackage:
		return fact.Package{}
	case fact.KindRoute:
		return fact.Route{}
	case fact.KindSwitch:
		return fact.Switch{}
	case fact.KindModule:
		return fact.Value{Value: fact.Loadable}
	case fact.KindImage:
		return fact.Image{Observable: host.Processes["containerd.service"] != nil && host.Processes["containerd.service"].Running}
	case fact.KindDockerImage:
		return fact.Image{Observable: host.Processes["docker.service"] != nil && host.Processes["docker.service"].Running}
	}
	return fact.Value{}
}

// Read returns the paths of the files that a process reads at startup.
func Read(inputs []resource.Input, more ...string) []string {
	paths := more
	for _, input := range inputs {
		for _, q := range input.Queries() {
			if q.Kind == fact.KindFile {
				paths = append(paths, q.Name)
			}
		}
	}
	return paths
}

// carryOut brings a resource to its desired state, as package provision does. The parameter digests
// holds the digests of the resource's inputs.
func (w *World) carryOut(host string, item plan.Item, digests map[string]string) fact.Record {
	change := item.Change
	if w.Intercept != nil {
		if record, done := w.Intercept(host, item); done {
			return record
		}
	}
	if host == plan.Operator {
		return change.Record
	}
	if host == plan.Cluster {
		return w.carryOutOnCluster(item)
	}
	h := w.Host(host)
	w.pass()
	know := func(kind fact.Kind, name string, value any) fact.Record {
		h.Answers[fact.Key{Kind: kind, Name: name}] = value
		return change.Record
	}
	switch r := item.Step.Resource.(type) {
	case resource.File:
		w.Write(host, r.Path, []byte(r.Content), r.Own())
	case resource.EncryptionConfig:
		content, err := r.Keyring.Render(func(string) ([]byte, error) { return make([]byte, 32), nil })
		if err != nil {
			w.tb.Fatal(err)
		}
		said := strings.Split(string(content), "\n")[1] // the line after the header comment
		know(fact.KindKeyring, r.Path, fact.Value{Exists: true, Value: said})
		return fact.Record{Files: map[string]string{r.Path: w.Write(host, r.Path, content, r.Own())}}
	case resource.Directory:
		own := r.Own()
		w.Put(host, r.Path, fact.File{Exists: true, Type: "directory", Mode: own.Mode, Owner: own.Owner, Group: own.Group})
	case resource.Block:
		w.Write(host, r.Path, []byte(change.Text.After), resource.Ownership{Mode: 0o644})
	case resource.AuthorityFile:
		return fact.Record{Digest: fmt.Sprintf("%04o root:root", r.Own().Mode), Files: map[string]string{r.Path: w.Write(host, r.Path, w.CA.Text, r.Own())}}
	case resource.Certificate:
		content := w.CA.Issue(w.tb, r)
		key := w.Write(host, r.KeyPath, append([]byte("key of "), content...), r.KeyOwn())
		return fact.Record{Digest: fmt.Sprintf("%04o root:root", r.KeyOwn().Mode), Files: map[string]string{r.Path: w.Write(host, r.Path, content, r.Own()), r.KeyPath: key}}
	case resource.ServingCertificate:
		c := r.Certificate.Wanted
		return know(fact.KindCertificates, c.Path, fact.Certificates{Exists: true, Link: true, PEM: w.CA.Issue(w.tb, c)})
	case resource.RotatedCertificate:
		if r.Requested && change.Evidence == "" {
			return change.Record
		}
		content := h.Files[r.Takes.Path].Content
		if change.Evidence == "" { // the kubelet requests the certificate itself when it starts
			content = w.CA.Issue(w.tb, r.Wanted)
		}
		return know(fact.KindCertificates, r.Wanted.Path, fact.Certificates{Exists: true, Link: true, PEM: content})
	case resource.Artifact:
		record := fact.Record{Digest: r.SHA256, Version: r.Version, Files: map[string]string{}}
		for _, m := range r.Members {
			record.Files[m.To] = w.Write(host, m.To, []byte(r.SHA256+m.To+" "+versionMark+r.Version), m.Own())
		}
		return record
	case resource.StaticPod:
		content := []byte(r.RenderWith(digests))
		record := fact.Record{Digest: fmt.Sprintf("%04o root:root", r.Own().Mode), Files: map[string]string{r.Path: w.Write(host, r.Path, content, r.Own())}}
		w.Start(host, r.Name, true, Read(r.Inputs, r.Path))
		return record
	case resource.Unit:
		if r.Docker != nil {
			h.docker0 = r.Docker.Bridge
		}
		if r.Name == layout.EtcdService && h.member == 0 && !strings.Contains(r.BeforeStart, layout.EtcdPermit) {
			panic("the guard on " + host + " refuses to start etcd")
		}
		if change.Action != resource.Update {
			w.Start(host, r.Name, false, Read(r.Inputs))
		}
		return fact.Record{Inputs: r.Recorded(digests)}
	case resource.EtcdData:
		if w.Lists(host) {
			panic(host + " loses the data of a member that is listed")
		}
		w.wipe(host)
	case resource.SwapOff:
		h.swap = false
	case resource.Package:
		return know(fact.KindPackage, r.Name, fact.Package{Installed: true})
	case resource.Sysctl:
		return know(fact.KindSysctl, r.Key, fact.Value{Exists: true, Value: r.Value})
	case resource.Module:
		return know(fact.KindModule, r.Name, fact.Value{Exists: true})
	case resource.FirewallRule:
		return know(fact.KindFirewall, r.ID().Name(), fact.Value{Exists: true})
	case resource.Route:
		return know(fact.KindRoute, fact.RouteOfMetric(r.Destination, resource.RouteMetric), fact.Route{Exists: true, Via: r.Via, Device: r.Device})
	case resource.StaticRoutes:
		h.routes = r
	case resource.Image:
		kind := fact.KindImage
		if r.Docker {
			kind = fact.KindDockerImage
		}
		return know(kind, r.Reference, fact.Image{Observable: true, Exists: true})
	case resource.Orphan:
		w.remove(host, r)
	}
	return change.Record
}

func (w *World) remove(host string, o resource.Orphan) {
	h := w.Host(host)
	switch o.Was.Kind() {
	case resource.KindUnit:
		if o.Was == plan.EtcdUnit && w.Lists(host) {
			panic("etcd on " + host + " is stopped while it is listed")
		}
		if o.Was == layout.UnitID(plan.KubeletUnit) && w.registered[host] && !w.Nodes[host].Unschedulable {
			w.tb.Errorf("the kubelet on %s stops, and its node was not drained", host)
		}
		delete(h.Processes, o.Was.Name())
	case resource.KindStaticPod:
		delete(h.Files, o.Was.Name())
		name := o.Was.Name()
		delete(h.Processes, strings.TrimSuffix(name[strings.LastIndexByte(name, '/')+1:], ".yaml"))
	case resource.KindRotatedCertificate:
		delete(h.Answers, fact.Key{Kind: fact.KindCertificates, Name: o.Was.Name()})
	case resource.KindFile, resource.KindCertificate, resource.KindAuthorityFile, resource.KindArtifact:
		for file := range o.Record.Files {
			delete(h.Files, file)
		}
		if len(o.Record.Files) == 0 {
			delete(h.Files, o.Was.Name())
		}
	}
}

func (w *World) carryOutOnCluster(item plan.Item) fact.Record {
	switch r := item.Step.Resource.(type) {
	case resource.Node:
		w.Nodes[r.Name] = fact.Node{Labels: maps.Clone(r.Labels), Annotations: r.Managed(), Taints: r.Taints, PodCIDRs: r.PodCIDRs}
		maps.Copy(w.Nodes[r.Name].Annotations, r.Annotations)
	case resource.Object:
		w.objects[r.ID().Name()] = string(r.Manifest)
	case resource.EtcdKeys:
		for _, write := range r.Writes(w.keys) {
			if write.After == "" {
				delete(w.keys, write.Key)
			} else {
				w.keys[write.Key] = write.After
			}
		}
		return fact.Record{Digest: "written"}
	case resource.EtcdAccess:
		w.access = fact.EtcdAccess{Enabled: r.Enabled, Users: map[string][]string{}, Roles: r.Roles}
		for user, role := range r.Users {
			w.access.Users[user] = []string{role}
		}
	case resource.Orphan:
		switch name := r.Was.Name(); r.Was.Kind() {
		case resource.KindObject:
			delete(w.objects, name)
		case resource.KindNode:
			delete(w.Nodes, name)
			delete(w.registered, name)
		}
	case resource.Drain:
		node := w.Nodes[r.Node]
		node.Unschedulable, node.Cordon = true, resource.CordonForDeparture
		w.Nodes[r.Node] = node
	}
	return item.Change.Record
}

// The method keep saves copies of the files that a rolling update replaces, like the script in
// package provision.
func (w *World) keep(host string, files []plan.KeptFile) error {
	h := w.Host(host)
	for _, kept := range files {
		if h.Files[kept.Path].SHA256 != kept.Found && kept.Step.Kind() != resource.KindArtifact {
			return fmt.Errorf("%s was changed since", kept.Path)
		}
	}
	for _, kept := range files {
		copied := h.kept[kept.Path].SHA256
		if h.Files[kept.Path].Exists && (copied == "" || copied != kept.Served) {
			h.kept[kept.Path] = h.Files[kept.Path]
		}
	}
	return nil
}

// restore rolls back one file, like the script in package provision.
func (w *World) restore(host string, kept plan.KeptFile) error {
	h := w.Host(host)
	copied, ok := h.kept[kept.Path]
	switch {
	case ok && (copied.SHA256 == kept.Served || copied.SHA256 == kept.Found):
		w.Put(host, kept.Path, copied)
	case kept.Found == "":
		delete(h.Files, kept.Path)
	default:
		return fmt.Errorf("the copy of %s is not what was replaced", kept.Path)
	}
	return nil
}
