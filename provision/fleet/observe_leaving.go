package fleet

import (
	"context"
	"net/netip"

	"golang.org/x/sync/semaphore"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/inventory"
)

// addLeaving adds hosts that were removed from the inventory to f.Machines, so that kinstall can
// connect to them. It combines the connection settings that an earlier apply recorded with the
// inventory's shared credentials and bastion. Each host must present the host key that was
// recorded.
func (f *Fleet) addLeaving(leaving []plan.Departure) (names []string) {
	for _, l := range leaving {
		if l.Forgotten {
			continue
		}
		names = append(names, l.Name)
		if f.Machines[l.Name] != nil {
			continue
		}
		host := inventory.Host{Name: l.Name, Roles: l.Roles, SSH: f.Inventory.SSH}
		host.Address, _ = netip.ParseAddr(l.Address) // an invalid address is reported when it is dialed
		recordedSSH(&host.SSH, l.HostRecord)
		if l.Block != nil {
			host = *l.Block
		}
		f.Machines[l.Name] = &Machine{fleet: f, Host: host, dialling: semaphore.NewWeighted(1)}
	}
	return names
}

// observeLeaving locks and observes the hosts that are being removed. It fails if another run holds
// one of their locks.
func (f *Fleet) observeLeaving(ctx context.Context, p *plan.Plan, observed *plan.Observed, leaving []plan.Departure) error {
	names := f.addLeaving(leaving)
	if len(names) == 0 {
		return nil
	}
	if err := f.lockMore(ctx, names); err != nil {
		return err
	}
	observed.Leaving = map[string]plan.Observation{}
	asked := hostObserver{fleet: f}
	asked.group.SetLimit(f.Options.Parallelism)
	asked.start(ctx, observed.Leaving, names, p.ElsewhereQueries)
	_ = asked.group.Wait()
	return ctx.Err()
}

// lockMore locks additional hosts. It does nothing if Fleet.Lock was not called, as in a read-only
// run.
func (f *Fleet) lockMore(ctx context.Context, names []string) error {
	set := f.locks.Load()
	if set == nil {
		return nil
	}
	taken, failed, err := f.takeLocksInTime(ctx, names, set.claim)
	if err != nil {
		return err
	}
	set.hold(f, names, taken, failed)
	return f.confirmLeftovers(ctx, taken)
}
