package fact

import (
	"time"

	corev1 "k8s.io/api/core/v1"
)

// KindPlacement queries where the pods of the whole cluster run, and where else they could run.
// Query.Name is unused.
const KindPlacement Kind = "placement"

// KindRestarts queries the effect of a rolling restart on each workload whose pods have a service
// account token. Query.Name is unused.
const KindRestarts Kind = "restarts"

// Restarts is the answer to a KindRestarts query.
type Restarts struct {
	Placement
	// Unavailable holds, for each workload, how many pods stop before their replacements are ready.
	Unavailable map[string]int
}

// Placement is the answer to a KindPlacement query. If the query failed, only Err is set.
type Placement struct {
	Time  time.Time
	Nodes []PlacementNode
	Pods  []PlacedPod // without the pods that have ended or are terminating
	// HasIngress is true if the cluster has an ingress or gateway controller.
	HasIngress bool
	Err        string
}

// Amounts maps resources to quantities, in thousandths of their unit.
type Amounts map[corev1.ResourceName]int64

// PlacementNode is a node as the scheduler sees it.
type PlacementNode struct {
	Name        string
	Labels      map[string]string
	Taints      []corev1.Taint // without the taint of a cordon
	Allocatable Amounts
	Ready       bool
	// Cordoned is true if the node stays unschedulable after its maintenance.
	Cordoned bool
}

// PodRole says what the loss of a pod means.
type PodRole int

// The roles of pods.
const (
	Replica  PodRole = iota // one instance of a service
	Job                     // runs to completion
	NodeOnly                // a DaemonSet's pod or a static pod, which never moves
)

// PlacedPod holds the properties of a pod that decide the effect of a drain.
type PlacedPod struct {
	Name     string // NAMESPACE/NAME
	Workload string // such as "Deployment shop/web"
	Role     PodRole
	Node     string // "" if the pod is not scheduled
	Ready    bool
	Failing  bool          // it is unlikely to serve without a repair, as in a crash loop; Ready is then false
	Grace    time.Duration // its termination grace period
	Probed   bool          // a container has a readiness or startup probe
	Leads    bool          // it holds a Lease, as the leader of an operator does
	Primary  bool          // another replica takes over its role when it stops
	Started  time.Time
	Requests Amounts // includes one of the resource "pods"

	// NotRecreated is true if another pod of its StatefulSet is not ready, and the StatefulSet would
	// therefore not recreate this pod, or would give it a revision that may be the cause.
	NotRecreated bool

	NamesNode    bool // its controller sets nodeName
	NodeSelector map[string]string
	NodeAffinity *corev1.NodeSelector
	Tolerations  []corev1.Toleration
	// Volumes holds the node affinities of the pod's persistent volumes.
	Volumes []*corev1.NodeSelector
	// Apart lists the topology keys in which the pod's required anti-affinity allows only one replica.
	Apart  []string
	Budget *Budget // shared by all pods of the budget; nil if there is none
	// Services lists the Services that have the pod as an endpoint. Their pods share each value.
	Services []*Service
}

// Service is a Service that has pods as its endpoints.
type Service struct {
	Name string // NAMESPACE/NAME
	// Affects has a clause for each admission webhook and aggregated API that fails without it.
	Affects []string
	// These fields say which requests its admission webhooks reject while it is down: the creation
	// of its own pods, the creation of the network check pods, and changes of nodes.
	BlocksOwnPods, BlocksCheckPods, BlocksNodes bool
}

// Budget is a PodDisruptionBudget.
type Budget struct {
	Name    string
	Allowed int // how many pods may be evicted now
	// Managed is true if an operator may relax the budget, or move its pods, during a drain.
	Managed bool
}

// Placement returns the placement of all pods.
func (s Set) Placement() (Placement, error) { return get[Placement](s.answers, KindPlacement, "") }

// Restarts returns the effect of rolling restarts.
func (s Set) Restarts() (Restarts, error) { return get[Restarts](s.answers, KindRestarts, "") }

// The fixed waits of maintenance. The API has no evidence for their ends.
const (
	// ControllerStart is how long a new leader gets to fill its caches and start its controllers.
	ControllerStart = 10 * time.Second
	// Reconnection is how long a node may need to read the endpoints again after an outage of the API.
	// client-go backs off for up to a minute before it watches, and again before it lists.
	Reconnection = 2 * time.Minute
	// PodAdoption is the time in which a new kubelet restarts the static pods that it considers changed.
	PodAdoption = 15 * time.Second
	// LongestGrace limits the time in which the pods that stay on a node finish their requests.
	LongestGrace = 30 * time.Second
)
