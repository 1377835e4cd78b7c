// Package rolling groups the changes of running services into rolling updates, and chooses the
// health checks of each update. Package rollout decides during the apply when an update may start.
package rolling

import (
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/keys"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/internal/upgrade"
	"github.com/kinstall/kinstall/plan/resource"
)

// Turn is the update of one member of a rolling update group. A member is one service on one host,
// such as etcd on a control-plane node. The update starts when the group allows this member to
// change. The member's new files are written only then, and not earlier.
type Turn struct {
	Step  model.StepID // the unit, static pod or certificate
	Group string
	// Parts are the steps that write the files that the service reads, in execution order. The list
	// may include a step without a change. An earlier apply already wrote that step's file, but
	// ended before the service passed its health check.
	Parts []model.StepID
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
	// Batch numbers the batches of a group from 1. It is 0 if the group has no fixed batches.
	Batch int
}

// KeptFile is a file that a rolling update replaces.
type KeptFile struct {
	Step   model.StepID // the step that writes the file
	Path   string
	Found  string // observed SHA-256; "" if the file did not exist
	Served string // SHA-256 of the last content that passed a health check; "" if unknown
	Secret bool   // the saved copy is deleted as soon as no rollback needs it
}

// Options describes the apply that the rolling updates are part of.
type Options struct {
	Upgrade *upgrade.Upgrade // nil if no version changes
	// APIDown is true if the API is down during the apply, so that the services of the control plane
	// restart together. Schedule sets it if all API servers have new addresses.
	APIDown bool
	// Shared lists the steps of files that must not become part of any rolling update.
	Shared []model.StepID
}

// updates holds the input of Schedule.
type updates struct {
	model.View
	Options
	Items        []model.Item
	replacedKeys map[string][]string // see keys.Replaced; by host
}

// Schedule returns the rolling updates of the ordered items, and warnings about those that can't be
// checked. It adjusts the health checks in the items' steps.
func Schedule(v model.View, items []model.Item, o Options) ([]Turn, []model.Problem) {
	u := updates{v, o, items, map[string][]string{}}
	for _, host := range v.Plan.HostNames {
		u.replacedKeys[host] = keys.Replaced(v, host)
	}
	u.APIDown = u.APIDown || u.apiServersMoved()
	u.adjustKubeletRollouts()
	u.replaceAPIServersWithKubelets()
	u.restartEtcdProxies()
	turns := u.findTurns()
	return turns, u.checkExternalNetwork(turns)
}

// findTurns returns a Turn for each changed service that needs a rolling update. These are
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
func (u updates) findTurns() []Turn {
	ended := u.expiredCertificates()
	// living holds each group that has a running instance which has passed a health
	// check.
	living, changes := map[string]bool{}, false
	for i := range u.Items {
		item := &u.Items[i]
		r := item.Step.Rollout
		if r == nil {
			continue
		}
		changes = changes || item.Change.Changes()
		if living[r.Group] {
			continue
		}
		if facts := u.Observed.Facts(item.Step.Host); model.IsRunning(item.Step.Resource, facts) && !ended.servedBy(item.Step) && model.WasHealthy(item.Step.Resource, facts) {
			living[r.Group] = true
		}
	}
	if !changes {
		return nil
	}
	items := model.ItemsByID(u.Items)
	dropInsOf := model.DropIns(u.Items)
	isUp := func(step *model.Step) bool {
		return (model.IsRunning(step.Resource, u.Observed.Facts(step.Host)) || u.startedByKubelet(*step, items)) && !ended.servedBy(step)
	}
	hasTurn := func(item model.Item) bool {
		step := item.Step
		return step.Rollout != nil && item.Change.Changes() && !u.restartsTogether(item) &&
			model.NeedsRollingUpdate(*step, u.Observed.Facts(step.Host), isUp(step), living[step.Rollout.Group])
	}
	claimed := u.inputsWithoutTurn(hasTurn)
	var turns []Turn
	for i := range u.Items {
		if !hasTurn(u.Items[i]) {
			continue
		}
		step, change := *u.Items[i].Step, u.Items[i].Change
		facts, up := u.Observed.Facts(step.Host), isUp(&step)
		u.Items[i].Step.Rollout = u.withoutNewPeers(step, u.withOldPorts(WithoutUnreadyNode(u.View, step)))
		turn := Turn{Step: step.ID(), Group: step.Rollout.Group, Down: !up, Unchanged: change.Action == resource.Verify}
		inputs := slices.Concat(model.InputSteps(step.Host, resource.InputsOf(step.Resource)), dropInsOf[step.ID()])
		var claim func(model.StepID)
		claim = func(id model.StepID) {
			if part := items[id]; part != nil && !claimed[id] && model.IsPart(*part, facts) {
				claimed[id] = true
				for _, before := range part.Step.After { // for example, HAProxy's configuration test needs the CA file
					if slices.Contains(inputs, before) {
						claim(before)
					}
				}
				turn.Parts = append(turn.Parts, id)
				turn.saveOriginals(*part, facts)
			}
		}
		for _, id := range inputs {
			// The proxy is set in two drop-ins. The second drop-in is not an input of the unit,
			// because it causes no restart. It must still be rolled back together with the first.
			if dir, proxy := strings.CutSuffix(string(id), "/"+layout.ProxyInput); proxy && items[id] != nil && model.IsPart(*items[id], facts) {
				claim(model.StepID(dir + "/" + layout.ProxyDropIn))
			}
			claim(id)
		}
		turn.saveOriginals(u.Items[i], facts)
		if turn.Unchanged { // a file needs no saved copy if its current content has already passed a health check
			turn.Kept = slices.DeleteFunc(turn.Kept, func(f KeptFile) bool { return f.Found == f.Served })
		}
		turns = append(turns, turn)
	}
	return turns
}

