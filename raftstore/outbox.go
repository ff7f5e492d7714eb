package raftstore

import (
	"sync"

	"github.com/tidwall/btree"

	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/raftstore/internal/entry"
	"github.com/locuskv/locus/raftstore/internal/keyrecord"
)

// outbox is a leaseholder's index of the messages that its range has not delivered yet. The engine keeps delivered ones as
// deleted records for up to an hour. Whoever walked over these for each delivery and for each watermark would become slower
// and slower, and leave no worker for other reads.
//
// Invariant: within span, the index has each message of every view, unless an applied entry has deleted it. It may have more.
type outbox struct {
	mu struct {
		sync.Mutex
		// leads counts the calls of reset. What was read under another count is of no use.
		leads uint64
		// open: the replica leads. filling: somebody has begun to read the older messages.
		open, filling bool
		// span is the part of the key space for which the index is complete; nil: it has not been filled.
		span *keys.Span
		// messages has the keys of the records, each with a sequence at which the engine has had it.
		messages btree.Map[string, ids.Seq]
	}
}

// reset empties the index. It is open while the replica leads, and so changes by entries alone.
func (o *outbox) reset(open bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.mu.leads++
	o.mu.open, o.mu.filling, o.mu.span = open, false, nil
	o.mu.messages.Clear()
}

// applying tells the index of the key records of an entry. REQUIRES: the engine has the entry, and no view can see it yet.
func (o *outbox) applying(writes []entry.RecordWrite, seq ids.Seq) {
	if len(writes) == 0 {
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, w := range writes {
		switch {
		case !o.mu.open || keyrecord.Kind(w.Key[0]) != keyrecord.Outbox:
		case w.Value == nil:
			o.mu.messages.Delete(string(w.Key))
		default:
			o.mu.messages.Set(string(w.Key), seq)
		}
	}
}

// messages calls f with the messages that keys in span have at a sequence, in order, until it returns false. It may leave out
// those that were delivered since.
func (r *Replica) messages(seq ids.Seq, span keys.Span, f func(*keyrecord.Record) bool) error {
	if err := r.fillOutbox(); err != nil {
		return err
	}
	index := r.outbox.copyFor(span)
	if index == nil {
		return (&view{store: r.store, seq: seq, overlay: &overlay{}}).records(keyrecord.Outbox, span, f)
	}
	span = keyrecord.KindSpan(keyrecord.Outbox, span)
	it := index.Iter()
	for ok := it.Seek(string(span.Start)); ok && it.Key() < string(span.End); ok = it.Next() {
		key := []byte(it.Key())
		value, _, found, err := r.store.engine.Get(recordKey(key), seq)
		switch {
		case err != nil:
			return err
		case found:
			if rec, err := keyrecord.Decode(key, value); err != nil || !f(rec) {
				return err
			}
		case it.Value() <= seq: // it was delivered while the index was being filled
			r.outbox.applying([]entry.RecordWrite{{Key: key}}, seq)
		}
	}
	return nil
}

// copyFor returns a copy of the index, which costs next to nothing; nil if it is not complete for a span.
func (o *outbox) copyFor(span keys.Span) *btree.Map[string, ids.Seq] {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.mu.span == nil || !o.mu.span.ContainsSpan(span) {
		return nil
	}
	return o.mu.messages.Copy()
}

// fillOutbox adds the messages from before the replica began to lead, unless that is done or under way.
func (r *Replica) fillOutbox() error {
	o, s := &r.outbox, r.store
	o.mu.Lock()
	leads, fill := o.mu.leads, o.mu.open && !o.mu.filling
	o.mu.filling = o.mu.open
	o.mu.Unlock()
	if !fill {
		return nil
	}
	// The index hears of all entries above this sequence. The span is read second, so none of it has been wiped by then.
	all := view{store: s, seq: s.holds.Acquire(s.engine.MaxSeq()), overlay: &overlay{}}
	defer s.holds.Release(all.seq)
	s.yield()
	desc := r.snapshot().desc
	if desc == nil {
		return nil
	}
	var found []string
	err := all.records(keyrecord.Outbox, desc.Span, func(rec *keyrecord.Record) bool {
		found = append(found, string(rec.EncodeKey()))
		return true
	})
	s.yield()
	o.mu.Lock()
	defer o.mu.Unlock()
	if err == nil && o.mu.leads == leads {
		for _, key := range found {
			o.mu.messages.Set(key, all.seq)
		}
		o.mu.span = &desc.Span
	}
	return err
}
