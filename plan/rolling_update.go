package plan

import (
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/resource"
)

// Turn is the update of one member in a rolling update of a running cluster. It starts when the
// group's rollout allows it. The member's new files are put in place during this update, and not
// earlier.
type Turn struct {
	Step  StepID // the unit, static pod or certificate
	Group string
	// Parts are the steps that write the member's inputs, in execution order. A part without a
	// change was written by an earlier apply that ended before the member passed its health check.
	Parts []StepID
	// Kept are the files whose previous content is saved on the host, for a rollback if the member
	// fails its health check.
	Kept []KeptFile
	// Owned are the directories whose owner this update changes, with their previous owners.
	Owned []resource.Directory
	// Down means that the member is not running now. Unchanged means that nothing is written or
	// restarted.
	Down, Unchanged bool
	// Inconclusive means that the checks can pass although the change breaks nodes (see
	// rollout.Member).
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

// turns returns the members that need a rolling update: those that are running or have run before.
// New members start without waiting, because the other members may need them.
//
// A member that runs but has never passed a health check needs no rolling update. After an
// unfinished first installation, runtimes and load balancers may run without any API server. Their
// checks of nodes or the endpoint would wait for later steps.
//
// A member with an expired certificate, as after a year without power, does not count as running.
// All such members change at once, because none of them could pass a peer check.
func (d *Delta) turns() []Turn {
	ended := d.expiredCertificates()
	living, changes := map[string]bool{}, false // living is keyed by group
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
		d.Items[i].Step.Rollout = d.withOldPorts(d.withoutUnreadyNode(step))
		turn := Turn{Step: step.ID(), Group: step.Rollout.Group, Down: !up, Unchanged: change.Action == resource.Verify}
		claim := func(id StepID) {
			if part := items[id]; part != nil && !claimed[id] && model.IsPart(*part, facts) {
				claimed[id] = true
				turn.Parts = append(turn.Parts, id)
				turn.keep(*part, facts)
			}
		}
		for _, id := range slices.Concat(model.InputSteps(step.Host, resource.InputsOf(step.Resource)), dropInsOf[step.ID()]) {
			// The proxy is set in two drop-ins. The second drop-in is not an input of the unit,
			// because it causes no restart. It must still be rolled back together with the first.
			if dir, proxy := strings.CutSuffix(string(id), "/"+layout.ProxyInput); proxy && items[id] != nil && model.IsPart(*items[id], facts) {
				claim(StepID(dir + "/" + ProxyDropIn))
			}
			claim(id)
		}
		turn.keep(d.Items[i], facts)
		if turn.Unchanged { // a file that last passed a health check needs no saved copy
			turn.Kept = slices.DeleteFunc(turn.Kept, func(f KeptFile) bool { return f.Found == f.Served })
		}
		turns = append(turns, turn)
	}
	return turns
}

// inputsWithoutTurn returns the input files of members that restart without a rolling update: etcd
// during a restore, and the control plane while the API is down. Such a member can share a file,
// such as a CA certificate, with a member that depends on it. If the file became part of that
// member's rolling update, the two members would wait for each other.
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

// expiredCertificates is a set of steps: expired certificates, and units that failed to renew their
// own certificate.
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

// servedBy reports whether a member presents an expired certificate.
func (ended expiredCertificates) servedBy(member *Step) bool {
	if pod, ok := member.Resource.(resource.StaticPod); ok && pod.Name == layout.APIServerPod && ended[NewStepID(member.Host, resource.Certificate{Path: APIServerCertificate}.ID())] {
		return true // the API server reloads this certificate, so it is not an input
	}
	return ended[member.ID()] || slices.ContainsFunc(resource.InputsOf(member.Resource), func(input resource.Input) bool { return ended[NewStepID(member.Host, input.ID())] })
}

func (d *Delta) byStep() map[StepID]*Item { return model.ItemsByID(d.Items) }

// reloadBalancers reloads the load balancers in which an interrupted apply left an API server
// drained. The plan corrects the configuration file, but a running load balancer still uses the
// configuration without that server.
func (d *Delta) reloadBalancers() {
	for i := range d.Items {
		step := d.Items[i].Step
		if step.Rollout == nil {
			continue
		}
		for _, drain := range step.Rollout.Drains {
			found, err := d.Observed.Facts(drain.Host).File(drain.File.Path)
			if err != nil || found.SHA256 != resource.SHA256(drain.Without) {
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

// withoutUnreadyNode returns a step's rollout without the Ready check of the step's node, if that
// node is not Ready before the change. The node may need this step to become Ready: a kubelet needs
// its runtime, and the API server's image needs Docker. With the check, an interrupted installation
// could never finish. Kubelets always keep the check, and a final health check covers all nodes.
func (d *Delta) withoutUnreadyNode(step Step) *Rollout {
	if d.staysReady(step.Host) || step.Resource.ID() == layout.UnitID(KubeletUnit) {
		return step.Rollout
	}
	rest := *step.Rollout
	rest.After = slices.DeleteFunc(slices.Clone(rest.After), func(c resource.Check) bool { return c.Kind == resource.CheckNode && c.Host == step.Host })
	return &rest
}

// keep records the files and directory owners that a step replaces, so that they can be rolled
// back.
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

// Node is a node of the execution graph. It is either one item, or one member's update (a Turn)
// with the steps that write the member's inputs.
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
	var items map[StepID]*Item     // built only if there are parts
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
			continue // added with its member's node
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

// operatorFirst makes host and cluster steps wait for the files on the local machine. Without the
// lock file or the CAs, the changes on hosts could not be reproduced. The exception is the deletion
// of an old CA, which runs last (see removeOldCALast).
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

// breakCycles removes the edges that would make a member's update (a Turn) wait for itself. For
// example, a unit has a package and a configuration file as inputs, and the package waits for the
// file. When a rolling update changes the file, the package is already installed, so that edge is
// not needed.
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
