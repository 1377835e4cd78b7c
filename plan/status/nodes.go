package status

import (
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
)

// The method nodes adds the status of each host's Node object to the document. It also reports
// problems that would prevent pods from working.
func (j *judge) nodes() {
	for i := range j.doc.Hosts {
		host := &j.doc.Hosts[i]
		found, err := j.Observed.Cluster.Node(host.Name)
		h, _ := j.inventory.Host(host.Name)
		if err != nil || !h.IsNode() {
			continue // the API is unavailable, or the host is not a node
		}
		if !found.Exists {
			if j.installed(host.Name) {
				j.find(Error, "node-not-registered", host.Name, "is not registered as a node", "`kinstall apply "+j.file+"` registers it again")
			}
			continue
		}
		host.Node = &Node{Ready: found.Ready, Trouble: found.Trouble(), Cordoned: found.Unschedulable}
		if own := j.Observed.Facts(host.Name).Host.MachineID; j.installed(host.Name) && found.Ready && own != "" && found.MachineID != "" && found.MachineID != own {
			j.find(Error, "node-cloned", host.Name, "two machines act as this node: its status comes from the machine ID "+found.MachineID+", and the host has "+own,
				"find the copy of the host's disk by its /etc/machine-id. Turn it off, and reinstall its operating system; leave "+host.Name+" as it is")
		}
		if host.Node.Trouble == "" || host.Error != "" {
			continue
		}
		cause, hint := host.Node.Trouble, fact.Hint(host.Node.Trouble)
		if t, ok := j.blame(host.Name, plan.KubeletUnit); ok {
			cause, hint = because(t.text, cause), t.hint
		}
		j.find(Error, "node-unhealthy", host.Name, cause, hint)
	}
	for _, u := range j.Plan.Unusable(j.Observed) {
		host := ""
		if u.Step.Kind() == resource.KindNode {
			_, id, _ := strings.Cut(string(u.Step), "/")
			host = resource.ID(id).Name()
			if slices.ContainsFunc(j.doc.Hosts, func(h Host) bool { return h.Name == host && h.Node != nil && h.Node.Trouble != "" }) {
				continue // the first loop has reported this node
			}
			if slices.Contains(j.LayerRepairs(), host) {
				continue // j.health reports the cause
			}
			j.find(Error, u.Code, host, u.Text, u.Hint)
			continue
		}
		j.find(Error, u.Code, "", u.String(), u.Hint)
	}
}
