package fleet

import (
	"context"
	"net/netip"

	"golang.org/x/sync/semaphore"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/inventory"
)

// addLeaving adds the hosts that leave the inventory to the fleet. How they are
// reached is remembered, with what the inventory says of all hosts: credentials
// and the bastion. They are held to the host key that they had.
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
		host.Address, _ = netip.ParseAddr(l.Address) // one that is none can't be dialled, and that is said
		remembered(&host.SSH, l.HostRecord)
		if l.Block != nil {
			host = *l.Block
		}
		f.Machines[l.Name] = &Machine{fleet: f, Host: host, dialling: semaphore.NewWeighted(1)}
	}
	return names
}

// observeLeaving locks and asks the hosts that leave, once it is known which
// those are. One that is locked by somebody else is an error.
func (f *Fleet) observeLeaving(ctx context.Context, p *plan.Plan, observed *plan.Observed, leaving []plan.Departure) error {
	names := f.addLeaving(leaving)
	if len(names) == 0 {
		return nil
	}
	if err := f.lockMore(ctx, names); err != nil {
		return err
	}
	observed.Leaving = map[string]plan.Observation{}
	asked := asking{fleet: f}
	asked.group.SetLimit(f.Options.Parallelism)
	asked.ask(ctx, observed.Leaving, names, p.ElsewhereQueries)
	_ = asked.group.Wait()
	return ctx.Err()
}

// lockMore takes the locks of further hosts, if the fleet holds locks.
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
	return f.adopt(ctx, taken)
}
