package raftstore

import (
	"fmt"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/invariant"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/raftstore/internal/roster"
	"github.com/locuskv/locus/raftstore/internal/storefmt"
	"github.com/locuskv/locus/raftstore/raftlog"
)

// A checkpoint is the state of the engine that recovery goes back to (docs/internals/ARCHITECTURE.md, "What survives a crash"):
//
//  1. A step on the apply queue takes a cut: the engine's sequence S, and each range's applied index as of S.
//  2. The engine's files are synced.
//  3. The cut is written to the log, and synced.
//  4. Only then may the log be truncated up to the cut (Invariant: I10).
//
// Crash: until step 3 is durable, recovery goes back to the previous checkpoint.

// checkpoints is the state of a store's checkpoints.
type checkpoints struct {
	// requested counts the calls of checkpoint that are not durable yet.
	requested atomic.Int32
	// wanted makes the next periodic checkpoint due even if nothing is applied until then.
	wanted atomic.Bool
	// changed has the ranges whose records in the log may be out of date (rule E13).
	changed roster.Set

	// The fields from here on are accessed on the apply queue only.

	// running is set from the time that requests begin a checkpoint until that is durable. extra and waiting belong to the
	// requests that have no cut yet.
	running bool
	extra   raftlog.Batch
	waiting []func()
	// ended has the tombstones and the ends of the logs of absorbed ranges, for the next checkpoint (rule M9).
	ended raftlog.Batch
}

// checkpoint takes a checkpoint as soon as no snapshot is being ingested. extra is written to the log in the same frame
// as the checkpoint. durable, which may be nil, is called on the log writer's queue once that frame is durable.
//
// Rule M13: Merges and removals share checkpoints.
// All requests that arrive while a checkpoint is under way are served by the next one, whose cut follows them all. The
// end of an absorbed range's log requests no checkpoint.
//
// Without it: a thousand idle ranges merge, and every store flushes and syncs its engine two thousand times. Freezes
// that wait behind these syncs are canceled.
//
// Tests: TestM13MergesShareCheckpoints; the simulation.
func (s *Store) checkpoint(extra raftlog.Batch, durable func()) {
	c := &s.checkpoints
	c.requested.Add(1)
	s.applier.run(func() {
		c.extra, c.waiting = joinBatches(c.extra, extra), append(c.waiting, durable)
		s.beginCheckpoint()
	})
}

// beginCheckpoint serves the waiting requests, unless a checkpoint is under way. REQUIRES: the apply queue.
func (s *Store) beginCheckpoint() {
	c := &s.checkpoints
	if c.running || len(c.waiting) == 0 {
		return
	}
	c.running = true
	s.applier.whenNoIngest(func() {
		extra, waiting := c.extra, c.waiting
		c.extra, c.waiting = raftlog.Batch{}, nil
		s.checkpointNow(extra, func() {
			for _, durable := range waiting {
				c.requested.Add(-1)
				if durable != nil {
					durable()
				}
			}
			s.applier.run(func() {
				c.running = false
				s.beginCheckpoint()
			})
		})
	})
}

func joinBatches(a, b raftlog.Batch) raftlog.Batch {
	return raftlog.Batch{Groups: append(a.Groups, b.Groups...), Store: append(a.Store, b.Store...)}
}

// checkpointNow takes the cut and starts the steps that follow. REQUIRES: it runs on the apply queue, everything
// applied is published, and no ingest is under way.
//
// Rule I10: Log entries are kept until the engine has persisted them.
// The Raft log is truncated only up to the entries that the engine has durably applied.
//
// Without it: the log drops entries that the engine has applied only in memory. After a crash, the engine is back at
// the last checkpoint, and the entries that would bring it forward are gone.
//
// Tests: TestI10TruncationFollowsTheCheckpoint; the simulation.
func (s *Store) checkpointNow(extra raftlog.Batch, durable func()) {
	invariant.Check(s.applier.ingest == nil, "a checkpoint is taken during an ingest (E4)")
	cut := &locuspb.Checkpoint{Seq: uint64(s.applier.seq), Clock: uint64(s.clock.Last())}
	cut.RetentionMs = uint64(time.Duration(s.window.option.Load()).Milliseconds())
	now := s.clock.Wall()
	discard, kept := s.holds.WindowStart(now, s.collectedWindow(now), s.clock.MaxOffset())
	invariant.Check(discard <= s.applier.seq, "the checkpoint at sequence %d discards up to %d (C8)", cut.Seq, discard)
	cut.Discard, cut.KeptFrom = uint64(discard), uint64(kept)
	cut.Samples = s.holds.SavedSamples(s.opts.Retention)
	s.checkpoints.wanted.Store(false)
	records, applied := s.cutChangedRanges()
	records = append(records, s.opts.Eraser.records()...)
	extra = joinBatches(joinBatches(extra, s.checkpoints.ended), raftlog.Batch{Store: records})
	s.checkpoints.ended = raftlog.Batch{}
	for _, u := range s.holds.Undone() {
		cut.Undone = append(cut.Undone, &locuspb.SeqInterval{Lo: uint64(u.Lo), Hi: uint64(u.Hi)})
	}
	s.disk.Post(func() {
		if s.stopped() {
			return
		}
		if err := s.engine.Sync(); err != nil {
			s.fatal(err)
			return
		}
		extra.Store = append(extra.Store, raftlog.StoreRecord{Kind: storefmt.RecordCheckpoint, Value: storefmt.MustMarshal(cut)}, s.gapHints())
		extra.Store = append(extra.Store, s.reclaimRecords()...)
		s.logWriter.append(&appendTask{extra: extra, durable: func() {
			s.holds.Checkpointed(ids.Seq(cut.Seq), discard)
			s.metrics.checkpoints.Add(1)
			if durable != nil {
				durable()
			}
			s.truncate(applied)
		}})
	})
}

