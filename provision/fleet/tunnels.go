package fleet

import (
	"context"
	"crypto/tls"
	"net"
	"net/netip"
	"strconv"
	"time"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/provision/cluster"
)

// ClientTLS is how kinstall shows itself to API servers, or to etcd, by the authority of
// either.
func (f *Fleet) ClientTLS(authority string) (*tls.Config, error) {
	var groups []string
	if authority == plan.AuthorityKubernetes {
		groups = []string{"system:masters"}
	}
	return f.Authorities.ClientTLS(authority, plan.EtcdClient, groups, adminLifetime)
}

// Kubernetes returns a client of the API servers on the given masters, dialled
// through their SSH connections.
func (f *Fleet) Kubernetes(ctx context.Context, masters []string) (*cluster.Client, error) {
	config, err := f.ClientTLS(plan.AuthorityKubernetes)
	if err != nil {
		return nil, err
	}
	var servers []cluster.Server
	for _, name := range masters {
		if _, err := f.Connect(ctx, name); err != nil {
			continue // another master will do
		}
		servers = append(servers, f.APIServer(name))
	}
	if len(servers) == 0 {
		return nil, cluster.ErrNoAPI
	}
	return cluster.New(cluster.Config{Servers: servers, TLS: config})
}

// APIServer is one master's own API server, reached through its host.
func (f *Fleet) APIServer(name string) cluster.Server {
	h, _ := f.Inventory.Host(name)
	return cluster.Server{Name: name, Address: net.JoinHostPort(h.Address.String(), strconv.Itoa(inventory.APIPort)), Dial: f.DialFrom(name)}
}

// Etcd lists the members of etcd on the given hosts, as far as the hosts can
// be reached, and how to show oneself to them.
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
			continue // another member will do
		}
		members = append(members, f.EtcdMember(name))
	}
	if len(members) == 0 {
		return nil, nil, failure
	}
	return members, config, nil
}

// EtcdMember is the member on a host, reached through that host.
func (f *Fleet) EtcdMember(name string) cluster.Member {
	var address netip.Addr
	if m, ok := f.Machines[name]; ok { // of a host that leaves, too
		address = m.Host.Address
	}
	return cluster.Member{
		Name:      name,
		ClientURL: "https://" + net.JoinHostPort(address.String(), strconv.Itoa(plan.EtcdClientPort)),
		Dial:      f.DialFrom(name),
	}
}

// adminLifetime is how long a certificate made for kinstall itself lasts.
const adminLifetime = time.Hour
