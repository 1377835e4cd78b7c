package provision

import (
	"github.com/kinstall/kinstall/plan/resource"
)

// batchKind groups the steps of a host that share one script, upload or package manager call.
type batchKind int

// These are the batch kinds, in priority order. When a batch ends, the host starts a batch of the
// first kind that has ready steps. Binaries are slow to transfer, so only batchPrograms and
// batchImages wait for that transfer.
const (
	unbatched batchKind = iota // runs alone, at any time
	batchDirectories
	batchBinaries
	batchPackages
	batchRevertible // steps with automatic rollback; one new SSH connection confirms the whole batch
	batchFiles
	batchPrograms // units, and new static pods
	batchImages
)

// uploadsPerBatch limits how many large files wait unused on a host. See checkDiskSpace.
const uploadsPerBatch = 8

// mayRunWith reports whether a batch of kind k may start while a batch of the given kind is running
// on the same host.
func (k batchKind) mayRunWith(other batchKind) bool {
	if k == batchBinaries {
		return other > batchBinaries && other < batchPrograms
	}
	return other == batchBinaries && k < batchPrograms
}

// batchKindOf returns a graph node's batch kind. Rolling updates are unbatched, because package
// rollout orders them.
func batchKindOf(n *graphNode) batchKind {
	item := n.item()
	switch {
	case n.turnPlan != nil:
		return unbatched
	case item.RevertsItself():
		return batchRevertible
	}
	switch r := item.Step.Resource.(type) {
	case resource.Directory:
		if r.Unit == "" || item.Change.Action == resource.Create { // otherwise the step stops a service and changes owners recursively
			return batchDirectories
		}
	case resource.Module:
		return batchDirectories
	case resource.Artifact:
		return batchBinaries
	case resource.Package:
		return batchPackages
	case resource.File, resource.AuthorityFile, resource.Certificate, resource.Block:
		return batchFiles
	case resource.RotatedCertificate:
		if r.Join == nil && len(item.Change.Reasons) == 0 { // otherwise the step waits for a token or restarts the kubelet
			return batchFiles
		}
	case resource.Unit:
		return batchPrograms
	case resource.StaticPod:
		if item.Change.Action == resource.Create { // otherwise the step waits for the old pod
			return batchPrograms
		}
	case resource.Image:
		return batchImages
	}
	return unbatched
}

// repeatable reports whether a batched node's script is quick, is safe to run twice, and has no
// output that the caller reads.
func repeatable(n *graphNode) bool {
	switch n.item().Step.Resource.(type) {
	case resource.Sysctl, resource.FirewallRule, resource.Route, resource.StaticRoutes:
		return true
	}
	return n.batchKind == batchDirectories || n.batchKind == batchFiles
}
