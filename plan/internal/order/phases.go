package order

import (
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan/internal/component"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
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
	Name    string // the name in a step block's `before` and `after` (see inventory.Phases), or ""
	Changes string // the changes that the phase makes, for the docs
	Check   string // the health check that dependent steps wait for, or ""
	// These three fields assign steps to the phase. A service is assigned by its rolling update
	// group, a health check by its type, and any other step by its resource type. PhaseOf lists the
	// exceptions.
	Groups []string
	Gates  []resource.CheckKind
	Kinds  []resource.Kind
	// upgrades lists the Kubernetes components that this phase of an upgrade replaces.
	// hosts returns the hosts that run these components. See upgradeInOrder.
	upgrades []resource.ID
	hosts    func(*inventory.Inventory) []*inventory.Host
}

// ChangePhases lists the phases of an installation, and of any change that keeps the versions.
var ChangePhases = []*Phase{
	PhaseCAs, PhaseDrain, PhasePreparation, PhaseEtcd, PhaseRuntimes, PhaseNetwork,
	phaseControlPlane, PhaseBalancers,
	PhaseAccess, PhaseWorkers, PhaseObjects, PhaseAddons, PhaseSteps, PhaseCleanup, PhaseDepartures,
}

// UpgradePhases lists the phases of an upgrade. No component may be newer than an API server.
var UpgradePhases = []*Phase{
	PhaseCAs, PhaseDrain, PhasePreparation, PhaseEtcd, PhaseRuntimes, PhaseNetwork,
	PhaseServers, PhaseControllers, phaseControlPlaneKubelets,
	PhaseAccess, PhaseWorkers, PhaseObjects, PhaseAddons, PhaseSteps, PhaseCleanup, PhaseDepartures,
}

// downgradePhases lists the phases of a return to the previous minor version. The API servers change
// last, for the same reason.
var downgradePhases = []*Phase{
	PhaseCAs, PhaseDrain, PhasePreparation, PhaseEtcd, PhaseRuntimes, PhaseNetwork,
	PhaseWorkers, PhaseBalancers, phaseControlPlaneKubelets, PhaseControllers, PhaseServers,
	PhaseAccess, PhaseObjects, PhaseAddons, PhaseSteps, PhaseCleanup, PhaseDepartures,
}

