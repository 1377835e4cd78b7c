package plan

import (
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/resource"
)

// Turn is the update of one member of a rolling update group. A member is one service on one host,
// such as etcd on a control-plane node. The update starts when the group allows this member to
// change. The member's new files are written only then, and not earlier.
type Turn struct {
	Step  StepID // the unit, static pod or certificate
	Group string
	// Parts are the steps that write the files that the service reads, in execution order. The list
	// may include a step without a change. An earlier apply already wrote that step's file, but
	// ended before the service passed its health check.
	Parts []StepID
	// Kept lists the files whose previous content is saved on the host. They are rolled back if the
	// service fails its health check.
	Kept []KeptFile
	// Owned lists the directories that get a new owner in this update. Each entry has the previous
	// owner, for a rollback.
	Owned []resource.Directory
	// Down is true if the service is not running now. Unchanged is true if the update only runs the
	// health checks, and writes or restarts nothing.
	Down, Unchanged bool
	// Inconclusive is true if this member's health checks can pass even if the change breaks nodes.
	// Such a member can't be the canary of its group. See rollout.Member.
	Inconclusive bool
}

// KeptFile is a file that a rolling update replaces.
type KeptFile struct {
	Step   StepID // the step that writes the file
	Path   string
	Found  string // observed SHA-256; "" if the file did not exist
	Served string // SHA-256 of the last content that passed a health check; "" if unknown
	Secret bool   // the saved copy is deleted as soon as no rollback needs it
}

// The method turns returns a Turn for each changed service that needs a rolling update. These are
// the services that are running or have run before. A new instance starts without waiting, because
// the existing instances may need it.
//
// A running service needs no rolling update if it has never passed a health check. For example,
// after an unfinished first installation, container runtimes and load balancers may run without any
// API server. Their health checks need the API, so they would wait for steps that come later.
//
// A service with an expired certificate counts as not running. Certificates can expire while a
// cluster is powered off for a year. All such instances change at once, because each would
// otherwise wait for the other instances to be healthy.
func (d *Delta) turns() []Turn {
	ended := d.expiredCertificates()
	// The map "living" holds each group that has a running instance which has passed a health
	// check.
	living, changes := map[string]bool{}, false
	for i := range d.Items {
		item := &d.Items[i]
		r := item.Step.Rollout
		if r == nil {
			continue
		}
		changes = changes || item.Change.Changes()
		if living[r.Group] {
			continue
		}
		if facts := d.Observed.Facts(item.Step.Host); model.IsRunning(item.Step.Resource, facts) && !ended.servedBy(item.Step) && model.WasHealthy(item.Step.Resource, facts) {
			living[r.Group] = true
		}
	}
	if !changes {
		return nil
	}
	items := d.byStep()
	dropInsOf := model.DropIns(d.Items)
	claimed := d.inputsWithoutTurn()
	var turns []Turn
	for i := range d.Items {
		if d.Items[i].Step.Rollout == nil || !d.Items[i].Change.Changes() || d.restartsTogether(d.Items[i]) {
			continue
		}
		step, change := *d.Items[i].Step, d.Items[i].Change
		facts := d.Observed.Facts(step.Host)
		up := model.IsRunning(step.Resource, facts) && !ended.servedBy(&step)
		if !model.NeedsRollingUpdate(step, facts, up, living[step.Rollout.Group]) {
			continue
		}
		d.Items[i].Step.Rollout = d.withoutNewPeers(step, d.withOldPorts(d.withoutUnreadyNode(step)))
		turn := Turn{Step: step.ID(), Group: step.Rollout.Group, Down: !up, Unchanged: change.Action == resource.Verify}
		inputs := slices.Concat(model.InputSteps(step.Host, resource.InputsOf(step.Resource)), dropInsOf[step.ID()])
		var claim func(StepID)
		claim = func(id StepID) {
			if part := items[id]; part != nil && !claimed[id] && model.IsPart(*part, facts) {
				claimed[id] = true
				for _, before := range part.Step.After { // for example, HAProxy's configuration test needs the CA file
					if slices.Contains(inputs, before) {
						claim(before)
					}
				}
				turn.Parts = append(turn.Parts, id)
				turn.keep(*part, facts)
			}
		}
		for _, id := range inputs {
			// The proxy is set in two drop-ins. The second drop-in is not an input of the unit,
			// because it causes no restart. It must still be rolled back together with the first.
			if dir, proxy := strings.CutSuffix(string(id), "/"+layout.ProxyInput); proxy && items[id] != nil && model.IsPart(*items[id], facts) {
				claim(StepID(dir + "/" + ProxyDropIn))
			}
			claim(id)
		}
		turn.keep(d.Items[i], facts)
		if turn.Unchanged { // a file needs no saved copy if its current content has already passed a health check
			turn.Kept = slices.DeleteFunc(turn.Kept, func(f KeptFile) bool { return f.Found == f.Served })
		}
		turns = append(turns, turn)
	}
	return turns
}

