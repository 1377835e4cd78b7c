package fleet

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/panics"
	"github.com/kinstall/kinstall/provision/cluster"
	"github.com/kinstall/kinstall/provision/internal/survey"
)

// observeCluster queries the Kubernetes API and etcd. If they don't exist yet, it returns no facts,
// and the cluster's steps are deferred.
func (f *Fleet) observeCluster(ctx context.Context, p *plan.Plan, observed plan.Observed, more []fact.Query) (fact.Set, error) {
	objects, keys := more, []fact.Query(nil)
	for _, q := range p.Queries(plan.Cluster) {
		if q.Kind == fact.KindEtcd || q.Kind == fact.KindEtcdAccess {
			keys = append(keys, q)
		} else {
			objects = append(objects, q)
		}
	}
	facts, apiErr := f.observeAPI(ctx, objects, observed)
	f.observeMembers(ctx, facts, observed)
	return facts, errors.Join(apiErr, f.observeEtcd(ctx, facts, keys, usableMembers(f.installed(inventory.RoleEtcd, observed), observed)))
}

// apiServers returns the control-plane nodes that kinstall has already installed. It includes nodes
// that -limit excludes, because even a plan for workers only must read their Node objects from an
// API server.
func (f *Fleet) apiServers(observed plan.Observed) []string {
	var names []string
	for _, host := range f.Inventory.With(inventory.RoleMaster) {
		if facts, ok := observed.Learnt(host.Name); ok && len(facts.Host.State.Resources) > 0 {
			names = append(names, host.Name)
		}
	}
	return usableServers(names, observed.Vitals)
}

// observeAPI queries the first API server that answers.
func (f *Fleet) observeAPI(ctx context.Context, queries []fact.Query, observed plan.Observed) (fact.Set, error) {
	none, masters := fact.NewSet(fact.Host{}), f.apiServers(observed)
	if len(queries) == 0 || len(masters) == 0 || !f.Authorities.Exists(plan.AuthorityKubernetes) {
		return none, nil
	}
	client, err := f.Kubernetes(ctx, masters)
	if errors.Is(err, cluster.ErrNoAPI) { // no control-plane node is reachable
		return none, nil
	}
	if err != nil {
		return none, err
	}
	defer client.Close()
	client.SkipKubelets(observed.FailedHosts())
	facts, err := observeWithHealth(ctx, client, queries)
	if errors.Is(err, cluster.ErrNoAPI) {
		return none, nil
	}
	return facts, err
}

// observeEtcd answers the queries about etcd's content: keys, users and roles, and the encryption
// of stored objects.
func (f *Fleet) observeEtcd(ctx context.Context, facts fact.Set, queries []fact.Query, hosts []string) error {
	if len(queries) == 0 || len(hosts) == 0 || !f.Authorities.Exists(plan.AuthorityEtcd) {
		return nil
	}
	members, config, err := f.Etcd(ctx, hosts)
	if err != nil {
		return err
	}
	for _, q := range queries {
		var found any
		switch q.Kind {
		case fact.KindEtcdAccess:
			found, err = cluster.EtcdAccess(ctx, members, config)
		case fact.KindStored:
			found, err = cluster.VerifyStoredObjects(ctx, members, config, q.Name, f.Authorities.EncryptionKey)
		default:
			found, err = cluster.EtcdKeys(ctx, members, config, q.Name)
		}
		if errors.Is(err, cluster.ErrNoEtcd) {
			return nil
		}
		if err != nil {
			return err
		}
		facts.Put(q.Key(), found)
	}
	return nil
}

