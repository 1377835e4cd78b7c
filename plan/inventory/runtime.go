package inventory

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/hashicorp/hcl/v2"
)

// The kinds of runtimes.
const (
	RuntimeContainerd = "containerd"
	RuntimeDocker     = "docker"
)

// RuntimeKinds returns all kinds of runtimes, in the order in which messages list them.
func RuntimeKinds() []string { return []string{RuntimeContainerd, RuntimeDocker} }

// The cgroup drivers.
const (
	CgroupSystemd = "systemd"
	CgroupFS      = "cgroupfs"
)

// Runtime is the `runtime "KIND"` block. Inventory.Runtime holds the top-level settings.
// Host.Runtime holds the merged settings of one host.
type Runtime struct {
	Kind         string // RuntimeContainerd | RuntimeDocker
	Version      string // version of containerd or Docker, without a leading "v"; "" if Docker comes from Package
	RuncVersion  string
	CNIVersion   string // version of the CNI plugins
	SandboxImage string // the pause image
	// CgroupDriver is the cgroup driver of both the runtime and the kubelet: CgroupSystemd (the
	// default) or CgroupFS.
	CgroupDriver string
	// Settings are merged over the generated config.toml or daemon.json.
	Settings   map[string]any
	Proxy      *Proxy      // nil: no proxy
	Registries []*Registry // in the order of the file

	// The remaining fields apply only to RuntimeDocker.

	Package           string // distribution package, default docker.io; "" if Version is set
	CRIDockerdVersion string // without v
	// LogMaxSize and LogMaxFile limit the logs of one container: the size of a file with its unit
	// ("10m"), and the number of files.
	LogMaxSize string
	LogMaxFile int
	// LiveRestore keeps containers running while dockerd restarts.
	LiveRestore bool
}

func runtimeBlock() *block {
	containerd, docker := []string{RuntimeContainerd}, []string{RuntimeDocker}
	return &block{
		name: "runtime",
		doc:  "The container runtime of nodes and of hosts with the role `container`. The default is containerd. Pools and hosts can override settings, registries and the proxy.",
		label: &label{name: "KIND", doc: "`containerd`: containerd from its upstream releases. `docker`: Docker Engine from the distribution's package or an upstream release; kubelets connect to it through cri-dockerd. See [Runtimes](../guides/runtimes.md).",
			kind: choice(RuntimeKinds()...)},
		example: `runtime "containerd" {
  version = "2.3.9"
  settings = {
    plugins = {
      "io.containerd.cri.v1.runtime" = { max_container_log_line_size = 32768 }
    }
  }

  proxy {
    https = "http://proxy.example.com:3128"
  }

  registry "docker.io" {
    mirrors = ["https://mirror.example.com"]
  }
}`,
		attrs: []attr{
			{name: "version", clusterWide: true, kind: text("version", atLeast("containerd", "2.0.0", "Older versions use another configuration format.")),
				labels: containerd, computed: "the [default for the Kubernetes version](inventory.md#versions)", example: `"2.3.9"`,
				doc: "containerd's version, without a leading v."},
			{name: "runc_version", clusterWide: true, kind: text("version", atLeast("runc", "1.1.0", "")), labels: containerd, fallback: quoted(defaultRunc),
				doc: "runc's version, without a leading v."},
			{name: "version", clusterWide: true, kind: text("version", dockerVersion), labels: docker, computed: "the distribution's package",
				doc:     "Docker Engine version, without a leading v. If you set it, kinstall installs the upstream static binaries instead of a package. Docker publishes no checksums for them, so pin `docker` in artifacts.sha256 or use a mirror.",
				example: `"28.5.1"`},
			{name: "package", clusterWide: true, kind: text("package", packageName), labels: docker, computed: "`\"docker.io\"`, unless version is set",
				doc:     "The package that provides Docker Engine and docker.service. For a third-party package such as `docker-ce`, configure its repository on the hosts first.",
				example: `"docker.io"`},
			{name: "cri_dockerd_version", clusterWide: true, kind: text("version", atLeast("cri-dockerd", "0.3.0", "")), labels: docker, fallback: quoted(defaultCRIDockerd),
				doc: "Version of cri-dockerd, without a leading v. cri-dockerd connects kubelets to Docker."},
			{name: "cni_version", clusterWide: true, kind: text("version", atLeast("CNI plugins", "1.0.0", "")), fallback: quoted(defaultCNI),
				doc: "Version of the CNI plugins, without a leading v."},
			{name: "sandbox_image", clusterWide: true, kind: text("image", imageReference), computed: "the [default for the Kubernetes version](inventory.md#versions)", example: `"registry.k8s.io/pause:3.10.2"`,
				doc: "The pause image, which runs as the sandbox container of every pod."},
			{name: "cgroup_driver", kind: choice(CgroupSystemd, CgroupFS), computed: "kubelet.settings.cgroupDriver, otherwise `\"systemd\"`",
				doc:     "The cgroup driver of both the runtime and the kubelet.",
				example: quoted(CgroupFS)},
			{name: "log_max_size", kind: text("size", logSize), labels: docker, fallback: `"10m"`,
				doc:     "Size at which a container's log file is rotated: a number with k, m or g. A change applies only to new containers.",
				example: `"50m"`},
			{name: "log_max_file", kind: number(1, 1000), labels: docker, fallback: "3",
				doc:     "Maximum number of log files per container.",
				example: `5`},
			{name: "live_restore", kind: boolean(), labels: docker, fallback: "true",
				doc:     "Keeps containers running while dockerd restarts. Docker Swarm requires `false`.",
				example: `false`},
			{name: "settings", kind: settings("runtime's settings", anySettings),
				doc:     "Merged into containerd's generated config.toml (write TOML tables as objects) or Docker's generated daemon.json.",
				example: `{ debug = { level = "debug" } }`},
		},
		blocks: []*block{proxyBlock(), registryBlock()},
	}
}

