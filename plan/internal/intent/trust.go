package intent

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/resource"
)

// trusts lists the settings that decide whom the cluster trusts. The first match counts.
var trusts = []struct{ Code, title, rules string }{
	{Code: "trust-workstation", title: "what runs on the workstation", rules: "pki.signer.command"},
	{Code: "trust-keys", title: "which keys are trusted", rules: `ssh.known_hosts ssh.fingerprint ssh.bastion.known_hosts ssh.bastion.fingerprint
		artifacts.ca_file runtime.registry.ca_file authentication.oidc.ca_file pki.signer pki.dir cluster.service_account_issuer
		kubelet.certificates kubelet.serving_certificates step.certificate step.cert_sans`},
	{Code: "trust-key-protection", title: "how keys are protected", rules: `pki.encryption pki.key_algorithm encryption cluster.cert_validity cluster.ca_validity`},
	{Code: "trust-access", title: "who has access", rules: `authentication authorization admission etcd.access metrics.expose cluster.hardening network.policies network.tunnel_sources
		ssh.address ssh.user ssh.key_files ssh.agent ssh.become ssh.config_wildcard ssh.bastion runtime.registry.username runtime.registry.password_file
		api_server.args.anonymous-auth api_server.args.auth* api_server.args.oidc-* api_server.args.token-auth-file api_server.args.api-audiences
		api_server.args.service-account-* api_server.args.requestheader-* kubelet.settings.auth* kubelet.settings.readOnlyPort
		kubelet.args.anonymous-auth kubelet.args.auth* kubelet.args.read-only-port audit.enabled audit.webhook_file api_server.env.HTTP*`},
	{Code: "trust-sources", title: "where programs come from", rules: `artifacts.source artifacts.sha256 artifacts.images lock.artifacts runtime.registry.mirrors
		runtime.proxy runtime.package runtime.sandbox_image runtime.settings.registry-mirrors runtime.settings.insecure-registries
		kubelet.settings.staticPodURL addon.repository addon.chart addon.manifests`},
	{Code: "trust-root", title: "what runs as root", rules: `step.run step.unless step.creates step.packages step.files step.unit step.hosts step.roles step.labels step.count step.mode step.order
		rollout.check.run backup.after api_server.mount controller_manager.mount scheduler.mount`},
}

var imageTag = regexp.MustCompile(`:[\w.-]+"$`)

// trustOf returns the code of an edit's risk, or "".
func trustOf(e Edit) string {
	rule := ruleOf(e.Setting)
	switch {
	case e.routine, strings.HasSuffix(rule, "timeout"):
		return ""
	case strings.HasSuffix(rule, ".BinaryName"):
		return "trust-root"
	case matches(rule, "addon") && e.Text != nil && accessIn(e.Text.Before) != accessIn(e.Text.After):
		return "trust-access"
	case matches(rule, "addon") && (e.After == "" || e.local && !strings.Contains(e.difference(), "://")): // the plan shows the objects of local files
		return ""
	case rule == "runtime.sandbox_image" && imageTag.ReplaceAllString(e.Before, "") == imageTag.ReplaceAllString(e.After, ""): // it follows an upgrade
		return ""
	}
	for _, t := range trusts {
		if matches(rule, t.rules) {
			return t.Code
		}
	}
	return ""
}

// trustRisks returns one risk for each kind of trust that changes.
func (s *summarizer) trustRisks() []model.Problem {
	var risks []model.Problem
	byCode := map[string][]Edit{}
	for i, e := range s.Edits {
		host, _ := splitHost(e.Setting)
		_, stays := s.d.Plan.Host(host)
		if code := trustOf(e); code != "" && (host == "" || stays) && (!e.block || !slices.ContainsFunc(e.inside(s.Edits[i+1:]), func(inner Edit) bool { return !inner.routine })) {
			byCode[code] = append(byCode[code], e)
		}
	}
	ofSteps, scripts := map[string][]string{"trust-access": permissions(s.d.Items)}, s.scripts()
	for _, name := range scripts.keys {
		ofSteps["trust-root"] = append(ofSteps["trust-root"], fmt.Sprintf("step %q runs now on %s", name, some(scripts.members[name])))
	}
	for _, t := range trusts {
		parts := byHosts(byCode[t.Code], func(name string, e Edit) string { return strings.TrimSpace(name + " " + e.difference()) })
		if parts = append(parts, ofSteps[t.Code]...); len(parts) > 0 {
			risks = append(risks, model.Problem{Code: t.Code, Host: model.Cluster, Summary: "changes " + t.title + ": " + strings.Join(parts, "; ")})
		}
	}
	return risks
}

// scripts returns the installed hosts on which an edit makes each step's script run.
func (s *summarizer) scripts() (hosts groups) {
	for _, item := range s.d.Items {
		if c, ok := item.Step.Resource.(resource.Command); ok && item.Change.Changes() && len(s.Edits) > 0 && !isNew(s.d, item.Step.Host) {
			hosts.add(c.Name, item.Step.Host)
		}
	}
	return hosts
}

var (
	// metadataField matches the field of an object that a new version of a chart always changes.
	metadataField = regexp.MustCompile(`(?m)^metadata:.*\n(?: .*\n)*`)
	// accessLabels matches the labels that aggregate a ClusterRole, or set a namespace's Pod Security level.
	accessLabels = regexp.MustCompile(`(?m)^    (\S*aggregate-to\S*|pod-security\.kubernetes\.io/enforce): .*\n`)
	accessGroups = regexp.MustCompile(`(?m)^(apiVersion: |object:)(rbac\.authorization|admissionregistration)\.k8s\.io/`)
)

// accessIn returns the roles, bindings and admission rules in a manifest.
func accessIn(manifest string) string {
	documents := slices.DeleteFunc(strings.Split(manifest, "---\n"), func(document string) bool { return !accessGroups.MatchString(document) })
	return metadataField.ReplaceAllString(strings.Join(documents, ""), "") + strings.Join(accessLabels.FindAllString(manifest, -1), "")
}

// permissions names the objects of add-ons that change who has access.
func permissions(items []model.Item) []string {
	var found groups
	for _, item := range items {
		addon := addonOf(item)
		if addon == "" || !item.Change.Changes() || item.Change.Action == resource.Deferred {
			continue
		}
		id, text := item.Step.Resource.ID(), item.Change.Text
		switch o, isObject := resource.ParseObjectID(id); {
		case text == nil && !accessGroups.MatchString(string(id)), text != nil && accessIn(text.Before) == accessIn(text.After):
		case isObject:
			found.add(addon, o.Kind+" "+o.Name)
		default:
			found.add(addon, "the hooks")
		}
	}
	var parts []string
	for _, addon := range found.keys {
		parts = append(parts, some(found.members[addon])+" of the add-on "+addon)
	}
	return parts
}
