package provision

import (
	"context"
	"crypto/tls"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/cluster"
	"github.com/kinstall/kinstall/provision/shell"
)

// etcdMemberHosts returns the hosts that run or will run an etcd member, including members that are being
// removed.
func (e *Executor) etcdMemberHosts() []string {
	names := e.Fleet.HostsWith(inventory.RoleEtcd)
	for _, host := range e.Fleet.Inventory.Hosts {
		if e.delta.MovesInEtcd(host.Name) && !slices.Contains(names, host.Name) {
			names = append(names, host.Name)
		}
	}
	for _, host := range e.delta.Leaving {
		if e.delta.MovesInEtcd(host.Name) {
			names = append(names, host.Name)
		}
	}
	return names
}

// changeMemberList runs the given function, which adds, promotes or removes one etcd member. The
// function must finish within gateTimeout. The functions in package cluster check the current
// member list first, and retry while etcd temporarily rejects the change.
func (t *task) changeMemberList(ctx context.Context, change func(context.Context, []cluster.Member, *tls.Config) error) (fact.Record, error) {
	members, config, err := t.executor.Fleet.Etcd(ctx, t.executor.etcdMemberHosts())
	if err != nil {
		return fact.Record{}, err
	}
	ctx, cancel := t.executor.Fleet.WithTimeout(ctx, gateTimeout)
	defer cancel()
	return fact.Record{}, stale(change(ctx, members, config))
}

func applyEtcdLearner(ctx context.Context, t *task, l resource.EtcdLearner) (fact.Record, error) {
	return t.changeMemberList(ctx, func(ctx context.Context, members []cluster.Member, config *tls.Config) error {
		return cluster.AddLearner(ctx, members, config, l, t.report)
	})
}

// applyEtcdVoter promotes a learner once it has caught up. It fails early if the learner is in a
// crash loop.
func applyEtcdVoter(ctx context.Context, t *task, v resource.EtcdVoter) (fact.Record, error) {
	return t.changeMemberList(ctx, func(ctx context.Context, members []cluster.Member, config *tls.Config) error {
		ctx, end := context.WithCancelCause(ctx)
		defer end(nil)
		t.executor.Fleet.Options.OnPanic.Go(func() { t.endOnCrashLoop(ctx, end, v.Entry.Name) })
		return cluster.Promote(ctx, members, config, v, t.report)
	})
}

// endOnCrashLoop watches etcd on the host. If etcd fails permanently, endOnCrashLoop passes the
// error to the given cancel function.
func (t *task) endOnCrashLoop(ctx context.Context, end context.CancelCauseFunc, host string) {
	if _, ok := t.executor.Fleet.Machines[host]; !ok {
		return
	}
	w := newWatch(clusterChecks{Executor: t.executor}, []resource.Process{{Host: host, Unit: resource.ID(plan.EtcdUnit).Name()}})
	ticker := time.NewTicker(watchInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
			if err := w.poll(ctx); err != nil {
				end(err)
				return
			}
		}
	}
}

func applyEtcdRemoval(ctx context.Context, t *task, r resource.EtcdRemoval) (fact.Record, error) {
	return t.changeMemberList(ctx, func(ctx context.Context, members []cluster.Member, config *tls.Config) error {
		return cluster.Remove(ctx, members, config, r, t.report)
	})
}

// applyEtcdData stops etcd and renames its data directory, to keep the old data as a backup. An
// older backup is deleted before the rename. If the run is interrupted before the rename, the data
// therefore stays in its original directory.
func applyEtcdData(ctx context.Context, t *task, d resource.EtcdData) (fact.Record, error) {
	unit, from, to := shell.Quote(d.Unit), shell.Quote(d.Directory), shell.Quote(d.Aside())
	return fact.Record{}, t.machine.Script(ctx, t.label(), fmt.Sprintf(`if systemctl cat -- %[1]s >/dev/null 2>&1; then
	systemctl stop -- %[1]s
	systemctl reset-failed -- %[1]s 2>/dev/null || true
fi
if [ -e %[2]s ]; then
	rm -rf -- %[3]s
	mv -T -- %[2]s %[3]s
	sync -- %[4]s
fi
`, unit, from, to, shell.Quote(strings.TrimSuffix(d.Directory, "/member"))))
}
