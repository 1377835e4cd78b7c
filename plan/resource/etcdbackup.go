package resource

import "github.com/kinstall/kinstall/plan/fact"

// EtcdBackup is a snapshot that an etcd member saves on its host before a risky change.
type EtcdBackup struct {
	Directory string
	// Label names the change in the snapshot's file name: "upgrade-1.36.3".
	Label string
	// Before describes the change for people: "the upgrade".
	Before string
	// Script takes the snapshot, and expects Label as its argument. It is sent with the
	// step, because the copy on the host may be from an earlier version of kinstall.
	Script string
}

// ID implements Resource.
func (b EtcdBackup) ID() ID { return NewID(KindEtcdBackup, b.Directory) }

// Queries implements Resource.
func (b EtcdBackup) Queries() []fact.Query { return nil }

// Diff always creates a snapshot: the plan has this step only when it needs one.
func (b EtcdBackup) Diff(fact.Set) (Change, error) {
	change := Change{Action: Create}
	change.because(Follows, "snapshot of etcd before "+b.Before)
	return change, nil
}
