package fleet

import (
	"context"
	"fmt"
	"time"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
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
		// Until the last API server restarted, it signed tokens with the old key.
		started, err := f.lastAPIServerStart(ctx)
		if err != nil {
			return cluster.Outdated{}, err
		}
		return client.StartedBefore(ctx, started)
	}
	certificates, err := f.Authorities.Bytes(ca, resource.PartBundle)
	if err != nil {
		return cluster.Outdated{}, err
	}
	ctx, cancel := f.WithTimeout(ctx, publishCATimeout)
	defer cancel()
	return client.BeforeAuthority(ctx, certificates)
}

// lastAPIServerStart returns the latest start time of any API server. It queries the hosts, because
// a mirror pod can be missing or outdated for a minute after a restart.
func (f *Fleet) lastAPIServerStart(ctx context.Context) (time.Time, error) {
	var last time.Time
	for _, host := range f.HostsWith(inventory.RoleMaster) {
		m, err := f.Connect(ctx, host)
		if err != nil {
			return time.Time{}, err
		}
		query := resource.Process{Host: host, Pod: "kube-apiserver"}.Query()
		facts, _, err := m.Ask(ctx, []fact.Query{query})
		if err != nil {
			return time.Time{}, err
		}
		pod, err := facts.Pod(query.Name)
		if err != nil {
			return time.Time{}, fmt.Errorf("%s: %w", host, err)
		}
		if !pod.Running {
			return time.Time{}, fmt.Errorf("%s: kube-apiserver is not running, so kinstall can't tell which pods have old tokens; run `kinstall status` to find the cause", host)
		}
		if pod.StartedTime.After(last) {
			last = pod.StartedTime
		}
	}
	return last, nil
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
