package resource

import (
	"cmp"

	"github.com/kinstall/kinstall/plan/fact"
)

// CheckKind is the type of a health check.
type CheckKind string

// The checks.
const (
	// CheckProcess passes if Process is running, started after the change, and has not restarted
	// since.
	CheckProcess CheckKind = "process"
	// CheckEtcd passes if the member on Host is healthy and the members have one leader. If Host is
	// "", every member must be healthy, and there must be no alarm.
	CheckEtcd CheckKind = "etcd"
	// CheckEtcdWithout passes if etcd keeps its quorum while the member on Host is down.
	CheckEtcdWithout CheckKind = "etcd-without"
	CheckAPIServer   CheckKind = "apiserver" // the API server on Host passes /readyz and presents the desired certificate
	CheckHealthz     CheckKind = "healthz"   // the component on Host reports at URL that it is healthy
	CheckDocker      CheckKind = "docker"    // Docker on Host answers
	CheckContainerd  CheckKind = "containerd"
	// CheckEndpoint passes if /readyz answers through the cluster's endpoint. If Host is set, the
	// request goes through the load balancer on Host instead.
	CheckEndpoint CheckKind = "endpoint"
	// CheckVirtualAddress passes if exactly one load balancer host has the virtual IP, and /readyz
	// answers at that address. During a rolling update, Check.Host is set and the check also
	// accepts several hosts with the virtual IP. That state can last until all hosts are updated.
	CheckVirtualAddress CheckKind = "virtual-address"
	// CheckVirtualAddressWithout passes if a host other than Host could take over the virtual IP.
	CheckVirtualAddressWithout CheckKind = "virtual-address-without"
	// CheckEtcdProxy passes if a member passes the health check of the etcd proxy on Check.Host.
	CheckEtcdProxy CheckKind = "etcd-proxy"
	// CheckTakenUp passes if the kubelet on Check.Host has synced the static pod in Check.Process.
	// That means that the kubelet has either restarted the pod or kept it running unchanged.
	CheckTakenUp CheckKind = "taken-up"
	// CheckNode passes if the node is Ready, and its kubelet has reported that since its last
	// start.
	CheckNode CheckKind = "node"
	// CheckReachable compares pod connectivity before and after a network change. Before the
	// change, it runs with an empty Check.Host and records which hosts' pods can reach each other.
	// After the change, it runs with Check.Host set. It then passes when the pods on that host have
	// the recorded connectivity again.
	CheckReachable CheckKind = "reachable"
	// CheckLearnt passes if the network's daemon has installed a route from every host to the pods
	// of every other host.
	CheckLearnt CheckKind = "learnt"
	// CheckStillReachable repeats CheckReachable after the previous network is removed. It sends
	// packets as large as the pods' MTU.
	CheckStillReachable CheckKind = "still-reachable"
	// CheckUsable passes if pods start on every node and reach the API, each other and the cluster
	// DNS, and no node is short of resources. It first waits until the nodes in Gate.Asks are Ready.
	CheckUsable CheckKind = "usable"
	// CheckNewPod is like CheckUsable, for a new pod on the node Host. Gate.Asks has the query for
	// the node whose pod it must reach.
	CheckNewPod CheckKind = "new-pod"
	// CheckOtherNodes passes if the nodes in Gate.Asks are Ready, except those in Gate.Without.
	CheckOtherNodes CheckKind = "other-nodes"
	// CheckAddon passes if the pods of an add-on are ready.
	CheckAddon CheckKind = "addon"
)

// Seen describes what a check of this kind verifies, without naming a host: "its node is Ready".
func (k CheckKind) Seen() string {
	switch k {
	case CheckProcess:
		return "a new process starts and keeps running"
	case CheckEtcd:
		return "it is healthy and follows a leader"
	case CheckEtcdWithout:
		return "the other members are healthy and have one leader"
	case CheckAPIServer:
		return "/readyz answers, with the certificate that is on disk"
	case CheckHealthz:
		return "it reports that it is healthy"
	case CheckDocker, CheckContainerd:
		return "the runtime answers"
	case CheckEndpoint:
		return "the API answers through it"
	case CheckVirtualAddress:
		return "the API answers at the VIP"
	case CheckVirtualAddressWithout:
		return "another host can take over the VIP"
	case CheckEtcdProxy:
		return "it finds a ready member"
	case CheckTakenUp:
		return "it has synced its static pods"
	case CheckNode:
		return "its node has reported Ready since the restart"
	}
	return string(k)
}

// Check is a health check, as plain data. Package provision runs it.
type Check struct {
	Kind CheckKind
	// Host is the host to check, or "" for the cluster.
	Host string
	// Process is the process that CheckProcess and CheckTakenUp inspect.
	Process Process
	// URL is the address that CheckHealthz requests from the host itself.
	URL string
	// Addon is the name of the add-on that CheckAddon checks.
	Addon string
	// OldPort applies to CheckEndpoint when the load balancer's port changes. It is the previous
	// port, on which the load balancer may still listen. It is 0 if the port does not change.
	OldPort int
	// Text describes the condition: "3 members healthy, one leader".
	Text string
}

// Process is a systemd unit or a static pod on a host.
type Process struct {
	Host string
	Unit string // "kubelet.service"; "" for a pod
	Pod  string // "kube-apiserver"; "" for a unit
}

// Name returns the name of the unit or pod.
func (p Process) Name() string { return cmp.Or(p.Unit, p.Pod) }

// Query returns the query for the state of the process.
func (p Process) Query() fact.Query {
	if p.Unit != "" {
		return fact.Query{Kind: fact.KindUnit, Name: p.Unit}
	}
	return fact.Query{Kind: fact.KindStaticPod, Name: p.Pod, Args: []string{"kube-system", p.Host}}
}
