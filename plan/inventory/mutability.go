package inventory

import (
	"slices"
	"strings"
)

// Mutability specifies whether a setting can change after installation.
type Mutability string

// The classes of settings.
const (
	Mutable    Mutability = "mutable"    // apply makes the change
	Disruptive Mutability = "disruptive" // apply makes the change, and the plan names its effect
	Immutable  Mutability = "immutable"  // the plan refuses the change
)

// Impact classifies the harm that a change can do. CI jobs match these values in the JSON
// plan, so they never change.
type Impact string

// The impacts.
const (
	ImpactDataLoss    Impact = "data-loss"               // stored data is deleted or no longer used
	ImpactDecryption  Impact = "decryption"              // encrypted data is stored in plaintext
	ImpactHostRemoval Impact = "host-removal"            // a host leaves the cluster, or loses a role
	ImpactCredentials Impact = "credential-invalidation" //nolint:gosec // tokens or logins stop working; this is no credential
	ImpactAPIOutage   Impact = "api-outage"              // clients can lose access to the API
	ImpactDisruption  Impact = "disruption"              // pods restart, or their traffic can fail
)

// ChangeRule describes what happens when a setting of an installed cluster changes.
type ChangeRule struct {
	// Setting is the dotted path of the setting. It names an attribute ("cluster.domain"), a
	// block's label ("runtime.kind" for the block `runtime "KIND"`), or a key in a map
	// ("kubelet.settings.cgroupRoot").
	Setting    string
	Mutability Mutability
	// Impact is the harm that a disruptive change can do. An immutable setting has an Impact only
	// if its Remedy describes a manual procedure after which the plan accepts the change.
	Impact Impact
	// Effect is a clause that says what the change does, or why it can't work.
	Effect string
	// Remedy is advice for the user. For an immutable setting, it describes an alternative to the
	// change. For a disruptive setting, it describes how to prepare for the change.
	Remedy string
}

// ChangeRuleOf returns the rule of a setting. Every setting must have a rule.
func ChangeRuleOf(setting string) ChangeRule {
	rules := ChangeRules()
	i := slices.IndexFunc(rules, func(r ChangeRule) bool { return r.Setting == setting })
	if i < 0 {
		panic("inventory: no change rule for " + setting)
	}
	return rules[i]
}

// ChangeRules returns a rule for every attribute and label of the schema. The kubelet and runtime
// blocks of pools and hosts, and a host's ssh block, use the rules of the top-level block. A key in
// args or settings without its own rule uses the rule of that map.
//
// Package settings enforces the rules.
func ChangeRules() []ChangeRule {
	return slices.Concat(immutableSettings(), disruptiveSettings(), mutableSettings())
}

// Remedies that several rules share.
const (
	revert    = "restore the previous value. "
	reinstall = "Another value needs a new cluster. `kinstall reset FILE`, run with the previous value, uninstalls this one and deletes all its data"
	readdHost = "To change it, remove the host from the inventory, apply with -reset, and add the host again. That deletes the host's local data"
	eachNode  = revert + "To change it, do this on one node at a time: drain the node, "
	newSubnet = "To give a node another subnet, drain it, run `kubectl delete node HOST`, apply, and recreate its pods"
	stopNode  = eachNode + "run `systemctl stop kubelet` on it, apply with -limit HOST, reboot it, and uncordon it"
	moveData  = eachNode + "stop its kubelet and container runtime, move the data that you need, apply with -limit HOST, reboot it, and uncordon it"

	keepsSubnet  = "a node's pod subnet is immutable"
	keepsCgroups = "running pods stay in the old cgroups, where the kubelet can't manage them, until the node reboots"
	keepsStorage = "the runtime loses track of its images, containers and volumes"
)

