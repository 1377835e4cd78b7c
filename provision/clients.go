package provision

import (
	"context"
	"crypto/tls"
	"time"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/provision/cluster"
)

// kubernetes returns the client of the cluster's API, made on first use.
func (e *Executor) kubernetes(ctx context.Context) (*cluster.Client, error) {
	e.clientMu.Lock()
	defer e.clientMu.Unlock()
	if e.client != nil {
		return e.client, nil
	}
	client, err := e.Fleet.Kubernetes(ctx, e.Fleet.HostsWith(inventory.RoleMaster))
	if err != nil {
		return nil, err
	}
	e.client = client
	return client, nil
}

// etcd lists the members that can be reached.
func (e *Executor) etcd(ctx context.Context) ([]cluster.Member, *tls.Config, error) {
	return e.Fleet.Etcd(ctx, e.Fleet.HostsWith(inventory.RoleEtcd))
}

// instance adds an administrator's short-lived certificate to a server.
func (e clusterChecks) instance(server cluster.Server) (cluster.Instance, error) {
	config, err := e.Fleet.ClientTLS(plan.AuthorityKubernetes)
	return cluster.Instance{Server: server, TLS: config}, err
}

// patchTimeout bounds one change of a node, on an API server that may just have
// lost its leader.
const patchTimeout = time.Minute

// api is a client to change the cluster with, while enough locks are held.
func (e *Executor) api(ctx context.Context) (*cluster.Client, error) {
	if err := e.Fleet.MayChangeCluster(); err != nil {
		return nil, err
	}
	return e.kubernetes(ctx)
}

// patch makes one change of the cluster.
func (e *Executor) patch(ctx context.Context, do func(context.Context, *cluster.Client) error) error {
	client, err := e.api(ctx)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, patchTimeout)
	defer cancel()
	return do(ctx, client)
}
