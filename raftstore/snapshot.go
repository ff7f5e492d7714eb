package raftstore

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/invariant"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/topology"
	"github.com/locuskv/locus/raftstore/engine"
	"github.com/locuskv/locus/raftstore/internal/entry"
	"github.com/locuskv/locus/raftstore/internal/storefmt"
)

// A snapshot is a stream of chunks (docs/internals/format.md, "Snapshots"): a head, the records in key order, and an end with
// their number. The first byte of a chunk is its kind.
const (
	chunkHead    = 1 // locuspb.SnapshotHead
	chunkRecords = 2 // sessions, data, key records
	chunkEnd     = 3 // number of records, 8 bytes
)

// Formats of a snapshot. Only one with key records has the second, so that older versions can read all others.
const (
	snapshotFormat  = 1
	snapshotRecords = 2
)

const (
	chunkBytes = 256 << 10
	// iteratorBytes is how much of a snapshot one iterator reads. An iterator keeps the engine's memtables in memory and
	// its replaced files on disk, and a large snapshot may be under way for minutes.
	iteratorBytes = 4 << 20
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// pinnedSnapshot is a range's applied state. The engine keeps its versions until the snapshot was sent.
type pinnedSnapshot struct {
	id        [16]byte
	desc      *topology.Descriptor
	applied   storefmt.AppliedState
	seq       ids.Seq
	lastWrite hlc.Timestamp
	// sent: a message with this snapshot was passed to the transport, which releases it. A snapshot that was not sent
	// is released after the step that requested it.
	sent bool
}

// pinSnapshot implements raft.Storage.Snapshot. It pins the newest applied state under a new id, which is the data of
// the snapshot that Raft sees.
func (r *Replica) pinSnapshot() (*raftpb.Snapshot, error) {
	r.mu.RLock()
	s := r.mu.state
	if s.desc == nil || s.frozen || s.ingesting || s.gone || s.damaged {
		r.mu.RUnlock()
		return nil, raft.ErrSnapshotTemporarilyUnavailable
	}
	seq := r.store.holds.Acquire(s.visible)
	r.mu.RUnlock()
	p := &pinnedSnapshot{id: r.store.newID(), desc: s.desc, applied: s.applied, seq: seq, lastWrite: s.lastWrite}
	r.raft.pinned[string(p.id[:])] = p
	return &raftpb.Snapshot{
		Data: p.id[:],
		Metadata: &raftpb.SnapshotMetadata{
			ConfState: confState(s.desc), Index: new(uint64(s.applied.Index)), Term: new(uint64(s.applied.Term)),
		},
	}, nil
}

// dropUnusedSnapshots releases the pinned snapshots that were not sent.
func (r *Replica) dropUnusedSnapshots() {
	for id, p := range r.raft.pinned {
		delete(r.raft.pinned, id)
		if !p.sent {
			r.store.holds.Release(p.seq)
		}
	}
}

// sendSnapshot streams a pinned snapshot to the replica that Raft addressed it to, and reports the outcome to Raft,
// which sends that replica no entries until then.
func (r *Replica) sendSnapshot(s *replicaState, to ids.StoreID, m *raftpb.Message) {
	target := m.GetTo()
	report := func(err error) {
		status := raft.SnapshotFinish
		if err != nil {
			status = raft.SnapshotFailure
			r.store.logger.Debug("snapshot not delivered", "range", r.id, "to", to, "error", err)
		}
		r.post(raftInput{run: func() {
			if !r.raft.stopped {
				r.raft.node.ReportSnapshot(target, status)
			}
		}})
	}
	p := r.raft.pinned[string(m.GetSnapshot().GetData())]
	if p == nil {
		report(errors.New("raftstore: the snapshot is not pinned"))
		return
	}
	invariant.Check(!p.sent, "range %s: the snapshot at sequence %d is sent, and released, twice (C8)", r.id, p.seq)
	p.sent = true
	r.store.metrics.sent.Add(1)
	header := &locuspb.SnapshotHeader{
		ClusterId: r.store.opts.ClusterID, Envelope: r.envelope(s, m, to), Id: p.id[:], Descriptor_: api.DescriptorToProto(p.desc),
	}
	r.store.opts.Transport.SendSnapshot(to, header, newSnapshotReader(r.store, p), report)
}

// snapshotReader returns the chunks of a pinned snapshot.
type snapshotReader struct {
	s     *Store
	p     *pinnedSnapshot
	spans []keys.Span // engine spans that are not read yet
	it    engine.Iterator
	read  int // bytes that it has returned
	count uint64
	stage int
}

func newSnapshotReader(s *Store, p *pinnedSnapshot) *snapshotReader {
	return &snapshotReader{s: s, p: p, spans: []keys.Span{storefmt.LocalSpan(p.desc.ID, storefmt.SuffixSession), storefmt.DataSpan(p.desc.Span)}}
}

// Next implements SnapshotReader.
func (sr *snapshotReader) Next() ([]byte, error) {
	switch sr.stage {
	case 0:
		sr.stage = 1
		format, err := sr.format()
		if err != nil {
			return nil, err
		}
		head := &locuspb.SnapshotHead{
			Format: format, Id: sr.p.id[:], Descriptor_: api.DescriptorToProto(sr.p.desc),
			Index: uint64(sr.p.applied.Index), Term: uint64(sr.p.applied.Term),
			AppliedState: sr.p.applied.Encode(), Oldest: uint64(sr.p.applied.TS), LastWrite: uint64(sr.p.lastWrite),
		}
		return append([]byte{chunkHead}, storefmt.MustMarshal(head)...), nil
	case 1:
		chunk, err := sr.records()
		if err != nil || len(chunk) > 1 {
			return chunk, err
		}
		sr.stage = 2
		return binary.BigEndian.AppendUint64([]byte{chunkEnd}, sr.count), nil
	}
	return nil, io.EOF
}

// format returns the format that the snapshot needs. If the range has key records, they become a part of it.
func (sr *snapshotReader) format() (uint32, error) {
	spans := storefmt.RecordSpans(sr.p.desc.Span)
	found, err := sr.s.anyIn(spans, sr.p.seq)
	if err != nil {
		sr.s.fatal(err)
		return 0, err
	}
	if !found {
		return snapshotFormat, nil
	}
	sr.spans = append(sr.spans, spans...)
	return snapshotRecords, nil
}

// records returns the next chunk of records. A chunk without records means that there are no more.
func (sr *snapshotReader) records() ([]byte, error) {
	chunk := []byte{chunkRecords}
	for len(chunk) < chunkBytes {
		if sr.it == nil {
			if len(sr.spans) == 0 {
				break
			}
			// Nothing has expired at time 0, so the snapshot includes expired records.
			sr.it = engine.NewLiveIterator(sr.s.engine, engine.IterOptions{Span: sr.spans[0], Seq: sr.p.seq}, 0, sr.s.gaps)
			sr.read = 0
		}
		if more := sr.it.Valid(); !more || sr.read >= iteratorBytes {
			if more {
				sr.spans[0].Start = bytes.Clone(sr.it.Key())
			} else {
				sr.spans = sr.spans[1:]
			}
			err := sr.it.Err()
			sr.it.Close()
			sr.it = nil
			if err != nil {
				sr.s.fatal(err)
				return nil, err
			}
			continue
		}
		chunk = entry.AppendBytes(chunk, sr.it.Key())
		chunk = entry.AppendBytes(chunk, sr.it.Value())
		sr.count++
		sr.read += len(sr.it.Key()) + len(sr.it.Value())
		sr.it.Next()
	}
	return chunk, nil
}

// Close implements SnapshotReader.
func (sr *snapshotReader) Close() error {
	if sr.it != nil {
		sr.it.Close()
		sr.it = nil
	}
	if sr.p != nil {
		sr.s.holds.Release(sr.p.seq)
		sr.p = nil
		sr.stage = 3
	}
	return nil
}

// eachRecord calls f with each record in the payload of a chunk.
func eachRecord(chunk []byte, f func(key, value []byte) error) error {
	d := entry.NewDecoder(chunk)
	for d.Len() > 0 {
		key, value := d.Bytes(), d.Bytes()
		if err := d.Err(); err != nil {
			return err
		}
		if err := f(key, value); err != nil {
			return err
		}
	}
	return nil
}

// decodeSnapshotHead parses the first chunk.
func decodeSnapshotHead(chunk []byte) (*locuspb.SnapshotHead, *topology.Descriptor, storefmt.AppliedState, error) {
	fail := func(err error) (*locuspb.SnapshotHead, *topology.Descriptor, storefmt.AppliedState, error) {
		return nil, nil, storefmt.AppliedState{}, fmt.Errorf("raftstore: snapshot head: %w", err)
	}
	if len(chunk) == 0 || chunk[0] != chunkHead {
		return fail(errors.New("not a head"))
	}
	var head locuspb.SnapshotHead
	if err := proto.Unmarshal(chunk[1:], &head); err != nil {
		return fail(err)
	}
	if head.Format != snapshotFormat && head.Format != snapshotRecords {
		return fail(fmt.Errorf("format %d, this version reads %d and %d", head.Format, snapshotFormat, snapshotRecords))
	}
	desc, err := api.DescriptorFromProto(head.Descriptor_)
	if err != nil {
		return fail(err)
	}
	st, err := storefmt.DecodeApplied(head.AppliedState)
	if err != nil {
		return fail(err)
	}
	if uint64(st.Index) != head.Index || uint64(st.Term) != head.Term {
		return fail(errors.New("position and applied state differ"))
	}
	return &head, desc, st, nil
}
