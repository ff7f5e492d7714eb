package raftstore

import (
	"bytes"
	"time"

	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/record/keyrecord"
	"github.com/locuskv/locus/raftstore/engine"
	"github.com/locuskv/locus/raftstore/internal/storefmt"
)

// A range may have millions of outcomes of idempotency keys (rule B8), so its due queue does not list them. It has one
// item for all of them, whose handler scans them and deletes those that have expired.

// outcomeScanEvery is the pause between the scans of a range that has outcomes. Each outcome is thus read about seven
// times, and stays for up to this time after it has expired.
const outcomeScanEvery = 10 * time.Minute

// outcomeScanSoon replaces it before the first scan, and while a quarter of the outcomes expire within outcomeScanEvery,
// as those of automatic keys do (rule B9).
const outcomeScanSoon = time.Minute

// outcomeScan returns the item of a due queue that stands for all outcomes, and outcomeScanKey is its key there.
func outcomeScan(due hlc.Timestamp) dueRecord {
	return dueRecord{kind: keyrecord.Outcome, revision: 1, due: due}
}

var outcomeScanKey = string(keyrecord.EncodeKey(keyrecord.Outcome, nil, nil))

// scanOutcomes is the dueHandler of outcomes.
func (s *Store) scanOutcomes(r *Replica, _ dueRecord, done func(hlc.Timestamp)) {
	desc := r.snapshot().desc
	rest := storefmt.RecordSpan(keyrecord.KindSpan(keyrecord.Outcome, desc.Span))
	(&outcomeScanner{r: r, bounds: desc.Epoch.Bounds, rest: rest, done: done}).step()
}

// outcomeScanner is a scan under way.
type outcomeScanner struct {
	r      *Replica
	bounds uint64
	rest   keys.Span // the engine keys that it has yet to read
	left   int       // the outcomes that it has found unexpired
	soon   int       // those of them that expire within outcomeScanEvery
	done   func(again hlc.Timestamp)
}

// step reads the next outcomes, and deletes those that have expired.
func (t *outcomeScanner) step() {
	expired, err := t.read()
	if err != nil || len(expired) == 0 {
		t.next(err)
		return
	}
	c := jobCommand(func(e jobEval) (any, error) {
		e.b.entry.Exact = true // the range's size falls by the values too; a step has an entry of its own
		for _, d := range expired {
			if err := e.forget(d); err != nil {
				return nil, err
			}
		}
		return nil, nil
	}, func(_ any, err error) { t.next(err) })
	c.share = sweepShare
	t.r.seq.queueStep(c)
}

func (t *outcomeScanner) next(err error) {
	s := t.r.store
	switch {
	case err == nil && !t.rest.Empty():
		s.exec.Go(QueueRead, t.step)
	case t.soon > t.left/4:
		t.done(s.clock.Now().Add(outcomeScanSoon))
	case err != nil || t.left > 0:
		t.done(s.clock.Now().Add(outcomeScanEvery))
	default:
		t.done(0)
	}
}

// read advances the scan within the bounds of a sweep's step.
func (t *outcomeScanner) read() (expired []dueRecord, _ error) {
	s := t.r.store
	if s.stopped() {
		return nil, errStopped
	}
	v, err := t.r.acquireReadPoint(t.bounds, 0)
	if err != nil {
		return nil, err
	}
	defer v.release()
	it := s.engine.NewIterator(engine.IterOptions{Span: t.rest, Seq: v.seq, Tombstones: true})
	defer it.Close()
	var c candidates
	for n, now := 0, s.clock.Wall(); it.Valid() && n < sweepRecords && !c.full(&s.opts); it.Next() {
		n++
		if it.Deleted() {
			continue
		}
		rec, err := keyrecord.Decode(it.Key()[1:], it.Value())
		if err != nil {
			return nil, s.failRead(err)
		}
		c.read += rec.Stored
		if rec.Due > now {
			t.left++
			if rec.Due < now.Add(outcomeScanEvery) {
				t.soon++
			}
			continue
		}
		c.add(rec.Key)
		expired = append(expired, dueRecord{kind: rec.Kind, key: rec.Key, id: rec.ID, revision: rec.Revision})
	}
	t.rest.Start = t.rest.End
	if it.Valid() {
		t.rest.Start = bytes.Clone(it.Key())
	}
	return expired, s.failRead(it.Err())
}
