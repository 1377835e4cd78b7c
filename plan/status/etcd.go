package status

import (
	"fmt"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/internal/reverted"
	"github.com/kinstall/kinstall/plan/inventory"
)

// Etcd describes the etcd cluster.
type Etcd struct {
	Members []Member `json:"members"` // empty if etcd does not respond
	Leader  string   `json:"leader,omitempty"`
	Size    int64    `json:"size"`   // size of the largest member database, in bytes
	InUse   int64    `json:"in_use"` // the part of the size that a defragmentation would keep
	Quota   int64    `json:"quota"`  // maximum database size, in bytes
	Alarms  []string `json:"alarms"`
	Backups Backups  `json:"backups"`
}

// Member is an etcd member. It is unhealthy if it does not respond or has no leader.
type Member struct {
	Name    string `json:"name"`
	Healthy bool   `json:"healthy"`
	Learner bool   `json:"learner,omitempty"`
}

// largeDatabase is the percentage of the quota at which the database size causes a warning.
const largeDatabase = 80

const etcdUnit = "etcd.service"

func (j *judge) etcd() {
	if len(j.inventory.With(inventory.RoleEtcd)) == 0 {
		return
	}
	e := &Etcd{Members: []Member{}, Quota: plan.EtcdQuota(j.inventory), Alarms: []string{}}
	j.doc.Etcd = e
	j.etcdData()
	found, err := j.Observed.Cluster.EtcdMembers()
	if err != nil {
		j.find(Critical, "etcd-down", "", "etcd does not respond", "")
		return // the findings for the etcd units explain the cause
	}
	e.Alarms = append(e.Alarms, found.Alarms...)
	healthy := 0
	for _, m := range found.Members {
		if m.ID == found.Leader {
			e.Leader = m.Name
		}
		e.Size, e.InUse = max(e.Size, m.Size), max(e.InUse, m.InUse)
		if m.Quota > 0 {
			e.Quota = m.Quota
		}
		e.Members = append(e.Members, Member{m.Name, m.Healthy, m.Learner})
		if m.Healthy {
			healthy++
			continue
		}
		if j.Unreachable[m.Name] != nil && !j.Observed.Vitals[m.Name].EtcdFails() || j.memberUnknown(m.Name) {
			continue // already reported for the host
		}
		t, _ := j.blame(m.Name, etcdUnit)
		if m.Name == "" {
			j.find(Error, "etcd-member-not-started", "", fmt.Sprintf("a member that was added to etcd has never started (%s)", strings.Join(m.PeerURLs, ", ")), "")
			continue
		}
		if t.text == "" {
			t = j.memberTrouble(m.Name)
			if _, known := j.Observed.Hosts[m.Name]; known && found.Quorum {
				t.hint = j.downMemberHint(m.Name, t)
			} else if t.text == noLeader {
				t.hint = "" // the finding about the quorum has the advice
			}
		} else if unit, _ := j.Observed.Facts(m.Name).Unit(etcdUnit); t.hint == "" && found.Quorum && !unit.Running() && unit.ActiveState != "activating" && len(j.EtcdDataProblems()) == 0 {
			t.hint = "once the machine is healthy, `kinstall apply " + j.file + "` starts it, or says why it can't"
		}
		j.find(Error, "etcd-member-down", m.Name, because("its etcd member is down", t.text), t.hint)
	}
	j.unstableMember(found)
	if !found.Quorum {
		j.find(Critical, "etcd-no-quorum", "", fmt.Sprintf("etcd has no quorum%s: %d of %d members are healthy", j.missingMembers(found), healthy, len(found.Members)), j.noQuorumHint(found))
	}
	for _, alarm := range e.Alarms {
		hint := ""
		if strings.HasPrefix(alarm, "NOSPACE") {
			hint = "the database has reached its quota and rejects writes: `kinstall plan " + j.file + "` shows how to free space"
		}
		j.find(Critical, "etcd-alarm", "", "etcd has raised the alarm "+alarm, hint)
	}
	switch {
	case len(e.Alarms) > 0 || e.Size*100 < e.Quota*largeDatabase:
	case e.InUse*2 < e.Quota:
		j.find(Warning, "etcd-fragmented", "", fmt.Sprintf("etcd's database has %s in use, but takes %s of its %s quota", Size(e.InUse), Size(e.Size), Size(e.Quota)),
			"`kinstall apply "+j.file+"` defragments it, if all members are healthy")
	default:
		j.find(Warning, "etcd-almost-full", "", fmt.Sprintf("etcd's database uses %s of its %s quota", Size(e.Size), Size(e.Quota)),
			"raise quota-backend-bytes in the inventory's etcd { args } before etcd starts to reject writes")
	}
}

