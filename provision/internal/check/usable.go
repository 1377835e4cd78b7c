package check

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/panics"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/cluster"
	"github.com/kinstall/kinstall/provision/fleet"
)

const (
	// unusableTimeout is how long waitUsable keeps waiting while pods are unusable for the same
	// known cause.
	unusableTimeout = time.Minute
	// usableInterval is the polling interval for pods and nodes.
	usableInterval = time.Second
)

// UnusableError lists the problems that prevent pods from running or from using the cluster's
// network.
type UnusableError struct{ All []plan.Unusable }

func (e *UnusableError) Error() string {
	const most = 3
	var texts []string
	nodes := map[string][]string{} // by finding
	for _, u := range e.All {
		if _, name, isNode := strings.Cut(string(u.Step), "/node:"); isNode {
			nodes[u.Text] = append(nodes[u.Text], name)
		}
	}
	for _, u := range e.All {
		text := u.String()
		if names := nodes[u.Text]; len(names) > 1 {
			text = countNodes(names) + ": " + u.Text
		}
		if !slices.Contains(texts, text) {
			texts = append(texts, text)
		}
	}
	if more := len(texts) - most; more > 0 {
		texts = append(texts[:most], fmt.Sprintf("%d more", more))
	}
	return strings.Join(texts, "; ")
}

// Hint returns the first hint among the problems.
func (e *UnusableError) Hint() string { return e.explained().Hint }

func (e *UnusableError) explained() plan.Unusable {
	for _, u := range e.All {
		if u.Hint != "" {
			return u
		}
	}
	return plan.Unusable{}
}

// awaitAPIEndpoints waits until the Service "kubernetes" no longer lists the addresses of
// earlier API servers. These addresses stay listed until their leases expire. In
// the meantime, some connections from pods to the API fail and others succeed, so a successful
// probe would not prove that the cluster works.
//
// A timeout is not an error, because an unexpected address may be an advertise-address that the
// user has set.
func (e Cluster) awaitAPIEndpoints(ctx context.Context, report func(string)) {
	var addresses []string
	for _, h := range e.Fleet.Inventory.With(inventory.RoleMaster) {
		addresses = append(addresses, h.Address.String())
	}
	ctx, cancel := e.Fleet.WithTimeout(ctx, unusableTimeout)
	defer cancel()
	_ = e.until(ctx, report, func(ctx context.Context) error {
		client, err := e.Kubernetes(ctx)
		if err != nil {
			return err
		}
		old, err := client.OtherAPIEndpoints(ctx, addresses)
		if len(old) > 0 {
			return fmt.Errorf("the Service kubernetes still has the endpoints %s", strings.Join(old, ", "))
		}
		return err
	})
}

// waitUsable waits until every node can run pods and the pods can use the cluster's network. It
// fails early if a problem with a known cause persists for unusableTimeout. If g.Host is set, it
// checks only that node.
func (e Cluster) waitUsable(ctx context.Context, g resource.Gate, report func(string)) error {
	if e.OldEndpoints {
		e.awaitAPIEndpoints(ctx, report)
	}
	// An external network may need minutes to pull its images on a new node, so this wait never ends early.
	nodes := slices.DeleteFunc(slices.Clone(g.Asks), func(q fact.Query) bool { return q.Kind != fact.KindNode })
	if g.Host == "" && len(nodes) > 0 {
		if err := e.until(ctx, report, func(ctx context.Context) error { return e.tryOtherNodes(ctx, resource.Gate{Asks: nodes}) }); err != nil {
			return err
		}
	}
	// This map keeps the probe results of the hosts that have passed the pod connectivity check, so
	// that these hosts are not probed again.
	views := map[string]plan.Observation{}
	var last error
	began := time.Now()
	known, since := "", began
	for {
		err := e.tryUsable(ctx, g, views, time.Since(began) >= e.Fleet.Scaled(unusableTimeout))
		if err == nil {
			return nil
		}
		last = latestCause(ctx, last, err, report)
		cause, unusable, lost := "", (*UnusableError)(nil), (*fleet.LockLostError)(nil)
		if errors.As(err, &unusable) {
			u := unusable.explained() // its hint may vary with the evidence
			cause = string(u.Step) + u.Code
		}
		if cause != known {
			known, since = cause, time.Now()
		}
		if errors.As(err, &lost) || known != "" && time.Since(since) >= e.Fleet.Scaled(unusableTimeout) {
			return err
		}
		select {
		case <-time.After(usableInterval):
		case <-ctx.Done():
			return waitEnded(ctx, last)
		}
	}
}

// tryNewDNSPods checks that a new CoreDNS pod is ready, if this apply has changed the Deployment.
// Otherwise, an old pod could answer the DNS check just before it is replaced.
func (e Cluster) tryNewDNSPods(ctx context.Context, client *cluster.Client) error {
	for _, item := range e.Delta.Items {
		o, ok := item.Step.Resource.(resource.Object)
		if ok && !o.Addon && o.Kind == "Deployment" && o.Name == "coredns" && item.Change.Action == resource.Update {
			return client.OnlyOldPods(ctx, cluster.Workload{Kind: o.Kind, Namespace: o.Namespace, Name: o.Name})
		}
	}
	return nil
}

