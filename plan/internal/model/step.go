// Package model defines the data that all stages of planning share: steps, the state that was read
// from hosts, planned changes, and problems. Package plan exports the public types as aliases.
package model

import (
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// InputSteps returns the steps that write the inputs of a unit or static pod, such as its binary
// and configuration files. The unit or pod must wait for these steps.
func InputSteps(host string, inputs []resource.Input) []StepID {
	var ids []StepID
	for _, input := range inputs {
		ids = append(ids, NewStepID(host, input.ID()))
	}
	return ids
}

// IDOf returns a list with one element, the ID of a resource's step on a host. The list is for use
// as another step's dependencies. The step does not have to exist yet.
func IDOf(host string, r resource.Resource) []StepID {
	return []StepID{NewStepID(host, r.ID())}
}

// RecordedOnControlPlane reports whether a resource is tracked in the state files of the
// control-plane nodes.
func RecordedOnControlPlane(id resource.ID) bool {
	scope := Describe(id).Scope
	return scope == resource.ScopeCluster || scope == resource.ScopeControlPlane
}

// IsClusterWide reports whether a resource belongs to the cluster instead of a host. Such a
// resource is recorded on every host that ControlPlane returns.
func IsClusterWide(id resource.ID) bool { return Describe(id).Scope == resource.ScopeCluster }

// ControlPlane returns the hosts that record cluster-wide resources: the control-plane nodes or,
// without Kubernetes, the etcd members.
func ControlPlane(inv *inventory.Inventory) []*inventory.Host {
	if inv.Kubernetes() {
		return inv.With(inventory.RoleMaster)
	}
	return inv.With(inventory.RoleEtcd)
}

// ServerStep returns the ID of a host's API server step.
func ServerStep(host string) StepID { return NewStepID(host, layout.PodID(layout.APIServerPod)) }

// These placeholders are the host names of steps that don't run on an inventory host. They can't
// collide with a real host name, because host names can't contain parentheses.
const (
	Operator = "(operator)" // the local machine
	Cluster  = "(cluster)"  // the cluster's API
)

// StepID names a step: HOST/RESOURCE-ID.
type StepID string

// Step is one resource on one host, with its dependencies.
type Step struct {
	Host     string
	Resource resource.Resource
	// After lists the steps that must finish first, sorted. They may be on other hosts.
	After []StepID
	// Rollout describes the rolling update of a service. It is nil for other resources.
	Rollout *Rollout
	// Successor is true if the step sets up the routes or tunnels that carry pod traffic between
	// hosts. If the cluster switches to another pod network, such steps run on one host at a time.
	Successor bool
	// Repeats is true if the step only repeats network changes that earlier steps have already made
	// without losing the connection. Such a step needs no automatic rollback.
	Repeats bool
	// Block names the inventory block that configures the resource, such as "etcd". The host's own
	// block may configure it too. The named block need not exist in the inventory. Block is "" for
	// deletions and for steps that Diff adds.
	Block string
	// User is the `step` block that defines the step, or nil.
	User *inventory.UserStep
}

// The values of Step.Block.
const (
	BlockCluster      = "cluster"
	BlockPKI          = "pki"
	BlockPreparation  = "preparation"
	BlockRuntime      = "runtime"
	BlockNetwork      = "network"
	BlockEtcd         = "etcd"
	BlockBackup       = "backup"
	BlockLoadBalancer = "load_balancer"
	BlockKubelet      = "kubelet"
	BlockKubeProxy    = "kube_proxy"
	BlockDNS          = "dns"
	BlockAddon        = "addon"
	BlockStep         = "step"
)

// ID returns the step's name.
func (s Step) ID() StepID { return NewStepID(s.Host, s.Resource.ID()) }

// NewStepID returns the ID of the step for a resource on a host.
func NewStepID(host string, id resource.ID) StepID { return StepID(host + "/" + string(id)) }

// Kind returns the kind of the step's resource.
func (id StepID) Kind() resource.Kind {
	_, of, _ := strings.Cut(string(id), "/") // no host's name has a slash
	return resource.ID(of).Kind()
}

// AddressRow holds the addresses and pod subnets that are assigned to one host.
type AddressRow struct {
	Host      string `json:"host"`
	Address   string `json:"address"`
	PodSubnet string `json:"pod_subnet"`
	Bridge    string `json:"bridge_address"`
	Routes    int    `json:"routes"`
	// The IPv6 address and pod subnet are set only in a dual-stack cluster.
	AddressV6   string `json:"address_v6,omitempty"`
	PodSubnetV6 string `json:"pod_subnet_v6,omitempty"`
	BridgeV6    string `json:"bridge_address_v6,omitempty"`
}

// Describe returns the properties of a resource's type, such as its scope. The result is empty for
// a type that only another version of kinstall knows.
func Describe(id resource.ID) resource.Descriptor {
	d, _ := resource.Describe(id.Kind())
	return d
}

// SortedIDs returns a sorted copy of ids, without duplicates and empty IDs.
func SortedIDs(ids []StepID) []StepID { return SortIDs(slices.Clone(ids)) }

// SortIDs is like SortedIDs, but modifies ids.
func SortIDs(ids []StepID) []StepID {
	slices.Sort(ids)
	unique := slices.Compact(ids)
	if len(unique) > 0 && unique[0] == "" {
		unique = unique[1:]
	}
	if len(unique) == 0 {
		return nil
	}
	return unique
}

// FilterIDs returns the IDs that are in the set.
func FilterIDs(ids []StepID, kept map[StepID]bool) []StepID {
	var rest []StepID
	for _, id := range ids {
		if kept[id] {
			rest = append(rest, id)
		}
	}
	return rest
}

// SubjectHost returns the host that a cluster-wide resource is about, such as the host of a Node
// object or of a health check. It returns "" if there is no such host.
func SubjectHost(r resource.Resource) string {
	switch r := r.(type) {
	case resource.Node:
		return r.Name
	case resource.Gate:
		return r.Host
	}
	return ""
}
