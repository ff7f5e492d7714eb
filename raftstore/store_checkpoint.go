package raftstore

import (
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/invariant"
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

// checkpoint takes a checkpoint as soon as no snapshot is being ingested. extra is written to the log in the same frame
// as the checkpoint. durable is called on the log writer's queue once that frame is durable.
func (s *Store) checkpoint(extra raftlog.Batch, durable func()) {
	s.checkpointing.Add(1)
	done := func() {
		s.checkpointing.Add(-1)
		if durable != nil {
			durable()
		}
	}
	s.applier.run(func() {
		s.applier.whenNoIngest(func() { s.checkpointNow(extra, done) })
	})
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
	discard, kept := s.holds.WindowStart(s.clock.Wall(), s.opts.Retention, s.clock.MaxOffset())
	invariant.Check(discard <= s.applier.seq, "the checkpoint at sequence %d discards up to %d (C8)", cut.Seq, discard)
	cut.Discard, cut.KeptFrom = uint64(discard), uint64(kept)
	cut.Samples = s.holds.SavedSamples(s.opts.Retention)
	s.remeasured.Store(false)
	extra.Store, s.applier.ended = append(extra.Store, s.applier.ended...), nil
	var applied []coveredLog
	for _, r := range s.allReplicas() {
		shared := r.snapshot()
		if r.apply.desc == nil || shared.gone {
			continue
		}
		st := r.apply.state
		if !shared.ingesting && shared.applied.Index != st.Index {
			invariant.Fail("range %s: a checkpoint has entry %d, but %d is published (I10)",
				r.id, st.Index, shared.applied.Index)
		}
		applied = append(applied, coveredLog{r, st.Index})
		cut.Applied = append(cut.Applied, &locuspb.AppliedIndex{
			RangeId: uint64(r.id), Index: uint64(st.Index), Term: uint64(st.Term),
			Measured: shared.measuredToProto(), NoLocks: r.apply.locks == nil, LastWrite: uint64(r.apply.lastWrite),
		})
	}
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

// checkpointDue takes a checkpoint if Options.CheckpointBytes were applied since the last one, or if anything was applied
// or measured and Options.CheckpointTicks have passed. It also takes one when the disk has become nearly full, because
// only a checkpoint lets the log be truncated, and a store that refuses puts may apply nothing any more.
func (s *Store) checkpointDue() {
	s.sinceCheckpoint += housekeepingTicks
	if s.checkpointing.Load() > 0 {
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
	if applied == s.checkpointedBytes && !s.remeasured.Load() {
		return
	}
	if applied-s.checkpointedBytes < s.opts.CheckpointBytes && s.sinceCheckpoint < s.opts.CheckpointTicks {
		return
	}
	s.checkpointedBytes, s.sinceCheckpoint = applied, 0
	s.checkpoint(raftlog.Batch{}, nil)
}
