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
	// publishCATimeout limits the wait for the controller manager to publish a new CA in all
	// namespaces. It includes time for the controller manager's leader election.
	publishCATimeout = 3 * time.Minute
	// restartTimeout limits the restart of all workloads.
	restartTimeout = 30 * time.Minute
)

// Outdated returns the pods that must be restarted before the next stage of a CA or service account
// key rotation. Otherwise they would lose access to the API.
func (f *Fleet) Outdated(ctx context.Context, ca string, next resource.Stage) (cluster.Outdated, error) {
	ofCertificates := ca == plan.AuthorityKubernetes && next == resource.StageSign
	ofTokens := ca == plan.AuthorityServiceAccount && next == resource.StageForget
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
	certificates, err := f.Authorities.Bytes(ca, resource.PartBundle)
	if err != nil {
		return cluster.Outdated{}, err
	}
	ctx, cancel := f.WithTimeout(ctx, publishCATimeout)
	defer cancel()
	return client.BeforeAuthority(ctx, certificates)
}

// Restart restarts workloads and waits until their pods are replaced.
func (f *Fleet) Restart(ctx context.Context, workloads []cluster.Workload, told func(string)) error {
	client, err := f.Kubernetes(ctx, f.HostsWith(inventory.RoleMaster))
	if err != nil {
		return err
	}
	defer client.Close()
	ctx, cancel := f.WithTimeout(ctx, restartTimeout)
	defer cancel()
	return client.Restart(ctx, workloads, told)
}
