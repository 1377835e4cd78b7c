package resource

import (
	"cmp"
	"crypto/sha1" //nolint:gosec // as etcd names its members by it
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan/fact"
)

// Snapshot is an etcd snapshot on the local machine.
type Snapshot struct {
	SHA256   string
	Size     int64  // in bytes
	Revision int64  // 0 if it is not known
	Taken    string // time of the snapshot, for display; "" if it is not known
	// Seen is an etcd revision, newer than the snapshot, that clients may already have read. It is
	// 0 if no such revision is known.
	Seen int64
	// Path is the path of the backup file. It is used in hints to the user.
	Path string
	// Contents describes the encryption keys, CAs and software versions that the snapshot's data
	// depends on. It is nil if the snapshot's database could not be read.
	Contents *SnapshotContents
	// AllowOtherCluster accepts a backup that shares no CA with the cluster.
	AllowOtherCluster bool
}

// String describes the snapshot, for example "revision 51234, taken 2027-01-02 03:04 UTC".
func (s Snapshot) String() string {
	revision := "an unknown revision"
	if s.Revision != 0 {
		revision = fmt.Sprintf("revision %d", s.Revision)
	}
	return revision + ", taken " + cmp.Or(s.Taken, "at an unknown time")
}

// EtcdSnapshot restores a snapshot into a staging directory next to an etcd member's current data.
// etcd keeps running with its current data until EtcdRestore swaps the directories.
type EtcdSnapshot struct {
	Snapshot Snapshot
	Name     string              // name of the member
	Members  map[string][]string // peer URLs of all restored members, by name
	Token    string              // unique token of the restored cluster
	Bump     int64               // amount added to the snapshot's revision
	// Directory is the member's data directory, Owner is its user, and Log is the path of its
	// write-ahead log.
	Directory, Owner, Log string
}

// Ready returns the directory where the restored data is staged.
func (s EtcdSnapshot) Ready() string { return s.Directory + "/restored" }

// ClusterID returns the ID that the restored cluster will have. etcd derives it from the peer URLs
// and the token (membership.NewClusterFromURLsMap in etcd's source).
func (s EtcdSnapshot) ClusterID() uint64 {
	id := func(data []byte) uint64 {
		sum := sha1.Sum(data) //nolint:gosec // see above
		return binary.BigEndian.Uint64(sum[:8])
	}
	var ids []uint64
	for _, urls := range s.Members {
		ids = append(ids, id([]byte(strings.Join(slices.Sorted(slices.Values(urls)), "")+s.Token)))
	}
	slices.Sort(ids)
	var all []byte
	for _, member := range ids {
		all = binary.BigEndian.AppendUint64(all, member)
	}
	return id(all)
}

// InitialCluster returns the value for etcd's --initial-cluster flag.
func (s EtcdSnapshot) InitialCluster() string {
	var all []string
	for _, name := range slices.Sorted(maps.Keys(s.Members)) {
		for _, url := range s.Members[name] {
			all = append(all, name+"="+url)
		}
	}
	return strings.Join(all, ",")
}

func (s EtcdSnapshot) ID() ID { return NewID(KindEtcdSnapshot, s.Directory) }

func (s EtcdSnapshot) Queries() []fact.Query {
	return []fact.Query{{Kind: fact.KindEtcdData, Name: s.Log}}
}

// Restored reports whether the member already has the restored data.
func (s EtcdSnapshot) Restored(facts fact.Set) bool {
	found, err := facts.EtcdData(s.Log)
	return err == nil && found.Known() && found.ClusterID == s.ClusterID()
}

func (s EtcdSnapshot) Diff(facts fact.Set) (Change, error) {
	if s.Restored(facts) {
		return Change{Action: NoOp}, nil
	}
	change := Change{Action: Create, Fields: []Field{{Name: "data", After: s.Snapshot.String()}}}
	change.because(Intent, "staged next to the current data while etcd keeps running")
	return change, nil
}

// EtcdRestore stops a member, moves its data aside and moves the staged data into place.
type EtcdRestore struct {
	EtcdSnapshot
	// Now describes etcd's current data for display in a plan. It is "" if that data is not known.
	Now string
}

// Aside returns the directory where the previous data is kept.
func (r EtcdRestore) Aside() string { return EtcdBefore(r.Directory, r.ClusterID()) }

// EtcdBefore returns the path to which a restore moves an etcd member's previous data. The
// arguments are the member's data directory and the ID of the restored cluster.
func EtcdBefore(directory string, cluster uint64) string {
	return fmt.Sprintf("%s/member.before-%x", directory, cluster)
}

func (r EtcdRestore) ID() ID { return NewID(KindEtcdRestore, r.Directory) }

func (r EtcdRestore) Queries() []fact.Query {
	return append(r.EtcdSnapshot.Queries(), fact.Query{Kind: fact.KindFile, Name: r.Directory + "/member"})
}

func (r EtcdRestore) Diff(facts fact.Set) (Change, error) {
	if r.Restored(facts) {
		return Change{Action: NoOp}, nil
	}
	found, err := facts.File(r.Directory + "/member")
	if err != nil {
		return Change{}, err
	}
	change := Change{Action: Create, Fields: []Field{{Name: "data", Before: r.Now, After: r.Snapshot.String()}}}
	if found.Exists {
		change.Action = Replace
		change.Fields = append(change.Fields, Field{Name: "kept", Before: r.Directory + "/member", After: r.Aside()})
	}
	change.because(Intent, "etcd stops; all data written since the snapshot is lost")
	return change, nil
}

// RestoredObjects finishes a restore. It looks for the objects that kinstall once applied, and that
// the inventory no longer has. It deletes those that grant access, and leaves the others to the next plan.
type RestoredObjects struct {
	Restore fact.Restore
	// Serving is true if etcd serves the cluster's latest data before the restore.
	Serving bool
	// HandedOver is true if some of those objects may belong to an add-on that has another owner now.
	HandedOver bool
}

// ID implements Resource.
func (RestoredObjects) ID() ID { return NewID(KindRestoredObjects, "all") }

// Queries implements Resource.
func (RestoredObjects) Queries() []fact.Query { return nil }

// Diff implements Resource.
func (RestoredObjects) Diff(fact.Set) (Change, error) {
	change := Change{Action: Update}
	change.because(Follows, "ends the access that the inventory no longer grants, and names other objects that come back")
	return change, nil
}

// WorkloadRestart restarts the workloads whose pods were started with an outdated CA bundle. Many
// clients read the bundle only at startup, so they can't reach the API server until they are
// restarted.
type WorkloadRestart struct{}

// ID implements Resource.
func (WorkloadRestart) ID() ID { return NewID(KindWorkloadRestart, "all") }

// Queries implements Resource.
func (WorkloadRestart) Queries() []fact.Query { return nil }

// Diff always reports a change: the plan adds this resource only when it is needed.
func (WorkloadRestart) Diff(fact.Set) (Change, error) {
	change := Change{Action: Update}
	change.because(Follows, "the pods in etcd's older data do not trust the current CA: Deployments, DaemonSets and StatefulSets are restarted")
	return change, nil
}