// cutChangedRanges returns the records that bring the ranges in the log up to date, and their applied indexes.
//
// Rule E13: A checkpoint records only the ranges that have changed.
// Each range has a record of its own, which is replaced in the checkpoint's frame. Another record names the sequence for
// which all of them hold. A release that lists the ranges in the checkpoint itself leaves these records as they are, so
// they count only if the checkpoint has that sequence and no list.
//
// Without it: each snapshot, merge or removal writes and syncs 600 kB on a store with 10,000 ranges. Or, without the
// sequence, a store that was rolled back and upgraded again finds old indexes, and refuses to start.
//
// Tests: TestE13…; the simulation.
func (s *Store) cutChangedRanges() (records []raftlog.StoreRecord, applied []coveredLog) {
	changed := s.checkpoints.changed.Take()
	s.visits.Add(uint64(len(changed)))
	for _, id := range changed {
		rec := raftlog.StoreRecord{Kind: storefmt.RecordApplied, Key: uint64(id)}
		if r := s.replica(id); r != nil && r.apply.desc != nil && !r.snapshot().gone {
			rec.Value = storefmt.MustMarshal(r.appliedIndex())
			applied = append(applied, coveredLog{r: r, durable: r.apply.state.Index})
		}
		records = append(records, rec)
	}
	stamp := storefmt.MustMarshal(&locuspb.AppliedIndex{Index: uint64(s.applier.seq)})
	return append(records, raftlog.StoreRecord{Kind: storefmt.RecordApplied, Value: stamp}), applied
}

// appliedIndex returns what a checkpoint records of the replica. REQUIRES: the apply queue.
func (r *Replica) appliedIndex() *locuspb.AppliedIndex {
	shared, st := r.snapshot(), &r.apply.state
	if !shared.ingesting && shared.applied.Index != st.Index {
		invariant.Fail("range %s: a checkpoint has entry %d, but %d is published (I10)", r.id, st.Index, shared.applied.Index)
	}
	return &locuspb.AppliedIndex{
		RangeId: uint64(r.id), Index: uint64(st.Index), Term: uint64(st.Term),
		Measured: shared.measuredToProto(), NoLocks: r.apply.locks == nil, LastWrite: uint64(r.apply.lastWrite),
	}
}

// readCheckpoint returns the last checkpoint, with the list of its ranges.
func readCheckpoint(l raftlog.Log) (*locuspb.Checkpoint, error) {
	checkpoint := &locuspb.Checkpoint{}
	for _, rec := range l.StoreRecords(storefmt.RecordCheckpoint) {
		if err := proto.Unmarshal(rec.Value, checkpoint); err != nil {
			return nil, fmt.Errorf("raftstore: checkpoint record: %w", err)
		}
	}
	var ranges []*locuspb.AppliedIndex
	for _, rec := range l.StoreRecords(storefmt.RecordApplied) {
		a := &locuspb.AppliedIndex{}
		if err := proto.Unmarshal(rec.Value, a); err != nil {
			return nil, fmt.Errorf("raftstore: checkpoint record of range %d: %w", rec.Key, err)
		}
		ranges = append(ranges, a)
	}
	if len(checkpoint.Applied) == 0 && len(ranges) > 0 && ranges[0].RangeId == 0 && ranges[0].Index == checkpoint.Seq {
		checkpoint.Applied = ranges[1:]
	}
	return checkpoint, nil
}

// checkpointDue takes a checkpoint if Options.CheckpointBytes were applied since the last one, or if anything was applied
// or measured and Options.CheckpointTicks have passed. It also takes one when the disk has become nearly full, because
// only a checkpoint lets the log be truncated, and a store that refuses puts may apply nothing any more.
func (s *Store) checkpointDue() {
	s.sinceCheckpoint += housekeepingTicks
	if s.checkpoints.requested.Load() > 0 {
		return // on a slow disk, checkpoints become less frequent instead of piling up
	}
	applied := s.metrics.bytes.Load()
	full := s.opts.DiskNearlyFull()
	filled := full && !s.wasNearlyFull
	s.wasNearlyFull = full
	if filled {
		s.checkpointedBytes, s.sinceCheckpoint = applied, 0
		s.checkpoint(raftlog.Batch{}, nil)
		return
	}
	if applied == s.checkpointedBytes && !s.checkpoints.wanted.Load() {
		return
	}
	if applied-s.checkpointedBytes < s.opts.CheckpointBytes && s.sinceCheckpoint < s.opts.CheckpointTicks {
		return
	}
	s.checkpointedBytes, s.sinceCheckpoint = applied, 0
	s.checkpoint(raftlog.Batch{}, nil)
}
