package fleet

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/panics"
	"github.com/kinstall/kinstall/provision/probe"
	"github.com/kinstall/kinstall/provision/ssh"
)

// mostParsed is how many hosts' answers are read at a time.
const mostParsed = 2

// Observe asks every host of the plan what the plan must know of it: one
// connection and one exec a host. A host that can't be asked is in the result
// with its error, as is one that takes longer than Deadlines.Observe; the returned
// error is only ever that of ctx.
func (f *Fleet) Observe(ctx context.Context, p *plan.Plan) (plan.Observed, error) {
	defer f.nameSlow()()
	observed := plan.Observed{Hosts: map[string]plan.Observation{}, Elsewhere: map[string]plan.Observation{}}
	f.observeHosts(ctx, p, observed, p.ElsewhereAsked())
	if err := ctx.Err(); err != nil {
		return observed, err
	}
	if p.Dismantles() {
		return observed, nil // nobody needs the cluster's own word
	}
	if p.CheckPKI(observed) != nil {
		return observed, nil // etcd and the API would reject kinstall's certificates
	}
	leaving := p.Departures(observed)
	if err := f.observeLeaving(ctx, p, &observed, leaving); err != nil {
		return observed, err
	}
	observed.Cluster, observed.ClusterErr = f.observeCluster(ctx, p, observed, p.DepartureQueries(leaving))
	f.observeHistory(ctx, observed.Cluster, observed)
	f.observeLater(ctx, observed.Cluster, p.LaterQueries(observed))
	if err := f.observeEtcd(ctx, observed.Cluster, p.StoredQueries(observed), f.installed(inventory.RoleEtcd, observed)); err != nil {
		observed.ClusterErr = errors.Join(observed.ClusterErr, err)
	}
	if _, err := observed.Cluster.EtcdMembers(); err != nil && f.lacksMembers(observed) {
		// Perhaps etcd lives on hosts that had its role before.
		if more := p.Elsewhere(""); len(more) > 0 {
			f.observeHosts(ctx, p, observed, more)
			f.observeMembers(ctx, observed.Cluster, f.members(observed))
		}
	}
	return observed, ctx.Err()
}

// observeHosts asks the hosts of the plan, and of those that it leaves out the
// ones named, as far as they were not asked yet.
func (f *Fleet) observeHosts(ctx context.Context, p *plan.Plan, observed plan.Observed, elsewhere []string) {
	asked := asking{fleet: f}
	asked.group.SetLimit(f.Options.Parallelism)
	asked.ask(ctx, observed.Hosts, p.Hosts(), p.Queries)
	asked.ask(ctx, observed.Elsewhere, elsewhere, p.ElsewhereQueries)
	_ = asked.group.Wait()
}

// asking is the observation of many hosts side by side.
type asking struct {
	fleet *Fleet
	mu    sync.Mutex
	group panics.Group
}

// Ask begins to ask hosts, as far as they were not asked yet.
func (a *asking) ask(ctx context.Context, into map[string]plan.Observation, names []string, queries func(string) []fact.Query) {
	for _, name := range names {
		a.mu.Lock()
		_, asked := into[name]
		a.mu.Unlock()
		if asked {
			continue
		}
		a.group.Go(func() error {
			observation := plan.Observation{}
			if err := panics.Recover(func() error {
				observation = a.fleet.observeHost(ctx, name, queries(name))
				return nil
			}); err != nil {
				observation = plan.Observation{Err: fmt.Errorf("%s: observe: %w", name, err)}
			}
			a.mu.Lock()
			into[name] = observation
			a.mu.Unlock()
			return nil
		})
	}
}

func (f *Fleet) observeHost(ctx context.Context, name string, queries []fact.Query) plan.Observation {
	m, err := f.Connect(ctx, name)
	if err != nil {
		return plan.Observation{Err: err}
	}
	facts, skew, err := m.Ask(ctx, queries)
	if err != nil {
		return plan.Observation{Err: err}
	}
	m.State.Load(facts.Host.State)
	return plan.Observation{Facts: facts, Skew: skew, HostKey: m.SSH().HostKey(), SSH: m.sshLogin(ctx, facts)}
}

// Ask runs the probe.
func (m *Machine) Ask(ctx context.Context, queries []fact.Query) (fact.Set, time.Duration, error) {
	script, err := probe.Script(queries, m.Host.Address.String())
	if err != nil {
		return fact.Set{}, 0, fmt.Errorf("%s: %w", m.Host.Name, err)
	}
	defer m.fleet.waiting.begin(m.Host.Name, "observing")()
	before := time.Now()
	result, err := m.read(ctx, ssh.Command{Label: "observe", Functions: probe.Functions, Script: script, Root: true, MaxOutput: probe.MaxOutput})
	if err != nil {
		return fact.Set{}, 0, err
	}
	after := time.Now()
	if err := m.keepAnswers(len(result.Stdout)); err != nil {
		return fact.Set{}, 0, err
	}
	if err := m.fleet.parsing.Acquire(ctx, 1); err != nil {
		return fact.Set{}, 0, fmt.Errorf("%s: observe: %w", m.Host.Name, err)
	}
	defer m.fleet.parsing.Release(1)
	facts, err := probe.Parse(result.Stdout, queries)
	if err != nil {
		return fact.Set{}, 0, fmt.Errorf("%s: observe: %w", m.Host.Name, err)
	}
	// The host read its clock somewhere between sending and receiving: only
	// what lies outside that window is known to be skew.
	var skew time.Duration
	switch now := facts.Host.Time; {
	case now.After(after):
		skew = now.Sub(after)
	case now.Before(before):
		skew = now.Sub(before)
	}
	return facts, skew, nil
}

const (
	// shareOfAnswers is how many bytes of answers every host may keep in memory,
	// and commonAnswers what all of them have together for more.
	shareOfAnswers = 128 << 10
	commonAnswers  = 8 << 20
)

// keepAnswers makes sure that there is room for the answers of a host, which are
// kept in memory in a form several times as large.
func (m *Machine) keepAnswers(size int) error {
	more := int64(max(0, size-shareOfAnswers))
	m.answersMu.Lock()
	defer m.answersMu.Unlock()
	if more <= m.answers {
		return nil
	}
	if taken := m.fleet.answers.Add(more - m.answers); taken > commonAnswers {
		m.fleet.answers.Add(m.answers - more)
		return fmt.Errorf("%s: observe: it answers with %d bytes, and the answers of other hosts take the memory there is for more than %d: leave some hosts out with -limit", m.Host.Name, size, shareOfAnswers)
	}
	m.answers = more
	return nil
}
