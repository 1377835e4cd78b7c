package plan

import (
	"slices"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
)

// Originals returns, by host, the files and settings that the delta takes over, without their
// values. The apply saves their previous state on the host, so that `kinstall reset` can restore
// it. Resources in the host's state file are skipped, because kinstall already owns them.
func (d *Delta) Originals() map[string][]fact.Original {
	all := map[string][]fact.Original{}
	for i := range d.Items {
		item := &d.Items[i]
		host := item.Step.Host
		facts := d.Observed.Facts(host)
		if host == Operator || host == Cluster || facts.Host.State.Resources[string(item.Step.Resource.ID())] != nil {
			continue
		}
		if taken := originals(item, facts); len(taken) > 0 {
			all[host] = append(all[host], taken...)
		}
	}
	for host := range all {
		if len(d.Observed.Facts(host).Host.State.Resources) == 0 {
			docker := slices.Contains(all[host], fact.Original{Kind: fact.OriginalUnit, Name: DockerUnit})
			all[host] = append(all[host], madeByPrograms(docker)...)
		}
	}
	return all
}

// originals returns the files and settings that a resource takes over on its host. Other resources
// either have a remover that knows the previous state, or can't have existed before.
func originals(item *Item, facts fact.Set) []fact.Original {
	var all []fact.Original
	add := func(kind fact.OriginalKind, names ...string) {
		for _, name := range names {
			all = append(all, fact.Original{Kind: kind, Name: name})
		}
	}
	switch r := item.Step.Resource.(type) {
	case resource.File:
		add(fact.OriginalFile, r.On(facts).Path)
	case resource.AuthorityFile:
		add(fact.OriginalFile, r.Path)
	case resource.Certificate:
		add(fact.OriginalFile, r.Path, r.KeyPath)
	case resource.StaticPod:
		add(fact.OriginalFile, r.Path)
	case resource.EncryptionConfig:
		add(fact.OriginalFile, r.Path)
	case resource.PKICopy:
		add(fact.OriginalFile, resource.PKICopyKeyPath)
	case resource.Artifact:
		for _, m := range r.Members {
			add(fact.OriginalFile, m.To)
		}
	case resource.Directory:
		add(fact.OriginalDirectory, r.Path)
		if r.Unit != "" {
			add(fact.OriginalUser, r.Own().Owner)
			add(fact.OriginalGroup, r.Own().Group)
		}
	case resource.Unit:
		add(fact.OriginalUnit, append(slices.Clone(r.Idle), r.Name)...)
	case resource.Sysctl:
		add(fact.OriginalSysctl, r.Key)
	case resource.Package:
		add(fact.OriginalPackage, r.Names(facts)...)
	case resource.Hostname:
		add(fact.OriginalFile, "/etc/hostname")
		add(fact.OriginalHostname, "hostname")
	case resource.SwapOff:
		add(fact.OriginalSwap, "swap")
		add(fact.OriginalUnit, item.Change.Removes...)
	}
	return all
}

// madeByPrograms returns the directories, links and units that packages, runtimes, kubelets and CNI
// plugins create themselves. It excludes a Docker that the user installs beside the cluster.
func madeByPrograms(docker bool) []fact.Original {
	directories := []string{
		"/var/lib/containerd", "/var/lib/cni", "/var/log/pods", "/var/log/containers", "/var/log/kubernetes",
		"/opt/containerd", "/usr/libexec/kubernetes", "/run/containerd", "/run/flannel",
	}
	links := []string{podBridge, flannelLink, flannelLinkV6, "kube-ipvs0"}
	units := []string{containerdUnit}
	if docker {
		directories = append(directories, "/var/lib/docker", "/var/lib/cri-dockerd", "/run/docker")
		links, units = append(links, resource.DockerBridge), append(units, "docker.socket")
	}
	var all []fact.Original
	for _, made := range []struct {
		kind  fact.OriginalKind
		names []string
	}{{fact.OriginalDirectory, directories}, {fact.OriginalLink, links}, {fact.OriginalUnit, units}} {
		for _, name := range made.names {
			all = append(all, fact.Original{Kind: made.kind, Name: name})
		}
	}
	return all
}
