package plan

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/kinstall/kinstall/internal/english"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/internal/preflight"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// RebootOptions are the options of a rolling reboot.
type RebootOptions struct {
	Hosts           []string // the hosts to reboot; empty for all
	IfRequired      bool     // reboot only the hosts that need it
	UpgradePackages bool
	Timeout         time.Duration // limits the wait for each host to come back; 0 selects the default
	Parallelism     int           // the largest batch of workers; 0 for no limit
	Now             time.Time     // identifies the run, unless it resumes an interrupted run
}

// Reboot returns a plan that reboots hosts and applies no other change. Besides the selected hosts,
// the plan covers all hosts that serve the API, because the health checks need them.
func (p *Plan) Reboot(o RebootOptions) *Plan {
	covered := slices.Clone(o.Hosts)
	for _, h := range p.Inventory.Hosts {
		if len(o.Hosts) > 0 && servesCluster(p.Inventory, h) {
			covered = append(covered, h.Name)
		}
	}
	other := p.Limit(covered).CheckReboots()
	other.reboot = &o
	other.fingerprints = nil // a reboot does not apply the inventory, so the history of applies omits it
	return other
}

// CheckReboots returns a plan that also sends fact.RebootQuery to each host.
func (p *Plan) CheckReboots() *Plan {
	other := p.clone()
	other.checksReboots = true
	return other
}

// Reboots reports whether the plan is a rolling reboot.
func (p *Plan) Reboots() bool { return p.reboot != nil }

// servesCluster reports whether a host has an etcd member, an API server or a shared load balancer.
func servesCluster(inv *inventory.Inventory, h inventory.Host) bool {
	return h.Has(inventory.RoleMaster) || h.Has(inventory.RoleEtcd) || inv.Balances(h.Name)
}

// rebootQueries returns the additional queries of a rolling reboot for a host or for Cluster.
func (p *Plan) rebootQueries(host string) []fact.Query {
	if _, isHost := p.index().Host(host); isHost && p.checksReboots {
		return []fact.Query{fact.RebootQuery()}
	}
	if host != Cluster || p.reboot == nil || !drainsForReboot(p.Inventory) {
		return nil
	}
	var queries []fact.Query
	for _, h := range p.Inventory.Nodes() {
		if p.reboot.selects(h.Name) {
			queries = append(queries, fact.Query{Kind: fact.KindNode, Name: h.Name, Pods: true})
		}
	}
	return queries
}

func (o *RebootOptions) selects(host string) bool {
	return len(o.Hosts) == 0 || slices.Contains(o.Hosts, host)
}

// drainsForReboot reports whether nodes are drained before they reboot. The pods of the only node
// can't move anywhere.
func drainsForReboot(inv *inventory.Inventory) bool { return inv.Rollout.Drain && len(inv.Nodes()) > 1 }

// rebootHost is a host that a rolling reboot changes.
type rebootHost struct {
	inventory.Host
	fact.Reboot
	rebooted bool // an interrupted run has rebooted the host
	rank     rebootRank
}

// rebootRank orders the hosts of a rolling reboot.
type rebootRank int

// An interrupted run's hosts come first, because they are out of service. Workers come next, so
// that a kernel that does not boot costs no control-plane node. The etcd leader and the host with
// the VIP come last, so that these roles move as rarely as possible.
const (
	rankResumedAlone rebootRank = iota
	rankResumedWorker
	rankWorker
	rankAlone
	rankLeader
)

