// Package storefmt defines the layout of a store's engine keys and the encoding of its per-range metadata. These formats
// are persistent and are described in docs/internals/format.md. Encodings are deterministic, because replicas compare
// their stored bytes; decoders reject unknown formats and trailing data.
package storefmt

import (
	"encoding/binary"
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/record/keyrecord"
	"github.com/locuskv/locus/internal/topology"
	"github.com/locuskv/locus/raftstore/internal/entry"
	"github.com/locuskv/locus/raftstore/internal/merge"
	"github.com/locuskv/locus/raftstore/internal/session"
)

// Prefixes of engine keys. User data has 'd' and the global key; records that belong to keys have 'k' and what package
// keyrecord encodes; a range's own records have 'r', the range id and a suffix.
const (
	PrefixData   = 'd'
	PrefixRecord = 'k'
	PrefixLocal  = 'r'
)

// Suffixes of a range's own records.
const (
	SuffixApplied    = 'a' // AppliedState; written with every entry, so that its versions map timestamps to sequences
	SuffixDescriptor = 'c' // locuspb.RangeDescriptor
	SuffixCauses     = 'g' // locuspb.Causes of the entry with the same sequence
	SuffixIngest     = 'i' // locuspb.IngestFlag: a snapshot is being ingested
	SuffixLineage    = 'l' // locuspb.Lineage

	// SuffixSession is 's'. The session's id and the base of an entry follow; the value is a session.Delta.
	SuffixSession = session.Suffix
)

// Kinds of store records in the log.
const (
	RecordIdent      = 1 // locuspb.StoreIdent
	RecordCheckpoint = 2 // locuspb.Checkpoint
	RecordTombstone  = 3 // locuspb.Tombstone, by range id
	// RecordClusterVersion is the version at which the cluster runs, if that is not version.First.
	RecordClusterVersion = 4
	// RecordExcluded marks a store as lost, by store id. Its value is the byte 1.
	RecordExcluded = 5
	// RecordGaps lists keys that are followed by many deleted records.
	RecordGaps = 6
	// RecordGarbage counts the deleted bytes whose space is not freed yet: garbage.Ledger.
	RecordGarbage = 9
	// RecordApplied is a range's part of the latest checkpoint: locuspb.AppliedIndex, by range id. The record of range 0 has
	// the sequence of that checkpoint as its index.
	RecordApplied = 10
	// RecordErasure is the progress of the running erasure.
	RecordErasure = 11
)

// DataKey returns the engine key of a global key.
func DataKey(global []byte) []byte {
	out := make([]byte, 0, 1+len(global))
	out = append(out, PrefixData)
	return append(out, global...)
}

// DataSpan returns the engine span of a span of global keys.
func DataSpan(s keys.Span) keys.Span {
	out := keys.Span{Start: DataKey(s.Start), End: []byte{PrefixData + 1}}
	if s.End != nil {
		out.End = DataKey(s.End)
	}
	return out
}

// RecordKey returns the engine key of a key record.
func RecordKey(key []byte) []byte {
	return append(append(make([]byte, 0, 1+len(key)), PrefixRecord), key...)
}

// RecordSpan returns an engine span from one of package keyrecord.
func RecordSpan(s keys.Span) keys.Span {
	return keys.Span{Start: RecordKey(s.Start), End: RecordKey(s.End)}
}

// RecordSpans returns the engine spans of the key records that belong to a span of global keys.
func RecordSpans(span keys.Span) []keys.Span {
	out := keyrecord.Spans(span)
	for i := range out {
		out[i] = RecordSpan(out[i])
	}
	return out
}

// LocalKey returns the engine key of one of a range's own records.
func LocalKey(id ids.RangeID, suffix ...byte) []byte {
	out := make([]byte, 0, 9+len(suffix))
	out = append(out, PrefixLocal)
	out = binary.BigEndian.AppendUint64(out, uint64(id))
	return append(out, suffix...)
}

// LocalSpan returns the engine span of all of a range's own records whose suffix begins with the given bytes.
func LocalSpan(id ids.RangeID, suffix ...byte) keys.Span {
	return keys.PrefixSpan(LocalKey(id, suffix...))
}

// AppliedState is the state of a range after its last applied entry. It is replicated: at equal Index it is the same on
// every replica (Invariant: I2).
type AppliedState struct {
	Index  ids.Index
	Term   ids.Term // of the entry at Index
	Count  uint64   // number of accepted entries, which is the base of the next one (rule A1)
	TS     hlc.Timestamp
	Closed hlc.Timestamp
	// Bytes and Records estimate the size of the user data. They include overwritten and expired records.
	Bytes   uint64
	Records uint64
	// Expiries says when the stored records expire.
	Expiries entry.Expiries
	// Swept: the deletes of the entry at Index are those of expired records (rule C10).
	Swept bool
	// Merge is the merge attempt in which the range takes part.
	Merge merge.State
}

// Formats of the applied state. A state is written in the lowest format that can express it.
const (
	AppliedFormat   = 1
	AppliedExpiries = 2
	AppliedMerge    = 3
)

// NeedsExpiry reports whether only programs that support version.Expiry can read the state.
func (a *AppliedState) NeedsExpiry() bool { return a.Swept || a.Expiries != entry.Expiries{} }

