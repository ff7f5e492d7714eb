package engine

import (
	"bytes"
	"fmt"
	"math"

	"github.com/dgraph-io/badger/v4"

	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
)

// maxSteps is how many versions of one key an iterator walks over before it seeks. A seek costs about as much as a
// dozen steps, and a key that is written by every entry has tens of thousands of versions.
const maxSteps = 8

// badgerIterator reads all versions from Badger's iterator and chooses the visible ones itself, because Badger's own
// choice hides tombstones and walks over every version of a hot key.
//
// Forward, the versions of a key come newest first, and the current record is Badger's item itself. In reverse they
// come oldest first, so the record is copied out, and Badger's iterator already stands on the next key.
type badgerIterator struct {
	engine   *Badger
	guard    readGuard
	o        IterOptions
	txn      *badger.Txn // reads all versions, whatever their sequence
	pointTxn *badger.Txn // reads at o.Seq; created for the first hot key
	walk     *badger.Iterator
	meter    scanMeter

	valid   bool
	item    *badger.Item // if not nil, the current record; otherwise it is the following four fields
	key     []byte
	value   []byte
	version ids.Seq
	deleted bool

	setValue func([]byte) error // sets value to the item's own buffer, which is valid as long as the item
	seekBuf  []byte
	ended    bool // a reverse iteration was sent below the first key
	later    ids.Seq
	err      error
	closed   bool
}

// NewIterator implements Engine.
func (b *Badger) NewIterator(o IterOptions) Iterator {
	b.iterators.Add(1)
	it := &badgerIterator{engine: b, o: o}
	it.setValue = func(value []byte) error { it.value = value; return nil }
	if it.err = b.readable(o.Seq); it.err != nil {
		return it
	}
	if it.guard, it.err = b.guardRead(); it.err != nil {
		return it
	}
	if b.db.IsClosed() {
		it.err = fmt.Errorf("engine: iterate: %w", badger.ErrDBClosed)
		return it
	}
	it.txn = b.db.NewTransactionAt(math.MaxUint64, false)
	it.walk = it.txn.NewIterator(badger.IteratorOptions{
		AllVersions: true,
		Reverse:     o.Reverse,
		Prefix:      o.Span.Prefix(), // lets Badger skip tables
		SinceTs:     uint64(o.Since),
	})
	it.first()
	return it
}

// first positions a new iterator.
func (it *badgerIterator) first() {
	from := &it.o.Span.Start
	if it.o.Reverse {
		from = &it.o.Span.End
	}
	defer it.checkMove(from)
	it.rewind()
}

// checkMove is deferred by each call that moves the iterator from a key. If the move has met a bad block, the record
// that it found may follow skipped ones or be an outdated version, so the iterator fails instead.
func (it *badgerIterator) checkMove(from *[]byte) {
	if err := it.guard.check(*from, recover()); err != nil {
		it.err, it.valid, it.item, it.value = err, false, nil, nil
	}
}

func (it *badgerIterator) Valid() bool { return it.valid }
func (it *badgerIterator) Err() error  { return it.err }

func (it *badgerIterator) Key() []byte {
	if it.item != nil {
		return it.item.Key()
	}
	return it.key
}

func (it *badgerIterator) Version() ids.Seq {
	if it.item != nil {
		return ids.Seq(it.item.Version())
	}
	return it.version
}

func (it *badgerIterator) Deleted() bool {
	if it.item != nil {
		return it.item.IsDeletedOrExpired()
	}
	return it.deleted
}

func (it *badgerIterator) Value() []byte {
	if it.item != nil {
		it.fail(it.item.Value(it.setValue))
	}
	return it.value
}

func (it *badgerIterator) Record() (r Record) {
	if it.item == nil {
		return Record{Key: it.key, Value: it.value, Version: it.version, Deleted: it.deleted}
	}
	r.Key, r.Version, r.Deleted = it.item.Key(), ids.Seq(it.item.Version()), it.item.IsDeletedOrExpired()
	if !r.Deleted {
		r.Value = it.Value()
	}
	return r
}

