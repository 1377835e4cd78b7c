package plan

import (
	"github.com/hashicorp/hcl/v2"

	"github.com/kinstall/kinstall/plan/internal/component"
	"github.com/kinstall/kinstall/plan/inventory"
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
	return &Plan{Inventory: inv, Steps: s.Steps, Addresses: s.Addresses, fingerprints: s.Fingerprints, keyring: s.Keyring, keys: cas.EncryptionKeys(), pki: s.PKI}, diags
}

// Rotate returns a copy of the plan for use while the named CA is rotated. Normally a CA that
// expires soon blocks the apply. The copy skips that check for this CA, because the rotation
// replaces it.
func (p *Plan) Rotate(ca string) *Plan {
	other := p.clone()
	other.rotates = ca
	return other
}
