package apply

import (
	"cmp"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/internal/preflight"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// Departures returns the hosts to remove from the cluster, sorted by name. These are the hosts that
// the control-plane nodes have recorded and that the inventory no longer lists. A plan with -limit
// removes no hosts.
func (Ordinary) Departures(p *model.Index, observed model.Observed) []model.Departure {
	if p.Limited {
		return nil
	}
	var leaving []model.Departure
	for id, record := range p.ClusterState(observed).Resources {
		id := resource.ID(id)
		if _, stays := p.Host(id.Name()); id.Kind() != resource.KindHost || stays || record.Host == nil {
			continue
		}
		leaving = append(leaving, model.Departure{Name: id.Name(), HostRecord: *record.Host, Forgotten: slices.Contains(p.Forgotten, id.Name())})
	}
	slices.SortFunc(leaving, func(a, b model.Departure) int { return strings.Compare(a.Name, b.Name) })
	return leaving
}

// hostRecord returns the information about a host that the control-plane nodes store: its
// addresses, SSH login and roles. kinstall needs it to remove the host after the host is deleted
// from the inventory. The result is empty if the host was not reached.
func hostRecord(p *model.Index, name string, observed model.Observed) fact.Record {
	o, ok := observed.Hosts[name]
	h, _ := p.Host(name)
	if !ok || o.Err != nil {
		return fact.Record{}
	}
	return fact.Record{Host: &fact.HostRecord{
		Address: h.Address.String(), SSHAddress: h.SSH.Address, Port: h.SSH.Port, User: h.SSH.User, Become: h.SSH.Become,
		HostKey: cmp.Or(o.HostKey, h.SSH.Fingerprint), Roles: h.Roles,
	}}
}

// Hosts returns the names of the delta's hosts. The plan's hosts come first, in inventory order.
// They are followed by the reachable hosts that are being removed.
func (d *Delta) Hosts() []string {
	names := d.Plan.Hosts()
	for _, l := range d.Leaving {
		if o, asked := d.Observed.Leaving[l.Name]; asked && o.Err == nil && !l.Forgotten {
			names = append(names, l.Name)
		}
	}
	return names
}

// CheckDepartures reports problems that block the removal of hosts.
func CheckDepartures(p *model.Index, observed model.Observed, leaving []model.Departure) []model.Problem {
	var problems []model.Problem
	inv := p.Inventory
	for _, l := range leaving {
		forget := fmt.Sprintf("if the machine is permanently lost, use -forget %s", l.Name)
		prefix := "was removed from the inventory, "
		if l.Block != nil {
			forget = fmt.Sprintf("if the machine is permanently lost, remove its block and apply with -forget %s", l.Name)
			prefix = "is being removed, "
		}
		say := func(code, hint, format string, args ...any) {
			problems = append(problems, model.Problem{Code: code, Host: l.Name, Summary: prefix + fmt.Sprintf(format, args...), Hint: hint})
		}
		o := observed.Leaving[l.Name]
		if i := slices.IndexFunc(inv.Hosts, func(h inventory.Host) bool {
			return h.Address.String() == l.Address && h.SSH.Port == l.Port
		}); i >= 0 && !l.Forgotten {
			say("host-renamed", "a node's name can't change: name the host "+l.Name+" again; or remove it from the inventory, apply, and then add it under its new name",
				"but %s has its address %s: a host can't be renamed", inv.Hosts[i].Name, l.Address)
			continue
		}
		if e := inv.Cluster.Endpoint; e.Host == l.Address || e.Address.IsValid() && e.Address.String() == l.Address {
			say("removal-of-endpoint", "first point `endpoint` to a remaining host, or to a load balancer on one",
				"but cluster.endpoint points to it (%s): all API clients would lose access", e)
		}
		if inv.Kubernetes() {
			switch node, err := observed.Cluster.Node(l.Name); {
			case err != nil && (slices.Contains(l.Roles, inventory.RoleMaster) || slices.Contains(l.Roles, inventory.RoleWorker)):
				say("removal-no-api", "make the API server available first", "but its node can't be drained: the API server does not answer")
			case node.Exists && !l.Forgotten:
				problems = append(problems, preflight.BarePods(l.Name, node.Pods)...)
				if arriving := arriving(p, observed); inv.Network.Bridged() && len(arriving) > 0 {
					hint := "make one change at a time: restore the host block and apply, then remove the block"
					if l.Block != nil {
						hint = fmt.Sprintf("if %s was already reset, remove its block first; otherwise run apply first", strings.Join(arriving, ", "))
					}
					say("removal-with-addition", hint,
						"but the same apply adds %s: pod routes would change on all hosts before this node is drained", strings.Join(arriving, ", "))
				}
			}
		}
		switch state := o.Facts.Host.State; {
		case l.Forgotten:
		case o.Err != nil:
			say("removal-unreachable", "make the host reachable and apply again; or, "+forget, "but can't be reached at %s: %s", net.JoinHostPort(cmp.Or(l.SSHAddress, l.Address), strconv.Itoa(l.Port)), strings.TrimPrefix(o.Err.Error(), l.Name+": "))
		case state.Cluster != "" && state.Cluster != inv.Cluster.Name:
			say("removal-other-cluster", "remove its record from this cluster: -forget "+l.Name, "but now belongs to the cluster %q", state.Cluster)
		}
	}
	return append(problems, checkMasters(p, observed)...)
}

// arriving returns the sorted names of the nodes that have not joined the cluster yet.
func arriving(p *model.Index, observed model.Observed) []string {
	var names []string
	for _, h := range p.Inventory.Nodes() {
		if node, err := observed.Cluster.Node(h.Name); err == nil && !node.Exists {
			names = append(names, h.Name)
		}
	}
	slices.Sort(names)
	return names
}

// CodeSecondCluster is the code of the problem that checkMasters reports.
const CodeSecondCluster = "second-cluster"

// checkMasters reports a problem if all control-plane nodes in the inventory are new, but other
// hosts already belong to a running cluster. Applying that inventory would create a second cluster.
func checkMasters(p *model.Index, observed model.Observed) []model.Problem {
	if p.Limited || !p.Inventory.Kubernetes() {
		return nil
	}
	nodes := map[string]bool{} // hosts on which kinstall has started a kubelet
	for name, o := range observed.Hosts {
		if o.Err != nil {
			if h, _ := p.Host(name); h.Has(inventory.RoleMaster) {
				return nil // the unreachable host may be an existing control-plane node
			}
		}
		if state := o.Facts.Host.State; state.Resources[string(layout.UnitID(layout.KubeletUnit))] != nil && cmp.Or(state.Cluster, p.Inventory.Cluster.Name) == p.Inventory.Cluster.Name {
			nodes[name] = true
		}
	}
	for _, h := range model.ControlPlane(p.Inventory) {
		if nodes[h.Name] {
			return nil
		}
	}
	if len(nodes) == 0 {
		return nil
	}
	names := slices.Sorted(maps.Keys(nodes))
	return []model.Problem{{Code: CodeSecondCluster, Host: model.Cluster, Summary: fmt.Sprintf("all control-plane nodes in the inventory are new, but %s %s of an existing cluster: this would create a second cluster", strings.Join(names, ", "), map[bool]string{true: "is a node", false: "are nodes"}[len(names) == 1]),
		Hint: "keep a healthy control-plane node until the new ones run: add them, apply, and then remove the old ones. If the old ones are permanently lost, restore a backup; without one, reinstall the nodes"}}
}
