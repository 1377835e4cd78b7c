package intent

import (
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
		kubelet.args.anonymous-auth kubelet.args.auth* kubelet.args.read-only-port audit.enabled audit.webhook_file`},
	{Code: "trust-sources", title: "where programs come from", rules: `artifacts.source artifacts.sha256 artifacts.images lock.artifacts runtime.registry.mirrors
		runtime.proxy runtime.package runtime.sandbox_image runtime.settings.registry-mirrors runtime.settings.insecure-registries
		kubelet.settings.staticPodURL addon.repository addon.chart addon.manifests`},
	{Code: "trust-root", title: "what runs as root", rules: `step.run step.unless step.creates step.packages step.files step.unit step.hosts step.roles step.labels step.count
		rollout.check.run backup.after api_server.mount controller_manager.mount scheduler.mount`},
}

var imageTag = regexp.MustCompile(`:[\w.-]+"$`)

// trustOf returns the code of an edit's risk, or "".
func trustOf(e Edit) string {
	rule := ruleOf(e.Setting)
	switch {
	case e.routine, strings.HasSuffix(rule, "timeout"):
		return ""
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
func trustRisks(edits []Edit, items []model.Item) []model.Problem {
	var risks []model.Problem
	byCode := map[string][]Edit{}
	for i, e := range edits {
		host, _ := splitHost(e.Setting)
		leaves := host != "" && e.After+e.File == "" && slices.ContainsFunc(edits[:i], func(outer Edit) bool { return outer.removesBlock() && outer.contains(e) })
		if code := trustOf(e); code != "" && !leaves && (!e.block || !slices.ContainsFunc(e.inside(edits[i+1:]), func(inner Edit) bool { return !inner.routine })) {
			byCode[code] = append(byCode[code], e)
		}
	}
	for _, t := range trusts {
		parts := byHosts(byCode[t.Code], func(name string, e Edit) string { return strings.TrimSpace(name + " " + e.difference()) })
		if t.Code == "trust-access" {
			parts = append(parts, permissions(items)...)
		}
		if len(parts) > 0 {
			risks = append(risks, model.Problem{Code: t.Code, Host: model.Cluster, Summary: "changes " + t.title + ": " + strings.Join(parts, "; ")})
		}
	}
	return risks
}

// metadata matches the field of an object that a new version of a chart always changes.
var metadata = regexp.MustCompile(`(?m)^metadata:.*\n(?: .*\n)*`)

// permissions names the roles and bindings of add-ons that change.
func permissions(items []model.Item) []string {
	var found groups
	for _, item := range items {
		addon := addonOf(item)
		if addon == "" || !item.Change.Changes() || item.Change.Action == resource.Deferred || item.Step.Resource.ID().Kind() != resource.KindObject {
			continue
		}
		o, _ := resource.ParseObjectID(item.Step.Resource.ID())
		if text := item.Change.Text; o.Group() == "rbac.authorization.k8s.io" && (text == nil || metadata.ReplaceAllString(text.Before, "") != metadata.ReplaceAllString(text.After, "")) {
			found.add(addon, o.Kind+" "+o.Name)
		}
	}
	var parts []string
	for _, addon := range found.keys {
		parts = append(parts, some(found.members[addon])+" of the add-on "+addon)
	}
	return parts
}
