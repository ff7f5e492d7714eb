package raftstore

import (
	"bytes"
	"cmp"
	"iter"
	"slices"
	"sort"

	"github.com/locuskv/locus/internal/base/invariant"
	"github.com/locuskv/locus/internal/base/timeline"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/record/keyrecord"
	"github.com/locuskv/locus/raftstore/engine"
	"github.com/locuskv/locus/raftstore/internal/locks"
	"github.com/locuskv/locus/raftstore/internal/retention"
	"github.com/locuskv/locus/raftstore/internal/storefmt"
)

// A transaction's write has the timestamp of its commit, but reaches its range in a later entry. So a read point as of
// a timestamp may have keys locked whose transactions have committed by then. It reads each of these where its lock has
// ended:
//
//	entries:       [ b is locked ] at 990  . . .  [ b = 15 at 1000; no lock ] at 1004
//	a read at 995: waits for the end of the lock, and reads b at the first sequence
//	at 1002:       waits as well, and reads b at the second
//
// Rule T12: A snapshot read resolves a locked key at the lock's release.
// Because a commit is above its locks, a read point at any timestamp from the commit onwards contains either the lock
// or its release. A read that finds a locked key proceeds as follows:
//
//  1. It waits until the lock is released on its replica, and restarts. A follower redirects it to the leaseholder
//     after a second.
//  2. It finds the releasing entry by binary search in the versions of the key's x record (keyrecord.Exclusive),
//     skipping undone sequences.
//  3. If that entry wrote the key with a commit timestamp at or below the read's, it reads the key at that entry's
//     sequence. Nothing else can have written the key in between (rules T5 and T6).
//
// Without it: a snapshot at 1002 shows the anchor's write of the transfer, and b with its old value.
//
// Tests: TestT12ReadsAtATimestamp, TestT12ARecoveryUndoesTheEnd, TestT12AFollowerGivesUp.

// lateWrite is a write that belongs to a read point, although its entry has a later sequence.
type lateWrite struct {
	key []byte
	seq ids.Seq
}

// lockedRead acquires a read point that shows everything which transactions have committed, in the span that look
// returns. With ts 0 the read point is linearizable, otherwise as of ts. look may use the read point, and is called
// again if that was not complete there. done must release the read point. The read begins with read or resume, once
// leadership is confirmed or ts is closed.
//
// The read starts again after it has waited for a lock. It holds no old versions meanwhile, because a Raft snapshot
// could replace them.
type lockedRead struct {
	r      *Replica
	bounds uint64
	span   keys.Span // contains all keys that are read
	ts     hlc.Timestamp
	look   func(*readPoint) (keys.Span, error)
	done   func(*readPoint, error)
	waited bool
	// timeline is that of the request; it may be nil.
	timeline *timeline.Timeline
}

