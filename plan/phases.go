package plan

import (
	"slices"

	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/keyring"
	"github.com/kinstall/kinstall/plan/resource"
)

// phase is a part of an apply: no step waits for one of a later phase. Within a phase
// hosts are changed side by side, and members of what serves take turns. Phases are no
// barriers: one slow or failed host would hold up all others.
//
// There are three exceptions. When a living cluster gets an address that its load
// balancers share, what leads to it, /etc/hosts included, waits until it is there. While
// a host leaves, flannel's keys in etcd wait until its flannel has ended, which would
// write its reservation again. In a CA rotation, a load balancer that reads ca.crt
// replaces that file in its rolling update, before the other readers restart.
type phase struct {
	title string // as a plan names it
	name  string // in `before` and `after` of a step, see inventory.Phases; "" for none
	what  string // happens
	seen  string // of it, before what needs it begins; "" where there is nothing to see
	// A member of what serves belongs to the phase that has its group, a gate to the one
	// that has its check, other steps to the one that has their kind. orderGraph.phaseOf knows
	// the exceptions.
	groups []string
	gates  []resource.CheckKind
	kinds  []resource.Kind
	// upgrades are the Kubernetes components that this phase of an upgrade replaces, and hosts
	// returns the hosts that run them. See upgradeInOrder.
	upgrades []resource.ID
	hosts    func(*inventory.Inventory) []*inventory.Host
}

// changePhases are the order of an installation, and of a change that keeps versions.
var changePhases = []*phase{
	phaseAuthorities, phaseDrain, phasePreparation, phaseEtcd, phaseRuntimes, phaseNetwork,
	phaseMasters, phaseBalancers,
	phaseAccess, phaseWorkers, phaseObjects, phaseAddons, phaseSteps, phaseCleanup, phaseDepartures,
}

// upgradePhases are the order of a change of versions: nothing may be newer than an
// API server that it talks to.
var upgradePhases = []*phase{
	phaseAuthorities, phaseDrain, phasePreparation, phaseEtcd, phaseRuntimes, phaseNetwork,
	phaseServers, phaseControllers, phaseMasterKubelets,
	phaseAccess, phaseWorkers, phaseObjects, phaseAddons, phaseSteps, phaseCleanup, phaseDepartures,
}

