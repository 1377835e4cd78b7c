package provision

import (
	"github.com/kinstall/kinstall/provision/internal/check"
	"github.com/kinstall/kinstall/provision/internal/restore"
	"github.com/kinstall/kinstall/provision/internal/revert"
	"github.com/kinstall/kinstall/provision/internal/step"
	"github.com/kinstall/kinstall/provision/internal/transfer"
)

// Errors and inputs of Executor that the packages below internal define.
type (
	// DeniedError is a failure that an SELinux or AppArmor denial probably caused.
	DeniedError = check.DeniedError
	// ProcessError reports a failed process, with the diagnosis from its host.
	ProcessError = check.ProcessError
	// UnreachedError lists the API servers to which an external load balancer sent no connection.
	UnreachedError = check.UnreachedError
	// UnusableError lists the problems that prevent pods from running or from using the network.
	UnusableError = check.UnusableError
	// UndoneError reports that a host automatically rolled back steps.
	UndoneError = revert.UndoneError
	// Releases provides binaries and image archives.
	Releases = transfer.Releases
	// Snapshots opens the etcd snapshot to restore. Each call returns a new reader.
	Snapshots = restore.Snapshots
)

// ErrInterrupted is returned if the context was canceled before all steps had started.
var ErrInterrupted = step.ErrInterrupted
