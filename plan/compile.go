package plan

import (
	"github.com/hashicorp/hcl/v2"

	"github.com/kinstall/kinstall/plan/internal/component"
	"github.com/kinstall/kinstall/plan/inventory"
)

// Compile returns the desired state of every host as a plan.
//
// The parameter lock must have a digest for each of Releases(inv) that the inventory does not pin.
// ProposeLock returns such a lock. The parameter before is the current content of the lock file, or
// nil if there is no file. The plan shows how the lock file changes. The parameter files holds the
// content of each of OperatorFiles(inv).
//
// All errors are reported together as diagnostics, and the plan is then nil. The order of host
// blocks affects only the order of steps, never the content of a file.
func Compile(inv *inventory.Inventory, lock inventory.Lock, before []byte, cas Authorities, files map[string][]byte) (*Plan, hcl.Diagnostics) {
	s, diags := component.Compile(inv, lock, before, cas, files)
	if s == nil {
		return nil, diags
	}
	return &Plan{Inventory: inv, Steps: s.Steps, Addresses: s.Addresses, fingerprints: s.Fingerprints, keyring: s.Keyring, keys: cas.EncryptionKeys(), pki: s.PKI}, diags
}

// Rotate returns a plan for the rotation of a CA. That CA's approaching expiry does not block the
// plan.
func (p *Plan) Rotate(ca string) *Plan {
	other := p.clone()
	other.rotates = ca
	return other
}
