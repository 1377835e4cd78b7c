package etcd

import (
	"cmp"
	"fmt"
	"maps"
	"net"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/component"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/membership"
	"github.com/kinstall/kinstall/plan/resource"
)

// MemberQueries returns the queries that show whether a host is, or ever was, an etcd member.
func MemberQueries(p *model.Index, host inventory.Host) []fact.Query {
	inv := p.Inventory
	if !p.HasEtcd {
		return nil
	}
	queries := []fact.Query{{Kind: fact.KindFile, Name: layout.MemberDirectory(inv)}, {Kind: fact.KindUnit, Name: layout.EtcdService}}
	if host.Has(inventory.RoleEtcd) {
		queries = append(queries, fact.Query{Kind: fact.KindFile, Name: layout.BootstrapFile, Content: true}, fact.Query{Kind: fact.KindEtcdData, Name: layout.LogDirectory(inv)})
		queries = append(queries, etcdDataQueries(inv, host)...)
	}
	return queries
}

// WasMember reports whether a host may still be an etcd member that kinstall installed. This
// requires that the host's state file lists the etcd unit. In addition, the host must still have
// etcd data, or etcd must be running.
func WasMember(inv *inventory.Inventory, facts fact.Set) bool {
	if facts.Host.State.Resources[layout.EtcdUnit] == nil {
		return false
	}
	unit, err := facts.Unit(layout.EtcdService)
	return model.Exists(facts, layout.MemberDirectory(inv)) || err == nil && unit.ActiveState == "active"
}

// LacksData reports whether a host is known to have no etcd data.
func LacksData(inv *inventory.Inventory, facts fact.Set) bool {
	data, err := facts.File(layout.MemberDirectory(inv))
	return err == nil && !data.Exists
}

// MemberChanges computes the changes that make etcd's member list match the inventory, or the
// problems that block those changes.
//
// The changes are based on the member list that etcd returns. etcd may not answer: it may be down,
// not installed yet, or interrupted during its first start. In that case, MemberChanges plans no
// changes, and only checks the hosts' facts for problems.
func MemberChanges(v model.View) ([]membership.Change, []model.Problem) {
	p, observed := v.Plan, v.Observed
	if len(p.Inventory.With(inventory.RoleEtcd)) == 0 {
		return nil, nil
	}
	if problems := movedMembers(p, observed); len(problems) > 0 {
		return nil, problems
	}
	found, err := observed.Cluster.EtcdMembers()
	if err != nil {
		return nil, guessMembers(v)
	}
	memberHosts := memberHostsIn(v, found)
	if problems := earlierCluster(memberHosts, found); len(problems) > 0 {
		return nil, problems
	}
	changes, refused := membership.Plan(memberHosts, found, component.Etcdctl(p.Inventory))
	var problems []model.Problem
	for _, r := range refused {
		problems = append(problems, model.Problem{Code: r.Code, Host: cmp.Or(r.Host, model.Cluster), Summary: r.Summary, Hint: r.Hint})
	}
	problems = append(problems, withoutServers(p, changes, found)...)
	if len(problems) > 0 {
		return nil, problems
	}
	return changes, nil
}

// earlierCluster reports hosts that still run an earlier etcd cluster. It compares the ID of the
// cluster that answered with the cluster ID in the data of most etcd hosts. The IDs differ if a
// machine had leftover etcd data when the installation began.
//
// If the cluster that answered was restored from a backup, nothing is reported. That cluster is the
// right one, even if most hosts still have data from before the restore.
func earlierCluster(memberHosts []membership.Host, found fact.EtcdMembers) []model.Problem {
	answering := found.ClusterID
	hosts := map[uint64][]string{}
	most := answering
	for _, s := range memberHosts {
		if id := s.Whose.ClusterID; s.Wanted && s.Whose.Known() {
			hosts[id] = append(hosts[id], s.Host)
			if len(hosts[id]) > len(hosts[most]) {
				most = id
			}
		}
	}
	if most == answering || answering == 0 || found.Revision > RevisionBump {
		return nil
	}
	var problems []model.Problem
	for _, s := range memberHosts {
		if s.Whose.ClusterID == answering {
			problems = append(problems, model.Problem{Code: "etcd-earlier-cluster", Host: s.Host, Summary: fmt.Sprintf("its etcd still runs with the data of an earlier cluster; %s have formed a new cluster", model.Enumerate(hosts[most])),
				Hint: fmt.Sprintf("first check which cluster has your objects. If this one does, keep it with `kinstall restore FILE -from %s`. Otherwise move its data aside on the host, which takes the earlier cluster's objects out of service, and apply again:\n%s", s.Host, membership.MoveAside(s.Directory))})
		}
	}
	return problems
}

