package access

import (
	"path"
	"strings"

	"github.com/kinstall/kinstall/plan/inventory/internal/problem"
	"github.com/kinstall/kinstall/plan/inventory/internal/schema"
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

// AuditBlock returns the schema of Audit.
func AuditBlock() *schema.Block {
	return &schema.Block{
		Name: "audit",
		Doc:  "Audit logging in the API servers. With `cluster.hardening = \"cis\"`, audit logging is on even without this block.",
		Example: `audit {
  policy_file = "audit-policy.yaml"
  max_age     = 90
}`,
		Attrs: []schema.Attr{
			{Name: "enabled", Kind: schema.Boolean(), Fallback: `true`,
				Doc:     "`false` turns off audit logging.",
				Example: `false`},
			{Name: "policy_file", Kind: schema.FilePath(), Computed: "a policy that records who did what, omits routine requests of cluster components, and never logs the content of a Secret",
				Doc:     "Local file with the audit policy (audit.k8s.io/v1, one document).",
				Example: `"audit-policy.yaml"`},
			{Name: "log_path", Kind: schema.Text("path on the hosts", logFile), Fallback: `"/var/log/kubernetes/audit/audit.log"`,
				Doc: "Path of the log on each control-plane node. Use a dedicated directory, because kinstall restricts it to root."},
			{Name: "max_age", Kind: schema.Number(1, 3650), Fallback: `30`,
				Doc:     "Number of days to keep a rotated log file.",
				Example: `90`},
			{Name: "max_backups", Kind: schema.Number(1, 1000), Fallback: `10`,
				Doc:     "Number of rotated log files to keep.",
				Example: `20`},
			{Name: "max_size", Kind: schema.Number(1, 10000), Fallback: `100`,
				Doc:     "Size in megabytes at which the log is rotated.",
				Example: `200`},
			{Name: "webhook_file", Kind: schema.FilePath(),
				Doc:     "Local kubeconfig for a webhook that also receives the audit events. Embed certificates and keys; references by path don't work.",
				Example: `"audit-webhook.kubeconfig"`},
		},
	}
}

// logFile validates the path of the audit log. The log needs a dedicated directory, because
// kinstall makes that directory accessible only to root.
func logFile(s string) *problem.Problem {
	if f := schema.HostPath(s); f != nil {
		return f
	}
	dir := path.Dir(s)
	if strings.HasPrefix(dir, "/var/log/") {
		return nil
	}
	if f := schema.DataDirectory("kubernetes-audit")(dir); f != nil {
		return problem.InvalidPath.New("%s is not in a dedicated directory. kinstall restricts the log's directory to root.", problem.Quote(s)).
			Advise("Use a subdirectory of /var/log, like \"/var/log/kubernetes/audit/audit.log\".")
	}
	return nil
}
