package raftstore

import (
	"cmp"
	"errors"
	"slices"

	"go.etcd.io/raft/v3"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/raftstore/raftlog"
)

// A checkpoint is the state of the engine that recovery goes back to (docs/ARCHITECTURE.md, "What survives a crash"):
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
	s.applier.run(func() {
		s.applier.whenNoIngest(func() { s.checkpointNow(extra, durable) })
	})
}

// checkpointNow takes the cut and starts the steps that follow. REQUIRES: it runs on the apply queue, everything
// applied is published, and no ingest is under way.
func (s *Store) checkpointNow(extra raftlog.Batch, durable func()) {
	cut := &locuspb.Checkpoint{Seq: uint64(s.applier.seq), Clock: uint64(s.clock.Last())}
	discard, kept := s.holds.WindowStart(s.clock.Wall(), s.opts.Retention, s.clock.MaxOffset())
	cut.Discard, cut.KeptFrom = uint64(discard), uint64(kept)
	applied := make(map[ids.RangeID]appliedState)
	for _, r := range s.allReplicas() {
		if r.apply.desc == nil || r.snapshot().gone {
			continue
		}
		st := r.apply.state
		applied[r.id] = st
		cut.Applied = append(cut.Applied, &locuspb.AppliedIndex{RangeId: uint64(r.id), Index: uint64(st.Index), Term: uint64(st.Term)})
	}
	slices.SortFunc(cut.Applied, func(a, b *locuspb.AppliedIndex) int { return cmp.Compare(a.RangeId, b.RangeId) })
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
		extra.Store = append(extra.Store, raftlog.StoreRecord{Kind: recordCheckpoint, Value: mustMarshal(cut)}, s.gapHints())
		extra.Store = append(extra.Store, s.reclaimRecords()...)
		s.logWriter.append(&appendTask{extra: extra, durable: func() {
			s.holds.Checkpointed(ids.Seq(cut.Seq), discard)
			s.metrics.checkpoint()
			if durable != nil {
				durable()
			}
			s.truncate(applied)
		}})
	})
}

// truncate lets each group drop the log entries that a checkpoint covers. applied is the checkpoint's cut.
func (s *Store) truncate(applied map[ids.RangeID]appliedState) {
	for _, r := range s.allReplicas() {
		st, ok := applied[r.id]
		if !ok {
			continue
		}
		r.post(raftInput{run: func() { r.truncate(st.Index) }})
	}
}

// truncate drops log entries at or below durable, the applied index of the last checkpoint, except for the last
// Options.RetainedEntries of them, and of those only what fits into retainedLags times Options.MaxLagBytes. If the disk
// is nearly full, all are dropped but one. While the group's log is below Options.MaxLagBytes, a leader also keeps what
// its active followers have not acknowledged.
func (r *Replica) truncate(durable ids.Index) {
	if r.raft.stopped {
		return
	}
	keep := ids.Index(r.store.opts.RetainedEntries)
	if r.store.opts.DiskNearlyFull() {
		keep = min(keep, 1)
	}
	st := r.snapshot()
	to := max(durable, keep) - keep
	to = max(to, min(durable, r.store.log.Newest(r.id, retainedLags*r.store.opts.MaxLagBytes)))
	if st.isLeader && r.store.log.GroupSize(r.id) < r.store.opts.MaxLagBytes {
		for _, p := range st.progress {
			if p.Active {
				to = min(to, p.Match)
			}
		}
	}
	first, _ := r.store.log.Bounds(r.id)
	if to <= first {
		return
	}
	term, err := r.store.log.Term(r.id, to)
	if errors.Is(err, raftlog.ErrNoGroup) || errors.Is(err, raft.ErrCompacted) {
		return // meanwhile a snapshot has reset the group's log, or the replica was removed
	}
	if err != nil {
		r.store.fatal(err)
		return
	}
	r.store.logWriter.append(&appendTask{extra: raftlog.Batch{Groups: []raftlog.Write{
		{Group: r.id, Truncate: &raftlog.Position{Index: to, Term: term}},
	}}})
}

// retainedLags: entries can have a mebibyte each, so that a thousand of them would take ten times the space of their
// range. Twice MaxLagBytes lets a follower whose disk stalls for some seconds under load go on without a snapshot.
const retainedLags = 2

// checkpointDue takes a checkpoint if Options.CheckpointBytes were applied since the last one, or if anything was and
// Options.CheckpointTicks have passed. It also takes one when the disk has become nearly full, because only a checkpoint
// lets the log be truncated, and a store that refuses puts may apply nothing any more.
func (s *Store) checkpointDue() {
	s.sinceCheckpoint += housekeepingTicks
	applied := s.metrics.appliedBytes()
	full := s.opts.DiskNearlyFull()
	filled := full && !s.wasNearlyFull
	s.wasNearlyFull = full
	if filled {
		s.checkpointedBytes, s.sinceCheckpoint = applied, 0
		s.checkpoint(raftlog.Batch{}, nil)
		return
	}
	if applied == s.checkpointedBytes {
		return
	}
	if applied-s.checkpointedBytes < s.opts.CheckpointBytes && s.sinceCheckpoint < s.opts.CheckpointTicks {
		return
	}
	s.checkpointedBytes, s.sinceCheckpoint = applied, 0
	s.checkpoint(raftlog.Batch{}, nil)
}
