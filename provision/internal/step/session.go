// Package step holds what appliers and health checks get from the executor: one Task for each step,
// and the Session that all steps share.
package step

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/cluster"
	"github.com/kinstall/kinstall/provision/fleet"
	"github.com/kinstall/kinstall/provision/internal/endpoints"
)

// GateTimeout limits the wait for a condition, such as a healthy etcd. A component usually starts
// within seconds, because no image has to be pulled. The timeout is much longer, because a start can
// take minutes on a slow disk or a busy machine.
const GateTimeout = 5 * time.Minute

// Session gives the steps of one apply access to the hosts and the cluster.
type Session struct {
	Fleet *fleet.Fleet
	Delta *plan.Delta
	// Stopping is canceled when the run is interrupted or loses a lock. No further step starts after
	// that, and steps that only wait for a condition end early.
	Stopping context.Context
	// Services measures the outages of Services. It is nil unless the run stops pods.
	Services *endpoints.Watcher
	// Reconnecting is held while the nodes reconnect to a restarted API server. Reconnected maps a
	// node to the time at which it was seen to have done that.
	Reconnecting sync.Mutex
	Reconnected  sync.Map

	protect    sync.Once
	protection plan.Protection
	clientMu   sync.Mutex
	client     *cluster.Client
	pending    sync.Map // the fact.Record of each step in a rolling update, until the health check passes
}

// Close closes the connection to the API.
func (s *Session) Close() {
	if s.client != nil {
		s.client.Close()
	}
}

// Protection returns the plan's limits for the user's workloads and Services.
func (s *Session) Protection() plan.Protection {
	s.protect.Do(func() { s.protection = s.Delta.Protection() })
	return s.protection
}

// WatchServices sets Services, which the caller must stop.
func (s *Session) WatchServices(ctx context.Context) error {
	client, err := s.Kubernetes(ctx)
	if err == nil {
		s.Services, err = endpoints.Watch(ctx, client, s.Protection(), s.Fleet.Options.Log, s.Fleet.Options.OnPanic)
	}
	if err != nil {
		return fmt.Errorf("can't observe the Services, nothing was changed: %w", err)
	}
	return nil
}

// Kubernetes returns the Kubernetes API client, which it creates on first use.
func (s *Session) Kubernetes(ctx context.Context) (*cluster.Client, error) {
	s.clientMu.Lock()
	defer s.clientMu.Unlock()
	if s.client != nil {
		return s.client, nil
	}
	client, err := s.Fleet.Kubernetes(ctx, s.Fleet.HostsWith(inventory.RoleMaster))
	if err != nil {
		return nil, err
	}
	s.client = client
	return client, nil
}

// Etcd returns the reachable etcd members and the TLS configuration for them.
func (s *Session) Etcd(ctx context.Context) ([]cluster.Member, *tls.Config, error) {
	return s.Fleet.Etcd(ctx, s.Fleet.HostsWith(inventory.RoleEtcd))
}

// PatchTimeout limits one change through the Kubernetes API, such as cordoning a node. It is long
// enough for etcd to elect a new leader, during which the API server can't write.
const PatchTimeout = time.Minute

// API returns a Kubernetes API client for making changes. It fails unless this run holds the locks
// of a majority of the control-plane and etcd hosts, which ensures that no other apply changes the
// cluster at the same time.
func (s *Session) API(ctx context.Context) (*cluster.Client, error) {
	if err := s.Fleet.MayChangeCluster(); err != nil {
		return nil, err
	}
	return s.Kubernetes(ctx)
}

// Patch makes one change through the Kubernetes API, within PatchTimeout.
func (s *Session) Patch(ctx context.Context, do func(context.Context, *cluster.Client) error) error {
	client, err := s.API(ctx)
	if err != nil {
		return err
	}
	ctx, cancel := s.Fleet.WithTimeout(ctx, PatchTimeout)
	defer cancel()
	return do(ctx, client)
}

