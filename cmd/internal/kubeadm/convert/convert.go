// Package convert translates the state of a running kubeadm cluster into an inventory. It does no
// I/O.
//
// The conversion removes the flags and settings that it knows, and copies all others into args and
// settings. Verify then loads and compiles the result. Whatever the inventory rejects, or renders
// with another value, becomes a Finding. An unknown setting is therefore either kept or reported.
package convert

import (
	"cmp"
	"fmt"
	"net/netip"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"
)

// A Finding is a part of the cluster that the inventory can't express.
type Finding struct {
	// ID names the finding for `-ignore`. It is "" if the import can't continue without that part.
	ID           string
	Text, Remedy string
	Hosts        []string
}

// File is a file that the import writes.
type File struct {
	Content []byte
	Secret  bool
}

// Result is the outcome of a conversion. Verify completes it.
type Result struct {
	Inventory, Lock []byte
	Files           map[string]File // by path relative to the inventory
	PKI             map[string]File // by name in the pki directory
	PKIDir          string
	Findings        []Finding
	Notes           []string // facts that need no decision

	tree     *block
	settings *Settings
	expected []expectation
	running  []runningConfig
}

type converter struct {
	*Result
	cluster        *Cluster
	nodes, masters []*node
	members        []*node  // of etcd
	etcdHosts      []*block // the members that are not nodes
	kubeadm        kubeadmConfig
	version        string
	domain         string
	serviceCIDR    netip.Prefix
	dualStack      bool
	exposeMetrics  bool
	registry       string // a registry whose images the official ones replace, or ""
}

type node struct {
	*Host
	corev1.Node
	address netip.Addr
	block   *block
	pods    map[string]*pod // kubeadm's static pods, by component
	kubelet leaves          // the kubelet's configuration
	flags   map[string]string
	kubeVIP string // the file name of kube-vip's static pod, or ""
}

// kubeadmConfig holds the parts of the ClusterConfiguration that no host stores.
type kubeadmConfig struct {
	ClusterName, ControlPlaneEndpoint                      string
	CertificateValidityPeriod, CACertificateValidityPeriod string
}

// Convert translates a cluster whose nodes have passed CheckNodes. If Host.Wanted returns paths
// afterwards, read them and call Convert again.
func Convert(cluster *Cluster, settings *Settings) *Result {
	c := &converter{cluster: cluster, Result: &Result{Files: map[string]File{}, PKI: map[string]File{}, tree: &block{}, settings: settings}}
	if yaml.Unmarshal([]byte(cluster.KubeadmConfig.Data["ClusterConfiguration"]), &c.kubeadm) != nil {
		c.refuse(nil, "Repair it with `kubectl -n kube-system edit configmap kubeadm-config`.", "The ConfigMap kubeadm-config has no valid ClusterConfiguration.")
	}
	for i, object := range cluster.Nodes {
		n := &node{Host: cluster.Hosts[object.Name], Node: object, address: NodeAddress(object), block: &block{kind: "host", label: object.Name}}
		c.readPods(n)
		c.readKubelet(n)
		c.readRunningKubelet(n, cluster.KubeletConfigs[i])
		c.nodes = append(c.nodes, n)
		if n.isMaster() {
			c.masters = append(c.masters, n)
		}
	}
	if len(c.masters) == 0 {
		c.refuse(nil, "Check that the control-plane node's kubelet has registered.", "No Node object belongs to a control-plane node.")
		c.tree = nil
		return c.Result
	}
	// The oldest control-plane node comes first, because it is the default endpoint.
	byAge := func(a, b *node) int {
		return cmp.Or(a.CreationTimestamp.Compare(b.CreationTimestamp.Time), cmp.Compare(a.Name, b.Name))
	}
	slices.SortFunc(c.masters, byAge)
	workers := slices.DeleteFunc(c.nodes, (*node).isMaster)
	slices.SortFunc(workers, func(a, b *node) int { return cmp.Compare(a.Name, b.Name) })
	c.nodes = slices.Concat(c.masters, workers)

	c.clusterBlock()
	c.tree.child("network", "external").required = true
	c.endpoint()
	c.findMembers()
	c.certificates()
	c.etcd()
	c.controlPlane()
	c.kubelets()
	c.kubeProxy()
	c.dns()
	c.runtimes()
	c.inotifyLimits()
	c.metricsServices()
	c.kubeVIP()
	for _, n := range c.nodes {
		c.host(n)
	}
	c.tree.blocks = append(c.tree.blocks, c.etcdHosts...)
	return c.Result
}

