package order

import (
	"slices"

	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/resource"
)

// AddSnapshot inserts the step that takes an etcd snapshot, and makes risky changes wait for it.
// Changes that the snapshot itself depends on don't wait, because that would be a cycle.
func (g *Graph) AddSnapshot(snapshot model.Item) {
	g.rule = ruleNamed("snapshot-first")
	prerequisites := g.dependencies().Reachable(snapshot.Step.After)
	g.Follow(model.StepsOf(g.Items, func(item model.Item) bool {
		return item.Change.Changes() && waitsForBackup(item.Step) && !prerequisites[item.Step.ID()]
	}), []model.StepID{snapshot.Step.ID()})
	g.Commit()
	g.Items = slices.Insert(g.Items, 0, snapshot)
}

// waitsForBackup reports whether a step changes running services, keys or etcd's members.
func waitsForBackup(s *model.Step) bool {
	kind, _ := resource.Describe(s.Resource.ID().Kind())
	return kind.AfterSnapshot || s.Rollout != nil
}
