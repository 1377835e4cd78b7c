package status

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/resource"
)

// fullDisk is the disk usage, in percent, that causes a warning. Kubelets delete images at 85% and
// evict pods at 90%.
const fullDisk = 88

func (j *judge) hosts() {
	changes := map[string]int{}
	for _, item := range j.Items {
		if item.Change.Changes() {
			changes[item.Step.Host]++
		}
	}
	unreachable := Error
	if len(j.Unreachable) == len(j.Plan.Hosts()) {
		unreachable = Unknown // if no host responds, the likely cause is the workstation's network
	}
	for _, name := range j.Plan.Hosts() {
		h, _ := j.inventory.Host(name)
		host := Host{Name: name, Address: h.Address.String(), Changes: changes[name]}
		if err := j.Unreachable[name]; err != nil {
			host.Error = because("can't be reached", err.Error(), name+": ")
			j.find(unreachable, "host-unreachable", name, host.Error, j.unreachableHint(name, err))
			j.doc.Hosts = append(j.doc.Hosts, host)
			continue
		}
		observed := j.Observed.Hosts[name]
		host.New, host.ClockAhead, host.Disk = !j.installed(name), observed.Skew.Seconds(), fullest(observed.Facts.Host)
		if d := host.Disk; d != nil && d.Used >= fullDisk {
			j.find(Warning, "disk-almost-full", name, fmt.Sprintf("%s is %d %% full, %s are free", d.Path, d.Used, Size(d.Free)), "`du -xhd2 "+d.Path+" | sort -h | tail` shows the largest directories")
		}
		j.doc.Hosts = append(j.doc.Hosts, host)
	}
	for _, p := range j.ClocksOff() {
		j.find(Warning, p.Code, p.Host, p.Summary, p.Hint)
	}
}

// missingRules adds a note about firewall rules that another program has deleted. The repair timer
// restores them, but until then they may explain other findings.
func (j *judge) missingRules() {
	var hosts []string
	for item := range model.ChangesOf[resource.FirewallRule](j.Items) {
		if !slices.Contains(hosts, item.Step.Host) && slices.ContainsFunc(item.Change.Reasons, func(r resource.Reason) bool { return r.Cause == resource.Drift }) {
			hosts = append(hosts, item.Step.Host)
		}
	}
	if len(hosts) > 0 {
		j.doc.Notes = append(j.doc.Notes, fmt.Sprintf("kinstall's firewall rules are missing on %s, for example after a firewall reload, so connections may fail. "+
			"If kinstall-repair.timer does not restore them within a minute, run `kinstall apply %s`", someHosts(hosts), j.file))
	}
}

// unreachableHint points at the machine, and not at the workstation's network, if the cluster can't
// reach the host either.
func (j *judge) unreachableHint(host string, err error) string {
	if v := j.Observed.Vitals[host]; v.Unreachable && v.KubeletSilent {
		return "the API server can't reach it either: check the machine's power and network, or its console"
	}
	if hintOf(err) == "" && len(j.Unreachable) == 1 && len(j.Observed.Vitals) > 1 {
		return "the other hosts answer: check this machine's sshd, power and network, or its console"
	}
	return hintOf(err)
}

// The function fullest returns the host's file system with the highest usage, or nil if none is
// known.
func fullest(h fact.Host) *Disk {
	var disk *Disk
	for _, path := range slices.Sorted(maps.Keys(h.DiskUsed)) {
		if used := h.DiskUsed[path]; disk == nil || used > disk.Used {
			disk = &Disk{path, used, h.DiskFree[path]}
		}
	}
	return disk
}

// Size formats a number of bytes: "3.1 GiB".
func Size(bytes int64) string {
	value, unit := float64(bytes)/(1<<20), "MiB"
	if value >= 1024 {
		value, unit = value/1024, "GiB"
	}
	if value < 10 {
		return fmt.Sprintf("%.1f %s", value, unit)
	}
	return fmt.Sprintf("%.0f %s", value, unit)
}

// process is a unit or a static pod of a host.
type process struct{ host, name string }

type trouble struct{ text, hint string }

// programsInTrouble returns the units and static pods that kinstall started and that are down or
// keep crashing.
func programsInTrouble(d *plan.Delta) map[process]trouble {
	found := map[process]trouble{}
	for _, item := range d.Items {
		var name, text, hint string
		switch r := item.Step.Resource.(type) {
		case resource.Unit:
			unit, err := d.Observed.Facts(item.Step.Host).Unit(r.Name)
			if err != nil {
				continue
			}
			if name, text = r.Name, unit.Trouble(); text == "" && !unit.Running() && !unit.Starting() {
				if text = "is " + unit.ActiveState; r.Name != etcdUnit { // etcd may have stopped for lack of data
					hint = "`kinstall apply " + model.ShellWord(d.Plan.Inventory.Path) + "` starts it"
				}
			} else if text != "" && item.Change.Hint == "" && r.Name != etcdUnit {
				text = withOutput(text, d.Observed.Facts(item.Step.Host), r.Name)
			}
		case resource.StaticPod:
			pod, err := d.Observed.Facts(item.Step.Host).Pod(r.Name)
			if err != nil {
				continue
			}
			name, text = r.Name, pod.Trouble()
		}
		if text != "" && started(d, item) {
			found[process{item.Step.Host, name}] = trouble{name + " " + text, cmp.Or(item.Change.Hint, hint)}
		}
	}
	return found
}

// The function started reports whether kinstall has started the item's unit or static pod before.
// The host's state file then has a record of it.
func started(d *plan.Delta, item plan.Item) bool {
	return d.Observed.Facts(item.Step.Host).Host.State.Resources[string(item.Step.Resource.ID())] != nil
}

// The method blame returns the failure of a unit or static pod, so that the caller can name it as
// the cause of a finding. The method removes the failure from j.programs, so that otherPrograms
// does not report it again.
func (j *judge) blame(host, name string) (trouble, bool) {
	p := process{host, name}
	t, ok := j.programs[p]
	delete(j.programs, p)
	return t, ok
}

// otherPrograms reports the failing processes that no other finding has mentioned.
func (j *judge) otherPrograms() {
	for _, p := range slices.SortedFunc(maps.Keys(j.programs), func(a, b process) int {
		return slices.Compare([]string{a.name, a.host}, []string{b.name, b.host})
	}) {
		j.find(Error, "component-down", p.host, j.programs[p].text, j.programs[p].hint)
	}
}
