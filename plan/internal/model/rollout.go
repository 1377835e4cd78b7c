package model

import (
	"time"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/resource"
)

// Rollout describes, as plain data, the rolling update of a service on a running cluster. The
// members of a group change one after another. Package rollout makes the decisions.
type Rollout struct {
	Group string // one of the constants below
	// Before lists the checks that must pass before a running member is changed. They show that the
	// other members can take over.
	Before []resource.Gate
	// After lists the checks that must pass after the change, and again after a short wait. If a
	// check fails, the member's files are rolled back.
	After []resource.Check
	// Drains are the load balancers that must send the member no new connections during its update.
	// An API server that has just started listening may not have loaded its authorization rules
	// yet.
	Drains []Drain
	// Evacuate is the node to cordon and drain before the member changes, or "". The node is
	// uncordoned after the member passes its health check or is rolled back. The plan queries the
	// node's pods (fact.Query.Pods) if it has to show their number.
	Evacuate string
	// Timeout limits the wait for the checks in the After field. 0 means the default.
	Timeout time.Duration
}

// Drain holds two configurations of a load balancer: the normal configuration, and a configuration
// without the member that is being updated.
type Drain struct {
	Host    string
	Unit    string        // the unit to reload
	File    resource.File // the normal configuration
	Without []byte
}

// The rolling update groups, in the order in which a plan lists them.
const (
	GroupEtcd                 = "etcd"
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

// NeedsRollingUpdate reports whether a member is changed by a rolling update. The parameter "up" is
// true if the member is running. The parameter "living" is true if its group is in service.
//
// A running member needs a rolling update if its group is in service. A stopped member that ran
// before also needs a rolling update, so that its files are rolled back if it does not start with
// the new files.
func NeedsRollingUpdate(step Step, facts fact.Set, up, living bool) bool {
	if up {
		return living
	}
	known := facts.Host.State.Resources[string(step.Resource.ID())] != nil
	return known && isProcess(step.Resource) && (living || WasHealthy(step.Resource, facts))
}

// IsRunning reports whether a member of a group is running on its host.
func IsRunning(r resource.Resource, facts fact.Set) bool {
	switch r := r.(type) {
	case resource.Unit:
		found, err := facts.Unit(r.Name)
		return err == nil && found.Running()
	case resource.StaticPod:
		found, err := facts.Pod(r.Name)
		return err == nil && found.Running
	case resource.Certificate: // the API server's certificate, see component.Compiler.certificates
		found, err := facts.Pod(layout.APIServerPod)
		return err == nil && found.Running
	}
	return false
}

// isProcess reports whether a member is a process and not a serving certificate. A serving
// certificate is treated as an ordinary file while its API server is not running.
func isProcess(r resource.Resource) bool {
	_, certificate := r.(resource.Certificate)
	return !certificate
}

// WasHealthy reports whether a member has ever passed its health check.
func WasHealthy(r resource.Resource, facts fact.Set) bool {
	id := r.ID()
	if !isProcess(r) {
		id = layout.PodID(layout.APIServerPod)
	}
	record, known := facts.Host.State.Record(string(id))
	return known && !record.Unproven
}

// IsPart reports whether one of a member's inputs is written during the member's rolling update.
// That is the case if the step replaces a file that the member reads at startup, or if an earlier
// apply replaced the file without recording it. Packages and images are installed beforehand: the
// distribution replaces packages, and each image version has its own name.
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
	return !record.Equal(item.Change.Record) && !item.Change.Record.Empty()
}
