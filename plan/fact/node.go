package fact

import (
	"slices"
	"strings"
	"time"
)

// The queries about nodes and pods. The API servers answer them.
const (
	KindNode Kind = "node" // Name: Kubernetes node
	// KindPods queries the pods of an application. Query.Name is NAMESPACE/APP, where APP is the
	// value of the pods' k8s-app label.
	KindPods Kind = "pods"
)

// Taint is a taint of a Kubernetes node.
type Taint struct {
	Key    string
	Value  string
	Effect string
}

// Node is the answer to a node query.
type Node struct {
	Exists      bool
	Labels      map[string]string
	Annotations map[string]string
	Taints      []Taint
	PodCIDRs    []string
	// Unschedulable is true if the node is cordoned. The field Cordon holds the reason why kinstall
	// cordoned the node, or "" if someone else cordoned it.
	Unschedulable bool
	Cordon        string
	// Pods lists the pods that a drain would evict, sorted. It is set only if Query.Pods is true.
	Pods []NodePod
	// Networked lists all of the node's pods that use the pod network, under the same condition.
	Networked []NodePod
	// Ready is the status of the node's Ready condition. Reason and Message explain it.
	Ready           bool
	Reason, Message string
	// Pressure lists the node's active pressure conditions, each with the kubelet's message:
	// "DiskPressure: kubelet has disk pressure".
	Pressure []string
	// Heartbeat is the time of the kubelet's last heartbeat, by the node's clock.
	Heartbeat time.Time
	// Kubelet is the version of the kubelet that last registered the node, without v. It is "" if
	// none is reported yet.
	Kubelet string
	// MachineID is the /etc/machine-id of the machine that last reported the node's status.
	MachineID string
}

// NodePod is a pod on a node.
type NodePod struct {
	Namespace, Name string
	// Bare is true if no controller would recreate the pod. EmptyDir is true if the pod has an
	// emptyDir volume, whose data an eviction deletes.
	Bare, EmptyDir bool
	// HostPort is true if a container has a hostPort.
	HostPort bool
	// Budget is the disruption budget that currently forbids evicting the pod, or "".
	Budget string
	// Refusal says why that budget forbids the eviction.
	Refusal EvictionRefusal
	// IgnoresCordon is true if the pod's replacement can start on the cordoned node.
	IgnoresCordon bool
	// Failing is true if the pod is unlikely to serve without a repair, as in a crash loop.
	Failing bool
}

// CordonForTurn is the value of Node.Cordon during a rolling update.
const CordonForTurn = "turn"

// Drained reports whether a node is cordoned, and has only pods that would return after an eviction.
// The state "drained" evicts nothing from such a node. A rolling update's cordon does not count,
// because the apply removes it first.
func (n Node) Drained() bool {
	return n.Unschedulable && n.Cordon != CordonForTurn && !slices.ContainsFunc(n.Pods, func(pod NodePod) bool { return !pod.IgnoresCordon })
}

// EvictionRefusal is a reason for which the eviction API refuses to evict a pod.
type EvictionRefusal int

// The reasons. Only a change by the user ends the first two.
const (
	BudgetTooStrict EvictionRefusal = iota // the budget allows nothing, although all its pods are healthy
	BudgetsOverlap                         // the pod has several budgets
	BudgetUsedUp                           // some of the budget's pods are unhealthy
	BudgetManaged                          // an operator manages the budget or the pod
)

// String is the pod's name with its namespace: "default/web-1".
func (p NodePod) String() string { return p.Namespace + "/" + p.Name }

// Trouble describes why the node is not ready, or its disk, memory or PID pressure. It returns ""
// for a healthy node.
func (n Node) Trouble() string {
	switch {
	case n.Ready:
		return strings.Join(n.Pressure, "; ")
	case n.Message != "":
		return "NotReady: " + n.Message
	case n.Reason != "":
		return "NotReady: " + n.Reason
	}
	return "NotReady: the kubelet has not reported its status"
}

// Node returns the answer about a Kubernetes node.
func (s Set) Node(name string) (Node, error) { return get[Node](s.answers, KindNode, name) }

// NodesKey is the key of all Node objects, by name. Any query of the kind KindNode adds this answer.
var NodesKey = Key{Kind: "nodes"}

// Nodes returns all Node objects by name, or nil if no node was queried.
func (s Set) Nodes() map[string]Node {
	nodes, _ := s.answers[NodesKey].(map[string]Node)
	return nodes
}