// inputsWithoutTurn returns the steps that must not become part of any Turn. These steps write the
// files of services that restart without a rolling update: etcd during a restore, and the control
// plane while the API is down.
//
// Such a service may share a file, such as a CA certificate, with a second service that waits for
// it. If the file were written in the second service's Turn, each service would wait for the other.
func (d *Delta) inputsWithoutTurn() map[StepID]bool {
	inputs := map[StepID]bool{}
	add := func(s *Step) {
		for _, id := range model.InputSteps(s.Host, resource.InputsOf(s.Resource)) {
			inputs[id] = true
		}
	}
	for _, item := range d.Items {
		if item.Step.Rollout != nil && d.restartsTogether(item) {
			add(item.Step)
		}
		// A takeover updates the services in another order, so no service may claim a shared CA
		// file. It also needs etcd's tools for the first snapshot.
		if !d.takingOver {
			continue
		}
		if id := item.Step.Resource.ID(); id.Kind() == resource.KindAuthorityFile || id == (resource.Artifact{Name: layout.ReleaseEtcd}).ID() {
			inputs[item.Step.ID()] = true
		}
	}
	for _, member := range d.restores {
		for _, s := range d.Plan.index().ByHost[member.Name] {
			if s.Resource.ID() == EtcdUnit {
				add(s)
			}
		}
	}
	return inputs
}

// expiredCertificates is a set of step IDs. It holds the steps of expired certificates, and the
// steps of units that renew their own certificate but let it expire.
type expiredCertificates map[StepID]bool

func (d *Delta) expiredCertificates() expiredCertificates {
	ended := expiredCertificates{}
	for i := range d.Items {
		if !d.Items[i].Change.Changes() {
			continue
		}
		step := d.Items[i].Step
		switch r := step.Resource.(type) {
		case resource.Certificate:
			ended[step.ID()] = r.Ended(d.Observed.Facts(step.Host))
		case resource.RotatedCertificate:
			ended[NewStepID(step.Host, layout.UnitID(r.Unit))] = r.Ended(d.Observed.Facts(step.Host))
		}
	}
	return ended
}

// servedBy reports whether the service that a step manages uses an expired certificate.
func (ended expiredCertificates) servedBy(member *Step) bool {
	if pod, ok := member.Resource.(resource.StaticPod); ok && pod.Name == layout.APIServerPod && ended[NewStepID(member.Host, resource.Certificate{Path: APIServerCertificate}.ID())] {
		return true // this certificate is not among the pod's inputs, because the API server reloads it without a restart
	}
	return ended[member.ID()] || slices.ContainsFunc(resource.InputsOf(member.Resource), func(input resource.Input) bool { return ended[NewStepID(member.Host, input.ID())] })
}

func (d *Delta) byStep() map[StepID]*Item { return model.ItemsByID(d.Items) }

// reloadBalancers plans a reload of each load balancer that still excludes an API server. An apply
// removes an API server from the load balancers during that server's update, and may be interrupted
// before it adds the server again. Correcting the configuration file is not enough, because a
// running load balancer reads the file only on a reload.
func (d *Delta) reloadBalancers() {
	for i := range d.Items {
		step := d.Items[i].Step
		if step.Rollout == nil {
			continue
		}
		for _, drain := range step.Rollout.Drains {
			if !drain.InEffect(d.Observed) {
				continue
			}
			unit := d.byStep()[NewStepID(drain.Host, layout.UnitID(drain.Unit))]
			if unit != nil && unit.Change.Action == resource.NoOp {
				change := unit.Change
				change.Action = resource.Reload
				change.Reasons = append(change.Reasons, resource.Reason{Cause: resource.Drift, Text: "reload: an interrupted apply left it configured without " + step.Host})
			}
		}
	}
}

// withoutUnreadyNode returns the rollout of a step. If the step's node is not Ready before the
// change, it removes the check that the node is Ready afterwards.
//
// Such a node may need later steps to become Ready. For example, the kubelet starts only after the
// container runtime. The check would then fail, and an interrupted installation could never finish.
// The kubelet's own step always keeps the check, and a final health check covers all nodes.
func (d *Delta) withoutUnreadyNode(step Step) *Rollout {
	if d.staysReady(step.Host) || step.Resource.ID() == layout.UnitID(KubeletUnit) {
		return step.Rollout
	}
	rest := *step.Rollout
	rest.After = slices.DeleteFunc(slices.Clone(rest.After), func(c resource.Check) bool { return c.Kind == resource.CheckNode && c.Host == step.Host })
	return &rest
}

// withoutNewPeers removes the checks of API servers that are not installed yet from the update of a
// serving certificate. These servers may wait for that update, for example if it adds a VIP.
func (d *Delta) withoutNewPeers(step Step, r *Rollout) *Rollout {
	if _, certificate := step.Resource.(resource.Certificate); !certificate {
		return r
	}
	rest := *r
	rest.Before = slices.DeleteFunc(slices.Clone(r.Before), func(g resource.Gate) bool {
		facts, known := d.Observed.Learnt(g.Host)
		return known && !model.WasHealthy(step.Resource, facts)
	})
	return &rest
}

