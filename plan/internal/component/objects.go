package component

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"sigs.k8s.io/yaml"

	"github.com/kinstall/kinstall/internal/redact"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// DNSCoreDNS is the value of the DNS kind in an inventory that makes kinstall install CoreDNS.
const DNSCoreDNS = "coredns"

// DNSIndex is the offset of the cluster DNS address in the Service network, by Kubernetes
// convention.
const DNSIndex = 10

// noUpstreams disables DNS forwarding if it is the only entry of dns.upstreams.
const noUpstreams = "none"

// object is a Kubernetes object as decoded JSON. Inventory values are set as data and never
// inserted into YAML text, so they can't inject keys or objects.
type object map[string]any

// The objects method renders a template and returns its YAML documents in order.
func (c *Compiler) objects(name string) []object {
	var objects []object
	for _, document := range bytes.Split(c.Templates.Render(name, nil), []byte("\n---\n")) {
		var o object
		if err := yaml.UnmarshalStrict(document, &o); err != nil {
			panic(fmt.Sprintf("plan: template %s: %v", name, err))
		}
		objects = append(objects, o)
	}
	return objects
}

func (o object) kind() string {
	return o.text("kind")
}

// The set method stores a value at a path of keys (string) and indices (int). It creates missing
// maps. Lists and their elements must already exist.
func (o object) set(value any, path ...any) {
	at := any(map[string]any(o))
	for i, step := range path {
		last := i == len(path)-1
		switch step := step.(type) {
		case string:
			m, ok := at.(map[string]any)
			if !ok {
				panic(fmt.Sprintf("plan: %s has no object at %v", o.kind(), path[:i]))
			}
			if last {
				m[step] = value
				return
			}
			if m[step] == nil {
				m[step] = map[string]any{}
			}
			at = m[step]
		case int:
			list, ok := at.([]any)
			if !ok || step >= len(list) {
				panic(fmt.Sprintf("plan: %s has no list with an element %d at %v", o.kind(), step, path[:i]))
			}
			if last {
				list[step] = value
				return
			}
			at = list[step]
		}
	}
}

// The method "at" returns the value at a path of keys and indices, or nil if there is none.
func (o object) at(path ...any) any {
	at := any(map[string]any(o))
	for _, step := range path {
		switch step := step.(type) {
		case string:
			m, _ := at.(map[string]any)
			at = m[step]
		case int:
			list, _ := at.([]any)
			if step >= len(list) {
				return nil
			}
			at = list[step]
		}
	}
	return at
}

// The text method returns the string at a path, or "" if there is none.
func (o object) text(path ...any) string {
	s, _ := o.at(path...).(string)
	return s
}

func (o object) resource() resource.Object {
	return resource.Object{
		APIVersion: o.text("apiVersion"), Kind: o.kind(),
		Namespace: o.text("metadata", "namespace"), Name: o.text("metadata", "name"),
		Manifest: Must(json.Marshal(o)), YAML: string(Must(yaml.Marshal(redact.Set(nil).Object(o)))),
	}
}

// rbac adds the RBAC rules that Kubernetes does not create by default.
func (c *Compiler) rbac() {
	for _, o := range c.objects("objects/apiserver-kubelet-client.yaml") {
		o.set(userKubeletClient, "subjects", 0, "name")
		c.Add(model.Cluster, o.resource(), c.served())
	}
	for _, name := range c.Inventory.Administrators() {
		c.Add(model.Cluster, AdministratorBinding(name), c.served())
	}
	for _, o := range c.requests {
		c.Add(model.Cluster, o, c.served())
	}
}

// AdministratorBinding returns the ClusterRoleBinding of an administrator.
func AdministratorBinding(name string) resource.Object {
	const rbac = "rbac.authorization.k8s.io"
	user := resource.AdministratorPrefix + name
	return object{
		"apiVersion": rbac + "/v1", "kind": "ClusterRoleBinding", "metadata": map[string]any{"name": user},
		"roleRef":  map[string]any{"apiGroup": rbac, "kind": "ClusterRole", "name": "cluster-admin"},
		"subjects": []any{map[string]any{"apiGroup": rbac, "kind": "User", "name": user}},
	}.resource()
}

// certificateRequests returns the RBAC objects that let kubelets request and renew their client
// certificates. It returns nil if kinstall issues those certificates.
func (c *Compiler) certificateRequests() []resource.Object {
	if c.Inventory.Kubelet.Certificates != inventory.CertificatesRotated {
		return nil
	}
	var requests []resource.Object
	for _, o := range c.objects("objects/kubelet-certificates.yaml") {
		group := resource.JoinGroup
		if o.text("metadata", "name") == "kinstall:nodes-renew-certificates" {
			group = groupNodes
		}
		o.set(group, "subjects", 0, "name")
		requests = append(requests, o.resource())
	}
	return requests
}

