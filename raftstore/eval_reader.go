package raftstore

import (
	"bytes"

	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/record/keyrecord"
	"github.com/locuskv/locus/internal/record/packed"
	"github.com/locuskv/locus/raftstore/engine"
	"github.com/locuskv/locus/raftstore/internal/overlay"
	"github.com/locuskv/locus/raftstore/internal/storefmt"
)

// record is a user record as a command sees it.
type record struct {
	Key     []byte
	Value   []byte
	TS      hlc.Timestamp
	Expires hlc.Timestamp
}

// evalReader reads the state that an evaluation sees: the engine at one sequence, with the overlay on top (rule A4).
type evalReader struct {
	store   *Store
	seq     ids.Seq
	rows    rowsAt
	overlay *overlay.Overlay
	// at is the timestamp of the entry under evaluation. Expiry is judged by it.
	at hlc.Timestamp
	// logged is the range's last timestamp before this evaluation, proposed entries included.
	logged hlc.Timestamp
	// expiredByClock: a record that was read counts as expired at the timestamp at, but not yet at logged. Until an
	// entry of the log has a timestamp past the expiry, another leaseholder might still return the record (rule C7).
	expiredByClock bool
}

// storedReader returns a reader of the engine at a sequence, without pending writes.
func (s *Store) storedReader(seq ids.Seq) *evalReader {
	return &evalReader{store: s, seq: seq, overlay: &overlay.Overlay{}}
}

// expired reports whether a record with this expiry has expired at the entry's timestamp.
//
// Rule C7: Expiry is decided by a timestamp in the log.
// Whether a record has expired is decided against a timestamp in the log, not against a clock. If the expiry time lies
// between the last entry and the clock, the leaseholder first writes an empty entry. A timestamp that is closed in memory
// serves as well, because every later leader's clock is above it (rule C12). The followers' clocks need not be, so a
// read that takes its timestamp from them (rule C13) can be older than a snapshot in which a record had expired.
//
// Without it: a leader whose clock reads 1000 reports a record as expired. Its successor, whose clock reads 800,
// returns it.
//
// Tests: TestC7ExpiryIsJudgedByTheLog, TestC7ReadCallsWaitForTheLog, TestC7SnapshotsJudgeByTheirTimestamp; TestNewest
// in server; the simulation (ledger.go: checkExpiry).
func (v *evalReader) expired(expires hlc.Timestamp) bool {
	if expires == 0 || expires > v.at {
		return false
	}
	v.expiredByClock = v.expiredByClock || expires > v.logged
	return true
}

