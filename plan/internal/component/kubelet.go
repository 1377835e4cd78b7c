package component

import (
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/hardening"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// This table maps a host's state in the inventory to the scheduling state of its node.
var schedules = map[string]resource.Schedule{
	inventory.StateActive:   resource.Active,
	inventory.StateCordoned: resource.Cordoned,
	inventory.StateDrained:  resource.Drained,
}

// kubelet adds a host's kubelet and its Node object.
//
// On a control-plane node, the kubelet uses the local API server. The kubelet starts as early as
// possible, because it runs that API server. On a worker, the kubelet uses the load balancer. It
// starts once the load balancer answers, so that it registers on the first attempt.
//
// Taints are set on the Node object and in the kubelet's configuration. The configuration gives a
// new node its taints before any pod can be scheduled on it. A kubelet uses those taints only when
// it registers, so kinstall makes later changes through the API.
func (c *Compiler) kubelet(h inventory.Host) {
	if !h.IsNode() {
		return
	}
	inv := c.Inventory
	rotated := h.Kubelet.Certificates == inventory.CertificatesRotated
	requested := h.Kubelet.ServingCertificates == inventory.CertificatesRequested
	client := layout.KubeletClientCert
	if rotated {
		client = layout.KubeletClientPair
	}
	inputs := append([]resource.Input{
		c.artifact(h, layout.ReleaseKubelet),
		c.content(h.Name, layout.KubeletConfig, c.kubeletSettings(h)),
		c.kubeconfig(h, layout.KubeletKubeconfig, c.server(h), "system:node:"+h.Name, client),
		c.unitFile(h.Name, layout.KubeletUnit, c.kubeletStart(h)),
	}, c.credentials(h, c.apiAuthorityFiles()...)...)
	if !requested {
		inputs = append(inputs, c.credential(h, layout.KubeletCert))
	}
	if !rotated {
		inputs = append(inputs, c.credential(h, layout.KubeletClientCert))
	}

	after := append(c.kubeletNeeds(h), model.InputSteps(h.Name, inputs))
	if requested {
		after = append(after, c.servingCertificate(h))
	}
	if rotated {
		after = append(after, c.firstCertificate(h, after))
	}
	unit := resource.Unit{Name: layout.KubeletUnit, Inputs: inputs}
	if delay := c.shutdownDelay(h); delay != nil {
		after, unit.BeforeStart = append(after, delay), reloadLogind
	}
	c.addService(h.Name, unit, c.nodeRollout(h, model.GroupControlPlaneKubelets, model.GroupWorkerKubelets, unitRuns(h.Name, layout.KubeletUnit)), after...)

	node := resource.Node{Name: h.Name, Labels: h.Labels, PodCIDRs: []string{c.Subnets[h.Name].String()}, Schedule: schedules[h.State]}
	if subnet, ok := c.subnetsV6[h.Name]; ok {
		node.PodCIDRs = append(node.PodCIDRs, subnet.String())
		if FlannelIn(inv, inventory.StoreKubernetes) {
			node.Annotations = map[string]string{layout.FlannelAddressV6: h.AddressV6.String()}
		}
	}
	for _, t := range h.Taints {
		node.Taints = append(node.Taints, fact.Taint{Key: t.Key, Value: t.Value, Effect: t.Effect})
	}
	c.Add(model.Cluster, node, model.IDOf(h.Name, resource.Unit{Name: layout.KubeletUnit}), c.served())
}

func (c *Compiler) kubeletSettings(h inventory.Host) []byte {
	inv := c.Inventory
	staticPods := ""
	if h.Has(inventory.RoleMaster) {
		staticPods = layout.ManifestDirectory
	}
	dns, _ := NthAddress(inv.Cluster.ServiceCIDR, DNSIndex) // Compiler.check has verified that the network is large enough
	config := c.Templates.Render(layout.KubeletConfig[1:], map[string]any{
		"CgroupDriver":  h.Runtime.CgroupDriver,
		"ClientCA":      c.clientCA(),
		"Requested":     h.Kubelet.ServingCertificates == inventory.CertificatesRequested,
		"Certificate":   layout.KubeletCert,
		"Key":           layout.KeyFile(layout.KubeletCert),
		"DNSAddress":    dns.String(),
		"Domain":        inv.Cluster.Domain,
		"FailSwapOn":    inv.Preparation.Swap != "keep",
		"Rotate":        h.Kubelet.Certificates == inventory.CertificatesRotated,
		"RuntimeSocket": RuntimeOf(inv).CRISocket,
		"StaticPodPath": staticPods,
		"Taints":        h.Taints,
	})
	return c.merged(config, c.withShutdownPeriods(h.Kubelet), c.hardenedKubelet)
}

// kubeletStart returns the template data for the kubelet's unit file.
func (c *Compiler) kubeletStart(h inventory.Host) map[string]any {
	args := map[string]string{
		"config":            layout.KubeletConfig,
		"hostname-override": h.Name,
		"kubeconfig":        layout.KubeletKubeconfig,
		"node-ip":           h.Address.String(),
	}
	if c.Inventory.DualStack() {
		args["node-ip"] += "," + h.AddressV6.String()
	}
	copied := ""
	if joins(c.Inventory, h) {
		copied = copiedKubeconfig
		args["bootstrap-kubeconfig"], args["kubeconfig"] = bootstrapConfig, copiedKubeconfig
	}
	return map[string]any{
		"Args": settings(args, h.Kubelet.Args), "Runtime": RuntimeOf(c.Inventory).CRIUnit, "Kubeconfig": layout.KubeletKubeconfig, "Copied": copied,
	}
}

// kubeletNeeds returns the steps that must finish before a host's kubelet starts. The steps that
// write the kubelet's own files are not included.
func (c *Compiler) kubeletNeeds(h inventory.Host) [][]model.StepID {
	inv := c.Inventory
	after := [][]model.StepID{c.engine(h), model.IDOf(h.Name, c.names), model.IDOf(h.Name, c.image(h, layout.ReleasePause)), model.IDOf(h.Name, resource.Package{Name: "iptables"}), c.sysctlSteps(h)}
	if inv.Preparation.SetHostname {
		after = append(after, model.IDOf(h.Name, resource.Hostname{Name: h.MachineName()}))
	}
	if inv.DualStack() && inv.Network.Bridged() {
		after = append(after, model.IDOf(h.Name, resource.Sysctl{Key: ForwardingV6}))
	}
	if inv.Preparation.Swap == "off" {
		after = append(after, model.IDOf(h.Name, resource.SwapOff{}))
	}
	if inv.Network.Bridged() {
		after = append(after, model.IDOf(h.Name, resource.File{Path: layout.CNIConfig}), model.IDOf(h.Name, resource.Artifact{Name: layout.ReleaseCNI}))
	}
	if OnFlannelEtcd(inv, h) {
		after = append(after, model.IDOf(h.Name, resource.Unit{Name: layout.FlannelUnit}))
	}
	if OnOpenVSwitch(inv, h) {
		after = append(after, model.IDOf(h.Name, resource.Unit{Name: layout.SwitchUnit}))
	}
	if h.Has(inventory.RoleMaster) {
		after = append(after, model.IDOf(h.Name, resource.Directory{Path: layout.ManifestDirectory}))
	} else {
		after = append(after, c.servedTo(h)) // wait until the API answers
	}
	return after
}

// hardenedKubelet merges the hardening settings into a kubelet configuration, and then the user's
// settings, which take precedence.
func (c *Compiler) hardenedKubelet(document []byte, user map[string]any) []byte {
	cluster := c.Inventory.Cluster
	return c.withFeatureGates(MergedYAML(document, hardening.KubeletSettings(cluster.Hardening, cluster.Version)), user)
}

// bootstrapConfig is the kubeconfig with which a kubelet requests its first certificate. It is
// below /run, so a reboot deletes it.
const bootstrapConfig = "/run/kinstall/bootstrap-kubelet.conf"

// copiedKubeconfig is the kubeconfig of a kubelet that may have to request its first certificate.
// While the certificate is missing, a kubelet overwrites its kubeconfig. The unit therefore copies
// kinstall's file to this path before each start, and the kubelet uses only the copy.
const copiedKubeconfig = "/run/kinstall/kubelet.conf"

// The function "joins" reports whether a kubelet requests its first certificate from the cluster.
// Kubelets on control-plane nodes never do, because the first of them starts before any API server
// exists.
func joins(inv *inventory.Inventory, h inventory.Host) bool {
	return inv.Kubelet.Certificates == inventory.CertificatesRotated && !h.Has(inventory.RoleMaster)
}

// rotatedCertificate returns the client certificate that a kubelet renews itself.
func (c *Compiler) rotatedCertificate(h inventory.Host, server string) resource.RotatedCertificate {
	rotated := c.rotated(kubeletClientRow(), h, layout.KubeletClientPair)
	if joins(c.Inventory, h) {
		rotated.Join = &resource.Join{Server: "https://" + server, Authority: layout.CAFile, File: bootstrapConfig}
	}
	return rotated
}

// The method "rotated" converts a row of the certificate table to a certificate that the kubelet
// renews itself and stores in a separate file.
func (c *Compiler) rotated(row certificateRow, h inventory.Host, file string) resource.RotatedCertificate {
	wanted := c.certificate(row, h)
	takes := resource.Pair{Path: wanted.Path, KeyPath: wanted.KeyPath}
	wanted.Path, wanted.KeyPath = file, file
	return resource.RotatedCertificate{Wanted: wanted, Takes: takes, Unit: layout.KubeletUnit}
}

// firstCertificate adds the first client certificate of a kubelet that later renews the certificate
// itself. The parameter "needs" lists the kubelet's other dependencies.
func (c *Compiler) firstCertificate(h inventory.Host, needs [][]model.StepID) []model.StepID {
	rotated := c.rotatedCertificate(h, c.server(h))
	after := [][]model.StepID{model.IDOf(model.Operator, resource.Authority{Name: layout.AuthorityKubernetes}), c.parents(h.Name, layout.KubeletClientPair)}
	if rotated.Join != nil {
		c.Add(h.Name, resource.Joined{Certificate: rotated, File: rotated.Join.File}, model.IDOf(h.Name, resource.Unit{Name: layout.KubeletUnit}))
		after = append(after, needs...) // a bootstrap token expires within minutes, so create it only when the kubelet is ready to start
		for _, o := range c.requests {
			after = append(after, model.IDOf(model.Cluster, o))
		}
	}
	return []model.StepID{c.Add(h.Name, rotated, after...)}
}

// servingCertificate adds the serving certificate that a kubelet requests with a CSR.
func (c *Compiler) servingCertificate(h inventory.Host) []model.StepID {
	requested := c.rotated(kubeletServingRow(), h, layout.KubeletServingPair)
	requested.Requested = true
	c.Add(h.Name, resource.ServingCertificate{Certificate: requested}, model.IDOf(h.Name, resource.Unit{Name: layout.KubeletUnit}), c.servedTo(h))
	return []model.StepID{c.Add(h.Name, requested, model.IDOf(model.Operator, resource.Authority{Name: layout.AuthorityKubernetes}), c.parents(h.Name, layout.KubeletServingPair))}
}