// Corefile renders CoreDNS's configuration.
func (c *Compiler) Corefile() []byte {
	dns := c.Inventory.DNS
	forward := dns.Upstreams
	switch {
	case len(forward) == 0:
		forward = []string{"/etc/resolv.conf"} // inside the pod, this is the file that the kubelet's resolvConf setting names
	case slices.Equal(forward, []string{noUpstreams}):
		forward = nil
	}
	var nodes []hostLine
	if dns.Nodes {
		nodes = c.HostLines()
	}
	corefile := c.Templates.Render("objects/coredns.Corefile", map[string]any{
		"Domain": c.Inventory.Cluster.Domain, "Forward": forward, "Nodes": nodes, "Stubs": dns.Stubs,
	})
	// The main server block comes first. The order of its plugins does not matter to CoreDNS.
	main, rest, _ := strings.Cut(string(corefile), "\n}\n")
	return []byte(main + "\n" + indented(dns.Plugins, "    ") + "}\n" + rest + indented(dns.ServerBlocks, ""))
}

func indented(text, indent string) string {
	var b strings.Builder
	for line := range strings.Lines(text) {
		b.WriteString(strings.TrimRight(indent+line, " \t\r\n") + "\n")
	}
	return b.String()
}

// dns adds CoreDNS.
func (c *Compiler) dns() {
	inv := c.Inventory
	if inv.DNS.Kind != DNSCoreDNS {
		return
	}
	corefile := c.Corefile()
	// CoreDNS ignores a bad Corefile until its pod restarts, and then crashes. With the user's text,
	// each Corefile therefore has its own ConfigMap: new pods try it, while the old ones keep theirs.
	configMap := "coredns"
	if inv.DNS.Extended() {
		configMap += "-" + resource.SHA256(corefile)[:10]
	}
	address, _ := NthAddress(inv.Cluster.ServiceCIDR, DNSIndex) // Compiler.check has verified that the network is large enough
	ready := c.served()
	var before []model.StepID
	for _, h := range inv.Nodes() {
		before = append(before, model.IDOf(h.Name, c.image(*h, layout.ReleaseCoreDNS))...)
	}
	for _, o := range c.objects("objects/coredns.yaml") {
		after := ready
		conditional := false
		switch o.kind() {
		case "ConfigMap":
			o.set(configMap, "metadata", "name")
			o.set(strings.TrimSuffix(string(corefile), "\n"), "data", "Corefile")
		case "Service":
			o.set(address.String(), "spec", "clusterIP")
			if inv.DualStack() {
				second, _ := NthAddress(inv.Cluster.ServiceCIDRv6, DNSIndex) // Compiler.check has verified that the network is large enough
				o.set([]any{address.String(), second.String()}, "spec", "clusterIPs")
				o.set([]any{"IPv4", "IPv6"}, "spec", "ipFamilies")
				o.set("PreferDualStack", "spec", "ipFamilyPolicy")
				// API servers reject this Service until they are configured for dual-stack.
				conditional = true
			}
			if inv.DNS.PerNode {
				o.set("PreferSameNode", "spec", "trafficDistribution")
				// API servers reject this value until they are upgraded from 1.33.
				conditional = conditional || inventory.MinorOf(inv.Cluster.Version) == "1.34"
			}
		case "Deployment":
			o.set(DNSReplicas(inv), "spec", "replicas")
			o.set(configMap, "spec", "template", "spec", "volumes", 0, "configMap", "name")
			limitDNSRollout(inv, o)
			placeDNSPods(inv, o)
			tolerateUninitializedNodes(inv, o)
			o.set(c.reference(layout.ReleaseCoreDNS), "spec", "template", "spec", "containers", 0, "image")
			// The Deployment comes last, because its pods need the other objects and the image on
			// every node.
			after = slices.Concat(before, ready, drainsBeforeDNS(inv))
		}
		r := o.resource()
		r.Conditional = conditional
		before = append(before, c.Add(model.Cluster, r, after))
		if inv.DNS.PerNode && r.ID() == DNSDeployment {
			// The Deployment tests the user's Corefile first. If it is rolled back, the DaemonSet stays as it is.
			c.Add(model.Cluster, c.dnsOnEachNode(r), before, ready)
		}
	}
}
