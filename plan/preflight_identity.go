package plan

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan/inventory"
)

// identity is what tells one machine from another.
type identity struct {
	host      string
	machineID string // "" if not known
	hostKey   string // fingerprint; "" if not known
	addresses []string
}

// machineIDForm is that of machine-id(5). Images that were never booted have
// other words there.
var machineIDForm = regexp.MustCompile(`^[0-9a-f]{32}$`)

func (o Observed) identity(h inventory.Host) identity {
	// A pinned fingerprint is known without asking.
	id := identity{host: h.Name, hostKey: strings.TrimRight(h.SSH.Fingerprint, "=")}
	observation, ok := o.Hosts[h.Name]
	if !ok {
		observation, ok = o.Elsewhere[h.Name]
	}
	if !ok || observation.Err != nil {
		return id
	}
	if observation.HostKey != "" {
		id.hostKey = observation.HostKey
	}
	if found := observation.Facts.Host.MachineID; machineIDForm.MatchString(found) {
		id.machineID = found
	}
	id.addresses = slices.Sorted(slices.Values(observation.Facts.Host.Addresses))
	return id
}

// checkIdentities finds hosts of the inventory that are one machine, or that
// pass for one: two names that lead to the same machine, and clones. Hosts
// behind one address, on ports of their own, are told apart as any others are.
func checkIdentities(p *Plan, observed Observed) []Problem {
	var all []identity
	for _, h := range p.Inventory.Hosts {
		all = append(all, observed.identity(h))
	}
	var problems []Problem
	said := map[string]bool{} // groups of hosts that were named as one machine
	for _, group := range sharing(all, func(i identity) string { return i.machineID }) {
		others, id := othersOf(group), group[0].machineID
		if oneMachine(group) {
			said[group[0].host+" "+others] = true
			problems = append(problems, Problem{group[0].host, fmt.Sprintf("is the same machine as %s: the machine-id %s and the addresses %s are the same", others, id, strings.Join(group[0].addresses, ", ")),
				"name each machine once: correct the address, port or bastion of one of them, or take it out of the inventory"})
			continue
		}
		problems = append(problems, Problem{group[0].host, fmt.Sprintf("has the same machine-id as %s: %s", others, id),
			"first check that the addresses lead to different machines. If they are clones, give all but one a new machine-id. This reboots the machine, and its DHCP address may change:\n" +
				"rm -f /etc/machine-id /var/lib/dbus/machine-id && systemd-machine-id-setup && reboot"})
	}
	for _, group := range sharing(all, func(i identity) string { return i.hostKey }) {
		if said[group[0].host+" "+othersOf(group)] {
			continue
		}
		problems = append(problems, Problem{group[0].host, fmt.Sprintf("shows the same SSH host key as %s: %s", othersOf(group), group[0].hostKey),
			"if these are one machine, list it once. If they are clones, give all but one new host keys. The old keys are lost, so update known_hosts on every client:\n" +
				"rm -f /etc/ssh/ssh_host_* && ssh-keygen -A && systemctl restart ssh"})
	}
	return problems
}

// sharing returns groups of hosts for which something known is the same, in inventory
// order.
func sharing(all []identity, of func(identity) string) [][]identity {
	groups := map[string][]identity{}
	for _, i := range all {
		groups[of(i)] = append(groups[of(i)], i)
	}
	var shared [][]identity
	for _, i := range all {
		if group := groups[of(i)]; of(i) != "" && len(group) > 1 && group[0].host == i.host {
			shared = append(shared, group)
		}
	}
	return shared
}

// oneMachine tells one machine under several names from clones: it has one set
// of addresses.
func oneMachine(group []identity) bool {
	for _, i := range group[1:] {
		if !slices.Equal(i.addresses, group[0].addresses) {
			return false
		}
	}
	return len(group[0].addresses) > 0
}

// othersOf names the hosts of a group but the first.
func othersOf(group []identity) string {
	var names []string
	for _, i := range group[1:] {
		names = append(names, i.host)
	}
	return enumerate(names)
}
