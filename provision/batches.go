package provision

import (
	"github.com/kinstall/kinstall/plan/resource"
)

// batchKind says which steps of a host are carried out together: by one script, one upload,
// one call of the package manager.
type batchKind int

// A host's next batch is of the first of these kinds that has steps ready, and begins when the
// one before has ended. Binaries take long: only programs and images wait for them.
const (
	unbatched batchKind = iota // a step by itself, at any time
	batchDirectories
	batchBinaries
	batchPackages
	batchRevertible // the host is reached over a new connection once for all of them
	batchFiles
	batchPrograms // units, and new static pods
	batchImages
)

// uploadsPerBatch bounds how many large files lie on a host unused, see checkRoom.
const uploadsPerBatch = 8

// beside reports whether a batch of this kind may begin while one of the other runs on its host.
func (k batchKind) beside(other batchKind) bool {
	if k == batchBinaries {
		return other > batchBinaries && other < batchPrograms
	}
	return other == batchBinaries && k < batchPrograms
}

// batchKindOf is the kind of a node's batch. Turns have none: their rollout orders them.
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
		if r.Unit == "" || item.Change.Action == resource.Create { // else its program is stopped, and all its files get an owner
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
		if r.Join == nil && len(item.Change.Reasons) == 0 { // else it waits for a token, or restarts its kubelet
			return batchFiles
		}
	case resource.Unit:
		return batchPrograms
	case resource.StaticPod:
		if item.Change.Action == resource.Create { // else the pod before is waited for
			return batchPrograms
		}
	case resource.Image:
		return batchImages
	}
	return unbatched
}

// repeatable reports whether the script of a node in a batch is quick, prints nothing that is
// read, and may be run twice.
func repeatable(n *graphNode) bool {
	switch n.item().Step.Resource.(type) {
	case resource.Sysctl, resource.FirewallRule, resource.Route, resource.StaticRoutes:
		return true
	}
	return n.batchKind == batchDirectories || n.batchKind == batchFiles
}
