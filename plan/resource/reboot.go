package resource

import (
	"net/netip"
	"time"

	"github.com/kinstall/kinstall/plan/fact"
)

// Reboot is the reboot of one host in a rolling reboot. The Rollout of its step has the health
// checks, the node to drain, and the load balancers to reconfigure.
type Reboot struct {
	// Run identifies the rolling reboot by its start time. A resumed run keeps that time.
	Run time.Time
	// BootID is the host's boot ID at plan time. The host reboots only while it has this ID.
	BootID string
	// Begun is true if an interrupted run has already recorded fact.RebootBegun on the host.
	Begun bool
	// Finish is true if the host does not reboot. The step only completes an interrupted run: it
	// checks the host's health and returns the host to service.
	Finish bool
	// Upgrade is true if the host's packages are upgraded first, except those in Held.
	Upgrade bool
	Held    []string
	// IfRequired is true if the host reboots only if the upgrade makes a reboot necessary.
	IfRequired bool
	// Timeout limits the wait for the host to come back. 0 selects the default.
	Timeout time.Duration

	// Runtime is the unit of the node's container runtime, or "" if the host is not a node.
	Runtime string
	// Member is true if the host has an etcd member that can transfer its leadership.
	Member bool
	// VIP is the virtual IP that must move to another host. It is invalid if there is none.
	VIP netip.Addr
	// Pods checks that a new pod starts on the node. It is nil if no such check is possible.
	Pods *Gate
}

func (Reboot) ID() ID { return NewID(KindReboot, "system") }

func (Reboot) Queries() []fact.Query { return nil }

// Diff always reports a change, because a plan has this resource only for the hosts to reboot.
func (r Reboot) Diff(fact.Set) (Change, error) {
	if r.Finish || r.IfRequired {
		return Change{Action: Update}, nil
	}
	return Change{Action: Restart}, nil
}
