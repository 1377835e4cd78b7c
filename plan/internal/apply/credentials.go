package apply

import (
	"fmt"
	"regexp"
	"slices"

	apiserverv1 "k8s.io/apiserver/pkg/apis/apiserver/v1"

	"github.com/kinstall/kinstall/plan/hardening"
	"github.com/kinstall/kinstall/plan/internal/component"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/templates"
)

// retiredKeys reports credentials that stop working because a key is replaced. This happens in the
// last stage of a rotation, which drops the old CA or signing key, and when a shared secret on the
// hosts is overwritten.
func (d *Delta) retiredKeys() []model.DestructiveChange {
	var all []model.DestructiveChange
	for _, ca := range model.ChangesOf[resource.Authority](d.Items) {
		switch {
		case ca.Stage != resource.StageForget:
		case ca.Name == layout.AuthorityServiceAccount:
			all = append(all, model.DestructiveChange{Code: "token-key-retired", Impact: inventory.ImpactCredentials, Summary: "service account tokens that the old key signed stop working", Hint: "recreate the tokens that are stored in Secrets or used outside the cluster"})
		case ca.Name == layout.AuthorityKubernetes:
			all = append(all, model.DestructiveChange{Code: "ca-retired", Impact: inventory.ImpactCredentials, Summary: fmt.Sprintf("kubeconfigs and certificates that the old CA %q signed stop working", ca.Name), Hint: "issue new kubeconfigs with `kinstall kubeconfig`"})
		default:
			all = append(all, model.DestructiveChange{Code: "ca-retired", Impact: inventory.ImpactCredentials, Summary: fmt.Sprintf("certificates that the old CA %q signed stop working", ca.Name), Hint: "reissue the certificates of your own clients"})
		}
	}
	var secrets []string
	for item, file := range model.ChangesOf[resource.AuthorityFile](d.Items) {
		if file.Part == resource.PartShared && overwrites(item, file.SHA256) && !slices.Contains(secrets, file.Authority) {
			secrets = append(secrets, file.Authority)
		}
	}
	return append(all, model.DestructiveFor("step-secrets-replaced", secrets, inventory.ImpactCredentials, "shared secrets on the hosts are replaced: %s", "")...)
}

// overwrites reports whether an item replaces an existing file's content, and not
// only its mode.
func overwrites(item model.Item, wantedSHA256 string) bool {
	return item.Change.Evidence != "" && item.Change.Evidence != wantedSHA256
}

// removedLogins reports the static tokens, identity providers and etcd users that stop working.
func (d *Delta) removedLogins() []model.DestructiveChange {
	var replaced, deleted, providers, users []string
	for item, file := range model.ChangesOf[resource.File](d.Items) {
		if file.Path == layout.TokenFile && overwrites(item, file.Digest()) {
			replaced = append(replaced, item.Step.Host)
		}
	}
	for item, orphan := range model.ChangesOf[resource.Orphan](d.Items) {
		switch {
		case !d.Plan.Has(item.Step.Host, layout.PodID(layout.APIServerPod)): // the whole API server is removed
		case orphan.Was.Name() == layout.TokenFile:
			deleted = append(deleted, item.Step.Host)
		case orphan.Was.Name() == layout.AuthenticationFile && !limitsAnonymousOnly(orphan.Record.Files[layout.AuthenticationFile]):
			providers = append(providers, item.Step.Host)
		}
	}
	for _, access := range model.ChangesOf[resource.EtcdAccess](d.Items) {
		found, _ := d.Observed.Cluster.EtcdAccess() // no users are known if etcd did not answer
		for _, step := range access.Steps(found) {
			if access.Enabled && step.Action == resource.EtcdUserDelete {
				users = append(users, step.User)
			}
		}
	}
	return slices.Concat(
		model.DestructiveFor("static-tokens-replaced", replaced, inventory.ImpactCredentials, "the static token file is replaced on %s: tokens that the new file lacks stop working", ""),
		model.DestructiveFor("static-tokens-removed", deleted, inventory.ImpactCredentials, "the static token file is removed from %s: all its tokens stop working", ""),
		model.DestructiveFor("identity-providers-removed", providers, inventory.ImpactCredentials, "the authentication configuration is removed from %s: tokens of its identity providers stop working", ""),
		model.DestructiveFor("identity-providers-removed", d.removedIssuers(), inventory.ImpactCredentials, "tokens from these identity providers stop working: %s", ""),
		model.DestructiveFor("etcd-users-deleted", users, inventory.ImpactCredentials, "etcd users are deleted: %s", ""))
}

// limitsAnonymousOnly reports whether a digest belongs to the authentication configuration that
// kinstall writes when there is no identity provider. That configuration only limits anonymous
// requests, so removing it invalidates no tokens.
func limitsAnonymousOnly(sha256 string) bool {
	return slices.ContainsFunc([]string{component.AuthenticationBeta, apiserverv1.SchemeGroupVersion.String()}, func(version string) bool {
		return sha256 == resource.SHA256(templates.New().Render(layout.AuthenticationFile[1:], map[string]any{"Version": version, "Paths": hardening.HealthPaths()}))
	})
}

// issuerSetting matches an identity provider's URL in an AuthenticationConfiguration or in the
// API server's flags.
var issuerSetting = regexp.MustCompile(`(?:\burl"?: +|--oidc-issuer-url=)["']?(https://[^\s"',}]+)`)

// removedIssuers returns the identity providers that API servers accept now but will not accept
// after the apply.
func (d *Delta) removedIssuers() []string {
	var before, after []string
	for _, item := range d.Items {
		text := item.Change.Text
		if text == nil {
			continue
		}
		if id := item.Step.Resource.ID(); id != layout.PodID(layout.APIServerPod) && id != resource.NewID(resource.KindFile, layout.AuthenticationFile) {
			continue
		}
		for _, match := range issuerSetting.FindAllStringSubmatch(text.Before, -1) {
			before = append(before, match[1])
		}
		for _, match := range issuerSetting.FindAllStringSubmatch(text.After, -1) {
			after = append(after, match[1])
		}
	}
	slices.Sort(before)
	return slices.DeleteFunc(slices.Compact(before), func(url string) bool { return slices.Contains(after, url) })
}