func (it *badgerIterator) Later() ids.Seq { return takeSeq(&it.later) }

func (it *badgerIterator) fail(err error) {
	if err != nil && it.err == nil {
		it.err, it.valid, it.value = fmt.Errorf("engine: value of key %q: %w", it.Key(), err), false, nil
	}
}

// take copies an item's value into the iterator's own buffer.
func (it *badgerIterator) take(item *badger.Item) {
	value, err := item.ValueCopy(it.value[:0])
	it.fail(err)
	it.value = value
}

func (it *badgerIterator) rewind() {
	if it.o.Reverse {
		it.before(it.o.Span.End)
		return
	}
	it.walk.Seek(it.o.Span.Start)
	it.findVisible()
}

func (it *badgerIterator) Next() {
	if !it.valid {
		return
	}
	defer it.checkMove(&it.key)
	if it.item != nil {
		it.key = append(it.key[:0], it.item.Key()...)
		if it.meter.next(it.engine, it.walk); it.takeNext() {
			return
		}
		it.skipVersions()
	}
	it.findVisible()
}

// takeNext takes the item that Badger's iterator stands on if it is the next record: a visible version, of another key
// than it.key, that the options select. It is a shortcut for skipVersions and findVisible that handles most records of
// a scan in half the time.
func (it *badgerIterator) takeNext() bool {
	if !it.walk.Valid() {
		return false
	}
	item := it.walk.Item()
	key, v := item.Key(), ids.Seq(item.Version())
	if v > it.o.Seq || bytes.Equal(key, it.key) || !it.o.inside(key) || !it.o.selects(v, item.IsDeletedOrExpired()) {
		return false
	}
	it.item = item
	return true
}

func (it *badgerIterator) Seek(key []byte) {
	if it.walk == nil || it.err != nil {
		return
	}
	defer it.checkMove(&key)
	switch {
	case it.o.Reverse:
		if end := it.o.Span.End; end == nil || bytes.Compare(key, end) < 0 {
			it.before(key)
		} else {
			it.before(end)
		}
	case bytes.Compare(key, it.o.Span.Start) < 0:
		it.rewind()
	default:
		it.walk.Seek(key)
		it.findVisible()
	}
}

// before positions the iterator on the last key below bound; nil is the end of all keys.
func (it *badgerIterator) before(bound []byte) {
	if bound == nil {
		it.ended = false
		it.walk.Rewind()
	} else {
		it.seekBefore(bound)
	}
	it.findVisible()
}

// seekBefore positions a reverse iteration on the last key below bound. Badger can only seek to "at or below", so it is
// given the largest key below bound. That key exists because the length of keys is limited.
func (it *badgerIterator) seekBefore(bound []byte) {
	it.seekBuf = appendBefore(it.seekBuf[:0], bound)
	// There is nothing below the first key. Badger would take an empty seek key for the end of all keys.
	if it.ended = len(it.seekBuf) == 0; !it.ended {
		it.walk.Seek(it.seekBuf)
	}
}

// appendBefore appends the largest storable key below bound, or nothing if there is none.
func appendBefore(dst, bound []byte) []byte {
	n := len(bound) - 1
	if n < 0 {
		return dst
	}
	dst = append(dst, bound[:n]...)
	if bound[n] == 0 {
		return dst
	}
	dst = append(dst, bound[n]-1)
	return append(dst, highest[:max(0, MaxKeyLen-len(dst))]...)
}

// highest is the largest key that can be stored.
var highest = bytes.Repeat([]byte{0xff}, MaxKeyLen)

