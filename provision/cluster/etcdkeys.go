package cluster

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
)

// ErrNoEtcd means that no etcd member is listening, because etcd does not exist yet.
var ErrNoEtcd = errors.New("no etcd member answers")

const (
	// pageSize is the number of keys in one read, and writesAtOnce is the number of keys in one
	// transaction. Both stay well below etcd's limits of 1.5 MiB per message and 128 operations per
	// transaction.
	pageSize     = 1000
	writesAtOnce = 100
)

// EtcdKeys reads all keys with a prefix through the first member that answers. The error matches
// ErrNoEtcd if no member is listening.
func EtcdKeys(ctx context.Context, members []Member, tlsConfig *tls.Config, prefix string) (fact.Etcd, error) {
	found := fact.Etcd{Keys: map[string]string{}}
	err := onFirstMember(ctx, members, tlsConfig, func(ctx context.Context, conn *grpc.ClientConn) error {
		kv := pb.NewKVClient(conn)
		clear(found.Keys)
		from, revision := []byte(prefix), int64(0)
		for {
			page, err := kv.Range(ctx, &pb.RangeRequest{Key: from, RangeEnd: prefixRangeEnd(prefix), Limit: pageSize, Revision: revision})
			if err != nil {
				return err
			}
			for _, entry := range page.Kvs {
				found.Keys[string(entry.Key)] = string(entry.Value)
				from = append(bytes.Clone(entry.Key), 0)
			}
			if !page.More {
				return nil
			}
			revision = page.Header.Revision // read all pages at the same revision
		}
	})
	if err != nil {
		return fact.Etcd{}, fmt.Errorf("read etcd keys %s: %w", prefix, err)
	}
	return found, nil
}

// WriteEtcdKeys writes and deletes keys, in one or more transactions. Each write states the key's
// expected current value in its Before field. If a key has another value, its transaction fails.
func WriteEtcdKeys(ctx context.Context, members []Member, tlsConfig *tls.Config, writes []resource.EtcdWrite) error {
	for len(writes) > 0 {
		n := min(len(writes), writesAtOnce)
		if err := writeOnce(ctx, members, tlsConfig, writes[:n]); err != nil {
			return err
		}
		writes = writes[n:]
	}
	return nil
}

func writeOnce(ctx context.Context, members []Member, tlsConfig *tls.Config, writes []resource.EtcdWrite) error {
	txn := &pb.TxnRequest{}
	for _, w := range writes {
		key := []byte(w.Key)
		if w.Before == "" {
			txn.Compare = append(txn.Compare, &pb.Compare{Key: key, Target: pb.Compare_CREATE, Result: pb.Compare_EQUAL, TargetUnion: &pb.Compare_CreateRevision{}})
		} else {
			txn.Compare = append(txn.Compare, &pb.Compare{Key: key, Target: pb.Compare_VALUE, Result: pb.Compare_EQUAL, TargetUnion: &pb.Compare_Value{Value: []byte(w.Before)}})
		}
		op := &pb.RequestOp{}
		if w.After == "" {
			op.Request = &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{Key: key}}
		} else {
			op.Request = &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: key, Value: []byte(w.After)}}
		}
		txn.Success = append(txn.Success, op)
	}
	err := onFirstMember(ctx, members, tlsConfig, func(ctx context.Context, conn *grpc.ClientConn) error {
		response, err := pb.NewKVClient(conn).Txn(ctx, txn)
		if err == nil && !response.Succeeded {
			err = errors.New("a key was changed by somebody else in the meantime; plan again")
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("write etcd key %s and %d more: %w", writes[0].Key, len(writes)-1, err)
	}
	return nil
}

// DeleteEtcdKeys deletes all keys with a prefix.
func DeleteEtcdKeys(ctx context.Context, members []Member, tlsConfig *tls.Config, prefix string) error {
	err := onFirstMember(ctx, members, tlsConfig, func(ctx context.Context, conn *grpc.ClientConn) error {
		_, err := pb.NewKVClient(conn).DeleteRange(ctx, &pb.DeleteRangeRequest{Key: []byte(prefix), RangeEnd: prefixRangeEnd(prefix)})
		return err
	})
	if err != nil {
		return fmt.Errorf("delete etcd keys %s: %w", prefix, err)
	}
	return nil
}

// onFirstMember runs the callback against each etcd member in order, until one member responds. If
// that member responds with an error, no further members are tried, because they would return the
// same error.
func onFirstMember(ctx context.Context, members []Member, tlsConfig *tls.Config, do func(context.Context, *grpc.ClientConn) error) error {
	failure, absent := ErrNoEtcd, true
	for _, m := range members {
		err := onMember(ctx, m, tlsConfig, do)
		if code := status.Code(err); err == nil || ctx.Err() != nil || code != codes.Unavailable && code != codes.DeadlineExceeded {
			return err
		}
		if text := errors.New(grpcMessage(err)); !refused(text) {
			absent = false
			failure = fmt.Errorf("%s: %w", m.Name, text)
		} else if absent {
			failure = fmt.Errorf("%w (%s: %w)", ErrNoEtcd, m.Name, text)
		}
	}
	return failure
}

func onMember(ctx context.Context, m Member, tlsConfig *tls.Config, do func(context.Context, *grpc.ClientConn) error) (err error) {
	ctx, cancel := context.WithTimeout(ctx, m.TimeoutFactor.Times(tryTimeout))
	defer cancel()
	var conn *grpc.ClientConn
	if conn, err = connect(m, tlsConfig); err != nil {
		return err
	}
	defer conn.Close()
	return do(ctx, conn)
}

// prefixRangeEnd returns the range end for a key prefix.
func prefixRangeEnd(prefix string) []byte { return []byte(fact.EtcdPrefixEnd(prefix)) }
