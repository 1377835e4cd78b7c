package model

import (
	"slices"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/resource"
)

// AllOriginals returns, by host, the originals of the resources that kinstall does not manage yet.
func AllOriginals(items []Item, observed Observed) map[string][]fact.Original {
	all := map[string][]fact.Original{}
	for i := range items {
		item := &items[i]
		host := item.Step.Host
		facts := observed.Facts(host)
		id := item.Step.Resource.ID()
		if host == Operator || host == Cluster || facts.Host.State.Resources[string(id)] != nil && !PredecessorOf(facts).Runs(id) {
			continue
		}
		if taken := Originals(item, facts); len(taken) > 0 {
			all[host] = append(all[host], taken...)
		}
	}
	for host := range all {
		if len(observed.Facts(host).Host.State.Resources) == 0 {
			docker := slices.Contains(all[host], fact.Original{Kind: fact.OriginalUnit, Name: layout.DockerUnit})
			all[host] = append(all[host], createdByDaemons(docker)...)
		}
	}
	return all
}

// Originals returns the files and settings on a host that a resource may overwrite, so that a reset
// can restore them. It returns nil if the resource can't have existed before kinstall, or if
// removing the resource already restores the previous state.
func Originals(item *Item, facts fact.Set) []fact.Original {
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
		add(fact.OriginalFile, PredecessorOf(facts).Services[r.ID()]...)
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

// createdByDaemons returns the directories, network interfaces and units that packages, runtimes,
// kubelets and CNI plugins create themselves. Docker's are included only if the docker argument is
// true, because the user may run a separate Docker beside the cluster.
func createdByDaemons(docker bool) []fact.Original {
	directories := []string{
		"/var/lib/containerd", "/var/lib/cni", "/var/log/pods", "/var/log/containers", "/var/log/kubernetes",
		"/opt/containerd", "/usr/libexec/kubernetes", "/run/containerd", "/run/flannel",
	}
	links := []string{layout.PodBridge, layout.FlannelLink, layout.FlannelLinkV6, "kube-ipvs0"}
	units := []string{layout.ContainerdUnit}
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
