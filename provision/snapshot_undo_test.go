package provision

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/fleet"
	"github.com/kinstall/kinstall/provision/sshtest"
)

// etcdData writes a fake etcd data directory on a host. The database holds its revision and a name.
func etcdData(t *testing.T, directory string, cluster uint64, revision int, name string) {
	t.Helper()
	metadata, err := proto.Marshal(&pb.Metadata{NodeID: proto.Uint64(1), ClusterID: &cluster})
	if err != nil {
		t.Fatal(err)
	}
	record := protowire.AppendVarint(protowire.AppendTag(nil, 1, protowire.VarintType), 1)
	record = protowire.AppendBytes(protowire.AppendTag(record, 3, protowire.BytesType), metadata)
	log := append(binary.LittleEndian.AppendUint64(nil, uint64(len(record))), record...)
	for path, content := range map[string][]byte{"wal/0000000000000000-0000000000000000.wal": log, "snap/db": fmt.Appendf(nil, "%d %s", revision, name)} {
		path = filepath.Join(directory, path)
		err := os.MkdirAll(filepath.Dir(path), 0o700)
		if err == nil {
			err = os.WriteFile(path, content, 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

// To undo a restore, kinstall must find the etcd data from before that restore. A restore moves the
// old data to a directory that is named after the new cluster ID, so etcd's current cluster ID
// identifies the right directory.
func TestSnapshotBeforeARestore(t *testing.T) {
	t.Parallel()
	const older, first, second, third = 0xa, 0xb, 0xc, 0xd // cluster IDs, oldest first
	type data struct {
		cluster  uint64
		revision int
	}
	type host map[string]data // by directory
	aside := func(cluster uint64) string { return filepath.Base(resource.EtcdBefore("", cluster)) }
	for name, tt := range map[string]struct {
		hosts map[string]host
		want  string // host and directory
		fails string
	}{
		"restored": {hosts: map[string]host{
			"shaolin": {"member": {second, 2000}, aside(second): {first, 70}},
			"wudang":  {"member": {second, 2000}, aside(second): {first, 71}},
		}, want: "wudang/" + aside(second)},
		"restored twice": {hosts: map[string]host{
			"shaolin": {"member": {second, 2000}, aside(second): {first, 70}, aside(first): {older, 99}},
			"wudang":  {"member": {second, 2000}, aside(second): {first, 69}, aside(first): {older, 99}},
		}, want: "shaolin/" + aside(second)},
		"undone": {hosts: map[string]host{
			"shaolin": {"member": {third, 3000}, aside(third): {second, 2000}, aside(second): {first, 70}},
			"wudang":  {"member": {third, 3000}, aside(third): {second, 2001}, aside(second): {first, 71}},
		}, want: "wudang/" + aside(third)},
		"one member was killed between the renames": {hosts: map[string]host{
			"shaolin": {"restored/member": {second, 2000}, aside(second): {first, 71}, aside(first): {older, 99}},
			"wudang":  {"member": {second, 2000}, aside(second): {first, 70}},
		}, want: "shaolin/" + aside(second)},
		"one member was not restored and kept running": {hosts: map[string]host{
			"shaolin": {"member": {second, 2000}, aside(second): {first, 1071}, aside(first): {older, 99}},
			"wudang":  {"member": {first, 1080}, "restored/member": {second, 2000}, aside(first): {older, 99}},
		}, want: "wudang/member"},
		"one member came later": {hosts: map[string]host{
			"shaolin": {"member": {second, 2000}, aside(second): {first, 70}},
			"wudang":  {"member": {second, 2000}},
		}, want: "shaolin/" + aside(second)},
		"never restored": {hosts: map[string]host{
			"shaolin": {"member": {second, 2000}}, "wudang": {},
		}, fails: "no etcd member has data from before a restore"},
		"what was moved aside is deleted": {hosts: map[string]host{
			"shaolin": {"member": {second, 2000}, aside(first): {older, 99}}, "wudang": {"member": {second, 2000}},
		}, fails: "no etcd member has data from before a restore"},
	} {
		t.Run(name, func(t *testing.T) {
			f := newUnlockedFleet(t, fleet.Options{}, "shaolin", "wudang")
			f.inventory.Etcd.DataDir = "/etc/kubernetes/etcd" // each test host maps this path to its own directory; see testHost.serve
			for i := range f.inventory.Hosts {
				host := &f.inventory.Hosts[i]
				h := f.hosts[host.Name]
				h.Server = sshtest.New(t, sshtest.Options{Handler: h.serve, NoForwarding: true}) // etcd does not answer
				host.Roles = []string{inventory.RoleEtcd}
				host.SSH.Port, host.SSH.KeyFiles, host.SSH.KnownHosts = h.Port, []string{h.ClientKey}, h.KnownHosts
				h.program(t, "etcdutl", `if [ "$1" = version ]; then echo "etcdutl version: 3.6.16"; else echo "\"Revision\" : $(cut -d" " -f1 "$3")"; fi`+"\n")
				for directory, d := range tt.hosts[host.Name] {
					etcdData(t, h.path(f.inventory.Etcd.DataDir)+"/"+directory, d.cluster, d.revision, host.Name+"/"+directory)
				}
			}
			f.Fleet = fleet.New(f.inventory, f.authorities, fleet.Options{})
			if err := f.authorities.Create(resource.Authority{Name: plan.AuthorityEtcd, CommonName: "etcd", Validity: 24 * time.Hour}); err != nil {
				t.Fatal(err)
			}
			s, err := f.Before(t.Context())
			if tt.fails != "" {
				if err == nil || err.Error() != tt.fails {
					t.Errorf("%v, want %s", err, tt.fails)
				}
				return
			}
			if err != nil {
				t.Fatal(err)
			}
			content, err := io.ReadAll(s)
			if err != nil || !strings.Contains(string(content), " "+tt.want) || s.Seen <= s.Revision || s.Taken.IsZero() {
				t.Errorf("%q, %v, %+v; want %s", content, err, s, tt.want)
			}
		})
	}
}

// Undoing a restore fails if an etcd host is unreachable, because that host may have newer data
// than the other hosts.
func TestSnapshotBeforeARestoreWithoutAMember(t *testing.T) {
	t.Parallel()
	f := newUnlockedFleet(t, fleet.Options{}, "shaolin")
	f.inventory.Hosts[0].Roles = []string{inventory.RoleEtcd}
	f.hosts["shaolin"].Close()
	var undo *fleet.UndoError
	if _, err := f.Before(t.Context()); !errors.As(err, &undo) || !strings.Contains(err.Error(), "shaolin: ") {
		t.Errorf("%v", err)
	}
}
