package takeover

import (
	"path"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/internal/keyset"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/component"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// etcdPod is the name of kubeadm's static pod for etcd.
const etcdPod = "etcd"

var (
	containerdID = layout.UnitID(layout.ContainerdUnit)
	kubeletID    = layout.UnitID(layout.KubeletUnit)
	proxyID      = layout.UnitID(layout.KubeProxyUnit)
	serverID     = layout.PodID(layout.APIServerPod)
	controllerID = layout.PodID(layout.ControllerPod)
	schedulerID  = layout.PodID(layout.SchedulerPod)

	// services lists the services that kinstall takes over, each after the services
	// that it needs.
	services = []resource.ID{containerdID, kubeletID, layout.EtcdUnit, serverID, controllerID, schedulerID, proxyID}
)

// etcdProcessQuery lists the processes of etcd. On a host that is not a node, the name of etcd's pod
// is unknown.
var etcdProcessQuery = fact.Query{Kind: fact.KindCondition, Name: "etcd-process", Script: "grep -lsx etcd /proc/[0-9]*/comm"}

// Queries returns the additional queries for a host of an imported cluster.
func Queries(inv *inventory.Inventory, h inventory.Host) []fact.Query {
	if inv.Cluster.ImportedFrom == "" {
		return nil
	}
	queries := []fact.Query{
		{Kind: fact.KindFile, Name: layout.ManifestPath(layout.APIServerPod), Content: true},
		{Kind: fact.KindFile, Name: resource.KubeadmEtcdManifest, Content: true},
		{Kind: fact.KindFile, Name: fact.OriginalsPath, Content: true},
	}
	if h.Has(inventory.RoleEtcd) {
		queries = append(queries, resource.Process{Host: h.Name, Pod: etcdPod}.Query(), etcdProcessQuery)
	}
	if h.Has(inventory.RoleMaster) {
		queries = append(queries, keysQuery, mountedQuery, severalMembersQuery)
		for _, file := range savedCertificates {
			queries = append(queries, fact.Query{Kind: fact.KindCertificates, Name: file})
		}
	}
	return queries
}

// Cluster is an imported cluster as its inventory and pki directory describe it.
type Cluster struct {
	*model.Index
	// PKI holds the fingerprints of the CAs. If it is nil, the hosts' CAs are not compared.
	PKI keyset.Set
}

// Of returns the imported cluster of a plan.
func Of(p *model.Index) Cluster {
	if p.PKI == nil {
		return Cluster{Index: p}
	}
	return Cluster{p, p.PKI.Keys}
}

// Adopt adjusts the facts of kubeadm's hosts, so that a plan treats kubeadm's services as running
// instances of its own services. It returns the hosts that got a new state. The caller must use
// that state in place of the missing state file.
func (c Cluster) Adopt(observed model.Observed) (adopted []string) {
	if c.Inventory.Cluster.ImportedFrom == "" {
		return nil
	}
	adopt := func(isKubeadms func(inventory.Host, fact.Set) bool) {
		for _, observations := range []map[string]model.Observation{observed.Hosts, observed.Elsewhere} {
			for name, o := range observations {
				if h, _ := c.Host(name); o.Err == nil && isKubeadms(h, o.Facts) {
					o.Facts.Host.State = c.firstState(h, o.Facts)
					observations[name] = o
					adopted = append(adopted, name)
				}
				if o.Err == nil {
					adjustFacts(o.Facts)
					c.predecessor(o.Facts).AddTo(o.Facts)
				}
			}
		}
	}
	adopt(func(_ inventory.Host, facts fact.Set) bool { return installedByKubeadm(facts) && c.hasCA(facts) })
	adopt(func(h inventory.Host, facts fact.Set) bool { return c.isExternalEtcd(observed, h, facts) })
	return adopted
}

// isExternalEtcd reports whether a host has no state, is not a node, and runs a member of etcd that
// the API server of an imported node uses.
func (c Cluster) isExternalEtcd(observed model.Observed, h inventory.Host, facts fact.Set) bool {
	if len(facts.Host.State.Resources) > 0 || h.IsNode() || !h.Has(inventory.RoleEtcd) || !hasEtcd(facts) {
		return false
	}
	url := "https://" + component.HostPort(h.Address, layout.EtcdClientPort)
	return len(c.hosts(observed, func(server fact.Set) bool { return isImported(server) && contains(server, serverID.Name(), url) })) > 0
}

// hasEtcd reports whether a host runs etcd as kubeadm's static pod, or as a unit.
func hasEtcd(facts fact.Set) bool {
	unit, _ := facts.Unit(layout.EtcdService)
	return exists(facts, resource.KubeadmEtcdManifest) || unit.Running()
}

// hasCA reports whether a host trusts the CA in the pki directory.
func (c Cluster) hasCA(facts fact.Set) bool {
	if c.PKI == nil {
		return true
	}
	own := c.PKI[layout.AuthorityKubernetes].Trusted
	if file, _ := facts.File(layout.CAFile); file.HasContent {
		return keyset.Overlap(keyset.Trusted(file.Content), own)
	}
	return len(own) > 0 // a host sends no content if it has the planned file
}

// firstState returns the state that kinstall would have recorded for kubeadm's services.
func (c Cluster) firstState(h inventory.Host, facts fact.Set) fact.State {
	state := fact.State{
		Version: fact.StateVersion, Cluster: c.Inventory.Cluster.Name, Host: h.Name,
		Resources: map[string]*fact.Record{}, Imported: c.settings(),
	}
	found, _ := facts.Certificates(layout.KubeletClientPair)
	if certificate, err := resource.ParseCertificate(found.PEM); err == nil {
		state.Host = strings.TrimPrefix(certificate.Subject.CommonName, "system:node:")
	}
	for _, id := range services {
		has := installedByKubeadm(facts)
		switch {
		case id == proxyID:
			has = component.OnProxied(c.Inventory, h)
		case id == layout.EtcdUnit:
			has = h.Has(inventory.RoleEtcd) && hasEtcd(facts)
		case id.Kind() == resource.KindStaticPod:
			has = h.Has(inventory.RoleMaster) && exists(facts, id.Name())
		}
		if has {
			state.Resources[string(id)] = &fact.Record{Digest: fact.KubeadmDigest}
		}
	}
	return state
}

func exists(facts fact.Set, path string) bool {
	file, _ := facts.File(path)
	return file.Exists
}

func isKubeadms(facts fact.Set, id resource.ID) bool {
	return facts.Host.State.RunByKubeadm(string(id))
}

// displaced holds the file that is removed or masked when a unit is taken over.
var displaced = map[resource.ID][]string{layout.EtcdUnit: {resource.KubeadmEtcdManifest}, kubeletID: {resource.KubeadmDropIn}}

// predecessor describes kubeadm's part of a host to the ordinary apply.
func (c Cluster) predecessor(facts fact.Set) model.Predecessor {
	p := model.Predecessor{Installed: isImported(facts), Services: map[resource.ID][]string{}, Keyring: c.keyring(facts)}
	for _, id := range services {
		if isKubeadms(facts, id) {
			p.Services[id] = displaced[id]
		}
	}
	if p.Runs(kubeletID) {
		p.Overridden = []string{"cgroupDriver"} // the kubelet uses containerd's driver, which Conflicts compares
	}
	return p
}

// adjustFacts changes the facts that describe the services which kubeadm still runs on a host.
func adjustFacts(facts fact.Set) {
	pod, _ := facts.Pod(etcdPod)
	processes, _ := facts.Condition(etcdProcessQuery.Name)
	if (pod.Running || len(processes) > 0 && exists(facts, resource.KubeadmEtcdManifest)) && isKubeadms(facts, layout.EtcdUnit) {
		showRunning(facts, layout.EtcdService)
	}
	if isKubeadms(facts, proxyID) {
		showRunning(facts, layout.KubeProxyUnit)
	}
	// The preflight checks must not report the files that the takeover disables.
	if isKubeadms(facts, layout.EtcdUnit) {
		dropLines(facts, "static-pods", func(line string) bool { return line == path.Base(resource.KubeadmEtcdManifest) })
	}
	if isKubeadms(facts, kubeletID) {
		dropLines(facts, "drop-ins", func(line string) bool {
			return strings.Contains(line, strings.TrimPrefix(resource.KubeadmDropIn, layout.UnitDirectory))
		})
	}
	// kubeadm's encryption configuration may have the path of kinstall's. Treat it as missing, but
	// keep the digest, so that the apply may overwrite it.
	if _, found, _, err := resource.FoundKeyring(facts, layout.EncryptionFile); found && err != nil && isKubeadms(facts, serverID) {
		file, _ := facts.File(layout.EncryptionFile)
		facts.Put(fact.Key{Kind: fact.KindFile, Name: layout.EncryptionFile}, fact.File{SHA256: file.SHA256})
	}
}

// showRunning makes a unit count as running while kubeadm's pod does its work. Such a unit has no
// Unit.Started.
func showRunning(facts fact.Set, name string) {
	if unit, err := facts.Unit(name); err == nil && !unit.Running() {
		facts.Put(fact.Key{Kind: fact.KindUnit, Name: name}, fact.Unit{LoadState: "loaded", ActiveState: "active", SubState: "running", UnitFileState: unit.UnitFileState})
	}
}

func dropLines(facts fact.Set, condition string, drop func(string) bool) {
	if lines, err := facts.Condition(condition); err == nil {
		facts.Put(fact.Key{Kind: fact.KindCondition, Name: condition}, slices.DeleteFunc(slices.Clone(lines), drop))
	}
}

// hosts returns the reached hosts whose facts satisfy a predicate, in inventory order.
func (c Cluster) hosts(observed model.Observed, are func(fact.Set) bool) []string {
	var names []string
	for i := range c.Inventory.Hosts {
		name := c.Inventory.Hosts[i].Name
		if facts, ok := observed.Learnt(name); ok && are(facts) {
			names = append(names, name)
		}
	}
	return names
}

func isImported(facts fact.Set) bool { return facts.Host.State.Imported != nil }

func isPending(facts fact.Set) bool {
	return isImported(facts) && slices.ContainsFunc(services, func(id resource.ID) bool { return isKubeadms(facts, id) })
}

// Imported returns the hosts that were imported and are not finalized yet.
func (c Cluster) Imported(observed model.Observed) []string { return c.hosts(observed, isImported) }

// Pending returns the hosts on which kubeadm's configuration still runs a service.
func (c Cluster) Pending(observed model.Observed) []string { return c.hosts(observed, isPending) }
