package raftstore

import (
	"bytes"
	"cmp"
	"iter"
	"sync"

	"github.com/locuskv/locus/internal/base/ordered"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/record/keyrecord"
	"github.com/locuskv/locus/raftstore/internal/entry"
	"github.com/locuskv/locus/raftstore/internal/storefmt"
)

// outbox is a leaseholder's index of the messages that its range has not delivered yet. The engine keeps delivered ones as
// deleted records for up to an hour. Whoever walked over these for each delivery and for each watermark would become slower
// and slower, and leave no worker for other reads.
//
// Invariant: within span, the index has the messages as of one entry, which is at least as new as every read point.
type outbox struct {
	mu struct {
		sync.Mutex
		// leads counts the calls of reset. What was read under another count is of no use.
		leads uint64
		// open: the replica leads. filling: somebody has begun to read the older messages.
		open, filling bool
		// span is the part of the key space for which the index is complete; nil: it has not been filled.
		span *keys.Span
		// messages has them by the keys of their records.
		messages ordered.Map[string, waitingMessage]
		// partsBytes has the size of these messages for each window job that has any.
		partsBytes map[string]int
		// delivered has the keys of the records that were deleted while the older messages are being read.
		delivered map[string]bool
		// spent has the keys of the messages of commits that were delivered and whose records still exist (rule T32).
		// They are not in messages. toRemove lists those that no entry has taken yet.
		spent    map[string]bool
		toRemove []dueRecord
	}
}

// waitingMessage is what window jobs need to know of a message.
type waitingMessage struct {
	job   []byte        // of its parts, or unlocksJob; nil: it is a call
	after hlc.Timestamp // the puts of its parts are above it
	bytes int
}

func waitingOf(rec *keyrecord.Record) (waitingMessage, error) {
	m, err := decodeMessageRecord(rec)
	if m.GetUnlock() != nil {
		return waitingMessage{job: unlocksJob, bytes: rec.Stored}, nil
	}
	if err != nil || len(m.Parts) == 0 {
		return waitingMessage{}, err
	}
	return waitingMessage{job: m.Parts[0].Job, after: hlc.Timestamp(m.Parts[0].After), bytes: rec.Stored}, nil
}

// reset empties the index. It is open while the replica leads, and so changes by entries alone.
func (o *outbox) reset(open bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.mu.leads++
	o.mu.open = open
	o.mu.filling = false
	o.mu.span = nil
	o.mu.delivered = nil
	ordered.AsMap(&o.mu.messages).Clear()
	o.mu.partsBytes = nil
	o.mu.spent = nil
	o.mu.toRemove = nil
}

func (o *outbox) addLocked(key string, m waitingMessage) {
	if _, known := ordered.AsMap(&o.mu.messages).Set(key, m); known || m.job == nil {
		return
	}
	if o.mu.partsBytes == nil {
		o.mu.partsBytes = make(map[string]int)
	}
	o.mu.partsBytes[string(m.job)] += m.bytes
}

func (o *outbox) removeLocked(key string) {
	if o.mu.delivered != nil {
		o.mu.delivered[key] = true
	}
	if m, _ := ordered.AsMap(&o.mu.messages).Delete(key); m.job != nil {
		if o.mu.partsBytes[string(m.job)] -= m.bytes; o.mu.partsBytes[string(m.job)] == 0 {
			delete(o.mu.partsBytes, string(m.job))
		}
	}
}

// spend takes a delivered message of a commit out of the index, ahead of its record. It reports false if the index does not
// have the message.
func (o *outbox) spend(d dueRecord) bool {
	key := d.engineKey()
	o.mu.Lock()
	defer o.mu.Unlock()
	if _, known := ordered.AsMap(&o.mu.messages).Get(key); !known {
		return false
	}
	if o.mu.spent == nil {
		o.mu.spent = make(map[string]bool)
	}
	o.removeLocked(key)
	o.mu.spent[key], o.mu.toRemove = true, append(o.mu.toRemove, d)
	return true
}

func (o *outbox) isSpent(d dueRecord) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.mu.spent[d.engineKey()]
}

// nextSpent returns each spent message once.
func (o *outbox) nextSpent() (d dueRecord, ok bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if ok = len(o.mu.toRemove) > 0; ok {
		d, o.mu.toRemove[0] = o.mu.toRemove[0], dueRecord{}
		o.mu.toRemove = o.mu.toRemove[1:]
	}
	return d, ok
}

