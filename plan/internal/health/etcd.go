package health

import (
	_ "embed"
	"fmt"
	"strings"
	"time"

	"github.com/kinstall/kinstall/internal/english"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// EtcdStopped reports whether too few etcd units are running to form a quorum.
func EtcdStopped(v model.View) bool {
	members, stopped := v.Plan.Inventory.With(inventory.RoleEtcd), 0
	for _, h := range members {
		if unit, err := v.Observed.Facts(h.Name).Unit(layout.EtcdService); err == nil && (!unit.Running() || unit.Trouble() != "") {
			stopped++
		}
	}
	return stopped > (len(members)-1)/2
}

// startingMembers makes the apply wait for each unhealthy member that has only just started. Its
// unit shows no failure, but it may be about to crash.
func (j *judge) startingMembers() {
	found, _ := j.Observed.Cluster.EtcdMembers()
	for _, m := range found.Members {
		unit, err := j.Observed.Facts(m.Name).Unit(layout.EtcdService)
		if m.Healthy || m.Learner || !found.Quorum || err != nil || unit.Running() && unit.Age > fact.Settling {
			continue
		}
		if item := j.item(model.NewStepID(m.Name, layout.EtcdUnit)); item != nil && item.Change.Action == resource.NoOp {
			item.Change.Action = resource.Verify
			item.Change.Reasons = append(item.Change.Reasons, resource.Reason{Cause: resource.Drift, Text: "is starting, and not healthy yet"})
		}
	}
}

//go:embed etcd_disk.sh
var etcdDiskScript string

// EtcdDiskQuery measures the disk of a host's etcd member. Only status sends it.
func EtcdDiskQuery() fact.Query {
	return fact.Query{Kind: fact.KindCondition, Name: "etcd-disk", Script: etcdDiskScript, Args: []string{layout.EtcdBackupCert, layout.KeyFile(layout.EtcdBackupCert)}}
}

// A disk is too slow if its recent stalls add up to longStalls, or an average write takes slowWrite,
// which is half of etcd's default heartbeat interval.
const (
	longStalls = 4 * time.Second
	slowWrite  = 50 * time.Millisecond
)

// SlowDisk describes the disk of a host's etcd member, or returns "" if it is fast enough.
func SlowDisk(facts fact.Set) string {
	lines, _ := facts.Condition(EtcdDiskQuery().Name)
	var stalls int
	var total, longest, mean time.Duration
	for _, line := range lines {
		kind, text, _ := strings.Cut(line, " ")
		if took, _ := time.ParseDuration(text); kind == "mean" {
			mean = took
		} else if kind == "stall" {
			stalls, total, longest = stalls+1, total+took, max(longest, took)
		}
	}
	switch {
	case total >= longStalls:
		return fmt.Sprintf("etcd's disk is too slow: in the last 15 minutes, %s took over a second, up to %.1f s", english.Count(stalls, "fdatasync call"), longest.Seconds())
	case mean >= slowWrite:
		return fmt.Sprintf("etcd's disk is too slow: fdatasync takes %d ms on average since etcd started", mean.Milliseconds())
	}
	return ""
}

// EtcdProcess is the evidence about a member's process that etcd_disk.sh describes.
type EtcdProcess struct {
	Frozen, Syncing bool
	LeaderLosses    int
}

// EtcdProcessOf returns the evidence in a host's facts.
func EtcdProcessOf(facts fact.Set) EtcdProcess {
	lines, _ := facts.Condition(EtcdDiskQuery().Name)
	text := strings.Join(lines, " ")
	return EtcdProcess{strings.Contains(text, "frozen"), strings.Contains(text, "syncing"), strings.Count(text, "leaderless")}
}

// etcdHint explains the error of a query to etcd, as far as there is evidence.
func etcdHint(v model.View, why string) string {
	for _, h := range v.Plan.Inventory.With(inventory.RoleEtcd) {
		if slow := SlowDisk(v.Observed.Facts(h.Name)); slow != "" {
			return "on " + h.Name + ", " + slow
		}
	}
	if strings.Contains(why, "certificate") {
		return "kinstall connects to etcd through SSH, with a certificate from the etcd CA in pki/; `journalctl -u etcd` on a member shows rejected connections"
	}
	return "the cause is unknown: most members are not known to be stopped. `kinstall status` also checks their disks, and `journalctl -u etcd` on a member has its log"
}