var (
	phaseAuthorities = &phase{
		title: "authorities", what: "CAs, keys and the lock file are written on your workstation, and copied to the control-plane nodes",
		kinds: []resource.Kind{resource.KindAuthority, resource.KindEncryptionKey, resource.KindLockFile, resource.KindPKICopy},
	}
	phaseDrain = &phase{
		title: "drain", what: "nodes of hosts that leave the inventory are drained", seen: "their pods have gone",
		kinds: []resource.Kind{resource.KindDrain},
	}
	phasePreparation = &phase{
		title: "preparation", name: "preparation", what: "binaries, packages, files and certificates come to the hosts; kernel, names and swap are set",
	}
	phaseEtcd = &phase{
		title: "etcd", name: "etcd", what: "etcd's members, and who is one", seen: "all are healthy under one leader",
		groups: []string{groupEtcd},
		gates:  []resource.CheckKind{resource.CheckEtcd},
		kinds:  []resource.Kind{resource.KindEtcdSnapshot, resource.KindEtcdRestore, resource.KindEtcdData, resource.KindEtcdLearner, resource.KindEtcdVoter, resource.KindEtcdMember},
	}
	phaseRuntimes = &phase{
		title: "runtimes and images", name: "runtimes", what: "container runtimes, then images",
		groups: []string{groupMasterRuntimes, groupWorkerRuntimes},
		kinds:  []resource.Kind{resource.KindImage},
	}
	phaseNetwork = &phase{
		title: "pod network", name: "network", what: "routes, firewall rules and programs of the pod network", seen: "where it follows another one, host by host: pods reach each other",
		groups: []string{groupNetworks},
		gates:  []resource.CheckKind{resource.CheckReachable, resource.CheckLearnt},
		kinds:  []resource.Kind{resource.KindInterimRoutes},
	}
	phaseMasters = &phase{
		title: "masters", name: "masters", what: "kubelets of masters, API servers, then controller managers and schedulers", seen: "`/readyz` of each API server",
		groups: []string{groupMasterKubelets, groupAPIServers, groupControllers},
		gates:  []resource.CheckKind{resource.CheckAPIServer},
		kinds:  []resource.Kind{resource.KindEncryptionConfig, resource.KindEncryptionStage, resource.KindRewrite},
	}
	phaseBalancers = &phase{
		title: "load balancers", name: "masters", what: "load balancers, and the address that they share", seen: "the API answers at the cluster's endpoint",
		groups: []string{groupBalancers, groupLocalBalancers, groupVirtualAddress},
		gates:  []resource.CheckKind{resource.CheckEndpoint, resource.CheckVirtualAddress},
	}
	phaseServers = &phase{
		title: "API servers", name: "masters", what: "load balancers, then API servers, to which they send nothing new meanwhile", seen: "`/readyz` of each, and at the cluster's endpoint",
		groups:   append([]string{groupAPIServers}, phaseBalancers.groups...),
		gates:    append([]resource.CheckKind{resource.CheckAPIServer}, phaseBalancers.gates...),
		kinds:    phaseMasters.kinds,
		upgrades: []resource.ID{podID(apiServerPod)}, hosts: controlPlaneNodes,
	}
	phaseControllers = &phase{
		title: "controllers", name: "masters", what: "controller managers and schedulers", seen: "each says that it is well",
		groups:   []string{groupControllers},
		upgrades: []resource.ID{podID(controllerPod), podID(schedulerPod)}, hosts: controlPlaneNodes,
	}
	phaseMasterKubelets = &phase{
		title: "kubelets of masters", name: "masters", what: "kubelets of masters", seen: "their nodes are Ready",
		groups:   []string{groupMasterKubelets},
		upgrades: []resource.ID{unitID(KubeletUnit)}, hosts: controlPlaneNodes,
	}
	phaseAccess = &phase{
		title: "access rules", name: "masters", what: "what API servers and kubelets may do",
	}
	phaseWorkers = &phase{
		title: "workers and kube-proxies", name: "workers", what: "kubelets of workers, kube-proxies; labels and taints of all nodes", seen: "all nodes are Ready",
		groups:   []string{groupWorkerKubelets, groupProxies},
		gates:    []resource.CheckKind{resource.CheckNode},
		kinds:    []resource.Kind{resource.KindNode, resource.KindJoined, resource.KindServingCertificate},
		upgrades: []resource.ID{unitID(KubeletUnit)}, hosts: otherHosts,
	}
	phaseObjects = &phase{
		title: "DNS", name: "dns", what: "DNS, and flannel where Kubernetes runs it", seen: "pods start on every node, reach each other and resolve names",
		gates: []resource.CheckKind{resource.CheckUsable},
		kinds: []resource.Kind{resource.KindObject, resource.KindWorkloadRestart},
	}
	phaseAddons = &phase{
		title: "add-ons", name: "addons", what: "what enforces network policies, and objects of the blocks `addon`", seen: "their pods are ready",
		gates: []resource.CheckKind{resource.CheckAddon},
		kinds: []resource.Kind{resource.KindRelease},
	}
	phaseSteps = &phase{
		title: "steps", what: "packages, files, units and commands of the blocks `step`, but for those with `before`, which belong to the preparation", seen: "each unit runs, before that of the next host is touched",
	}
	phaseCleanup = &phase{
		title: "cleanup", what: "what is not wanted any more goes, members of etcd that served until now among it",
		gates: []resource.CheckKind{resource.CheckStillReachable},
	}
	phaseDepartures = &phase{
		title: "departures", what: "hosts that left the inventory are stopped, cleared and forgotten",
		kinds: []resource.Kind{resource.KindContainers, resource.KindReset, resource.KindHost},
	}
)