// applying tells the index of the key records of an entry. REQUIRES: the engine has the entry, and no read point can
// see it yet.
func (o *outbox) applying(writes []entry.RecordWrite) error {
	if len(writes) == 0 {
		return nil
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, w := range writes {
		switch {
		case !o.mu.open || keyrecord.Kind(w.Key[0]) != keyrecord.Outbox:
		case w.Value == nil:
			o.removeLocked(string(w.Key))
			delete(o.mu.spent, string(w.Key))
		default:
			rec, err := keyrecord.Decode(w.Key, w.Value)
			if err != nil {
				return err
			}
			m, err := waitingOf(rec)
			if err != nil {
				return err
			}
			o.addLocked(string(w.Key), m)
		}
	}
	return nil
}

// partsBytes returns the size of a job's undelivered parts, as far as the index has them.
func (o *outbox) partsBytes(job []byte) int {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.mu.partsBytes[string(job)]
}

// messages calls f with the messages that keys in span have at a sequence, in order, until it returns false. It may leave out
// those that were delivered since.
func (r *Replica) messages(seq ids.Seq, span keys.Span, f func(*keyrecord.Record) bool) error {
	index, err := r.outboxFor(span)
	if err != nil {
		return err
	}
	if index == nil {
		return r.store.storedReader(seq).records(keyrecord.Outbox, span, f)
	}
	for key := range index {
		value, _, found, err := r.store.engine.Get(storefmt.RecordKey([]byte(key)), seq)
		if err != nil {
			return err
		}
		if found {
			if rec, err := keyrecord.Decode([]byte(key), value); err != nil || !f(rec) {
				return err
			}
		}
	}
	return nil
}

// undeliveredParts returns the highest timestamp up to which the puts of a job's steps in a span, as of a sequence,
// have all reached their windows; hlc.Max if no part is on its way. Newer messages count, too: one may have the parts
// that were left of a message that is gone.
//
// Rule V2: An undelivered part holds back its range's watermark.
// A range's watermark is just below its oldest unread change (server/internal/compute/jobhost/continuous_range.go: addUnread).
// While a step has an undelivered part, the watermark cannot exceed the frontier from before that step.
//
// Without it: a window is closed while its last part is in flight.
//
// Tests: TestV2PartsThatAreLeftHoldTheWatermarkBack, TestV2AnUndeliveredPartHoldsTheWatermarkBack,
// TestTheOutboxHasMessagesFromBeforeItsBeginning; simulation.
func (r *Replica) undeliveredParts(seq ids.Seq, job []byte, span keys.Span) (hlc.Timestamp, error) {
	after := hlc.Max
	note := func(m waitingMessage) {
		if bytes.Equal(m.job, job) {
			after = min(after, m.after)
		}
	}
	index, err := r.outboxFor(span)
	if err != nil {
		return 0, err
	}
	if index == nil {
		err := r.store.readWaiting(seq, span, func(_ *keyrecord.Record, m waitingMessage) { note(m) })
		return after, err
	}
	for _, m := range index {
		note(m)
	}
	return after, nil
}

// readWaiting calls f with the messages that the engine has for the keys in span.
func (s *Store) readWaiting(seq ids.Seq, span keys.Span, f func(*keyrecord.Record, waitingMessage)) (failed error) {
	err := s.storedReader(seq).records(keyrecord.Outbox, span, func(rec *keyrecord.Record) bool {
		var m waitingMessage
		m, failed = waitingOf(rec)
		f(rec, m)
		return failed == nil
	})
	return cmp.Or(err, failed)
}

// outboxFor returns the messages that the index has for the keys in span, in order; nil if it is not complete there.
func (r *Replica) outboxFor(span keys.Span) (iter.Seq2[string, waitingMessage], error) {
	if err := r.fillOutbox(); err != nil {
		return nil, err
	}
	o := &r.outbox
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.mu.span == nil || !o.mu.span.ContainsSpan(span) {
		return nil, nil
	}
	index, span := ordered.AsMap(&o.mu.messages).Copy(), keyrecord.KindSpan(keyrecord.Outbox, span) // a copy costs next to nothing
	return func(yield func(string, waitingMessage) bool) {
		index.Ascend(string(span.Start), func(key string, m waitingMessage) bool { return key < string(span.End) && yield(key, m) })
	}, nil
}

// fillOutbox adds the messages from before the replica began to lead, unless that is done or under way.
func (r *Replica) fillOutbox() error {
	o, s := &r.outbox, r.store
	o.mu.Lock()
	leads, fill := o.mu.leads, o.mu.open && !o.mu.filling
	if fill {
		o.mu.filling, o.mu.delivered = true, make(map[string]bool)
	}
	o.mu.Unlock()
	if !fill {
		return nil
	}
	// The index hears of all entries above this sequence. The span is read second, so none of it has been wiped by then.
	seq := s.holds.Acquire(s.engine.MaxSeq())
	defer s.holds.Release(seq)
	s.yield()
	desc := r.snapshot().desc
	if desc == nil {
		return nil
	}
	var found ordered.Map[string, waitingMessage]
	err := s.readWaiting(seq, desc.Span, func(rec *keyrecord.Record, m waitingMessage) {
		ordered.AsMap(&found).Load(string(rec.EncodeKey()), m)
	})
	s.yield()
	o.mu.Lock()
	defer o.mu.Unlock()
	if err == nil && o.mu.leads == leads {
		for key, m := range ordered.AsMap(&found).Scan {
			if !o.mu.delivered[key] {
				o.addLocked(key, m)
			}
		}
		o.mu.span, o.mu.delivered = &desc.Span, nil
	}
	return err
}
