package intent

import (
	"slices"
	"strings"
)

// matches reports whether a rule is in a list, or inside one of its entries. Spaces separate the
// entries, and one that ends in * is a prefix.
func matches(rule, list string) bool {
	return slices.ContainsFunc(strings.Fields(list), func(entry string) bool {
		prefix, open := strings.CutSuffix(entry, "*")
		return rule == entry || strings.HasPrefix(rule, entry+".") || open && strings.HasPrefix(rule, prefix)
	})
}

// workstationFiles are the settings whose files are not secret, and that no step shows.
const workstationFiles = "ssh.known_hosts ssh.bastion.known_hosts artifacts.ca_file pki.signer.ca_file pki.signer.command"

// timings lists the settings that take effect without a step. The first match counts.
var timings = []struct{ rules, when string }{
	{"ssh", "at the next connection"},
	{"rollout.workers pool.batch host.pool rollout.failure_domain", "at the next rolling update or reboot"},
	{"rollout", "at the next drain, reboot or minor upgrade"},
	{"artifacts.source artifacts.ca_file artifacts.hosts_download artifacts.mirror_hosts", "at the next download"},
	{"lock.artifacts", "wherever the file is installed, now or later"},
	{"cluster.pod_subnet_size cluster.pod_subnet_size_v6", "for new nodes"},
	{"cluster.cert_validity cluster.cert_renew_before pki.signer", "when a certificate is issued or renewed"},
	{"cluster.ca_validity pki.organization* pki.country pki.province pki.locality", "when a CA is created or rotated"},
	{"pki.dir pki.encryption", "when kinstall reads or writes its keys"},
	{"cluster.timeout_factor preparation.max_clock_skew addon.ignore_changes step.unless step.creates", "in every plan and apply"},
	{"addon.after addon.timeout", "when the add-on is applied or removed"},
	{"addon.objects", "when kinstall installs the add-on again"},
	{"step.run step.order", "on new hosts, and wherever the step must run again"},
	{"addon.hooks", "when the add-on is removed or installed again"},
	{"step.hosts step.roles step.labels load_balancer.listen.roles load_balancer.listen.labels", "on each host that matches, now or later"},
	{"preparation.set_hostname host.hostname", "on a machine that has another hostname"},
	{"authentication.allow_static_tokens authorization.allow_abac cluster.imported_from network.addon", "in every plan and apply"},
	{"etcd.direct", "with three or more etcd members"},
	{"step.before step.after", "when the step runs"},
}

// idle is the timing of any other setting that causes no step.
const idle = "only together with a later edit"

func timingOf(rule string) string {
	for _, t := range timings {
		if matches(rule, t.rules) {
			return t.when
		}
	}
	return ""
}