// The method keep records the files and directory owners that a step replaces, so that they can be
// rolled back.
func (t *Turn) keep(item Item, facts fact.Set) {
	id := item.Step.ID()
	record, _ := facts.Host.State.Record(string(item.Step.Resource.ID()))
	add := func(file string, secret bool) {
		kept := KeptFile{Step: id, Path: file, Served: record.Files[file], Secret: secret}
		if found, err := facts.File(file); err == nil && found.Exists {
			kept.Found = found.SHA256
		}
		t.Kept = append(t.Kept, kept)
	}
	switch r := item.Step.Resource.(type) {
	case resource.Directory:
		if found, ok := r.AsFound(facts); ok {
			t.Owned = append(t.Owned, found)
		}
	case resource.File:
		own := r.On(facts)
		add(own.Path, own.Sensitive)
	case resource.StaticPod:
		add(r.Path, false)
	case resource.Certificate:
		add(r.Path, false)
		add(r.KeyPath, true)
	case resource.AuthorityFile:
		add(r.Path, r.Secret())
	case resource.Artifact:
		for _, m := range r.Members {
			add(m.To, false)
		}
	case resource.Orphan:
		if r.Was.Kind() == resource.KindFile {
			for _, file := range r.Paths() {
				add(file, false)
			}
		}
	}
}

// Node is a node of the execution graph, not a Kubernetes node. It is either a single item, or a
// Turn. A Turn consists of a service's step and the steps that write the service's files.
type Node struct {
	// Items are in execution order. If Turn is set, Items holds the steps of Turn.Parts and then
	// the member's own step. Otherwise there is a single item.
	Items []Item
	Turn  *Turn // nil if the node is not part of a rolling update
	// After are the indices of the nodes that must finish first.
	After []int
	// Blocked means that the node depends on a step that is not in the delta, such as a step of an
	// unreachable host.
	Blocked bool
}

// Graph returns the delta's execution graph. Each node is listed after its dependencies, unless two
// nodes depend on each other. Changes on the local machine run before all others.
func (d *Delta) Graph() []Node {
	nodes := make([]Node, 0, len(d.Items))
	at := map[StepID]int{}         // index of each step's node
	owner := map[StepID]*Turn{}    // maps each step in Turn.Parts to its Turn
	byMember := map[StepID]*Turn{} // maps each member's step to its Turn
	var items map[StepID]*Item     // built only if some Turn has parts
	for i := range d.Turns {
		turn := &d.Turns[i]
		byMember[turn.Step] = turn
		for _, part := range turn.Parts {
			owner[part] = turn
		}
	}
	if len(owner) > 0 {
		items = d.byStep()
	}
	for _, item := range d.Items {
		id := item.Step.ID()
		if owner[id] != nil {
			continue // this step is added below, to the node of its Turn
		}
		node := Node{Turn: byMember[id]}
		if node.Turn != nil {
			for _, part := range node.Turn.Parts {
				node.Items = append(node.Items, *items[part])
				at[part] = len(nodes)
			}
		}
		node.Items = append(node.Items, item)
		at[id] = len(nodes)
		nodes = append(nodes, node)
	}
	for i := range nodes {
		node := &nodes[i]
		for _, item := range node.Items {
			for _, before := range item.Step.After {
				switch j, ok := at[before]; {
				case !ok:
					node.Blocked = true
				case j != i && !slices.Contains(node.After, j):
					node.After = append(node.After, j)
				}
			}
		}
	}
	d.breakCycles(nodes)
	operatorFirst(nodes)
	return nodes
}

// operatorFirst makes all host and cluster steps wait for the steps on the local machine. The lock
// file and the CAs must be saved first, because a later apply could not reproduce the changes on
// the hosts without them. The only exception is the deletion of an old CA, which runs last (see the
// ordering rule forget-ca).
func operatorFirst(nodes []Node) {
	var operator []int
	for i, node := range nodes {
		if item := node.Items[0]; item.Step.Host == Operator && item.Change.Changes() && !model.RemovesOldCA(item.Step.Resource) {
			operator = append(operator, i)
		}
	}
	for i := range nodes {
		if nodes[i].Items[0].Step.Host != Operator && len(nodes[i].After) == 0 {
			nodes[i].After = operator
		}
	}
}

// breakCycles removes the edges that would make a Turn wait for itself.
//
// For example, a unit waits for a package, and the package waits for the unit's configuration file.
// If the file is written in the unit's Turn, the Turn and the package wait for each other. The edge
// from the package to the Turn can be removed, because the package is already installed when a
// rolling update runs.
func (d *Delta) breakCycles(nodes []Node) {
	for i := range nodes {
		if nodes[i].Turn == nil || len(nodes[i].Turn.Parts) == 0 {
			continue
		}
		host := nodes[i].Items[0].Step.Host
		seen := map[int]bool{i: true}
		var visit func(j int)
		visit = func(j int) {
			for _, before := range nodes[j].After {
				if !seen[before] && nodes[before].Items[0].Step.Host == host {
					seen[before] = true
					visit(before)
				}
			}
		}
		visit(i)
		for j := range seen {
			if j != i {
				nodes[j].After = slices.DeleteFunc(nodes[j].After, func(before int) bool { return before == i })
			}
		}
	}
}
