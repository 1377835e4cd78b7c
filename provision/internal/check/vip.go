package check

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/provision/shell"
)

// peer is the virtual IP (VIP) status of one load balancer host.
type peer struct {
	host  string
	has   bool  // the VIP is assigned to this host
	could bool  // keepalived is running, so this host could take over the VIP
	err   error // why the host could not be queried
}

// peers returns the VIP status of each reachable load balancer host, in inventory order.
func (e Cluster) peers(ctx context.Context, vip netip.Addr) []peer {
	script := fmt.Sprintf("if [ -n \"$(ip -o addr show to %s)\" ]; then echo has; fi\nif systemctl is-active --quiet -- %s; then echo could; fi\n",
		shell.Quote(vip.String()), shell.Quote(plan.KeepalivedUnit))
	var found []peer
	for _, host := range e.Fleet.Inventory.LoadBalancer.Hosts {
		if e.Delta.Unreachable[host] != nil {
			continue
		}
		s := peer{host: host}
		m, err := e.Fleet.Connect(ctx, host)
		var said string
		if err == nil {
			said, err = m.Look(ctx, "check the VIP", script)
		}
		words := strings.Fields(said)
		s.has, s.could, s.err = slices.Contains(words, "has"), slices.Contains(words, "could"), err
		found = append(found, s)
	}
	return found
}

// vipHolder returns the only host that holds the VIP.
func vipHolder(peers []peer, vip netip.Addr) (string, error) {
	var holders []string
	var unknown []error
	for _, s := range peers {
		if s.has {
			holders = append(holders, s.host)
		}
		unknown = append(unknown, s.err)
	}
	switch {
	case len(holders) > 1:
		return "", fmt.Errorf("%s hold the VIP %s at the same time; a firewall may block VRRP (IP protocol 112)", strings.Join(holders, ", "), vip)
	case len(holders) == 1:
		return holders[0], errors.Join(unknown...) // a host that can't be queried may hold the VIP too
	}
	if err := errors.Join(unknown...); err != nil {
		return "", err
	}
	return "", fmt.Errorf("no host holds the VIP %s", vip)
}

// tryVIP checks that a host holds the VIP. If the parameter "alone" is true, it also checks that no
// second host holds the VIP. It then probes the Kubernetes API at the VIP, preferably from a host
// that does not hold the VIP.
func (e Cluster) tryVIP(ctx context.Context, alone bool) error {
	inv := e.Fleet.Inventory
	vip := inv.VirtualAddress()
	peers := e.peers(ctx, vip)
	_, err := vipHolder(peers, vip)
	i := slices.IndexFunc(peers, func(s peer) bool { return s.has })
	if err != nil && (alone || i < 0) {
		return err
	}
	has := peers[i].host
	from := has
	for _, better := range []func(inventory.Host) bool{
		func(h inventory.Host) bool { return h.Has(inventory.RoleMaster) && !inv.Balances(h.Name) },
		func(h inventory.Host) bool { return h.Name != has },
	} {
		i := slices.IndexFunc(inv.Hosts, func(h inventory.Host) bool { return e.Delta.Unreachable[h.Name] == nil && better(h) })
		if i >= 0 {
			from = inv.Hosts[i].Name
			break
		}
	}
	server := e.endpoint()
	server.Name = fmt.Sprintf("%s from %s", vip, from)
	server.Address = net.JoinHostPort(vip.String(), strconv.Itoa(inv.LoadBalancer.Port))
	server.Dial = e.Fleet.DialFrom(from)
	instance, err := e.instance(server)
	if err != nil {
		return err
	}
	// Verify the certificate against the name "kubernetes", which every API server's certificate
	// contains. Some certificates may not include the VIP yet.
	instance.TLS = instance.TLS.Clone()
	instance.TLS.ServerName = "kubernetes"
	return instance.Ready(ctx, nil)
}

// tryVIPWithout checks that another host could take over the VIP from the given host.
func (e Cluster) tryVIPWithout(ctx context.Context, host string) error {
	vip := e.Fleet.Inventory.VirtualAddress()
	var others []string
	for _, s := range e.peers(ctx, vip) {
		switch {
		case s.host == host && s.err == nil && !s.has:
			return nil // the host does not hold the VIP
		case s.host != host && s.could:
			return nil
		case s.host != host:
			others = append(others, s.host)
		}
	}
	if len(others) == 0 {
		return fmt.Errorf("no other reachable host can take over the VIP %s", vip)
	}
	return fmt.Errorf("keepalived is not running on %s", strings.Join(others, ", "))
}
