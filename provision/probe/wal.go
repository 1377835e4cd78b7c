package probe

import (
	"encoding/binary"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/kinstall/kinstall/plan/fact"
)

// The record format of etcd's write-ahead log, as in its package wal. A record is an 8-byte length
// and a message with the fields type and data, padded to a multiple of 8 bytes. A file starts with
// a checksum record and a Metadata record, which identifies the member
// (https://pkg.go.dev/go.etcd.io/etcd/server/v3/storage/wal/walpb).
const (
	walFieldType    = 1
	walFieldData    = 3
	walTypeMetadata = 1
	// walLengthMask selects the length from a record's 8-byte header. If the header's top bit is
	// set, its top byte holds the number of padding bytes.
	walLengthMask = 1<<56 - 1
)

// parseEtcdData reads the etcd member ID and cluster ID from the beginning of a write-ahead log
// segment. The text is empty if the member has no log. A damaged log sets Damaged in the result. It
// is not an error, because kinstall must still be able to restore a backup on the host or replace
// the member.
func parseEtcdData(text []byte) (any, error) {
	content, err := decode(text)
	if err != nil {
		return nil, err
	}
	if len(content) == 0 {
		return fact.EtcdData{}, nil
	}
	for len(content) >= 8 {
		frame := binary.LittleEndian.Uint64(content)
		content = content[8:]
		length, padding := frame&walLengthMask, uint64(0)
		if frame>>63 == 1 {
			padding = frame >> 56 & 0x7
		}
		if length == 0 || length+padding > uint64(len(content)) {
			break
		}
		var metadata pb.Metadata
		if record := walRecord(content[:length]); record != nil && proto.Unmarshal(record, &metadata) == nil && metadata.GetNodeID() != 0 {
			return fact.EtcdData{MemberID: metadata.GetNodeID(), ClusterID: metadata.GetClusterID()}, nil
		}
		content = content[length+padding:]
	}
	return fact.EtcdData{Damaged: true}, nil
}

// walRecord returns the data of a metadata record, and nil for any other or damaged record.
func walRecord(record []byte) []byte {
	kind, data := uint64(0), []byte(nil)
	for len(record) > 0 {
		number, wire, n := protowire.ConsumeTag(record)
		if n < 0 {
			return nil
		}
		record = record[n:]
		switch {
		case number == walFieldType && wire == protowire.VarintType:
			kind, n = protowire.ConsumeVarint(record)
		case number == walFieldData && wire == protowire.BytesType:
			data, n = protowire.ConsumeBytes(record)
		default:
			n = protowire.ConsumeFieldValue(number, wire, record)
		}
		if n < 0 {
			return nil
		}
		record = record[n:]
	}
	if kind != walTypeMetadata {
		return nil
	}
	return data
}