func (d *decoder) completeRuntime(inv *Inventory) {
	rt := &inv.Runtime
	rt.CgroupDriver = d.cgroupDriver(&inv.Kubelet, rt)
	defaults := defaultsFor(inv.Cluster.Version, d.locked)
	rt.SandboxImage = cmp.Or(rt.SandboxImage, "registry.k8s.io/pause:"+defaults.pause)
	if rt.Kind == RuntimeContainerd {
		rt.Version = cmp.Or(rt.Version, defaults.containerd)
	}
	if rt.Kind == RuntimeDocker && !d.isSet(&rt.Version) && !d.isSet(&rt.Package) {
		rt.Package = "docker.io"
	}
	if rt.Kind == RuntimeDocker && !d.isSet(&rt.CRIDockerdVersion) && d.locked.pins("Mirantis/cri-dockerd", MinorOf(previousCRIDockerd)) {
		rt.CRIDockerdVersion = previousCRIDockerd
	}
}

// cgroupDriver returns runtime.cgroup_driver if it is set, otherwise the kubelet's cgroupDriver
// setting, otherwise systemd.
func (d *decoder) cgroupDriver(k *Kubelet, rt *Runtime) string {
	if driver := &rt.CgroupDriver; d.isSet(driver) || !d.good(driver, &k.Settings) {
		return *driver
	}
	if said, ok := k.Settings["cgroupDriver"].(string); ok {
		return said
	}
	return CgroupSystemd
}

// The method runtime checks that the chosen runtime supports its settings, cgroup driver and
// registries.
func (r *rules) runtime() {
	rt := &r.inv.Runtime
	if !r.good(&rt.Kind) {
		return
	}
	if rt.Kind == RuntimeDocker && r.isSet(&rt.Version) && r.isSet(&rt.Package) && r.good(&rt.Version, &rt.Package) {
		r.report(conflictingAttributes.at(r.subject(&rt.Package, rt), "Docker can come from the package %q or from the release version at %s, but not from both.", rt.Package, r.place(&rt.Version)).
			advise("Keep one of the two."))
	}
	if rt.Kind == RuntimeDocker && r.isSet(&rt.Version) && r.good(&rt.Version, &rt.CRIDockerdVersion) && slices.ContainsFunc(r.hosts, (*hostDecl).IsNode) &&
		CompareVersions(rt.Version, rt.DockerNeeded()) < 0 {
		r.report(unsupportedVersion.at(r.subject(&rt.Version, rt), "cri-dockerd %s%s, which connects kubelets to Docker, needs Docker Engine %s or newer.", rt.CRIDockerdVersion, r.elsewhere(&rt.CRIDockerdVersion), rt.DockerNeeded()).
			advise("Choose Docker Engine %s or newer.", rt.DockerNeeded()))
	}
	r.dockerStreaming()
	r.dockerLogDriver()
	r.oneCgroupDriver()
	for _, said := range r.runtimesSaid() {
		r.proxy(said)
		r.runtimeSettings(said)
		r.foreignToRuntime(said)
		for _, registry := range said.Registries {
			r.registry(rt.Kind, registry)
		}
	}
}

// runtimesSaid returns every runtime block as the user wrote it, before merging. The top-level
// block comes first, followed by the blocks of pools and hosts.
func (r *rules) runtimesSaid() []*Runtime {
	all := []*Runtime{&r.inv.Runtime}
	said := func(rt *Runtime) {
		if _, written := r.headers[rt]; written {
			all = append(all, rt)
		}
	}
	for _, p := range r.allPools {
		said(&p.Runtime)
	}
	for _, h := range r.hosts {
		said(&h.Own.Runtime)
	}
	return all
}

// runtimeSettings checks the settings of one runtime block.
func (r *rules) runtimeSettings(rt *Runtime) {
	if !r.good(&rt.Settings) {
		return
	}
	for _, f := range checkRuntime(r.inv.Runtime.Kind, rt.Settings) {
		r.report(f.at(r.subject(&rt.Settings, rt, f.path...)).from(r.src[&rt.Settings]))
	}
	r.separateDirectories(rt)
}

