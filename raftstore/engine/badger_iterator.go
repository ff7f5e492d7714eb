package engine

import (
	"bytes"
	"time"

	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/raftstore/engine/internal/lsm"
)

// maxSteps is how many versions of one key an iterator walks over before it seeks. A seek costs about as much as a
// dozen steps, and a key that is written by every entry has tens of thousands of versions.
const maxSteps = 8

// badgerIterator reads all versions from Badger's tree and chooses the visible ones itself, because Badger's own choice
// hides tombstones and walks over every version of a hot key.
//
// Forward, the versions of a key come newest first, and the cursor stands on the current record. In reverse they come
// oldest first, so the cursor already stands on the next key. The record's value is then a copy, because the cursor
// reuses its buffers.
type badgerIterator struct {
	engine *Badger
	o      IterOptions
	walk   *lsm.Cursor
	read   int // bytes since the last request for read-ahead

	valid  bool
	record Record // its key is a copy
	value  []byte // the buffer for its value in reverse
	passed bool   // the cursor has left the versions of the record's key
	later  ids.Seq
	err    error
	closed bool
}

// NewIterator implements Engine.
func (b *Badger) NewIterator(o IterOptions) Iterator { return b.newIterator(o) }

func (b *Badger) newIterator(o IterOptions) *badgerIterator {
	b.iterators.Add(1)
	it := &badgerIterator{engine: b, o: o}
	if it.err = b.readable(o.Seq); it.err != nil {
		return it
	}
	it.walk = b.tables.pacer.tree.NewCursor(lsm.CursorOptions{Start: o.Span.Start, End: o.Span.End, Since: uint64(o.Since), Reverse: o.Reverse})
	if o.Reverse {
		it.walk.Seek(o.Span.End)
	} else {
		it.walk.Seek(o.Span.Start)
	}
	it.findVisible()
	return it
}

func (it *badgerIterator) Valid() bool      { return it.valid }
func (it *badgerIterator) Err() error       { return it.err }
func (it *badgerIterator) Key() []byte      { return it.record.Key }
func (it *badgerIterator) Value() []byte    { return it.record.Value }
func (it *badgerIterator) Version() ids.Seq { return it.record.Version }
func (it *badgerIterator) Deleted() bool    { return it.record.Deleted }
func (it *badgerIterator) Record() Record   { return it.record }
func (it *badgerIterator) Later() ids.Seq   { return takeSeq(&it.later) }

func (it *badgerIterator) Next() {
	if !it.valid {
		return
	}
	if !it.passed {
		it.step()
		if it.takeNext() {
			return
		}
		it.skipVersions()
	}
	it.findVisible()
}

// takeNext takes the cursor's entry if it is the next record: a visible version of another key, with a value, that the
// options select. It is a shortcut for skipVersions and findVisible that handles most records of a scan.
func (it *badgerIterator) takeNext() bool {
	e, r := it.walk.Entry, &it.record
	if e == nil || e.Meta&lsm.MetaDeleted != 0 {
		return false
	}
	v := ids.Seq(e.Version)
	if v > it.o.Seq || !it.o.selects(v, false) || bytes.Equal(e.Key, r.Key) || !it.o.inside(e.Key) || it.engine.damage.err() != nil {
		return false
	}
	r.Key = append(r.Key[:0], e.Key...)
	r.Value = e.Value
	r.Version = v
	r.Deleted = false
	return true
}

func (it *badgerIterator) Seek(key []byte) {
	if it.walk == nil || it.err != nil {
		return
	}
	switch span := it.o.Span; {
	case it.o.Reverse && span.End != nil && bytes.Compare(key, span.End) > 0:
		key = span.End
	case !it.o.Reverse && bytes.Compare(key, span.Start) < 0:
		key = span.Start
	}
	it.walk.Seek(key)
	it.findVisible()
}

// step advances the cursor, and asks for read-ahead if the iterator reads much.
func (it *badgerIterator) step() {
	if it.read += len(it.walk.Key) + len(it.walk.Value); it.read >= readAheadBytes {
		it.read = 0
		it.engine.tables.pacer.tree.ReadAhead(it.walk.Key, time.Now())
	}
	it.walk.Next()
}

// findVisible moves on from the cursor's entry to the first key that the options select.
func (it *badgerIterator) findVisible() {
	defer it.checkMove()
	for it.valid = false; !it.valid && it.walk.Entry != nil && it.o.inside(it.walk.Key); {
		it.record = Record{Key: append(it.record.Key[:0], it.walk.Key...)}
		if it.o.Reverse {
			it.pickBackward()
		} else {
			it.pickForward()
		}
		if it.valid = it.record.Version != 0 && it.o.selects(it.record.Version, it.record.Deleted); !it.valid && !it.passed {
			it.skipVersions()
		}
	}
}

// checkMove fails the iterator if it has met a bad block, because the record that it found may be an outdated version.
func (it *badgerIterator) checkMove() {
	it.err = it.engine.damage.err()
	if it.walk.Err != nil {
		it.err = it.engine.damage.failRead(it.walk.Damaged, it.walk.Err)
	}
	if it.err != nil {
		it.valid, it.record.Value = false, nil
	}
}

// pickForward chooses the visible version of the record's key, if there is one.
func (it *badgerIterator) pickForward() {
	for range maxSteps + 1 {
		if it.passed = !it.take(); !it.passed {
			return
		}
		it.step()
		if !it.onKey() {
			return
		}
	}
	it.passed = !it.pickPoint()
}

// pickBackward chooses the visible version of the record's key, if there is one, and moves past the key.
func (it *badgerIterator) pickBackward() {
	it.passed = true
	for range maxSteps {
		it.take()
		it.step()
		if !it.onKey() {
			return
		}
	}
	it.pickPoint()
	it.walk.Seek(it.record.Key)
}

// take makes the cursor's entry the record's version, unless it is too new.
func (it *badgerIterator) take() bool {
	e, r := it.walk.Entry, &it.record
	if ids.Seq(e.Version) > it.o.Seq {
		it.later = lower(it.later, ids.Seq(e.Version))
		return false
	}
	r.Value = e.Value
	r.Version = ids.Seq(e.Version)
	r.Deleted = e.Meta&lsm.MetaDeleted != 0
	switch {
	case r.Deleted:
		r.Value = nil
	case it.o.Reverse:
		it.value = append(it.value[:0], e.Value...)
		r.Value = nonNil(it.value)
	}
	return true
}

// skipVersions moves past the remaining versions of the record's key.
func (it *badgerIterator) skipVersions() {
	for range maxSteps {
		if !it.onKey() {
			return
		}
		it.step()
	}
	if it.onKey() {
		it.walk.Seek(keys.Next(it.record.Key))
	}
}

// onKey says whether the cursor is still on a version of the record's key.
func (it *badgerIterator) onKey() bool {
	return it.walk.Entry != nil && bytes.Equal(it.walk.Key, it.record.Key)
}

// pickPoint chooses the visible version of the record's key without walking over the other versions. It reports
// whether there is one.
func (it *badgerIterator) pickPoint() bool {
	it.later = it.o.Seq + 1
	return it.walk.Find(it.record.Key, uint64(it.o.Seq)) && it.take()
}

func (it *badgerIterator) Close() {
	it.valid, it.record.Value = false, nil
	if it.closed {
		return
	}
	it.closed = true
	if it.walk != nil {
		it.walk.Close()
	}
	it.engine.iterators.Add(-1)
}