// downMemberHint returns the advice for an unhealthy member whose unit shows no failure.
func (j *judge) downMemberHint(host string, t trouble) string {
	switch unit, _ := j.Observed.Facts(host).Unit(etcdUnit); {
	case slices.ContainsFunc(j.Health, func(f plan.HealthFinding) bool { return f.Code == reverted.CodeHost && f.Host == host }):
		return "the host went back in time: see the finding " + reverted.CodeHost
	case t.text != "" && (t.text != noLeader || unit.Age > fact.Settling): // a new process has no leader at first
		return j.withFirstAid(host, t.hint)
	case unit.MainPID == 0:
		return "etcd has no process: `systemctl status etcd` on the host shows the state of its unit"
	case j.Observed.Vitals[host].SlowSync > 0:
		return "it lags behind the other members, because its disk is slow"
	case unit.Age <= fact.Settling:
		return "etcd started less than a minute ago, and may still join the others or crash: run status again"
	}
	return "the cause is unknown. Its process runs, and the other members have a quorum. `journalctl -u etcd` on the host shows its log"
}

// missingMembers returns " without NAMES" for the voters that did not answer, or "".
func (j *judge) missingMembers(found fact.EtcdMembers) string {
	var names []string
	for _, m := range found.Members {
		if m.Size == 0 && m.Name != "" && !m.Learner {
			names = append(names, m.Name)
		}
	}
	if len(names) == 0 {
		return ""
	}
	return " without " + model.Enumerate(names)
}

// noQuorumHint advises a restore only for lost or reverted machines. Other members need none.
func (j *judge) noQuorumHint(found fact.EtcdMembers) string {
	var running, stuck []string
	for _, m := range found.Members {
		if unit, _ := j.Observed.Facts(m.Name).Unit(etcdUnit); !m.Learner && (unit.Running() || unit.Starting()) && unit.Trouble() == "" {
			running = append(running, m.Name)
		}
		if t := j.memberTrouble(m.Name); t.text != "" && t.text != noLeader && t.text != noReads {
			stuck = append(stuck, m.Name+": "+t.text)
		}
	}
	switch {
	case slices.ContainsFunc(j.EtcdDataProblems(), func(p plan.Problem) bool { return p.Code == reverted.CodeMajority }):
		return "follow the hint for " + reverted.CodeMajority
	case slices.ContainsFunc(j.EtcdDataProblems(), func(p plan.Problem) bool { return p.Code == "restore-unfinished" }):
		return "follow the hint for restore-unfinished"
	case 2*len(running) > len(found.Members) && len(stuck) > 0:
		return "do not restore, but follow the hints for these members. " + strings.Join(stuck, "; ")
	case 2*len(running) > len(found.Members):
		return "enough members run (" + strings.Join(running, ", ") + "), so do not restore: `journalctl -u etcd` shows why they elect no leader. They must reach each other on port 2380"
	case !slices.ContainsFunc(found.Members, func(m fact.EtcdMember) bool { _, reached := j.Observed.Learnt(m.Name); return !reached }):
		return "`kinstall apply " + j.file + "` starts the other members, or says why it can't"
	}
	return "start the machines of the other members; if they are permanently lost, `kinstall restore " + j.file + " -from HOST` restores the cluster from a remaining member"
}
