package provision

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/fleet"
)

// etcdutl is a fake that builds a data directory from a snapshot and logs its arguments.
const etcdutl = `echo "$*" | sed "s#$HOST##g; s#/[^ ]*-etcd-snapshot.db#SNAPSHOT#" >>"$HOST/journal"
mkdir -p "$5/member/wal" && cp "$3" "$5/member/wal/data"
`

// A restore builds the new data directory while etcd is still running. It then stops etcd and swaps
// the directories. The old data directory is kept.
func TestRestore(t *testing.T) {
	t.Parallel()
	f := newFleet(t, fleet.Options{}, "shaolin")
	h := f.hosts["shaolin"]
	h.program(t, "systemctl", systemctl)
	h.program(t, "etcdutl", etcdutl)
	const data = "/var/lib/it's etcd"
	for path, content := range map[string]string{"/run/units/etcd.service": "", data + "/member/wal/data": "of today", data + "/restored/member/old": "of a run that was killed"} {
		h.file(t, path, content)
	}
	content := []byte("of the snapshot")
	snapshots := func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(content)), nil }
	member := resource.EtcdSnapshot{
		Snapshot: resource.Snapshot{SHA256: fmt.Sprintf("%x", sha256.Sum256(content)), Size: int64(len(content)), Revision: 41},
		Name:     "shaolin", Members: map[string][]string{"shaolin": {"https://10.0.0.1:2380"}, "emei": {"https://10.0.0.3:2380"}}, Token: "wuxia-1", Bump: 2_000_000_000,
		Directory: h.path(data), Owner: "root", Log: h.path(data + "/member/wal"),
	}
	restore := resource.EtcdRestore{EtcdSnapshot: member}
	ready := f.step("shaolin", member)
	swap := f.step("shaolin", restore, ready)
	delta := f.survey(t)
	if diff := cmp.Diff(map[plan.StepID]resource.Action{ready: resource.Create, swap: resource.Replace}, changes(delta)); diff != "" {
		t.Fatalf("(-want +got):\n%s", diff)
	}
	e := f.executor()
	e.Snapshots = snapshots
	if _, err := e.Apply(t.Context(), delta); err != nil {
		t.Fatal(err)
	}
	if got := h.read(t, h.path(data+"/member/wal/data")); got != "of the snapshot" {
		t.Errorf("etcd has the data %q", got)
	}
	if got := h.read(t, restore.Aside()+"/wal/data"); got != "of today" {
		t.Errorf("kept is %q", got)
	}
	if left, err := filepath.Glob(h.path(data) + "/*"); err != nil || len(left) != 2 {
		t.Errorf("there are %q", left)
	}
	want := []string{
		"snapshot restore SNAPSHOT --data-dir " + data + "/restored --name shaolin --initial-advertise-peer-urls https://10.0.0.1:2380 " +
			"--initial-cluster emei=https://10.0.0.3:2380,shaolin=https://10.0.0.1:2380 --initial-cluster-token wuxia-1 --bump-revision 2000000000 --mark-compacted",
		"stop etcd.service",
	}
	if diff := cmp.Diff(want, h.journal(t)); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}

// If the snapshot can't be restored, the running etcd is not stopped.
func TestRestoreOfBadData(t *testing.T) {
	t.Parallel()
	f := newFleet(t, fleet.Options{}, "shaolin")
	h := f.hosts["shaolin"]
	h.program(t, "systemctl", systemctl)
	h.program(t, "etcdutl", "echo 'expected sha256 [1], got [2]' >&2; exit 1\n")
	content := []byte("x")
	snapshots := func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(content)), nil }
	member := resource.EtcdSnapshot{
		Snapshot: resource.Snapshot{SHA256: fmt.Sprintf("%x", sha256.Sum256(content)), Size: 1},
		Name:     "shaolin", Members: map[string][]string{"shaolin": {"https://10.0.0.1:2380"}}, Directory: h.path("/var/lib/etcd"), Owner: "root", Log: h.path("/var/lib/etcd/member/wal"),
	}
	ready := f.step("shaolin", member)
	f.step("shaolin", resource.EtcdRestore{EtcdSnapshot: member}, ready)
	e := f.executor()
	e.Snapshots = snapshots
	report, err := e.Apply(t.Context(), f.survey(t))
	if err == nil || !strings.Contains(err.Error(), "expected sha256") || report.Count(Skipped) != 1 || strings.Join(h.journal(t), "") != "" {
		t.Errorf("%v; the host did %q", err, h.journal(t))
	}
}
