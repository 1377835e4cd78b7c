// Package hostapply has the functions that apply a resource using only its own host and the CAs.
// These functions don't depend on other steps, health checks or the Kubernetes API.
//
// Each function is named after the resource type that it applies, and returns the record to store
// in the host's state file. The Go files here have the same names as the files in package resource
// that declare these types. The table in provision/appliers.go registers the functions.
package hostapply

import (
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/fleet"
)

// Task holds the inputs that the functions in this package need to apply one step.
type Task struct {
	Label       string // names the step in errors and progress messages
	Change      *resource.Change
	Facts       fact.Set       // the host's facts at plan time
	Machine     *fleet.Machine // nil for a step on the workstation
	Authorities fleet.Authorities
	Report      func(text string) // reports progress to the user
}
