// Package check runs the health checks of an apply and of `kinstall status`. It changes no host.
package check

import (
	"context"
	"crypto/x509"
	_ "embed"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/panics"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/cluster"
	"github.com/kinstall/kinstall/provision/internal/runtimes"
	"github.com/kinstall/kinstall/provision/internal/step"
)

// tryTimeout limits one attempt of a health check that is retried. Don't use it for a query that
// runs only once: such a query could time out on a slow host, and the failure would prevent a
// rollback. Those queries use the longer Deadlines.Observe.
const tryTimeout = 10 * time.Second

//go:embed etcd_proxy.sh
var etcdProxyScript string

// Checker runs health checks on hosts and on the cluster.
type Checker interface {
	// Processes identifies the running processes that the health checks in r refer to.
	// Comparing the result with the processes after a change shows whether they were restarted. It
	// also records which of the checks pass now.
	Processes(ctx context.Context, r plan.Rollout) (Processes, error)
	// WaitBeforeChange waits until it is safe to change one instance of a service in a rolling
	// update, for example until the other etcd members are healthy.
	WaitBeforeChange(ctx context.Context, r plan.Rollout, report func(string)) error
	// WaitAfterChange waits until a changed service instance passes its health checks and keeps
	// running. Its processes must differ from the processes recorded before the change, which
	// proves that it was restarted. If a process fails permanently, WaitAfterChange returns early
	// with the diagnosis from the host.
	WaitAfterChange(ctx context.Context, r plan.Rollout, before Processes, report func(string)) (Processes, error)
	// HasRead returns nil if a host's API server has loaded the encryption configuration with the
	// given digest. The time argument is when the file was written.
	HasRead(ctx context.Context, host, digest string, since time.Time) error
	// WaitRenewed waits until each of the named leader election Leases has been renewed.
	WaitRenewed(ctx context.Context, leases []string) error
	// Gate waits until the condition of g is met.
	Gate(ctx context.Context, g resource.Gate, report func(string)) error
}

// Cluster implements Checker with the real hosts and the real cluster.
type Cluster struct {
	*step.Session
	Addons Addons
	// OldEndpoints is true if the Service "kubernetes" may list the addresses of earlier API servers.
	OldEndpoints bool
	// ReachableLimit limits the wait for pod connectivity between hosts. 0 selects reachableTimeout.
	ReachableLimit time.Duration

	paths   *podPaths
	reached *UnreachedError // progress of the external load balancer check, kept across attempts
}

// Addons tells the checks about the add-ons of an apply.
type Addons interface {
	Timeout(addon string) time.Duration
	// Applied returns the Helm release that this apply has applied, or an empty release.
	Applied(addon string) *cluster.Release
}

// New returns the checks of one apply.
func New(s *step.Session, addons Addons) Cluster {
	return Cluster{Session: s, Addons: addons, paths: &podPaths{}}
}

// Try runs a check once.
func (e Cluster) Try(ctx context.Context, c resource.Check) error {
	return e.try(ctx, c, AnyProcesses, nil)
}

// try is Try for a service that was changed, and whose processes have the given statuses.
func (e Cluster) try(ctx context.Context, c resource.Check, before Processes, statuses map[resource.Process]processStatus) error {
	switch c.Kind {
	case resource.CheckProcess:
		// The caller has already checked the processes, with one query for each host.
		return nil
	case resource.CheckEtcd, resource.CheckEtcdWithout:
		return e.tryEtcd(ctx, c)
	case resource.CheckEtcdProxy:
		return e.hostScript(ctx, c.Host, "check the etcd proxy", etcdProxyScript)
	case resource.CheckAPIServer:
		instance, err := e.instance(e.Fleet.APIServer(c.Host))
		if err != nil {
			return err
		}
		return instance.Ready(ctx, e.servesCertificate(c.Host))
	case resource.CheckTakenUp:
		kubelet := resource.Process{Host: c.Host, Unit: plan.KubeletUnit}
		found, err := e.processStatuses(ctx, c.Host, []resource.Process{kubelet, c.Process})
		if err != nil {
			return err
		}
		return checkPodAdopted(found[kubelet], found[c.Process], e.Fleet.Scaled(fact.PodAdoption))
	case resource.CheckHealthz:
		return cluster.Healthz(ctx, e.Fleet.DialFrom(c.Host), c.URL)
	case resource.CheckEndpoint:
		return e.tryEndpoint(ctx, c)
	case resource.CheckVirtualAddress:
		return e.tryVIP(ctx, c.Host == "")
	case resource.CheckVirtualAddressWithout:
		return e.tryVIPWithout(ctx, c.Host)
	case resource.CheckNode:
		client, err := e.Kubernetes(ctx)
		if err != nil {
			return err
		}
		var since time.Time
		for p, s := range statuses {
			if p.Host == c.Host && p.Unit == plan.KubeletUnit && !before.Any {
				since = s.since
			}
		}
		return client.NodeReadySince(ctx, c.Host, since)
	}
	if runtime := runtimes.Find(string(c.Kind)); runtime != nil {
		return e.hostScript(ctx, c.Host, "check "+runtime.Kind(), runtime.Check())
	}
	return fmt.Errorf("unknown check %q", c.Kind)
}

