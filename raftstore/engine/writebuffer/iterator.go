package writebuffer

import (
	"bytes"

	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/raftstore/engine"
)

// iterator merges a table with an iterator over older writes. Where both have a visible version of a key, the table's
// is the newer one, or the same.
type iterator struct {
	o engine.IterOptions

	table   *table
	node    uint32 // the first one that is not passed; 0 at the end of the span
	nodeKey []byte

	older       engine.Iterator // returns tombstones too
	olderRecord engine.Record   // its Version is 0 at the end
	// olderLater is what older reported for its last move. That move may have crossed many keys of the table, and the
	// version may be between any two of them, so it is reported at each.
	olderLater ids.Seq

	valid           bool
	record          engine.Record
	onNode, onOlder bool // which of the two are on the current key
	later           ids.Seq
}

func newIterator(t *table, older engine.Iterator, o engine.IterOptions) *iterator {
	it := &iterator{o: o, table: t, older: older}
	it.start(nil)
	return it
}

func (it *iterator) Valid() bool           { return it.valid }
func (it *iterator) Key() []byte           { return it.record.Key }
func (it *iterator) Value() []byte         { return it.record.Value }
func (it *iterator) Version() ids.Seq      { return it.record.Version }
func (it *iterator) Deleted() bool         { return it.record.Deleted }
func (it *iterator) Record() engine.Record { return it.record }
func (it *iterator) Err() error            { return it.older.Err() }

func (it *iterator) Later() (seq ids.Seq) {
	seq, it.later = it.later, 0
	return seq
}

func (it *iterator) Next() {
	if it.valid {
		it.advance()
		it.findVisible()
	}
}

func (it *iterator) Seek(key []byte) {
	key = bytes.Clone(key) // it may be a buffer of older
	it.older.Seek(key)
	it.start(key)
}

func (it *iterator) Close() {
	it.valid = false
	it.older.Close()
}

// start finds the first record from a key on, or in the span if key is nil. REQUIRES: older is there already.
func (it *iterator) start(key []byte) {
	span := it.o.Span
	if it.o.Reverse {
		if key == nil || span.End != nil && bytes.Compare(key, span.End) > 0 {
			key = span.End
		}
		it.setNode(it.table.below(key))
	} else {
		if bytes.Compare(key, span.Start) < 0 {
			key = span.Start
		}
		it.setNode(it.table.from(key))
	}
	it.readOlder()
	it.findVisible()
}

// advance moves past the current key.
func (it *iterator) advance() {
	switch {
	case !it.onNode:
	case it.o.Reverse:
		it.setNode(it.table.below(it.nodeKey))
	default:
		it.setNode(it.table.next(it.node))
	}
	if it.onOlder {
		it.older.Next()
		it.readOlder()
	}
}

func (it *iterator) setNode(n uint32) {
	if it.node, it.nodeKey = n, it.table.key(n); !it.o.Span.Contains(it.nodeKey) {
		it.node = 0
	}
}

// readOlder is called after each move of older. An error ends the iteration, because records would be missing.
func (it *iterator) readOlder() {
	it.olderLater = it.older.Later()
	if it.older.Valid() {
		it.olderRecord = it.older.Record()
		return
	}
	it.olderRecord.Version = 0
	if it.older.Err() != nil {
		it.node = 0
	}
}

// findVisible moves on to the first key that the options select.
func (it *iterator) findVisible() {
	for ; ; it.advance() {
		it.noteLater(it.olderLater)
		it.onNode, it.onOlder = it.node != 0, it.olderRecord.Version != 0
		if it.valid = it.onNode || it.onOlder; !it.valid {
			return
		}
		if it.onNode && it.onOlder {
			order := bytes.Compare(it.nodeKey, it.olderRecord.Key)
			if it.o.Reverse {
				order = -order
			}
			it.onNode, it.onOlder = order <= 0, order >= 0
		}
		it.record.Version = 0
		if it.onOlder {
			it.record = it.olderRecord
		}
		if it.onNode {
			v, later := it.table.visible(it.node, it.o.Seq)
			it.noteLater(later)
			if v != 0 {
				it.record = it.table.record(it.node, v)
			}
		}
		if it.record.Version > it.o.Since && (it.o.Tombstones || !it.record.Deleted) {
			return
		}
	}
}

func (it *iterator) noteLater(seq ids.Seq) {
	if seq != 0 && (it.later == 0 || seq < it.later) {
		it.later = seq
	}
}
