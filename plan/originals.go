package plan

import (
	"slices"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/model"
)

// Originals returns, by host, the existing files and settings that kinstall starts to manage in
// this apply. The result has only their names, not their values. The apply saves their current
// values on the host, so that `kinstall reset` can restore them. Resources that the host's state
// file lists are skipped, because kinstall already manages them.
func (d *Delta) Originals() map[string][]fact.Original {
	all := map[string][]fact.Original{}
	for i := range d.Items {
		item := &d.Items[i]
		host := item.Step.Host
		facts := d.Observed.Facts(host)
		id := string(item.Step.Resource.ID())
		if host == Operator || host == Cluster || facts.Host.State.Resources[id] != nil && !facts.Host.State.RunByKubeadm(id) {
			continue
		}
		if taken := model.Originals(item, facts); len(taken) > 0 {
			all[host] = append(all[host], taken...)
		}
	}
	for host := range all {
		if len(d.Observed.Facts(host).Host.State.Resources) == 0 {
			docker := slices.Contains(all[host], fact.Original{Kind: fact.OriginalUnit, Name: DockerUnit})
			all[host] = append(all[host], model.CreatedByDaemons(docker)...)
		}
	}
	return all
}
