package component

import (
	"bytes"
	"encoding/json"
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"

	yamlnode "go.yaml.in/yaml/v3"
	"k8s.io/apimachinery/pkg/runtime"
	apiserverv1 "k8s.io/apiserver/pkg/apis/apiserver/v1"
	"k8s.io/apiserver/pkg/apis/audit"
	auditv1 "k8s.io/apiserver/pkg/apis/audit/v1"
	auditvalidation "k8s.io/apiserver/pkg/apis/audit/validation"
	"sigs.k8s.io/yaml"

	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// The policies type collects an API server's configuration files other than its credentials.
type policies struct {
	flags  map[string]string
	files  []resource.Input
	mounts []mount        // directories with files that the API server reloads
	writes []string       // directories that the API server writes to
	after  []model.StepID // other steps that must finish before the API server starts
}

func (p *policies) add(flag string, f resource.File) {
	p.flags[flag] = f.Path
	p.files = append(p.files, f)
}

// apiServerPolicies adds an API server's files for auditing, authentication, authorization,
// admission and encryption at rest.
func (c *Compiler) apiServerPolicies(h inventory.Host) policies {
	p := policies{flags: map[string]string{}}
	c.audit(h, &p)
	c.authentication(h, &p)
	c.authorization(h, &p)
	c.admission(h, &p)
	c.atRest(h, &p)
	return p
}

// audited reports whether API servers write an audit log.
func audited(inv *inventory.Inventory) bool { return inv.Audit != nil && inv.Audit.Enabled }

func (c *Compiler) audit(h inventory.Host, p *policies) {
	if !audited(c.Inventory) {
		return
	}
	a := c.Inventory.Audit
	policy := c.Templates.Render(layout.AuditPolicyFile[1:], nil)
	if a.PolicyFile != "" {
		policy = c.operatorFile(a.PolicyFile)
	}
	p.add("audit-policy-file", c.private(h.Name, layout.AuditPolicyFile, policy, false))
	if a.WebhookFile != "" {
		p.add("audit-webhook-config-file", c.private(h.Name, layout.AuditWebhookFile, c.operatorFile(a.WebhookFile), true))
	}
	p.flags["audit-log-path"] = a.LogPath
	p.flags["audit-log-maxage"] = strconv.Itoa(a.MaxAge)
	p.flags["audit-log-maxbackup"] = strconv.Itoa(a.MaxBackups)
	p.flags["audit-log-maxsize"] = strconv.Itoa(a.MaxSize)
	dir := path.Dir(a.LogPath)
	c.directory(h.Name, dir, 0o700)
	p.writes = append(p.writes, dir)
	p.after = append(p.after, model.IDOf(h.Name, resource.Directory{Path: dir})...)
}

// The method "private" adds a file that only root can read. It appends a final newline if that is
// missing.
func (c *Compiler) private(host, path string, content []byte, sensitive bool) resource.File {
	if !bytes.HasSuffix(content, []byte("\n")) {
		content = append(slices.Clone(content), '\n')
	}
	f := NewFile(path, content)
	f.Mode, f.Sensitive = 0o600, sensitive
	return c.place(host, f)
}

// nodeRestriction is the admission plugin that limits a kubelet to its own node and pods.
const nodeRestriction = "NodeRestriction"

func (c *Compiler) admission(h inventory.Host, p *policies) {
	a := c.Inventory.Admission
	if len(a.Enable) > 0 {
		p.flags["enable-admission-plugins"] = strings.Join(a.Enable, ",")
	}
	if len(a.Disable) > 0 {
		p.flags["disable-admission-plugins"] = strings.Join(a.Disable, ",")
	}
	if a.ConfigFile == "" && a.PodSecurity == nil {
		return
	}
	content := admissionContent(a, c.files[a.ConfigFile])
	p.add("admission-control-config-file", c.private(h.Name, layout.AdmissionFile, content, false))
}

// withNodeRestriction adds NodeRestriction to the enable-admission-plugins flag. If the inventory
// sets that flag, its value replaces kinstall's default, and the plugin would otherwise be
// disabled.
func withNodeRestriction(args []setting) []setting {
	for i, arg := range args {
		if arg.Name != "enable-admission-plugins" {
			continue
		}
		plugins := strings.Split(arg.Value, ",")
		plugins = slices.DeleteFunc(append([]string{nodeRestriction}, plugins...), func(s string) bool { return s == "" })
		slices.Sort(plugins)
		args[i].Value = strings.Join(slices.Compact(plugins), ",")
	}
	return args
}

// admissionContent returns the user's AdmissionConfiguration with the Pod Security defaults added.
// The file must have been validated.
func admissionContent(a inventory.Admission, own []byte) []byte {
	config := &apiserverv1.AdmissionConfiguration{}
	if a.ConfigFile != "" {
		config, _ = admissionConfig(a, own)
	}
	config.APIVersion, config.Kind = apiserverv1.SchemeGroupVersion.String(), admissionKind
	if s := a.PodSecurity; s != nil {
		exempt := append([]string{"kube-system"}, s.ExemptNamespaces...)
		slices.Sort(exempt)
		raw := Must(json.Marshal(map[string]any{
			"apiVersion": "pod-security.admission.config.k8s.io/v1",
			"kind":       "PodSecurityConfiguration",
			"defaults": map[string]string{
				"enforce": s.Enforce, "enforce-version": "latest",
				"audit": s.Audit, "audit-version": "latest",
				"warn": s.Warn, "warn-version": "latest",
			},
			"exemptions": map[string]any{"namespaces": slices.Compact(exempt)},
		}))
		config.Plugins = append(config.Plugins, apiserverv1.AdmissionPluginConfiguration{Name: podSecurityPlugin, Configuration: &runtime.Unknown{Raw: raw}})
	}
	return written(config)
}

const (
	admissionKind     = "AdmissionConfiguration"
	podSecurityPlugin = "PodSecurity"
)

// admissionConfig reads a user's AdmissionConfiguration.
func admissionConfig(a inventory.Admission, content []byte) (*apiserverv1.AdmissionConfiguration, []FileProblem) {
	config := &apiserverv1.AdmissionConfiguration{}
	o, problems := readStrict(content, config)
	if len(problems) > 0 {
		return config, problems
	}
	if config.APIVersion != apiserverv1.SchemeGroupVersion.String() || config.Kind != admissionKind {
		return config, []FileProblem{wrongKind(o.line("apiVersion"), config.APIVersion, config.Kind, apiserverv1.SchemeGroupVersion.String(), admissionKind)}
	}
	var names []string
	for i, plugin := range config.Plugins {
		line := o.line(fmt.Sprintf("plugins[%d]", i))
		switch {
		case plugin.Name == "":
			problems = append(problems, FileProblem{line, "a plugin has no name"})
		case slices.Contains(names, plugin.Name):
			problems = append(problems, fileProblemf(line, "plugin %s is configured twice", plugin.Name))
		case plugin.Path != "":
			problems = append(problems, fileProblemf(line, "plugin %s refers to the file %s, which is not on the hosts: put its content inline under configuration", plugin.Name, plugin.Path))
		case plugin.Name == podSecurityPlugin && a.PodSecurity != nil:
			problems = append(problems, fileProblemf(line, "plugin %s is configured both in this file and by admission.pod_security: remove one of them", plugin.Name))
		}
		names = append(names, plugin.Name)
	}
	return config, problems
}

// AuditProblems validates an audit policy as an API server would.
func AuditProblems(content []byte) []FileProblem {
	var policy auditv1.Policy
	o, problems := readStrict(content, &policy)
	switch {
	case len(problems) > 0:
		return problems
	case policy.APIVersion != auditv1.SchemeGroupVersion.String() || policy.Kind != "Policy":
		return []FileProblem{wrongKind(o.line("apiVersion"), policy.APIVersion, policy.Kind, auditv1.SchemeGroupVersion.String(), "Policy")}
	case len(policy.Rules) == 0:
		return []FileProblem{{Text: "it has no rules, and an API server refuses such a policy"}}
	}
	var internal audit.Policy
	if err := auditv1.Convert_v1_Policy_To_audit_Policy(&policy, &internal, nil); err != nil {
		return []FileProblem{{Text: err.Error()}}
	}
	return o.fieldProblems(auditvalidation.ValidatePolicy(&internal))
}

// webhookConfig holds the kubeconfig fields that WebhookProblems checks.
type webhookConfig struct {
	Clusters []struct {
		Name    string
		Cluster struct {
			Server    string
			Authority string `json:"certificate-authority"`
		}
	}
	Contexts []struct {
		Name    string
		Context struct{ Cluster, User string }
	}
	Users []struct {
		Name string
		User struct {
			Certificate string `json:"client-certificate"`
			Key         string `json:"client-key"`
			TokenFile   string `json:"tokenFile"`
			Exec        any
		}
	}
	CurrentContext string `json:"current-context"`
}

// WebhookProblems validates a webhook's kubeconfig. The kubeconfig must not refer to other files,
// because they are not mounted in the API server's pod. Parser errors are not shown, because they
// may quote the file's secrets.
func WebhookProblems(content []byte) []FileProblem {
	var config webhookConfig
	if line := secondDocument(content); line > 0 {
		return []FileProblem{{line, "a second YAML document"}}
	}
	var root yamlnode.Node
	if yamlnode.Unmarshal(content, &root) != nil || yaml.Unmarshal(content, &config) != nil {
		return []FileProblem{{Text: "it is not a kubeconfig"}}
	}
	if len(config.Clusters) == 0 || config.CurrentContext == "" {
		return []FileProblem{{Text: "it has no cluster or no current-context"}}
	}
	o := outline{&root}
	var problems []FileProblem
	add := func(at, format string, args ...any) {
		problems = append(problems, fileProblemf(o.line(at), format, args...))
	}
	onHosts := func(at, file string) {
		if file != "" {
			add(at, "%s is not on the hosts: embed its content instead (for example with certificate-authority-data)", file)
		}
	}
	known := map[string]bool{}
	for i, cluster := range config.Clusters {
		at := fmt.Sprintf("clusters[%d]", i)
		known[cluster.Name] = true
		if cluster.Cluster.Server == "" {
			add(at, "cluster %q has no server", cluster.Name)
		}
		onHosts(at+".cluster.certificate-authority", cluster.Cluster.Authority)
	}
	for i, user := range config.Users {
		at := fmt.Sprintf("users[%d].user.", i)
		if user.User.Exec != nil {
			add(at+"exec", "credentials of user %q come from a program, which is not in the API server's image", user.Name)
		}
		onHosts(at+"client-certificate", user.User.Certificate)
		onHosts(at+"client-key", user.User.Key)
		onHosts(at+"tokenFile", user.User.TokenFile)
	}
	for i, context := range config.Contexts {
		if context.Name != config.CurrentContext {
			continue
		}
		if of := context.Context.Cluster; !known[of] {
			add(fmt.Sprintf("contexts[%d]", i), "context %q refers to cluster %q, which the file does not define", context.Name, of)
		}
		return problems
	}
	add("current-context", "there is no context %q", config.CurrentContext)
	return problems
}
