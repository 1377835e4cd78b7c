package preflight

import (
	_ "embed"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/component"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// The function overrides returns the checks for files and rules that would override kinstall's
// configuration.
func overrides() []HostCondition {
	return []HostCondition{
		{
			Name:     "drop-ins",
			State:    "a systemd drop-in overrides the command line of a unit that kinstall writes, as the kubeadm package does for the kubelet",
			Remedy:   "mask the drop-in with a link of the same name, or rename it; packages can stay installed",
			Script:   dropInsScript,
			args:     unitsWritten,
			evaluate: judgeDropIns,
		},
		{
			Name:   "modules",
			State:  "a file in modprobe.d prevents a kernel module from loading at boot (some hardening guides block the module overlay)",
			Remedy: "remove the line",
			on:     component.OnContainers,
			Script: `names=
for m; do names="$names${names:+|}$m"; done
grep -s -H -E "^[[:blank:]]*install[[:blank:]]+($names)[[:blank:]]+(/usr)?/bin/(true|false)" /etc/modprobe.d/*.conf /run/modprobe.d/*.conf /usr/local/lib/modprobe.d/*.conf /usr/lib/modprobe.d/*.conf`,
			args: func(p *model.Index, host inventory.Host) []string {
				var names []string
				for _, s := range p.ByHost[host.Name] {
					if m, ok := s.Resource.(resource.Module); ok {
						names = append(names, strings.ReplaceAll(m.Name, "_", "[_-]"))
					}
				}
				return names
			},
			evaluate: func(_ *model.Index, host inventory.Host, lines []string, _ fact.Host) []model.Problem {
				var found []model.Problem
				for _, line := range lines {
					file, rule, _ := strings.Cut(line, ":")
					words := strings.Fields(rule)
					if len(words) < 2 {
						continue
					}
					found = append(found, model.Problem{
						Code: "module-blocked", Host: host.Name, Summary: fmt.Sprintf("%s prevents loading the kernel module %s, which containers need: %s", file, words[1], strings.Join(words, " ")),
						Hint: fmt.Sprintf("remove that line from the file:\nsed -i '/^[[:blank:]]*install[[:blank:]]*%s[[:blank:]]/d' %s", words[1], model.ShellWord(file)),
					})
				}
				return found
			},
		},
		{
			Name:   "forwarding",
			State:  "the host's firewall drops forwarded packets, including pod traffic, and rules in other tables can't override that; typical causes are nftables.conf templates and iptables-legacy rules left by Docker",
			Remedy: "allow forwarding for the pod network; the plan prints the command",
			on:     component.OnBridged,
			// The script looks for chains that drop forwarded packets by default. It skips the
			// iptables FORWARD chain, because kinstall adds its own rules there. It also skips a
			// chain that accepts more than replies and pings, because that chain may accept pod
			// traffic. On a running cluster, the network check pods test connectivity instead.
			Script: beforeInstall + forwardingScript,
			evaluate: func(p *model.Index, host inventory.Host, lines []string, _ fact.Host) []model.Problem {
				pods := p.Inventory.Cluster.PodCIDR
				var found []model.Problem
				for _, line := range lines {
					what, rule := "the chain "+line+" of its nftables", "nft insert rule "+line+" ip %s "+pods.String()+" accept"
					from, to := "saddr", "daddr"
					if line == "legacy" {
						what, rule = "the chain FORWARD of its iptables-legacy", "iptables-legacy -I FORWARD %s "+pods.String()+" -j ACCEPT"
						from, to = "-s", "-d"
					}
					found = append(found, model.Problem{
						Code: "forwarding-dropped", Host: host.Name, Summary: what + " drops forwarded packets, including pod traffic",
						Hint: "allow forwarding for the pod network, and add the same rules to the firewall's boot configuration:\n" + fmt.Sprintf(rule, from) + " && " + fmt.Sprintf(rule, to),
					})
				}
				return found
			},
		},
	}
}

// unitsWritten returns the units whose files kinstall writes on a host.
func unitsWritten(p *model.Index, host inventory.Host) []string {
	var units []string
	for _, s := range p.ByHost[host.Name] {
		if f, ok := s.Resource.(resource.File); ok && path.Dir(f.Path) == layout.UnitDirectory {
			units = append(units, path.Base(f.Path))
		}
	}
	slices.Sort(units)
	return units
}

// judgeDropIns reports systemd drop-ins that override kinstall's units. The script's output lists
// the paths of all drop-ins, followed by their overriding lines as PATH:LINE. A drop-in is ignored
// if /etc has a file of the same name, because systemd then reads only the file in /etc.
func judgeDropIns(_ *model.Index, host inventory.Host, lines []string, _ fact.Host) []model.Problem {
	var found []model.Problem
	said := map[string]bool{}
	for _, line := range lines {
		file, what, isLine := strings.Cut(line, ":")
		unit := path.Base(path.Dir(file))
		mask := layout.UnitDirectory + "/" + unit + "/" + path.Base(file)
		if !isLine || said[file] || file != mask && slices.Contains(lines, mask) {
			continue
		}
		said[file] = true
		setting, _, _ := strings.Cut(strings.TrimSpace(what), "=")
		commands := "mv " + model.ShellWord(file) + " " + model.ShellWord(file+".disabled")
		if !strings.HasPrefix(file, "/etc/") { // mask the file instead of renaming it, because a package upgrade would reinstall it
			commands = "mkdir -p " + path.Dir(mask) + " && ln -s /dev/null " + model.ShellWord(mask)
		}
		found = append(found, model.Problem{
			Code: "unit-overridden", Host: host.Name, Summary: fmt.Sprintf("%s overrides %s of kinstall's %s", file, strings.TrimSpace(setting), strings.TrimSuffix(unit, ".d")),
			Hint: "disable the drop-in:\n" + commands + " && systemctl daemon-reload",
		})
	}
	return found
}

//go:embed drop_ins.sh
var dropInsScript string

//go:embed forwarding.sh
var forwardingScript string
