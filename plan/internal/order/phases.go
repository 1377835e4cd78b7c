package order

import (
	"slices"

	"github.com/kinstall/kinstall/plan/internal/component"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/keyring"
	"github.com/kinstall/kinstall/plan/resource"
)

// Phase is a part of an apply. No step waits for a step of a later phase. Phases are not barriers,
// because one slow or failed host would then delay all others.
//
// There are three exceptions. When a running cluster gets a virtual IP, the clients' configuration,
// including /etc/hosts, waits until the address is up. When a host is removed, its flannel keys in
// etcd are deleted only after its flannel has stopped, because flannel would recreate them. In a CA
// rotation, a load balancer that reads ca.crt replaces that file in its rolling update, before the
// other readers restart.
type Phase struct {
	Title   string // as a plan names it
	name    string // in `before` and `after` of a step, see inventory.Phases; "" for none
	Changes string // the changes that the phase makes, for the docs
	Check   string // the health check that dependent steps wait for, or ""
	// A service belongs to the phase that lists its group, a gate to the phase that lists its
	// check, and any other step to the phase that lists its kind. PhaseOf has the exceptions.
	groups []string
	gates  []resource.CheckKind
	kinds  []resource.Kind
	// upgrades are the Kubernetes components that this phase of an upgrade replaces, and hosts
	// returns the hosts that run them. See upgradeInOrder.
	upgrades []resource.ID
	hosts    func(*inventory.Inventory) []*inventory.Host
}

// ChangePhases lists the phases of an installation, and of any change that keeps the versions.
var ChangePhases = []*Phase{
	phaseCAs, phaseDrain, phasePreparation, phaseEtcd, phaseRuntimes, phaseNetwork,
	phaseControlPlane, PhaseBalancers,
	phaseAccess, phaseWorkers, phaseObjects, phaseAddons, phaseSteps, phaseCleanup, phaseDepartures,
}

// UpgradePhases lists the phases of an upgrade. No component may be newer than an API server.
var UpgradePhases = []*Phase{
	phaseCAs, phaseDrain, phasePreparation, phaseEtcd, phaseRuntimes, phaseNetwork,
	phaseServers, phaseControllers, phaseControlPlaneKubelets,
	phaseAccess, phaseWorkers, phaseObjects, phaseAddons, phaseSteps, phaseCleanup, phaseDepartures,
}