// checkRuntime validates runtime.settings for the given runtime. It rejects the settings that
// kinstall manages, and an invalid data directory. It can't check other settings, because no Go
// types are available that describe the runtimes' configuration files.
func checkRuntime(kind string, m map[string]any) []*problem {
	table, directory := ownedContainerdSettings(), "root"
	if kind == RuntimeDocker {
		table, directory = ownedDockerSettings(), "data-root"
	}
	problems := ownedProblems(m, table)
	if found, ok := m[directory]; ok {
		f := problemf(invalidSetting, "%s is not the path of a directory.", quote(fmt.Sprint(found)))
		if s, ok := found.(string); ok {
			f = dataDirectory(kind)(s)
		}
		if f != nil {
			f.path = []any{directory}
			problems = append(problems, f)
		}
	}
	return problems
}

// separateDirectories checks that the data directories of etcd and the runtime don't overlap.
func (r *rules) separateDirectories(rt *Runtime) {
	etcd := &r.inv.Etcd
	if !r.good(&etcd.DataDir) {
		return
	}
	for _, key := range []string{"root", "data-root"} {
		dir, ok := rt.Settings[key].(string)
		if ok && (inTree(dir, etcd.DataDir) || inTree(etcd.DataDir, dir)) {
			r.report(invalidPath.at(r.subject(&rt.Settings, rt, key), "The runtime's directory %s overlaps with etcd.data_dir %s%s.", quote(dir), quote(etcd.DataDir), r.elsewhere(&etcd.DataDir)).
				advise("Use two directories, neither inside the other."))
		}
	}
}

// foreignToRuntime checks the runtime block of a pool or host. It reports attributes that the
// cluster's runtime does not have, such as a Docker attribute in a containerd cluster.
func (r *rules) foreignToRuntime(said *Runtime) {
	b, kind := runtimeBlock(), r.inv.Runtime.Kind
	for _, a := range b.attrs {
		if ptr := a.at(said); r.isSet(ptr) && !b.has(a, &r.inv.Runtime) && !a.clusterWide {
			r.report(foreignAttribute.at(r.subject(ptr, said), "%s is for %s %s, not for %q%s.", a.name, b.name, enumerate(a.labels), kind, r.elsewhere(&r.inv.Runtime.Kind)).
				advise("Remove it. All hosts use the same kind of runtime.").from(r.src[ptr]))
		}
	}
}

// oneCgroupDriver checks that each host's kubelet and runtime use the same cgroup driver after
// merging.
func (r *rules) oneCgroupDriver() {
	type places struct{ kubelet, runtime hcl.Range }
	reported := map[places]bool{}
	check := func(k *Kubelet, rt *Runtime, said ...*Kubelet) {
		driver, ok := k.Settings["cgroupDriver"].(string)
		if !ok || !r.isSet(&rt.CgroupDriver) || !r.good(&rt.CgroupDriver, &k.Settings) || driver == rt.CgroupDriver {
			return
		}
		from := &r.inv.Kubelet
		if i := slices.IndexFunc(said, func(k *Kubelet) bool { return k.Settings["cgroupDriver"] != nil }); i >= 0 {
			from = said[i]
		}
		at := r.subject(&from.Settings, from, "cgroupDriver")
		if where := (places{*at, r.src[&rt.CgroupDriver].rng}); !reported[where] {
			reported[where] = true
			r.report(cgroupDrivers.at(at, "The kubelet would use the cgroup driver %q, but the runtime would use %q%s.", driver, rt.CgroupDriver, r.elsewhere(&rt.CgroupDriver)))
		}
	}
	check(&r.inv.Kubelet, &r.inv.Runtime)
	for _, h := range r.hosts {
		if h.pool == nil {
			check(h.Kubelet, h.Runtime, &h.Own.Kubelet)
		} else {
			check(h.Kubelet, h.Runtime, &h.Own.Kubelet, &h.pool.Kubelet)
		}
	}
}

// dockerVersion accepts Docker Engine 20.10 and newer. Older versions don't support cgroups v2.
func dockerVersion(s string) *problem {
	if f := versionText(s); f != nil {
		return f
	}
	if CompareVersions(s, "20.10.0") < 0 {
		return problemf(unsupportedVersion, "Docker Engine %s is not supported: expected 20.10.0 or newer.", s)
	}
	return nil
}

// lastForDocker20 is the last cri-dockerd that works with Docker Engine 20.10 (API 1.41). Later
// versions need API 1.42 (https://github.com/Mirantis/cri-dockerd/pull/346).
const lastForDocker20 = "0.3.11"

// DockerNeeded returns the oldest Docker Engine version that works with the configured version of
// cri-dockerd.
func (r Runtime) DockerNeeded() string {
	if CompareVersions(r.CRIDockerdVersion, lastForDocker20) > 0 {
		return "23.0.0"
	}
	return "20.10.0"
}

var logSize = matching(`^[1-9][0-9]{0,5}[kmg]$`, invalidText, "is not a size: expected a whole number with k, m or g.", "Write it like \"10m\".")