// observeMembers adds etcd's member list to the facts. If etcd does not answer, the list is left
// out, and the plan uses the etcd data found on the hosts' disks instead.
func (f *Fleet) observeMembers(ctx context.Context, facts fact.Set, observed plan.Observed) {
	hosts := f.members(observed)
	if len(f.Inventory.With(inventory.RoleEtcd)) == 0 || len(hosts) == 0 || !f.Authorities.Exists(plan.AuthorityEtcd) {
		return
	}
	if hosts = slices.DeleteFunc(hosts, func(host string) bool { return observed.Vitals[host].EtcdSilent }); len(hosts) == 0 {
		facts.Put(fact.EtcdErrorKey, "no member answers in time")
		return
	}
	members, config, err := f.Etcd(ctx, hosts)
	if err != nil {
		facts.Put(fact.EtcdErrorKey, err.Error())
		return
	}
	for i := range members {
		members[i].Serializable = observed.SlowAPI() // triage has already waited for a linearizable read
	}
	if found, err := cluster.EtcdMembers(ctx, members, config); err == nil {
		facts.Put(fact.EtcdMembersKey, found)
	} else if !errors.Is(err, cluster.ErrNoEtcd) {
		facts.Put(fact.EtcdErrorKey, err.Error())
	}
}

// observeLater answers the queries of Plan.LaterQueries. It returns no error: a failed query either
// records its error in the facts or adds nothing.
func (f *Fleet) observeLater(ctx context.Context, facts fact.Set, queries []fact.Query, masters []string) {
	if len(queries) == 0 || !f.Authorities.Exists(plan.AuthorityKubernetes) {
		return
	}
	config, err := f.ClientTLS(plan.AuthorityKubernetes)
	if err != nil {
		return // observeAPI has already hit the same error
	}
	var group panics.Group
	var mu sync.Mutex
	var others []fact.Query
	for _, q := range queries {
		if q.Kind != fact.KindDeprecated {
			others = append(others, q)
			continue
		}
		group.Go(func() error {
			found := fact.Deprecated{}
			apis, err := cluster.Instance{Server: f.APIServer(q.Name), TLS: config}.Deprecated(ctx)
			if err != nil {
				found.Err = err.Error()
			}
			found.APIs = apis
			mu.Lock()
			defer mu.Unlock()
			facts.Put(q.Key(), found)
			return nil
		})
	}
	_ = group.Wait()
	if len(others) == 0 || len(masters) == 0 {
		return
	}
	client, err := f.Kubernetes(ctx, masters)
	if err != nil {
		return
	}
	defer client.Close()
	found, _ := client.Observe(ctx, others) // after an error, the drain step reports the cause
	for _, q := range others {
		switch q.Kind {
		case fact.KindPlacement:
			facts.Put(q.Key(), survey.Placement(ctx, client))
		case fact.KindRestarts:
			facts.Put(q.Key(), survey.Restarts(ctx, client))
		case fact.KindAdditions:
			facts.Put(q.Key(), survey.Additions(ctx, client, q.Args))
		default:
			if node, err := found.Node(q.Name); err == nil {
				facts.Put(q.Key(), node)
			}
		}
	}
}

// installed returns the hosts with a role on which kinstall already manages resources.
func (f *Fleet) installed(role string, observed plan.Observed) []string {
	var names []string
	for _, host := range f.Inventory.With(role) {
		o, ok := observed.Hosts[host.Name]
		if ok && o.Err == nil && len(o.Facts.Host.State.Resources) > 0 {
			names = append(names, host.Name)
		}
	}
	return names
}

// members returns the hosts that may run an etcd member: installed hosts with the etcd
// role, and hosts whose facts show that they were a member.
func (f *Fleet) members(observed plan.Observed) []string {
	var names []string
	for _, host := range f.Inventory.Hosts {
		facts, ok := observed.Learnt(host.Name)
		if ok && (plan.WasMember(f.Inventory, facts) || host.Has(inventory.RoleEtcd) && len(facts.Host.State.Resources) > 0) {
			names = append(names, host.Name)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(observed.Leaving)) {
		if facts, ok := observed.Learnt(name); ok && plan.WasMember(f.Inventory, facts) {
			names = append(names, name)
		}
	}
	return names
}

// lacksMembers reports whether a host with the etcd role has no etcd data.
func (f *Fleet) lacksMembers(observed plan.Observed) bool {
	for _, host := range f.Inventory.With(inventory.RoleEtcd) {
		if facts, ok := observed.Learnt(host.Name); ok && plan.LacksData(f.Inventory, facts) {
			return true
		}
	}
	return false
}
