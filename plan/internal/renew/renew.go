// Package renew plans `kinstall apply -renewals-only`, which reissues the certificates that are due
// and applies no other change.
package renew

import (
	"fmt"
	"math"
	"slices"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/apply"
	"github.com/kinstall/kinstall/plan/internal/etcd"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/internal/rolling"
	"github.com/kinstall/kinstall/plan/resource"
)

// Planner plans the renewals, and the restarts of the services that read the certificates.
type Planner struct {
	apply.Ordinary
	All bool // also renew the certificates that are not due
}

// Diff deletes nothing. Its other steps stay as unchanged items, which keep the order.
func (p Planner) Diff(v model.View) *apply.Delta {
	v.Leaving = nil
	d := &apply.Delta{View: v}
	d.Problems = etcd.NeedsRestore(v)
	items, _ := apply.Compare(d, withCertificates(func(c *resource.Certificate) { c.RenewNow = p.All }))
	due := map[model.StepID]bool{}
	for _, item := range items {
		if slices.ContainsFunc(item.Change.Reasons, func(r resource.Reason) bool { return r.Cause == resource.Expiry }) {
			due[item.Step.ID()] = true
		}
	}
	otherwise, _ := apply.Compare(d, withCertificates(func(c *resource.Certificate) { c.RenewBefore = math.MinInt64 })) // the changes that are no renewals
	pending := model.ItemsByID(otherwise)

	kept := map[model.StepID]bool{}
	for _, item := range items {
		if item.Step.Block == model.BlockAddon {
			continue
		}
		switch id := item.Step.ID(); {
		case needed(item.Step, due):
			if conflicts(pending, item.Step) {
				d.Problems = append(d.Problems, model.Problem{Code: "renewal-conflict", Host: item.Step.Host, Step: id,
					Summary: fmt.Sprintf("%s has another pending change, which the renewal would apply", item.Step.Resource.ID().Name()),
					Hint:    "review it with `kinstall plan`, and run an ordinary apply first"})
			}
		case item.Change.Changes(), item.Step.Host == model.Cluster:
			item.Change = &resource.Change{Action: resource.NoOp}
		}
		d.Items, kept[item.Step.ID()] = append(d.Items, item), true
	}
	for _, item := range d.Items {
		item.Step.After = model.FilterIDs(item.Step.After, kept)
	}
	apply.ActivateGates(d.Items, func(resource.ID) bool { return false })
	for _, item := range d.Items { // the other checks may depend on pending changes, such as a new node
		if gate, ok := item.Step.Resource.(resource.Gate); ok && gate.Kind != resource.CheckEtcd && gate.Kind != resource.CheckAPIServer {
			item.Change.Action = resource.NoOp
		}
	}
	d.Turns, d.Risks = rolling.Schedule(v, d.Items, rolling.Options{})
	d.Postpone()
	return d
}

// needed reports whether a step renews a certificate, waits for it, or restarts its reader.
func needed(s *model.Step, due map[model.StepID]bool) bool {
	ids := model.InputSteps(s.Host, resource.InputsOf(s.Resource))
	switch r := s.Resource.(type) {
	case resource.Joined:
		ids = model.IDOf(s.Host, r.Certificate)
	case resource.ServingCertificate:
		ids = model.IDOf(s.Host, r.Certificate)
	}
	return due[s.ID()] || slices.ContainsFunc(ids, func(id model.StepID) bool { return due[id] })
}

// withCertificates returns a function that edits the certificates that a step writes or reads.
func withCertificates(edit func(*resource.Certificate)) func(model.Step, fact.Set) (model.Step, fact.Set) {
	return func(s model.Step, facts fact.Set) (model.Step, fact.Set) {
		inputs := slices.Clone(resource.InputsOf(s.Resource))
		for i, input := range inputs {
			if c, ok := input.(resource.Certificate); ok {
				edit(&c)
				inputs[i] = c
			}
		}
		switch r := s.Resource.(type) {
		case resource.Certificate:
			edit(&r)
			s.Resource = r
		case resource.Unit:
			r.Inputs = inputs
			s.Resource = r
		case resource.StaticPod:
			r.Inputs = inputs
			s.Resource = r
		}
		return s, facts
	}
}

// conflicts reports whether a step would change a certificate's content or a service's
// configuration, even without a renewal. Starting a failed service is no conflict, because an
// expired certificate may be the cause.
func conflicts(pending map[model.StepID]*model.Item, s *model.Step) bool {
	does := func(id model.StepID, actions ...resource.Action) bool {
		return pending[id] == nil || slices.Contains(actions, pending[id].Change.Action)
	}
	switch r := s.Resource.(type) {
	case resource.Certificate:
		return does(s.ID(), resource.Replace)
	case resource.StaticPod:
		return does(s.ID(), resource.Create, resource.Update)
	case resource.Unit:
		return does(s.ID(), resource.Restart, resource.Reload) || slices.ContainsFunc(model.InputSteps(s.Host, r.Inputs), func(id model.StepID) bool {
			return does(id, resource.Create, resource.Update, resource.Replace)
		})
	}
	return false
}
