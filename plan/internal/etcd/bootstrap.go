package etcd

import (
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/component"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/membership"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/templates"
)

var bootstrapID = resource.NewID(resource.KindFile, layout.BootstrapFile)

// Adjust adapts a step and its host's facts to the planned changes of etcd's members.
// Only the bootstrap file and the etcd unit are affected.
func (g Guard) Adjust(step model.Step, facts fact.Set) (model.Step, fact.Set) {
	switch step.Resource.ID() {
	case bootstrapID:
		return g.bootstrap(step, facts)
	case layout.EtcdUnit:
		if model.MemberChange(g.Changes, membership.ClearData, step.Host) != nil {
			return step, Stopped(facts)
		}
	}
	return step, facts
}

// Stopped returns a host's facts as they will be once its etcd is stopped.
func Stopped(facts fact.Set) fact.Set {
	unit, err := facts.Unit(layout.EtcdService)
	if err != nil || unit.LoadState == "not-found" {
		return facts
	}
	return facts.With(fact.Key{Kind: fact.KindUnit, Name: layout.EtcdService}, fact.Unit{LoadState: unit.LoadState, ActiveState: "inactive", UnitFileState: unit.UnitFileState})
}

// bootstrap adjusts the step for etcd's bootstrap file, which holds the initial member list.
//
// A host that joins etcd gets the member list as it will be when that host's etcd starts, because
// etcd rejects any other list. On a host that already has etcd data, the file is left unchanged,
// because etcd no longer uses the list.
func (g Guard) bootstrap(step model.Step, facts fact.Set) (model.Step, fact.Set) {
	file, ok := step.Resource.(resource.File)
	found, err := facts.File(layout.BootstrapFile)
	if !ok || err != nil {
		return step, facts
	}
	content := []byte(nil)
	if joins := model.MemberChange(g.Changes, membership.StartMember, step.Host); joins != nil {
		content = templates.New().Render(layout.BootstrapFile[1:], component.BootstrapFlags(g.Plan.Inventory, initialCluster(joins.List), "existing"))
		if found.SHA256 == file.Digest() { // the host sends no content for a file that matches the plan, so use the planned content
			found.Content, found.HasContent = []byte(file.Content), true
		} else if found.SHA256 == resource.SHA256(content) {
			found.Content, found.HasContent = nil, false
		}
	} else if found.HasContent && !LacksData(g.Plan.Inventory, facts) {
		content = found.Content
		found.Content, found.HasContent = nil, false
	}
	if content == nil {
		return step, facts
	}
	file.Content, file.SHA256 = string(content), ""
	step.Resource = file
	return step, facts.With(fact.Key{Kind: fact.KindFile, Name: layout.BootstrapFile}, found)
}

// initialCluster formats a member list for --initial-cluster, sorted by name.
func initialCluster(list resource.EtcdList) string {
	var all []string
	for _, e := range list {
		name := e.String()
		for _, url := range e.PeerURLs {
			all = append(all, name+"="+url)
		}
	}
	slices.Sort(all)
	return strings.Join(all, ",")
}