// phases are those of a delta, in their order.
func (g *orderGraph) phases() []*phase {
	if g.Upgrading {
		return upgradePhases
	}
	return changePhases
}

// phaseOf is the phase of a step: first the exceptions, then what the phases say.
func (g *orderGraph) phaseOf(s *Step) *phase {
	inv := g.Plan.Inventory
	switch r := s.Resource.(type) {
	case resource.Orphan:
		switch kind := r.Was.Kind(); {
		case r.Was == unitID(KeepalivedUnit) && inv.VirtualAddress().IsValid(): // while the others listen to it
			return g.phaseOfGroup(groupVirtualAddress)
		case isLeaving(g.Leaving, s.Host), g.Uninstalling, kind == resource.KindNode, kind == resource.KindHost:
			return phaseDepartures
		case g.Plan.has(s.Host, unitOfDropIn(r.Was)): // systemd reads it as long as it is there
			return phasePreparation
		}
		return phaseCleanup
	case resource.Authority:
		if forgets(r) { // when no host trusts the old one any more
			return phaseCleanup
		}
	case resource.PKICopy:
		if r.Forgets { // see forgetLast
			return phaseCleanup
		}
	case resource.EtcdRemoval:
		if removesLate(g.Members, r) { // it serves until whoever asks etcd knows the new list
			return phaseCleanup
		}
	case resource.EncryptionStage:
		if g.Restoring && r.Stage == string(keyring.StageRead) { // before etcd stops
			return phasePreparation
		}
	case resource.PodMTU:
		if r.Grows(g.Observed.Facts(s.Host)) { // when nothing takes a previous network's way any more
			return phaseCleanup
		}
	case resource.RotatedCertificate:
		if r.Join != nil { // with a token, which is good for minutes
			return phaseWorkers
		}
	case resource.Object:
		if r.Addon {
			return phaseAddons
		}
		if r.Namespace == "" && s.Block == blockCluster {
			return phaseAccess
		}
	case resource.Unit:
		// The timer takes the first snapshot at once; members that begin anew take no turns.
		if r.Name == backupTimer || r.Name == etcdUnit && g.Restoring {
			return phaseEtcd
		}
		if s.Rollout != nil && s.Rollout.Group == groupMasterKubelets && !livingMaster(g.Observed, s.Host) {
			return g.phaseOfGroup(groupAPIServers) // which it has to start
		}
	}
	p := g.listed(s)
	switch {
	case s.User != nil && s.User.Before != "":
		return phasePreparation
	case s.User != nil:
		return phaseSteps
	case p == phaseNetwork && s.Rollout == nil && flannelIn(inv, inventory.StoreKubernetes):
		return phaseObjects
	case p != nil:
		return p
	case s.Block == blockNetwork:
		return phaseNetwork
	}
	return phasePreparation
}

// listed is the phase that names a step's group, check or kind, nil if none does.
func (g *orderGraph) listed(s *Step) *phase {
	if s.Rollout != nil {
		return g.phaseOfGroup(s.Rollout.Group)
	}
	if gate, ok := s.Resource.(resource.Gate); ok {
		return g.phaseWith(func(p *phase) bool { return slices.Contains(p.gates, gate.Kind) })
	}
	return g.phaseWith(func(p *phase) bool { return slices.Contains(p.kinds, s.Resource.ID().Kind()) })
}

func (g *orderGraph) phaseOfGroup(group string) *phase {
	return g.phaseWith(func(p *phase) bool { return slices.Contains(p.groups, group) })
}

func (g *orderGraph) phaseWith(has func(*phase) bool) *phase {
	if i := slices.IndexFunc(g.phases(), has); i >= 0 {
		return g.phases()[i]
	}
	return nil
}