// Encode returns the stored form of the state.
func (a *AppliedState) Encode() []byte {
	out := make([]byte, 0, 80)
	out = append(out, AppliedFormat)
	out = binary.BigEndian.AppendUint64(out, uint64(a.TS))
	out = binary.BigEndian.AppendUint64(out, uint64(a.Closed))
	out = binary.AppendUvarint(out, uint64(a.Index))
	out = binary.AppendUvarint(out, uint64(a.Term))
	out = binary.AppendUvarint(out, a.Count)
	out = binary.AppendUvarint(out, a.Bytes)
	out = binary.AppendUvarint(out, a.Records)
	if !a.NeedsExpiry() && !a.Merge.Active() {
		return out
	}
	out[0] = AppliedExpiries
	out = a.Expiries.Append(out)
	if a.Swept {
		out = append(out, 1)
	} else {
		out = append(out, 0)
	}
	if a.Merge.Active() {
		out[0] = AppliedMerge
		out = a.Merge.Append(out)
	}
	return out
}

// DecodeApplied is the inverse of AppliedState.Encode.
func DecodeApplied(b []byte) (AppliedState, error) {
	d := entry.NewDecoder(b)
	format := byte(AppliedFormat)
	if len(b) > 0 && b[0] >= AppliedExpiries {
		format = min(b[0], AppliedMerge)
	}
	d.Format("applied state", format)
	var a AppliedState
	a.TS = hlc.Timestamp(d.Uint64())
	a.Closed = hlc.Timestamp(d.Uint64())
	a.Index = ids.Index(d.Uvarint())
	a.Term = ids.Term(d.Uvarint())
	a.Count = d.Uvarint()
	a.Bytes = d.Uvarint()
	a.Records = d.Uvarint()
	if format >= AppliedExpiries {
		a.Expiries = d.Expiries()
		swept := d.Byte()
		a.Swept = swept == 1
		if swept > 1 || format == AppliedExpiries && !a.NeedsExpiry() {
			d.Fail()
		}
	}
	if format == AppliedMerge {
		if a.Merge = merge.DecodeState(&d); !a.Merge.Active() {
			d.Fail()
		}
	}
	return a, d.End("applied state")
}

// AppliedRecords tells retention.History how applied states are stored.
type AppliedRecords struct{}

// Key returns the engine key of a range's applied state.
func (AppliedRecords) Key(id ids.RangeID) []byte { return LocalKey(id, SuffixApplied) }

// Timestamp returns the timestamp of an encoded applied state.
func (AppliedRecords) Timestamp(state []byte) (hlc.Timestamp, error) {
	st, err := DecodeApplied(state)
	return st.TS, err
}

// EncodeDescriptor returns the stored form of a range descriptor.
func EncodeDescriptor(d *topology.Descriptor) []byte { return MustMarshal(api.DescriptorToProto(d)) }

// DecodeDescriptor is the inverse of EncodeDescriptor.
func DecodeDescriptor(b []byte) (*topology.Descriptor, error) {
	var p locuspb.RangeDescriptor
	if err := proto.Unmarshal(b, &p); err != nil {
		return nil, fmt.Errorf("raftstore: range descriptor: %w", err)
	}
	return api.DescriptorFromProto(&p)
}

// MustMarshal encodes a message that the store has built, which can't fail. The encoding is deterministic, because
// replicas compare what they have written.
func MustMarshal(m proto.Message) []byte {
	b, err := proto.MarshalOptions{Deterministic: true}.Marshal(m)
	if err != nil {
		panic(fmt.Sprintf("raftstore: marshal %T: %v", m, err))
	}
	return b
}

// GroupMeta is the metadata of a Raft group in the log: the id of this store's replica, and the split that created the
// group, if any.
type GroupMeta struct {
	Replica     ids.ReplicaID
	ParentRange ids.RangeID // 0: not created by a split
	ParentIndex ids.Index
}

const groupMetaFormat = 1

// Encode returns the stored form of the metadata.
func (m GroupMeta) Encode() []byte {
	out := []byte{groupMetaFormat}
	out = binary.AppendUvarint(out, uint64(m.Replica))
	out = binary.AppendUvarint(out, uint64(m.ParentRange))
	return binary.AppendUvarint(out, uint64(m.ParentIndex))
}

// DecodeGroupMeta is the inverse of GroupMeta.Encode.
func DecodeGroupMeta(b []byte) (GroupMeta, error) {
	d := entry.NewDecoder(b)
	d.Format("group record", groupMetaFormat)
	m := GroupMeta{
		Replica:     ids.ReplicaID(d.Uvarint()),
		ParentRange: ids.RangeID(d.Uvarint()),
		ParentIndex: ids.Index(d.Uvarint()),
	}
	return m, d.End("group record")
}

// EncodeChange encodes the descriptors of a change. right is a split's child; otherwise nil.
func EncodeChange(left, right *topology.Descriptor) []byte {
	out := entry.AppendBytes(nil, EncodeDescriptor(left))
	if right != nil {
		out = entry.AppendBytes(out, EncodeDescriptor(right))
	}
	return out
}

// DecodeChange is the inverse of EncodeChange.
func DecodeChange(payload []byte) (left, right *topology.Descriptor, err error) {
	d := entry.NewDecoder(payload)
	l := d.Bytes()
	var r []byte
	if d.Len() > 0 {
		r = d.Bytes()
	}
	if err := d.End("descriptor change"); err != nil {
		return nil, nil, err
	}
	if left, err = DecodeDescriptor(l); err != nil {
		return nil, nil, err
	}
	if r != nil {
		right, err = DecodeDescriptor(r)
	}
	return left, right, err
}
