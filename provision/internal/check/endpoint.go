package check

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"

	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/cluster"
)

// tryEndpoint probes the API through the cluster endpoint, or through the load balancer on c.Host.
func (e Cluster) tryEndpoint(ctx context.Context, c resource.Check) error {
	endpoint, err := e.instance(e.endpoint())
	if err != nil {
		return err
	}
	if c.Host == "" {
		if hasExternalBalancer(e.Fleet.Inventory) {
			return e.tryExternal(ctx, endpoint)
		}
		return endpoint.Ready(ctx, nil)
	}
	ports := []int{e.Fleet.Inventory.LoadBalancer.ListenPort()}
	if c.OldPort != 0 {
		ports = append(ports, c.OldPort)
	}
	var failed []error
	for _, port := range ports {
		balancer, err := e.throughBalancer(endpoint, c.Host, port)
		if err == nil {
			err = balancer.Ready(ctx, nil)
		}
		if err == nil {
			return nil
		}
		failed = append(failed, err)
	}
	return errors.Join(failed...)
}

// endpoint returns the cluster endpoint, with a dialer that connects from a reachable
// host. It prefers a control-plane node that runs no load balancer, so that the connection takes
// the same network path as other clients' connections.
func (e Cluster) endpoint() cluster.Server {
	inv := e.Fleet.Inventory
	hosts := slices.DeleteFunc(slices.Clone(inv.Hosts), func(h inventory.Host) bool { return e.Delta.Unreachable[h.Name] != nil })
	if healthy := slices.DeleteFunc(slices.Clone(hosts), func(h inventory.Host) bool { return e.Delta.Observed.Vitals[h.Name].Failed() }); len(healthy) > 0 {
		hosts = healthy
	}
	if len(hosts) == 0 {
		hosts = inv.Hosts
	}
	from := hosts[0]
	if i := slices.IndexFunc(hosts, func(h inventory.Host) bool {
		return h.Has(inventory.RoleMaster) && !inv.Balances(h.Name)
	}); i >= 0 {
		from = hosts[i]
	}
	return cluster.Server{
		Name:    fmt.Sprintf("%s from %s", inv.Cluster.Endpoint, from.Name),
		Address: inv.Cluster.Endpoint.String(),
		Dial:    e.Fleet.DialFrom(from.Name),
	}
}

// endpointMayHang reports whether the endpoint is the address of a failed host, or no API server is
// ready. Otherwise a load balancer gets the time to try another server.
func (e Cluster) endpointMayHang() bool {
	inv, vitals := e.Fleet.Inventory, e.Delta.Observed.Vitals
	noServer := !slices.ContainsFunc(inv.Hosts, func(h inventory.Host) bool { return vitals[h.Name].APILatency > 0 })
	return slices.ContainsFunc(inv.Hosts, func(h inventory.Host) bool {
		return vitals[h.Name].Failed() && (noServer || h.Address == inv.Cluster.Endpoint.Address)
	})
}

// throughBalancer returns a copy of the endpoint that connects to the load balancer on the given
// host.
func (e Cluster) throughBalancer(endpoint cluster.Instance, host string, port int) (cluster.Instance, error) {
	inv := e.Fleet.Inventory
	h, ok := inv.Host(host)
	if !ok {
		return endpoint, fmt.Errorf("%s: no such host in the inventory", host)
	}
	endpoint.Name = "the load balancer on " + host
	address, dialled := h.Address.String(), inv.Cluster.Endpoint.Host
	if inv.BalancesLocally() {
		address, dialled = inventory.LocalAddress, inventory.LocalAddress
	}
	endpoint.Address = net.JoinHostPort(address, strconv.Itoa(port))
	endpoint.Dial = e.Fleet.DialFrom(host)
	endpoint.TLS = endpoint.TLS.Clone()
	endpoint.TLS.ServerName = dialled
	return endpoint, nil
}