func (n *node) isMaster() bool { return n.pods[apiServer] != nil }

// report adds a finding that the user can accept. The node may be nil.
func (r *Result) report(n *node, id, remedy, format string, args ...any) {
	f := Finding{ID: idCharacters.ReplaceAllString(id, "_"), Text: fmt.Sprintf(format, args...), Remedy: remedy}
	i := slices.IndexFunc(r.Findings, func(other Finding) bool { return other.ID == f.ID && other.Text == f.Text })
	if i < 0 {
		i, r.Findings = len(r.Findings), append(r.Findings, f)
	}
	if n != nil && !slices.Contains(r.Findings[i].Hosts, n.Name) {
		r.Findings[i].Hosts = append(r.Findings[i].Hosts, n.Name)
	}
}

// idCharacters matches the characters that an ID must not have, because users paste IDs into a shell.
var idCharacters = regexp.MustCompile(`[^A-Za-z0-9._/:-]`)

// refuse adds a finding that the user can't accept.
func (r *Result) refuse(n *node, remedy, format string, args ...any) {
	r.report(n, "", remedy, format, args...)
}

func (r *Result) note(format string, args ...any) {
	if text := fmt.Sprintf(format, args...); !slices.Contains(r.Notes, text) {
		r.Notes = append(r.Notes, text)
	}
}

var fileCharacters = regexp.MustCompile(`[^A-Za-z0-9._-]|^\.`)

// save adds a file next to the inventory, and returns its relative path.
func (r *Result) save(hostPath string, content []byte, secret bool) string {
	dir := "files/"
	if secret {
		dir = "secrets/"
	}
	base := fileCharacters.ReplaceAllString(path.Base(hostPath), "_")
	for i, name := 2, dir+base; ; i++ {
		if other, taken := r.Files[name]; !taken || string(other.Content) == string(content) {
			r.Files[name] = File{content, secret}
			return name
		}
		name = dir + strconv.Itoa(i) + "-" + base
	}
}

var versionPattern = regexp.MustCompile(`\d+\.\d+\.\d+(-(alpha|beta|rc)\.\d+)?`)

// versionIn returns the first version in a text, without a packager's suffix.
func versionIn(text string) string { return versionPattern.FindString(text) }

func imageVersion(image string) string {
	image, _, _ = strings.Cut(image, "@")
	_, tag, _ := strings.Cut(path.Base(image), ":")
	return versionIn(tag)
}

// agreed returns the first node's value of a cluster-wide setting, and reports the nodes that have
// another value. With the id "", the difference can't be accepted.
func (c *converter) agreed(nodes []*node, id, what string, of func(*node) string) string {
	first := of(nodes[0])
	for _, n := range nodes[1:] {
		if value := of(n); value != first {
			c.report(n, id, "Make the nodes agree. The inventory has one value for all nodes.", "%s is %q, but %q on %s.", what, value, first, nodes[0].Name)
		}
	}
	return first
}

// checkRepository reports an image that is not from the official registry.
func (c *converter) checkRepository(image string) {
	registry, _, _ := strings.Cut(image, "/")
	if registry != "registry.k8s.io" && !c.settings.has("artifacts", "source") {
		c.registry = registry
		c.report(nil, "image-repository", "Set artifacts.source to your mirror in a -settings file, or accept the official images.",
			"Components run images from %s. kinstall downloads their images on your workstation and uploads them.", registry)
	}
}
