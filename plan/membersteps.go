package plan

import (
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/membership"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/templates"
)

var bootstrapID = resource.NewID(resource.KindFile, bootstrapFile)

// asFound returns a step and the facts it is judged by where the members of
// etcd decide on them: what a member reads at its very first start.
func (d *Delta) asFound(step Step, facts fact.Set) (Step, fact.Set) {
	switch step.Resource.ID() {
	case bootstrapID:
		return d.bootstrap(step, facts)
	case EtcdUnit:
		if d.memberStep(membership.ClearData, step.Host) != nil {
			return step, withoutEtcd(facts)
		}
	}
	return step, facts
}

// withoutEtcd is what a host is like when its etcd has been stopped.
func withoutEtcd(facts fact.Set) fact.Set {
	unit, err := facts.Unit(etcdUnit)
	if err != nil || unit.LoadState == "not-found" {
		return facts
	}
	return facts.With(fact.Key{Kind: fact.KindUnit, Name: etcdUnit}, fact.Unit{LoadState: unit.LoadState, ActiveState: "inactive", UnitFileState: unit.UnitFileState})
}

// bootstrap returns what is to be in a host's bootstrapFile. A host that joins
// gets the list of etcd's members as it is when it starts: etcd compares them.
// One that has its data never reads it again, and is left as it is.
func (d *Delta) bootstrap(step Step, facts fact.Set) (Step, fact.Set) {
	file, ok := step.Resource.(resource.File)
	found, err := facts.File(bootstrapFile)
	if !ok || err != nil || d.Plan.restores != nil { // all begin anew
		return step, facts
	}
	content := []byte(nil)
	if joins := d.memberStep(membership.StartMember, step.Host); joins != nil {
		content = templates.New().Render(bootstrapFile[1:], bootstrapFlags(d.Plan.Inventory, initialCluster(joins.List), "existing"))
		if found.SHA256 == file.Digest() { // then its content was not fetched
			found.Content, found.HasContent = []byte(file.Content), true
		} else if found.SHA256 == resource.SHA256(content) {
			found.Content, found.HasContent = nil, false
		}
	} else if found.HasContent && !LacksData(d.Plan.Inventory, facts) {
		content = found.Content
		found.Content, found.HasContent = nil, false
	}
	if content == nil {
		return step, facts
	}
	file.Content, file.SHA256 = string(content), ""
	step.Resource = file
	return step, facts.With(fact.Key{Kind: fact.KindFile, Name: bootstrapFile}, found)
}

// initialCluster is etcd's list of members as the flag has it, sorted by name.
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

// memberStep is what is to be done about the member on a host, nil if it is not.
func (d *Delta) memberStep(action membership.Action, host string) *membership.Change {
	for i := range d.members {
		if c := &d.members[i]; c.Action == action && c.Host == host {
			return c
		}
	}
	return nil
}

// MovesInEtcd reports whether the member on a host joins etcd or leaves it: it
// may then be listed or not, with a vote or without.
func (d *Delta) MovesInEtcd(host string) bool {
	return slices.ContainsFunc(d.members, func(c membership.Change) bool { return c.Host == host && c.Host != "" })
}

// removesLate reports whether a member is removed that serves until then.
func (d *Delta) removesLate(r resource.EtcdRemoval) bool {
	return slices.ContainsFunc(d.members, func(c membership.Change) bool { return c.Late && c.Entry.ID == r.Entry.ID })
}