// findVisible moves forward from the current item to the first key that the options select.
func (it *badgerIterator) findVisible() {
	it.valid, it.item = false, nil
	for it.err == nil && !it.ended && it.walk.Valid() && it.o.inside(it.walk.Item().Key()) {
		found := false
		if it.o.Reverse {
			found = it.pickBackward()
		} else {
			found = it.pickForward()
		}
		if found {
			it.valid = it.err == nil
			return
		}
	}
}

// pickForward chooses the visible version of the current key. If it returns false, Badger's iterator has moved.
func (it *badgerIterator) pickForward() bool {
	item := it.walk.Item()
	if v := ids.Seq(item.Version()); v <= it.o.Seq {
		if it.o.selects(v, item.IsDeletedOrExpired()) {
			it.item = item
			return true
		}
		it.skipKey()
		return false
	}
	it.later = lower(it.later, ids.Seq(item.Version()))
	if it.skipNewer(item.Key()) {
		return false // the iterator is on an older version of the key, or on another key
	}
	it.later = it.o.Seq + 1
	found := it.pickPoint()
	it.walk.Seek(keys.Next(it.key))
	return found
}

// skipKey moves past the current key.
func (it *badgerIterator) skipKey() {
	it.key = append(it.key[:0], it.walk.Item().Key()...)
	it.meter.next(it.engine, it.walk)
	it.skipVersions()
}

// skipVersions moves past the remaining versions of it.key.
func (it *badgerIterator) skipVersions() {
	for range maxSteps {
		if !it.onKey() {
			return
		}
		it.meter.next(it.engine, it.walk)
	}
	if it.onKey() {
		it.walk.Seek(keys.Next(it.key))
	}
}

// skipNewer walks over the versions of a key that are newer than o.Seq. It returns false if there are too many of them.
func (it *badgerIterator) skipNewer(key []byte) bool {
	it.key = append(it.key[:0], key...)
	for range maxSteps {
		it.meter.next(it.engine, it.walk)
		if !it.onKey() {
			return true
		}
		v := ids.Seq(it.walk.Item().Version())
		if v <= it.o.Seq {
			return true
		}
		it.later = lower(it.later, v)
	}
	return false
}

// pickBackward chooses the visible version of the current key, and moves past the key.
func (it *badgerIterator) pickBackward() bool {
	it.key = append(it.key[:0], it.walk.Item().Key()...)
	it.version = 0
	for range maxSteps {
		item := it.walk.Item()
		if v := ids.Seq(item.Version()); v <= it.o.Seq {
			it.version, it.deleted = v, item.IsDeletedOrExpired()
			it.take(item)
		} else {
			it.later = lower(it.later, v)
		}
		it.meter.next(it.engine, it.walk)
		if !it.onKey() {
			return it.version != 0 && it.o.selects(it.version, it.deleted)
		}
	}
	it.later = it.o.Seq + 1
	found := it.pickPoint()
	it.seekBefore(it.key)
	return found
}

// onKey says whether Badger's iterator is still on a version of it.key.
func (it *badgerIterator) onKey() bool {
	return it.walk.Valid() && bytes.Equal(it.walk.Item().Key(), it.key)
}

// pickPoint chooses the visible version of it.key by a point lookup, without walking over the other versions.
func (it *badgerIterator) pickPoint() bool {
	if it.pointTxn == nil {
		it.pointTxn = it.engine.db.NewTransactionAt(uint64(it.o.Seq), false)
	}
	p, err := lookup(it.pointTxn, it.key)
	if err != nil {
		it.err = fmt.Errorf("engine: iterate at key %q: %w", it.key, err)
		return false
	}
	it.value, it.version, it.deleted = p.value, p.version, p.deleted
	return p.version != 0 && it.o.selects(p.version, p.deleted)
}

func (it *badgerIterator) Close() {
	it.valid, it.item = false, nil
	if it.closed {
		return
	}
	it.closed = true
	if it.walk != nil {
		it.walk.Close()
		it.txn.Discard()
	}
	if it.pointTxn != nil {
		it.pointTxn.Discard()
	}
	it.engine.iterators.Add(-1)
}