// tryUsable makes one attempt of the check that waitUsable repeats. It first queries the Kubernetes
// API for the status of the nodes and system pods. If the API shows no problem, it then probes the
// pod network from the hosts. If the check is overdue, it also probes while only cluster DNS is down,
// because DNS pods that can't reach the API never become ready.
func (e Cluster) tryUsable(ctx context.Context, g resource.Gate, views map[string]plan.Observation, overdue bool) error {
	p := e.Delta.Plan
	client, err := e.Kubernetes(ctx)
	if err != nil {
		return err
	}
	if err := e.tryRepairedNodes(ctx, client); err != nil {
		return err
	}
	if err := e.tryNewDNSPods(ctx, client); err != nil {
		return err
	}
	queries := append(plan.UsableQueries(p.Inventory), plan.DNSServiceQueries(p.Inventory)...)
	observed := plan.Observed{Hosts: map[string]plan.Observation{}}
	names, unusable := p.Hosts(), p.Unusable
	if g.Host != "" {
		names, queries = []string{g.Host}, append(queries, g.Asks...)
		unusable = func(o plan.Observed) []plan.Unusable { // the DNS replicas may be waiting for this node to be uncordoned
			return slices.DeleteFunc(p.Unusable(o), func(u plan.Unusable) bool { return u.Step.Kind() != resource.KindNode && u.Step != nodeDNS })
		}
	}
	var hosts []inventory.Host
	for _, name := range names {
		if h, ok := p.Inventory.Host(name); ok && h.IsNode() && e.Delta.Unreachable[name] == nil {
			hosts = append(hosts, h)
			queries = append(queries, fact.Query{Kind: fact.KindNode, Name: name})
			observed.Hosts[name] = views[name]
		}
	}
	if observed.Cluster, err = client.Observe(ctx, queries); err != nil {
		return err
	}
	if all := unusable(observed); overdue && len(all) == 1 && all[0].Code == "dns-not-ready" && all[0].Hint == "" {
		views = map[string]plan.Observation{} // these probes don't show whether DNS answers, so they are not kept
	} else if len(all) > 0 {
		return &UnusableError{all}
	}
	var mu sync.Mutex
	var group panics.Group
	group.SetLimit(e.Fleet.Options.Parallelism)
	for _, h := range hosts {
		if _, seen := views[h.Name]; seen {
			continue
		}
		group.Go(func() error {
			m, err := e.Fleet.Connect(ctx, h.Name)
			if err != nil {
				return err
			}
			var peers []string
			if peer := plan.PodPeer(observed.Cluster, h.Name); peer != "" {
				peers = append(peers, peer)
			}
			facts, _, err := m.Ask(ctx, plan.PodViewQueries(p.Inventory, h, peers...))
			mu.Lock()
			defer mu.Unlock()
			observed.Hosts[h.Name] = plan.Observation{Facts: facts}
			return err
		})
	}
	if err := group.Wait(); err != nil {
		return err
	}
	all := unusable(observed)
	for _, h := range hosts {
		step := plan.NewStepID(plan.Cluster, resource.Node{Name: h.Name}.ID())
		if !slices.ContainsFunc(all, func(u plan.Unusable) bool { return u.Step == step }) {
			views[h.Name] = observed.Hosts[h.Name]
		}
	}
	if len(all) > 0 {
		return &UnusableError{all}
	}
	if g.Host != "" {
		return nil
	}
	return e.tryNodeDNS(ctx, client, observed.Cluster)
}

var nodeDNS = plan.NewStepID(plan.Cluster, plan.DNSDaemonSet)

// tryNodeDNS checks that each working node has its new CoreDNS pod, if this apply has changed the
// DaemonSet. Call it after the other checks. If they accept that no DNS pod is ready, the cluster is
// still waiting for an external pod network.
func (e Cluster) tryNodeDNS(ctx context.Context, client *cluster.Client, facts fact.Set) error {
	pods, _ := facts.Pods(plan.DNSPods)
	if !e.Fleet.Inventory.DNS.PerNode || !slices.ContainsFunc(pods, func(p fact.ClusterPod) bool { return p.Ready }) ||
		!slices.ContainsFunc(e.Delta.Items, func(item plan.Item) bool { return item.Change.Changes() && item.Step.ID() == nodeDNS }) {
		return nil
	}
	state, err := client.Workload(ctx, plan.DNSDaemonSet.Name())
	if err != nil || state.Trouble == "" {
		return err
	}
	var excused []string
	for _, pod := range pods {
		if node, _ := facts.Node(pod.Node); !node.Ready { // also if the host is unreachable, or not in the inventory
			excused = append(excused, pod.Node)
		}
	}
	if ready, err := client.ReadyExcept(ctx, plan.DNSDaemonSet.Name(), excused); ready || err != nil {
		return err
	}
	return errors.New("DaemonSet kube-system/coredns-node: " + state.Trouble)
}

// tryRepairedNodes checks the nodes whose image layers this run has repaired. It returns an error
// while a pod on such a node still fails to start because of a missing layer. The kubelet can take
// up to 15 seconds to try the pod again.
func (e Cluster) tryRepairedNodes(ctx context.Context, client *cluster.Client) error {
	nodes := e.Delta.LayerRepairs()
	if len(nodes) == 0 {
		return nil
	}
	health, err := client.Health(ctx, false)
	for _, s := range health.Sandboxes {
		if slices.Contains(nodes, s.Node) && fact.MissingLayers.MatchString(s.Message) {
			return fmt.Errorf("node %s: pod %s/%s has not started yet: %s", s.Node, s.Namespace, s.Pod, s.Message)
		}
	}
	return err
}

// countNodes returns a text such as "30 nodes (a, b, c, …)".
func countNodes(names []string) string {
	first := names
	if len(names) > 3 {
		first = append(names[:3:3], "…")
	}
	return fmt.Sprintf("%d nodes (%s)", len(names), strings.Join(first, ", "))
}
