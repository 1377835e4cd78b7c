// Package hostapply has the appliers that need only their own host and the CAs. These appliers
// don't depend on other steps, health checks or the Kubernetes API.
//
// A function that is named after a resource type applies that resource, and returns its record for
// the host's state. The function's file has the same name as the file that declares the type in
// package resource. The table in provision/appliers.go registers the functions.
package hostapply

import (
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/fleet"
)

// Task is an applier's input.
type Task struct {
	Label       string // names the step in errors and progress messages
	Change      *resource.Change
	Facts       fact.Set       // the host's facts at plan time
	Machine     *fleet.Machine // nil for a step on the workstation
	Authorities fleet.Authorities
	Report      func(text string) // reports progress to the user
}
