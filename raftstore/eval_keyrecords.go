package raftstore

import (
	"cmp"
	"fmt"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/base/invariant"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/record/keyrecord"
	"github.com/locuskv/locus/raftstore/engine"
	"github.com/locuskv/locus/raftstore/internal/entry"
)

// Key records (package keyrecord) lie in the engine beside the data, under a prefix of their own. An entry writes them
// together with data. Splits leave them where they are, but for those that cross the split key. Snapshots, wipes, digests
// and measurements include them. Reads of users never see them.

// anyIn reports whether the engine has a key in any of some engine spans.
func (s *Store) anyIn(spans []keys.Span, seq ids.Seq) (bool, error) {
	for _, span := range spans {
		found, _, err := keysIn(s.engine, span, seq, 1)
		if err != nil || len(found) > 0 {
			return err == nil, err
		}
	}
	return false, nil
}

// setRecord writes a key record with the entry.
func (b *batch) setRecord(r *keyrecord.Record) {
	value := r.EncodeValue()
	b.hold(r, len(value))
	b.addRecord(entry.RecordWrite{Key: r.EncodeKey(), Value: value})
}

// dropRecord deletes a key record with the entry.
func (b *batch) dropRecord(r *keyrecord.Record) {
	b.hold(r, 0)
	b.q.outcomes.Deleted(r)
	b.addRecord(entry.RecordWrite{Key: r.EncodeKey()})
}

func (b *batch) addRecord(w entry.RecordWrite) {
	if len(w.Value) > engine.MaxValueLen { // as an entry it would stop every replica, also after each restart
		b.failed = fmt.Errorf("raftstore: range %s: a key record of %d bytes is too large for the engine", b.q.r.id, len(w.Value))
		return
	}
	if b.recordsAt == nil {
		b.recordsAt = make(map[string]int)
	}
	b.recordWrites++
	k := string(w.Key)
	if i, ok := b.recordsAt[k]; ok {
		b.entry.Records[i] = w
	} else {
		b.countReplacedRecord(w.Key)
		b.recordsAt[k] = len(b.entry.Records)
		b.entry.Records = append(b.entry.Records, w)
	}
	b.reader.overlay.PutRecord(k, w.Value, b.entry.Base)
	b.bytes += w.Size()
}

// maxCutBytes bounds the records that the entry of a split contains. A split that needs more is tried again later.
const maxCutBytes = 2 << 20

// cutRecords divides the key records that cross a split key, within the split's entry.
//
// Rule R7: The leaseholder divides key records at a split.
// If a key record has pieces on both sides of the split key, the split entry writes both halves with the same revision.
// If this would take more than 2 MiB, the split is rejected and retried later.
//
// Without it: a job on [a, z) has reached q when the range is split at m. The new range finds no progress and processes
// [m, q) again.
//
// Tests: TestR7ASplitCutsProgress.
func (b *batch) cutRecords(at []byte) error {
	left := keys.Span{Start: b.desc.Span.Start, End: at}
	size := 0
	var cutErr error
	for _, kind := range []keyrecord.Kind{keyrecord.Lock, keyrecord.Progress} {
		err := b.reader.records(kind, left, func(r *keyrecord.Record) bool {
			if !r.Crosses(at) {
				return true
			}
			l, o, err := r.Cut(at)
			if err != nil {
				cutErr = err
				return false
			}
			invariant.Check(!l.Crosses(at) && !left.Contains(o.Key) && l.Revision == o.Revision,
				"R7: range %s: a split at %q divides a record into %+v and %+v", b.q.r.id, at, l, o)
			b.setRecord(l)
			b.setRecord(o)
			size += len(l.EncodeValue()) + len(o.EncodeValue())
			return size <= maxCutBytes
		})
		if err = cmp.Or(err, cutErr); err != nil {
			return b.fail(err)
		}
	}
	if size > maxCutBytes {
		b.reader.overlay.Drop(b.entry, b.entry.Base)
		b.entry.Records, b.recordsAt = nil, nil // nothing is proposed: the overlay held nothing else (rule A2)
		return &api.RetryError{Reason: fmt.Sprintf("the records of jobs that cross the split key take more than %d bytes", maxCutBytes)}
	}
	return nil
}

// dropRecords deletes up to limit key records of a dropped keyspace's span, and reports whether there may be more.
// Messages stay until they are delivered: what they promise was acknowledged. Locks end by themselves.
func (b *batch) dropRecords(span keys.Span, limit int) (more bool, err error) {
	for _, kind := range keyrecord.Kinds {
		if kind == keyrecord.Outbox || kind == keyrecord.Lock || kind == keyrecord.Exclusive {
			continue
		}
		var found []*keyrecord.Record
		err := b.reader.records(kind, span, func(r *keyrecord.Record) bool {
			if more = limit <= 0 || b.full(); !more {
				found, limit = append(found, r), limit-1
			}
			return !more
		})
		for _, r := range found {
			b.dropRecord(r)
		}
		if err != nil || more {
			return more, err
		}
	}
	return false, nil
}

// hold counts a record that gets another size; 0: it is deleted.
func (b *batch) hold(r *keyrecord.Record, size int) {
	b.q.held.add(r.Kind, int64(size-r.Stored))
}

// noteRecords updates lastWrite and lastRecord for the key records of an entry that is being applied (rule M6).
func (r *Replica) noteRecords(e *entry.Batch) {
	for _, w := range e.Records {
		if !keyrecord.IsSaved(w.Key) {
			continue
		}
		r.apply.lastRecord = e.TS
		if keyrecord.Kind(w.Key[0]) != keyrecord.Progress {
			r.apply.lastWrite = e.TS
		}
	}
}
