package provision

import (
	"github.com/kinstall/kinstall/plan/resource"
)

// batchKind is a category of steps. On one host, the ready steps of the same category run as a
// batch: they share one script, upload or package manager call.
type batchKind int

// These are the batch kinds, in priority order. When a batch ends, the host starts the first kind
// in this list that has steps ready to run. Binaries are slow to transfer, so other batches may run
// during that transfer; only batchPrograms and batchImages must wait for it.
const (
	unbatched batchKind = iota // the step is not part of a batch and may start at any time
	batchDirectories
	batchBinaries
	batchPackages
	batchRevertible // steps with automatic rollback; one new SSH connection confirms the whole batch
	batchFiles
	batchPrograms // systemd units, and static pods that don't exist yet
	batchImages
)

// uploadsPerBatch is the maximum number of binaries or images in one batch. A batch uploads all its
// files before it installs them, so the limit bounds the disk space for uploads. See
// checkDiskSpace.
const uploadsPerBatch = 8

// mayRunWith reports whether a batch of kind k may start while a batch of the given kind is running
// on the same host.
func (k batchKind) mayRunWith(other batchKind) bool {
	if k == batchBinaries {
		return other > batchBinaries && other < batchPrograms
	}
	return other == batchBinaries && k < batchPrograms
}

// batchKindOf returns the category of batch in which a graph node's step can run. It returns
// unbatched for a rolling update, because the rollout package decides when each rolling update
// runs.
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
		// Don't batch a change to a service's existing directory, because that change stops the
		// service and changes owners recursively.
		if r.Unit == "" || item.Change.Action == resource.Create {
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
		// Don't batch a step that must wait for a bootstrap token or restart the kubelet.
		if r.Join == nil && len(item.Change.Reasons) == 0 {
			return batchFiles
		}
	case resource.Unit:
		return batchPrograms
	case resource.StaticPod:
		// Don't batch the replacement of a static pod, because that step waits for the old pod to
		// stop.
		if item.Change.Action == resource.Create {
			return batchPrograms
		}
	case resource.Image:
		return batchImages
	}
	return unbatched
}

// repeatable reports whether a step's script may be run again alone if the batch's
// shared script fails. Such a script is quick, is safe to run twice, and has no output that the
// caller reads.
func repeatable(n *graphNode) bool {
	switch n.item().Step.Resource.(type) {
	case resource.Sysctl, resource.FirewallRule, resource.Route, resource.StaticRoutes:
		return true
	}
	return n.batchKind == batchDirectories || n.batchKind == batchFiles
}
