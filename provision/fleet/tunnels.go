package fleet

import (
	"context"
	"crypto/tls"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"time"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/provision/cluster"
)

// ClientTLS returns kinstall's client credentials for the API servers or for etcd, depending on the
// CA.
func (f *Fleet) ClientTLS(ca string) (*tls.Config, error) {
	var groups []string
	if ca == plan.AuthorityKubernetes {
		groups = []string{"system:masters"}
	}
	return f.Authorities.ClientTLS(ca, plan.EtcdClient, groups, f.Scaled(adminLifetime))
}

// Kubernetes returns a client for the API servers on the given control-plane nodes, tunneled
// through SSH.
func (f *Fleet) Kubernetes(ctx context.Context, masters []string) (*cluster.Client, error) {
	config, err := f.ClientTLS(plan.AuthorityKubernetes)
	if err != nil {
		return nil, err
	}
	var servers []cluster.Server
	for _, name := range masters {
		if _, err := f.Connect(ctx, name); err != nil {
			continue // try another control-plane node
		}
		at := len(servers)
		if f.preferredAPI.Load() == name {
			at = 0
		}
		servers = slices.Insert(servers, at, f.APIServer(name))
	}
	if len(servers) == 0 {
		return nil, cluster.ErrNoAPI
	}
	return cluster.New(cluster.Config{Servers: servers, TLS: config, TimeoutFactor: f.timeoutFactor()})
}

// preferServingAPI makes later clients start with an API server that works. One without etcd still
// accepts connections, and each request to it would wait for its timeout.
func (f *Fleet) preferServingAPI(ctx context.Context, hosts []string) {
	if len(hosts) < 2 || !f.Authorities.Exists(plan.AuthorityKubernetes) {
		return
	}
	config, err := f.ClientTLS(plan.AuthorityKubernetes)
	if err != nil {
		return // the first client reports it
	}
	var servers []cluster.Instance
	for _, host := range hosts {
		servers = append(servers, cluster.Instance{Server: f.APIServer(host), TLS: config})
	}
	ctx, cancel := f.WithTimeout(ctx, serverTimeout)
	defer cancel()
	f.preferredAPI.Store(cluster.FirstServing(ctx, servers, time.Second))
}

// APIServer returns the API server on one control-plane node, tunneled through that host.
func (f *Fleet) APIServer(name string) cluster.Server {
	h, _ := f.Inventory.Host(name)
	return cluster.Server{Name: name, Address: net.JoinHostPort(h.Address.String(), strconv.Itoa(inventory.APIPort)), Dial: f.DialFrom(name), TimeoutFactor: f.timeoutFactor()}
}

// Etcd returns the etcd members on the reachable hosts, and the client credentials for them.
func (f *Fleet) Etcd(ctx context.Context, hosts []string) ([]cluster.Member, *tls.Config, error) {
	config, err := f.ClientTLS(plan.AuthorityEtcd)
	if err != nil {
		return nil, nil, err
	}
	var members []cluster.Member
	var failure error
	for _, name := range hosts {
		if _, err := f.Connect(ctx, name); err != nil {
			failure = err
			continue // try another member
		}
		members = append(members, f.EtcdMember(name))
	}
	if len(members) == 0 {
		return nil, nil, failure
	}
	return members, config, nil
}

// EtcdMember returns the member on a host, tunneled through that host.
func (f *Fleet) EtcdMember(name string) cluster.Member {
	var address netip.Addr
	if m, ok := f.Machines[name]; ok { // includes hosts that are being removed
		address = m.Host.Address
	}
	return cluster.Member{
		Name:      name,
		ClientURL: "https://" + net.JoinHostPort(address.String(), strconv.Itoa(plan.EtcdClientPort)),
		Dial:      f.DialFrom(name),

		TimeoutFactor: f.timeoutFactor(),
	}
}

// adminLifetime is the lifetime of kinstall's own client certificates.
const adminLifetime = time.Hour
