package raftstore

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"math"
	"path/filepath"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/recovery"
	"github.com/locuskv/locus/internal/record/keyrecord"
	"github.com/locuskv/locus/internal/topology"
	"github.com/locuskv/locus/raftstore/engine"
	"github.com/locuskv/locus/raftstore/internal/entry"
	"github.com/locuskv/locus/raftstore/internal/locks"
	"github.com/locuskv/locus/raftstore/internal/storefmt"
)

// absentLeader is the sender of the messages by which a store plays the next leader of a lost range. No replica has
// this id, so the responses are dropped.
const absentLeader uint64 = math.MaxInt64

func errChanged(id ids.RangeID) error {
	return &api.RetryError{Reason: fmt.Sprintf("range %d has changed since the survey", id)}
}

// Recover begins a step of package recovery. A step that revives or creates a range makes the writes together with that.
// When done is called, a survey shows the effect or that the store is busy. Recover writes a small file before it returns.
func (s *Store) Recover(step *recovery.Step, writes []*locuspb.Mutation, done func(error)) {
	r, err := s.recovering(step)
	if err == nil {
		switch step.Kind {
		case locuspb.RecoveryStep_COMMIT:
			r.commitLog(step.Replica)
		case locuspb.RecoveryStep_REVIVE, locuspb.RecoveryStep_CREATE:
			err = r.revive(step, writes)
		case locuspb.RecoveryStep_REMOVE:
			s.RemoveReplica(r.id, r.self+1)
		default:
			err = &api.InvalidArgumentError{Reason: "unknown step of a recovery"}
		}
	}
	if err != nil {
		done(err)
		return
	}
	r.post(raftInput{run: func() { done(nil) }})
}

// recovering returns the replica that a step is about, if the step may be taken.
func (s *Store) recovering(step *recovery.Step) (*Replica, error) {
	switch e := s.excluded.Load(); {
	case s.stopped():
		return nil, errStopping
	case len(e.stores) == 0:
		return nil, &api.InvalidArgumentError{Reason: "no store has been declared lost"}
	case s.opts.Monotonic()-e.since < 2*s.clock.MaxOffset()+locks.CommitWithin: // rule N7
		return nil, &api.RetryError{Reason: "the clocks have yet to pass the timestamps of the lost stores"}
	}
	d := step.Descriptor_
	if step.Kind == locuspb.RecoveryStep_CREATE {
		return s.receiver(&locuspb.RaftEnvelope{
			RangeId: d.GetRangeId(), ToReplica: d.GetNextReplicaId() - 1, ToStore: step.StoreId, Span: d.GetSpan(),
		}, true)
	}
	was := step.Replica
	if r := s.replica(ids.RangeID(was.GetRangeId())); r != nil {
		st := r.snapshot()
		if is, _ := r.survey(&st); is.ReplicaId == was.ReplicaId && is.LastTerm == was.LastTerm && is.LastIndex == was.LastIndex {
			return r, nil
		}
	}
	return nil, errChanged(ids.RangeID(was.GetRangeId()))
}

// commitLog commits the replica's log up to the last entry that the survey has seen.
//
// Rule N3: The survivor commits its whole log.
// The store gives its replica an empty append of the next term, as a new leader would. This also commits writes that
// were never acknowledged, even if a later leader on the lost stores had replaced them.
//
// Without it: the survivor has an acknowledged write, but has not heard that it was committed.
//
// Tests: TestN3TheWholeLogIsCommitted, TestN3TheLogRemovesTheSurvivor.
func (r *Replica) commitLog(at *locuspb.SurveyedReplica) {
	r.post(raftInput{run: func() {
		if r.raft.stopped {
			return
		}
		r.wake()
		r.step(&raftpb.Message{
			Type: raftpb.MsgApp.Enum(), From: new(absentLeader), To: new(uint64(r.self)), Term: new(r.raft.node.BasicStatus().GetTerm() + 1),
			LogTerm: new(at.LastTerm), Index: new(at.LastIndex), Commit: new(at.LastIndex),
		})
		for r.raft.node.HasReady() {
			r.ready()
		}
	}})
}

