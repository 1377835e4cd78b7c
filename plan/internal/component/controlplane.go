package component

import (
	"maps"
	"net"
	"net/netip"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/kinstall/kinstall/plan/hardening"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// controlPlane adds the API server, controller manager and scheduler of a
// master as static pods.
//
// The API servers' manifests wait for etcd, those of the other two for the API
// servers: each would otherwise end with an error, and the kubelet wait ever
// longer before it tries again. They talk to the API server of their own host,
// as kubeadm has them do: no load balancer's end stops a control plane. They wait
// for all API servers all the same, because their group asks how the others of
// their kind are, which are restarted when their API server goes away.
//
// A pod mounts exactly the files it reads, one by one, and is restarted when
// one of them changes. The API server mounts the PKI's directory, because it
// reads its certificates anew when they are replaced and needs no restart for
// them; the gate of its own certificate waits until it serves the new one.
func (c *Compiler) controlPlane(h inventory.Host) {
	if !h.Has(inventory.RoleMaster) {
		return
	}
	inv := c.Inventory
	own := c.server(h)
	var servers []model.StepID
	for _, m := range inv.With(inventory.RoleMaster) {
		servers = append(servers, model.IDOf(model.Cluster, c.apiServerGate(*m))...)
	}
	signing := c.apiAuthorityFiles()
	if c.signsRequests() {
		signing = append(signing, layout.CAKeyFile)
		if file := c.signingCA(); !slices.Contains(signing, file) {
			signing = append(signing, file)
		}
	}
	policies := c.apiServerPolicies(h)
	c.staticPod(h, staticPod{
		name:    layout.APIServerPod,
		release: layout.ReleaseAPIServer,
		args:    withNodeRestriction(settings(c.apiServerArgs(h), c.hardeningFlags(hardening.APIServer), policies.flags, inv.APIServer.Args, c.featureGates(inv.APIServer.Args))),
		files:   append(c.credentials(h, append(c.apiAuthorityFiles(), layout.FrontProxyCAFile, layout.SaKeyFile, layout.SaPublicFile, layout.EtcdCAFile)...), policies.files...),
		alone:   policies.files,
		mounted: policies.mounts,
		writes:  policies.writes,
		reread:  c.credentials(h, layout.APIServerCertificate, layout.APIServerEtcdCert, layout.APIServerNodeCert, layout.FrontProxyCert),
		address: h.Address.String(),
		// The probes have no credentials.
		anonymous: anonymousAsk(inv),
		rollout:   c.apiServerRollout(h),
		after:     append(model.IDOf(model.Cluster, c.etcdGate()), policies.after...),
	})
	c.staticPod(h, staticPod{
		name:    layout.ControllerPod,
		release: layout.ReleaseControllerManager,
		args:    settings(c.controllerManagerArgs(h), c.hardeningFlags(hardening.ControllerManager), inv.ControllerManager.Args, c.featureGates(inv.ControllerManager.Args)),
		files: append(c.credentials(h, append(signing, layout.FrontProxyCAFile, layout.SaKeyFile, layout.ControllerCert)...),
			c.kubeconfig(h, layout.ControllerConfig, own, userController, layout.ControllerCert)),
		address:   probeAddress(h, inv.ControllerManager.Args),
		anonymous: true,
		rollout: c.controllerRollout(h, layout.ControllerPod, func(on inventory.Host) string {
			return healthzURL(probeAddress(on, inv.ControllerManager.Args), layout.ControllerPort, "/healthz")
		}),
		after: servers,
	})
	c.staticPod(h, staticPod{
		name:    layout.SchedulerPod,
		release: layout.ReleaseScheduler,
		args:    settings(c.schedulerArgs(h), c.hardeningFlags(hardening.Scheduler), inv.Scheduler.Args, c.featureGates(inv.Scheduler.Args)),
		files: append(c.credentials(h, layout.CAFile, layout.SchedulerCert),
			c.kubeconfig(h, layout.SchedulerConfig, own, userScheduler, layout.SchedulerCert)),
		address:   probeAddress(h, inv.Scheduler.Args),
		anonymous: true,
		rollout: c.controllerRollout(h, layout.SchedulerPod, func(on inventory.Host) string {
			return healthzURL(probeAddress(on, inv.Scheduler.Args), layout.SchedulerPort, "/livez")
		}),
		after: servers,
	})
}

// staticPod is what the manifests differ in.
type staticPod struct {
	name      string
	release   string
	args      []setting
	files     []resource.Input // what it reads when it starts
	reread    []resource.Input // what it reads anew whenever it changes
	alone     []resource.Input // of files, those outside the PKI's directory
	mounted   []mount          // what it sees beside them
	writes    []string         // directories that it writes to
	address   string           // where its probes ask
	anonymous bool             // whether they may ask without credentials
	rollout   model.Rollout
	after     []model.StepID
}

// mount is a file or directory of the host that a static pod sees at the same path.
type mount struct {
	Name, Path, Type string
	Writable         bool
}

func (c *Compiler) staticPod(h inventory.Host, p staticPod) {
	image := c.image(h, p.release)
	manifest := resource.StaticPod{
		Name:   p.name,
		Node:   h.Name,
		Path:   layout.ManifestPath(p.name),
		Inputs: append([]resource.Input{image}, p.files...),
	}
	manifest.Manifest = string(c.Templates.Render(manifest.Path[1:], map[string]any{
		"Address":   p.address,
		"Anonymous": p.anonymous,
		"Args":      p.args,
		"Image":     image.Reference,
		"Inputs":    resource.Placeholder,
		"Mounts":    p.mounts(),
	}))
	// Names must resolve before a pod starts: it gets a copy of /etc/hosts.
	c.addStep(model.Step{Host: h.Name, Resource: manifest, Rollout: &p.rollout},
		model.InputSteps(h.Name, manifest.Inputs), model.InputSteps(h.Name, p.reread), model.IDOf(h.Name, c.names), c.parents(h.Name, manifest.Path), p.after)
}

// mounts are the files themselves, keys beside their certificates, and the
// system's own authorities. A mounted file stays the one it was when another
// takes its place; what is to be read anew is mounted with its directory.
func (p staticPod) mounts() []mount {
	var all []mount
	files := p.files
	if len(p.reread) > 0 {
		all, files = []mount{{Name: "pki", Path: layout.PKIDir, Type: "Directory"}}, p.alone
	}
	file := func(p string) {
		name := strings.NewReplacer("/", "-", ".", "-").Replace(strings.TrimPrefix(strings.TrimPrefix(p, layout.PKIDir+"/"), path.Dir(p)+"/"))
		all = append(all, mount{Name: name, Path: p, Type: "File"})
	}
	for _, f := range files {
		switch f := f.(type) {
		case resource.File:
			file(f.Path)
		case resource.AuthorityFile:
			file(f.Path)
		case resource.Certificate:
			file(f.Path)
			file(f.KeyPath)
		}
	}
	all = append(all, p.mounted...)
	all = append(all, mount{Name: "system-authorities", Path: "/etc/ssl/certs", Type: "DirectoryOrCreate"})
	for _, dir := range p.writes {
		all = append(all, mount{Name: "log", Path: dir, Type: "DirectoryOrCreate", Writable: true})
	}
	return all
}

// apiServerArgs are an API server's flags, as kubeadm sets them but for the
// kubelets' serving certificates, which are verified. Bootstrap tokens count only
// where kubelets join with them.
func (c *Compiler) apiServerArgs(h inventory.Host) map[string]string {
	inv := c.Inventory
	args := map[string]string{
		"advertise-address":                  h.Address.String(),
		"allow-privileged":                   "true",
		"client-ca-file":                     c.clientCA(),
		"enable-admission-plugins":           "NodeRestriction",
		"etcd-cafile":                        layout.EtcdCAFile,
		"etcd-certfile":                      layout.APIServerEtcdCert,
		"etcd-keyfile":                       layout.KeyFile(layout.APIServerEtcdCert),
		"etcd-servers":                       c.etcdServers(),
		"kubelet-certificate-authority":      layout.CAFile,
		"kubelet-client-certificate":         layout.APIServerNodeCert,
		"kubelet-client-key":                 layout.KeyFile(layout.APIServerNodeCert),
		"kubelet-preferred-address-types":    "InternalIP,Hostname",
		"proxy-client-cert-file":             layout.FrontProxyCert,
		"proxy-client-key-file":              layout.KeyFile(layout.FrontProxyCert),
		"requestheader-allowed-names":        frontProxyName,
		"requestheader-client-ca-file":       layout.FrontProxyCAFile,
		"requestheader-extra-headers-prefix": "X-Remote-Extra-",
		"requestheader-group-headers":        "X-Remote-Group",
		"requestheader-username-headers":     "X-Remote-User",
		"secure-port":                        strconv.Itoa(layout.APIServerPort),
		"service-account-issuer":             ServiceAccountIssuer(inv),
		"service-account-key-file":           layout.SaPublicFile,
		"service-account-signing-key-file":   layout.SaKeyFile,
		"service-cluster-ip-range":           strings.Join(c.serviceNetworks(), ","),
		// A server that is told to end no longer listens and waits for its clients'
		// watches, which never end: for 30 s, until the kubelet kills it. Watchers
		// dial another one at once. In all minors that kinstall installs.
		"shutdown-watch-termination-grace-period": "2s",
		"tls-cert-file":        layout.APIServerCertificate,
		"tls-private-key-file": layout.KeyFile(layout.APIServerCertificate),
	}
	if len(inv.With(inventory.RoleMaster)) > 1 {
		// Whatever kind of load balancer there is: with another one, API servers need
		// no restart; and one of the user's own may ask them, too.
		args["shutdown-delay-duration"] = ShutdownDelay(inv).String()
	}
	if inv.Kubelet.Certificates == inventory.CertificatesRotated {
		args["enable-bootstrap-token-auth"] = "true"
	}
	return args
}

// ServiceAccountIssuer signs the tokens of service accounts, which API servers know
// without being told.
func ServiceAccountIssuer(inv *inventory.Inventory) string {
	return ServiceAccountIssuerPrefix + inv.Cluster.Domain
}

const ServiceAccountIssuerPrefix = "https://kubernetes.default.svc."

// featureGates is the flag of the inventory's feature gates, if it names any, with
// those of a program's own flags over them, gate by gate as in configuration files.
func (c *Compiler) featureGates(own map[string]string) map[string]string {
	const flag = "feature-gates"
	gates := maps.Clone(c.Inventory.Cluster.FeatureGates)
	if len(gates) == 0 {
		return nil
	}
	for _, gate := range strings.Split(own[flag], ",") {
		name, value, ok := strings.Cut(gate, "=")
		if !ok && gate != "" {
			return nil // for the program to refuse, as it is written
		}
		if ok {
			gates[strings.TrimSpace(name)] = strings.TrimSpace(value)
		}
	}
	var list []string
	for _, gate := range settings(gates) {
		list = append(list, gate.Name+"="+gate.Value)
	}
	return map[string]string{flag: strings.Join(list, ",")}
}

// withFeatureGates merges the inventory's feature gates over the configuration of a
// kubelet or kube-proxy, and the user's settings over them.
func (c *Compiler) withFeatureGates(document []byte, user map[string]any) []byte {
	if len(c.Inventory.Cluster.FeatureGates) > 0 {
		gates := map[string]any{}
		for name, value := range c.Inventory.Cluster.FeatureGates {
			gates[name] = value == "true"
		}
		document = MergedYAML(document, map[string]any{"featureGates": gates})
	}
	return MergedYAML(document, user)
}

// serviceNetworks are those of all families, IPv4 first: a service has one
// address, of the first family, unless it asks for both.
func (c *Compiler) serviceNetworks() []string {
	networks := []string{c.Inventory.Cluster.ServiceCIDR.String()}
	if c.Inventory.DualStack() {
		networks = append(networks, c.Inventory.Cluster.ServiceCIDRv6.String())
	}
	return networks
}

// controllerManagerArgs name no networks: only the allocator of the nodes' pod
// networks would ask for them, which is off.
func (c *Compiler) controllerManagerArgs(h inventory.Host) map[string]string {
	args := map[string]string{
		"allocate-node-cidrs":              "false", // the plan does
		"authentication-kubeconfig":        layout.ControllerConfig,
		"authorization-kubeconfig":         layout.ControllerConfig,
		"bind-address":                     ControllerBindAddress(c.Inventory, h),
		"client-ca-file":                   c.clientCA(),
		"cluster-name":                     c.Inventory.Cluster.Name,
		"kubeconfig":                       layout.ControllerConfig,
		"leader-elect":                     "true",
		"requestheader-client-ca-file":     layout.FrontProxyCAFile,
		"root-ca-file":                     layout.CAFile,
		"service-account-private-key-file": layout.SaKeyFile,
		"use-service-account-credentials":  "true",
	}
	if c.signsRequests() { // without, nobody in the cluster signs requests
		args["cluster-signing-cert-file"] = c.signingCA()
		args["cluster-signing-key-file"] = layout.CAKeyFile
	}
	if c.Inventory.Kubelet.Certificates == inventory.CertificatesRotated {
		// Tokens of an apply that died are deleted when they have expired.
		args["controllers"] = "*,tokencleaner"
	}
	return args
}

func (c *Compiler) schedulerArgs(h inventory.Host) map[string]string {
	return map[string]string{
		"authentication-kubeconfig": layout.SchedulerConfig,
		"authorization-kubeconfig":  layout.SchedulerConfig,
		"bind-address":              ControllerBindAddress(c.Inventory, h),
		"kubeconfig":                layout.SchedulerConfig,
		"leader-elect":              "true",
	}
}

// healthzURL is where a program of the control plane says whether it is well.
func healthzURL(address string, port int, path string) string {
	return "https://" + net.JoinHostPort(address, strconv.Itoa(port)) + path
}

// probeAddress is where the kubelet asks a program that listens on loopback
// unless its user wants it otherwise.
func probeAddress(h inventory.Host, args map[string]string) string {
	bind, err := netip.ParseAddr(args["bind-address"])
	switch {
	case err != nil:
		return loopback(h)
	case bind.IsUnspecified():
		return h.Address.String()
	default:
		return bind.String()
	}
}

// hostRecords adds the steps that record every host on the control-plane nodes.
func (c *Compiler) hostRecords() {
	if len(model.ControlPlane(c.Inventory)) == 0 {
		return
	}
	for _, h := range c.Inventory.Hosts {
		c.Add(model.Cluster, resource.Host{Name: h.Name})
	}
}
