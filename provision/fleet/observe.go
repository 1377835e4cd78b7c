package fleet

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/panics"
	"github.com/kinstall/kinstall/provision/probe"
	"github.com/kinstall/kinstall/provision/ssh"
)

// parallelParses limits how many hosts' probe outputs are parsed concurrently.
const parallelParses = 2

// Observe collects the facts that a plan needs, with one connection and one command per host. New
// hosts also test the network between them. If a host is unreachable or exceeds Deadlines.Observe,
// its error is stored in the result. Observe itself fails in only two cases: ctx is done, or another
// run has locked a host that is being removed.
func (f *Fleet) Observe(ctx context.Context, p *plan.Plan) (plan.Observed, error) {
	defer f.logSlowHosts()()
	observed := plan.Observed{Hosts: map[string]plan.Observation{}, Elsewhere: map[string]plan.Observation{}}
	if f.Options.Triage {
		observed.Vitals = map[string]fact.Vitals{}
		f.observeWithTriage(ctx, p, observed)
	}
	f.observeHosts(ctx, p, observed, p.ElsewhereAsked())
	if err := ctx.Err(); err != nil {
		return observed, err
	}
	for _, name := range p.Adopt(observed) {
		facts, _ := observed.Learnt(name)
		f.Machines[name].State.Load(facts.Host.State) // the first write of the state file stores it
	}
	if p.Dismantles() {
		return observed, nil // the plan resets the hosts, which needs no facts from the cluster
	}
	if p.CheckPKI(observed) != nil {
		return observed, nil // etcd and the API would reject kinstall's certificates
	}
	for _, t := range f.UnprovenSources(ctx, p.SourceTests(observed)) {
		t.RecordDropped(observed)
	}
	leaving := p.Departures(observed)
	if err := f.observeLeaving(ctx, p, &observed, leaving); err != nil {
		return observed, err
	}
	if observed.SlowAPI() {
		observed.Cluster = fact.NewSet(fact.Host{})
		f.observeMembers(ctx, observed.Cluster, observed)
		if observed.SlowLeader() != "" {
			observed.ClusterErr = errors.New("each query would wait for etcd's slow leader")
			observed.ClusterErr = errors.Join(observed.ClusterErr, f.observeAddons(ctx, p, observed)) // only renders the charts
			return observed, ctx.Err()
		}
	}
	if !f.Options.Triage {
		f.preferServingAPI(ctx, f.apiServers(observed))
	}
	observed.Cluster, observed.ClusterErr = f.observeCluster(ctx, p, observed, p.DepartureQueries(leaving))
	observed.ClusterErr = errors.Join(observed.ClusterErr, f.observeAddons(ctx, p, observed))
	f.observeHistory(ctx, observed.Cluster, observed)
	f.observeLater(ctx, observed.Cluster, p.LaterQueries(observed), f.apiServers(observed))
	if err := f.observeEtcd(ctx, observed.Cluster, p.StoredQueries(observed), usableMembers(f.installed(inventory.RoleEtcd, observed), observed)); err != nil {
		observed.ClusterErr = errors.Join(observed.ClusterErr, err)
	}
	if _, err := observed.Cluster.EtcdMembers(); err != nil && f.lacksMembers(observed) {
		// The member list is unavailable, and an etcd host has no data. etcd may still run on hosts
		// that no longer have the etcd role, so also query the hosts that -limit excludes.
		if more := p.Elsewhere(""); len(more) > 0 {
			f.observeHosts(ctx, p, observed, more)
			f.observeMembers(ctx, observed.Cluster, observed)
		}
	}
	return observed, ctx.Err()
}

// AskAll collects facts from all hosts, without a plan. A host's error is stored in its result.
func (f *Fleet) AskAll(ctx context.Context, queries func(host string) []fact.Query) map[string]plan.Observation {
	observed := map[string]plan.Observation{}
	asked := hostObserver{fleet: f}
	asked.group.SetLimit(f.Options.Parallelism)
	asked.start(ctx, observed, slices.Sorted(maps.Keys(f.Machines)), queries)
	_ = asked.group.Wait()
	return observed
}

// observeHosts collects the facts of the hosts in the plan. It also collects facts from the hosts
// in the last argument, which -limit excludes from the plan. It skips hosts whose facts were
// already collected.
func (f *Fleet) observeHosts(ctx context.Context, p *plan.Plan, observed plan.Observed, elsewhere []string) {
	asked := hostObserver{fleet: f}
	asked.group.SetLimit(f.Options.Parallelism)
	asked.start(ctx, observed.Hosts, p.Hosts(), p.Queries)
	asked.start(ctx, observed.Elsewhere, elsewhere, p.ElsewhereQueries)
	_ = asked.group.Wait()
}

// hostObserver observes hosts concurrently.
type hostObserver struct {
	fleet *Fleet
	mu    sync.Mutex
	group panics.Group
}

// start observes the named hosts in the background and stores the results in the given map. It
// skips hosts that are already in the map.
func (a *hostObserver) start(ctx context.Context, into map[string]plan.Observation, names []string, queries func(string) []fact.Query) {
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

// Ask collects facts from the host by running the probe script for the queries. It returns the
// facts and the host's clock skew.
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
	if err := m.reserveAnswerMemory(len(result.Stdout)); err != nil {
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
	// The host read its clock at some moment between the start and the end of the command. A time
	// within that interval means no clock skew. Otherwise the skew is the distance to the nearer
	// end of the interval.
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
	// answerBytesPerHost is the number of bytes of probe output that each host may keep in memory.
	// A host with more output takes the excess from a pool of sharedAnswerBytes, which all hosts
	// share.
	answerBytesPerHost = 128 << 10
	sharedAnswerBytes  = 8 << 20
)

// reserveAnswerMemory counts a host's probe output against the memory limits, and fails if the
// shared pool is used up. The limits are low because parsed output takes several times more memory
// than raw output.
func (m *Machine) reserveAnswerMemory(size int) error {
	more := int64(max(0, size-answerBytesPerHost))
	m.answersMu.Lock()
	defer m.answersMu.Unlock()
	if more <= m.answers {
		return nil
	}
	if taken := m.fleet.answers.Add(more - m.answers); taken > sharedAnswerBytes {
		m.fleet.answers.Add(m.answers - more)
		return fmt.Errorf("%s: observe: the response has %d bytes, and the memory for responses above %d bytes is used up: select fewer hosts with -limit", m.Host.Name, size, answerBytesPerHost)
	}
	m.answers = more
	return nil
}
