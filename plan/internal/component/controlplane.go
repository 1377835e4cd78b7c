package component

import (
	"cmp"
	"maps"
	"net"
	"net/netip"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/kinstall/kinstall/plan/distribution"
	"github.com/kinstall/kinstall/plan/hardening"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// controlPlane adds the API server, controller manager and scheduler of a control-plane node as
// static pods.
//
// API servers start after etcd. Controller managers and schedulers start after the API servers.
// Otherwise the pods would crash, and the kubelet would delay their restart.
//
// As with kubeadm, the controller manager and scheduler connect to their own host's API server, so
// a load balancer outage does not stop them. They restart when that API server restarts. They are
// updated only when all API servers are healthy, because their rolling update also checks the
// instances on the other hosts.
//
// A pod mounts each file that it reads, and is restarted when a file changes. The API server mounts
// the whole PKI directory instead, because it reloads its certificates without a restart. After its
// serving certificate changes, a health check waits until the API server presents the new
// certificate.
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
	proxyFiles, proxy := c.etcdProxy(h)
	c.staticPod(h, staticPod{
		name:    layout.APIServerPod,
		release: layout.ReleaseAPIServer,
		block:   &inv.APIServer,
		cpu:     "250m",
		args:    c.withIssuers(withNodeRestriction(settings(c.apiServerArgs(h), c.hardeningFlags(hardening.APIServer), policies.flags, inv.APIServer.Args, c.featureGates(inv.APIServerGates(), inv.APIServer.Args)))),
		files:   slices.Concat(c.credentials(h, append(c.apiAuthorityFiles(), layout.FrontProxyCAFile, layout.SaKeyFile, layout.SaPublicFile, layout.EtcdCAFile)...), policies.files, proxyFiles),
		alone:   policies.files,
		mounted: policies.mounts,
		writes:  policies.writes,
		reread:  c.credentials(h, layout.APIServerCertificate, layout.APIServerEtcdCert, layout.APIServerNodeCert, layout.FrontProxyCert),
		address: h.Address.String(),
		// The kubelet's probes send no credentials, so HTTP probes work only if anonymous requests
		// are allowed.
		anonymous: anonymousAsk(inv),
		rollout:   c.apiServerRollout(h),
		after:     slices.Concat(model.IDOf(model.Cluster, c.etcdGate()), policies.after, proxy),
	})
	c.staticPod(h, staticPod{
		name:    layout.ControllerPod,
		release: layout.ReleaseControllerManager,
		block:   &inv.ControllerManager,
		cpu:     "200m",
		args:    settings(c.controllerManagerArgs(h), c.leaseArgs(h, inv.ControllerManager.Args), c.hardeningFlags(hardening.ControllerManager), inv.ControllerManager.Args, c.featureGates(nil, inv.ControllerManager.Args)),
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
		block:   &inv.Scheduler,
		cpu:     "100m",
		args:    settings(c.schedulerArgs(h), c.leaseArgs(h, inv.Scheduler.Args), c.hardeningFlags(hardening.Scheduler), inv.Scheduler.Args, c.featureGates(nil, inv.Scheduler.Args)),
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

// staticPod holds the values for the static pod template.
type staticPod struct {
	name      string
	release   string
	block     *inventory.Component
	cpu       string // the default request
	args      []setting
	files     []resource.Input // files that the pod reads at startup
	reread    []resource.Input // files that the pod reloads when they change
	alone     []resource.Input // the files that are outside the PKI directory and so need their own mounts
	mounted   []mount          // additional mounts
	writes    []string         // directories that the pod writes to
	address   string           // the address at which the kubelet probes the pod
	anonymous bool             // the pod's health endpoints accept requests without credentials
	rollout   model.Rollout
	after     []model.StepID
}

// mount is a file or directory of the host that a static pod sees at Path.
type mount struct {
	Name, Path, Type string
	HostPath         string // "" means Path
	Writable         bool
}

func (c *Compiler) staticPod(h inventory.Host, p staticPod) {
	image := c.image(h, p.release)
	userFiles, userMounts := c.userMounts(h.Name, p)
	manifest := resource.StaticPod{
		Name:   p.name,
		Node:   h.Name,
		Path:   layout.ManifestPath(p.name),
		Inputs: slices.Concat([]resource.Input{image}, p.files, userFiles),
	}
	render := func(trustStore []mount) string {
		return string(c.Templates.Render(manifest.Path[1:], map[string]any{
			"Address":   p.address,
			"Anonymous": p.anonymous,
			"Args":      p.args,
			"Env":       settings(p.block.Env),
			"Requests":  settings(map[string]string{"cpu": p.cpu}, p.block.Requests),
			"Image":     image.Reference,
			"Inputs":    resource.Placeholder,
			"Mounts":    slices.Concat(p.mounts(), trustStore, userMounts),
		}))
	}
	manifest.Manifest, manifest.Elsewhere = render(nil), map[string]string{distribution.RedHat: render(redHatTrustStore)}
	// The pod waits for the /etc/hosts entries, because it gets a copy of that file when it starts.
	c.addStep(model.Step{Host: h.Name, Resource: manifest, Rollout: &p.rollout},
		model.InputSteps(h.Name, manifest.Inputs), model.InputSteps(h.Name, p.reread), model.IDOf(h.Name, c.names), c.parents(h.Name, manifest.Path), p.after)
}

// The mounts method returns the pod's mounts: its files, the keys of its certificates, and the
// system's CA bundle. If a mounted file is replaced on the host, the pod still sees the old
// content. A pod that reloads certificates therefore mounts the whole PKI directory instead of
// single files.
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

// apiServerArgs returns an API server's flags. They differ from kubeadm's in two ways: the API
// server verifies the kubelets' serving certificates, and bootstrap tokens are enabled only if
// kubelets use them to join.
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
		// A terminating API server stops listening but waits for open watches, until the kubelet
		// kills it after 30 s. This flag closes the watches, so clients reconnect to another server
		// at once. All supported Kubernetes versions have the flag.
		"shutdown-watch-termination-grace-period": "2s",
		"tls-cert-file":        layout.APIServerCertificate,
		"tls-private-key-file": layout.KeyFile(layout.APIServerCertificate),
	}
	if len(inv.With(inventory.RoleMaster)) > 1 {
		// The delay lets load balancers notice that a terminating API server is not ready. It is
		// set for every type of load balancer, including an external one, so that switching the
		// type restarts no API server.
		args["shutdown-delay-duration"] = ShutdownDelay(inv).String()
		// Now and then, a client is asked to use a new connection. Clients thus return to a server
		// that has recovered, and leave the old process of a reloaded HAProxy.
		args["goaway-chance"] = "0.001"
	}
	if OnEtcdProxy(inv, h) {
		args["etcd-servers"] = "https://" + etcdProxyAddress
	}
	if inv.Kubelet.Certificates == inventory.CertificatesRotated {
		args["enable-bootstrap-token-auth"] = "true"
	}
	return args
}

// withIssuers repeats the flag --service-account-issuer. The API server issues tokens for the first
// value, and accepts the tokens of all values.
func (c *Compiler) withIssuers(args []setting) []setting {
	const flag = "service-account-issuer"
	usual := ServiceAccountIssuer(c.Inventory)
	var issuers []setting
	for _, url := range slices.Concat([]string{cmp.Or(c.Inventory.Cluster.ServiceAccountIssuer, usual), usual}, c.lock.Issuers) {
		if issuer := (setting{flag, url}); !slices.Contains(issuers, issuer) {
			issuers = append(issuers, issuer)
		}
	}
	at := slices.IndexFunc(args, func(arg setting) bool { return arg.Name == flag })
	return slices.Replace(args, at, at+1, issuers...)
}

// ServiceAccountIssuer returns the default issuer of service account tokens. API servers always
// accept its tokens.
func ServiceAccountIssuer(inv *inventory.Inventory) string {
	return ServiceAccountIssuerPrefix + inv.Cluster.Domain
}

// ServiceAccountIssuerPrefix precedes the cluster domain in the issuer of service account tokens.
const ServiceAccountIssuerPrefix = "https://kubernetes.default.svc."

// featureGates returns a component's --feature-gates flag, merged from three sources. In order of
// increasing precedence, they are the defaults argument, cluster.feature_gates, and the component's
// own flag. It returns nil if the component's own flag needs no change.
func (c *Compiler) featureGates(defaults, own map[string]string) map[string]string {
	const flag = "feature-gates"
	gates := map[string]string{}
	maps.Copy(gates, defaults)
	maps.Copy(gates, c.Inventory.Cluster.FeatureGates)
	if len(gates) == 0 {
		return nil
	}
	for _, gate := range strings.Split(own[flag], ",") {
		name, value, ok := strings.Cut(gate, "=")
		if !ok && gate != "" {
			return nil // leave the user's invalid flag unchanged, so that the component rejects it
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

// withFeatureGates merges the inventory's feature gates into the configuration of a kubelet or
// kube-proxy. It then merges the user's settings, which take precedence.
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

// serviceNetworks returns the service CIDRs, IPv4 first. A Service gets an address of the first
// family unless it requests both.
func (c *Compiler) serviceNetworks() []string {
	networks := []string{c.Inventory.Cluster.ServiceCIDR.String()}
	if c.Inventory.DualStack() {
		networks = append(networks, c.Inventory.Cluster.ServiceCIDRv6.String())
	}
	return networks
}

// controllerManagerArgs returns the controller manager's flags. They include no CIDRs, because only
// the node CIDR allocator needs those, and it is off.
func (c *Compiler) controllerManagerArgs(h inventory.Host) map[string]string {
	args := map[string]string{
		"allocate-node-cidrs":              "false", // kinstall assigns the pod subnets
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
	if c.signsRequests() { // without these flags, the cluster signs no CSRs
		args["cluster-signing-cert-file"] = c.signingCA()
		args["cluster-signing-key-file"] = layout.CAKeyFile
	}
	if c.Inventory.Kubelet.Certificates == inventory.CertificatesRotated {
		// The tokencleaner controller deletes expired bootstrap tokens, which an interrupted apply
		// may leave behind.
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

// leaseArgs returns the flags with which a leader survives a failover between etcd members. By
// default, it exits if it can't renew its Lease for 10 seconds. The durations depend on each other,
// so the result is nil if the user's flags or configuration file may set one.
func (c *Compiler) leaseArgs(h inventory.Host, user map[string]string) map[string]string {
	const lease, renew = "leader-elect-lease-duration", "leader-elect-renew-deadline"
	if !OnEtcdProxy(c.Inventory, h) || cmp.Or(user[lease], user[renew], user["leader-elect-retry-period"], user[inventory.SchedulerConfigFlag]) != "" {
		return nil
	}
	return map[string]string{lease: "20s", renew: "15s"}
}

// healthzURL returns the URL of a control-plane component's health endpoint.
func healthzURL(address string, port int, path string) string {
	return "https://" + net.JoinHostPort(address, strconv.Itoa(port)) + path
}

// probeAddress returns the address at which the kubelet and kinstall probe a component: loopback,
// unless the user set one specific bind address. Loopback is also used for a wildcard bind address.
// The probe then works during a rolling update too, while some nodes still listen only on loopback.
func probeAddress(h inventory.Host, args map[string]string) string {
	bind, err := netip.ParseAddr(args["bind-address"])
	if err != nil || bind.IsUnspecified() {
		return loopback(h)
	}
	return bind.String()
}

// hostRecords adds a step for each host that records the host in the state files of the
// control-plane nodes. A later plan uses these records to notice that a host was removed from the
// inventory.
func (c *Compiler) hostRecords() {
	if len(model.ControlPlane(c.Inventory)) == 0 {
		return
	}
	for _, h := range c.Inventory.Hosts {
		c.Add(model.Cluster, resource.Host{Name: h.Name})
	}
}