var (
	phaseCAs = &Phase{
		Title: "authorities", Changes: "CAs, keys and the lock file are written on your workstation, and copied to the control-plane nodes",
		kinds: []resource.Kind{resource.KindAuthority, resource.KindEncryptionKey, resource.KindLockFile, resource.KindPKICopy},
	}
	phaseDrain = &Phase{
		Title: "drain", Changes: "nodes of hosts that leave the inventory are drained", Check: "their pods have gone",
		kinds: []resource.Kind{resource.KindDrain},
	}
	phasePreparation = &Phase{
		Title: "preparation", name: "preparation", Changes: "binaries, packages, files and certificates come to the hosts; kernel, names and swap are set",
	}
	phaseEtcd = &Phase{
		Title: "etcd", name: "etcd", Changes: "etcd's members, and who is one", Check: "all are healthy under one leader",
		groups: []string{model.GroupEtcd},
		gates:  []resource.CheckKind{resource.CheckEtcd},
		kinds:  []resource.Kind{resource.KindEtcdSnapshot, resource.KindEtcdRestore, resource.KindEtcdData, resource.KindEtcdLearner, resource.KindEtcdVoter, resource.KindEtcdMember},
	}
	phaseRuntimes = &Phase{
		Title: "runtimes and images", name: "runtimes", Changes: "container runtimes, then images",
		groups: []string{model.GroupControlPlaneRuntimes, model.GroupWorkerRuntimes},
		kinds:  []resource.Kind{resource.KindImage},
	}
	phaseNetwork = &Phase{
		Title: "pod network", name: "network", Changes: "routes, firewall rules and programs of the pod network", Check: "where it follows another one, host by host: pods reach each other",
		groups: []string{model.GroupNetworks},
		gates:  []resource.CheckKind{resource.CheckReachable, resource.CheckLearnt},
		kinds:  []resource.Kind{resource.KindInterimRoutes},
	}
	phaseControlPlane = &Phase{
		Title: "masters", name: "masters", Changes: "kubelets of masters, API servers, then controller managers and schedulers", Check: "`/readyz` of each API server",
		groups: []string{model.GroupControlPlaneKubelets, model.GroupAPIServers, model.GroupControllers},
		gates:  []resource.CheckKind{resource.CheckAPIServer},
		kinds:  []resource.Kind{resource.KindEncryptionConfig, resource.KindEncryptionStage, resource.KindRewrite},
	}
	// PhaseBalancers starts the load balancers and their virtual IP.
	PhaseBalancers = &Phase{
		Title: "load balancers", name: "masters", Changes: "load balancers, and the address that they share", Check: "the API answers at the cluster's endpoint",
		groups: []string{model.GroupBalancers, model.GroupLocalBalancers, model.GroupVirtualIP},
		gates:  []resource.CheckKind{resource.CheckEndpoint, resource.CheckVirtualAddress},
	}
	phaseServers = &Phase{
		Title: "API servers", name: "masters", Changes: "load balancers, then API servers, to which they send nothing new meanwhile", Check: "`/readyz` of each, and at the cluster's endpoint",
		groups:   append([]string{model.GroupAPIServers}, PhaseBalancers.groups...),
		gates:    append([]resource.CheckKind{resource.CheckAPIServer}, PhaseBalancers.gates...),
		kinds:    phaseControlPlane.kinds,
		upgrades: []resource.ID{layout.PodID(layout.APIServerPod)}, hosts: controlPlaneNodes,
	}
	phaseControllers = &Phase{
		Title: "controllers", name: "masters", Changes: "controller managers and schedulers", Check: "each says that it is well",
		groups:   []string{model.GroupControllers},
		upgrades: []resource.ID{layout.PodID(layout.ControllerPod), layout.PodID(layout.SchedulerPod)}, hosts: controlPlaneNodes,
	}
	phaseControlPlaneKubelets = &Phase{
		Title: "kubelets of masters", name: "masters", Changes: "kubelets of masters", Check: "their nodes are Ready",
		groups:   []string{model.GroupControlPlaneKubelets},
		upgrades: []resource.ID{layout.UnitID(layout.KubeletUnit)}, hosts: controlPlaneNodes,
	}
	phaseAccess = &Phase{
		Title: "access rules", name: "masters", Changes: "what API servers and kubelets may do",
	}
	phaseWorkers = &Phase{
		Title: "workers and kube-proxies", name: "workers", Changes: "kubelets of workers, kube-proxies; labels and taints of all nodes", Check: "all nodes are Ready",
		groups:   []string{model.GroupWorkerKubelets, model.GroupProxies},
		gates:    []resource.CheckKind{resource.CheckNode},
		kinds:    []resource.Kind{resource.KindNode, resource.KindJoined, resource.KindServingCertificate},
		upgrades: []resource.ID{layout.UnitID(layout.KubeletUnit)}, hosts: otherHosts,
	}
	phaseObjects = &Phase{
		Title: "DNS", name: "dns", Changes: "DNS, and flannel where Kubernetes runs it", Check: "pods start on every node, reach each other and resolve names",
		gates: []resource.CheckKind{resource.CheckUsable},
		kinds: []resource.Kind{resource.KindObject, resource.KindWorkloadRestart},
	}
	phaseAddons = &Phase{
		Title: "add-ons", name: "addons", Changes: "what enforces network policies, and objects of the blocks `addon`", Check: "their pods are ready",
		gates: []resource.CheckKind{resource.CheckAddon},
		kinds: []resource.Kind{resource.KindRelease},
	}
	phaseSteps = &Phase{
		Title: "steps", Changes: "packages, files, units and commands of the blocks `step`, but for those with `before`, which belong to the preparation", Check: "each unit runs, before that of the next host is touched",
	}
	phaseCleanup = &Phase{
		Title: "cleanup", Changes: "what is not wanted any more goes, members of etcd that served until now among it",
		gates: []resource.CheckKind{resource.CheckStillReachable},
	}
	phaseDepartures = &Phase{
		Title: "departures", Changes: "hosts that left the inventory are stopped, cleared and forgotten",
		kinds: []resource.Kind{resource.KindContainers, resource.KindReset, resource.KindHost},
	}
)

