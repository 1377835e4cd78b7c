package provision

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/cluster"
)

// tryEtcd checks the health of the etcd members.
func (e clusterChecks) tryEtcd(ctx context.Context, c resource.Check) error {
	health, err := e.etcdHealth(ctx)
	switch {
	case err != nil:
		return err
	case c.Kind == resource.CheckEtcdWithout:
		if !mayStopMember(health, c.Host) {
			return etcdHealthError(health)
		}
	case c.Host == "" && !health.Healthy():
		if health.OnlyFull() {
			// The only problem is the NOSPACE alarm. This apply has already raised the storage
			// quota, so disarm the alarm. The next attempt of this check can then pass.
			return errors.Join(etcdHealthError(health), e.disarmNoSpaceAlarm(ctx))
		}
		return etcdHealthError(health)
	case c.Host != "" && !memberHealthy(health, c.Host):
		return etcdHealthError(health)
	}
	return nil
}

// disarmNoSpaceAlarm disarms etcd's NOSPACE alarm through the first member.
func (e clusterChecks) disarmNoSpaceAlarm(ctx context.Context) error {
	config, err := e.Fleet.ClientTLS(plan.AuthorityEtcd)
	if err != nil {
		return err
	}
	return cluster.DisarmFull(ctx, e.Fleet.EtcdMember(e.etcdMemberHosts()[0]), config)
}

// etcdHealth queries all members. An unreachable member counts as unhealthy.
func (e clusterChecks) etcdHealth(ctx context.Context) (cluster.Health, error) {
	config, err := e.Fleet.ClientTLS(plan.AuthorityEtcd)
	if err != nil {
		return cluster.Health{}, err
	}
	var members []cluster.Member
	for _, name := range e.etcdMemberHosts() {
		m := e.Fleet.EtcdMember(name)
		m.Moves = e.delta.MovesInEtcd(name)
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
func (e clusterChecks) checkHistory(ctx context.Context, report func(string)) error {
	if e.delta == nil || !e.delta.EtcdHistoryUnchecked() {
		return nil
	}
	var problems []plan.Problem
	err := e.until(ctx, report, func(ctx context.Context) error {
		var checked bool
		if problems, checked = e.delta.CheckEtcdHistory(e.Fleet.ObserveEtcd(ctx, e.delta.Observed)); !checked {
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
