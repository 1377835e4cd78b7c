package component

import (
	"net"
	"slices"
	"strconv"
	"time"

	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

var etcdProxyAddress = net.JoinHostPort(inventory.LocalAddress, strconv.Itoa(layout.EtcdProxyPort))

// OnEtcdProxy matches the hosts whose API server reaches etcd through a proxy. With fewer than three
// members, etcd tolerates no failure, so a proxy would not help.
func OnEtcdProxy(inv *inventory.Inventory, h inventory.Host) bool {
	return h.Has(inventory.RoleMaster) && !inv.Etcd.Direct && len(inv.With(inventory.RoleEtcd)) >= 3
}

// etcdProxy adds an HAProxy on loopback that connects a host's API server to one healthy member.
// etcd's client would spread its requests over all members that accept connections, even over one
// that can't serve them. TLS stays end to end.
//
// It returns the files whose change reloads the proxy, and the proxy's step. The API server must
// restart after each reload, because its connections stay with HAProxy's old process, which no
// longer checks the members.
func (c *Compiler) etcdProxy(h inventory.Host) (files []resource.Input, started []model.StepID) {
	inv := c.Inventory
	if !OnEtcdProxy(inv, h) {
		return nil, nil
	}
	f := newFailover(layout.EtcdProxyPort, time.Second, memberGrace, memberHold)
	f.Servers, f.CAFile, f.Certificate = c.membersByPreference(h), layout.EtcdProxyCAFile, layout.EtcdProxyPair
	f.Ready = "200,404" // during a takeover, a member may be older than 3.5.11, and have no /readyz

	haproxy := resource.Package{Name: "haproxy"}
	c.Add(h.Name, haproxy)
	files = append(c.credentials(h, layout.EtcdProxyCAFile, layout.EtcdProxyCert),
		c.file(h.Name, layout.EtcdProxyConfig, map[string]any{"Listen": etcdProxyAddress, "Socket": layout.EtcdProxySocket, "Failover": f}))

	unit := resource.Unit{
		Name: layout.EtcdProxyUnit, Allowed: resource.Allowed{Booleans: haproxyBooleans},
		Inputs: append([]resource.Input{haproxy, c.unitFile(h.Name, layout.EtcdProxyUnit, nil)}, files...),
	}
	for _, file := range files {
		unit.ReloadOn = append(unit.ReloadOn, file.ID())
	}
	if b, _ := BalancerOf(inv); b.Program != "haproxy" || !b.On(inv, h) { // otherwise the load balancer decides
		unit.Idle = []string{layout.HaproxyUnit}
	}
	rollout := model.Rollout{Group: model.GroupEtcdProxies, After: []resource.Check{
		unitRuns(h.Name, unit.Name),
		{Kind: resource.CheckEtcdProxy, Host: h.Name, Text: "the proxy finds a ready member"},
	}}
	c.addService(h.Name, unit, rollout, model.InputSteps(h.Name, unit.Inputs), model.IDOf(model.Cluster, c.etcdGate()))
	return files, model.IDOf(h.Name, unit)
}

// membersByPreference returns etcd's members, starting with the host's own. Hosts without a member
// start with different members, to spread the load.
func (c *Compiler) membersByPreference(h inventory.Host) []upstreamServer {
	isOwn := func(other *inventory.Host) bool { return other.Name == h.Name }
	members := model.ByName(c.Inventory.With(inventory.RoleEtcd))
	first := slices.IndexFunc(members, isOwn)
	if first < 0 {
		// The address, unlike the position in the inventory, does not depend on other hosts.
		first = int(h.Address.As16()[15]) % len(members)
	}
	var servers []upstreamServer
	for _, m := range slices.Concat(members[first:], members[:first]) {
		servers = append(servers, upstreamServer{Name: m.Name, Address: HostPort(m.Address, layout.EtcdClientPort)})
	}
	return servers
}