// Phases returns the phases in order: those of an upgrade, or those of any other change.
func (g *Graph) Phases() []*Phase {
	if g.Upgrading {
		return UpgradePhases
	}
	return ChangePhases
}

// PhaseOf returns the phase of a step. The special cases take precedence over the phases' lists.
func (g *Graph) PhaseOf(s *model.Step) *Phase {
	inv := g.Plan.Inventory
	switch r := s.Resource.(type) {
	case resource.Orphan:
		switch kind := r.Was.Kind(); {
		case r.Was == layout.UnitID(layout.KeepalivedUnit) && inv.VirtualAddress().IsValid(): // it must stop while its peers still accept its advertisements
			return g.phaseOfGroup(model.GroupVirtualIP)
		case model.IsLeaving(g.Leaving, s.Host), g.Uninstalling, kind == resource.KindNode, kind == resource.KindHost:
			return phaseDepartures
		case g.Plan.Has(s.Host, layout.UnitOfDropIn(r.Was)): // systemd reads it as long as it is there
			return phasePreparation
		}
		return phaseCleanup
	case resource.Authority:
		if model.RemovesOldCA(r) { // when no host trusts the old one any more
			return phaseCleanup
		}
	case resource.PKICopy:
		if r.Forgets { // see removeOldCALast
			return phaseCleanup
		}
	case resource.EtcdRemoval:
		if model.RemovesLate(g.Members, r) { // the member runs until all etcd clients have the new list
			return phaseCleanup
		}
	case resource.EncryptionStage:
		if g.Restoring && r.Stage == string(keyring.StageRead) { // before etcd stops
			return phasePreparation
		}
	case resource.PodMTU:
		if r.Grows(g.Observed.Facts(s.Host)) { // after no traffic uses the previous network
			return phaseCleanup
		}
	case resource.RotatedCertificate:
		if r.Join != nil { // its bootstrap token expires within minutes
			return phaseWorkers
		}
	case resource.Object:
		if r.Addon {
			return phaseAddons
		}
		if r.Namespace == "" && s.Block == model.BlockCluster {
			return phaseAccess
		}
	case resource.Unit:
		// The timer takes the first snapshot at once. Restored members have no rolling update.
		if r.Name == layout.BackupTimer || r.Name == layout.EtcdService && g.Restoring {
			return phaseEtcd
		}
		if s.Rollout != nil && s.Rollout.Group == model.GroupControlPlaneKubelets && !model.ControlPlaneRuns(g.Observed, s.Host) {
			return g.phaseOfGroup(model.GroupAPIServers) // this kubelet starts the API server
		}
	}
	p := g.listed(s)
	switch {
	case s.User != nil && s.User.Before != "":
		return phasePreparation
	case s.User != nil:
		return phaseSteps
	case p == phaseNetwork && s.Rollout == nil && component.FlannelIn(inv, inventory.StoreKubernetes):
		return phaseObjects
	case p != nil:
		return p
	case s.Block == model.BlockNetwork:
		return phaseNetwork
	}
	return phasePreparation
}

// listed returns the phase that lists a step's group, check or kind, or nil.
func (g *Graph) listed(s *model.Step) *Phase {
	if s.Rollout != nil {
		return g.phaseOfGroup(s.Rollout.Group)
	}
	if gate, ok := s.Resource.(resource.Gate); ok {
		return g.phaseWith(func(p *Phase) bool { return slices.Contains(p.gates, gate.Kind) })
	}
	return g.phaseWith(func(p *Phase) bool { return slices.Contains(p.kinds, s.Resource.ID().Kind()) })
}

func (g *Graph) phaseOfGroup(group string) *Phase {
	return g.phaseWith(func(p *Phase) bool { return slices.Contains(p.groups, group) })
}

func (g *Graph) phaseWith(has func(*Phase) bool) *Phase {
	if i := slices.IndexFunc(g.Phases(), has); i >= 0 {
		return g.Phases()[i]
	}
	return nil
}
