package fleet

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/panics"
	"github.com/kinstall/kinstall/provision/cluster"
	"github.com/kinstall/kinstall/provision/ssh"
)

const (
	// outlierTimeout limits the wait for one host or server after its peers have answered quickly.
	// TCP sends its third SYN after 3 s.
	outlierTimeout = 4 * time.Second
	// serverTimeout limits the wait for an API server if none is quick.
	serverTimeout = 10 * time.Second
)

// triage finds the hosts on which requests would hang. Its checks run concurrently, so a failed
// host costs one timeout, and not one for each later query.
type triage struct {
	*Fleet
	checks   panics.Group
	quickAPI atomic.Bool // an API server has answered quickly

	kubeletsChecked chan struct{} // closed when silentKubelets is set
	silentKubelets  []string

	mu       sync.Mutex
	observed plan.Observed
	syncs    map[string]*cluster.Syncs
}

// observeWithTriage fills observed.Vitals, and then observed.Hosts.
func (f *Fleet) observeWithTriage(ctx context.Context, p *plan.Plan, observed plan.Observed) {
	t := &triage{Fleet: f, observed: observed, syncs: map[string]*cluster.Syncs{}, kubeletsChecked: make(chan struct{})}
	var logins panics.Group
	logins.SetLimit(f.Options.Parallelism)
	for _, name := range p.Hosts() {
		logins.Go(func() error { t.start(ctx, name); return nil })
	}
	_ = logins.Wait()
	_ = t.checks.Wait()
	t.readHosts(ctx, p)
	t.measureDisks(ctx)
}

func (t *triage) record(host string, change func(*fact.Vitals)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	v := t.observed.Vitals[host]
	change(&v)
	t.observed.Vitals[host] = v
}

// start connects to a host and starts its checks.
func (t *triage) start(ctx context.Context, host string) {
	m, err := t.connect(ctx, host)
	if err != nil {
		t.record(host, func(v *fact.Vitals) { v.Unreachable, t.observed.Hosts[host] = true, plan.Observation{Err: err} })
		return
	}
	if m.Host.Has(inventory.RoleEtcd) && t.Authorities.Exists(plan.AuthorityEtcd) {
		t.checks.Go(func() error { return t.checkMember(ctx, host) })
	}
	if m.Host.Has(inventory.RoleMaster) && t.Authorities.Exists(plan.AuthorityKubernetes) {
		t.checks.Go(func() error { return t.checkServer(ctx, host) })
	}
}

// connect gives up early on a host whose kubelet is silent too. A frozen machine still completes the
// TCP handshake, and a slow login alone proves nothing.
func (t *triage) connect(ctx context.Context, host string) (*Machine, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	limit := t.Scaled(outlierTimeout)
	defer time.AfterFunc(limit, func() {
		select {
		case <-ctx.Done():
		case <-t.kubeletsChecked:
			if slices.Contains(t.silentKubelets, host) && t.currentTarget(t.Machines[host]).DefaultTimeout {
				cancel(&ssh.TimeoutError{Host: host, Op: "log in", After: limit})
			}
		}
	}).Stop()
	return t.Connect(ctx, host)
}

// checkMember returns an error if the check could not run. The later queries report the same error.
func (t *triage) checkMember(ctx context.Context, host string) error {
	config, err := t.ClientTLS(plan.AuthorityEtcd)
	if err != nil {
		return err
	}
	silent, leaderless := cluster.MemberVitals(ctx, t.EtcdMember(host), config)
	var syncs *cluster.Syncs
	if !silent && !leaderless && t.Inventory.Kubernetes() { // without Kubernetes, there may be no write to measure
		syncs = cluster.ReadSyncs(ctx, t.EtcdMember(host), config)
	}
	t.record(host, func(v *fact.Vitals) { v.EtcdSilent, v.EtcdLeaderless, t.syncs[host] = silent, leaderless, syncs })
	return nil
}

// checkServer is checkMember for an API server. The first quick server also checks the kubelets.
func (t *triage) checkServer(ctx context.Context, host string) error {
	config, err := t.ClientTLS(plan.AuthorityKubernetes)
	if err != nil {
		return err
	}
	if !t.timeServer(ctx, host, cluster.Instance{Server: t.APIServer(host), TLS: config}.Serves) {
		return nil
	}
	client, err := t.Kubernetes(ctx, []string{host})
	if err != nil {
		return err
	}
	defer client.Close()
	var nodes []string
	for _, h := range t.Inventory.Nodes() {
		nodes = append(nodes, h.Name)
	}
	t.silentKubelets = client.SilentKubelets(ctx, nodes, t.Scaled(outlierTimeout))
	close(t.kubeletsChecked)
	ctx, cancel := t.WithTimeout(ctx, outlierTimeout)
	defer cancel()
	for _, node := range t.silentKubelets {
		notReady := client.NodeReadySince(ctx, node, time.Time{}) != nil
		t.record(node, func(v *fact.Vitals) { v.KubeletSilent, v.NotReady = true, notReady })
	}
	return nil
}

