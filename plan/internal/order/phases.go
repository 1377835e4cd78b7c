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

// Phase is a stage of an apply, such as "etcd" or "workers". No step waits for a step of a later
// phase. A phase may begin before the previous phase has ended on all hosts, so that one slow or
// failed host does not delay all others.
//
// In three cases, a step does wait for a later phase:
//   - When a running cluster gets a virtual IP, the clients' configuration, including /etc/hosts,
//     waits until that address is up.
//   - When a host is removed, its flannel keys in etcd are deleted only after its flannel has
//     stopped, because flannel would recreate them.
//   - If an interrupted apply left an API server out of the load balancers, the other API servers
//     wait until the load balancers have added it back.
type Phase struct {
	Title   string // the title in a plan
	name    string // the name in a step block's `before` and `after` (see inventory.Phases), or ""
	Changes string // the changes that the phase makes, for the docs
	Check   string // the health check that dependent steps wait for, or ""
	// These three fields assign steps to the phase. A service is assigned by its rolling update
	// group, a health check by its type, and any other step by its resource type. PhaseOf lists the
	// exceptions.
	groups []string
	gates  []resource.CheckKind
	kinds  []resource.Kind
	// The upgrades field lists the Kubernetes components that this phase of an upgrade replaces.
	// The hosts function returns the hosts that run these components. See upgradeInOrder.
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
		Title: "CAs and keys", Changes: "CAs, keys and the lock file are written on your workstation, and copied to the control-plane nodes",
		kinds: []resource.Kind{resource.KindAuthority, resource.KindEncryptionKey, resource.KindLockFile, resource.KindPKICopy},
	}
	phaseDrain = &Phase{
		Title: "drain", Changes: "the nodes of removed hosts are drained", Check: "their pods are evicted",
		kinds: []resource.Kind{resource.KindDrain},
	}
	phasePreparation = &Phase{
		Title: "preparation", name: "preparation", Changes: "binaries, packages, files and certificates are installed; kernel settings, host names and swap are configured",
	}
	phaseEtcd = &Phase{
		Title: "etcd", name: "etcd", Changes: "etcd members and the member list", Check: "all members are healthy and have one leader",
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
		Title: "pod network", name: "network", Changes: "routes, firewall rules and daemons of the pod network", Check: "when the network is replaced: pods reach each other after each host",
		groups: []string{model.GroupNetworks},
		gates:  []resource.CheckKind{resource.CheckReachable, resource.CheckLearnt},
		kinds:  []resource.Kind{resource.KindInterimRoutes},
	}
	phaseControlPlane = &Phase{
		Title: "control plane", name: "masters", Changes: "control-plane kubelets, API servers, then controller managers and schedulers", Check: "`/readyz` of each API server",
		groups: []string{model.GroupControlPlaneKubelets, model.GroupAPIServers, model.GroupControllers},
		gates:  []resource.CheckKind{resource.CheckAPIServer},
		kinds:  []resource.Kind{resource.KindEncryptionConfig, resource.KindEncryptionStage, resource.KindRewrite},
	}
	// PhaseBalancers starts the load balancers and their virtual IP.
	PhaseBalancers = &Phase{
		Title: "load balancers", name: "masters", Changes: "load balancers and their VIP", Check: "the API answers at the cluster's endpoint",
		groups: []string{model.GroupBalancers, model.GroupLocalBalancers, model.GroupVirtualIP},
		gates:  []resource.CheckKind{resource.CheckEndpoint, resource.CheckVirtualAddress},
	}
	phaseServers = &Phase{
		Title: "API servers", name: "masters", Changes: "load balancers, then API servers, which get no new connections during their update", Check: "`/readyz` of each API server and of the cluster's endpoint",
		groups:   append([]string{model.GroupAPIServers}, PhaseBalancers.groups...),
		gates:    append([]resource.CheckKind{resource.CheckAPIServer}, PhaseBalancers.gates...),
		kinds:    phaseControlPlane.kinds,
		upgrades: []resource.ID{layout.PodID(layout.APIServerPod)}, hosts: controlPlaneNodes,
	}
	phaseControllers = &Phase{
		Title: "controllers", name: "masters", Changes: "controller managers and schedulers", Check: "each passes its health check",
		groups:   []string{model.GroupControllers},
		upgrades: []resource.ID{layout.PodID(layout.ControllerPod), layout.PodID(layout.SchedulerPod)}, hosts: controlPlaneNodes,
	}
	phaseControlPlaneKubelets = &Phase{
		Title: "control-plane kubelets", name: "masters", Changes: "kubelets of control-plane nodes", Check: "their nodes are Ready",
		groups:   []string{model.GroupControlPlaneKubelets},
		upgrades: []resource.ID{layout.UnitID(layout.KubeletUnit)}, hosts: controlPlaneNodes,
	}
	phaseAccess = &Phase{
		Title: "access rules", name: "masters", Changes: "RBAC rules for API servers and kubelets",
	}
	phaseWorkers = &Phase{
		Title: "workers and kube-proxies", name: "workers", Changes: "kubelets of workers, kube-proxies; labels and taints of all nodes", Check: "all nodes are Ready",
		groups:   []string{model.GroupWorkerKubelets, model.GroupProxies},
		gates:    []resource.CheckKind{resource.CheckNode},
		kinds:    []resource.Kind{resource.KindNode, resource.KindJoined, resource.KindServingCertificate},
		upgrades: []resource.ID{layout.UnitID(layout.KubeletUnit)}, hosts: otherHosts,
	}
	phaseObjects = &Phase{
		Title: "DNS", name: "dns", Changes: "cluster DNS, and flannel if it runs as a DaemonSet", Check: "pods start on every node, reach each other and resolve names",
		gates: []resource.CheckKind{resource.CheckUsable},
		kinds: []resource.Kind{resource.KindObject, resource.KindWorkloadRestart},
	}
	phaseAddons = &Phase{
		Title: "add-ons", name: "addons", Changes: "the network policy controller, and the objects of `addon` blocks", Check: "their pods are ready",
		gates: []resource.CheckKind{resource.CheckAddon},
		kinds: []resource.Kind{resource.KindRelease, resource.KindAddon},
	}
	phaseSteps = &Phase{
		Title: "steps", Changes: "packages, files, units and commands of `step` blocks; a step with `before` belongs to the preparation phase", Check: "each unit is running before the next host is changed",
	}
	phaseCleanup = &Phase{
		Title: "cleanup", Changes: "obsolete resources are deleted, and healthy etcd members that lost their role are removed",
		gates: []resource.CheckKind{resource.CheckStillReachable},
	}
	phaseDepartures = &Phase{
		Title: "host removal", Changes: "removed hosts are stopped and cleaned up, and their records are deleted",
		kinds: []resource.Kind{resource.KindContainers, resource.KindReset, resource.KindHost},
	}
)

