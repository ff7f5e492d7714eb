package raftstore

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/record/keyrecord"
	"github.com/locuskv/locus/raftstore/engine"
	"github.com/locuskv/locus/raftstore/gapcache"
	"github.com/locuskv/locus/raftstore/internal/feed"
	"github.com/locuskv/locus/raftstore/internal/keybudget"
	"github.com/locuskv/locus/raftstore/internal/liveness"
	"github.com/locuskv/locus/raftstore/internal/locks"
	"github.com/locuskv/locus/raftstore/internal/retention"
	"github.com/locuskv/locus/raftstore/internal/storefmt"
	"github.com/locuskv/locus/raftstore/raftlog"
	"github.com/locuskv/locus/raftstore/rowcache"
	"github.com/locuskv/locus/raftstore/scancache"
)

// CorruptStoreError reports that a store's engine and log contradict each other.
type CorruptStoreError struct {
	Range  ids.RangeID
	Reason string
}

func (e *CorruptStoreError) Error() string {
	return fmt.Sprintf("raftstore: range %s: %s", e.Range, e.Reason)
}

// Open recovers a store, in the same way after a crash and after an orderly stop (docs/internals/ARCHITECTURE.md, "What survives
// a crash"). The engine goes back to the last checkpoint, and from there the groups replay their logs, as far as the
// entries are known to be committed. Terms, votes and entries never go back. Nothing runs before Tick is called or a
// message arrives.
func Open(o Options) (*Store, error) {
	o.setDefaults()
	if err := o.Validate(); err != nil {
		return nil, err
	}
	s := &Store{opts: o, engine: o.Engine, log: o.Log, clock: o.Clock, exec: o.Executor, logger: o.Logger, started: o.Monotonic(), incarnation: o.Rand.Uint64() | 1}
	s.liveness = liveness.New(liveness.Options{
		Interval: time.Duration(o.livenessTicks()) * o.TickInterval, Turn: time.Duration(o.turnTicks()) * o.TickInterval, Seed: s.incarnation,
	})
	s.handlers = map[keyrecord.Kind]dueHandler{
		keyrecord.Task: s.runTask, keyrecord.Outbox: s.deliver, keyrecord.Receipt: s.settle,
		keyrecord.Lock: s.settleLock, keyrecord.Exclusive: s.forgetWhenDue, keyrecord.Outcome: s.scanOutcomes,
	}
	s.reservations.MaxBytes = o.WaitingBytes / 8
	s.outcomeBudget.Limit = o.OutcomeIndexBytes
	s.versions = keybudget.New(o.KeyBytes, o.Retention)
	if o.RangeEnd == nil {
		s.opts.RangeEnd = s.rangeEnd
	}
	if o.Windows != nil {
		s.handlers[keyrecord.Window] = s.actOnWindow
	}
	s.mu.replicas = make(map[ids.RangeID]*Replica)
	s.mu.wiping = make(map[ids.RangeID]keys.Span)
	s.mu.tombstones = make(map[ids.RangeID]ids.ReplicaID)
	s.mu.dormant = make(map[ids.RangeID]storefmt.GroupMeta)
	at, err := readClusterVersion(o.Log)
	if err != nil {
		return nil, err
	}
	o.Gate.Raise(at)
	s.loadExclusions()
	checkpoint, err := readCheckpoint(o.Log)
	if err != nil {
		return nil, err
	}
	seq, undone, err := s.undo(checkpoint)
	if err != nil {
		return nil, err
	}
	s.holds = retention.NewHolds(checkpoint, undone)
	if s.opts.AwaitsHolds {
		s.holds.AwaitResume()
	}
	s.SetWindow(time.Duration(checkpoint.RetentionMs) * time.Millisecond)
	s.window.wanted, s.window.afforded = s.Window(), s.Window()
	s.engine.SetDiscard(ids.Seq(checkpoint.Discard))
	s.feeds = feed.New(feed.Options{
		Store: feedStore{s}, Engine: s.engine, Holds: s.holds, Clock: s.clock, Monotonic: o.Monotonic,
		TailBytes: o.TailBytes, WaitingBytes: o.WaitingBytes, Changes: &s.metrics.changesRead,
	})
	s.applier = newApplier(s, seq)
	s.rows = rowcache.NewSeeded(o.RowCacheBytes, seq, o.Rand.Uint64())
	s.scans = scancache.New(o.ScanCacheBytes, o.CellBytes, storefmt.PrefixData, o.Rand.Uint64())
	s.gaps = gapcache.New(gapcache.Options{
		Data: storefmt.PrefixData, Threshold: o.GapRecords, Seed: o.Rand.Uint64(), Search: func() { s.exec.Go(QueueRead, s.searchGaps) },
	})
	s.published.Store(uint64(seq))
	s.logWriter = newLogWriter(s)
	s.cohorts.After = s.after
	s.logs = newLogKeeper(s)
	s.disk = s.exec.NewQueue(QueueDisk)
	s.clock.Advance(hlc.Timestamp(checkpoint.Clock))
	if err := s.openFlow(); err != nil {
		return nil, err
	}
	if err := o.Eraser.open(s); err != nil {
		return nil, err
	}
	if err := s.removeLeftovers(); err != nil {
		return nil, err
	}
	wipes, err := s.readTombstones()
	if err != nil {
		return nil, err
	}
	if err := s.dropEndedLogs(); err != nil {
		return nil, err
	}
	if err := s.openReplicas(checkpoint, seq); err != nil {
		return nil, err
	}
	if err := s.findDormant(); err != nil {
		return nil, err
	}
	all := s.allReplicas()
	s.notePeers()
	s.clocks.mu.confirmed = !s.clock.Steady()
	s.judgeOwnClock()
	s.beginReplay(seq > ids.Seq(checkpoint.Seq))
	for _, rec := range s.log.StoreRecords(storefmt.RecordApplied) {
		s.checkpoints.changed.Put(ids.RangeID(rec.Key), true) // so that the record is removed if its range is gone
	}
	for _, r := range all {
		s.logs.covered[r.id] = coveredLog{r: r, durable: r.apply.state.Index}
	}
	for i, r := range all {
		s.startOpened(r, i < s.opts.PacedReplicas)
	}
	for _, w := range wipes {
		span := api.SpanFromProto(w.Span)
		s.markWiping(ids.RangeID(w.RangeId), span)
		s.wipe(ids.RangeID(w.RangeId), ids.ReplicaID(w.NextReplicaId), span, true)
	}
	s.readGapHints()
	return s, nil
}

