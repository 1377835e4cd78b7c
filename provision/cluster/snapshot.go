package cluster

import (
	"bytes"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"errors"
	"fmt"
	"hash"
	"io"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
)

// Snapshot streams one member's etcd database, followed by its SHA-256 checksum. The last read
// fails if the checksum does not match. The caller must call Close.
type Snapshot struct {
	Member   string
	Size     int64 // in bytes, checksum included
	Revision int64 // the member's revision at the start of the snapshot
	Version  string

	conn   *grpc.ClientConn
	stream pb.Maintenance_SnapshotClient
	sum    hash.Hash
	block  []byte // received but not read yet
	left   int64  // remaining bytes of the database
}

// TakeSnapshot starts a snapshot of the etcd leader. If no member is the leader, it uses the first
// member that answers, because a member can provide a snapshot even without quorum.
func TakeSnapshot(ctx context.Context, members []Member, tlsConfig *tls.Config) (*Snapshot, error) {
	var best *Snapshot
	var errs []error
	for _, m := range members {
		s, leads, err := newSnapshot(ctx, m, tlsConfig)
		switch {
		case err != nil:
			errs = append(errs, fmt.Errorf("%s: %s", m.Name, grpcMessage(err)))
			continue
		case best != nil && !leads:
			_ = s.Close()
			continue
		case best != nil:
			_ = best.Close()
		}
		best = s
		if leads {
			break
		}
	}
	if best == nil {
		return nil, fmt.Errorf("snapshot of etcd: %w", errors.Join(errs...))
	}
	if err := best.begin(ctx); err != nil {
		_ = best.Close()
		return nil, fmt.Errorf("snapshot of etcd: %s: %s", best.Member, grpcMessage(err))
	}
	return best, nil
}

func newSnapshot(ctx context.Context, m Member, tlsConfig *tls.Config) (s *Snapshot, leads bool, err error) {
	conn, err := connect(m, tlsConfig)
	if err != nil {
		return nil, false, err
	}
	ctx, cancel := context.WithTimeout(ctx, m.TimeoutFactor.Times(tryTimeout))
	defer cancel()
	status, err := pb.NewMaintenanceClient(conn).Status(ctx, &pb.StatusRequest{})
	if err != nil {
		return nil, false, errors.Join(err, conn.Close())
	}
	s = &Snapshot{Member: m.Name, Revision: status.Header.Revision, Version: status.Version, conn: conn, sum: sha256.New()}
	return s, status.Leader == status.Header.MemberId, nil
}

// begin receives the first block, which announces the remaining size.
func (s *Snapshot) begin(ctx context.Context) error {
	stream, err := pb.NewMaintenanceClient(s.conn).Snapshot(ctx, &pb.SnapshotRequest{})
	if err != nil {
		return err
	}
	first, err := stream.Recv()
	if err != nil {
		return err
	}
	s.stream, s.block = stream, first.Blob
	s.left = int64(len(first.Blob)) + int64(first.RemainingBytes)
	s.Size = s.left + sha256.Size
	return nil
}

// Read implements io.Reader.
func (s *Snapshot) Read(p []byte) (int, error) {
	for len(s.block) == 0 {
		next, err := s.stream.Recv()
		switch {
		case errors.Is(err, io.EOF) && s.left > -sha256.Size:
			return 0, io.ErrUnexpectedEOF
		case errors.Is(err, io.EOF):
			return 0, io.EOF
		case err != nil:
			return 0, fmt.Errorf("%s: %s", s.Member, grpcMessage(err))
		}
		s.block = next.Blob
		if s.left == 0 && !bytes.Equal(s.block, s.sum.Sum(nil)) {
			return 0, fmt.Errorf("%s: the snapshot does not match the checksum that etcd sent", s.Member)
		}
	}
	n := copy(p, s.block)
	if s.left > 0 {
		s.sum.Write(s.block[:n])
	}
	s.block, s.left = s.block[n:], s.left-int64(n)
	return n, nil
}

// Close implements io.Closer.
func (s *Snapshot) Close() error { return s.conn.Close() }
