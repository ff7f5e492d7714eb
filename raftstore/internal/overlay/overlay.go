// Package overlay buffers the writes that a range has proposed but not yet applied. The sequencer reads them on top of
// the engine, so it can evaluate the next batch while earlier entries are being replicated.
package overlay

import (
	"github.com/tidwall/btree"

	"github.com/locuskv/locus/internal/base/invariant"
	"github.com/locuskv/locus/internal/base/ordered"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/raftstore/internal/entry"
)

// Write is a pending write of user data.
type Write struct {
	entry.DataWrite
	At   hlc.Timestamp // the timestamp of the new version
	base uint64
}

// Record is a pending write of a key record.
type Record struct {
	Value []byte // nil for a deletion
	base  uint64
}

// Overlay holds the newest pending write of each key, tagged with the base (the position in the range's history) of
// its entry. The zero value is empty. It is not safe for concurrent use.
//
// Invariant: a write is never replaced by one of an earlier entry. Drop can therefore remove an applied entry's writes
// without exposing a stale value in the engine.
type Overlay struct {
	writes  ordered.Map[string, Write]
	records ordered.Map[string, Record]
}

// Clone returns a copy-on-write copy.
func (o *Overlay) Clone() *Overlay {
	out := &Overlay{writes: ordered.CopyMap(&o.writes)}
	if ordered.AsMap(&o.records).Len() > 0 { // rare, and each copy slows a function call down
		out.records = ordered.CopyMap(&o.records)
	}
	return out
}

// Put adds a write. key is w.Key as a string, which some callers have already allocated.
func (o *Overlay) Put(key string, w entry.DataWrite, at hlc.Timestamp, base uint64) {
	old, _ := ordered.AsMap(&o.writes).Set(key, Write{w, at, base})
	invariant.Check(old.base <= base, "a pending write is replaced by one of an earlier entry")
}

// PutRecord adds a write of a key record.
func (o *Overlay) PutRecord(key string, value []byte, base uint64) {
	old, _ := ordered.AsMap(&o.records).Set(key, Record{value, base})
	invariant.Check(old.base <= base, "a pending key record is replaced by one of an earlier entry (A4)")
}

// Get returns the pending write of a key.
func (o *Overlay) Get(key string) (Write, bool) { return ordered.AsMap(&o.writes).Get(key) }

// GetRecord returns the pending write of a key record.
func (o *Overlay) GetRecord(key string) (Record, bool) { return ordered.AsMap(&o.records).Get(key) }

// Writes iterates over the writes of user data in key order. It is not a method, for the reason that package ordered
// gives.
func Writes(o *Overlay) btree.MapIter[string, Write] { return ordered.AsMap(&o.writes).Iter() }

// Records iterates over the writes of key records in key order.
func Records(o *Overlay) btree.MapIter[string, Record] { return ordered.AsMap(&o.records).Iter() }

// Drop removes the writes of the entry with this base, except where a later entry has overwritten them.
func (o *Overlay) Drop(e *entry.Batch, base uint64) {
	for i := range e.Data {
		// Few writes are overwritten, so one search and an occasional repair cost less than two searches.
		k := string(e.Data[i].Key)
		if w, ok := ordered.AsMap(&o.writes).Delete(k); ok && w.base != base {
			ordered.AsMap(&o.writes).Set(k, w)
		}
	}
	for i := range e.Records {
		k := string(e.Records[i].Key)
		if w, ok := ordered.AsMap(&o.records).Get(k); ok && w.base == base {
			ordered.AsMap(&o.records).Delete(k)
		}
	}
}