// undo takes the engine back to the checkpoint. It returns the sequence at which the engine stands afterwards, and all
// intervals of sequences that were ever undone and still matter.
//
// Rule E1: Recovery rolls back only the engine.
// Terms, votes, log entries, commit indexes, replica tombstones and the bound on the clock are never rolled back.
//
// Without it: a replica returns to the log of its last checkpoint, and forgets a vote and an entry that it has
// confirmed. It votes twice in one term, or helps to elect a leader without an acknowledged write.
//
// Tests: TestE1OnlyTheEngineGoesBack; the simulation.
func (s *Store) undo(checkpoint *locuspb.Checkpoint) (ids.Seq, []retention.Interval, error) {
	var undone []retention.Interval
	for _, u := range checkpoint.Undone {
		undone = append(undone, retention.Interval{Lo: ids.Seq(u.Lo), Hi: ids.Seq(u.Hi)})
	}
	from, have := ids.Seq(checkpoint.Seq), s.engine.MaxSeq()
	// NB: the engine's highest sequence may be below the checkpoint's, if the newest version was a deletion that the
	// engine has dropped. If anything else is missing, openReplicas finds out by comparing the applied indices with
	// those of the checkpoint.
	if have <= from {
		return from, undone, nil
	}
	last, err := s.engine.Undo(from)
	if err != nil {
		return 0, nil, fmt.Errorf("raftstore: undo to sequence %d: %w", from, err)
	}
	s.metrics.undo.Add(uint64(have - from))
	last = max(last, s.engine.MaxSeq())
	return last, append(undone, retention.Interval{Lo: from, Hi: last}), nil
}

