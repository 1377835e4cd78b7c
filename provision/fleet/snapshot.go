package fleet

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/panics"
	"github.com/kinstall/kinstall/provision/cluster"
	"github.com/kinstall/kinstall/provision/shell"
)

// Snapshot streams etcd's data from a host, in the format of `etcdctl snapshot save`.
type Snapshot struct {
	io.ReadCloser
	Member   string // the source host
	Size     int64  // in bytes
	Revision int64  // 0 if it is not known
	Version  string // etcd's version
	// Taken is the modification time of a database that was read from disk. It is zero for a
	// snapshot from a running member.
	Taken time.Time
	Seen  int64 // highest revision that clients may have seen; see archive.Header.Seen
}

// Snapshot takes a snapshot of etcd without changing any host. The string argument selects the etcd
// member:
//   - "" selects the leader.
//   - A host name selects the member on that host.
//   - A comma-separated list of hosts selects the member with the latest data.
//
// If a named member does not answer, its database file is read from disk.
func (f *Fleet) Snapshot(ctx context.Context, from string) (*Snapshot, error) {
	if strings.Contains(from, ",") {
		return f.latestSnapshot(ctx, strings.Split(from, ","))
	}
	hosts := f.HostsWith(inventory.RoleEtcd)
	if from != "" {
		hosts = []string{from}
	}
	members, config, err := f.Etcd(ctx, hosts)
	if err != nil {
		return nil, err
	}
	if from != "" {
		members = append(members, atLoopback(members[0]))
	}
	taken, err := cluster.TakeSnapshot(ctx, members, config)
	if err == nil {
		return &Snapshot{ReadCloser: taken, Member: taken.Member, Size: taken.Size, Revision: taken.Revision, Version: taken.Version}, nil
	}
	if from == "" || ctx.Err() != nil {
		return nil, err
	}
	return f.database(ctx, from, f.memberDirectory())
}

// memberDirectory is where a member keeps its data.
func (f *Fleet) memberDirectory() string { return f.Inventory.Etcd.DataDir + "/member" }

// databaseScript prints the size and modification time of a member's database, etcd's version, and
// the revision if the database is not in use.
const databaseScript = `stat -c '%%s %%Y' -- %[1]s
etcdutl version | sed -n 's/^etcdutl version: //p'
timeout 60 etcdutl snapshot status %[1]s -w fields 2>/dev/null | sed -n 's/^"Revision" : //p' || true
`

// The method database copies etcd's database file from the given directory on a host. It is the
// fallback for an etcd member that does not answer. Copying the file is safe as long as the member
// has no quorum, because the member then writes nothing. To be sure, a checksum after the copy
// verifies that the file did not change.
func (f *Fleet) database(ctx context.Context, host, member string) (*Snapshot, error) {
	m, err := f.Connect(ctx, host)
	if err != nil {
		return nil, err
	}
	path := member + "/snap/db"
	said, err := m.Look(ctx, "inspect etcd's database", fmt.Sprintf(databaseScript, shell.Quote(path)))
	if err != nil {
		return nil, fmt.Errorf("%s has no readable etcd data: %w", host, err)
	}
	s := &Snapshot{Member: host}
	lines := append(strings.Split(strings.TrimSpace(said), "\n"), "", "")
	var written int64
	if _, err := fmt.Sscan(lines[0], &s.Size, &written); err != nil || s.Size == 0 {
		return nil, fmt.Errorf("%s: %s: can't determine the file's size: %q", host, path, lines[0])
	}
	s.Taken, s.Version = time.Unix(written, 0).UTC(), lines[1]
	_, _ = fmt.Sscan(lines[2], &s.Revision) // on error, the revision stays unknown
	reader, writer := io.Pipe()
	size := s.Size
	go func() {
		writer.CloseWithError(panics.Recover(func() error { return m.readDatabase(ctx, path, size, writer) }))
	}()
	s.ReadCloser, s.Size = reader, size+sha256.Size
	return s, nil
}

// readDatabase writes a database file of a host to w, followed by its checksum.
func (m *Machine) readDatabase(ctx context.Context, path string, size int64, w io.Writer) error {
	sum := sha256.New()
	if err := m.download(ctx, path, size, io.MultiWriter(w, sum)); err != nil {
		return err
	}
	said, err := m.Look(ctx, "verify etcd's database", "sha256sum <"+shell.Quote(path)+"\n")
	if err != nil {
		return err
	}
	if !strings.HasPrefix(said, fmt.Sprintf("%x ", sum.Sum(nil))) {
		return errors.New(m.Host.Name + ": etcd's database changed while it was being read: stop etcd on that host first (systemctl stop etcd)")
	}
	_, err = w.Write(sum.Sum(nil))
	return err
}
