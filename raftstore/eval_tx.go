package raftstore

import (
	"bytes"
	"slices"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/raftstore/internal/entry"
	"github.com/locuskv/locus/raftstore/internal/overlay"
)

// fewWrites is the number of a call's writes up to which its reads search them one by one.
const fewWrites = 8

// evalTx is the Tx of a call that runs on the sequencer. Its writes never reach the range's overlay, so nothing of them
// remains if the call fails.
//
// The call reads its own writes. Most calls write few keys and scan none, and find them in writes. Only the others get a
// copy of the overlay: making one takes half as long as a whole small call.
type evalTx struct {
	checkedTx
	batch  *batch
	writes []entry.DataWrite
	// isolated: the batch's reader has a copy of the overlay, with all of writes.
	isolated bool
	// known is a record of the batch's state that was read before the call; its key is nil if there is none.
	known record
	// locked: the call has met a lock.
	locked bool
	// separate: see Separator.
	separate bool
}

func (b *batch) newTx(by *locuspb.Session) *evalTx {
	return &evalTx{batch: b, checkedTx: checkedTx{r: b.q.r, desc: b.desc, session: by, limit: b.q.r.store.opts.MaxCommandBytes}}
}

// evaluate runs a function, and leaves the batch as it was.
func (b *batch) evaluate(call *locuspb.CallRequest, tx *evalTx) (*locuspb.CallResponse, error) {
	shared := b.reader.overlay
	defer func() { b.reader.overlay = shared }()
	result, err := b.q.r.store.opts.Evaluator.Evaluate(call, tx)
	tx.closed = true
	if tx.failed != nil {
		b.failed = tx.failed
		return nil, tx.failed
	}
	if tx.locked {
		return nil, ErrLocked
	}
	for i := 0; i < len(tx.writes) && err == nil; i++ {
		err = b.mayBypass(tx.writes[i].Key)
	}
	return result, err
}

// unless notes that the call has met a lock, if err says so. It returns ErrLocked from then on.
func (t *evalTx) unless(err error) error {
	if t.locked = t.locked || err != nil; t.locked {
		return ErrLocked
	}
	return nil
}

// isolate gives the reader an overlay that has the call's writes.
func (t *evalTx) isolate() {
	if t.isolated {
		return
	}
	b := t.batch
	b.reader.overlay, t.isolated = b.reader.overlay.Clone(), true
	for _, w := range t.writes {
		b.reader.overlay.Put(string(w.Key), w, b.entry.TS, b.entry.Base)
	}
}

// get reads a key as the call sees it. The caller owns the value.
func (t *evalTx) get(key []byte) (record, bool, error) {
	if err := t.check(key); err != nil {
		return record{}, false, err
	}
	if err := t.unless(t.batch.mayGet(key)); err != nil {
		return record{}, false, err
	}
	if !t.isolated {
		for _, w := range slices.Backward(t.writes) {
			if bytes.Equal(w.Key, key) {
				rec, found := t.batch.reader.pending(overlay.Write{DataWrite: w, At: t.batch.entry.TS})
				return rec, found, nil
			}
		}
		if rec := t.known; rec.Key != nil && bytes.Equal(rec.Key, key) {
			rec.Value = bytes.Clone(rec.Value)
			return rec, true, nil
		}
	}
	rec, found, err := t.batch.reader.get(key)
	if err != nil {
		t.failed = err
	}
	return rec, found, err
}

func (t *evalTx) Get(key []byte) ([]byte, bool, error) {
	rec, found, err := t.get(key)
	return rec.Value, found, err
}

func (t *evalTx) Scan(span keys.Span, strip int, f func(batch []byte) bool) error {
	if err := t.checkSpan(span); err != nil {
		return err
	}
	if err := t.unless(t.batch.mayScan(span)); err != nil {
		return err
	}
	t.isolate()
	_, err := t.batch.reader.scanPacked(span, strip, f)
	if err != nil {
		t.failed = err
	}
	return err
}

func (t *evalTx) Put(key, value []byte, ttlMillis int64) error {
	return t.add(entry.DataWrite{Key: bytes.Clone(key), Value: bytes.Clone(value), Expires: t.batch.expiry(ttlMillis, false)})
}

func (t *evalTx) Delete(key []byte) error {
	return t.add(entry.DataWrite{Key: bytes.Clone(key), Delete: true})
}

func (t *evalTx) add(w entry.DataWrite) error {
	if err := t.admit(w); err != nil {
		return err
	}
	if err := t.unless(t.batch.mayWrite(w.Key)); err != nil {
		return err
	}
	if len(t.writes) == fewWrites {
		t.isolate()
	}
	t.writes = append(t.writes, w)
	if t.isolated {
		t.batch.reader.overlay.Put(string(w.Key), w, t.batch.entry.TS, t.batch.entry.Base)
	}
	return nil
}

// Separator is a Tx whose call may consist of independent commands, each of which writes at most one key once.
type Separator interface {
	// SeparateWrites makes each write of the call a version of its own, so a snapshot may show only the first of them.
	SeparateWrites()
}

func (t *evalTx) SeparateWrites() { t.separate = true }

func (t *evalTx) Timestamp() hlc.Timestamp { return t.batch.entry.TS }
