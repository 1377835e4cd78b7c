// Package runtimes has the scripts that differ between container runtimes.
package runtimes

import (
	"cmp"
	"slices"
)

// Runtime builds the scripts that control one container runtime.
type Runtime interface {
	// Kind returns the runtime's name in the inventory, which is also the kind of its health check.
	Kind() string
	// Unit returns the systemd unit of the runtime's daemon.
	Unit() string
	// Check fails unless the runtime answers.
	Check() string
	// Adopt looks for a complete copy of an archive's image on the host. If there is one, it names
	// the copy and prints its digest; otherwise it prints nothing. The other arguments are the
	// image's name and digests in the archive. Only the digests decide whether two images are the same.
	Adopt(name, archived string, digests []string) string
	// Import imports the archive $upload, names its image, and prints the image's digest. It flushes
	// the layers, because after a power cut the image could look complete but have empty files.
	Import(name string, archived []string) string
	// RepairLayers makes the runtime unpack again the layers that are missing on disk.
	RepairLayers() string
	// RemoveImage removes only the image's name. Running containers can still use its layers.
	RemoveImage(name string) string
	// StopPods stops the kubelet's containers, with SIGKILL after 30 s. It sets $left to those that
	// still run.
	StopPods() string
	// RemoveContainers removes the kubelet's stopped containers, or all containers.
	RemoveContainers(all bool) string
	// LimitCommands gives the runtime's commands a timeout for the rest of a script.
	LimitCommands() string
}

// All lists the runtimes. The first one is the default.
var All = []Runtime{containerd{}, docker{}}

// Find returns the runtime with the given kind or unit, or nil.
func Find(name string) Runtime {
	if i := slices.IndexFunc(All, func(r Runtime) bool { return r.Kind() == name || r.Unit() == name }); i >= 0 {
		return All[i]
	}
	return nil
}

// Of is like Find, but returns the default runtime for an unknown name.
func Of(name string) Runtime { return cmp.Or(Find(name), All[0]) }