// readTombstones loads all tombstones, and returns those of replicas whose data is not completely wiped yet.
func (s *Store) readTombstones() ([]*locuspb.Tombstone, error) {
	var wipes []*locuspb.Tombstone
	for _, rec := range s.log.StoreRecords(storefmt.RecordTombstone) {
		t := &locuspb.Tombstone{}
		if err := proto.Unmarshal(rec.Value, t); err != nil {
			return nil, fmt.Errorf("raftstore: tombstone record: %w", err)
		}
		s.mu.tombstones[ids.RangeID(t.RangeId)] = ids.ReplicaID(t.NextReplicaId)
		if t.Span != nil {
			wipes = append(wipes, t)
		}
	}
	return wipes, nil
}

// openReplicas opens every range that the engine has. A group that exists only in the log is one of two things. The
// child of a split opens when its parent applies the split again. A replica that never received its first snapshot
// opens when its leader sends the next message.
func (s *Store) openReplicas(checkpoint *locuspb.Checkpoint, seq ids.Seq) error {
	saved := make(map[ids.RangeID]*locuspb.AppliedIndex, len(checkpoint.Applied))
	for _, a := range checkpoint.Applied {
		saved[ids.RangeID(a.RangeId)] = a
	}
	it := s.engine.NewIterator(engine.IterOptions{Span: keys.Span{Start: []byte{storefmt.PrefixLocal}, End: []byte{storefmt.PrefixLocal + 1}}, Seq: seq})
	defer it.Close()
	for it.Valid() {
		key := it.Key()
		if len(key) < 10 {
			return &CorruptStoreError{Reason: fmt.Sprintf("engine key %q is not a range record", key)}
		}
		id := ids.RangeID(binary.BigEndian.Uint64(key[1:9]))
		if err := s.openReplica(id, seq, saved[id]); err != nil {
			return err
		}
		it.Seek(storefmt.LocalSpan(id).End)
	}
	if err := it.Err(); err != nil {
		return err
	}
	for _, a := range checkpoint.Applied {
		id := ids.RangeID(a.RangeId)
		r := s.mu.replicas[id]
		if _, dead := s.mu.tombstones[id]; r == nil && !dead {
			return &CorruptStoreError{Range: id, Reason: "the checkpoint lists the range, but the engine does not have it"}
		}
		if r != nil && uint64(r.apply.state.Index) != a.Index {
			return &CorruptStoreError{Range: id, Reason: fmt.Sprintf("the applied index is %d in the checkpoint and %d in the engine", a.Index, r.apply.state.Index)}
		}
	}
	return nil
}

// openReplica opens one range from its records in the engine, and from its part of the checkpoint, which may be nil.
//
// Rule C3: The clock starts above the log.
// At startup, the hybrid logical clock is set above the clock in the last checkpoint and above every timestamp in the
// engine. Applying an entry advances it, so it is also above the rest of the log once that is replayed, which precedes
// any lease. The token in a response is at least the timestamp of the data that was read.
//
// Without it: a node restarts with a wall clock that was set back. It reports a fresh timestamp below a write that it
// acknowledged before the restart, and a read at that timestamp misses the write.
//
// Also enforced in apply.go (effects).
//
// Tests: TestC3TheClockBeginsAboveTheLog.
func (s *Store) openReplica(id ids.RangeID, seq ids.Seq, saved *locuspb.AppliedIndex) error {
	corrupt := func(reason string) error { return &CorruptStoreError{Range: id, Reason: reason} }
	rawDesc, _, found, err := s.engine.Get(storefmt.LocalKey(id, storefmt.SuffixDescriptor), seq)
	if err != nil {
		return err
	}
	next, dead := s.mu.tombstones[id]
	g, logged := s.log.Group(id)
	if !logged && dead {
		return nil // the data is being wiped
	}
	if !found || !logged {
		return corrupt("its records in the engine and in the log do not match")
	}
	meta, err := storefmt.DecodeGroupMeta(g.Meta)
	if err != nil {
		return err
	}
	if dead && meta.Replica < next {
		return nil
	}
	desc, err := storefmt.DecodeDescriptor(rawDesc)
	if err != nil {
		return err
	}
	rawApplied, version, _, err := s.engine.Get(storefmt.LocalKey(id, storefmt.SuffixApplied), seq)
	if err != nil {
		return err
	}
	st, err := storefmt.DecodeApplied(rawApplied)
	if err != nil {
		return err
	}
	rawLineage, _, _, err := s.engine.Get(storefmt.LocalKey(id, storefmt.SuffixLineage), seq)
	if err != nil {
		return err
	}
	h, err := retention.DecodeHistory(rawLineage)
	if err != nil {
		return err
	}
	var held *locks.Table
	if !saved.GetNoLocks() { // looking for locks walks over all released ones that the engine still has
		if held, err = s.loadLocks(desc.Span, seq); err != nil {
			return err
		}
	}
	r := newReplica(s, id, meta.Replica)
	r.apply.state = st
	r.apply.desc = desc
	r.apply.locks = held
	r.history = h
	r.mu.state.locks, r.mu.state.locksSince = held, max(version, seq)
	r.mu.state.desc = desc
	r.mu.state.applied = st
	r.mu.state.visible = max(version, seq)
	r.mu.state.change = lastChangeOf(st)
	r.mu.state.roughAt = st.Count // it is not recorded which entries were exact (rule A11)
	r.apply.lastWrite = cmp.Or(hlc.Timestamp(saved.GetLastWrite()), st.TS)
	r.mu.state.lastWrite = r.apply.lastWrite
	r.apply.lastRecord, r.mu.state.lastRecord = st.TS, st.TS
	s.holds.RaiseMergeFloor(h.MergeFloor())
	if m := saved.GetMeasured(); m != nil {
		r.mu.state.noteMeasured(m)
	}
	s.clock.Advance(st.TS)
	s.setReplicaLocked(id, r)
	return nil
}

