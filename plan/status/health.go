package status

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/health"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// health adds the plan's health findings, and reports an API that could not be queried.
func (j *judge) health() {
	for _, f := range j.Health {
		if f.Code == "daemon-hangs" && strings.HasPrefix(f.Summary, layout.EtcdProxyUnit) && j.Observed.Vitals[f.Host].APIErr != nil {
			continue // the finding about the API server has it
		}
		severity := Error
		if f.Unknown {
			severity = Unknown
		}
		j.find(severity, f.Code, f.Host, f.Summary, f.Hint)
	}
	if err := j.Observed.ClusterErr; err != nil {
		j.find(Unknown, "api-unknown", "", "could not check the nodes and the objects of the cluster: "+err.Error(), hintOf(err))
	}
	if found, err := j.Observed.Cluster.Health(); err == nil && len(found.Denials) > 0 {
		j.doc.Notes = append(j.doc.Notes, "admission denied the test pod (a dry run), so later admission checks were not tested: "+found.Denials[0])
	}
}

// problems adds whatever blocks a plan, unless it is a finding already.
func (j *judge) problems() {
	known := slices.Clone(j.doc.Findings)
	for _, p := range j.Problems {
		if j.mayBeFromPlaceholder(p) {
			j.doc.Problems--
		} else if !slices.ContainsFunc(known, func(f Finding) bool {
			return p.Code == "etcd-full" && f.Code == "etcd-alarm" || f.Code == p.Code && (len(f.Hosts) == 0 || slices.Contains(f.Hosts, p.Host))
		}) {
			j.find(Warning, p.Code, p.Host, p.Summary, p.Hint)
		}
	}
}

// partialLosses reports the Services that fail only at times. It must run last, because any other
// failure, such as a node that is down, may explain that.
func (j *judge) partialLosses() {
	if slices.ContainsFunc(j.doc.Findings, func(f Finding) bool { return f.Severity != Warning }) {
		return
	}
	for _, f := range health.PartialLosses(j.inventory, j.Observed) {
		j.find(Error, f.Code, f.Host, f.Summary, f.Hint)
	}
}

// brokenBinaries reports the installed programs that can't run. The next pod or restart may need them.
func (j *judge) brokenBinaries() {
	for _, item := range j.Items {
		a, ok := item.Step.Resource.(resource.Artifact)
		if !ok {
			continue
		}
		facts := j.Observed.Facts(item.Step.Host)
		record, _ := facts.Host.State.Record(string(a.ID()))
		for _, m := range a.Members {
			file, err := facts.File(m.To)
			if err != nil || record.Files[m.To] == "" {
				continue
			}
			hint := "`kinstall apply " + j.file + "` installs it again"
			if !file.Exists {
				j.find(Error, "binary-deleted", item.Step.Host, m.To+" was deleted", hint)
				break
			}
			if m.Damaged(file) {
				j.find(Error, "binary-damaged", item.Step.Host, m.To+" is empty or not executable", hint)
				break
			}
		}
	}
}

// slowDisks reports the etcd members whose disk is too slow, or has recently been.
func (j *judge) slowDisks() {
	for _, h := range j.inventory.With(inventory.RoleEtcd) {
		hint := "find what else uses the disk of " + j.inventory.Etcd.DataDir + " (`iostat -x 1`), or give etcd a faster disk. etcd needs less than 10 ms"
		if mean := j.Observed.Vitals[h.Name].SlowSync; mean > 0 {
			j.find(Error, "etcd-disk-slow", h.Name, fmt.Sprintf("etcd's disk is too slow: fdatasync now takes %d ms", mean.Milliseconds()), j.withFirstAid(h.Name, hint))
		} else if slow := health.SlowDisk(j.Observed.Facts(h.Name)); slow != "" {
			j.find(Warning, "etcd-disk-slow", h.Name, slow, hint)
		}
	}
}

// upstreams reports the CoreDNS pods that get no answer from any upstream server.
func (j *judge) upstreams() {
	for _, host := range j.Plan.Hosts() {
		found := health.SilentUpstreams(j.Observed.Facts(host), health.UpstreamsQuery)
		text := "CoreDNS gets no answer from " + found.Servers + ", so pods can't resolve external names"
		switch {
		case found.Servers == "":
		case found.HostReaches:
			j.find(Error, "dns-upstreams-silent", host, text, "the node itself gets an answer, so check what handles the traffic of pods: NetworkPolicies in kube-system, masquerading and the node's rules for forwarded packets")
		case found.Needed || len(j.inventory.DNS.Upstreams) > 0:
			j.find(Error, "dns-upstreams-silent", host, text, "the node gets no answer either: repair these servers, or list others in `dns { upstreams }`. If no external name must resolve, set `upstreams = []`")
		case !slices.Contains(j.doc.Notes, text): // nothing has asked for such a name
			j.doc.Notes = append(j.doc.Notes, text)
		}
	}
}

// withOutput adds the last line that a failed unit's own program has logged.
func withOutput(text string, facts fact.Set, name string) string {
	unit, _ := facts.Unit(name)
	for _, line := range slices.Backward(strings.Split(unit.Log, "\n")) {
		if !strings.Contains(line, name) && !strings.HasPrefix(line, "Failed to start") { // systemd's lines
			return because(text, line)
		}
	}
	return text
}

// etcdUnknown reports whether etcd's health is unknown: kinstall could not query etcd, but has no
// evidence that etcd is down. In that case it adds an etcd section without members to the document.
func (j *judge) etcdUnknown() bool {
	members := j.inventory.With(inventory.RoleEtcd)
	if _, err := j.Observed.Cluster.EtcdMembers(); err == nil || len(members) == 0 || j.EtcdStopped() {
		return false
	}
	if j.Observed.Cluster.EtcdError() == "" {
		// Add a finding only if the etcd query returned no error. j.health reports such errors.
		if !slices.ContainsFunc(members, func(h *inventory.Host) bool { return j.Unreachable[h.Name] != nil }) {
			return false
		}
		j.find(Unknown, "etcd-unknown", "", "could not check etcd: no running member is on a host that can be reached", "")
	}
	for _, h := range members { // a timeout alone is no evidence, because all members may be slow
		if process := health.EtcdProcessOf(j.Observed.Facts(h.Name)); process.Frozen || process.Syncing && j.Observed.Vitals[h.Name].EtcdSilent {
			t := j.memberTrouble(h.Name)
			j.find(Error, "etcd-member-down", h.Name, because("its etcd member is down", t.text), t.hint)
		}
	}
	j.doc.Etcd = &Etcd{Members: []Member{}, Quota: plan.EtcdQuota(j.inventory), Alarms: []string{}}
	return true
}

// memberUnknown reports whether a host's etcd member could not be checked because the host's sshd
// forbids port forwarding. In that case it also adds a finding.
func (j *judge) memberUnknown(host string) bool {
	closed := j.Observed.Hosts[host].SSH.Closed
	if len(closed) > 0 {
		j.find(Unknown, "ssh-forwarding", host, "could not check its etcd member: sshd does not forward connections to "+strings.Join(closed, ", "),
			"`kinstall plan "+j.file+"` shows the setting to change")
	}
	return len(closed) > 0
}

// isUnknown reports whether err means that a check could not run, rather than that the check
// failed.
func isUnknown(err error) bool { return errors.As(err, new(*fact.UnknownError)) }
