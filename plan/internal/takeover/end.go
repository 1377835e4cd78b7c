package takeover

import (
	"maps"
	"path"
	"slices"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/component"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// returnOrder is the order in which a rollback returns running services to kubeadm. etcd comes
// first, because kubeadm's API servers use only the member on their own host. The kubelets follow
// the API servers, because kinstall's API servers reject the kubelets' original certificates.
var returnOrder = []resource.ID{layout.EtcdUnit, serverID, controllerID, schedulerID, proxyID, kubeletID, containerdID}

// Unreturnable returns the hosts that a rollback can't return to kubeadm, because kinstall
// installed them or because they were finalized. A host on which finalizing was interrupted still
// counts as imported, but may no longer have kubeadm's files.
func (c Cluster) Unreturnable(observed model.Observed) []string {
	deleted := fact.Original{Kind: fact.OriginalFile, Name: layout.KubeletKubeconfig, Value: fact.OriginalAbsent}
	return c.hosts(observed, func(facts fact.Set) bool {
		list, _ := facts.File(fact.OriginalsPath)
		return len(facts.Host.State.Resources) > 0 && (!isImported(facts) || slices.Contains(fact.ParseOriginals(list.Content), deleted))
	})
}

// savedCertificates are the saved copies of kubeadm's serving certificates. Nothing renews them.
var savedCertificates = []string{
	path.Dir(fact.OriginalsPath) + "/files" + layout.APIServerCertificate,
	path.Dir(fact.OriginalsPath) + "/files" + layout.EtcdServerCert,
}

// Expired returns the hosts on which a rollback would restore an expired certificate.
func (c Cluster) Expired(observed model.Observed) []string {
	return c.hosts(observed, func(facts fact.Set) bool {
		return slices.ContainsFunc(savedCertificates, func(file string) bool {
			found, _ := facts.Certificates(file)
			certificate, err := resource.ParseCertificate(found.PEM)
			return err == nil && certificate.NotAfter.Before(facts.Host.Time)
		})
	})
}

// Rollback returns the steps that return the cluster to kubeadm. They run one at a time.
//
// Every service gets a step, also one that is still recorded as kubeadm's, because an interrupted
// takeover may have replaced some of its files. Services that are down come first, because the
// health checks of the others may need them.
func (c Cluster) Rollback(observed model.Observed) []model.Item {
	hosts := c.hosts(observed, func(facts fact.Set) bool { return isImported(facts) && exists(facts, fact.OriginalsPath) })
	if len(hosts) == 0 {
		return nil
	}
	var items []model.Item
	add := func(host string, r resource.Takeover) {
		var after []model.StepID
		if len(items) > 0 {
			after = append(after, items[len(items)-1].Step.ID())
		}
		items = append(items, newItem(host, r, after))
	}
	returned := slices.Clone(returnOrder)
	if c.etcdFirst(observed) {
		slices.Reverse(returned[:2])
	}
	for _, pass := range []struct {
		order   []resource.ID
		running bool
	}{{services, false}, {returned, true}} {
		for _, id := range pass.order {
			for _, host := range hosts {
				// kube-proxy's step needs the API, so it never runs in the first pass.
				if s := c.step(host, id); s != nil && (id == proxyID || model.IsRunning(s.Resource, observed.Facts(host))) == pass.running {
					add(host, returnOf(s, observed, pass.running))
				}
			}
		}
	}
	add(model.Cluster, resource.Takeover{Action: resource.TakeoverUndo, Added: c.addedObjects(), Effects: []resource.Field{
		{Name: "restores", After: "CoreDNS's objects and the kube-proxy DaemonSet"},
		{Name: "removes", After: "kinstall's RBAC rules, network check and node annotations"},
	}})
	// Control-plane nodes come last. Their serving certificates are needed as long as a node-local
	// load balancer runs.
	for _, controlPlane := range []bool{false, true} {
		for _, host := range hosts {
			if h, _ := c.Host(host); h.Has(inventory.RoleMaster) == controlPlane {
				add(host, resource.Takeover{Action: resource.TakeoverUndo, Added: c.addedOn(host), Effects: []resource.Field{
					{Name: "restores", After: "the remaining files that kinstall replaced"},
					{Name: "removes", After: "kinstall's units, binaries, certificates and state; snapshots of etcd are kept"},
				}})
			}
		}
	}
	return items
}

func (c Cluster) step(host string, id resource.ID) *model.Step {
	for _, s := range c.ByHost[host] {
		if s.Resource.ID() == id {
			return s
		}
	}
	return nil
}

// returnOf returns the step that returns a service to kubeadm.
func returnOf(s *model.Step, observed model.Observed, running bool) resource.Takeover {
	id, facts := s.Resource.ID(), observed.Facts(s.Host)
	r := resource.Takeover{Action: resource.TakeoverReturn, Service: id, After: slices.Clone(s.Rollout.After)}
	for _, input := range resource.InputsOf(s.Resource) {
		if path.Dir(input.ID().Name()) == path.Dir(layout.EtcdProxyConfig) {
			continue // the etcd proxy needs its files until it is removed
		}
		switch input.(type) {
		case resource.File, resource.Certificate, resource.Artifact:
			for _, o := range model.Originals(&model.Item{Step: &model.Step{Resource: input}}, facts) {
				r.Files = append(r.Files, o.Name)
			}
		}
	}
	if id == serverID {
		for _, certificate := range []string{layout.APIServerEtcdCert, layout.APIServerNodeCert, layout.FrontProxyCert} {
			r.Files = append(r.Files, certificate, layout.KeyFile(certificate))
		}
		r.Files = append(r.Files, layout.EncryptionFile)
	}
	if running {
		r.Before = s.Rollout.Before
	}
	if node, _ := observed.Cluster.Node(s.Host); running && node.Ready && (id == kubeletID || id == containerdID) {
		r.After = append(r.After, component.NodeReady(s.Host))
	}
	return r
}

// addedObjects returns the objects that kinstall applies, except those of add-ons.
func (c Cluster) addedObjects() []resource.ID {
	ids := map[resource.ID]bool{}
	for _, s := range c.ByHost[model.Cluster] {
		if o, ok := s.Resource.(resource.Object); ok && !o.Addon {
			ids[o.ID()] = true
		}
	}
	return slices.Sorted(maps.Keys(ids))
}

// addedOn returns the resources of a host that its list of original files does not cover.
func (c Cluster) addedOn(host string) []resource.ID {
	var ids []resource.ID
	for _, s := range c.ByHost[host] {
		if id := s.Resource.ID(); id.Kind() == resource.KindBlock || id.Kind() == resource.KindFirewalldZone {
			ids = append(ids, id)
		}
	}
	return ids
}

// Finalize returns the steps that delete what only kubeadm needs. The hosts come first, so that a
// rollback is refused before any object is deleted.
func (c Cluster) Finalize(observed model.Observed) []model.Item {
	var items []model.Item
	var hosts []model.StepID
	for _, host := range c.Imported(observed) {
		r := resource.Takeover{Action: resource.TakeoverFinalize, Files: c.leftovers(host, observed.Facts(host))}
		r.Effects = []resource.Field{{Name: "removes", After: "the saved copies of kubeadm's files"}}
		if mounted, _ := observed.Facts(host).Condition(mountedQuery.Name); len(mounted) > 0 {
			r.Files = slices.DeleteFunc(r.Files, func(file string) bool { return file == superAdminConfig })
			r.Effects = append(r.Effects, resource.Field{Name: "keeps", After: superAdminConfig + ", because " + mounted[0] + " uses it"})
		}
		for _, file := range r.Files {
			r.Effects = append(r.Effects, resource.Field{Name: "removes", After: file})
		}
		items = append(items, newItem(host, r, nil))
		hosts = append(hosts, items[len(items)-1].Step.ID())
	}
	return append(items, newItem(model.Cluster, resource.Takeover{Action: resource.TakeoverFinalize, Effects: []resource.Field{
		{Name: "removes", After: "the kube-proxy DaemonSet and its objects, if kinstall replaced it"},
		{Name: "removes", After: "the ConfigMaps kubeadm-config, kubelet-config and cluster-info"},
		{Name: "removes", After: "kubeadm's bootstrap tokens, the Secret kubeadm-certs, and the RBAC rules for kubeadm join"},
	}}, hosts))
}

const superAdminConfig = "/etc/kubernetes/super-admin.conf"

// mountedQuery lists the static pods that use super-admin.conf, as kube-vip's does.
var mountedQuery = fact.Query{Kind: fact.KindCondition, Name: "super-admin", Script: "grep -rlsF " + superAdminConfig + " " + layout.ManifestDirectory}

// leftovers returns kubeadm's files on a host that no service reads any more. admin.conf is not
// among them, because administrators and their scripts use it.
func (c Cluster) leftovers(host string, facts fact.Set) []string {
	files := []string{"/etc/kubernetes/bootstrap-kubelet.conf", "/var/lib/kubelet/kubeadm-flags.env", "/var/lib/kubelet/instance-config.yaml"}
	if _, server := facts.Host.State.Record(string(serverID)); !server {
		return files
	}
	files = append(files, superAdminConfig)
	for _, ca := range []struct{ name, file string }{{layout.AuthorityEtcd, layout.EtcdCAFile}, {layout.AuthorityFrontProxy, layout.FrontProxyCAFile}} {
		// Keep a key that the pki directory lacks, because the host may have the only copy.
		if key := layout.KeyFile(ca.file); !c.PKI[ca.name].External && !c.Has(host, resource.AuthorityFile{Path: key}.ID()) {
			files = append(files, key)
		}
	}
	return files
}