// Phases returns the phases in order: those of a takeover, of an upgrade, or of any other change.
func (g *Graph) Phases() []*Phase {
	if g.TakingOver {
		return TakeoverPhases
	}
	if g.Upgrading {
		return UpgradePhases
	}
	return ChangePhases
}

// PhaseOf returns the phase of a step. It handles the special cases first. For all other steps, it
// looks up the phase with Graph.listed.
func (g *Graph) PhaseOf(s *model.Step) *Phase {
	if g.TakingOver {
		if p := takeoverPhase(s); p != nil {
			return p
		}
	}
	inv := g.Plan.Inventory
	switch r := s.Resource.(type) {
	case resource.Orphan:
		switch kind := r.Was.Kind(); {
		case r.Was == layout.UnitID(layout.KeepalivedUnit) && inv.VirtualAddress().IsValid(): // keepalived must stop while the other hosts still accept its VRRP advertisements
			return g.phaseOfGroup(model.GroupVirtualIP)
		case model.IsLeaving(g.Leaving, s.Host), g.Uninstalling, kind == resource.KindNode, kind == resource.KindHost:
			return phaseDepartures
		case g.Plan.Has(s.Host, layout.UnitOfDropIn(r.Was)): // delete an obsolete drop-in early, before its unit restarts
			return phasePreparation
		}
		return phaseCleanup
	case resource.Authority:
		if model.RemovesOldCA(r) { // the old CA is deleted only after no host trusts it
			return phaseCleanup
		}
	case resource.PKICopy:
		if r.Forgets { // the copy without the old CA is written last, see removeOldCALast
			return phaseCleanup
		}
	case resource.EtcdRemoval:
		if model.RemovesLate(g.Members, r) { // the member must stay until all etcd clients have the new member list
			return phaseCleanup
		}
	case resource.EncryptionStage:
		if g.Restoring && r.Stage == string(keyring.StageRead) { // API servers get the backup's keys before the restore stops etcd
			return phasePreparation
		}
	case resource.PodMTU:
		if r.Grows(g.Observed.Facts(s.Host)) { // the MTU is raised only after no traffic uses the previous network
			return phaseCleanup
		}
	case resource.RotatedCertificate:
		// A kubelet's bootstrap token expires within minutes, so it can't be created earlier.
		// In a CA rotation, a requested certificate needs the updated control plane.
		if r.Join != nil || g.waitsForSigners(s) {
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
		// The backup timer belongs to etcd's phase, because it takes a snapshot as soon as it
		// starts. A restored etcd member needs this case too, because it has no rolling update
		// group.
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

// The method listed looks up a step's phase by the step's rolling update group, health check type
// or resource type. It returns nil if no phase matches.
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
