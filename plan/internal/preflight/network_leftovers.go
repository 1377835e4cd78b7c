package preflight

import (
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/component"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
)

// externalNetworks lists what external networks leave on a host. A reboot removes all but the files.
var externalNetworks = []struct {
	Code, name, kernel string
	interfaces         string // the prefixes of the names
	files              string // shell patterns
}{
	{Code: "cilium-leftovers", name: "Cilium", kernel: "interfaces, firewall rules, mounts and eBPF programs", interfaces: "cilium_",
		files: "/etc/cni/net.d/*cilium* /etc/sysctl.d/99-zzz-override_cilium.conf /opt/cni/bin/cilium-cni"},
	{Code: "calico-leftovers", name: "Calico", kernel: "interfaces, routes and firewall rules", interfaces: "cali vxlan.calico",
		files: "/etc/cni/net.d/*calico* /opt/cni/bin/calico* /var/lib/calico"},
}

// interfacesScript prints the names of the host's network interfaces.
const interfacesScript = `sed -n 's/^ *\([^ :]*\):.*/\1/p' /proc/self/net/dev`

// NetworkLeftoversQuery returns the query that NetworkLeftovers needs.
func NetworkLeftoversQuery() fact.Query {
	return fact.Query{Kind: fact.KindCondition, Name: "interfaces", Script: interfacesScript}
}

// NetworkLeftovers returns a warning for each external network that stays on a host after a reset.
func NetworkLeftovers(host string, facts fact.Set) []model.Problem {
	names, _ := facts.Condition(NetworkLeftoversQuery().Name)
	return judgeInterfaces(host, names, " stay after the reset", "to get a clean machine, run this on the host afterwards:")
}

func judgeInterfaces(host string, names []string, effect, hint string) (found []model.Problem) {
	for _, n := range externalNetworks {
		if slices.ContainsFunc(strings.Fields(n.interfaces), func(prefix string) bool {
			return slices.ContainsFunc(names, func(name string) bool { return strings.HasPrefix(name, prefix) })
		}) {
			found = append(found, model.Problem{Code: n.Code, Host: host, Summary: n.name + "'s files, " + n.kernel + effect, Hint: hint + "\nrm -rf " + n.files + "; reboot"})
		}
	}
	return found
}

func networkLeftovers() HostCondition {
	return HostCondition{
		Name:   "networks",
		State:  "Cilium or Calico has run on the host since its last boot, and its rules would handle the traffic of the new pods",
		Remedy: "check that no cluster uses the host, then remove the network's files and reboot",
		on:     component.OnBridged,
		Script: beforeInstall + interfacesScript + " | grep -e cilium -e cali",
		evaluate: func(_ *model.Index, host inventory.Host, lines []string, _ fact.Host) []model.Problem {
			return judgeInterfaces(host.Name, lines, " are still on the host, and would handle the traffic of pods",
				"first check that no cluster still uses this host, because its pods would lose their network. Then run:")
		},
	}
}
