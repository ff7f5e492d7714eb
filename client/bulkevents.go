package client

import (
	"bytes"
	"hash/maphash"
	"slices"
	"sync"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/hlc"
)

// BulkReplaced describes a record that a write of a BulkWriter replaced or deleted.
type BulkReplaced struct {
	Key []byte
	// Number is the write's number, counted from 1 in the order in which Put and Delete accepted the writes.
	Number uint64
	// Timestamp is when the replaced record was written.
	Timestamp Timestamp
	// Own says that this writer has written the key before, so its input has the key more than once. Otherwise the
	// record was written by another client, or before the writer was made.
	//
	// The writer remembers its keys in a filter of 16 MiB. After more than ten million writes it may report a record
	// as its own that another client wrote after the writer began; it never does so for an older record.
	Own bool
}

// BulkRefused describes a write of a BulkWriter whose condition does not hold.
type BulkRefused struct {
	// Key and Value are those of the write.
	Key, Value []byte
	// Number is the write's number, counted from 1 in the order in which Put and Delete accepted the writes.
	Number uint64
	// Expires is the time that the write has from ExpiresAt, or 0.
	Expires Timestamp
	// Found has the condition and the current record of the key.
	Found *ConditionError
	// Own says that this writer has written the key before; see BulkReplaced.Own.
	Own bool
}

// Untold returns how many acknowledged writes did not report whether they replaced a record, because they were served
// by nodes of an older release. It only counts if BulkEvents.Replaced is set.
func (w *BulkWriter) Untold() uint64 { return w.untold.Load() }

// tracksReplaced says whether writes ask for the record that they replace.
func (w *BulkWriter) tracksReplaced() bool {
	return w.events.Replaced != nil || w.events.Refused != nil
}

// ownWrites remembers the keys that a writer has written, to distinguish its own records from those of others.
type ownWrites struct {
	sync.Mutex // taken after the writer's other locks
	seed       maphash.Seed
	// written is a Bloom filter of the keys. All bits of a key are in one block, which is a line of the processor's
	// cache: with millions of records, what costs time here is to wait for memory.
	written [][8]uint64
	since   Timestamp // the lowest timestamp of the writer's writes
}

const (
	filterBlocks = 1 << 18 // of 512 bits, 16 MiB together; a small import touches few of their pages
	// filterHashes is the number of bits set for each key. With ten million keys, 0.5% of all other keys have all
	// their bits set by chance.
	filterHashes = 4
)

// add records a write.
func (t *ownWrites) add(key []byte, at Timestamp) {
	t.Lock()
	defer t.Unlock()
	if t.written == nil {
		t.seed = maphash.MakeSeed()
		t.written = make([][8]uint64, filterBlocks)
		t.since = at
	}
	t.since = min(t.since, at)
	block, bits := t.place(key)
	for _, bit := range bits {
		block[bit/64] |= 1 << (bit % 64)
	}
}

// own says whether the writer has written the key before, so that a record with the given timestamp counts as its
// own.
func (t *ownWrites) own(key []byte, at Timestamp) bool {
	t.Lock()
	defer t.Unlock()
	if t.written == nil || at < t.since {
		return false
	}
	block, bits := t.place(key)
	return !slices.ContainsFunc(bits[:], func(bit uint64) bool { return block[bit/64]&(1<<(bit%64)) == 0 })
}

// place returns a key's block in the filter, and the positions of the key's bits there.
func (t *ownWrites) place(key []byte) (block *[8]uint64, bits [filterHashes]uint64) {
	h := maphash.Bytes(t.seed, key)
	block = &t.written[h%filterBlocks]
	for i := range bits {
		bits[i] = h >> (64 - 9*(i+1)) % 512
	}
	return block, bits
}

// acknowledged calls BulkEvents.Replaced for what a write replaced.
func (w *BulkWriter) acknowledged(b *bulkWrite, at Timestamp, replaced *uint64) {
	if !w.tracksReplaced() {
		return
	}
	w.calls.Lock()
	defer w.calls.Unlock()
	global := b.mutation.Key
	defer w.own.add(global, at)
	if w.events.Replaced == nil {
		return
	}
	switch presumed := b.write().PresumedNew; {
	case replaced != nil:
		if presumed {
			w.shared.Store(true) // for such a write, a node looks for a record only if others write to the range
		}
		if was := Timestamp(*replaced); was != 0 {
			w.events.Replaced(BulkReplaced{Key: b.key(), Number: b.number, Timestamp: was, Own: w.own.own(global, was)})
		}
	case !presumed:
		w.untold.Add(1)
	}
}

// writeAnyway calls BulkEvents.Refused, which decides whether to write the record in spite of the condition.
func (w *BulkWriter) writeAnyway(b *bulkWrite, why *api.ConditionError) bool {
	found := public(why, w.ks).(*ConditionError)
	found.Key, found.Want = b.key(), conditionOf(b.write().Conditions[0])
	found.Current.Key = found.Key
	m := b.mutation
	w.calls.Lock()
	defer w.calls.Unlock()
	return w.events.Refused(BulkRefused{
		Key: b.key(), Value: bytes.Clone(m.Value), Number: b.number, Expires: Timestamp(hlc.Timestamp(0).AddMillis(m.ExpiresMs)),
		Found: found, Own: found.Exists && w.own.own(m.Key, found.Current.Timestamp),
	})
}