// memberHostsIn returns the inventory's current and future etcd members, followed by the hosts that
// are being removed.
func memberHostsIn(v model.View, found fact.EtcdMembers) []membership.Host {
	p, observed := v.Plan, v.Observed
	inv := p.Inventory
	leftOut := p.Elsewhere("")
	var memberHosts []membership.Host
	for _, h := range inv.Hosts {
		member := h.Has(inventory.RoleEtcd)
		if !member && !slices.ContainsFunc(found.Members, func(m fact.EtcdMember) bool {
			return slices.Contains(m.PeerURLs, PeerURL(h)) || m.Name == h.Name
		}) {
			continue // skip hosts that have nothing to do with etcd, because there may be very many workers
		}
		s := membership.Host{Host: h.Name, PeerURL: PeerURL(h), Wanted: member, Directory: layout.MemberDirectory(inv)}
		o, inPlan := observed.Hosts[h.Name]
		s.Planned = inPlan && o.Err == nil
		s.LeftOut = slices.Contains(leftOut, h.Name)
		if facts, ok := observed.Learnt(h.Name); ok {
			s.Data = !LacksData(inv, facts)
			if whose, err := facts.EtcdData(layout.LogDirectory(inv)); err == nil && !whose.Damaged {
				s.Whose, s.Told = whose, true
			}
			unit, err := facts.Unit(layout.EtcdService)
			s.Runs = err == nil && unit.LoadState != "not-found" && !slices.Contains([]string{"", "inactive", "failed"}, unit.ActiveState)
			if dir := cmp.Or(DataDirectoryIn(facts), model.FlagIn(facts, layout.EtcdConfig, "ETCD_DATA_DIR")); dir != "" && dir != inv.Etcd.DataDir {
				s.Elsewhere = dir
			}
		}
		memberHosts = append(memberHosts, s)
	}
	for _, l := range v.Leaving {
		facts, asked := observed.Learnt(l.Name)
		memberHosts = append(memberHosts, membership.Host{
			Host: l.Name, PeerURL: "https://" + net.JoinHostPort(l.Address, strconv.Itoa(layout.EtcdPeerPort)), Directory: layout.MemberDirectory(inv),
			Planned: asked, Data: asked && !LacksData(inv, facts),
		})
	}
	return memberHosts
}

// withoutServers returns a problem for each control-plane node that -limit excludes, if the changes
// add or remove an etcd address. Every API server needs the new list of etcd addresses.
func withoutServers(p *model.Index, changes []membership.Change, found fact.EtcdMembers) []model.Problem {
	if !slices.ContainsFunc(changes, func(c membership.Change) bool {
		replaced := slices.ContainsFunc(found.Members, func(m fact.EtcdMember) bool { return slices.Equal(m.PeerURLs, c.Entry.PeerURLs) })
		return c.Late || c.Action == membership.AddLearner && !replaced
	}) {
		return nil
	}
	var problems []model.Problem
	for _, host := range p.Elsewhere(inventory.RoleMaster) {
		problems = append(problems, model.Problem{Code: "etcd-limit", Host: host, Summary: "etcd's members change, and every API server needs the new list, but -limit excludes this host", Hint: "add the host to -limit, or run without -limit"})
	}
	return problems
}

// PeerURL returns the address at which the other members reach a host's etcd.
func PeerURL(h inventory.Host) string {
	return "https://" + component.HostPort(h.Address, layout.EtcdPeerPort)
}

// guessMembers looks for problems in the hosts' facts when etcd does not answer. An interrupted
// installation is not a problem, because the next apply must be able to resume it. In such an
// installation, some etcd members already have data and wait for the members that have not started
// yet.
func guessMembers(v model.View) []model.Problem {
	p, observed := v.Plan, v.Observed
	inv := p.Inventory
	lived := false // true if a host has recorded cluster-wide resources, which proves that etcd has run before
	for _, h := range inv.Hosts {
		facts, _ := observed.Learnt(h.Name)
		for id := range facts.Host.State.Resources {
			lived = lived || model.IsClusterWide(resource.ID(id))
		}
	}
	begun := map[string]bool{}
	for _, h := range inv.With(inventory.RoleEtcd) {
		begun[h.Name+"="+PeerURL(*h)] = true
	}
	said := map[string]bool{}
	problems := checkNewEtcdCluster(v)
	for _, h := range inv.Hosts {
		facts, ok := observed.Learnt(h.Name)
		if !ok {
			continue
		}
		_, inPlan := observed.Hosts[h.Name]
		switch {
		case !h.Has(inventory.RoleEtcd):
			if WasMember(inv, facts) {
				problems = append(problems, model.Problem{Code: "etcd-unknown-role", Host: h.Name, Summary: fmt.Sprintf("has etcd member data in %s but not the role `etcd`; etcd does not answer, so kinstall can't check whether the host is still a member", inv.Etcd.DataDir),
					Hint: "give the host the role `etcd` again, and start etcd. Only if it was already removed from etcd, move its data aside on the host; if it is still a member, etcd loses a vote and possibly its latest data:\n" + membership.MoveAside(layout.MemberDirectory(inv))})
			}
		case LacksData(inv, facts):
			if lived && inPlan && !hasHeldData(facts) { // missingEtcdData reports hosts that lost their data
				problems = append(problems, model.Problem{Code: "etcd-unknown-data", Host: h.Name, Summary: fmt.Sprintf("has no etcd data (%s is missing) although the cluster has run before, and etcd does not answer", layout.MemberDirectory(inv)),
					Hint: "start the members that have their data. If the role `etcd` is new on this host, remove it until etcd answers. If `data_dir` was changed, change it back. If no member has data, restore a backup (`kinstall restore`); everything written since that backup is lost"})
			}
		case len(facts.Host.State.Resources) == 0 && model.Exists(facts, layout.MemberDirectory(inv)) && !model.Exists(facts, layout.BootstrapFile):
			problems = append(problems, model.Problem{Code: "etcd-leftover-data", Host: h.Name, Summary: fmt.Sprintf("has leftover etcd data in %s, which the new cluster would start with", layout.MemberDirectory(inv)),
				Hint: "check that this is the right machine, and that the earlier cluster is no longer in use: it loses this member. Then move the data aside on the host:\n" + membership.MoveAside(layout.MemberDirectory(inv))})
		default:
			other := initialClusterOf(facts, begun)
			if other != "" && !said[other] {
				said[other] = true
				problems = append(problems, model.Problem{Code: "etcd-bootstrap-differs", Host: h.Name, Summary: fmt.Sprintf("its etcd was bootstrapped with the members %s, but the inventory specifies %s; etcd does not answer", other, membersOf(begun)),
					Hint: fmt.Sprintf("revert the hosts' roles and addresses, and start etcd. If the other members are lost, keep this member's data with `%s`. Only if the first installation was interrupted, move the data aside on each member; the cluster then starts without any objects:\n%s",
						model.RestoreCommand(p.Inventory, "-from", h.Name), membership.MoveAside(layout.MemberDirectory(inv)))})
			}
		}
	}
	return problems
}

