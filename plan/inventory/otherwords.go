package inventory

import (
	"regexp"
	"slices"
	"strings"
	"sync"
)

// Who comes from another installer brings its words. The tables below say what
// kinstall has for them; words that are merely misspelt are package spelling's.

// otherValues are values of other tools. A row is for those places where the word
// it means may stand.
var otherValues = []struct{ words, means, say string }{
	{"controlplane controller kube-control-plane kube-master server", RoleMaster,
		`Write "control-plane". Add the role "etcd" if the host is also an etcd member.`},
	{"controller+worker single", RoleMaster, `Write "control-plane", and set taints = [] so that pods also run on the host.`},
	{"node kube-node agent compute", RoleWorker, `Write "worker".`},
	{"calico cilium canal weave antrea kube-router kube-ovn", NetworkExternal,
		`Write network "external" {}, and apply the manifests of that network once there is an API server: docs/guides/networks.md has an example.`},
	{"crio cri-o podman", RuntimeContainerd, `Leave the block out, for containerd: it runs the same images.`},
	{"kube-vip keepalived metallb", BalancerHAProxy, `Write load_balancer "haproxy" with hosts and a vip: keepalived moves that address between them.`},
}

// otherNames are attributes and blocks of other tools, by the blocks in which people
// write them; "top" is none.
var otherNames = []struct{ in, words, say string }{
	{"host", "internal_address private_address private_ip internal_ip node_ip ip access_ip ansible_host ansible_ssh_host public_address public_ip external_ip ssh_address",
		`address is the one by which the hosts reach each other. One to log in by goes into the host's own block ssh: ssh { address = "…" }.`},
	{"host ssh", "ansible_user ssh_user username", `Write user = "…" in the block ssh.`},
	{"host ssh", "ansible_port ssh_port", `Write port = … in the block ssh.`},
	{"host ssh", "private_key private_key_path private_key_file key_path ssh_key ssh_key_path identity_file ansible_ssh_private_key_file", `Write key_file = "…" in the block ssh.`},
	{"host ssh", "password ssh_password ssh_pass ansible_password ansible_ssh_pass",
		"Log in with a key: key_file in the block ssh, or ssh-agent. sudo's password is asked for with -ask-become-password. An inventory has no secrets."},
	{"host ssh", "sudo_password become_password become_pass ansible_become_password ansible_become_pass", "Leave it out, and add -ask-become-password to the command: it asks for sudo's password."},
	{"host", "ansible_hostname hostname_override node_name machine_name", "Write hostname for what the machine calls itself; its node is called as the host's block."},
	{"host", "interface private_interface network_interface", "Leave it out: the interface that has the host's address is taken."},
	{"host", "arch", "Write architecture."},
	{"host", "os os_family", "Leave it out: the host is asked."},
	{"host", "environment env", `For a proxy of the runtime: runtime { proxy { https = "…" } }.`},
	{"host top", "hooks files commands scripts", `Write a top-level step "NAME" block for your own files and commands. See docs/guides/steps.md.`},
	{"top", "addons helm charts manifests", `Write a block addon "NAME" for each, with manifests or a Helm chart.`},
	{"top etcd", "backup backups snapshot snapshots", `Members keep snapshots by themselves; a block of its own says how often: backup { every = "6h" }.`},
	{"cluster", "kubernetes_version k8s_version", "Write version."},
	{"cluster", "pod_subnet pods_cidr pod_network_cidr cluster_cidr kube_pods_subnet", "Write pod_cidr."},
	{"cluster", "service_subnet services_cidr service_cluster_ip_range kube_service_addresses", "Write service_cidr."},
	{"cluster", "dns_domain cluster_domain", "Write domain."},
	{"cluster", "control_plane_endpoint", "Write endpoint."},
	{"cluster", "sans api_server_cert_sans apiserver_cert_extra_sans", "Write cert_sans."},
	{"cluster top", "cni network_plugin", `Write a block of its own: network "KIND" {}.`},
	{"cluster top", "container_runtime container_manager", `Write a block of its own: runtime "KIND" {}.`},
	{"api_server controller_manager scheduler kubelet etcd", "extra_args", "Write args."},
	{"kube_proxy", "args extra_args", "kube-proxy reads its configuration from a file: write the field into settings."},
	{"registry", "insecure insecure_skip_verify skip_verify skip_tls_verify plain_http", `For a registry without TLS: mirrors = ["http://…"]. For a certificate of your own: ca_file.`},
	{"oidc", "signing_algs signing_algorithms", "Leave it out: API servers take all algorithms that are safe."},
	{"oidc", "client_secret", "Leave it out: whoever logs in needs it, API servers don't."},
}

