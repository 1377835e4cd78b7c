// Package starter proposes an inventory that fits a set of machines, for `kinstall init`. It only
// decides: the command collects the facts.
package starter

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/kinstall/kinstall/cmd/internal/kubeadm/convert"
	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
)

// MaxMachines is the number of nodes that fit into the proposed pod network.
const MaxMachines = 256

// Machine is one argument of the command.
type Machine struct {
	Argument string
	Login    convert.Login
	Observed plan.Observation // the answers to Queries

	name    string
	address netip.Addr
}

func (m Machine) facts() *fact.Host { return &m.Observed.Facts.Host }

// Queries returns what Propose needs to know about each machine.
func Queries() []fact.Query {
	return append(slices.Concat(plan.PolicyQueries(), plan.FirewallQueries()), downloadsQuery(),
		fact.Query{Kind: fact.KindCondition, Name: "kubeadm", Script: "cd /etc/kubernetes && ls admin.conf kubelet.conf"},
		fact.Query{Kind: fact.KindCondition, Name: "resolvers", Script: `awk '$1 == "nameserver" { print $2 }' /etc/resolv.conf /run/systemd/resolve/resolv.conf`})
}

// Proposal is an inventory in the making. The caller may change the exported fields.
type Proposal struct {
	ControlPlane int  // the first machines are control-plane nodes
	Dedicated    bool // control-plane nodes run no other pods
	// IsSSHAlias reports whether the user's SSH configuration has an entry for a name. Such a host
	// gets an SSH address, because that entry was not used for the login.
	IsSSHAlias func(name string) bool

	machines       []Machine
	renames        bool
	pods, services network
	tunnels        string // why the pod network needs tunnels, or ""
	mtu            int    // between the machines
	unmeasured     bool   // the MTU of some path is unknown
	// choices lists the sets of addresses that the cluster could use, best first. The last one needs
	// no test. Each set has an address for each machine.
	choices  [][]netip.Addr
	unproven string // why a private network was not chosen, or ""
}

// Propose chooses the names, addresses, roles and networks. It reports all unusable machines.
func Propose(machines []Machine) (*Proposal, error) {
	if err := checkUnused(machines); err != nil {
		return nil, err
	}
	p := &Proposal{machines: machines, ControlPlane: 1}
	if len(machines) >= 3 {
		p.ControlPlane = 3
	}
	p.chooseNames()
	if err := p.chooseAddresses(); err != nil {
		return nil, err
	}
	return p, p.chooseNetworks()
}

// checkUnused refuses machines that are part of a cluster.
func checkUnused(machines []Machine) error {
	var problems []error
	for _, m := range machines {
		files, _ := m.Observed.Facts.Condition("kubeadm")
		switch cluster := m.facts().State.Cluster; {
		case cluster != "":
			problems = append(problems, fmt.Errorf("%s belongs to the cluster %q; use that cluster's inventory, or reset it first", m.Argument, cluster))
		case slices.Contains(files, "admin.conf"):
			problems = append(problems, fmt.Errorf("%s runs a kubeadm cluster; to take it over: kinstall import %[1]s", m.Argument))
		case len(files) > 0:
			problems = append(problems, fmt.Errorf("%s is a node of a kubeadm cluster; to take it over, run kinstall import with a control-plane node", m.Argument))
		}
	}
	return errors.Join(problems...)
}

// chooseNames uses the hostnames, without their domains. It numbers those that are not unique.
func (p *Proposal) chooseNames() {
	count := map[string]int{}
	for i, m := range p.machines {
		name, _, _ := strings.Cut(strings.ToLower(m.facts().Hostname), ".")
		if name == "localhost" || name == plan.Cluster || name == plan.Operator || len(validation.IsDNS1123Label(name)) > 0 {
			name = "node"
			count[name]++ // always numbered
		}
		p.machines[i].name = name
		count[name]++
	}
	for i, m := range p.machines {
		for n := 1; count[m.name] > 1; n++ {
			if name := fmt.Sprintf("%.59s-%d", m.name, n); count[name] == 0 {
				p.machines[i].name, count[name], p.renames = name, 1, true
				break
			}
		}
	}
}
