package component

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"fmt"
	"maps"
	"slices"

	"github.com/hashicorp/hcl/v2"

	"github.com/kinstall/kinstall/plan/inventory"
)

// OperatorFiles lists the files of the operator's machine whose content
// belongs into the plan, by absolute path, each once. Some hold secrets. For each
// add-on with a chart there is Rendered, which is no file.
func OperatorFiles(inv *inventory.Inventory) []string {
	var paths []string
	seen := map[string]bool{"": true}
	named := func(all ...string) {
		for _, path := range all {
			if !seen[path] {
				seen[path] = true
				paths = append(paths, path)
			}
		}
	}
	runtimes := []*inventory.Runtime{&inv.Runtime}
	for i := range inv.Hosts {
		runtimes = append(runtimes, inv.Hosts[i].Runtime)
	}
	for _, rt := range slices.Compact(runtimes) { // most hosts share one
		for _, r := range rt.Registries {
			named(r.CAFile, r.PasswordFile)
		}
	}
	for _, file := range policyFiles(inv) {
		named(file.path)
	}
	for _, s := range inv.Steps {
		named(slices.Sorted(maps.Values(s.Files))...)
	}
	if inv.AtRest != nil {
		named(inv.AtRest.KeyFile)
	}
	return paths
}

// policyFile is a file of the operator's machine that API servers are started with.
type policyFile struct {
	path     string
	role     string // what the inventory names it as
	summary  string // of what is wrong with it
	secret   bool   // nothing of it may be shown
	problems func(content []byte) []FileProblem
}

// policyFiles are those that the inventory names, in its order; none without API
// servers.
func policyFiles(inv *inventory.Inventory) []policyFile {
	const kubeconfig = "Kubeconfig not usable"
	if !inv.Kubernetes() {
		return nil
	}
	all := authenticationFiles(inv)
	if a := inv.Authorization; a != nil {
		for _, w := range a.Webhooks {
			all = append(all, policyFile{path: w.KubeconfigFile, role: fmt.Sprintf("the kubeconfig_file of the webhook %q", w.Name), summary: kubeconfig, secret: true, problems: WebhookProblems})
		}
		all = append(all, policyFile{path: abacPolicies(a), role: "the abac_policy_file of the block authorization", summary: "ABAC policies not usable", problems: AbacProblems})
	}
	if audited(inv) {
		all = append(all,
			policyFile{path: inv.Audit.PolicyFile, role: "the policy_file of the block audit", summary: "Audit policy not usable", problems: AuditProblems},
			policyFile{path: inv.Audit.WebhookFile, role: "the webhook_file of the block audit", summary: kubeconfig, secret: true, problems: WebhookProblems})
	}
	all = append(all, policyFile{path: inv.Admission.ConfigFile, role: "the config_file of the block admission", summary: "Admission configuration not usable",
		problems: func(content []byte) []FileProblem {
			_, problems := admissionConfig(inv.Admission, content)
			return problems
		}})
	all = append(all, addonFiles(inv)...)
	return slices.DeleteFunc(all, func(f policyFile) bool { return f.path == "" })
}

func authenticationFiles(inv *inventory.Inventory) []policyFile {
	a := inv.Authentication
	if a == nil {
		return nil
	}
	all := []policyFile{{path: a.ConfigFile, role: "the config_file of the block authentication", summary: "Authentication configuration not usable",
		problems: func(content []byte) []FileProblem {
			_, problems := AuthenticationConfig(inv, content)
			return problems
		}}}
	for _, o := range a.OIDC {
		all = append(all, policyFile{path: o.CAFile, role: fmt.Sprintf("the ca_file of the provider %q", o.Name), summary: "Authorities not usable", secret: true, problems: authorityProblems})
	}
	return append(all, policyFile{path: StaticTokens(inv), role: "the token_file of the block authentication", summary: "Token file not usable", secret: true, problems: TokenProblems})
}

// PolicyFiles lists those of OperatorFiles that API servers are started with, and
// whether they hold secrets.
func PolicyFiles(inv *inventory.Inventory) map[string]bool {
	secret := map[string]bool{}
	for _, file := range policyFiles(inv) {
		secret[file.path] = secret[file.path] || file.secret
	}
	return secret
}

// CheckPolicies reads files of the operator's machine as the API servers that would
// be started with them do, and says all that is wrong with them, with file and
// line. contents holds PolicyFiles, by path; one that is not there is not judged.
func CheckPolicies(inv *inventory.Inventory, contents map[string][]byte) hcl.Diagnostics {
	var diags hcl.Diagnostics
	for _, file := range policyFiles(inv) {
		content, ok := contents[file.path]
		if !ok {
			continue
		}
		problems := file.problems(content)
		slices.SortStableFunc(problems, func(a, b FileProblem) int { return cmp.Compare(a.Line, b.Line) })
		for _, f := range problems {
			diags = append(diags, f.diagnostic(file, content))
		}
	}
	return diags
}

// operatorFile is the content of one of OperatorFiles.
func (c *Compiler) operatorFile(path string) []byte {
	content, ok := c.files[path]
	if !ok {
		panic("plan: " + path + " was not read") // check sees to it
	}
	return content
}

// credentialsOfRegistries is a config.json as `docker login` writes it; nil if
// there are no credentials. It is a secret.
func (c *Compiler) credentialsOfRegistries(rt *inventory.Runtime) []byte {
	type entry struct {
		Auth string `json:"auth"`
	}
	auths := map[string]any{}
	for _, r := range rt.Registries {
		if r.PasswordFile == "" {
			continue
		}
		name := r.Name
		if name == inventory.DockerHub {
			name = "https://index.docker.io/v1/" // its name of old, by which clients look it up
		}
		password := bytes.TrimRight(c.operatorFile(r.PasswordFile), "\r\n")
		auths[name] = entry{base64.StdEncoding.EncodeToString(append([]byte(r.Username+":"), password...))}
	}
	if len(auths) == 0 {
		return nil
	}
	return formatJSON(map[string]any{"auths": auths})
}