// reboots returns the delta of a rolling reboot. The receiver is the delta that an apply would
// execute.
func (d *Delta) reboots() *Delta {
	r := &Delta{Plan: d.Plan, Observed: d.Observed, Unreachable: d.Unreachable}
	if d.takingOver {
		r.Problems = []Problem{{Host: Cluster, Summary: "a rolling reboot is not possible before the takeover from kubeadm is complete", Hint: "run `kinstall apply` first"}}
		return r
	}
	r.Problems = r.TooFew()
	hosts, run := r.skipRebooted(r.rebootCandidates())
	r.addReboots(r.rebootBatches(hosts), run)
	begun := slices.ContainsFunc(hosts, func(h rebootHost) bool { return h.rank < rankWorker })
	if s := d.Summary(); s.Changes() > s.Check && !begun && len(hosts) > 0 { // an interrupted run causes changes of its own
		r.Risks = append(r.Risks, Problem{Host: Cluster, Summary: fmt.Sprintf("the inventory has %s, which a reboot does not apply", english.Count(s.Changes()-s.Check, "pending change")),
			Hint: "`kinstall plan` shows the pending changes"})
	}
	if !begun && len(hosts) > 0 && r.apiIsDown() && len(d.Plan.Inventory.Nodes()) > 1 {
		r.Problems = append(r.Problems, Problem{Host: Cluster, Summary: "the API does not answer, so no node can be drained or checked",
			Hint: "`kinstall status` shows the cause; repair the control plane first"})
	}
	r.refuseWrongMachines()
	return r
}

// apiIsDown reports whether the cluster has an API that did not answer at plan time.
func (d *Delta) apiIsDown() bool {
	masters := d.Plan.Inventory.With(inventory.RoleMaster)
	if len(masters) == 0 {
		return false
	}
	_, err := d.Observed.Cluster.Node(masters[0].Name)
	return err != nil
}

// isInstalled reports whether a host is reachable and has resources that kinstall manages.
func (d *Delta) isInstalled(host string) bool {
	return d.Unreachable[host] == nil && len(d.Observed.Facts(host).Host.State.Resources) > 0
}

// rebootCandidates returns the selected hosts that are reachable and installed. It reports the
// hosts whose reboot could not be checked, because they run other services than the inventory lists.
func (d *Delta) rebootCandidates() []rebootHost {
	p, inv := d.Plan, d.Plan.Inventory
	var hosts []rebootHost
	for _, name := range p.Hosts() {
		h, _ := p.index().Host(name)
		if d.Unreachable[name] != nil {
			continue
		}
		observation := d.Observed.Hosts[name]
		if problems := preflight.CheckOwner(inv, h, observation); len(problems) > 0 {
			d.Problems = append(d.Problems, problems...)
			continue
		}
		if !d.isInstalled(name) {
			if len(p.reboot.Hosts) > 0 || servesCluster(inv, h) {
				d.Problems = append(d.Problems, Problem{Host: name, Summary: "is not installed yet, so a rolling reboot can't check it", Hint: "run `kinstall apply` first"})
			} else {
				d.Risks = append(d.Risks, Problem{Host: name, Summary: "is not installed yet, and is not rebooted", Hint: "`kinstall apply` installs it"})
			}
			continue
		}
		if !p.reboot.selects(name) {
			continue
		}
		if services := d.changedServices(name); len(services) > 0 {
			d.Problems = append(d.Problems, Problem{Host: name, Summary: fmt.Sprintf("runs other services than the inventory specifies: %s", firstNames(services)),
				Hint: "run `kinstall apply` first, or use the inventory of the last apply"})
		}
		found, err := observation.Facts.Reboot()
		if err != nil {
			d.Problems = append(d.Problems, Problem{Host: name, Summary: err.Error()})
		}
		rebooted := found.Record.Stage == fact.RebootBegun && found.Record.BootID != observation.Facts.Host.BootID
		hosts = append(hosts, rebootHost{Host: h, Reboot: found, rebooted: rebooted, rank: d.rebootRankOf(h, found.Record)})
	}
	return hosts
}

// changedServices returns the services that an apply would add to a host or remove from it.
func (d *Delta) changedServices(host string) []string {
	var names []string
	state := d.Observed.Facts(host).Host.State
	for _, s := range d.Plan.index().ByHost[host] {
		if id := s.Resource.ID(); s.Rollout != nil && isService(id) && state.Resources[string(id)] == nil {
			names = append(names, id.Name())
		}
	}
	for _, orphan := range model.Orphans(host, state, func(id resource.ID) bool { return isService(id) && !d.Plan.index().Has(host, id) }) {
		names = append(names, orphan.Step.Resource.ID().Name())
	}
	return names
}