func immutableSettings() []ChangeRule {
	rule := func(setting string, impact Impact, effect, remedy string) ChangeRule {
		return ChangeRule{setting, Immutable, impact, effect, remedy}
	}
	resourceManager := func(setting, checkpoint string) ChangeRule {
		return rule("kubelet.settings."+setting, ImpactDisruption, "the kubelet does not start with a checkpoint of another policy, and running pods keep their old assignments",
			eachNode+"run `systemctl stop kubelet` and `rm /var/lib/kubelet/"+checkpoint+"` on it (this discards only the assignments of its pods), apply with -limit HOST, and uncordon it")
	}
	const serviceIPs = "Services keep their cluster IPs, and the API server does not replace the default ServiceCIDR"
	return []ChangeRule{
		rule("cluster.name", "", "the name identifies the cluster on its hosts", revert+"If this inventory describes another cluster, correct the addresses of its hosts"),
		rule("cluster.service_cidr", "", serviceIPs, revert+"For more Service addresses, create an additional ServiceCIDR object. "+reinstall),
		rule("cluster.service_cidr_v6", "", serviceIPs, revert+"You can add an IPv6 range to a cluster, but not change or remove it. "+reinstall),
		rule("cluster.pod_cidr", "", keepsSubnet, revert+"You can set a range that contains the subnets of all nodes, such as a larger one. "+reinstall),
		rule("cluster.pod_cidr_v6", "", keepsSubnet, revert+"You can set a range that contains the subnets of all nodes. To add IPv6 to a cluster, see Dual-stack in docs/guides/networks.md: all pods must be recreated"),
		rule("cluster.domain", "", "the domain is part of the issuer of all service account tokens, and of the DNS configuration of every pod", revert+reinstall),
		rule("api_server.args.etcd-prefix", "", "the API server would start with an empty cluster",
			"kinstall does not support this flag. Copy the keys in etcd to the prefix /registry, then remove the flag from the manifests of the API servers"),
		rule("etcd.data_dir", ImpactAPIOutage, "etcd does not move its data, and is down while you move it",
			revert+"To move the data, take a backup and do this on one member at a time: run `systemctl stop etcd`, move the directory, and apply with -limit HOST"),
		rule("host.name", "", "the name identifies the node and its etcd member", revert+readdHost),
		rule("host.architecture", "", "it must match the machine", revert+readdHost),
		rule("host.pod_subnet", ImpactDisruption, keepsSubnet+", and pods keep their addresses", "restore the previous value, or the lock file (`kinstall recover`) if the host block sets none. "+newSubnet),
		rule("host.pod_subnet_v6", ImpactDisruption, keepsSubnet+", and pods keep their addresses", "restore the previous value, or the lock file (`kinstall recover`) if the host block sets none. "+newSubnet),
		rule("runtime.kind", "", "running containers belong to the old runtime", revert+reinstall),
		rule("runtime.cgroup_driver", ImpactDisruption, keepsCgroups, stopNode+". kubelet.settings.cgroupDriver sets the same value"),
		rule("kubelet.settings.cgroupRoot", ImpactDisruption, keepsCgroups, stopNode),
		rule("kubelet.settings.cgroupsPerQOS", ImpactDisruption, keepsCgroups, stopNode),
		resourceManager("cpuManagerPolicy", "cpu_manager_state"),
		resourceManager("memoryManagerPolicy", "memory_manager_state"),
		rule("kubelet.args.root-dir", ImpactDataLoss, "the kubelet loses track of the volumes of its pods",
			"kinstall does not support this flag. Drain the node, stop its kubelet, mount the directory at /var/lib/kubelet, and apply"),
		rule("runtime.settings.root", ImpactDataLoss, keepsStorage, moveData),
		rule("runtime.settings.state", ImpactDisruption, "containerd loses track of its running containers", moveData),
		rule("runtime.settings.snapshotter", ImpactDataLoss, keepsStorage, moveData),
		rule("runtime.settings.data-root", ImpactDataLoss, keepsStorage, moveData),
		rule("runtime.settings.storage-driver", ImpactDataLoss, keepsStorage, moveData),
	}
}

