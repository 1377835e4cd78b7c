package plan

import (
	"cmp"

	"github.com/hashicorp/hcl/v2"

	"github.com/kinstall/kinstall/plan/internal/component"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// Compile returns the desired state of every host as a plan. Its parameters are:
//   - lock: the desired lock file, as ProposeLock returns it. It must have a digest for each of
//     Releases(inv) that the inventory does not pin.
//   - before: the current content of the lock file, or nil if there is no file. The plan shows
//     how the lock file changes.
//   - files: the content of each of OperatorFiles(inv).
//
// If there are errors, Compile returns all of them as diagnostics, and a nil plan. The order of
// host blocks affects only the order of steps, never the content of a file.
func Compile(inv *inventory.Inventory, lock inventory.Lock, before []byte, cas Authorities, files map[string][]byte) (*Plan, hcl.Diagnostics) {
	s, diags := component.Compile(inv, lock, before, cas, files)
	if s == nil {
		return nil, diags
	}
	inputs := model.Inputs{Fingerprints: s.Fingerprints, Keyring: s.Keyring, Keys: cas.EncryptionKeys(), PKI: s.PKI}
	return &Plan{Inventory: inv, Steps: s.Steps, Addresses: s.Addresses, inputs: inputs}, diags
}

// PKIPlan returns a plan without steps, which is only good for calling Plan.CheckPKI. It is for
// commands that must check the pki directory against the cluster but don't call Compile. The
// parameter cas may be nil.
func PKIPlan(inv *inventory.Inventory, cas Authorities) *Plan {
	return &Plan{Inventory: inv, inputs: model.Inputs{PKI: cmp.Or(component.NewPKICopy(inv, cas), &resource.PKICopy{})}}
}
