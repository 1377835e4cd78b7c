package component

import (
	"slices"

	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// Builder collects steps while an inventory is compiled.
type Builder struct {
	Inventory   *inventory.Inventory
	lock        inventory.Lock
	authorities Authorities
	Steps       []model.Step
	places      map[model.StepID]int // in steps
	block       string               // of the steps that are added now
	user        *inventory.UserStep  // likewise
}

func NewBuilder(inv *inventory.Inventory, lock inventory.Lock, authorities Authorities) Builder {
	return Builder{Inventory: inv, lock: lock, authorities: authorities, places: map[model.StepID]int{}}
}

// Add appends a step and returns its ID. Adding a resource twice on one host
// is a bug, unless it is of a kind that several
// components may ask for: then the edges are joined.
func (b *Builder) Add(host string, r resource.Resource, after ...[]model.StepID) model.StepID {
	return b.addStep(model.Step{Host: host, Resource: r}, after...)
}

func (b *Builder) addStep(step model.Step, after ...[]model.StepID) model.StepID {
	step.Block, step.User = b.block, b.user
	id, before := step.ID(), slices.Concat(append(after, step.After)...)
	if i, twice := b.places[id]; twice {
		if !model.Describe(step.Resource.ID()).Shared {
			panic("plan: step " + string(id) + " added twice")
		}
		b.Steps[i].After = model.SortIDs(append(before, b.Steps[i].After...))
		return id
	}
	step.After = model.SortIDs(before)
	b.places[id] = len(b.Steps)
	b.Steps = append(b.Steps, step)
	return id
}

// resource returns what a step brings that was added before, nil if there is none.
func (b *Builder) resource(host string, id resource.ID) resource.Resource {
	if i, ok := b.places[model.NewStepID(host, id)]; ok {
		return b.Steps[i].Resource
	}
	return nil
}

// Authorities is what compiling needs to know of the operator's pki
// directory. An authority that does not exist yet has no bytes.
type Authorities interface {
	// Certificate returns an authority's certificate in PEM, nil if there is none.
	Certificate(name string) []byte
	// Chain returns what follows a certificate that the authority signed where it
	// is served, in PEM: its own and those above it but for the root; nil of a root.
	Chain(name string) []byte
	// SHA256 returns the digest of a part's file, "" if there is none.
	SHA256(name string, part resource.Part) string
	// Encrypted reports whether an authority's private key is encrypted in its file.
	Encrypted(name string) bool
	// Exists reports whether the authority is there.
	Exists(name string) bool
	// Stage returns what the replacement of an authority by a new one comes to with the
	// plan, "" for nothing.
	Stage(name string) resource.Stage
	// EncryptionKeys returns what is known of the keys that API servers encrypt with,
	// by name: those in use, and those of before.
	EncryptionKeys() map[string]resource.EncryptionKeyFile
}
