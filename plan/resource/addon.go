package resource

import (
	"time"

	"github.com/kinstall/kinstall/plan/fact"
)

// Addon is the record of an `addon` or `removed` block in the state files. Its step changes nothing
// in the cluster.
type Addon struct {
	Name    string
	After   []string // the add-ons that it depends on, directly or indirectly
	Images  []string
	Timeout time.Duration
	Network bool // the add-on provides the pod network
	// Once is true for install_once, and Removed for a `removed` block. In both cases, the add-on is
	// handed over when this step has run.
	Once, Removed bool
}

// The stages of a handover, as stored in the Content of an Addon's record. The Content is empty for
// an add-on that kinstall manages.
const (
	// Installing means that the first installation has begun, and has not succeeded yet.
	Installing = "installing"
	// HandedOver means that kinstall no longer changes or deletes the add-on's objects.
	HandedOver = "handed over"
)

// ID is "addon:NAME".
func (a Addon) ID() ID { return NewID(KindAddon, a.Name) }

// Queries returns no queries.
func (a Addon) Queries() []fact.Query { return nil }

// Diff returns only the record. plan.Diff decides whether a handover is a change, because that
// depends on the add-on's other steps.
func (a Addon) Diff(fact.Set) (Change, error) {
	record := fact.Record{Digest: addonRecord, Addon: a.Name, After: a.After, Images: a.Images, Timeout: a.Timeout, Network: a.Network}
	if a.Once || a.Removed {
		record.Content = HandedOver
	}
	return Change{Action: NoOp, Record: record}, nil
}
