package apply

import (
	"fmt"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/internal/english"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/internal/rolling"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// Postponed is a change that this apply does not make because a host is unreachable. Either the
// change needs that host, or the change could break that host.
type Postponed struct {
	Item   model.Item
	Reason string // for example, "huashan may still use it"
}

// Skipped returns the unreachable hosts that the apply skips, in inventory order.
func (d *Delta) Skipped() []string {
	if !d.Plan.SkipsUnreachable {
		return nil
	}
	return slices.DeleteFunc(d.Plan.Hosts(), func(host string) bool { return d.Unreachable[host] == nil })
}

// Postpone implements -skip-unreachable. It moves a change from Items to Later if the change could
// harm an unreachable host, or is unsafe without that host. The steps that depend on such a change
// move too. It then removes the dependencies on moved steps from the remaining steps.
func (d *Delta) Postpone() {
	missing := d.Skipped()
	if len(missing) == 0 {
		return
	}
	d.Problems = append(d.Problems, d.TooFew()...)
	d.excludeFromGates(missing)
	reasons := d.directlyPostponed(missing)
	d.postponeWithoutEndpoint(reasons)
	d.postponeDependents(reasons)
	if len(reasons) > 0 {
		d.skipIdleGates(reasons)
	}

	var items []model.Item
	here := map[model.StepID]bool{}
	for _, item := range d.Items {
		id := item.Step.ID()
		_, isGate := item.Step.Resource.(resource.Gate)
		switch reason, waits := reasons[id]; {
		case waits && isGate, isGate && d.Unreachable[model.SubjectHost(item.Step.Resource)] != nil:
		case waits && item.Change.Action == resource.NoOp:
			// An earlier apply wrote this file, but its service has not passed a health check
			// since. Drop the step, so that the file is not recorded as applied.
		case waits:
			d.Later = append(d.Later, Postponed{item, reason.text})
		default:
			if _, waits := reasons[model.NewStepID(item.Step.Host, layout.UnitID(layout.KubeletUnit))]; waits && item.Step.Rollout != nil {
				item.Step.Rollout = rolling.WithoutUnreadyNode(d.View, *item.Step) // the node can't become Ready without its kubelet
			}
			here[id] = true
			items = append(items, item)
		}
	}
	for i := range items {
		// Drop the edges to steps that won't run.
		if after := model.FilterIDs(items[i].Step.After, here); len(after) < len(items[i].Step.After) {
			items[i].Step.After = after
		}
	}
	d.Items = items
	d.Turns = slices.DeleteFunc(d.Turns, func(t rolling.Turn) bool { return !here[t.Step] })
	d.Health = append(d.Health, d.postponedRenewals()...)
}

// TooFew returns a problem if too few hosts are reachable to continue with -skip-unreachable.
func (d *Delta) TooFew() []model.Problem {
	inv := d.Plan.Inventory
	switch len(d.Skipped()) {
	case 0:
		return nil
	case len(d.Plan.Hosts()):
		return []model.Problem{{Code: "no-host-reachable", Host: model.Cluster, Summary: "no host can be reached", Hint: "make at least one host reachable"}}
	}
	var problems []model.Problem
	count := func(counts func(inventory.Host) bool) (reachable, all int, missing []string) {
		for _, h := range inv.Hosts {
			if !counts(h) {
				continue
			}
			all++
			if d.Unreachable[h.Name] != nil {
				missing = append(missing, h.Name)
			} else {
				reachable++
			}
		}
		return reachable, all, missing
	}
	few := func(reachable, all, needed int, what, why string, missing []string) {
		if all > 0 && reachable < needed {
			problems = append(problems, model.Problem{Code: "too-few-reachable", Host: model.Cluster, Summary: fmt.Sprintf("%d of %d %s can be reached, %s needed %s", reachable, all, what, english.Agree(needed, "is", "are"), why),
				Hint: "make " + strings.Join(missing, " or ") + " reachable first; -skip-unreachable can't continue without them"})
		}
	}
	member := func(h inventory.Host) bool { return h.Has(inventory.RoleEtcd) }
	master := func(h inventory.Host) bool { return h.Has(inventory.RoleMaster) }
	reachable, all, missing := count(member)
	few(reachable, all, all/2+1, "etcd members", "for a quorum", missing)
	if len(problems) > 0 {
		return problems
	}
	reachable, all, missing = count(func(h inventory.Host) bool { return member(h) || master(h) })
	few(reachable, all, all/2+1, "control-plane nodes and etcd members", "to be sure that no other kinstall is running", missing)
	if reachable, all, missing = count(master); len(problems) == 0 {
		few(reachable, all, 1, "control-plane nodes", "to reach the cluster's API", missing)
	}
	return problems
}

// excludeFromGates changes the cluster-wide health checks so that they ignore the unreachable
// hosts.
func (d *Delta) excludeFromGates(missing []string) {
	away := func(host string) bool { return slices.Contains(missing, host) }
	for i := range d.Items {
		// If the endpoint moves away from such a host, clients need the new serving certificates now.
		// An API server reloads its certificate without a restart, so no other server must take over.
		if s := d.Items[i].Step; s.Rollout != nil && d.losesAddressOf(s, missing) {
			r := *s.Rollout // copy, because the plan must not change
			r.Before = slices.DeleteFunc(slices.Clone(r.Before), func(g resource.Gate) bool { return away(g.Host) })
			s.Rollout = &r
		}
		gate, ok := d.Items[i].Step.Resource.(resource.Gate)
		if !ok {
			continue
		}
		gate.Watches = slices.DeleteFunc(slices.Clone(gate.Watches), func(p resource.Process) bool { return away(p.Host) })
		if gate.Kind == resource.CheckEtcd && gate.Host == "" {
			members := d.Plan.Inventory.With(inventory.RoleEtcd)
			for _, h := range members {
				if away(h.Name) {
					gate.Without = append(gate.Without, h.Name)
				}
			}
			if n := len(gate.Without); n > 0 {
				gate.Text = fmt.Sprintf("%d of %d members healthy, one leader", len(members)-n, len(members))
			}
		}
		d.Items[i].Step.Resource = gate
	}
}

// postponement holds the reason why a step is postponed.
type postponement struct {
	text string
	root string // the display name of the first postponed change, which the dependent steps name as their reason
}

// directlyPostponed returns the changes that unreachable hosts block directly.
func (d *Delta) directlyPostponed(missing []string) map[model.StepID]postponement {
	names := strings.Join(missing, ", ")
	reasons := map[model.StepID]postponement{}
	hold := func(step *model.Step, format string, args ...any) {
		if id := step.ID(); reasons[id].text == "" {
			reasons[id] = postponement{fmt.Sprintf(format, args...), strings.Join([]string{strings.Trim(step.Host, "()"), string(step.Resource.ID().Kind()), step.Resource.ID().Name()}, " ")}
		}
	}
	// stays holds the deletions of systemd drop-ins. They are never postponed, because a
	// drop-in must be gone before its unit restarts.
	stays := map[model.StepID]bool{}
	for _, ids := range model.DropIns(d.Items) {
		for _, id := range ids {
			stays[id] = true
		}
	}
	// If any deletion on a host removes a service that other hosts may use, postpone all deletions
	// on that host.
	served := map[string]bool{model.Cluster: true}
	for _, item := range d.Items {
		if orphan, ok := item.Step.Resource.(resource.Orphan); ok {
			kind := model.Describe(orphan.Was)
			served[item.Step.Host] = served[item.Step.Host] || kind.Program() || orphan.Was.Kind() == resource.KindStaticPod || model.CarriesPods(orphan.Was)
		}
	}
	others := map[string]bool{} // the CAs that would be replaced
	items := model.ItemsByID(d.Items)
	for _, item := range d.Items {
		if item.Change.Action == resource.NoOp {
			continue
		}
		switch r := item.Step.Resource.(type) {
		case resource.Node:
			if d.Unreachable[r.Name] != nil {
				hold(item.Step, "%s can't be reached", r.Name)
			}
		case resource.Orphan:
			if served[item.Step.Host] && !stays[item.Step.ID()] {
				hold(item.Step, "%s may still use it", names)
			}
		case resource.EncryptionStage, resource.Rewrite:
			if master := d.unreachableControlPlaneNode(); master != "" {
				hold(item.Step, "the API server of %s needs the same encryption keys as the others", master)
			}
		case resource.EtcdRemoval:
			if model.RemovesLate(d.Members, r) {
				// The deletion of this member's etcd service is postponed, so also postpone its
				// removal from the member list.
				hold(item.Step, "%s may still use it", names)
			}
		case resource.AuthorityFile:
			if slices.ContainsFunc(item.Change.Reasons, func(why resource.Reason) bool { return why.Cause == resource.Intent }) {
				others[r.Authority] = true
				hold(item.Step, "replacing the CA would disconnect %s", names)
			}
		}
	}
	for _, item := range d.Items {
		if c, ok := item.Step.Resource.(resource.Certificate); ok && others[c.Authority] && item.Change.Changes() {
			hold(item.Step, "replacing the CA would disconnect %s", names)
		}
	}
	for _, turn := range d.Turns {
		step := items[turn.Step].Step
		if !turn.Down && !turn.Unchanged {
			for _, gate := range step.Rollout.Before {
				if host := d.unreachableHostOf(gate.Check); host != "" {
					hold(step, "the other members may be unable to take over: %s can't be reached", host)
				}
			}
		}
		for _, part := range turn.Parts {
			if master := d.unupgradedAPIServer(*items[part]); master != "" {
				hold(step, "must not be newer than the API server of %s", master)
			}
		}
	}
	return reasons
}

// unreachableHostOf returns an unreachable host that a check needs, or "".
func (d *Delta) unreachableHostOf(c resource.Check) string {
	if c.Kind == resource.CheckEtcdWithout {
		for _, host := range d.Skipped() {
			if h, _ := d.Plan.Host(host); h.Has(inventory.RoleEtcd) && host != c.Host {
				return host
			}
		}
		return ""
	}
	if d.Unreachable[c.Host] != nil {
		return c.Host
	}
	return ""
}

// unreachableControlPlaneNode returns an unreachable control-plane node, or "".
func (d *Delta) unreachableControlPlaneNode() string {
	for _, host := range d.Skipped() {
		if h, _ := d.Plan.Host(host); h.Has(inventory.RoleMaster) {
			return host
		}
	}
	return ""
}

// unupgradedAPIServer returns the name of an unreachable control-plane node that blocks the item,
// or "". Only upgrades of a kubelet or kube-proxy are blocked, because these components must not be
// newer than any API server.
func (d *Delta) unupgradedAPIServer(item model.Item) string {
	artifact, ok := item.Step.Resource.(resource.Artifact)
	if !ok || item.Change.Action == resource.Create || artifact.Name != layout.ReleaseKubelet && artifact.Name != layout.ReleaseKubeProxy {
		return ""
	}
	return d.unreachableControlPlaneNode()
}

// postponeDependents also postpones every step that depends on a postponed step. A service and the
// files of its rolling update are always postponed together. The reload of an etcd proxy is
// postponed with its API server's restart.
//
// A health check is postponed only if it depends on a postponed creation or on another postponed
// health check. If only an update is postponed, the resource exists and can still be checked.
func (d *Delta) postponeDependents(reasons map[model.StepID]postponement) {
	turns, actions := map[model.StepID]*rolling.Turn{}, map[model.StepID]resource.Action{}
	for _, item := range d.Items {
		actions[item.Step.ID()] = item.Change.Action
	}
	for i := range d.Turns {
		turns[d.Turns[i].Step] = &d.Turns[i]
		for _, part := range d.Turns[i].Parts {
			turns[part] = &d.Turns[i]
		}
	}
	hold := func(id model.StepID, because postponement) bool {
		if _, waits := reasons[id]; waits {
			return false
		}
		because.text = "waits for " + because.root
		reasons[id] = because
		return true
	}
	for more := len(reasons) > 0; more; { // repeat until nothing changes, because a step may depend on a step that comes later in Items
		more = false
		for _, item := range d.Items {
			if item.Change.Action == resource.NoOp {
				continue
			}
			id := item.Step.ID()
			_, isGate := item.Step.Resource.(resource.Gate)
			for _, before := range item.Step.After {
				if because, waits := reasons[before]; waits && (!isGate || actions[before] == resource.Create || before.Kind() == resource.KindGate) {
					more = hold(id, because) || more
				}
			}
			turn := turns[id]
			if because, waits := reasons[id]; waits && turn != nil {
				more = hold(turn.Step, because) || more
				for _, part := range turn.Parts {
					more = hold(part, because) || more
				}
				proxy := model.NewStepID(item.Step.Host, layout.UnitID(layout.EtcdProxyUnit))
				if id == model.ServerStep(item.Step.Host) && actions[proxy] == resource.Reload {
					more = hold(proxy, because) || more
				}
			}
		}
	}
}

// skipIdleGates disables each health check whose dependencies are all unchanged or postponed.
func (d *Delta) skipIdleGates(reasons map[model.StepID]postponement) {
	changes := map[model.StepID]bool{}
	for i := range d.Items {
		item := &d.Items[i]
		if _, isGate := item.Step.Resource.(resource.Gate); isGate && item.Change.Action == resource.Wait &&
			!slices.ContainsFunc(item.Step.After, func(before model.StepID) bool { return changes[before] }) {
			item.Change.Action = resource.NoOp
		}
		_, waits := reasons[item.Step.ID()]
		changes[item.Step.ID()] = !waits && item.Change.Action != resource.NoOp
	}
}