func isService(id resource.ID) bool {
	return id.Kind() == resource.KindUnit || id.Kind() == resource.KindStaticPod
}

func (d *Delta) rebootRankOf(h inventory.Host, record fact.RebootRecord) rebootRank {
	inv := d.Plan.Inventory
	node, _ := d.Observed.Cluster.Node(h.Name)
	resumed := record.Stage == fact.RebootBegun || record.Open() && node.Cordon == resource.CordonForTurn
	alone := servesCluster(inv, h) || isBastion(inv, h)
	members, _ := d.Observed.Cluster.EtcdMembers()
	leads := slices.ContainsFunc(members.Members, func(m fact.EtcdMember) bool { return m.ID == members.Leader && m.Name == h.Name })
	switch {
	case resumed && alone:
		return rankResumedAlone
	case resumed:
		return rankResumedWorker
	case !alone:
		return rankWorker
	case leads, slices.Contains(d.Observed.Facts(h.Name).Host.Addresses, inv.VirtualAddress().String()):
		return rankLeader
	}
	return rankAlone
}

// isBastion reports whether kinstall connects to other hosts through h.
func isBastion(inv *inventory.Inventory, h inventory.Host) bool {
	names := []string{h.Name, h.Address.String(), h.SSH.Address}
	for i := range inv.Hosts {
		if b := inv.Hosts[i].SSH.Bastion; b != nil && slices.Contains(names, b.Address) {
			return true
		}
	}
	return false
}

// skipRebooted removes the hosts that need nothing: those that an interrupted run has finished, and
// with IfRequired those that need no reboot. It also returns the start time of the run, which is
// that of the interrupted run if there is one.
func (d *Delta) skipRebooted(hosts []rebootHost) ([]rebootHost, time.Time) {
	o := d.Plan.reboot
	var open time.Time
	for _, h := range hosts {
		if h.Record.Open() && h.Record.Run.After(open) {
			open = h.Record.Run
		}
	}
	var done []string
	hosts = slices.DeleteFunc(hosts, func(h rebootHost) bool {
		if !open.IsZero() && h.Record.Stage == fact.RebootDone && !h.Record.Run.Before(open) {
			done = append(done, h.Name)
			return true
		}
		if o.IfRequired && h.Unknown != "" {
			d.Risks = append(d.Risks, Problem{Host: h.Name, Summary: "may need a reboot: " + h.Unknown, Hint: "check the host, or omit -if-required"})
		}
		return o.IfRequired && !o.UpgradePackages && h.Required == "" && !h.Record.Open()
	})
	if len(done) > 0 {
		d.Risks = append(d.Risks, Problem{Host: Cluster, Summary: fmt.Sprintf("this run resumes the rolling reboot of %s, and skips the hosts that it finished: %s", open.Format("2006-01-02 15:04 UTC"), firstNames(done)),
			Hint: "to reboot these hosts again, run the command again after this run"})
	}
	if open.IsZero() {
		return hosts, o.Now.UTC().Truncate(time.Second)
	}
	return hosts, open
}

// rebootBatches orders the hosts, and groups those that reboot at the same time. The first worker
// reboots alone, as in any rolling update.
func (d *Delta) rebootBatches(hosts []rebootHost) [][]rebootHost {
	inv := d.Plan.Inventory
	size := max(1, inv.Rollout.Workers.Of(len(inv.Hosts)-len(inv.With(inventory.RoleMaster))))
	size = min(size, cmp.Or(d.Plan.reboot.Parallelism, size))
	slices.SortStableFunc(hosts, func(a, b rebootHost) int { return cmp.Compare(a.rank, b.rank) })
	var batches [][]rebootHost
	workers := 0
	for i, h := range hosts {
		if h.rank == rankWorker {
			workers++
		}
		last := len(batches) - 1
		if i > 0 && hosts[i-1].rank == h.rank && (h.rank == rankResumedWorker || h.rank == rankWorker && workers > 2 && len(batches[last]) < size) {
			batches[last] = append(batches[last], h)
		} else {
			batches = append(batches, []rebootHost{h})
		}
	}
	return batches
}
