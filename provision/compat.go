package provision

import (
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/panics"
	"github.com/kinstall/kinstall/provision/fleet"
)

// This file keeps the exported names that moved to packages fleet and panics, so that programs
// which import them from here still compile. New code should use those packages directly.

type (
	// AccessError is an alias of [fleet.AccessError].
	AccessError = fleet.AccessError
	// Authorities is an alias of [fleet.Authorities].
	Authorities = fleet.Authorities
	// Deadlines is an alias of [fleet.Deadlines].
	Deadlines = fleet.Deadlines
	// Decision is an alias of [fleet.Decision].
	Decision = fleet.Decision
	// Fleet is an alias of [fleet.Fleet].
	Fleet = fleet.Fleet
	// LockLostError is an alias of [fleet.LockLostError].
	LockLostError = fleet.LockLostError
	// NoMajorityError is an alias of [fleet.NoMajorityError].
	NoMajorityError = fleet.NoMajorityError
	// Options is an alias of [fleet.Options].
	Options = fleet.Options
	// PanicError is an alias of [panics.Error].
	PanicError = panics.Error
	// RefusedError is an alias of [fleet.RefusedError].
	RefusedError = fleet.RefusedError
)

// These are the defaults of [Options].
const (
	DefaultConfirmTimeout = fleet.DefaultConfirmTimeout
	DefaultParallelism    = fleet.DefaultParallelism
	DefaultRetakeTimeout  = fleet.DefaultRetakeTimeout
)

// ErrStale is [fleet.ErrStale].
var ErrStale = fleet.ErrStale

// ScriptHeader is a copy of [fleet.ScriptHeader].
var ScriptHeader = fleet.ScriptHeader

// NewFleet calls [fleet.New].
func NewFleet(inv *inventory.Inventory, cas Authorities, options Options) *Fleet {
	return fleet.New(inv, cas, options)
}

// Recover calls [panics.Recover].
func Recover(do func() error) error { return panics.Recover(do) }