func disruptiveSettings() []ChangeRule {
	rules := func(block, names string, impact Impact, effect, remedy string) []ChangeRule {
		return changeRules(block, names, ChangeRule{"", Disruptive, impact, effect, remedy})
	}
	const (
		oldEndpoint    = "existing kubeconfigs keep the old endpoint, and fail when it no longer answers"
		newKubeconfigs = "issue new kubeconfigs with `kinstall kubeconfig`"
		rejectedTokens = "the API servers reject ID tokens that have the old value"
		renamedUsers   = "users or groups get other names, so their role bindings no longer apply"
	)
	return slices.Concat(
		rules("cluster", "version", ImpactDisruption, "a new minor version drains each node", "see docs/guides/upgrading.md, which also lists the versions that the plan refuses"),
		rules("cluster", "endpoint", ImpactAPIOutage, oldEndpoint, newKubeconfigs),
		rules("cluster", "cert_sans", ImpactAPIOutage, "clients that connect to a removed name or address fail TLS verification", "keep it in cluster.cert_sans until no client uses it"),
		rules("load_balancer", "hosts vip port", ImpactAPIOutage, oldEndpoint, newKubeconfigs),
		rules("api_server.args", "service-account-issuer", ImpactCredentials, "the API servers reject all service account tokens of the old issuer",
			"set cluster.service_account_issuer to the old issuer, or restore the lock file, which lists the earlier issuers. Otherwise restart all pods after the apply"),
		rules("api_server.args", "api-audiences", ImpactCredentials, "the API servers reject service account tokens that were issued only for a removed audience",
			"keep the old audience in the list until all pods have new tokens"),
		rules("api_server.args", "oidc-issuer-url oidc-client-id", ImpactCredentials, rejectedTokens, "users must log in again"),
		rules("api_server.args", "oidc-username-claim oidc-username-prefix oidc-groups-claim oidc-groups-prefix", ImpactCredentials, renamedUsers, "create role bindings for the new names first"),
		rules("authentication.oidc", "issuer_url client_id audiences", ImpactCredentials, rejectedTokens, "keep the old value beside the new one until all users have logged in again"),
		rules("authentication.oidc", "name username_claim username_prefix groups_claim groups_prefix", ImpactCredentials, renamedUsers, "create role bindings for the new names first"),
		rules("authentication", "config_file", ImpactCredentials, "a removed issuer or audience, or another claim mapping, has the same effect as in an oidc block", "see the settings of authentication.oidc"),
		rules("authentication", "token_file", ImpactCredentials, "static tokens that are no longer listed stop working", "give their users other credentials first"),
		rules("encryption", "resources", ImpactDecryption, "removing a resource, or the whole block, rewrites its objects in plaintext", "see docs/guides/encryption.md"),
		rules("backup", "keep", ImpactDataLoss, "if you lower the limit, the next scheduled backup deletes the oldest snapshots", "copy the snapshots that you need first"),
		rules("audit", "max_age max_backups", ImpactDataLoss, "if you lower a limit, the API servers delete the oldest audit logs", "copy the logs that you need first"),
		rules("network", "kind", ImpactDisruption, "after a change to or from \"external\", all pods lose their network until their node has rebooted",
			"plan an outage of all pods: apply to all hosts at once, and then reboot every node yourself. Changes between the other kinds keep pods connected"),
		rules("kube_proxy", "mode", ImpactDisruption, "connections to Services can fail, and rules of the old mode can remain until the node reboots", "run `kinstall reboot` after the apply"),
		rules("dns", "kind", ImpactDisruption, "without CoreDNS, pods can't resolve names", "install another cluster DNS first"),
		rules("addon", "name manifests chart repository version namespace", ImpactDataLoss, "apply deletes the objects that the add-on no longer has", "check the deletions in the plan"),
		rules("host", "address", ImpactDisruption, "the host's components restart with new certificates, and its pods are unreachable until the other hosts know the address", "give the machine the new address first"),
		rules("host", "roles", ImpactHostRemoval, "the components of a removed role are stopped and uninstalled", "see docs/guides/hosts.md"),
		rules("host", "count for_each", ImpactHostRemoval, "a host that is no longer in the group is drained and removed", "see docs/guides/hosts.md"),
		rules("host", "state", ImpactDisruption, "\"drained\" evicts the node's pods", "see docs/guides/hosts.md"),
		rules("host", "taints", ImpactDisruption, "a new NoExecute taint evicts the pods that don't tolerate it", "add tolerations first"),
		rules("pool", "taints", ImpactDisruption, "a new NoExecute taint evicts the pods that don't tolerate it", "add tolerations first"),
	)
}

