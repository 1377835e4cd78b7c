package provision

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/panics"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/cluster"
)

// tryTimeout bounds one look of many. One that is not repeated has the time that
// observing a host has: a slow host must not keep a member from being put back.
const tryTimeout = 10 * time.Second

// checker asks hosts and the cluster how what serves is.
type checker interface {
	// processes returns those that a rollout's checks are about, as they run now,
	// and which checks hold now.
	processes(ctx context.Context, r plan.Rollout) (processes, error)
	// before waits until what must hold before a member is touched does.
	before(ctx context.Context, r plan.Rollout, report func(string)) error
	// after waits until a member is seen to work with processes that are others
	// than those from before, and goes on working. It ends early when that can't
	// come about any more, with what the host says.
	after(ctx context.Context, r plan.Rollout, before processes, report func(string)) (processes, error)
	// hasRead asks an API server whether it encrypts by a file of that digest, which
	// was put on its host at that time; nil, or what is in the way.
	hasRead(ctx context.Context, host, digest string, since time.Time) error
	// gate waits until a gate's condition holds.
	gate(ctx context.Context, g resource.Gate, report func(string)) error
}

// clusterChecks asks the real hosts and the real cluster.
type clusterChecks struct {
	*Executor
	reached *UnreachedError // of an external load balancer, while a gate waits for it
}

// try looks once whether a check holds.
func (e clusterChecks) try(ctx context.Context, c resource.Check, before processes, statuses map[resource.Process]status) error {
	switch c.Kind {
	case resource.CheckProcess:
		return nil // seen to by after, for all processes of a host at a time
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
		found, err := e.look(ctx, c.Host, []resource.Process{kubelet, c.Process})
		if err != nil {
			return err
		}
		return takenUp(found[kubelet], found[c.Process])
	case resource.CheckHealthz:
		return cluster.Healthz(ctx, e.Fleet.DialFrom(c.Host), c.URL)
	case resource.CheckDocker:
		return e.hostScript(ctx, c.Host, "ask Docker", "timeout 10 docker version --format '{{.Server.Version}}' >/dev/null\n")
	case resource.CheckContainerd:
		return e.hostScript(ctx, c.Host, "ask containerd", containerdCheck)
	case resource.CheckEndpoint:
		return e.tryEndpoint(ctx, c)
	case resource.CheckVirtualAddress:
		return e.tryVirtualAddress(ctx, c.Host == "")
	case resource.CheckVirtualAddressWithout:
		return e.tryVirtualAddressWithout(ctx, c.Host)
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
	return fmt.Errorf("check %q: no such check", c.Kind)
}

// takingUp is how long a kubelet has after its start to end static pods which it
// takes for others than those that its predecessor began. It does so in the first
// seconds.
const takingUp = 15 * time.Second

// takenUp returns nil once a kubelet has decided on a static pod.
func takenUp(kubelet, pod status) error {
	switch {
	case kubelet.identity == "":
		return errors.New("the kubelet does not run")
	case kubelet.age >= takingUp, pod.identity != "" && !pod.since.Before(kubelet.since):
		return nil
	}
	return errors.New("the kubelet may yet end the static pods of the one before")
}

// containerdCheck asks containerd itself, and whether the part of it that
// kubelets talk to has come up.
const containerdCheck = `timeout 10 ctr version >/dev/null
state=$(timeout 10 ctr plugins ls | awk '$2 == "cri" || ($1 == "io.containerd.grpc.v1" && $2 == "cri") { print $NF }')
case "$state" in
*error*) echo "containerd's CRI plugin has not come up: $state" >&2; exit 1 ;;
esac
`

// hostScript runs a script that changes nothing.
func (e clusterChecks) hostScript(ctx context.Context, host, label, script string) error {
	m, err := e.Fleet.Connect(ctx, host)
	if err != nil {
		return err
	}
	_, err = m.Look(ctx, label, script)
	return err
}

// servesCertificate checks that an API server serves the certificate that was
// written to its host last, not one it still has in memory.
func (e clusterChecks) servesCertificate(host string) func(context.Context, []*x509.Certificate) error {
	wanted := e.latest(host, resource.NewID(resource.KindCertificate, plan.APIServerCertificate)).Files[plan.APIServerCertificate]
	return func(_ context.Context, served []*x509.Certificate) error {
		if wanted != "" && digestOf(served) != wanted {
			return errors.New("still serves its previous certificate")
		}
		return nil
	}
}

// Look looks once whether checks hold, all at the same time, and returns what is in the
// way of those that don't. It changes nothing and needs no lock; the delta says which
// hosts can be reached. Checks of etcd are not for it: they disarm an alarm.
func (e *Executor) Look(ctx context.Context, d *plan.Delta, checks []resource.Check) map[resource.Check]error {
	e.delta = d
	failed := map[resource.Check]error{}
	var mu sync.Mutex
	panics.Each(len(checks), func(i int) {
		ctx, cancel := context.WithTimeout(ctx, tryTimeout)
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
