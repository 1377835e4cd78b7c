package inventory

import (
	"path"
	"slices"
	"strings"
)

// Audit is the `audit` block, which configures the API servers' audit log.
type Audit struct {
	// Enabled can turn off the audit log even if the hardening level requires one.
	Enabled bool
	// PolicyFile is the absolute local path of an audit.k8s.io/v1 Policy, or "" for the built-in
	// policy.
	PolicyFile string
	// LogPath is the path of the audit log on the control-plane nodes. MaxAge (in days) and
	// MaxBackups (a number of files) limit the rotated logs that are kept. MaxSize is the size in
	// megabytes at which the log is rotated.
	LogPath                     string
	MaxAge, MaxBackups, MaxSize int
	// WebhookFile is a local kubeconfig for a webhook that also receives the events, or "".
	WebhookFile string
}

func auditBlock() *block {
	return &block{
		name: "audit",
		doc:  "Audit logging in the API servers. With `cluster.hardening = \"cis\"`, audit logging is on even without this block.",
		example: `audit {
  policy_file = "audit-policy.yaml"
  max_age     = 90
}`,
		attrs: []attr{
			{name: "enabled", kind: boolean(), fallback: `true`,
				doc:     "`false` turns off audit logging.",
				example: `false`},
			{name: "policy_file", kind: filePath(), computed: "a policy that records who did what, omits routine requests of cluster components, and never logs the content of a Secret",
				doc:     "Local file with the audit policy (audit.k8s.io/v1, one document).",
				example: `"audit-policy.yaml"`},
			{name: "log_path", kind: text("path on the hosts", logFile), fallback: `"/var/log/kubernetes/audit/audit.log"`,
				doc: "Path of the log on each control-plane node. Use a dedicated directory, because kinstall restricts it to root."},
			{name: "max_age", kind: number(1, 3650), fallback: `30`,
				doc:     "Number of days to keep a rotated log file.",
				example: `90`},
			{name: "max_backups", kind: number(1, 1000), fallback: `10`,
				doc:     "Number of rotated log files to keep.",
				example: `20`},
			{name: "max_size", kind: number(1, 10000), fallback: `100`,
				doc:     "Size in megabytes at which the log is rotated.",
				example: `200`},
			{name: "webhook_file", kind: filePath(),
				doc:     "Local kubeconfig for a webhook that also receives the audit events. Embed certificates and keys; references by path don't work.",
				example: `"audit-webhook.kubeconfig"`},
		},
	}
}

// completeAudit turns on the audit log if the hardening level requires it.
func (d *decoder) completeAudit(inv *Inventory, hosts []*hostDecl) {
	if inv.Audit == nil && inv.Cluster.Hardening == HardeningCIS && slices.ContainsFunc(hosts, func(h *hostDecl) bool { return h.Has(RoleMaster) }) {
		inv.Audit = &Audit{}
		d.defaults(auditBlock(), inv.Audit)
	}
}

// logFile validates the path of the audit log. The log needs a dedicated directory, because
// kinstall makes that directory accessible only to root.
func logFile(s string) *problem {
	if f := hostPath(s); f != nil {
		return f
	}
	dir := path.Dir(s)
	if strings.HasPrefix(dir, "/var/log/") {
		return nil
	}
	if f := dataDirectory("kubernetes-audit")(dir); f != nil {
		return problemf(invalidPath, "%s is not in a dedicated directory. kinstall restricts the log's directory to root.", quote(s)).
			advise("Use a subdirectory of /var/log, like \"/var/log/kubernetes/audit/audit.log\".")
	}
	return nil
}
