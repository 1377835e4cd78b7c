package apply

import (
	"path"
	"slices"

	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/resource"
)

// cachedLogins warns if the kubelets' logins change. If a login moves to containerd's hosts.toml,
// because the registry has a mirror, the kubelet still offers its cached login to that mirror.
func cachedLogins(items []model.Item) []model.Problem {
	replaced := map[model.StepID]bool{}
	for item, file := range model.ChangesOf[resource.File](items) {
		if file.Path == layout.KubeletLogins && overwrites(item, file.Digest()) {
			replaced[item.Step.ID()] = true
		}
	}
	var registries []string
	for item, file := range model.ChangesOf[resource.File](items) {
		// Only a hosts.toml with the registry's own login waits for the kubelet's file.
		if path.Base(file.Path) == "hosts.toml" && slices.ContainsFunc(item.Step.After, func(id model.StepID) bool { return replaced[id] }) {
			registries = append(registries, path.Base(path.Dir(file.Path)))
		}
	}
	if len(replaced) == 0 {
		return nil
	}
	if len(registries) == 0 {
		return []model.Problem{{Code: "registry-login-delayed", Host: model.Cluster,
			Summary: "kubelets cache logins, so pulls can fail with the previous registry password for up to five minutes after this apply",
			Hint:    "keep the previous password valid until then, or restart the kubelets"}}
	}
	slices.Sort(registries)
	return []model.Problem{{
		Code: "registry-login-cached", Host: model.Cluster,
		Summary: "kubelets cache logins, so for five more minutes the mirrors can get the password of " + model.Enumerate(slices.Compact(registries)),
		Hint:    "unless you trust the mirrors, change the password five minutes after this apply",
	}}
}
