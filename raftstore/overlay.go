package raftstore

import (
	"bytes"

	"github.com/tidwall/btree"

	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/packed"
	"github.com/locuskv/locus/raftstore/engine"
	"github.com/locuskv/locus/raftstore/internal/entry"
)

// record is a user record as a command sees it.
type record struct {
	Key     []byte
	Value   []byte
	TS      hlc.Timestamp
	Expires hlc.Timestamp
}

// pendingWrite is a write that was proposed and is not yet applied.
type pendingWrite struct {
	entry.DataWrite
	ts   hlc.Timestamp
	base uint64 // of its entry
}

// overlay has the writes that a range has proposed and not yet applied, with the newest write per key. Only the
// sequencer's evaluation accesses it.
type overlay struct {
	writes  btree.Map[string, pendingWrite]
	records btree.Map[string, pendingRecord] // see keyrecords.go
}

// clone returns a copy that can be changed and thrown away.
func (o *overlay) clone() *overlay {
	out := &overlay{writes: *o.writes.Copy()}
	if o.records.Len() > 0 { // seldom, and each copy costs a call some of its time
		out.records = *o.records.Copy()
	}
	return out
}

func (o *overlay) put(w entry.DataWrite, ts hlc.Timestamp, base uint64) {
	o.putAt(string(w.Key), w, ts, base)
}

// putAt is put for callers that already have the key as a string.
func (o *overlay) putAt(key string, w entry.DataWrite, ts hlc.Timestamp, base uint64) {
	o.writes.Set(key, pendingWrite{DataWrite: w, ts: ts, base: base})
}

// drop removes the writes of the entry with this base, except where a later entry has overwritten them.
func (o *overlay) drop(e *entry.Batch, base uint64) {
	for i := range e.Data {
		k := string(e.Data[i].Key)
		if w, ok := o.writes.Get(k); ok && w.base == base {
			o.writes.Delete(k)
		}
	}
	for i := range e.Records {
		k := string(e.Records[i].Key)
		if w, ok := o.records.Get(k); ok && w.base == base {
			o.records.Delete(k)
		}
	}
}

// view is the state that an evaluation reads: the engine at one sequence, with the overlay on top (rule A4).
type view struct {
	store   *Store
	seq     ids.Seq
	rows    rowsAt
	overlay *overlay
	// at is the timestamp of the entry under evaluation. Expiry is judged by it.
	at hlc.Timestamp
	// logged is the range's last timestamp before this evaluation, proposed entries included.
	logged hlc.Timestamp
	// expiredByClock: a record that was read counts as expired at the timestamp at, but not yet at logged. Until an
	// entry of the log has a timestamp past the expiry, another leaseholder might still return the record (rule C7).
	expiredByClock bool
}

// expired reports whether a record with this expiry has expired at the entry's timestamp.
func (v *view) expired(expires hlc.Timestamp) bool {
	if expires == 0 || expires > v.at {
		return false
	}
	v.expiredByClock = v.expiredByClock || expires > v.logged
	return true
}

// get reads one key.
func (v *view) get(key []byte) (record, bool, error) {
	if w, ok := v.overlay.writes.Get(string(key)); ok {
		rec, found := v.pending(w)
		return rec, found, nil
	}
	val, found, err := v.store.get(key, v.seq, v.rows)
	if err != nil || !found || v.expired(val.Expires) {
		return record{}, false, err
	}
	return record{Key: key, Value: val.Data, TS: val.Timestamp, Expires: val.Expires}, true, nil
}

// pending returns the record that a write leaves, if it leaves one.
func (v *view) pending(w pendingWrite) (record, bool) {
	if w.Delete || v.expired(w.Expires) {
		return record{}, false
	}
	// The caller gets a copy, as it does from the engine, because the entry with the original is not encoded yet.
	return record{Key: w.Key, Value: bytes.Clone(w.Value), TS: w.ts, Expires: w.Expires}, true
}

// scan calls f with every living record of span in key order until it returns false. Key and Value are
// valid during the call only.
func (v *view) scan(span keys.Span, f func(record) bool) error {
	// NB: the iterator may skip records that have expired at v.logged, because every replica agrees on them. Records
	// that expire between v.logged and v.at must be visited, so that expired notes them.
	it := engine.NewLiveIterator(v.store.engine, engine.IterOptions{Span: dataSpan(span), Seq: v.seq}, v.logged, v.store.gaps)
	defer it.Close()
	ov := v.overlay.writes.Iter()
	ovOK := ov.Seek(string(span.Start)) && span.Contains([]byte(ov.Key()))
	for it.Valid() || ovOK && it.Err() == nil {
		order := -1 // engine first
		if !it.Valid() {
			order = 1
		} else if ovOK {
			order = bytes.Compare(it.Key()[1:], []byte(ov.Key()))
		}
		if order < 0 {
			val, err := engine.ParseValue(it.Value())
			if err != nil {
				return err
			}
			if v.expired(val.Expires) {
				it.NextExpired()
				continue
			}
			if !f(record{Key: it.Key()[1:], Value: val.Data, TS: val.Timestamp, Expires: val.Expires}) {
				return nil
			}
			it.Next()
			continue
		}
		w := ov.Value()
		if !w.Delete && !v.expired(w.Expires) {
			if !f(record{Key: w.Key, Value: w.Value, TS: w.ts, Expires: w.Expires}) {
				return nil
			}
		}
		if order == 0 {
			it.Next()
		}
		ovOK = ov.Next() && span.Contains([]byte(ov.Key()))
	}
	return it.Err()
}

// packedBytes is the target size of a packed batch.
const packedBytes = 64 << 10

// scanPacked calls f with packed batches of the span's records, and leaves out the first strip bytes of each key. If f
// returns false, last is the last key of the batch that it returned false for.
func (v *view) scanPacked(span keys.Span, strip int, f func(batch []byte) bool) (last []byte, err error) {
	var batch []byte
	stopped := false
	err = v.scan(span, func(r record) bool {
		batch = packed.Append(batch, r.Key[min(strip, len(r.Key)):], r.Value, r.TS, r.Expires)
		if len(batch) >= packedBytes {
			if stopped = !f(batch); stopped {
				last = bytes.Clone(r.Key)
			}
			batch = batch[:0]
		}
		return !stopped
	})
	if err == nil && !stopped && len(batch) > 0 {
		f(batch)
	}
	return last, err
}