// revive gives the replica a new descriptor, by a snapshot that leaves its data in place (rule N4).
//
// Rule N7: History begins anew.
// The snapshot has a new timestamp, and nothing below it can be read, whatever holds exist. Before that, the store
// waits for twice the maximum clock offset plus the deadline of a commit (rule T1), counted from the exclusion. The
// timestamp is therefore above all that the lost stores had written, closed or served.
//
// Without it: a snapshot gives two answers for one timestamp, or a watcher that has seen a lost write continues as if
// its copy were right.
//
// Tests: TestN7HistoryBeginsAnew; in cmd/locus/internal/e2e, TestRecoverTwoOfThree.
func (r *Replica) revive(step *recovery.Step, writes []*locuspb.Mutation) error {
	desc, err := api.DescriptorFromProto(step.Descriptor_)
	if err != nil {
		return err
	}
	st := r.snapshot()
	if uint64(st.applied.Index) != step.Replica.GetLastIndex() || st.ingesting || st.desc != nil && !st.desc.Span.ContainsSpan(desc.Span) {
		return errChanged(r.id)
	}
	ts := max(r.store.clock.Now(), st.applied.TS.Next())
	applied := storefmt.AppliedState{
		Index: max(st.applied.Index, initialIndex) + 1, Term: st.term + recovery.Jump, Count: st.applied.Count, TS: ts, Closed: ts,
		Bytes: st.applied.Bytes, Records: st.applied.Records, Expiries: st.applied.Expiries,
	}
	var ops []engine.Op
	if st.desc != nil && !st.desc.Span.Equal(desc.Span) {
		if ops, err = r.cutRecordsTo(desc.Span); err != nil {
			return err
		}
	}
	head := &locuspb.SnapshotHead{
		Format: snapshotFormat, Descriptor_: step.Descriptor_, Index: uint64(applied.Index), Term: uint64(applied.Term),
		AppliedState: applied.Encode(), Oldest: uint64(ts),
	}
	if len(ops) > 0 {
		head.Format = snapshotRecords
	}
	var deleted []keys.Span
	for _, m := range writes {
		if m.Delete {
			deleted = append(deleted, storefmt.DataSpan(keys.KeySpan(m.Key)))
			continue
		}
		ops = append(ops, engine.Op{Key: storefmt.DataKey(m.Key), Value: engine.AppendValue(nil, m.Value, ts, 0)})
	}
	r.post(raftInput{run: func() {
		if !r.raft.stopped {
			r.wake()
		}
	}})
	return r.restoreInPlace(head, desc, deleted, ops)
}

// cutRecordsTo returns the writes that end locks and the progress of jobs at the end of a shortened span, as the lost split
// did (rule R7).
func (r *Replica) cutRecordsTo(span keys.Span) (ops []engine.Op, err error) {
	err = r.withApplied(func(seq ids.Seq) (failed error) {
		for _, kind := range []keyrecord.Kind{keyrecord.Lock, keyrecord.Progress} {
			err := r.store.storedReader(seq).records(kind, span, func(rec *keyrecord.Record) bool {
				if !rec.Crosses(span.End) {
					return true
				}
				if rec, _, failed = rec.Cut(span.End); failed == nil {
					ops = append(ops, engine.Op{Key: storefmt.RecordKey(rec.EncodeKey()), Value: rec.EncodeValue()})
				}
				return failed == nil
			})
			if err = cmp.Or(err, failed); err != nil {
				return err
			}
		}
		return nil
	})
	return ops, err
}

// restoreInPlace receives a snapshot from absentLeader whose records are added to those of the replica, after some
// engine spans have been deleted.
func (r *Replica) restoreInPlace(head *locuspb.SnapshotHead, desc *topology.Descriptor, deleted []keys.Span, ops []engine.Op) (err error) {
	id := r.store.newID()
	head.Id = id[:]
	k := &snapshotSink{
		r: r, header: &locuspb.SnapshotHeader{Id: head.Id}, inPlace: true, deleted: deleted,
		path: filepath.Join(r.store.opts.SnapshotDir, fmt.Sprintf("%s-%x%s", r.id, id, snapshotSuffix)),
		message: &raftpb.Message{
			Type: raftpb.MsgSnap.Enum(), From: new(absentLeader), To: new(uint64(r.self)), Term: new(head.Term),
			Snapshot: &raftpb.Snapshot{Data: head.Id, Metadata: &raftpb.SnapshotMetadata{
				ConfState: confState(desc), Index: new(head.Index), Term: new(head.Term),
			}},
		},
	}
	if k.file, err = r.store.opts.Files.Create(k.path); err != nil {
		return fmt.Errorf("raftstore: snapshot file: %w", err)
	}
	chunks := [][]byte{append([]byte{chunkHead}, storefmt.MustMarshal(head)...)}
	for _, op := range ops {
		chunks = append(chunks, entry.AppendBytes(entry.AppendBytes([]byte{chunkRecords}, op.Key), op.Value))
	}
	for _, chunk := range append(chunks, binary.BigEndian.AppendUint64([]byte{chunkEnd}, uint64(len(ops)))) {
		if err := k.Write(chunk); err != nil {
			k.Abort()
			return err
		}
	}
	return k.Finish()
}

// givenUp returns the engine spans that a snapshot in place wipes: those beyond its new end (rule N5).
func givenUp(old, revived *topology.Descriptor) []keys.Span {
	if old == nil || old.Span.Equal(revived.Span) {
		return nil
	}
	rest := keys.Span{Start: revived.Span.End, End: old.Span.End}
	return append(storefmt.RecordSpans(rest), storefmt.DataSpan(rest))
}
