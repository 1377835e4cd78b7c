// Package reboot plans `kinstall reboot`, which reboots hosts and applies no other change.
package reboot

import (
	"fmt"
	"slices"
	"time"

	"github.com/kinstall/kinstall/internal/english"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/apply"
	"github.com/kinstall/kinstall/plan/internal/etcd"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/internal/preflight"
	"github.com/kinstall/kinstall/plan/internal/workload"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// Options are the options of a rolling reboot.
type Options struct {
	Hosts           []string // the hosts to reboot; empty for all
	IfRequired      bool     // reboot only the hosts that need it
	UpgradePackages bool
	Timeout         time.Duration // limits the wait for each host to come back; 0 selects the default
	Parallelism     int           // the largest batch of workers; 0 for no limit
	Now             time.Time     // identifies the run, unless it resumes an interrupted run
}

// servesCluster reports whether a host has an etcd member, an API server or a shared load balancer.
func servesCluster(inv *inventory.Inventory, h inventory.Host) bool {
	return h.Has(inventory.RoleMaster) || h.Has(inventory.RoleEtcd) || inv.Balances(h.Name)
}

// Planner plans a rolling reboot.
type Planner struct {
	apply.Ordinary
	Options Options
}

// Covered returns the hosts that the plan must be limited to, or nil for all hosts. Besides the
// selected hosts, these are all hosts that serve the API, because the health checks need them.
func (r Planner) Covered(inv *inventory.Inventory) []string {
	covered := slices.Clone(r.Options.Hosts)
	for _, h := range inv.Hosts {
		if len(r.Options.Hosts) > 0 && servesCluster(inv, h) {
			covered = append(covered, h.Name)
		}
	}
	return covered
}

// Queries adds the queries for the pods of the nodes to drain.
func (r Planner) Queries(p *model.Index, host string) []fact.Query {
	var pods []fact.Query
	if host == model.Cluster && drains(p.Inventory) {
		for _, h := range p.Inventory.Nodes() {
			if r.Options.selects(h.Name) {
				pods = append(pods, fact.Query{Kind: fact.KindNode, Name: h.Name, Pods: true})
			}
		}
	}
	return fact.Merge(r.Ordinary.Queries(p, host), pods)
}

// LaterQueries asks for the placement of all pods if a node may reboot.
func (r Planner) LaterQueries(v model.View) []fact.Query {
	for _, h := range v.Plan.Inventory.Nodes() {
		_, noAPI := v.Observed.Cluster.Node(h.Name)
		found, err := v.Observed.Facts(h.Name).Reboot()
		if err == nil && noAPI == nil && r.Options.selects(h.Name) && r.Options.mayReboot(found) {
			return []fact.Query{{Kind: fact.KindPlacement}}
		}
	}
	return nil
}

// mayReboot reports whether a selected host needs a step.
func (o *Options) mayReboot(found fact.Reboot) bool {
	return !o.IfRequired || o.UpgradePackages || found.Required != "" || found.Record.Open()
}

// Phases returns the batches. The hosts of a batch wait for the same steps.
func (Planner) Phases(d *apply.Delta) []apply.Phase {
	var phases []apply.Phase
	for i, item := range d.Items {
		if i == 0 || !slices.Equal(item.Step.After, d.Items[i-1].Step.After) {
			phases = append(phases, apply.Phase{})
		}
		last := &phases[len(phases)-1]
		last.Hosts = append(last.Hosts, item.Step.Host)
		last.Title = model.FirstNames(last.Hosts)
	}
	return phases
}

// Destructive reports only what the reboots cause, and no pending change of the inventory.
func (Planner) Destructive(d *apply.Delta) []model.DestructiveChange {
	return slices.Concat(d.EvictedEmptyDirs(), d.DisruptiveSettings(), workload.Outages(d.Workloads))
}

func (o *Options) selects(host string) bool {
	return len(o.Hosts) == 0 || slices.Contains(o.Hosts, host)
}

// drains reports whether nodes are drained before they reboot. The pods of the only node
// can't move anywhere.
func drains(inv *inventory.Inventory) bool { return inv.Rollout.Drain && len(inv.Nodes()) > 1 }

// candidate is a host that a rolling reboot changes.
type candidate struct {
	inventory.Host
	fact.Reboot
	rebooted bool // an interrupted run has rebooted the host
	rank     priority
}

// priority orders the hosts of a rolling reboot.
type priority int

// An interrupted run's hosts come first, because they are out of service. Workers come next, so
// that a kernel that does not boot costs no control-plane node. The etcd leader and the host with
// the VIP come last, so that these roles move as rarely as possible.
const (
	rankResumedAlone priority = iota
	rankResumedWorker
	rankWorker
	rankAlone
	rankLeader
)

// run is the delta of a rolling reboot while it is built.
type run struct {
	*apply.Delta
	options Options
}

// Diff returns one item for each host to reboot.
func (r Planner) Diff(v model.View) *apply.Delta {
	d := &run{&apply.Delta{View: model.View{Plan: v.Plan, Observed: v.Observed, Unreachable: v.Unreachable}}, r.Options}
	d.Problems = slices.Concat(d.TooFew(), etcd.NeedsRestore(v))
	hosts, began := d.skipRebooted(d.candidates())
	d.addReboots(d.batches(hosts), began)
	begun := slices.ContainsFunc(hosts, func(h candidate) bool { return h.rank < rankWorker })
	pending := r.Ordinary.Diff(v)
	d.Problems = append(d.Problems, refuseDrift(pending, hosts)...)
	if s := pending.Summary(); s.Changes() > s.Check && !begun && len(hosts) > 0 { // an interrupted run causes changes of its own
		d.Risks = append(d.Risks, model.Problem{Code: "reboot-pending-changes", Host: model.Cluster, Summary: fmt.Sprintf("the inventory has %s, which a reboot does not apply", english.Count(s.Changes()-s.Check, "pending change")),
			Hint: "`kinstall plan` shows the pending changes"})
	}
	if !begun && len(hosts) > 0 && d.apiIsDown() && len(d.Plan.Inventory.Nodes()) > 1 {
		d.Problems = append(d.Problems, model.Problem{Code: "reboot-no-api", Host: model.Cluster, Summary: "the API does not answer, so no node can be drained or checked",
			Hint: "`kinstall status` shows the cause; repair the control plane first"})
	}
	return d.Delta
}

// apiIsDown reports whether the cluster has an API that did not answer at plan time.
func (d *run) apiIsDown() bool {
	masters := d.Plan.Inventory.With(inventory.RoleMaster)
	if len(masters) == 0 {
		return false
	}
	_, err := d.Observed.Cluster.Node(masters[0].Name)
	return err != nil
}

// isInstalled reports whether a host is reachable and has resources that kinstall manages.
func (d *run) isInstalled(host string) bool {
	return d.Unreachable[host] == nil && len(d.Observed.Facts(host).Host.State.Resources) > 0
}

// candidates returns the selected hosts that are reachable and installed. It reports the
// hosts whose reboot could not be checked, because they run other services than the inventory lists.
func (d *run) candidates() []candidate {
	p, inv := d.Plan, d.Plan.Inventory
	var hosts []candidate
	for _, name := range p.Hosts() {
		h, _ := p.Host(name)
		if d.Unreachable[name] != nil {
			continue
		}
		observation := d.Observed.Hosts[name]
		if problems := preflight.CheckOwner(inv, h, observation); len(problems) > 0 {
			d.Problems = append(d.Problems, problems...)
			continue
		}
		if !d.isInstalled(name) {
			if len(d.options.Hosts) > 0 || servesCluster(inv, h) {
				d.Problems = append(d.Problems, model.Problem{Code: "reboot-not-installed", Host: name, Summary: "is not installed yet, so a rolling reboot can't check it", Hint: "run `kinstall apply` first"})
			} else {
				d.Risks = append(d.Risks, model.Problem{Code: "reboot-host-skipped", Host: name, Summary: "is not installed yet, and is not rebooted", Hint: "`kinstall apply` installs it"})
			}
			continue
		}
		if !d.options.selects(name) {
			continue
		}
		if services := d.changedServices(name); len(services) > 0 {
			d.Problems = append(d.Problems, model.Problem{Code: "reboot-services-differ", Host: name, Summary: fmt.Sprintf("runs other services than the inventory specifies: %s", model.FirstNames(services)),
				Hint: "run `kinstall apply` first, or use the inventory of the last apply"})
		}
		found, err := observation.Facts.Reboot()
		if err != nil {
			d.Problems = append(d.Problems, model.Problem{Code: "reboot-record-unreadable", Host: name, Summary: err.Error()})
		}
		rebooted := found.Record.Stage == fact.RebootBegun && found.Record.BootID != observation.Facts.Host.BootID
		c := candidate{Host: h, Reboot: found, rebooted: rebooted, rank: d.rankOf(h, found.Record)}
		if rebooted && (found.Required != "" || d.expired(found.Record)) { // it is out of service, and may need another reboot
			c.rebooted, c.Record.Stage = false, fact.RebootPending
		}
		if d.expired(c.Record) && c.rank > rankResumedWorker {
			c.Record = fact.RebootRecord{}
		}
		hosts = append(hosts, c)
	}
	return hosts
}

// expired reports whether a record's run is too old to be resumed.
func (d *run) expired(r fact.RebootRecord) bool {
	return d.options.Now.Sub(r.Run) > fact.MaintenanceExpires
}

// changedServices returns the services that an apply would add to a host or remove from it.
func (d *run) changedServices(host string) []string {
	var names []string
	state := d.Observed.Facts(host).Host.State
	for _, s := range d.Plan.ByHost[host] {
		if id := s.Resource.ID(); s.Rollout != nil && isService(id) && state.Resources[string(id)] == nil {
			names = append(names, id.Name())
		}
	}
	for _, orphan := range model.Orphans(host, state, func(id resource.ID) bool { return isService(id) && !d.Plan.Has(host, id) }) {
		names = append(names, orphan.Step.Resource.ID().Name())
	}
	return names
}

func isService(id resource.ID) bool {
	return id.Kind() == resource.KindUnit || id.Kind() == resource.KindStaticPod
}

func (d *run) rankOf(h inventory.Host, record fact.RebootRecord) priority {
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
// with IfRequired all others, unless they need a reboot. It also returns the start time of the run,
// which is that of the interrupted run if there is one.
func (d *run) skipRebooted(hosts []candidate) ([]candidate, time.Time) {
	o := d.options
	var open time.Time
	for _, h := range hosts {
		if h.Record.Open() && !d.expired(h.Record) && h.Record.Run.After(open) {
			open = h.Record.Run
		}
	}
	var done []string
	hosts = slices.DeleteFunc(hosts, func(h candidate) bool {
		if !open.IsZero() && h.Record.Stage == fact.RebootDone && !h.Record.Run.Before(open) && h.Required == "" {
			done = append(done, h.Name)
			return true
		}
		if o.IfRequired && h.Unknown != "" {
			d.Risks = append(d.Risks, model.Problem{Code: "reboot-need-unknown", Host: h.Name, Summary: "may need a reboot: " + h.Unknown, Hint: "check the host, or omit -if-required"})
		}
		return !o.mayReboot(h.Reboot)
	})
	if len(done) > 0 {
		d.Risks = append(d.Risks, model.Problem{Code: "reboot-resumed", Host: model.Cluster, Summary: fmt.Sprintf("this run resumes the rolling reboot of %s, and skips the hosts that it finished: %s", open.Format("2006-01-02 15:04 UTC"), model.FirstNames(done)),
			Hint: "to reboot these hosts again, run the command again after this run"})
	}
	if open.IsZero() {
		return hosts, o.Now.UTC().Truncate(time.Second)
	}
	return hosts, open
}

// batches orders the hosts, and groups those that reboot at the same time. The first worker
// reboots alone, as in any rolling update.
func (d *run) batches(hosts []candidate) [][]candidate {
	byName, ranked := map[string]candidate{}, map[priority][]string{}
	for _, h := range hosts {
		byName[h.Name], ranked[h.rank] = h, append(ranked[h.rank], h.Name)
	}
	alone := func(rank priority) [][]string { return slices.Collect(slices.Chunk(ranked[rank], 1)) }
	var batches [][]candidate
	for _, names := range slices.Concat(alone(rankResumedAlone), [][]string{ranked[rankResumedWorker]},
		workload.Batches(d.View, ranked[rankWorker], d.options.Parallelism), alone(rankAlone), alone(rankLeader)) {
		var batch []candidate
		for _, name := range names {
			batch = append(batch, byName[name])
		}
		if len(batch) > 0 {
			batches = append(batches, batch)
		}
	}
	return batches
}