// findDormant finds the children of splits that will be applied again.
func (s *Store) findDormant() error {
	for _, id := range s.log.Groups() {
		if s.mu.replicas[id] != nil {
			continue
		}
		g, _ := s.log.Group(id)
		m, err := storefmt.DecodeGroupMeta(g.Meta)
		if err != nil {
			return err
		}
		if next, dead := s.mu.tombstones[id]; m.ParentRange == 0 || (dead && m.Replica < next) {
			continue
		}
		s.mu.dormant[id] = m
	}
	return nil
}

// startOpened starts a recovered replica. If it is the range's only voter, it campaigns at once. Otherwise it waits
// for its turn to wake (rule D10), unless it is among the first or has unfinished work.
func (s *Store) startOpened(r *Replica, first bool) {
	st := r.snapshot()
	voters := st.desc.Voters()
	alone := len(voters) == 1 && voters[0].ID == r.self
	if !first && !alone && st.locks == nil && !st.applied.Merge.Active() && s.allApplied(&st, r.id) {
		r.raft.quiesced = true
		s.tickGroups.Put(r.id, tickGroup{kind: opened})
	}
	r.raft.brief = !first
	r.start(alone)
}

// ReadIdent returns a store's identity; false if the log is empty.
func ReadIdent(l raftlog.Log) (Ident, bool, error) {
	records := l.StoreRecords(storefmt.RecordIdent)
	if len(records) == 0 {
		return Ident{}, false, nil
	}
	var p locuspb.StoreIdent
	if err := proto.Unmarshal(records[0].Value, &p); err != nil {
		return Ident{}, false, fmt.Errorf("raftstore: store identity: %w", err)
	}
	if p.Format != StoreFormat {
		return Ident{}, false, &FormatError{Got: p.Format}
	}
	return Ident{ClusterID: p.ClusterId, NodeID: p.NodeId, StoreID: ids.StoreID(p.StoreId)}, true, nil
}

// StoreFormat is the version of a store's data format as a whole.
const StoreFormat = 1

// FormatError reports that a store's data has the format of another version.
type FormatError struct{ Got uint32 }

func (e *FormatError) Error() string {
	return fmt.Sprintf("raftstore: the store has data format %d, this version reads %d", e.Got, StoreFormat)
}

// WriteIdent durably records the identity of a new store.
func WriteIdent(l raftlog.Log, id Ident) error {
	p := &locuspb.StoreIdent{Format: StoreFormat, ClusterId: id.ClusterID, NodeId: id.NodeID, StoreId: uint64(id.StoreID)}
	return appendSync(l, raftlog.Batch{Store: []raftlog.StoreRecord{{Kind: storefmt.RecordIdent, Value: storefmt.MustMarshal(p)}}})
}

func appendSync(l raftlog.Log, b raftlog.Batch) error {
	if err := l.Append(&b); err != nil {
		return err
	}
	return l.Sync()
}
