package raftstore

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/vfs"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/raftstore/internal/storefmt"
)

const snapshotSuffix = ".snap"

// syncBytes is the most that a snapshot's file has unsynced. A sync of the log may have to wait for those bytes.
const syncBytes = 8 << 20

// CorruptSnapshotError reports a damaged snapshot file.
type CorruptSnapshotError struct {
	File   string
	Offset int64
	Reason string
}

func (e *CorruptSnapshotError) Error() string {
	return fmt.Sprintf("raftstore: snapshot file %s is damaged at offset %d: %s", e.File, e.Offset, e.Reason)
}

// incomingSnapshot is a received snapshot whose file is durable.
type incomingSnapshot struct {
	path string
	head *locuspb.SnapshotHead
	// inPlace: the replica keeps its data (rule N4), except for the engine spans in deleted.
	inPlace bool
	deleted []keys.Span
}

// snapshotSink writes the chunks of an incoming snapshot to a file. Each chunk is preceded by its length and its
// CRC32C.
type snapshotSink struct {
	r       *Replica
	header  *locuspb.SnapshotHeader
	message *raftpb.Message // passed to Raft once the file is durable
	file    vfs.File
	path    string
	offset  int64
	synced  int64 // the offset at the last sync
	head    *locuspb.SnapshotHead
	count   uint64
	ended   bool
	inPlace bool
	deleted []keys.Span
	once    sync.Once
}

// BeginSnapshot accepts or refuses a snapshot. It refuses one whose span overlaps another range on this store; the
// sender tries again later.
func (s *Store) BeginSnapshot(h *locuspb.SnapshotHeader) (SnapshotSink, error) {
	if s.stopped() {
		return nil, errStopping
	}
	desc, err := api.DescriptorFromProto(h.Descriptor_)
	if err != nil {
		return nil, err
	}
	env := h.Envelope
	if env == nil || len(h.Id) != 16 || env.RangeId != uint64(desc.ID) {
		return nil, &api.InvalidArgumentError{Reason: "snapshot header is incomplete"}
	}
	m, err := decodeMessage(env.Message)
	if err != nil {
		return nil, err
	}
	meta := m.GetSnapshot().GetMetadata()
	if m.GetType() != raftpb.MsgSnap || m.GetFrom() == 0 || m.GetFrom() != env.FromReplica || m.GetTo() != env.ToReplica ||
		!bytes.Equal(m.GetSnapshot().GetData(), h.Id) || meta.GetIndex() == 0 || !proto.Equal(meta.GetConfState(), confState(desc)) {
		return nil, &api.InvalidArgumentError{Reason: "snapshot header has no matching Raft message"}
	}
	env.Span, env.BoundsEpoch = api.SpanToProto(desc.Span), desc.Epoch.Bounds
	r, err := s.receiver(env, true)
	if err != nil {
		return nil, err
	}
	if s.replaying(r.id) != 0 {
		return nil, &api.RetryError{Reason: "a split is being replayed"}
	}
	if err := s.reserveSpan(r, desc.Span); err != nil {
		return nil, err
	}
	name := fmt.Sprintf("%s-%s%s", desc.ID, hex.EncodeToString(h.Id), snapshotSuffix)
	path := filepath.Join(s.opts.SnapshotDir, name)
	f, err := s.opts.Files.Create(path)
	if err != nil {
		return nil, fmt.Errorf("raftstore: snapshot file: %w", err)
	}
	return &snapshotSink{r: r, header: h, message: m, file: f, path: path}, nil
}

// Write implements SnapshotSink.
func (k *snapshotSink) Write(chunk []byte) error {
	if len(chunk) == 0 || k.ended {
		return &api.InvalidArgumentError{Reason: "snapshot chunk out of order"}
	}
	switch {
	case k.head == nil:
		head, desc, _, err := decodeSnapshotHead(chunk)
		if err != nil {
			return err
		}
		meta := k.message.GetSnapshot().GetMetadata()
		if desc.ID != k.r.id || string(head.Id) != string(k.header.Id) || head.Index != meta.GetIndex() || head.Term != meta.GetTerm() {
			return &api.InvalidArgumentError{Reason: "snapshot head does not belong to its header"}
		}
		k.head = head
	case chunk[0] == chunkRecords:
		span := api.SpanFromProto(k.head.Descriptor_.GetSpan())
		allowed := []keys.Span{storefmt.DataSpan(span), storefmt.LocalSpan(k.r.id, storefmt.SuffixSession)}
		if k.head.Format == snapshotRecords {
			allowed = append(allowed, storefmt.RecordSpans(span)...)
		}
		err := eachRecord(chunk[1:], func(key, _ []byte) error {
			if !slices.ContainsFunc(allowed, func(s keys.Span) bool { return s.Contains(key) }) {
				return &api.InvalidArgumentError{Reason: fmt.Sprintf("snapshot of range %s has a record of another range: %q", k.r.id, key)}
			}
			k.count++
			return nil
		})
		if err != nil {
			return err
		}
	case chunk[0] == chunkEnd && len(chunk) == 9:
		if n := binary.BigEndian.Uint64(chunk[1:]); n != k.count {
			return &api.InvalidArgumentError{Reason: fmt.Sprintf("snapshot has %d records, its end counts %d", k.count, n)}
		}
		k.ended = true
	default:
		return &api.InvalidArgumentError{Reason: "unknown snapshot chunk"}
	}
	frame := make([]byte, 8, 8+len(chunk))
	binary.BigEndian.PutUint32(frame, uint32(len(chunk)))
	binary.BigEndian.PutUint32(frame[4:], crc32.Checksum(chunk, castagnoli))
	frame = append(frame, chunk...)
	if _, err := k.file.WriteAt(frame, k.offset); err != nil {
		return fmt.Errorf("raftstore: snapshot file: %w", err)
	}
	if k.offset += int64(len(frame)); k.offset-k.synced < syncBytes {
		return nil
	}
	k.synced = k.offset
	return k.sync()
}

