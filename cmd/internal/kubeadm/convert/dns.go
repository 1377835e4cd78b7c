package convert

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
)

// dns converts CoreDNS into the dns block if that block can express all of its configuration.
// Otherwise CoreDNS stays as it is, outside kinstall's control.
func (c *converter) dns() {
	managed := &block{kind: "dns"}
	why := c.coreDNS(managed)
	if why == "" {
		c.tree.blocks = append(c.tree.blocks, managed)
		return
	}
	c.tree.child("dns", "").set("kind", "none")
	c.note(`Cluster DNS stays as it is, and kinstall does not manage or upgrade it (dns.kind = "none"): %s.`, why)
}

// coreDNS fills the dns block. It returns the reason if that is not possible.
func (c *converter) coreDNS(b *block) string {
	deployment := c.cluster.DNS.Spec
	spec := deployment.Template.Spec
	if len(spec.Containers) == 0 {
		return "there is no Deployment coredns"
	}
	if address := c.cluster.DNSService.Spec.ClusterIP; address != c.dnsAddress().String() {
		return fmt.Sprintf("the Service kube-dns has the address %q instead of %s", address, c.dnsAddress())
	}
	if fields := dnsDifferences(spec); len(fields) > 0 {
		return "the Deployment coredns sets " + strings.Join(fields, ", ")
	}
	version := imageVersion(spec.Containers[0].Image)
	if version == "" {
		return "the tag of its image has no version"
	}
	b.set("version", version)
	if n := deployment.Replicas; n != nil && int(*n) != min(2, len(c.nodes)) {
		b.set("replicas", int(*n))
	}
	if why := convertCorefile(b, c.cluster.DNSConfig.Data["Corefile"], c.domain); why != "" {
		return why
	}
	c.checkRepository(spec.Containers[0].Image)
	return ""
}

func dnsDifferences(spec corev1.PodSpec) []string {
	spec = *spec.DeepCopy()
	container := &spec.Containers[0]
	container.LivenessProbe, container.ReadinessProbe, container.SecurityContext = nil, nil, nil
	if spec.Affinity != nil {
		spec.Affinity.PodAntiAffinity = nil // kinstall spreads the pods too
	}
	if spec.Tolerations = slices.DeleteFunc(spec.Tolerations, func(t corev1.Toleration) bool {
		return t.Key == "CriticalAddonsOnly" || t.Key == controlPlaneLabel || t.Key == "node-role.kubernetes.io/master"
	}); len(spec.Tolerations) == 0 {
		spec.Tolerations = nil
	}
	usual := serverDefaults()
	maps.Copy(usual, leaves{
		"dnsPolicy": "Default", "priorityClassName": "system-cluster-critical", "serviceAccount": "coredns", "serviceAccountName": "coredns",
		at("nodeSelector", "kubernetes.io/os"): "linux", at("container", "resources", "limits", "memory"): "170Mi",
		at("container", "resources", "requests", "cpu"): "100m", at("container", "resources", "requests", "memory"): "70Mi",
	})
	fields := podDifferences(spec, usual)
	if len(spec.Volumes) > 1 {
		fields = append(fields, "volumes")
	}
	if !slices.Equal(slices.Concat(container.Command, container.Args), []string{"-conf", "/etc/coredns/Corefile"}) {
		fields = append(fields, "args")
	}
	return fields
}

// A server is a server block of a Corefile. Each directive is on one line, with its options.
type server struct {
	zone       string
	directives []string
}

func parseCorefile(text string) (servers []server, ok bool) {
	depth := 0
	for line := range strings.Lines(text) {
		line, _, _ = strings.Cut(line, "#")
		words := strings.Fields(line)
		if len(words) == 0 {
			continue
		}
		line = strings.Join(words, " ")
		switch {
		case depth == 0 && len(words) == 2 && words[1] == "{":
			servers = append(servers, server{zone: strings.TrimSuffix(words[0], ":53")})
		case depth <= 0:
			return nil, false
		case depth == 1 && line == "}":
		case depth == 1:
			servers[len(servers)-1].directives = append(servers[len(servers)-1].directives, line)
		case len(servers[len(servers)-1].directives) == 0:
			return nil, false
		default:
			directives := servers[len(servers)-1].directives
			directives[len(directives)-1] += " " + line
		}
		depth += strings.Count(line, "{") - strings.Count(line, "}")
	}
	return servers, depth == 0
}

func convertCorefile(b *block, text, domain string) string {
	servers, ok := parseCorefile(text)
	if !ok || !slices.ContainsFunc(servers, func(s server) bool { return s.zone == "." }) {
		return "the Corefile has a form that the dns block can't express"
	}
	kubernetes := "kubernetes " + domain + " in-addr.arpa ip6.arpa { pods insecure fallthrough in-addr.arpa ip6.arpa ttl 30 }"
	usual := []string{"errors", "health { lameduck 5s }", "ready", "prometheus :9153", "loop", "reload", "loadbalance",
		"cache 30", "cache 30 { disable success " + domain + " disable denial " + domain + " }"}
	for _, s := range servers {
		var upstreams []string
		for _, directive := range s.directives {
			targets, forwards := strings.CutPrefix(strings.TrimSuffix(directive, " { max_concurrent 1000 }"), "forward . ")
			switch {
			case slices.Contains(usual, directive), directive == kubernetes && s.zone == ".":
			case forwards && upstreams == nil && (targets == "/etc/resolv.conf" && s.zone == "." || areServers(targets)):
				upstreams = strings.Fields(targets)
			default:
				// Only the plugin's name is shown, because its options may hold credentials.
				return fmt.Sprintf("the dns block can't express the Corefile's use of the plugin %q", strings.Fields(directive)[0])
			}
		}
		for _, plugin := range []string{"cache", "loadbalance", "loop"} {
			has := slices.ContainsFunc(s.directives, func(d string) bool { return strings.Fields(d)[0] == plugin })
			if s.zone == "." && !has && (plugin != "loop" || upstreams != nil) {
				return fmt.Sprintf("the dns block can't omit the plugin %q", plugin)
			}
		}
		switch {
		case s.zone != "." && (upstreams == nil || strings.Contains(s.zone, ":")), s.zone == "." && !slices.Contains(s.directives, kubernetes):
			return fmt.Sprintf("the dns block can't express the Corefile's zone %q", s.zone)
		case s.zone != ".":
			b.child("stub", strings.TrimSuffix(s.zone, ".")).set("servers", upstreams)
		case upstreams == nil:
			b.set("upstreams", []string{"none"})
		case upstreams[0] != "/etc/resolv.conf":
			b.set("upstreams", upstreams)
		}
	}
	return ""
}

func areServers(list string) bool {
	return !slices.ContainsFunc(strings.Fields(list), func(s string) bool {
		_, addressErr := netip.ParseAddr(s)
		_, portErr := netip.ParseAddrPort(s)
		return addressErr != nil && portErr != nil
	})
}