// checkNewEtcdCluster reports a problem if the apply could create a second etcd cluster. That can
// happen if reachable hosts would bootstrap etcd while an unreachable host has the existing data.
// The check applies only if kinstall has configured some host before.
//
// There is no risk if a reachable member has etcd data. The other hosts then join its cluster, or
// guessMembers reports that it was bootstrapped with other members.
func checkNewEtcdCluster(v model.View) []model.Problem {
	p, observed := v.Plan, v.Observed
	var founders, silent []string
	atWork := false
	for _, h := range p.Inventory.Hosts {
		facts, ok := observed.Learnt(h.Name)
		member := h.Has(inventory.RoleEtcd)
		switch _, inPlan := observed.Hosts[h.Name]; {
		case !ok && (member || h.Has(inventory.RoleMaster)):
			silent = append(silent, h.Name)
		case ok && member && !LacksData(p.Inventory, facts):
			return nil
		case ok && member && inPlan:
			founders = append(founders, h.Name)
		}
		atWork = atWork || ok && len(facts.Host.State.Resources) > 0
	}
	for _, l := range v.Leaving {
		if _, asked := observed.Learnt(l.Name); !asked {
			silent = append(silent, l.Name)
		}
	}
	if !atWork || len(founders) == 0 || len(silent) == 0 {
		return nil
	}
	return []model.Problem{{Code: "etcd-second-cluster", Host: model.Cluster, Summary: fmt.Sprintf("etcd does not answer, and %s can't be reached: if etcd's data is there, %s would create a second etcd cluster", model.Enumerate(silent), model.Enumerate(founders)),
		Hint: fmt.Sprintf("bring %s back first. If it is lost permanently, restore a backup (`kinstall restore`); everything written since that backup is lost. If there never was a cluster, remove its role or its host block", model.Enumerate(silent))}}
}

// initialClusterOf returns the member list ("NAME=URL, ...") that a host's etcd was bootstrapped
// with, if that list differs from the given set of members. It returns "" if the list is the same
// or unknown.
func initialClusterOf(facts fact.Set, wanted map[string]bool) string {
	members := model.FlagIn(facts, layout.BootstrapFile, "ETCD_INITIAL_CLUSTER")
	if members == "" {
		return ""
	}
	found := map[string]bool{}
	for _, member := range strings.Split(members, ",") {
		found[member] = true
	}
	if !maps.Equal(found, wanted) {
		return membersOf(found)
	}
	return ""
}

var dataDirectoryFlag = regexp.MustCompile(`(?m)^ExecStart=.* "--data-dir=([^"]*)"$`)

// DataDirectoryIn returns the data directory in a host's etcd unit file. It returns "" if that is
// unknown, or if an earlier kinstall version set the directory in etcd.env.
func DataDirectoryIn(facts fact.Set) string {
	found, err := facts.File(layout.EtcdUnitFile)
	if err != nil {
		return ""
	}
	if match := dataDirectoryFlag.FindSubmatch(found.Content); match != nil {
		return string(match[1])
	}
	return ""
}

func membersOf(set map[string]bool) string {
	members := slices.Sorted(maps.Keys(set))
	return strings.Join(members, ", ")
}

// Voters returns the current number of voting etcd members. If etcd did not answer, it counts
// the members in the inventory.
func Voters(v model.View) int {
	list, err := v.Observed.Cluster.EtcdMembers()
	if err != nil {
		return len(v.Plan.Inventory.With(inventory.RoleEtcd))
	}
	voters := 0
	for _, m := range list.Members {
		if !m.Learner {
			voters++
		}
	}
	return voters
}
