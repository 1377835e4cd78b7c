package resource

import "github.com/kinstall/kinstall/plan/fact"

// The files of kubeadm that a takeover disables. kinstall has no files with these paths.
const (
	// KubeadmEtcdManifest is the static pod that etcd's unit replaces.
	KubeadmEtcdManifest = "/etc/kubernetes/manifests/etcd.yaml"
	// KubeadmDropIn is a link to /dev/null that masks the kubeadm package's drop-in of that name.
	KubeadmDropIn = "/etc/systemd/system/kubelet.service.d/10-kubeadm.conf"
)

// TakeoverAction is the purpose of a Takeover step.
type TakeoverAction string

// The actions.
const (
	// TakeoverPrepare saves the objects that the takeover changes. It also restricts the kube-proxy
	// DaemonSet to nodes with a label, so that the nodes can be handed over one at a time.
	TakeoverPrepare TakeoverAction = "prepare"
	// TakeoverReturn returns one service on one host to kubeadm's files.
	TakeoverReturn TakeoverAction = "return"
	// TakeoverUndo removes the rest of kinstall's changes from a host or from the cluster.
	TakeoverUndo TakeoverAction = "undo"
	// TakeoverFinalize deletes what only kubeadm needs from a host or from the cluster.
	TakeoverFinalize TakeoverAction = "finalize"
)

// Takeover is a step that exists only for a cluster that was imported from kubeadm.
type Takeover struct {
	Action TakeoverAction
	// Service is the unit or static pod of TakeoverReturn, and Files are the files to restore for
	// it. Before and After are its health checks.
	Service ID
	Files   []string
	Before  []Gate
	After   []Check
	// Added lists the resources that TakeoverUndo removes in addition to files and units.
	Added []ID
	// Proxy is true if kinstall runs kube-proxy. Proxied lists the nodes on which it already does.
	// Both fields apply to TakeoverPrepare.
	Proxy   bool
	Proxied []string
	// Effects describes the step in a plan.
	Effects []Field
}

// ID implements Resource.
func (t Takeover) ID() ID {
	if t.Service != "" {
		return NewID(KindTakeover, string(t.Action)+" "+t.Service.Name())
	}
	return NewID(KindTakeover, string(t.Action))
}

// Queries implements Resource.
func (t Takeover) Queries() []fact.Query { return nil }

// Diff always reports a change: the plan has this step only when it needs one.
func (t Takeover) Diff(fact.Set) (Change, error) {
	change := Change{Action: Update, Fields: t.Effects}
	switch t.Action {
	case TakeoverPrepare:
		change.because(Follows, "prepares the takeover from kubeadm")
	case TakeoverReturn:
		change.because(Follows, "restarts with kubeadm's files, unless it already has them")
	case TakeoverUndo:
		change.because(Follows, "rolls back the takeover from kubeadm")
	case TakeoverFinalize:
		change.because(Follows, "finalizes the takeover from kubeadm")
	}
	return change, nil
}