// otherFiles are what people have from other tools, by a line of it.
var otherFiles = []struct {
	line *regexp.Regexp
	what string
}{
	{regexp.MustCompile(`(?m)^apiVersion: *["']?k0sctl\.`), "a configuration of k0sctl"},
	{regexp.MustCompile(`(?m)^apiVersion: *["']?kubeone\.`), "a configuration of KubeOne"},
	{regexp.MustCompile(`(?m)^apiVersion: *["']?kubekey\.`), "a configuration of KubeKey"},
	{regexp.MustCompile(`(?m)^apiVersion: *["']?kubeadm\.`), "a configuration of kubeadm"},
	{regexp.MustCompile(`(?m)^apiVersion: `), "a manifest of Kubernetes"},
	{regexp.MustCompile(`(?m)^[^#]*\bansible_[a-z_]+ *[=:]`), "an inventory of Ansible"},
	{regexp.MustCompile(`(?m)^\[[A-Za-z0-9_.-]+(:(children|vars))?\]\s*$`), "an INI file, like inventories of Ansible"},
}

// otherFile says whose file a source is that is not HCL; "" if that can't be told.
func otherFile(src []byte) string {
	for _, f := range otherFiles {
		if f.line.Match(src) {
			return f.what
		}
	}
	return ""
}

// otherValue says what to write for a value of another tool, where allowed may
// stand; "" if it is none.
func otherValue(s string, allowed []string) string {
	for _, row := range otherValues {
		if slices.Contains(allowed, row.means) && isWord(s, row.words) {
			return row.say
		}
	}
	return ""
}

// otherName says so for the name of an attribute or block that stands in b.
func otherName(name string, b *block) string {
	in := b.name
	if in == "" {
		in = "top"
	}
	for _, row := range otherNames {
		if slices.Contains(strings.Fields(row.in), in) && isWord(name, row.words) {
			return row.say
		}
	}
	return ""
}

// secretName is that of an attribute whose line is not shown.
var secretName = regexp.MustCompile(`(?i)pass|secret|token`)

// isWord finds a word however it is written: privateAddress, private-address.
func isWord(s, words string) bool {
	s = plainWord(s)
	return slices.ContainsFunc(strings.Fields(words), func(word string) bool { return strings.EqualFold(plainWord(word), s) })
}

func plainWord(s string) string { return strings.ReplaceAll(strings.ReplaceAll(s, "-", ""), "_", "") }

// wholeSchema is only read.
var wholeSchema = sync.OnceValue(schema)

// elsewhere says in which other block a name stands; "" if in none, or in several.
func elsewhere(name string, b *block) string {
	at := placeIn(b, name)
	if at == "" {
		at = placeIn(wholeSchema(), name)
	}
	if at == "" {
		return ""
	}
	return "It stands in another block: " + at + "."
}

// placeIn writes out where a name stands in the blocks nested in b.
func placeIn(b *block, name string) string {
	found := ""
	for _, n := range b.blocks {
		at := ""
		if n.name != "pool" && n.name != "host" { // their blocks say anew what others say
			at = placeIn(n, name)
		}
		if _, ok := n.attr(name); ok {
			at = name + " = …"
		} else if inner := n.nested(name); inner != nil {
			at = inner.form() + " { … }"
		}
		if at != "" && found != "" {
			return ""
		}
		if at != "" {
			found = n.form() + " { " + at + " }"
		}
	}
	return found
}