// Rule T10: Reads of the latest data wait for exclusive locks.
// A read that encounters a lock waits as in rule T11 and tries again. If it encounters another, it reads at the current
// clock time instead (rule T12). A scan that has more pages or encounters a lock also checks the rest of its span.
//
// A read-only call that encounters a lock is resubmitted through the sequencer, and an optimistic call encounters locks
// during validation. Eventually consistent reads do not wait.
//
// Without it: a client sees the debit of a transfer, and afterwards the other account without the credit. Or a scan of
// a busy range never finds a moment without locks.
//
// Also enforced in read_rowcache.go (getCached).
//
// Tests: TestT10ReadsMindLocks, TestT10TheRestOfAScanCounts, TestT10ADeleteMakesAScanLonger,
// TestT10ABusyRangeCanBeScanned.
func (q *lockedRead) read() {
	r := q.r
	q.timeline.Enter(timeline.Read)
	if r.store.stopped() {
		q.done(nil, errStopping)
		return
	}
	v, err := r.acquireReadPointOf(q.span, q.bounds, q.ts)
	if err != nil {
		q.done(nil, err)
		return
	}
	var held []*locks.Lock
	span, err := q.look(v)
	if err == nil {
		held, err = v.complete(span)
	}
	if err == nil && len(held) == 0 && len(v.late) > 0 {
		_, err = q.look(v)
	}
	if err == nil && len(held) == 0 {
		if q.ts != 0 && v.at != q.ts {
			invariant.Fail("range %s: a read at %s has a read point at %s (I12)", r.id, q.ts, v.at)
		}
		if q.ts == 0 && len(v.late) > 0 {
			invariant.Fail("range %s: a read point of the latest data has late writes (T10, T12)", r.id)
		}
		q.done(v, nil)
		return
	}
	v.release()
	switch {
	case err != nil:
		q.done(nil, err)
	case q.ts != 0:
		q.timeline.Enter(timeline.LockWait)
		r.awaitLocks(held, span.Start, ended, q.resume)
	case !q.waited:
		q.waited = true
		q.timeline.Enter(timeline.LockWait)
		r.awaitLocks(held, span.Start, endedOrBehind, q.resume)
	default:
		// There may never be a moment without a lock. The clock is above the commits of the locks that the read met when it began,
		// so its time will do (rule T10).
		q.ts = r.store.clock.Now()
		r.whenReadable(q.timeline, q.ts, q.resume)
	}
}

func (q *lockedRead) resume(err error) {
	if err != nil {
		q.done(nil, err)
		return
	}
	q.timeline.Enter(timeline.Queue)
	q.r.store.exec.Go(QueueRead, q.read)
}

// complete finds the late writes to a span. It returns the locks that have to end before it can.
func (v *readPoint) complete(span keys.Span) (held []*locks.Lock, failed error) {
	if v.seq >= v.locksSince {
		return v.locks.ExclusiveIn(span), nil
	}
	var end ids.Seq // of the last lock, which often has the next key too
	err := v.r.store.storedReader(v.seq).records(keyrecord.Exclusive, span, func(rec *keyrecord.Record) bool {
		granted := locks.HeldSince(rec)
		if l := v.locks.Exclusive(rec.Key); l != nil && l.Granted == granted {
			if len(held) == 0 || held[len(held)-1] != l {
				held = append(held, l)
			}
		} else if granted != 0 && len(held) == 0 {
			end, failed = v.addLate(rec.Key, granted, end)
		}
		return failed == nil
	})
	err = v.r.store.failRead(cmp.Or(err, failed))
	v.completed = span
	return held, err
}

// addLate adds the write with which the lock of a key has ended, if that belongs to the read point. It returns the
// sequence of the end, and tries guess first.
func (v *readPoint) addLate(key []byte, granted hlc.Timestamp, guess ids.Seq) (end ids.Seq, failed error) {
	s, undone := v.r.store, v.r.store.holds.Undone()
	over := func(seq ids.Seq) bool {
		rec, err := s.storedReader(retention.ClampUndone(seq, undone)).record(keyrecord.Exclusive, key, nil)
		failed = cmp.Or(failed, err)
		return locks.HeldSince(rec) != granted
	}
	end = guess
	if guess == 0 || !over(guess) || over(guess-1) {
		end = v.seq + 1 + ids.Seq(sort.Search(int(v.visible-v.seq), func(i int) bool { return over(v.seq + 1 + ids.Seq(i)) }))
	}
	commit, err := s.commitIn(key, end)
	if commit != 0 && commit <= v.at {
		v.late = append(v.late, lateWrite{key, end})
	}
	return end, cmp.Or(failed, err)
}

// commitIn returns the timestamp of what the entry that has ended a key's lock has written to it; 0 if it has written nothing.
func (s *Store) commitIn(key []byte, seq ids.Seq) (hlc.Timestamp, error) {
	raw, version, found, err := s.engine.Get(storefmt.DataKey(key), seq)
	switch {
	case err != nil || version != seq:
		return 0, err
	case found:
		value, err := engine.ParseValue(raw)
		return value.Timestamp, err
	}
	return s.deletedAt(key, seq)
}

