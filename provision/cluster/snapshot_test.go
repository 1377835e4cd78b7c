package cluster

import (
	"bytes"
	"crypto/sha256"
	"io"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// Snapshot streams the database in blocks, followed by the checksum that the test has set, if any.
func (m *fakeMember) Snapshot(_ *pb.SnapshotRequest, stream pb.Maintenance_SnapshotServer) error {
	m.f.mu.Lock()
	content, sum := m.f.database, m.f.sum
	m.f.calls = append(m.f.calls, "snapshot")
	m.f.mu.Unlock()
	const block = 1000
	for at := 0; at < len(content); at += block {
		end := min(at+block, len(content))
		if err := stream.Send(&pb.SnapshotResponse{RemainingBytes: uint64(len(content) - end), Blob: content[at:end]}); err != nil {
			return err
		}
	}
	if sum == nil {
		return nil
	}
	return stream.Send(&pb.SnapshotResponse{Blob: sum})
}

func TestSnapshot(t *testing.T) {
	content := bytes.Repeat([]byte("etcd"), 1234)
	right := sha256.Sum256(content)
	for name, test := range map[string]struct {
		sum  []byte
		says string
	}{
		"whole":                  {right[:], ""},
		"altered on its way":     {bytes.Repeat([]byte{1}, sha256.Size), "does not match the checksum"},
		"cut off before its end": {nil, "unexpected EOF"},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFakeEtcd("shaolin", "wudang")
			f.leader, f.database, f.sum = 2, content, test.sum
			s, err := TakeSnapshot(t.Context(), f.serve(t, "shaolin", "wudang"), nil)
			if err != nil {
				t.Fatal(err)
			}
			defer s.Close()
			if s.Member != "wudang" || s.Size != int64(len(content)+sha256.Size) {
				t.Errorf("%d bytes of %s", s.Size, s.Member)
			}
			got, err := io.ReadAll(s)
			if test.says != "" {
				if err == nil || !strings.Contains(err.Error(), test.says) {
					t.Errorf("%v, want %s", err, test.says)
				}
				return
			}
			if err != nil || !bytes.Equal(got, append(bytes.Clone(content), right[:]...)) {
				t.Errorf("%d bytes, %v", len(got), err)
			}
		})
	}
}

func TestSnapshotWithoutAReachableMember(t *testing.T) {
	f := newFakeEtcd("shaolin")
	delete(f.index, 1)
	if s, err := TakeSnapshot(t.Context(), f.serve(t, "shaolin"), nil); err == nil || !strings.Contains(err.Error(), "shaolin: ") {
		t.Errorf("%v, %v", s, err)
	}
}