// timeServer records the result of an API server's check, and reports whether it is the first quick
// server. A timeout is a failure only beside a quick server, because the whole cluster may be slow.
func (t *triage) timeServer(ctx context.Context, host string, check func(context.Context) error) (first bool) {
	limit, started := t.Scaled(outlierTimeout), time.Now()
	ctx, cancel := context.WithTimeout(ctx, t.Scaled(serverTimeout))
	defer cancel()
	defer time.AfterFunc(limit, func() {
		if t.quickAPI.Load() {
			cancel()
		}
	}).Stop()
	err := check(ctx)
	took := max(time.Since(started), 1)
	switch {
	case err == nil:
		t.record(host, func(v *fact.Vitals) { v.APILatency = took })
		return took <= limit/2 && !t.quickAPI.Swap(true)
	case errors.Is(err, cluster.ErrNoAPI) || cluster.Inconclusive(err):
		return false
	case ctx.Err() != nil:
		if err = fmt.Errorf("no answer within %s", took.Round(time.Second)); !t.quickAPI.Load() {
			err = &fact.UnknownError{Err: err}
		}
	}
	t.record(host, func(v *fact.Vitals) { v.APIErr = err })
	return false
}

// readHosts collects the hosts' facts. The disk that makes a component hang may also block the probe
// script, so such a host gets only a little more time than the others, unless the user has set a limit.
func (t *triage) readHosts(ctx context.Context, p *plan.Plan) {
	queries := p.Queries
	if len(t.observed.FailedHosts()) > 0 {
		disturbed := len(t.observed.DisturbingHosts()) > 0
		queries = func(host string) []fact.Query { return p.QueriesWithoutWaits(host, t.observed.Vitals[host], disturbed) }
	}
	var hanging, others []string
	for _, host := range p.Hosts() {
		switch v := t.observed.Vitals[host]; {
		case v.Unreachable:
		case v.EtcdSilent || v.KubeletSilent:
			hanging = append(hanging, host)
		default:
			others = append(others, host)
		}
	}
	started, late := time.Now(), map[string]plan.Observation{}
	limited, cancel := context.WithCancel(ctx)
	defer cancel()
	slow, quick := hostObserver{fleet: t.Fleet}, hostObserver{fleet: t.Fleet}
	slow.start(limited, late, hanging, queries)
	quick.group.SetLimit(t.Options.Parallelism)
	quick.start(ctx, t.observed.Hosts, others, queries)
	_ = quick.group.Wait()
	if len(others) > 0 && t.Options.Deadlines.Observe == t.Scaled(defaultObserveTime) {
		more := max(t.Scaled(outlierTimeout), 2*time.Since(started))
		defer time.AfterFunc(more, cancel).Stop()
	}
	_ = slow.group.Wait()
	for host, o := range late {
		if errors.Is(o.Err, context.Canceled) {
			o.Err = &ssh.TimeoutError{Host: host, Op: "observe", After: time.Since(started).Round(time.Second)}
		}
		t.observed.Hosts[host] = o
	}
}

// measureDisks finds the members whose writes have all been slow since checkMember.
func (t *triage) measureDisks(ctx context.Context) {
	hosts := slices.DeleteFunc(t.HostsWith(inventory.RoleEtcd), func(host string) bool { return t.syncs[host] == nil })
	ctx, cancel := context.WithTimeout(ctx, outlierTimeout)
	defer cancel()
	panics.Each(len(hosts), func(i int) {
		if config, err := t.ClientTLS(plan.AuthorityEtcd); err == nil {
			mean := t.syncs[hosts[i]].SlowSince(ctx, t.EtcdMember(hosts[i]), config)
			t.record(hosts[i], func(v *fact.Vitals) { v.SlowSync = mean })
		}
	})
}

// usableServers returns the API servers that are worth a query, best first. A server that is not
// ready may still show the cause, unless it hangs or etcd fails.
func usableServers(hosts []string, vitals map[string]fact.Vitals) []string {
	ready := slices.DeleteFunc(slices.Clone(hosts), func(host string) bool { return vitals[host].APILatency == 0 })
	if len(ready) > 0 {
		cost := func(host string) time.Duration { return vitals[host].APILatency + vitals[host].SlowSync }
		slices.SortStableFunc(ready, func(a, b string) int { return cmp.Compare(cost(a), cost(b)) })
		return ready
	}
	return slices.DeleteFunc(hosts, func(host string) bool {
		err := vitals[host].APIErr
		return err != nil && !cluster.ReachesEtcd(err)
	})
}

// usableMembers returns the etcd hosts that triage has not found unable to serve reads.
func usableMembers(hosts []string, observed plan.Observed) []string {
	return slices.DeleteFunc(hosts, func(host string) bool { return observed.Vitals[host].EtcdFails() })
}
