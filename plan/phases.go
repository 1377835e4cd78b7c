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
	// that has its check, other steps to the one that has their kind. Delta.phaseOf knows
	// the exceptions.
	groups []string
	gates  []resource.CheckKind
	kinds  []resource.Kind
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
		groups: append([]string{groupAPIServers}, phaseBalancers.groups...),
		gates:  append([]resource.CheckKind{resource.CheckAPIServer}, phaseBalancers.gates...),
		kinds:  phaseMasters.kinds,
	}
	phaseControllers = &phase{
		title: "controllers", name: "masters", what: "controller managers and schedulers", seen: "each says that it is well",
		groups: []string{groupControllers},
	}
	phaseMasterKubelets = &phase{
		title: "kubelets of masters", name: "masters", what: "kubelets of masters", seen: "their nodes are Ready",
		groups: []string{groupMasterKubelets},
	}
	phaseAccess = &phase{
		title: "access rules", name: "masters", what: "what API servers and kubelets may do",
	}
	phaseWorkers = &phase{
		title: "workers and kube-proxies", name: "workers", what: "kubelets of workers, kube-proxies; labels and taints of all nodes", seen: "all nodes are Ready",
		groups: []string{groupWorkerKubelets, groupProxies},
		gates:  []resource.CheckKind{resource.CheckNode},
		kinds:  []resource.Kind{resource.KindNode, resource.KindJoined, resource.KindServingCertificate},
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
func (d *Delta) phases() []*phase {
	if d.Upgrade != nil {
		return upgradePhases
	}
	return changePhases
}

// phaseOf is the phase of a step: first the exceptions, then what the phases say.
func (d *Delta) phaseOf(s *Step) *phase {
	inv := d.Plan.Inventory
	switch r := s.Resource.(type) {
	case resource.Orphan:
		switch kind := r.Was.Kind(); {
		case r.Was == unitID(KeepalivedUnit) && inv.VirtualAddress().IsValid(): // while the others listen to it
			return d.phaseOfGroup(groupVirtualAddress)
		case isLeaving(d.Leaving, s.Host), d.Plan.Dismantles(), kind == resource.KindNode, kind == resource.KindHost:
			return phaseDepartures
		case d.Plan.look().has(s.Host, unitOfDropIn(r.Was)): // systemd reads it as long as it is there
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
		if removesLate(d.members, r) { // it serves until whoever asks etcd knows the new list
			return phaseCleanup
		}
	case resource.EncryptionStage:
		if d.Plan.restores != nil && r.Stage == string(keyring.StageRead) { // before etcd stops
			return phasePreparation
		}
	case resource.PodMTU:
		if r.Grows(d.Observed.Facts(s.Host)) { // when nothing takes a previous network's way any more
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
		if r.Name == backupTimer || r.Name == etcdUnit && d.Plan.restores != nil {
			return phaseEtcd
		}
		if s.Rollout != nil && s.Rollout.Group == groupMasterKubelets && !livingMaster(d.Observed, s.Host) {
			return d.phaseOfGroup(groupAPIServers) // which it has to start
		}
	}
	p := d.listed(s)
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
func (d *Delta) listed(s *Step) *phase {
	if s.Rollout != nil {
		return d.phaseOfGroup(s.Rollout.Group)
	}
	if gate, ok := s.Resource.(resource.Gate); ok {
		return d.phaseWith(func(p *phase) bool { return slices.Contains(p.gates, gate.Kind) })
	}
	return d.phaseWith(func(p *phase) bool { return slices.Contains(p.kinds, s.Resource.ID().Kind()) })
}

func (d *Delta) phaseOfGroup(group string) *phase {
	return d.phaseWith(func(p *phase) bool { return slices.Contains(p.groups, group) })
}

func (d *Delta) phaseWith(has func(*phase) bool) *phase {
	if i := slices.IndexFunc(d.phases(), has); i >= 0 {
		return d.phases()[i]
	}
	return nil
}

// Phase is a part of an apply.
type Phase struct {
	Title string   `json:"title"`
	Hosts []string `json:"hosts"` // that it changes, in the order of the plan
	// Seen is what must be seen of it before what needs it begins.
	Seen string `json:"seen,omitempty"`
}

// Phases are what an apply of the delta goes through, each with the hosts that it
// changes. What comes in a member's turn belongs to the member's phase.
func (d *Delta) Phases() []Phase {
	parts := map[StepID]bool{}
	for _, turn := range d.Turns {
		for _, part := range turn.Parts {
			parts[part] = true
		}
	}
	hosts, drains := map[*phase]map[string]bool{}, map[*phase]bool{}
	for i := range d.Items {
		item := &d.Items[i]
		if !item.Change.Changes() || parts[item.Step.ID()] {
			continue
		}
		p := d.phaseOf(item.Step)
		drains[p] = drains[p] || item.Step.Rollout != nil && item.Step.Rollout.Evacuate != ""
		if hosts[p] == nil {
			hosts[p] = map[string]bool{}
		}
		hosts[p][item.Step.Host] = true
	}
	all := d.Hosts()
	var phases []Phase
	for _, p := range d.phases() {
		if hosts[p] != nil {
			changed := slices.DeleteFunc(slices.Clone(all), func(host string) bool { return !hosts[p][host] })
			title := p.title
			if drains[p] {
				title += ", nodes drained"
			}
			phases = append(phases, Phase{Title: title, Hosts: changed, Seen: p.seen})
		}
	}
	return phases
}
