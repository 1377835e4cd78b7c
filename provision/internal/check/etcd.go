package check

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/cluster"
)

// tryEtcd checks the health of the etcd members.
func (e Cluster) tryEtcd(ctx context.Context, c resource.Check) error {
	health, err := e.etcdHealth(ctx)
	switch {
	case err != nil:
		return err
	case c.Kind == resource.CheckEtcdWithout:
		if !mayStopMember(health, c.Host) {
			return etcdHealthError(health)
		}
		return nil
	}
	disarm, err := judgeEtcd(health, c.Host, plan.EtcdQuota(e.Fleet.Inventory), e.etcdWasFull())
	if disarm {
		return errors.Join(err, e.disarmNoSpaceAlarm(ctx))
	}
	return err
}

// etcdWasFull reports whether etcd may have had a NOSPACE alarm before this apply.
func (e Cluster) etcdWasFull() bool {
	if e.Delta == nil {
		return true
	}
	found, err := e.Delta.Observed.Cluster.EtcdMembers()
	return err != nil || found.Full
}

// judgeEtcd returns the problem of the member on a host, or of the whole cluster if host is "". The
// quota applies to members that don't report their own. disarm is true if a NOSPACE alarm is the
// only problem and every database fits into its quota, so that the next check can pass.
//
// If wasFull is true, the apply raises the quota one member at a time. The alarm then can't be
// disarmed before the last member, so it fails only the check of the whole cluster.
func judgeEtcd(health cluster.Health, host string, quota int64, wasFull bool) (disarm bool, err error) {
	for _, name := range slices.Sorted(maps.Keys(health.Databases)) {
		db := health.Databases[name]
		if limit := cmp.Or(db.Quota, quota); limit > 0 && db.Size >= limit && (host == "" || host == name) {
			return false, fmt.Errorf("the database of %s has %d bytes and has reached its quota of %d bytes (NOSPACE)", name, db.Size, limit)
		}
	}
	switch {
	case host == "" && health.Healthy(), host != "" && memberHealthy(health, host) && (wasFull || !health.Full()):
		return false, nil
	case host == "":
		return health.OnlyFull(), etcdHealthError(health)
	}
	disarm, _ = judgeEtcd(health, "", quota, wasFull) // true after the rollback of a quota that was too small
	return disarm, etcdHealthError(health)
}

// disarmNoSpaceAlarm disarms etcd's NOSPACE alarm through the first member.
func (e Cluster) disarmNoSpaceAlarm(ctx context.Context) error {
	config, err := e.Fleet.ClientTLS(plan.AuthorityEtcd)
	if err != nil {
		return err
	}
	return cluster.DisarmFull(ctx, e.Fleet.EtcdMember(e.EtcdMemberHosts()[0]), config)
}

// etcdHealth queries all members. An unreachable member counts as unhealthy.
func (e Cluster) etcdHealth(ctx context.Context) (cluster.Health, error) {
	config, err := e.Fleet.ClientTLS(plan.AuthorityEtcd)
	if err != nil {
		return cluster.Health{}, err
	}
	var members []cluster.Member
	for _, name := range e.EtcdMemberHosts() {
		m := e.Fleet.EtcdMember(name)
		m.Moves = e.Delta.MovesInEtcd(name)
		members = append(members, m)
	}
	return cluster.EtcdHealth(ctx, members, config)
}

func etcdHealthError(health cluster.Health) error {
	return fmt.Errorf("%s: %s", health, strings.Join(health.Problems(), "; "))
}

// mayStopMember reports whether the etcd member on the given host may be stopped. All other members
// must be healthy and agree on a leader. The member itself may be unhealthy, because the planned
// change may fix it. The member of a single-member cluster may always be stopped.
func mayStopMember(health cluster.Health, host string) bool {
	others := 0
	for _, m := range health.Members {
		if m.Name == host {
			continue
		}
		if others++; m.Problem != "" {
			return false
		}
	}
	return others == 0 || health.Leader != "" && !health.Damaged()
}

// healthyWithout reports whether etcd is healthy apart from the members on the given hosts. All
// other members must be healthy and agree on a leader, and the healthy members must form a quorum.
func healthyWithout(health cluster.Health, without []string) bool {
	healthy := 0
	for _, m := range health.Members {
		switch {
		case m.Problem == "":
			healthy++
		case !slices.Contains(without, m.Name):
			return false
		}
	}
	return 2*healthy > len(health.Members) && health.Leader != "" && !health.Damaged()
}

// memberHealthy reports whether the etcd member on the given host is healthy and has a leader. It
// ignores the other members, which may be unhealthy until they get their own update or a manual
// repair.
func memberHealthy(health cluster.Health, host string) bool {
	return slices.ContainsFunc(health.Members, func(m cluster.MemberHealth) bool { return m.Name == host && m.Problem == "" })
}

// checkHistory detects data loss in etcd, by comparing etcd's database with the snapshots on the
// hosts. The plan normally makes this comparison, so checkHistory does so only if etcd was down at
// plan time. Call it after etcd has passed its health check.
func (e Cluster) checkHistory(ctx context.Context, report func(string)) error {
	if e.Delta == nil || !e.Delta.EtcdHistoryUnchecked() {
		return nil
	}
	var problems []plan.Problem
	err := e.until(ctx, report, func(ctx context.Context) error {
		var checked bool
		if problems, checked = e.Delta.CheckEtcdHistory(e.Fleet.ObserveEtcd(ctx, e.Delta.Observed)); !checked {
			return errors.New("etcd's database can't be compared with its snapshots yet")
		}
		return nil
	})
	if err != nil || len(problems) == 0 {
		return err
	}
	return &historyError{problems[0]}
}

// historyError reports that etcd's database has lost data that a snapshot still contains.
type historyError struct{ problem plan.Problem }

func (e *historyError) Error() string { return e.problem.Summary }

// Hint says how to restore the data or accept the loss.
func (e *historyError) Hint() string { return e.problem.Hint }
