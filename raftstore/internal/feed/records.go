package feed

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/record/keyrecord"
	"github.com/locuskv/locus/raftstore/engine"
	"github.com/locuskv/locus/raftstore/internal/retention"
	"github.com/locuskv/locus/raftstore/internal/storefmt"
)

// readKeyRecords fills a page with key records. REQUIRES: the range has applied the timestamps of the request.
//
// Rule W9: The key records at a timestamp say which work is pending.
// A key record has the timestamp of its entry, which also has the effects that it accounts for. A transaction commits at
// the timestamp of its anchor's entry, so locks delay no page. The frames of Deliver and Settle carry clocks both ways,
// so the timestamps of a message rise across its two ranges:
//
//	outbox record  <  effects and receipt  <  outbox record deleted  <  receipt deleted
//
// At any timestamp, a message therefore has yet to take effect if and only if it is in an outbox and has no receipt.
//
// Without it: a receiver with a slow clock runs a message below the timestamp at which it was sent, and a backup has
// the effect without its cause.
//
// Also enforced in server/internal/peers/kvclient/peers.go and server/internal/dispatch/batch.go.
//
// Tests: TestW9…, also in backup/internal/pending.
func (p *page) readKeyRecords() error {
	p.to = hlc.Timestamp(p.q.op.UpTo)
	v, cursorAt, err := p.acquireKeyRecords()
	if v == nil {
		return err
	}
	defer p.o.Holds.Release(v.after)
	first := p.q.op.Cursor.GetKey()
	for _, kind := range keyrecord.Saved {
		span := keyrecord.KindSpan(kind, p.span).Intersect(keys.Span{Start: first})
		switch {
		case span.Empty():
		case p.q.from == 0:
			err = p.addKeyRecords(span, v.upTo)
		case bytes.Equal(span.Start, first): // an earlier page may have had the newest versions of this record
			if err = p.addKeyRecordVersions(keys.KeySpan(first), v, cursorAt); err == nil && p.cursor == nil {
				err = p.addKeyRecordVersions(keys.Span{Start: keys.Next(first), End: span.End}, v, v.upTo)
			}
		default:
			err = p.addKeyRecordVersions(span, v, v.upTo)
		}
		if err != nil || p.cursor != nil {
			break
		}
	}
	return p.damaged(err)
}

// acquireKeyRecords is acquireVersions for key records. It also returns the sequence for the timestamp of the request's
// cursor. The versions are nil if there is an error, or if no record has changed.
func (p *page) acquireKeyRecords() (v *versions, cursorAt ids.Seq, err error) {
	q, holds := p.q, p.o.Holds
	var failure error
	err = q.r.WithState(p.span, q.Req.BoundsEpoch, func(s State) error {
		if q.from != 0 && s.LastRecord <= q.from {
			return nil
		}
		oldest := holds.AcquireOldest()
		defer holds.Release(oldest)
		states := retention.States{Engine: p.o.Engine, Records: storefmt.AppliedRecords{}, Undone: holds.Undone()}
		kept, from := true, cmp.Or(q.from, p.to)
		at := func(ts hlc.Timestamp) ids.Seq {
			if ts >= s.Applied {
				return s.Visible
			}
			seq, ok, err := s.History.SpanAt(states, p.span, ts, oldest, s.Visible)
			kept, failure = kept && ok, cmp.Or(failure, err)
			return seq
		}
		found := &versions{State: s, after: at(from), upTo: at(p.to), undone: states.Undone}
		cursorAt = at(min(max(from, hlc.Timestamp(q.op.Cursor.GetTimestamp())), p.to))
		if failure != nil {
			return failure
		}
		if !kept || !holds.AcquireOld(found.after) {
			return q.r.TooOld(from)
		}
		v = found
		return nil
	})
	_ = p.damaged(failure) // after the unlock, as in acquireVersions
	return v, cursorAt, err
}

// addKeyRecords adds the records in a span of their keys, as of a sequence.
func (p *page) addKeyRecords(span keys.Span, seq ids.Seq) error {
	it := p.o.Engine.NewIterator(engine.IterOptions{Span: storefmt.RecordSpan(span), Seq: seq})
	defer it.Close()
	for it.Valid() && p.addKeyRecord(engine.Record{Key: it.Key(), Value: it.Value()}, p.to) {
		it.Next()
	}
	return it.Err()
}

// addKeyRecordVersions adds the versions of the records in a span of their keys, above v.after and up to a sequence.
func (p *page) addKeyRecordVersions(span keys.Span, v *versions, upTo ids.Seq) (failed error) {
	if upTo <= v.after {
		return nil
	}
	err := p.o.Engine.Versions(storefmt.RecordSpan(span), v.after, upTo, func(r engine.Record) bool {
		if slices.ContainsFunc(v.undone, func(u retention.Interval) bool { return u.Contains(r.Version) }) {
			return true // rule W3
		}
		var facts entryFacts
		facts, failed = p.entryAt(r.Version, v)
		return failed == nil && p.addKeyRecord(r, facts.ts)
	})
	return cmp.Or(err, failed)
}

// addKeyRecord adds a version. If the page is full, it sets the cursor instead and returns false.
func (p *page) addKeyRecord(r engine.Record, ts hlc.Timestamp) bool {
	key := r.Key[1:]
	if p.full() {
		p.cursor = &locuspb.RecordCursor{Key: bytes.Clone(key), Timestamp: uint64(ts)}
		return false
	}
	p.bytes += len(key) + len(r.Value) + ChangeOverhead
	if keyrecord.IsSaved(key) {
		c := p.next()
		c.Key = bytes.Clone(key)
		c.Value = bytes.Clone(r.Value)
		c.Deleted = r.Deleted
		c.Timestamp = uint64(ts)
	}
	return true
}