// deletedAt returns the timestamp of the transaction for which the entry with a sequence has deleted a key; 0 if the delete is the
// entry's own.
func (s *Store) deletedAt(key []byte, seq ids.Seq) (hlc.Timestamp, error) {
	name := keyrecord.EncodeKey(keyrecord.Exclusive, key, nil)
	value, version, found, err := s.engine.Get(storefmt.RecordKey(name), seq)
	if err != nil || !found || version != seq {
		return 0, err
	}
	rec, err := keyrecord.Decode(name, value)
	if err != nil {
		return 0, err
	}
	return locks.DeletedAt(rec), nil
}

// lateIn returns the read point's late writes to a span of engine keys.
func (v *readPoint) lateIn(span keys.Span) []lateWrite {
	if len(v.late) == 0 {
		return nil
	}
	from := sort.Search(len(v.late), func(i int) bool { return bytes.Compare(storefmt.DataKey(v.late[i].key), span.Start) >= 0 })
	n := sort.Search(len(v.late)-from, func(i int) bool { return !span.Contains(storefmt.DataKey(v.late[from+i].key)) })
	return v.late[from : from+n]
}

// atSeq returns a read point without late writes that shows the range at a sequence. It shares the hold of v, and is
// not released.
func (v *readPoint) atSeq(seq ids.Seq) *readPoint {
	return &readPoint{r: v.r, desc: v.desc, seq: seq, at: v.at}
}

// pieces cuts a span of engine keys at the late writes. It yields each piece with a read point that has none.
func (v *readPoint) pieces(span keys.Span, reverse bool) iter.Seq2[keys.Span, *readPoint] {
	type piece struct {
		span keys.Span
		seq  ids.Seq
	}
	var list []piece
	for _, w := range v.lateIn(span) {
		key := keys.KeySpan(storefmt.DataKey(w.key))
		list = append(list, piece{keys.Span{Start: span.Start, End: key.Start}, v.seq}, piece{key, w.seq})
		span.Start = key.End
	}
	list = append(list, piece{span, v.seq})
	if reverse {
		slices.Reverse(list)
	}
	return func(yield func(keys.Span, *readPoint) bool) {
		for _, p := range list {
			if !p.span.Empty() && !yield(p.span, v.atSeq(p.seq)) {
				return
			}
		}
	}
}

// packedPieces is packed for a read point with late writes. It sets only those results that a scan request needs.
func (v *readPoint) packedPieces(o engine.ScanOptions) (all engine.ScanResult, err error) {
	limit, maxBytes := o.Limit, o.MaxBytes
	o.Buffer = func() []byte { return []byte{} } // most pieces have one record
	for span, piece := range v.pieces(o.Span, o.Reverse) {
		if limit > 0 && all.Records == limit || all.Bytes >= maxBytes {
			all.Resume = span.Start
			if o.Reverse {
				all.Resume = span.End
			}
			break
		}
		o.Span, o.MaxBytes = span, maxBytes-all.Bytes
		if limit > 0 {
			o.Limit = limit - all.Records
		}
		res, err := piece.packed(o)
		all.Records = all.Records + res.Records
		all.Bytes = all.Bytes + res.Bytes
		all.Resume = res.Resume
		if err != nil || res.Resume != nil {
			return all, err
		}
	}
	return all, nil
}

// blocksOfPieces is blocks for a read point with late writes.
func (v *readPoint) blocksOfPieces(span keys.Span, strip int, f func(block) (more bool)) error {
	more := true
	for span, piece := range v.pieces(span, false) {
		err := piece.blocks(span, strip, func(b block) bool {
			more = f(b)
			return more
		})
		if err != nil || !more {
			return err
		}
	}
	return nil
}
