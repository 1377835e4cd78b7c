package provision

import (
	"context"
	"crypto/tls"
	"time"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/provision/cluster"
)

// kubernetes returns the Kubernetes API client, which it creates on first use.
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

// etcd returns the reachable etcd members and the TLS configuration for them.
func (e *Executor) etcd(ctx context.Context) ([]cluster.Member, *tls.Config, error) {
	return e.Fleet.Etcd(ctx, e.Fleet.HostsWith(inventory.RoleEtcd))
}

// The method instance returns a client for one API server. The client authenticates with a
// short-lived administrator certificate.
func (e clusterChecks) instance(server cluster.Server) (cluster.Instance, error) {
	config, err := e.Fleet.ClientTLS(plan.AuthorityKubernetes)
	return cluster.Instance{Server: server, TLS: config}, err
}

// patchTimeout limits one change through the Kubernetes API, such as cordoning a node. It is long
// enough for etcd to elect a new leader, during which the API server can't write.
const patchTimeout = time.Minute

// api returns a Kubernetes API client for making changes. It fails unless this run holds the locks
// of a majority of the control-plane and etcd hosts, which ensures that no other apply changes the
// cluster at the same time.
func (e *Executor) api(ctx context.Context) (*cluster.Client, error) {
	if err := e.Fleet.MayChangeCluster(); err != nil {
		return nil, err
	}
	return e.kubernetes(ctx)
}

// patch makes one change through the Kubernetes API, within patchTimeout.
func (e *Executor) patch(ctx context.Context, do func(context.Context, *cluster.Client) error) error {
	client, err := e.api(ctx)
	if err != nil {
		return err
	}
	ctx, cancel := e.Fleet.WithTimeout(ctx, patchTimeout)
	defer cancel()
	return do(ctx, client)
}
