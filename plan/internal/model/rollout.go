package model

import (
	"time"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/resource"
)

// Rollout describes the rolling update of one instance of a service, such as the API server on one
// host. The instance is called a member of its group, and the members change one after another.
// Rollout is plain data: package rollout makes the decisions.
type Rollout struct {
	Group string // the rolling update group, such as GroupEtcd
	// Before lists the checks that must pass before a running member is changed. They show that the
	// other members can take over.
	Before []resource.Gate
	// After lists the checks that must pass after the change, and again after a short wait. If a
	// check fails, the member's files are rolled back.
	After []resource.Check
	// Drains lists the load balancers that must send no new connections to an API server during its
	// update. A restarted API server listens before it has loaded its authorization rules, so it
	// could reject valid requests.
	Drains []Drain
	// Evacuate is the node to cordon and drain before the service changes, or "". The node is
	// uncordoned after the service passes its health check or is rolled back. If the plan has to
	// show how many pods the drain evicts, it queries them with fact.Query.Pods.
	Evacuate string
	// Batch lists the nodes that are out of service together with this one, including it. It is set
	// only for a node's maintenance, after which the run waits for the workloads to recover.
	Batch []string
	// Timeout limits the wait for the checks in the After field. 0 means the default.
	Timeout time.Duration
}

// Drain holds two configurations of a load balancer. File is the normal configuration. Without is
// the configuration that sends no new connections to the API server that is being updated.
type Drain struct {
	Host    string
	Unit    string        // the unit to reload
	File    resource.File // the normal configuration
	Without []byte
}

// InEffect reports whether the load balancer's host has the configuration without the API server.
// An interrupted apply can leave that configuration behind.
func (d Drain) InEffect(o Observed) bool {
	found, err := o.Facts(d.Host).File(d.File.Path)
	return err == nil && found.SHA256 == resource.SHA256(d.Without)
}

// The rolling update groups, in the order in which a plan lists them.
const (
	GroupEtcd                 = "etcd"
	GroupEtcdProxies          = "etcd-proxy"
	GroupAPIServers           = "apiserver"
	GroupControllers          = "controllers"
	GroupBalancers            = "balancer"
	GroupLocalBalancers       = "balancer-local"
	GroupVirtualIP            = "vip"
	GroupNetworks             = "network"
	GroupControlPlaneRuntimes = "runtime-masters"
	GroupControlPlaneKubelets = "kubelet-masters"
	GroupWorkerRuntimes       = "runtime-workers"
	GroupWorkerKubelets       = "kubelet-workers"
	GroupProxies              = "kube-proxy"
)

// NeedsRollingUpdate reports whether a service is changed by a rolling update. The parameter "up"
// is true if the service is running on this host. The parameter "living" is true if the service's
// group is in service: at least one of its instances is running and has passed a health check.
//
// A running service needs a rolling update if its group is in service. A stopped service that ran
// before also needs one, so that its old files are restored if it does not start with the new
// files.
func NeedsRollingUpdate(step Step, facts fact.Set, up, living bool) bool {
	if up {
		return living
	}
	known := facts.Host.State.Resources[string(step.Resource.ID())] != nil
	return known && isProcess(step.Resource) && (living || WasHealthy(step.Resource, facts))
}

// IsRunning reports whether a unit or static pod is running on its host. For the API server's
// serving certificate, it reports whether the API server is running.
func IsRunning(r resource.Resource, facts fact.Set) bool {
	switch r := r.(type) {
	case resource.Unit:
		found, err := facts.Unit(r.Name)
		return err == nil && found.Running()
	case resource.StaticPod:
		found, err := facts.Pod(r.Name)
		return err == nil && found.Running
	case resource.Certificate: // only the API server's certificate has a rolling update
		found, err := facts.Pod(layout.APIServerPod)
		return err == nil && found.Running
	}
	return false
}

// isProcess reports whether the resource of a rolling update is a unit or static pod. The only
// other such resource is the API server's serving certificate, which is treated as an ordinary file
// while the API server is not running.
func isProcess(r resource.Resource) bool {
	_, certificate := r.(resource.Certificate)
	return !certificate
}

// WasHealthy reports whether a service has ever passed its health check on this host.
func WasHealthy(r resource.Resource, facts fact.Set) bool {
	id := r.ID()
	if !isProcess(r) {
		id = layout.PodID(layout.APIServerPod)
	}
	record, known := facts.Host.State.Record(string(id))
	return known && !record.Unproven
}

// IsPart reports whether a step belongs to the rolling update of a service. The step must write a
// file that the service reads at startup. It belongs to the update if the plan changes the file, or
// if an earlier apply changed the file without recording it.
//
// Packages and images are always installed before the rolling update. The distribution's package
// manager replaces packages itself, and a new image does not replace the old one, because it has
// another name.
func IsPart(item Item, facts fact.Set) bool {
	switch r := item.Step.Resource.(type) {
	case resource.File, resource.Artifact, resource.Certificate, resource.AuthorityFile, resource.Orphan:
	case resource.Directory:
		return r.Unit != "" && item.Change.Changes()
	default:
		return false
	}
	if item.Step.Rollout != nil {
		return false // it has its own rolling update
	}
	if item.Change.Changes() {
		return true
	}
	record, _ := facts.Host.State.Record(string(item.Step.Resource.ID()))
	record.Content = item.Change.Record.Content // earlier versions did not record a certificate's public key
	return !record.Equal(item.Change.Record) && !item.Change.Record.Empty()
}

// EtcdProxyRestartEffect ends the reason for a restart of an etcd proxy while the API is up.
const EtcdProxyRestartEffect = "; this fails the API server's writes in progress"