// checkPodAdopted returns nil once a restarted kubelet is no longer expected to restart a static
// pod. That is the case if the kubelet has already restarted the pod, or has been running for
// the given time.
func checkPodAdopted(kubelet, pod processStatus, enough time.Duration) error {
	switch {
	case kubelet.identity == "":
		return errors.New("the kubelet is not running")
	case kubelet.age >= enough, pod.identity != "" && !pod.since.Before(kubelet.since):
		return nil
	}
	return fmt.Errorf("the new kubelet may still restart the static pods; %s left", (enough - kubelet.age).Round(time.Second))
}

// hostScript runs a read-only script on a host.
func (e Cluster) hostScript(ctx context.Context, host, label, script string) error {
	m, err := e.Fleet.Connect(ctx, host)
	if err != nil {
		return err
	}
	_, err = m.Look(ctx, label, script)
	return err
}

// servesCertificate returns a function that verifies an API server's serving certificate. The
// server must use the key last written to its host, and not an older one from memory.
func (e Cluster) servesCertificate(host string) func(context.Context, []*x509.Certificate) error {
	wanted := e.servingKey(host)
	return func(_ context.Context, served []*x509.Certificate) error {
		if wanted != "" && keyOf(served) != wanted {
			return errors.New("still serves its previous certificate")
		}
		return nil
	}
}

// servingKey returns the digest of the public key that was last written for a host's API server, or
// "" if it is not recorded. The key identifies the certificate, and also its renewals on the host.
func (e Cluster) servingKey(host string) string {
	return e.LatestRecord(host, resource.NewID(resource.KindCertificate, plan.APIServerCertificate)).Content
}

// keyOf returns the digest of a server's public key.
func keyOf(served []*x509.Certificate) string { return resource.PublicKeyDigest(served[0]) }

// Look runs the given health checks once, concurrently, and returns the error of each failed check.
func (e Cluster) Look(ctx context.Context, checks []resource.Check) map[resource.Check]error {
	failed := map[resource.Check]error{}
	var mu sync.Mutex
	panics.Each(len(checks), func(i int) {
		if err := e.look(ctx, checks[i]); err != nil {
			err = e.markUnknown(checks[i], err)
			mu.Lock()
			defer mu.Unlock()
			failed[checks[i]] = err
		}
	})
	return failed
}

// detourTime is how much longer than a direct request a request to the endpoint may take, if it is
// expected to hang. It allows for one lost packet.
const detourTime = 1500 * time.Millisecond

// look runs one check, without waiting again for a host whose vitals show a failure.
func (e Cluster) look(ctx context.Context, c resource.Check) error {
	observed, limit := e.Delta.Observed, e.Fleet.Scaled(tryTimeout)
	if v := observed.Vitals[c.Host]; c.Kind == resource.CheckAPIServer && (v.APIErr != nil || v.APILatency > 0 && observed.SlowLeader() != "") {
		return v.APIErr
	}
	if c.Kind == resource.CheckEndpoint && e.endpointMayHang() {
		var slowest time.Duration
		for _, v := range observed.Vitals {
			slowest = max(slowest, v.APILatency)
		}
		limit = min(limit, e.Fleet.Scaled(detourTime)+2*slowest)
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	return e.Try(ctx, c)
}

// markUnknown wraps the error of a health check in a fact.UnknownError if the error does not prove
// that the component is unhealthy. A timeout of an API server is such an error, because the server
// may only be slow. A timeout of a load balancer remains a failure, because the purpose of that
// check is to detect an unresponsive load balancer.
func (e Cluster) markUnknown(check resource.Check, err error) error {
	_, noCredentials := e.Fleet.ClientTLS(plan.AuthorityKubernetes)
	if noCredentials != nil || cluster.Inconclusive(err) || check.Kind == resource.CheckAPIServer && errors.Is(err, context.DeadlineExceeded) {
		return &fact.UnknownError{Err: err}
	}
	return err
}

// instance returns a client for one API server. The client authenticates with a
// short-lived administrator certificate.
func (e Cluster) instance(server cluster.Server) (cluster.Instance, error) {
	config, err := e.Fleet.ClientTLS(plan.AuthorityKubernetes)
	return cluster.Instance{Server: server, TLS: config}, err
}

// HasRead implements Checker.
func (e Cluster) HasRead(ctx context.Context, host, digest string, since time.Time) error {
	instance, err := e.instance(e.Fleet.APIServer(host))
	if err != nil {
		return err
	}
	return instance.HasRead(ctx, digest, since)
}
