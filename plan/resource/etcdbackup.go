package resource

import "github.com/kinstall/kinstall/plan/fact"

// EtcdBackup is a snapshot that an etcd member saves on its host before a risky change.
type EtcdBackup struct {
	Directory string
	// Label names the change in the snapshot's file name: "upgrade-1.36.3".
	Label string
	// Before names the upcoming change in messages, such as "the upgrade".
	Before string
	// Script is the shell script that takes the snapshot. Its argument is the value of Label.
	// kinstall sends the script with each step, because the copy that is installed on the host may
	// be from an earlier version.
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