// get reads one key.
func (v *evalReader) get(key []byte) (record, bool, error) {
	if w, ok := v.overlay.Get(string(key)); ok {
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
func (v *evalReader) pending(w overlay.Write) (record, bool) {
	if w.Delete || v.expired(w.Expires) {
		return record{}, false
	}
	// The caller gets a copy, as it does from the engine, because the entry with the original is not encoded yet.
	return record{Key: w.Key, Value: bytes.Clone(w.Value), TS: w.At, Expires: w.Expires}, true
}

// scan calls f with every living record of span in key order until it returns false. Key and Value are
// valid during the call only.
func (v *evalReader) scan(span keys.Span, f func(record) bool) error {
	return v.scanOrdered(span, false, f)
}

// scanOrdered is scan in either direction.
func (v *evalReader) scanOrdered(span keys.Span, reverse bool, f func(record) bool) error {
	// NB: the iterator may skip records that have expired at v.logged, because every replica agrees on them. Records
	// that expire between v.logged and v.at must be visited, so that expired notes them.
	it := engine.NewLiveIterator(v.store.engine, engine.IterOptions{Span: storefmt.DataSpan(span), Seq: v.seq, Reverse: reverse}, v.logged, v.store.gaps)
	defer it.Close()
	ov := overlay.Writes(v.overlay)
	var ovOK bool
	step, direction := ov.Next, 1
	if !reverse {
		ovOK = ov.Seek(string(span.Start))
	} else {
		step, direction = ov.Prev, -1
		if span.End != nil && ov.Seek(string(span.End)) {
			ovOK = ov.Prev()
		} else {
			ovOK = ov.Last()
		}
	}
	ovOK = ovOK && span.Contains([]byte(ov.Key()))
	for it.Valid() || ovOK && it.Err() == nil {
		order := -1 // engine first
		if !it.Valid() {
			order = 1
		} else if ovOK {
			order = direction * bytes.Compare(it.Key()[1:], []byte(ov.Key()))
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
			if !f(record{Key: w.Key, Value: w.Value, TS: w.At, Expires: w.Expires}) {
				return nil
			}
		}
		if order == 0 {
			it.Next()
		}
		ovOK = step() && span.Contains([]byte(ov.Key()))
	}
	return it.Err()
}

// packedBytes is the target size of a packed batch.
const packedBytes = 64 << 10

// scanPacked calls f with packed batches of the span's records, and leaves out the first strip bytes of each key. If f
// returns false, last is the last key of the batch that it returned false for.
func (v *evalReader) scanPacked(span keys.Span, strip int, f func(batch []byte) bool) (last []byte, err error) {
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

// writtenAt returns the timestamp of a key's living record; 0 if there is none. Unlike get it does not fill the row
// cache, because the record is about to be replaced.
func (v *evalReader) writtenAt(key []byte) (hlc.Timestamp, error) {
	if w, ok := v.overlay.Get(string(key)); ok {
		if w.Delete || v.expired(w.Expires) {
			return 0, nil
		}
		return w.At, nil
	}
	rows := v.rows
	rows.fill = false
	val, found, err := v.store.get(key, v.seq, rows)
	if err != nil || !found || v.expired(val.Expires) {
		return 0, err
	}
	return val.Timestamp, nil
}

// stored returns the size of a key's value and its expiry, also if that has passed; zeros if there is no record.
func (v *evalReader) stored(key []byte) (size int, expires hlc.Timestamp, err error) {
	if w, ok := v.overlay.Get(string(key)); ok {
		if w.Delete {
			return 0, 0, nil
		}
		return len(w.Value), w.Expires, nil
	}
	rows := v.rows
	rows.fill = false
	value, _, err := v.store.get(key, v.seq, rows)
	return len(value.Data), value.Expires, err
}

// record reads a key record; nil if there is none.
func (v *evalReader) record(kind keyrecord.Kind, key, id []byte) (*keyrecord.Record, error) {
	k := keyrecord.EncodeKey(kind, key, id)
	if w, ok := v.overlay.GetRecord(string(k)); ok {
		if w.Value == nil {
			return nil, nil
		}
		return keyrecord.Decode(k, w.Value)
	}
	value, _, found, err := v.store.engine.Get(storefmt.RecordKey(k), v.seq)
	if err != nil || !found {
		return nil, err
	}
	return keyrecord.Decode(k, value)
}

// records calls f with the key records of one kind that belong to keys in span, in order, until it returns false.
func (v *evalReader) records(kind keyrecord.Kind, span keys.Span, f func(*keyrecord.Record) bool) error {
	span = keyrecord.KindSpan(kind, span)
	it := v.store.engine.NewIterator(engine.IterOptions{Span: storefmt.RecordSpan(span), Seq: v.seq})
	defer it.Close()
	ov := overlay.Records(v.overlay)
	pending := ov.Seek(string(span.Start)) && span.Contains([]byte(ov.Key()))
	for it.Valid() || pending && it.Err() == nil {
		order := -1 // the engine's record comes first
		if !it.Valid() {
			order = 1
		} else if pending {
			order = bytes.Compare(it.Key()[1:], []byte(ov.Key()))
		}
		var key, value []byte
		if order < 0 {
			key, value = it.Key()[1:], bytes.Clone(it.Value())
		} else {
			key, value = []byte(ov.Key()), ov.Value().Value
		}
		if value != nil {
			r, err := keyrecord.Decode(key, value)
			if err != nil {
				return err
			}
			if !f(r) {
				return nil
			}
		}
		if order <= 0 {
			it.Next()
		}
		if order >= 0 {
			pending = ov.Next() && span.Contains([]byte(ov.Key()))
		}
	}
	return it.Err()
}
