package plan

import (
	"slices"

	"github.com/kinstall/kinstall/plan/resource"
)

// AddSnapshot inserts a snapshot of etcd, and makes risky changes wait for it. The snapshot's own
// dependencies don't wait.
func (g *orderGraph) AddSnapshot(snapshot Item) {
	g.rule = ruleNamed("snapshot-first")
	prerequisites := g.dependencies().reachable(snapshot.Step.After)
	g.follow(stepsOf(g.Items, func(item Item) bool {
		return item.Change.Changes() && waitsForBackup(item.Step) && !prerequisites[item.Step.ID()]
	}), []StepID{snapshot.Step.ID()})
	g.commit()
	g.Items = slices.Insert(g.Items, 0, snapshot)
}

// waitsForBackup reports whether a step changes running services, keys or etcd's members.
func waitsForBackup(s *Step) bool {
	switch s.Resource.(type) {
	case resource.AuthorityFile, resource.Certificate, resource.RotatedCertificate,
		resource.EncryptionConfig, resource.EncryptionStage, resource.Rewrite,
		resource.EtcdData, resource.EtcdLearner, resource.EtcdVoter, resource.EtcdRemoval:
		return true
	}
	return s.Rollout != nil
}
