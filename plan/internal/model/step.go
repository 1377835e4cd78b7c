package model

import (
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// InputSteps are the steps that bring about what a unit or pod is started
// with: it is never started before them.
func InputSteps(host string, inputs []resource.Input) []StepID {
	var ids []StepID
	for _, input := range inputs {
		ids = append(ids, NewStepID(host, input.ID()))
	}
	return ids
}

// IDOf names a step that another component adds, before or after.
func IDOf(host string, r resource.Resource) []StepID {
	return []StepID{NewStepID(host, r.ID())}
}

// RecordedOnControlPlane reports whether a resource is recorded on the control-plane nodes.
func RecordedOnControlPlane(id resource.ID) bool {
	scope := Describe(id).Scope
	return scope == resource.ScopeCluster || scope == resource.ScopeControlPlane
}

// IsClusterWide tells what belongs to no single host: every one of ControlPlane
// remembers it.
func IsClusterWide(id resource.ID) bool { return Describe(id).Scope == resource.ScopeCluster }

// ControlPlane are the hosts whose states remember what belongs to no single host:
// the masters, and without Kubernetes the members of etcd.
func ControlPlane(inv *inventory.Inventory) []*inventory.Host {
	if inv.Kubernetes() {
		return inv.With(inventory.RoleMaster)
	}
	return inv.With(inventory.RoleEtcd)
}

func ServerStep(host string) StepID { return NewStepID(host, layout.PodID(layout.APIServerPod)) }

// Names that stand where a host's name does. Parentheses can't occur in a host's name.
const (
	Operator = "(operator)" // the machine kinstall runs on
	Cluster  = "(cluster)"  // the cluster's API
)

// StepID names a step: HOST/RESOURCE-ID.
type StepID string

// Step is one resource on one host, and what must be done before it.
type Step struct {
	Host     string
	Resource resource.Resource
	// After names the steps that must be done before, sorted: edges within and across
	// hosts.
	After []StepID
	// Rollout is how it is carried out where it changes what serves; nil for
	// what serves nobody.
	Rollout *Rollout
	// Successor steps carry pods between hosts: where another network did so
	// before, they take over from it host by host (see Delta.switchNetwork).
	Successor bool
	// Repeats says that it does no more to the host's network than the steps before it, which
	// were confirmed: it need not revert by itself.
	Repeats bool
	// Block is the name of the inventory's block that says how the resource is to be,
	// beside that of its host. It may not stand in the inventory: all is as it is by
	// default then. "" is that of what belongs to a change alone, and of what leaves.
	Block string
	// User is the block `step` that it stems from, nil for any other.
	User *inventory.UserStep
}

// The blocks that steps stem from.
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

// NewStepID joins a host and a resource.
func NewStepID(host string, id resource.ID) StepID { return StepID(host + "/" + string(id)) }

// Kind is that of the step's resource.
func (id StepID) Kind() resource.Kind {
	_, of, _ := strings.Cut(string(id), "/") // no host's name has a slash
	return resource.ID(of).Kind()
}

// AddressRow is one host's line of the address plan.
type AddressRow struct {
	Host      string `json:"host"`
	Address   string `json:"address"`
	PodSubnet string `json:"pod_subnet"`
	Bridge    string `json:"bridge_address"`
	Routes    int    `json:"routes"`
	// With dual-stack only.
	AddressV6   string `json:"address_v6,omitempty"`
	PodSubnetV6 string `json:"pod_subnet_v6,omitempty"`
	BridgeV6    string `json:"bridge_address_v6,omitempty"`
}

// Describe returns what has to be known of a resource's kind; nothing of one
// that a host remembers from another version of kinstall.
func Describe(id resource.ID) resource.Descriptor {
	d, _ := resource.Describe(id.Kind())
	return d
}

// SortedIDs returns names sorted, each once, and "" left out.
func SortedIDs(ids []StepID) []StepID { return SortIDs(slices.Clone(ids)) }

// SortIDs does so in place.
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