func mutableSettings() []ChangeRule {
	noted := func(block, names, effect string) []ChangeRule {
		return changeRules(block, names, ChangeRule{Mutability: Mutable, Effect: effect})
	}
	rules := func(block, names string) []ChangeRule { return noted(block, names, "") }
	return slices.Concat(
		noted("cluster", "pod_subnet_size pod_subnet_size_v6", "it applies to new nodes; the lock file keeps the subnets of the others"),
		rules("cluster", "cert_validity cert_renew_before cert_auto_renew ca_validity hardening feature_gates timeout_factor"),
		noted("cluster", "service_account_issuer", "the lock file keeps the earlier issuers, so their tokens stay valid"),
		noted("cluster", "imported_from", "the plan refuses to remove it before the takeover is finalized"),
		rules("ssh", "address user port key_file key_files agent known_hosts fingerprint become timeout config_wildcard"),
		rules("ssh.bastion", "address port user key_file key_files known_hosts fingerprint"),
		noted("etcd", "version", "the plan refuses an older minor version, and one that skips a minor version"),
		rules("etcd", "access args direct env"),
		noted("backup", "directory", "existing snapshots stay in the old directory, where kinstall no longer lists or deletes them"),
		rules("backup", "enabled every after"),
		rules("network", "mtu backend store version mode asn tunnel datapath interface tunnel_sources policies policies_version addon"),
		noted("runtime", "version package", "the plan refuses to switch Docker between a package and a release"),
		noted("runtime", "live_restore", "with false, each restart of Docker stops its containers"),
		rules("runtime", "runc_version cri_dockerd_version cni_version sandbox_image log_max_size log_max_file settings"),
		rules("runtime.proxy", "http https no_proxy"),
		rules("runtime.registry", "host mirrors ca_file username password_file"),
		rules("load_balancer", "kind weights timeout router_id"),
		rules("load_balancer.listen", "name port target_port roles labels"),
		rules("artifacts", "source ca_file hosts_download mirror_hosts sha256 images"),
		noted("pki", "dir", "move the directory yourself; it must hold the cluster's keys"),
		rules("pki", "key_algorithm organization organizational_unit country province locality"),
		rules("pki.signer", "kind authorities url profile auth_key_file ca_file command timeout"),
		rules("pki.encryption", "passphrase recipients identity_file"),
		rules("api_server", "args env requests"),
		rules("api_server.file", "path source sensitive"),
		rules("api_server.mount", "path host_path type writable create"),
		rules("authentication", "allow_static_tokens"),
		rules("authentication.oidc", "discovery_url ca_file required_claims"),
		rules("authorization", "abac_policy_file allow_abac"),
		noted("authorization", "administrators", "the kubeconfigs of a removed name lose their rights"),
		rules("authorization.webhook", "name kubeconfig_file before_rbac failure_policy match_conditions timeout authorized_ttl unauthorized_ttl"),
		rules("audit", "enabled policy_file log_path max_size webhook_file"),
		rules("admission", "enable disable config_file"),
		rules("admission.pod_security", "enforce audit warn exempt_namespaces"),
		rules("encryption", "provider key key_file endpoint timeout"),
		rules("controller_manager", "args env requests"),
		rules("controller_manager.file", "path source sensitive"),
		rules("controller_manager.mount", "path host_path type writable create"),
		rules("scheduler", "args env requests"),
		rules("scheduler.file", "path source sensitive"),
		rules("scheduler.mount", "path host_path type writable create"),
		rules("kubelet", "certificates serving_certificates graceful_shutdown args settings"),
		rules("kube_proxy", "settings"),
		noted("metrics", "expose", "etcd, the controller managers, the schedulers and kube-proxy restart in a rolling update"),
		rules("dns", "version upstreams nodes replicas per_node spread plugins server_blocks"),
		rules("dns.stub", "domain servers"),
		rules("preparation", "set_hostname swap max_clock_skew sysctls"),
		rules("rollout", "workers drain drain_timeout wait_for_jobs recovery_timeout failure_domain accept_outages"),
		rules("rollout.check", "name when condition api_version kind namespace labels run"),
		rules("addon", "values values_files images after timeout install_once ignore_changes"),
		rules("removed", "name"),
		noted("step", "directory", "the data stays in the old directory; move it yourself"),
		rules("step", "name hosts roles labels count spread before after packages files mode secret certificate cert_sans user unit sysctls run unless creates"),
		rules("pool", "name labels batch"),
		noted("host", "pool", "the plan checks each setting that the host gets from its new pool"),
		rules("host", "hostname address_v6 labels tunnel_address"),
		rules("variable", "name type default description sensitive"),
		rules("variable.validation", "condition error_message"),
	)
}

// changeRules returns one copy of the given rule for each named setting of a block. The names are
// separated by spaces.
func changeRules(block, names string, rule ChangeRule) []ChangeRule {
	var rules []ChangeRule
	for _, name := range strings.Fields(names) {
		rule.Setting = block + "." + name
		rules = append(rules, rule)
	}
	return rules
}
