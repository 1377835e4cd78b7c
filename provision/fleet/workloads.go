package fleet

import (
	"context"
	"time"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/cluster"
)

const (
	// toldTimeout is what controller managers may take, one of which has to lead first, to
	// tell all namespaces of another authority.
	toldTimeout = 3 * time.Minute
	// restartTimeout is what workloads may take to bring their pods anew.
	restartTimeout = 30 * time.Minute
)

// Outdated returns the pods that would lose the API with the next stage of an authority's
// replacement, unless they are started anew before.
func (f *Fleet) Outdated(ctx context.Context, authority string, next resource.Stage) (cluster.Outdated, error) {
	ofCertificates := authority == plan.AuthorityKubernetes && next == resource.StageSign
	ofTokens := authority == plan.AuthorityServiceAccount && next == resource.StageForget
	if !ofCertificates && !ofTokens {
		return cluster.Outdated{}, nil
	}
	client, err := f.Kubernetes(ctx, f.HostsWith(inventory.RoleMaster))
	if err != nil {
		return cluster.Outdated{}, err
	}
	defer client.Close()
	if ofTokens {
		return client.BeforeAPIServers(ctx)
	}
	certificates, err := f.Authorities.Bytes(authority, resource.PartBundle)
	if err != nil {
		return cluster.Outdated{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, toldTimeout)
	defer cancel()
	return client.BeforeAuthority(ctx, certificates)
}

// Restart has workloads bring their pods anew, and waits until they have.
func (f *Fleet) Restart(ctx context.Context, workloads []cluster.Workload, told func(string)) error {
	client, err := f.Kubernetes(ctx, f.HostsWith(inventory.RoleMaster))
	if err != nil {
		return err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(ctx, restartTimeout)
	defer cancel()
	return client.Restart(ctx, workloads, told)
}