func (k *snapshotSink) sync() error {
	err := k.file.Sync()
	if err != nil {
		k.r.store.fatal(err)
	}
	return err
}

// Finish implements SnapshotSink. The file is durable before the snapshot is passed to Raft (rule E4).
func (k *snapshotSink) Finish() error {
	if !k.ended {
		k.Abort() // otherwise the file would remain, and remain open
		return &api.InvalidArgumentError{Reason: "snapshot stream ended early"}
	}
	if err := k.sync(); err != nil {
		return err
	}
	if err := k.file.Close(); err != nil {
		k.r.store.removeFile(k.path)
		return err
	}
	if err := k.r.store.opts.Files.SyncDir(k.r.store.opts.SnapshotDir); err != nil {
		k.r.store.fatal(err)
		return err
	}
	m := k.message
	in := &incomingSnapshot{path: k.path, head: k.head, inPlace: k.inPlace, deleted: k.deleted}
	r := k.r
	r.post(raftInput{run: func() {
		// While this snapshot was being received, another one may have been accepted, or the span may have been given
		// to another range.
		span := api.SpanFromProto(in.head.Descriptor_.GetSpan())
		if r.raft.stopped || r.store.Excluded(ids.StoreID(k.header.Envelope.GetFromStore())) || r.store.reserveSpan(r, span) != nil {
			r.store.discardFile(in.path)
			return
		}
		id := string(in.head.Id)
		r.raft.incoming[id] = in
		r.step(m)
		for r.raft.node.HasReady() {
			r.ready()
		}
		// Raft ignores a snapshot that it does not need. Then no ingest has taken the file.
		if r.raft.incoming[id] != nil {
			delete(r.raft.incoming, id)
			r.store.discardFile(in.path)
		}
	}})
	return nil
}

// Abort implements SnapshotSink.
func (k *snapshotSink) Abort() {
	k.once.Do(func() {
		if err := k.file.Close(); err != nil {
			k.r.store.logger.Debug("a snapshot file could not be closed", "error", err)
		}
		k.r.store.removeFile(k.path)
	})
}

// removeFile deletes a snapshot file. An error is only logged, because nothing depends on the file.
func (s *Store) removeFile(path string) {
	if err := s.opts.Files.Remove(path); err != nil {
		s.logger.Warn("remove snapshot file", "file", path, "error", err)
	}
}

// discardFile is removeFile for queues on which requests wait. Deleting a large file takes long.
func (s *Store) discardFile(path string) { s.exec.Go(QueueDisk, func() { s.removeFile(path) }) }

// removeLeftovers deletes the snapshot files of earlier processes: recovery has taken the engine back to before their
// ingest.
func (s *Store) removeLeftovers() error {
	if err := s.opts.Files.MkdirAll(s.opts.SnapshotDir); err != nil {
		return fmt.Errorf("raftstore: snapshot directory: %w", err)
	}
	names, err := s.opts.Files.List(s.opts.SnapshotDir)
	if err != nil {
		return fmt.Errorf("raftstore: snapshot directory: %w", err)
	}
	for _, n := range names {
		if strings.HasSuffix(n, snapshotSuffix) {
			s.removeFile(filepath.Join(s.opts.SnapshotDir, n))
		}
	}
	return nil
}

// snapshotFile reads the chunks of a received snapshot.
type snapshotFile struct {
	file   vfs.File
	path   string
	offset int64
}

func (s *Store) openSnapshotFile(path string) (*snapshotFile, error) {
	f, err := s.opts.Files.Open(path)
	if err != nil {
		return nil, fmt.Errorf("raftstore: snapshot file: %w", err)
	}
	return &snapshotFile{file: f, path: path}, nil
}

func (f *snapshotFile) next() ([]byte, error) {
	corrupt := func(reason string) error {
		return &CorruptSnapshotError{File: f.path, Offset: f.offset, Reason: reason}
	}
	var head [8]byte
	if _, err := f.file.ReadAt(head[:], f.offset); err != nil {
		if errors.Is(err, io.EOF) {
			return nil, corrupt("it ends early")
		}
		return nil, err
	}
	n := binary.BigEndian.Uint32(head[:])
	if n == 0 || n > 64<<20 {
		return nil, corrupt(fmt.Sprintf("chunk of %d bytes", n))
	}
	chunk := make([]byte, n)
	if _, err := f.file.ReadAt(chunk, f.offset+8); err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	if crc32.Checksum(chunk, castagnoli) != binary.BigEndian.Uint32(head[4:]) {
		return nil, corrupt("checksum mismatch")
	}
	f.offset += 8 + int64(n)
	return chunk, nil
}
