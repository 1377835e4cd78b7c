// Package discover reads the state of a running kubeadm cluster over SSH. It changes nothing: its
// scripts only read, and it sends only GET requests to the API.
package discover

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"

	"github.com/kinstall/kinstall/cmd/internal/kubeadm/convert"
	"github.com/kinstall/kinstall/plan/panics"
	"github.com/kinstall/kinstall/provision/ssh"
)

// A Connection runs scripts on a host, and opens TCP connections from it. *ssh.Client implements it.
type Connection interface {
	Run(context.Context, ssh.Command) (ssh.Result, error)
	DialContext(ctx context.Context, network, address string) (net.Conn, error)
}

// Reader reads a cluster.
type Reader struct {
	// Connect connects to a host. The name "" means the control-plane node at which the discovery
	// starts, and an etcd host has its address as its name. The caller closes the connections.
	Connect     func(ctx context.Context, name string, address netip.Addr) (Connection, error)
	Settings    *convert.Settings
	Parallelism int
}

// maxRounds limits the chain of files that refer to other files.
const maxRounds = 20

// Read reads the cluster and converts it. The conversion decides which files are read, so Read
// repeats both until the conversion needs no more files.
func (r Reader) Read(ctx context.Context) (*convert.Result, error) {
	connection, err := r.Connect(ctx, "", netip.Addr{})
	if err != nil {
		return nil, err
	}
	entry := &machine{connection: connection}
	cluster, err := entry.readCluster(ctx)
	if err != nil {
		return nil, err
	}
	if err := convert.CheckNodes(cluster.Nodes); err != nil {
		return nil, err
	}
	var machines []*machine
	for _, node := range cluster.Nodes {
		m := &machine{}
		if node.Name == entry.host.NodeName() {
			m = entry
			r.Settings.SetEntry(node.Name, convert.NodeAddress(node))
		}
		m.name, m.address, machines = node.Name, convert.NodeAddress(node), append(machines, m)
	}
	for _, address := range convert.EtcdHosts(entry.host, cluster.Nodes) {
		machines = append(machines, &machine{name: address.String(), address: address})
	}
	err = r.each(len(machines), func(i int) (err error) {
		m := machines[i]
		if m == entry {
			return nil
		}
		if m.connection, err = r.Connect(ctx, m.name, m.address); err != nil {
			return err
		}
		return m.inspect(ctx)
	})
	if err != nil {
		return nil, err
	}
	cluster.Hosts, cluster.EtcdHosts = map[string]*convert.Host{}, map[netip.Addr]*convert.Host{}
	for i, m := range machines {
		if i < len(cluster.Nodes) {
			cluster.Hosts[m.name] = m.host
		} else {
			cluster.EtcdHosts[m.address] = m.host
		}
	}
	for range maxRounds {
		result := convert.Convert(cluster, r.Settings)
		complete := true
		wanted := make([][]string, len(machines))
		for i, m := range machines {
			wanted[i] = m.host.Wanted()
			complete = complete && len(wanted[i]) == 0
		}
		if complete {
			return result, nil
		}
		if err := r.each(len(machines), func(i int) error { return machines[i].readPaths(ctx, wanted[i]) }); err != nil {
			return nil, err
		}
	}
	return nil, fmt.Errorf("the configuration files refer to each other more than %d levels deep", maxRounds)
}

// each calls a function for n hosts in parallel, and returns all errors.
func (r Reader) each(n int, do func(i int) error) error {
	var group panics.Group
	group.SetLimit(max(1, r.Parallelism))
	failures := make([]error, n)
	for i := range n {
		group.Go(func() error { failures[i] = do(i); return nil })
	}
	if err := group.Wait(); err != nil {
		return err
	}
	return errors.Join(failures...)
}
