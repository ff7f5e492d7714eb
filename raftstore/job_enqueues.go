package raftstore

import (
	"time"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/record/keyrecord"
	"github.com/locuskv/locus/internal/structures/queuefmt"
	"github.com/locuskv/locus/raftstore/internal/storefmt"
)

// An enqueue by an app's function waits for enqueueDelay, so that up to maxCombined enqueues share one call and one
// receipt. A delivery takes several log entries, so with a shorter delay a busy tenant's deliveries would take more
// entries than its calls do.
const (
	enqueueDelay = 200 * time.Millisecond
	maxCombined  = 500
)

// isEnqueue reports whether a message is a single enqueue, which has to be combined before it is delivered.
func isEnqueue(m *locuspb.Message) bool { return queuefmt.IsPost(m.Function, m.Argument) }

// combine replaces the enqueues from one key to one queue by a single message, which has the ID of the first. That
// message has depth 0, so it begins a new chain of calls.
//
// Rule Q11: Only messages that were never sent are combined.
// An enqueue is never delivered by itself, and a combined message never changes. One entry makes the replacement.
//
// Without it: a job joins a message for which the queue's range already has a receipt, and is lost.
//
// Tests: TestQ11….
func (e jobEval) combine(from []byte, enqueues []*locuspb.Message) error {
	combined := &locuspb.Message{
		Key:      enqueues[0].Key,
		Function: queuefmt.Function,
		Codec:    uint32(locuspb.Codec_RAW),
		Argument: queuefmt.Encode(queuefmt.Request{Op: queuefmt.Posts}, nil),
	}

	// The first enqueue's record is kept for the combined message, and the others are deleted.
	var first *keyrecord.Record
	for _, seen := range enqueues {
		rec := e.dueNow(&dueRecord{kind: keyrecord.Outbox, key: from, id: seen.Id, revision: 1})
		if rec == nil {
			break
		}
		if m, err := decodeMessageRecord(rec); err != nil || !isEnqueue(m) {
			break // another leaseholder has combined it
		}
		combined.Argument = append(combined.Argument, seen.Argument...)
		if first == nil {
			first = rec
		} else {
			e.DropRecord(rec)
		}
	}

	if first != nil {
		first.Body = storefmt.MustMarshal(combined)
		e.SetRecord(first)
	}
	return e.Failure()
}