// The phases. Each one's Changes field describes it.
var (
	PhaseCAs = &Phase{
		Title: "CAs and keys", Changes: "CAs, keys and the lock file are written on your workstation, and copied to the control-plane nodes",
		Kinds: []resource.Kind{resource.KindAuthority, resource.KindEncryptionKey, resource.KindLockFile, resource.KindPKICopy},
	}
	PhaseDrain = &Phase{
		Title: "drain", Changes: "the nodes of removed hosts are drained", Check: "their pods are evicted",
		Kinds: []resource.Kind{resource.KindDrain},
	}
	PhasePreparation = &Phase{
		Title: "preparation", Name: "preparation", Changes: "binaries, packages, files and certificates are installed; kernel settings, host names and swap are configured",
	}
	PhaseEtcd = &Phase{
		Title: "etcd", Name: "etcd", Changes: "etcd members and the member list", Check: "all members are healthy and have one leader",
		Groups: []string{model.GroupEtcd},
		Gates:  []resource.CheckKind{resource.CheckEtcd},
		Kinds:  []resource.Kind{resource.KindEtcdSnapshot, resource.KindEtcdRestore, resource.KindEtcdData, resource.KindEtcdLearner, resource.KindEtcdVoter, resource.KindEtcdMember},
	}
	PhaseRuntimes = &Phase{
		Title: "runtimes and images", Name: "runtimes", Changes: "container runtimes, then images",
		Groups: []string{model.GroupControlPlaneRuntimes, model.GroupWorkerRuntimes},
		Kinds:  []resource.Kind{resource.KindImage},
	}
	PhaseNetwork = &Phase{
		Title: "pod network", Name: "network", Changes: "routes, firewall rules and daemons of the pod network", Check: "when the network is replaced: pods reach each other after each host",
		Groups: []string{model.GroupNetworks},
		Gates:  []resource.CheckKind{resource.CheckReachable, resource.CheckLearnt},
		Kinds:  []resource.Kind{resource.KindInterimRoutes},
	}
	phaseControlPlane = &Phase{
		Title: "control plane", Name: "masters", Changes: "control-plane kubelets, etcd proxies, API servers, then controller managers and schedulers", Check: "`/readyz` of each API server",
		Groups: []string{model.GroupControlPlaneKubelets, model.GroupEtcdProxies, model.GroupAPIServers, model.GroupControllers},
		Gates:  []resource.CheckKind{resource.CheckAPIServer},
		Kinds:  []resource.Kind{resource.KindEncryptionConfig, resource.KindEncryptionStage, resource.KindRewrite},
	}
	PhaseBalancers = &Phase{
		Title: "load balancers", Name: "masters", Changes: "load balancers and their VIP", Check: "the API answers at the cluster's endpoint",
		Groups: []string{model.GroupBalancers, model.GroupLocalBalancers, model.GroupVirtualIP},
		Gates:  []resource.CheckKind{resource.CheckEndpoint, resource.CheckVirtualAddress},
	}
	PhaseServers = &Phase{
		Title: "API servers", Name: "masters", Changes: "load balancers, then API servers, which get no new connections during their update", Check: "`/readyz` of each API server and of the cluster's endpoint",
		Groups:   append([]string{model.GroupEtcdProxies, model.GroupAPIServers}, PhaseBalancers.Groups...),
		Gates:    append([]resource.CheckKind{resource.CheckAPIServer}, PhaseBalancers.Gates...),
		Kinds:    phaseControlPlane.Kinds,
		upgrades: []resource.ID{layout.PodID(layout.APIServerPod)}, hosts: controlPlaneNodes,
	}
	PhaseControllers = &Phase{
		Title: "controllers", Name: "masters", Changes: "controller managers and schedulers", Check: "each passes its health check",
		Groups:   []string{model.GroupControllers},
		upgrades: []resource.ID{layout.PodID(layout.ControllerPod), layout.PodID(layout.SchedulerPod)}, hosts: controlPlaneNodes,
	}
	phaseControlPlaneKubelets = &Phase{
		Title: "control-plane kubelets", Name: "masters", Changes: "kubelets of control-plane nodes", Check: "their nodes are Ready",
		Groups:   []string{model.GroupControlPlaneKubelets},
		upgrades: []resource.ID{layout.UnitID(layout.KubeletUnit)}, hosts: controlPlaneNodes,
	}
	PhaseAccess = &Phase{
		Title: "access rules", Name: "masters", Changes: "RBAC rules for API servers and kubelets",
	}
	PhaseWorkers = &Phase{
		Title: "workers and kube-proxies", Name: "workers", Changes: "kubelets of workers, kube-proxies; labels and taints of all nodes", Check: "all nodes are Ready",
		Groups:   []string{model.GroupWorkerKubelets, model.GroupProxies},
		Gates:    []resource.CheckKind{resource.CheckNode},
		Kinds:    []resource.Kind{resource.KindNode, resource.KindJoined, resource.KindServingCertificate},
		upgrades: []resource.ID{layout.UnitID(layout.KubeletUnit)}, hosts: otherHosts,
	}
	PhaseObjects = &Phase{
		Title: "DNS", Name: "dns", Changes: "cluster DNS, and flannel if it runs as a DaemonSet", Check: "pods start on every node, reach each other and resolve names",
		Gates: []resource.CheckKind{resource.CheckUsable},
		Kinds: []resource.Kind{resource.KindObject, resource.KindWorkloadRestart, resource.KindRestoredObjects},
	}
	PhaseAddons = &Phase{
		Title: "add-ons", Name: "addons", Changes: "the network policy controller, and the objects of `addon` blocks", Check: "their pods are ready",
		Gates: []resource.CheckKind{resource.CheckAddon},
		Kinds: []resource.Kind{resource.KindRelease, resource.KindAddon, resource.KindMigration},
	}
	PhaseSteps = &Phase{
		Title: "steps", Changes: "packages, files, units and commands of `step` blocks; a step with `before` belongs to the preparation phase", Check: "each unit is running before the next host is changed",
	}
	PhaseCleanup = &Phase{
		Title: "cleanup", Changes: "obsolete resources are deleted, and healthy etcd members that lost their role are removed",
		Gates: []resource.CheckKind{resource.CheckStillReachable},
	}
	PhaseDepartures = &Phase{
		Title: "host removal", Changes: "removed hosts are stopped and cleaned up, and their records are deleted",
		Kinds: []resource.Kind{resource.KindContainers, resource.KindReset, resource.KindHost},
	}
)

// Phases returns the phases in order.
func (g *Graph) Phases() []*Phase {
	if g.PhaseList != nil {
		return g.PhaseList
	}
	if g.Downgrading {
		return downgradePhases
	}
	if g.Upgrading {
		return UpgradePhases
	}
	return ChangePhases
}