// UntilStopped runs a function that spends most of its time waiting. If the apply is interrupted,
// UntilStopped cancels the function and returns ErrInterrupted. The step then counts as skipped.
func (s *Session) UntilStopped(ctx context.Context, work func(context.Context) error) error {
	if s.Stopping == nil {
		return work(ctx)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(s.Stopping, cancel)()
	err := work(ctx)
	if err != nil && s.Stopping.Err() != nil {
		return ErrInterrupted
	}
	return err
}

// ErrInterrupted is returned if the context was canceled before all steps had started.
var ErrInterrupted = errors.New("interrupted; the running steps finished, and the remaining steps were not started")

// EtcdMemberHosts returns the hosts that run or will run an etcd member, including members that are being
// removed.
func (s *Session) EtcdMemberHosts() []string {
	names := s.Fleet.HostsWith(inventory.RoleEtcd)
	for _, host := range s.Fleet.Inventory.Hosts {
		if s.Delta.MovesInEtcd(host.Name) && !slices.Contains(names, host.Name) {
			names = append(names, host.Name)
		}
	}
	for _, host := range s.Delta.Leaving {
		if s.Delta.MovesInEtcd(host.Name) {
			names = append(names, host.Name)
		}
	}
	return names
}

// Facts returns the facts of a host at plan time.
func (s *Session) Facts(host string) fact.Set { return s.Delta.Observed.Facts(host) }

// ObservedMachine returns a host's machine if the plan could read the host's state, and nil
// otherwise.
func (s *Session) ObservedMachine(host string) *fleet.Machine {
	if o, ok := s.Delta.Observed.Hosts[host]; ok && o.Err == nil {
		return s.Fleet.Machines[host]
	}
	return nil
}

// Stale converts the error for a cluster that has changed since the plan
// (cluster.ErrMoved) into an error that also matches fleet.ErrStale. It returns other errors
// unchanged.
func Stale(err error) error {
	if errors.Is(err, cluster.ErrMoved) {
		return staleError{err}
	}
	return err
}

// staleError matches fleet.ErrStale, and keeps the message of its cause.
type staleError struct{ error }

func (e staleError) Is(target error) bool { return target == fleet.ErrStale }

func (e staleError) Unwrap() error { return e.error }

// SetPendingRecord keeps the state record of an applied step in memory. A rolling update writes its
// records to the host's state file only after the health check, but later steps already need them.
func (s *Session) SetPendingRecord(id plan.StepID, record fact.Record) { s.pending.Store(id, record) }

// ForgetPendingRecord undoes SetPendingRecord.
func (s *Session) ForgetPendingRecord(id plan.StepID) { s.pending.Delete(id) }

// LatestRecord returns the pending record of a resource on a host, or else the record in the host's
// state.
func (s *Session) LatestRecord(host string, id resource.ID) (record fact.Record) {
	if pending, ok := s.pending.Load(plan.NewStepID(host, id)); ok {
		return pending.(fact.Record)
	}
	if m := s.Fleet.Machines[host]; m != nil {
		record, _ = m.State.Record(id)
	}
	return record
}

// InputDigests returns the current digest of each input of a service, such as its binary and
// configuration files. The plan knows most digests. For generated content, such as a certificate,
// the digest comes from the state record of the step that wrote the file, so that step must already
// have run.
func (s *Session) InputDigests(t *Task, inputs []resource.Input) (map[string]string, error) {
	digests := map[string]string{}
	var missing []error
	for _, input := range inputs {
		id := input.ID()
		if digest, known := input.InputDigest(t.Facts); known {
			digests[string(id)] = digest
			continue
		}
		digest, applied := s.LatestRecord(t.Step.Host, id).Files[id.Name()]
		if !applied {
			missing = append(missing, fmt.Errorf("%s: its input %s was not applied", t.Label, id))
			continue
		}
		digests[string(id)] = digest
	}
	return digests, errors.Join(missing...)
}
