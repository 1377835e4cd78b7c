package provision

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/panics"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/cluster"
)

// tryTimeout limits one attempt of a health check that is retried. Don't use it for a query that
// runs only once: such a query could time out on a slow host, and the failure would prevent a
// rollback. Those queries use the longer Deadlines.Observe.
const tryTimeout = 10 * time.Second

// checker runs health checks on hosts and on the cluster.
type checker interface {
	// The method "processes" identifies the running processes that the health checks in r refer to.
	// Comparing the result with the processes after a change shows whether they were restarted. It
	// also records which of the checks pass now.
	processes(ctx context.Context, r plan.Rollout) (processes, error)
	// waitBeforeChange waits until it is safe to change one instance of a service in a rolling
	// update, for example until the other etcd members are healthy.
	waitBeforeChange(ctx context.Context, r plan.Rollout, report func(string)) error
	// waitAfterChange waits until a changed service instance passes its health checks and keeps
	// running. Its processes must differ from the processes recorded before the change, which
	// proves that it was restarted. If a process fails permanently, waitAfterChange returns early
	// with the diagnosis from the host.
	waitAfterChange(ctx context.Context, r plan.Rollout, before processes, report func(string)) (processes, error)
	// hasRead returns nil if a host's API server has loaded the encryption configuration with the
	// given digest. The time argument is when the file was written.
	hasRead(ctx context.Context, host, digest string, since time.Time) error
	// waitRenewed waits until each of the named leader election Leases has been renewed.
	waitRenewed(ctx context.Context, leases []string) error
	// The method gate waits until the condition of g is met.
	gate(ctx context.Context, g resource.Gate, report func(string)) error
}

// clusterChecks implements checker with the real hosts and the real cluster.
type clusterChecks struct {
	*Executor
	reached *UnreachedError // progress of the external load balancer check, kept across attempts
}

// The method "try" runs a check once.
func (e clusterChecks) try(ctx context.Context, c resource.Check, before processes, statuses map[resource.Process]processStatus) error {
	switch c.Kind {
	case resource.CheckProcess:
		// The caller has already checked the processes, with one query for each host.
		return nil
	case resource.CheckEtcd, resource.CheckEtcdWithout:
		return e.tryEtcd(ctx, c)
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
		return checkPodAdopted(found[kubelet], found[c.Process], e.Fleet.Scaled(podAdoptionTime))
	case resource.CheckHealthz:
		return cluster.Healthz(ctx, e.Fleet.DialFrom(c.Host), c.URL)
	case resource.CheckDocker:
		return e.hostScript(ctx, c.Host, "check Docker", "timeout $((10 * ${timeout_factor:-1})) docker version --format '{{.Server.Version}}' >/dev/null\n")
	case resource.CheckContainerd:
		return e.hostScript(ctx, c.Host, "check containerd", containerdCheck)
	case resource.CheckEndpoint:
		return e.tryEndpoint(ctx, c)
	case resource.CheckVirtualAddress:
		return e.tryVIP(ctx, c.Host == "")
	case resource.CheckVirtualAddressWithout:
		return e.tryVIPWithout(ctx, c.Host)
	case resource.CheckNode:
		client, err := e.kubernetes(ctx)
		if err != nil {
			return err
		}
		var since time.Time
		for p, s := range statuses {
			if p.Host == c.Host && p.Unit == plan.KubeletUnit && !before.any {
				since = s.since
			}
		}
		return client.NodeReadySince(ctx, c.Host, since)
	}
	return fmt.Errorf("unknown check %q", c.Kind)
}

// podAdoptionTime is how long to wait after a kubelet restart before the static pods count as
// stable. A new kubelet restarts a running static pod if it considers the pod changed, and it does
// so within its first seconds.
const podAdoptionTime = 15 * time.Second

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
	return errors.New("the new kubelet may still restart the static pods")
}

// containerdCheck verifies that containerd responds and that its CRI plugin, which the kubelet
// uses, has started.
const containerdCheck = `timeout $((10 * ${timeout_factor:-1})) ctr version >/dev/null
state=$(timeout $((10 * ${timeout_factor:-1})) ctr plugins ls | awk '$2 == "cri" || ($1 == "io.containerd.grpc.v1" && $2 == "cri") { print $NF }')
case "$state" in
*error*) echo "containerd's CRI plugin failed to start: $state" >&2; exit 1 ;;
esac
`

// hostScript runs a read-only script on a host.
func (e clusterChecks) hostScript(ctx context.Context, host, label, script string) error {
	m, err := e.Fleet.Connect(ctx, host)
	if err != nil {
		return err
	}
	_, err = m.Look(ctx, label, script)
	return err
}

// servesCertificate returns a function that verifies an API server's serving certificate. The
// server must use the certificate last written to its host, and not an older one from memory.
func (e clusterChecks) servesCertificate(host string) func(context.Context, []*x509.Certificate) error {
	wanted := e.latestRecord(host, resource.NewID(resource.KindCertificate, plan.APIServerCertificate)).Files[plan.APIServerCertificate]
	return func(_ context.Context, served []*x509.Certificate) error {
		if wanted != "" && digestOf(served) != wanted {
			return errors.New("still serves its previous certificate")
		}
		return nil
	}
}

// Look runs the given health checks once, concurrently, and returns the error of each failed check.
// It changes nothing and needs no lock. It uses d to find out which hosts are reachable. Don't pass
// etcd health checks, because they may change the cluster by disarming etcd's NOSPACE alarm.
func (e *Executor) Look(ctx context.Context, d *plan.Delta, checks []resource.Check) map[resource.Check]error {
	e.delta = d
	failed := map[resource.Check]error{}
	var mu sync.Mutex
	panics.Each(len(checks), func(i int) {
		ctx, cancel := context.WithTimeout(ctx, e.Fleet.Scaled(tryTimeout))
		defer cancel()
		if err := (clusterChecks{Executor: e}).try(ctx, checks[i], anyProcesses, nil); err != nil {
			err = e.markUnknown(checks[i], err)
			mu.Lock()
			defer mu.Unlock()
			failed[checks[i]] = err
		}
	})
	return failed
}

// markUnknown wraps the error of a health check in a fact.UnknownError if the error does not prove
// that the component is unhealthy. A timeout of an API server is such an error, because the server
// may only be slow. A timeout of a load balancer remains a failure, because the purpose of that
// check is to detect an unresponsive load balancer.
func (e *Executor) markUnknown(check resource.Check, err error) error {
	_, noCredentials := e.Fleet.ClientTLS(plan.AuthorityKubernetes)
	if noCredentials != nil || cluster.Inconclusive(err) || check.Kind == resource.CheckAPIServer && errors.Is(err, context.DeadlineExceeded) {
		return &fact.UnknownError{Err: err}
	}
	return err
}