// inputsWithoutTurn returns the steps that must not become part of any Turn: the shared files, and
// the files of services that start or restart without a rolling update.
//
// Such a service may share a file, such as a CA certificate, with a second service that waits for
// it. If the file were written in the second service's Turn, each service would wait for the other.
// The cost is that a rollback of the second service does not restore the file.
func (u updates) inputsWithoutTurn(hasTurn func(model.Item) bool) map[model.StepID]bool {
	ids := slices.Clone(u.Shared)
	for _, item := range u.Items {
		if s := item.Step; s.Rollout != nil && (u.restartsTogether(item) || item.Change.Action == resource.Create && !hasTurn(item)) {
			ids = append(ids, model.InputSteps(s.Host, resource.InputsOf(s.Resource))...)
		}
	}
	inputs := map[model.StepID]bool{}
	for _, id := range ids {
		inputs[id] = true
	}
	return inputs
}

// expiredCertificates is a set of step IDs. It holds the steps of expired certificates, and the
// steps of units that renew their own certificate but let it expire.
type expiredCertificates map[model.StepID]bool

func (u updates) expiredCertificates() expiredCertificates {
	ended := expiredCertificates{}
	for i := range u.Items {
		if !u.Items[i].Change.Changes() {
			continue
		}
		step := u.Items[i].Step
		switch r := step.Resource.(type) {
		case resource.Certificate:
			ended[step.ID()] = r.Ended(u.Observed.Facts(step.Host))
		case resource.RotatedCertificate:
			ended[model.NewStepID(step.Host, layout.UnitID(r.Unit))] = r.Ended(u.Observed.Facts(step.Host))
		}
	}
	return ended
}

// servedBy reports whether the service that a step manages uses an expired certificate.
func (ended expiredCertificates) servedBy(member *model.Step) bool {
	if pod, ok := member.Resource.(resource.StaticPod); ok && pod.Name == layout.APIServerPod && ended[model.NewStepID(member.Host, resource.Certificate{Path: layout.APIServerCertificate}.ID())] {
		return true // this certificate is not among the pod's inputs, because the API server reloads it without a restart
	}
	return ended[member.ID()] || slices.ContainsFunc(resource.InputsOf(member.Resource), func(input resource.Input) bool { return ended[model.NewStepID(member.Host, input.ID())] })
}

// WithoutUnreadyNode returns the rollout of a step. If the step's node is not Ready before the
// change, it removes the check that the node is Ready afterwards.
//
// Such a node may need later steps to become Ready. For example, the kubelet starts only after the
// container runtime. The check would then fail, and an interrupted installation could never finish.
// The kubelet's own step always keeps the check, and a final health check covers all nodes.
func WithoutUnreadyNode(v model.View, step model.Step) *model.Rollout {
	if staysReady(v, step.Host) || step.Resource.ID() == layout.UnitID(layout.KubeletUnit) {
		return step.Rollout
	}
	rest := *step.Rollout
	rest.After = slices.DeleteFunc(slices.Clone(rest.After), func(c resource.Check) bool { return c.Kind == resource.CheckNode && c.Host == step.Host })
	return &rest
}

// withoutNewPeers removes the checks of API servers that are not installed yet from the update of a
// serving certificate. These servers may wait for that update, for example if it adds a VIP.
func (u updates) withoutNewPeers(step model.Step, r *model.Rollout) *model.Rollout {
	if _, certificate := step.Resource.(resource.Certificate); !certificate {
		return r
	}
	rest := *r
	rest.Before = slices.DeleteFunc(slices.Clone(r.Before), func(g resource.Gate) bool {
		facts, known := u.Observed.Learnt(g.Host)
		return known && !model.WasHealthy(step.Resource, facts)
	})
	return &rest
}

// saveOriginals records the files and directory owners that a step replaces, so that they can be
// rolled back.
func (t *Turn) saveOriginals(item model.Item, facts fact.Set) {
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