// PhaseOf returns the phase of a step. It handles the special cases first. For all other steps, it
// looks up the phase with Graph.listed.
func (g *Graph) PhaseOf(s *model.Step) *Phase {
	if g.Place != nil {
		if p := g.Place(g, s); p != nil {
			return p
		}
	}
	inv := g.Plan.Inventory
	switch r := s.Resource.(type) {
	case resource.Orphan:
		switch kind := r.Was.Kind(); {
		case g.HandsOverVIP(r):
			return g.phaseOfGroup(model.GroupVirtualIP)
		case model.IsLeaving(g.Leaving, s.Host), kind == resource.KindNode, kind == resource.KindHost:
			return PhaseDepartures
		case g.Plan.Has(s.Host, layout.UnitOfDropIn(r.Was)): // delete an obsolete drop-in early, before its unit restarts
			return PhasePreparation
		}
		return PhaseCleanup
	case resource.Authority:
		if model.RemovesOldCA(r) { // the old CA is deleted only after no host trusts it
			return PhaseCleanup
		}
	case resource.PKICopy:
		if r.Forgets { // the copy without the old CA is written last, see removeOldCALast
			return PhaseCleanup
		}
	case resource.EtcdRemoval:
		if model.RemovesLate(g.Members, r) { // the member must stay until all etcd clients have the new member list
			return PhaseCleanup
		}
	case resource.PodMTU:
		if r.Grows(g.Observed.Facts(s.Host)) { // the MTU is raised only after no traffic uses the previous network
			return PhaseCleanup
		}
	case resource.RotatedCertificate:
		// A kubelet's bootstrap token expires within minutes, so it can't be created earlier.
		// In a CA rotation, a requested certificate needs the updated control plane.
		if r.Join != nil || g.waitsForSigners(s) {
			return PhaseWorkers
		}
	case resource.Gate:
		if r.Kind == resource.CheckUsable && slices.ContainsFunc(s.After, func(id model.StepID) bool {
			return strings.HasPrefix(string(id), string(model.NewStepID(model.Cluster, component.AddonGate("", nil).ID())))
		}) {
			return PhaseAddons // an add-on provides the pod network
		}
	case resource.Object:
		if r.Addon {
			return PhaseAddons
		}
		if r.Namespace == "" && s.Block == model.BlockCluster {
			return PhaseAccess
		}
	case resource.Command:
		if r.Name == layout.DefragmentCommand {
			return PhaseEtcd
		}
	case resource.Unit:
		if r.Name == layout.BackupTimer { // it takes a snapshot as soon as it starts
			return PhaseEtcd
		}
		if s.Rollout != nil && s.Rollout.Group == model.GroupControlPlaneKubelets && !g.controlPlaneRuns(s.Host) {
			return g.phaseOfGroup(model.GroupAPIServers) // this kubelet starts the API server
		}
	}
	p := g.listed(s)
	switch {
	case s.User != nil && s.User.Before != "":
		return PhasePreparation
	case s.User != nil:
		return PhaseSteps
	case p == PhaseNetwork && s.Rollout == nil && component.FlannelIn(inv, inventory.StoreKubernetes):
		return PhaseObjects
	case p != nil:
		return p
	case s.Block == model.BlockNetwork:
		return PhaseNetwork
	}
	return PhasePreparation
}

// HandsOverVIP reports whether a deletion stops keepalived while the cluster keeps its VIP.
// keepalived must then stop while the other hosts still accept its VRRP advertisements.
func (g *Graph) HandsOverVIP(r resource.Orphan) bool {
	return r.Was == layout.UnitID(layout.KeepalivedUnit) && g.Plan.Inventory.VirtualAddress().IsValid()
}

// listed looks up a step's phase by the step's rolling update group, health check type
// or resource type. It returns nil if no phase matches.
func (g *Graph) listed(s *model.Step) *Phase {
	if s.Rollout != nil && s.Rollout.Group != "" {
		return g.phaseOfGroup(s.Rollout.Group)
	}
	if gate, ok := s.Resource.(resource.Gate); ok {
		return g.phaseWith(func(p *Phase) bool { return slices.Contains(p.Gates, gate.Kind) })
	}
	return g.phaseWith(func(p *Phase) bool { return slices.Contains(p.Kinds, s.Resource.ID().Kind()) })
}

func (g *Graph) phaseOfGroup(group string) *Phase {
	return g.phaseWith(func(p *Phase) bool { return slices.Contains(p.Groups, group) })
}

func (g *Graph) phaseWith(has func(*Phase) bool) *Phase {
	if i := slices.IndexFunc(g.Phases(), has); i >= 0 {
		return g.Phases()[i]
	}
	return nil
}
