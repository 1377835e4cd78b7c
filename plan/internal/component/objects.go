package component

import (
	"bytes"
	"cmp"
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

// DNSCoreDNS is the name service kinstall installs.
const DNSCoreDNS = "coredns"

// DNSIndex is the place of the name service in the service network, by
// Kubernetes' own custom.
const DNSIndex = 10

// noUpstreams is the one upstream that means none.
const noUpstreams = "none"

// object is one of the Kubernetes API as JSON-like data. Values of the inventory
// enter it as data, never as a part of its text, so that none can become a key
// or an object of its own.
type object map[string]any

// objects are those of a file of YAML documents, in its order.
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

// set puts a value in at a path of keys (string) and indices (int). What lies
// above the last step must be there, but for maps, which are made.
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

// at returns what stands at a path of keys and indices, nil if nothing does.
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

// text is the string at a path, "" if there is none.
func (o object) text(path ...any) string {
	s, _ := o.at(path...).(string)
	return s
}

func (o object) resource() resource.Object {
	return resource.Object{
		APIVersion: o.text("apiVersion"), Kind: o.kind(),
		Namespace: o.text("metadata", "namespace"), Name: o.text("metadata", "name"),
		Manifest: Must(json.Marshal(o)), YAML: string(Must(yaml.Marshal(redact.Secret(o)))),
	}
}

// rbac adds access rules that Kubernetes does not come with.
func (c *Compiler) rbac() {
	for _, o := range c.objects("objects/apiserver-kubelet-client.yaml") {
		o.set(userKubeletClient, "subjects", 0, "name")
		c.Add(model.Cluster, o.resource(), c.served())
	}
	for _, o := range c.requests {
		c.Add(model.Cluster, o, c.served())
	}
}

// certificateRequests are objects that let kubelets get certificates from the
// cluster.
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
		forward = []string{"/etc/resolv.conf"} // the kubelet's resolvConf, in the pod
	case slices.Equal(forward, []string{noUpstreams}):
		forward = nil
	}
	var nodes []hostLine
	if dns.Nodes {
		nodes = c.HostLines()
	}
	return c.Templates.Render("objects/coredns.Corefile", map[string]any{
		"Domain": c.Inventory.Cluster.Domain, "Forward": forward, "Nodes": nodes, "Stubs": dns.Stubs,
	})
}

// spread has the pods of a Deployment spread over the values of nodes' labels, as
// far as there are nodes for it.
func spread(deployment object, labels []string) {
	var constraints []any
	for _, label := range labels {
		constraints = append(constraints, map[string]any{
			"maxSkew": 1, "topologyKey": label, "whenUnsatisfiable": "ScheduleAnyway",
			"labelSelector": deployment.at("spec", "selector"),
		})
	}
	if len(constraints) > 0 {
		deployment.set(constraints, "spec", "template", "spec", "topologySpreadConstraints")
	}
}

// dns adds the cluster's name service.
func (c *Compiler) dns() {
	inv := c.Inventory
	if inv.DNS.Kind != DNSCoreDNS {
		return
	}
	corefile := c.Corefile()
	address, _ := NthAddress(inv.Cluster.ServiceCIDR, DNSIndex) // checked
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
			o.set(strings.TrimSuffix(string(corefile), "\n"), "data", "Corefile")
		case "Service":
			o.set(address.String(), "spec", "clusterIP")
			if inv.DualStack() {
				second, _ := NthAddress(inv.Cluster.ServiceCIDRv6, DNSIndex) // checked
				o.set([]any{address.String(), second.String()}, "spec", "clusterIPs")
				o.set([]any{"IPv4", "IPv6"}, "spec", "ipFamilies")
				o.set("PreferDualStack", "spec", "ipFamilyPolicy")
				// A cluster of one family refuses it until its API servers know of two.
				conditional = true
			}
		case "Deployment":
			o.set(cmp.Or(inv.DNS.Replicas, min(2, len(inv.Nodes()))), "spec", "replicas")
			spread(o, inv.DNS.Spread)
			tolerateUninitializedNodes(inv, o)
			o.set(c.reference(layout.ReleaseCoreDNS), "spec", "template", "spec", "containers", 0, "image")
			// The last: its pods need all the others, and their image where they land.
			after = append(before, ready...)
		}
		r := o.resource()
		r.Conditional = conditional
		before = append(before, c.Add(model.Cluster, r, after))
	}
}
