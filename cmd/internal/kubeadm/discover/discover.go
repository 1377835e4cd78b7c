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
	// Connect connects to a node. The name "" means the control-plane node at which the discovery
	// starts. The caller closes the connections.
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
	machines := make([]*machine, len(cluster.Nodes))
	for i, node := range cluster.Nodes {
		if node.Name == entry.host.NodeName() {
			machines[i] = entry
			r.Settings.SetEntry(node.Name, convert.NodeAddress(node))
		}
	}
	err = r.each(len(machines), func(i int) error {
		if machines[i] != nil {
			return nil
		}
		connection, err := r.Connect(ctx, cluster.Nodes[i].Name, convert.NodeAddress(cluster.Nodes[i]))
		if err != nil {
			return err
		}
		machines[i] = &machine{connection: connection}
		return machines[i].inspect(ctx)
	})
	if err != nil {
		return nil, err
	}
	cluster.Hosts = map[string]*convert.Host{}
	for i, node := range cluster.Nodes {
		cluster.Hosts[node.Name] = machines[i].host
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
