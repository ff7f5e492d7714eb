package raftstore

import (
	"encoding/binary"
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/topology"
	"github.com/locuskv/locus/raftstore/internal/entry"
	"github.com/locuskv/locus/raftstore/internal/session"
)

// Prefixes of engine keys. User data has 'd' and the global key; records that belong to keys have 'k' and what package
// keyrecord encodes; a range's own records have 'r', the range id and a suffix.
const (
	prefixData   = 'd'
	prefixRecord = 'k'
	prefixLocal  = 'r'
)

// Suffixes of a range's own records.
const (
	suffixApplied    = 'a' // appliedState; written with every entry, so that its versions map timestamps to sequences
	suffixDescriptor = 'c' // locuspb.RangeDescriptor
	suffixCauses     = 'g' // locuspb.Causes of the entry with the same sequence (causes.go)
	suffixIngest     = 'i' // locuspb.IngestFlag: a snapshot is being ingested
	suffixLineage    = 'l' // locuspb.Lineage

	// suffixSession is 's'. The session's id and the base of an entry follow; the value is a session.Delta.
	suffixSession = session.Suffix
)

// Kinds of store records in the log.
const (
	recordIdent      = 1 // locuspb.StoreIdent
	recordCheckpoint = 2 // locuspb.Checkpoint
	recordTombstone  = 3 // locuspb.Tombstone, by range id
	// recordClusterVersion is the version at which the cluster runs, if that is not version.First.
	recordClusterVersion = 4
	// Keys with many deleted records behind them: gapHints. NB: 5 is reserved for lost stores.
	recordGaps = 6
	// recordGarbage counts the deleted bytes whose space is not freed yet: garbage.Ledger.
	recordGarbage = 9
)

// dataKey returns the engine key of a global key.
func dataKey(global []byte) []byte {
	out := make([]byte, 0, 1+len(global))
	out = append(out, prefixData)
	return append(out, global...)
}

// dataSpan returns the engine span of a span of global keys.
func dataSpan(s keys.Span) keys.Span {
	out := keys.Span{Start: dataKey(s.Start), End: []byte{prefixData + 1}}
	if s.End != nil {
		out.End = dataKey(s.End)
	}
	return out
}

// localKey returns the engine key of one of a range's own records.
func localKey(id ids.RangeID, suffix ...byte) []byte {
	out := make([]byte, 0, 9+len(suffix))
	out = append(out, prefixLocal)
	out = binary.BigEndian.AppendUint64(out, uint64(id))
	return append(out, suffix...)
}

// localSpan returns the engine span of all of a range's own records whose suffix begins with the given bytes.
func localSpan(id ids.RangeID, suffix ...byte) keys.Span {
	return keys.PrefixSpan(localKey(id, suffix...))
}

// appliedState is the state of a range after its last applied entry. It is replicated: at equal Index it is the same on
// every replica (Invariant: I2).
type appliedState struct {
	Index  ids.Index
	Term   ids.Term // of the entry at Index
	Count  uint64   // number of accepted entries, which is the base of the next one (rule A1)
	TS     hlc.Timestamp
	Closed hlc.Timestamp
	// Bytes and Records estimate the size of the user data. They include overwritten and expired records (see
	// measure.go).
	Bytes   uint64
	Records uint64
	// Expiries says when the stored records expire.
	Expiries entry.Expiries
	// Swept: the deletes of the entry at Index are those of expired records (rule C10).
	Swept bool
}

// Formats of the applied state. The second is written only if the first can't express the state.
const (
	appliedFormat   = 1
	appliedExpiries = 2
)

// needsExpiry reports whether only programs that support version.Expiry can read the state.
func (a *appliedState) needsExpiry() bool { return a.Swept || a.Expiries != entry.Expiries{} }

func (a *appliedState) encode() []byte {
	out := make([]byte, 0, 80)
	out = append(out, appliedFormat)
	out = binary.BigEndian.AppendUint64(out, uint64(a.TS))
	out = binary.BigEndian.AppendUint64(out, uint64(a.Closed))
	out = binary.AppendUvarint(out, uint64(a.Index))
	out = binary.AppendUvarint(out, uint64(a.Term))
	out = binary.AppendUvarint(out, a.Count)
	out = binary.AppendUvarint(out, a.Bytes)
	out = binary.AppendUvarint(out, a.Records)
	if !a.needsExpiry() {
		return out
	}
	out[0] = appliedExpiries
	if out = a.Expiries.Append(out); a.Swept {
		return append(out, 1)
	}
	return append(out, 0)
}

func decodeApplied(b []byte) (appliedState, error) {
	d := entry.NewDecoder(b)
	format := byte(appliedFormat)
	if len(b) > 0 && b[0] >= appliedExpiries {
		format = appliedExpiries
	}
	d.Format("applied state", format)
	var a appliedState
	a.TS = hlc.Timestamp(d.Uint64())
	a.Closed = hlc.Timestamp(d.Uint64())
	a.Index = ids.Index(d.Uvarint())
	a.Term = ids.Term(d.Uvarint())
	a.Count = d.Uvarint()
	a.Bytes = d.Uvarint()
	a.Records = d.Uvarint()
	if format == appliedExpiries {
		a.Expiries = d.Expiries()
		swept := d.Byte()
		if a.Swept = swept == 1; swept > 1 || !a.needsExpiry() {
			d.Fail()
		}
	}
	return a, d.End("applied state")
}

// appliedRecords tells retention.History how applied states are stored.
type appliedRecords struct{}

func (appliedRecords) Key(id ids.RangeID) []byte { return localKey(id, suffixApplied) }

func (appliedRecords) Timestamp(state []byte) (hlc.Timestamp, error) {
	st, err := decodeApplied(state)
	return st.TS, err
}

func encodeDescriptor(d *topology.Descriptor) []byte { return mustMarshal(api.DescriptorToProto(d)) }

func decodeDescriptor(b []byte) (*topology.Descriptor, error) {
	var p locuspb.RangeDescriptor
	if err := proto.Unmarshal(b, &p); err != nil {
		return nil, fmt.Errorf("raftstore: range descriptor: %w", err)
	}
	return api.DescriptorFromProto(&p)
}

// mustMarshal encodes a message that this package has built, which can't fail. The encoding is deterministic, because
// replicas compare what they have written.
func mustMarshal(m proto.Message) []byte {
	b, err := proto.MarshalOptions{Deterministic: true}.Marshal(m)
	if err != nil {
		panic(fmt.Sprintf("raftstore: marshal %T: %v", m, err))
	}
	return b
}

// groupMeta is the metadata of a Raft group in the log: the id of this store's replica, and the split that created the
// group, if any.
type groupMeta struct {
	Replica     ids.ReplicaID
	ParentRange ids.RangeID // 0: not created by a split
	ParentIndex ids.Index
}

const groupMetaFormat = 1

func (m groupMeta) encode() []byte {
	out := []byte{groupMetaFormat}
	out = binary.AppendUvarint(out, uint64(m.Replica))
	out = binary.AppendUvarint(out, uint64(m.ParentRange))
	return binary.AppendUvarint(out, uint64(m.ParentIndex))
}

func decodeGroupMeta(b []byte) (groupMeta, error) {
	d := entry.NewDecoder(b)
	d.Format("group record", groupMetaFormat)
	m := groupMeta{
		Replica:     ids.ReplicaID(d.Uvarint()),
		ParentRange: ids.RangeID(d.Uvarint()),
		ParentIndex: ids.Index(d.Uvarint()),
	}
	return m, d.End("group record")
}
