package plan

import (
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/hardening"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

const (
	// KubeletUnit is the kubelet's systemd unit.
	KubeletUnit       = "kubelet.service"
	kubeletConfig     = "/var/lib/kubelet/config.yaml"
	kubeletKubeconfig = "/etc/kubernetes/kubelet.conf"
)

// schedules maps a host's state in the inventory to the scheduling state of its node.
var schedules = map[string]resource.Schedule{
	inventory.StateActive:   resource.Active,
	inventory.StateCordoned: resource.Cordoned,
	inventory.StateDrained:  resource.Drained,
}

// kubelet adds a host's kubelet and its Node object.
//
// On a control-plane node, the kubelet uses the local API server. It starts as early as possible,
// because it runs that API server. On a worker, the kubelet uses the load balancer. It starts once
// the load balancer answers, so that it registers on the first attempt.
//
// Taints are also in the kubelet's configuration, so that a new node has them before any pod can be
// scheduled on it. A kubelet reads them only when it registers; later changes go through the API.
func (c *compiler) kubelet(h inventory.Host) {
	if !h.IsNode() {
		return
	}
	inv := c.inventory
	rotated := h.Kubelet.Certificates == inventory.CertificatesRotated
	requested := h.Kubelet.ServingCertificates == inventory.CertificatesRequested
	client := kubeletClientCert
	if rotated {
		client = kubeletClientPair
	}
	inputs := append([]resource.Input{
		c.artifact(h, releaseKubelet),
		c.content(h.Name, kubeletConfig, c.kubeletSettings(h)),
		c.kubeconfig(h, kubeletKubeconfig, c.server(h), "system:node:"+h.Name, client),
		c.unitFile(h.Name, KubeletUnit, c.kubeletStart(h)),
	}, c.credentials(h, c.apiAuthorityFiles()...)...)
	if !requested {
		inputs = append(inputs, c.credential(h, kubeletCert))
	}
	if !rotated {
		inputs = append(inputs, c.credential(h, kubeletClientCert))
	}

	after := append(c.kubeletNeeds(h), inputSteps(h.Name, inputs))
	if requested {
		after = append(after, c.servingCertificate(h))
	}
	if rotated {
		after = append(after, c.firstCertificate(h, after))
	}
	c.serving(h.Name, resource.Unit{Name: KubeletUnit, Inputs: inputs}, c.nodeRollout(h, groupMasterKubelets, groupWorkerKubelets, unitRuns(h.Name, KubeletUnit)), after...)

	node := resource.Node{Name: h.Name, Labels: h.Labels, PodCIDRs: []string{c.subnets[h.Name].String()}, Schedule: schedules[h.State]}
	if subnet, ok := c.subnetsV6[h.Name]; ok {
		node.PodCIDRs = append(node.PodCIDRs, subnet.String())
		if flannelIn(inv, inventory.StoreKubernetes) {
			node.Annotations = map[string]string{flannelAddressV6: h.AddressV6.String()}
		}
	}
	for _, t := range h.Taints {
		node.Taints = append(node.Taints, fact.Taint{Key: t.Key, Value: t.Value, Effect: t.Effect})
	}
	c.add(Cluster, node, step(h.Name, resource.Unit{Name: KubeletUnit}), c.served())
}

func (c *compiler) kubeletSettings(h inventory.Host) []byte {
	inv := c.inventory
	staticPods := ""
	if h.Has(inventory.RoleMaster) {
		staticPods = ManifestDirectory
	}
	dns, _ := nthAddress(inv.Cluster.ServiceCIDR, dnsIndex) // Compile has checked the size
	config := c.templates.Render(kubeletConfig[1:], map[string]any{
		"CgroupDriver":  h.Runtime.CgroupDriver,
		"ClientCA":      c.clientCA(),
		"Requested":     h.Kubelet.ServingCertificates == inventory.CertificatesRequested,
		"Certificate":   kubeletCert,
		"Key":           keyFile(kubeletCert),
		"DNSAddress":    dns.String(),
		"Domain":        inv.Cluster.Domain,
		"FailSwapOn":    inv.Preparation.Swap != "keep",
		"Rotate":        h.Kubelet.Certificates == inventory.CertificatesRotated,
		"RuntimeSocket": runtimeOf(inv).criSocket,
		"StaticPodPath": staticPods,
		"Taints":        h.Taints,
	})
	return c.merged(config, h.Kubelet.Settings, c.hardenedKubelet)
}

// kubeletStart returns the template data for the kubelet's unit file.
func (c *compiler) kubeletStart(h inventory.Host) map[string]any {
	args := map[string]string{
		"config":            kubeletConfig,
		"hostname-override": h.Name,
		"kubeconfig":        kubeletKubeconfig,
		"node-ip":           h.Address.String(),
	}
	if c.inventory.DualStack() {
		args["node-ip"] += "," + h.AddressV6.String()
	}
	copied := ""
	if joins(c.inventory, h) {
		copied = copiedKubeconfig
		args["bootstrap-kubeconfig"], args["kubeconfig"] = bootstrapConfig, copiedKubeconfig
	}
	return map[string]any{
		"Args": settings(args, h.Kubelet.Args), "Runtime": runtimeOf(c.inventory).criUnit, "Kubeconfig": kubeletKubeconfig, "Copied": copied,
	}
}

// kubeletNeeds returns the steps that a host's kubelet waits for, other than its inputs.
func (c *compiler) kubeletNeeds(h inventory.Host) [][]StepID {
	inv := c.inventory
	after := [][]StepID{c.engine(h), step(h.Name, c.names), step(h.Name, c.image(h, releasePause)), step(h.Name, resource.Package{Name: "iptables"}), c.sysctlSteps(h)}
	if inv.Preparation.SetHostname {
		after = append(after, step(h.Name, resource.Hostname{Name: h.MachineName()}))
	}
	if inv.DualStack() && inv.Network.Bridged() {
		after = append(after, step(h.Name, resource.Sysctl{Key: forwardingV6}))
	}
	if inv.Preparation.Swap == "off" {
		after = append(after, step(h.Name, resource.SwapOff{}))
	}
	if inv.Network.Bridged() {
		after = append(after, step(h.Name, resource.File{Path: cniConfig}), step(h.Name, resource.Artifact{Name: releaseCNI}))
	}
	if onFlannelEtcd(inv, h) {
		after = append(after, step(h.Name, resource.Unit{Name: flannelUnit}))
	}
	if onOpenVSwitch(inv, h) {
		after = append(after, step(h.Name, resource.Unit{Name: switchUnit}))
	}
	if h.Has(inventory.RoleMaster) {
		after = append(after, step(h.Name, resource.Directory{Path: ManifestDirectory}))
	} else {
		after = append(after, c.servedTo(h))
	}
	return after
}

// hardenedKubelet merges the hardening settings into a kubelet configuration, and then the user's
// settings, which take precedence.
func (c *compiler) hardenedKubelet(document []byte, user map[string]any) []byte {
	cluster := c.inventory.Cluster
	return c.withFeatureGates(mergedYAML(document, hardening.KubeletSettings(cluster.Hardening, cluster.Version)), user)
}

// bootstrapConfig is the kubeconfig with which a kubelet requests its first certificate. Its
// directory does not survive a reboot.
const bootstrapConfig = "/run/kinstall/bootstrap-kubelet.conf"

// copiedKubeconfig is the kubeconfig of a kubelet that may have to request its first certificate. A
// kubelet overwrites a kubeconfig whose certificate is missing, so the unit copies kinstall's file
// here before each start and the original stays unchanged.
const copiedKubeconfig = "/run/kinstall/kubelet.conf"

// joins reports whether a kubelet requests its first certificate from the cluster. Control-plane
// nodes can't, because no cluster exists before the first of them.
func joins(inv *inventory.Inventory, h inventory.Host) bool {
	return inv.Kubelet.Certificates == inventory.CertificatesRotated && !h.Has(inventory.RoleMaster)
}

// rotatedCertificate returns the client certificate that a kubelet renews itself.
func (c *compiler) rotatedCertificate(h inventory.Host, server string) resource.RotatedCertificate {
	rotated := c.rotated(kubeletClientRow(), h, kubeletClientPair)
	if joins(c.inventory, h) {
		rotated.Join = &resource.Join{Server: "https://" + server, Authority: caFile, File: bootstrapConfig}
	}
	return rotated
}

// rotated converts a row of the certificate table to a certificate that the kubelet renews itself
// and stores in a separate file.
func (c *compiler) rotated(row certificateRow, h inventory.Host, file string) resource.RotatedCertificate {
	wanted := c.certificate(row, h)
	takes := resource.Pair{Path: wanted.Path, KeyPath: wanted.KeyPath}
	wanted.Path, wanted.KeyPath = file, file
	return resource.RotatedCertificate{Wanted: wanted, Takes: takes, Unit: KubeletUnit}
}

// firstCertificate adds the client certificate that a kubelet renews itself. needs are the
// kubelet's other dependencies.
func (c *compiler) firstCertificate(h inventory.Host, needs [][]StepID) []StepID {
	rotated := c.rotatedCertificate(h, c.server(h))
	after := [][]StepID{step(Operator, resource.Authority{Name: AuthorityKubernetes}), c.parents(h.Name, kubeletClientPair)}
	if rotated.Join != nil {
		c.add(h.Name, resource.Joined{Certificate: rotated, File: rotated.Join.File}, step(h.Name, resource.Unit{Name: KubeletUnit}))
		after = append(after, needs...) // a bootstrap token lasts only minutes, so create it when the kubelet can start
		for _, o := range c.requests {
			after = append(after, step(Cluster, o))
		}
	}
	return []StepID{c.add(h.Name, rotated, after...)}
}

// servingCertificate adds the serving certificate that a kubelet requests with a CSR.
func (c *compiler) servingCertificate(h inventory.Host) []StepID {
	requested := c.rotated(kubeletServingRow(), h, kubeletServingPair)
	requested.Requested = true
	c.add(h.Name, resource.ServingCertificate{Certificate: requested}, step(h.Name, resource.Unit{Name: KubeletUnit}), c.servedTo(h))
	return []StepID{c.add(h.Name, requested, step(Operator, resource.Authority{Name: AuthorityKubernetes}), c.parents(h.Name, kubeletServingPair))}
}
