package lsm

import (
	"bytes"
	"cmp"
	"math"
	"slices"
	"sort"

	"github.com/dgraph-io/badger/v4/skl"
	"github.com/dgraph-io/badger/v4/table"
	"github.com/dgraph-io/badger/v4/y"

	"github.com/locuskv/locus/raftstore/engine/internal/tablefile"
)

// MetaDeleted is Badger's flag of a tombstone.
const MetaDeleted = 1 << 0

// CursorOptions select the tables that a cursor reads. The cursor also returns entries of these tables that the options
// do not ask for.
type CursorOptions struct {
	Start, End []byte // a nil End is the end of all keys
	Since      uint64 // only versions above it are needed
	Reverse    bool
}

// Cursor merges the memtables and tables of the tree. It returns all versions of each key, newest first, or exactly the
// opposite order in reverse. It takes the place of Badger's iterator, which copies each key and value and passes it
// through a tree of two-way merges. Cursor copies whole blocks, and usually compares one key per entry.
//
// It is not safe for concurrent use.
type Cursor struct {
	// Entry is the current entry, or nil at the end and after damage. It is valid until the next call.
	*tablefile.Entry
	// Err reports damage in the table with the id Damaged.
	Err     error
	Damaged uint64

	reverse bool
	sources []source
	active  []*source // the sources that have an entry, in the order of these entries
}

// NewCursor returns a cursor without a position. It keeps its memtables and tables from being removed until it is closed.
//
// NB: entries move from the memtables down through the levels, and are added to their new place before they leave the
// old one. Sources are therefore collected in that order, so that an entry may be found twice but is never missed.
func (t *Tree) NewCursor(o CursorOptions) *Cursor {
	return t.newCursor(o, t.memTables.retain(nil), 0, len(t.levels))
}

// newCursor merges retained memtables and the levels in [from, to).
func (t *Tree) newCursor(o CursorOptions, lists []*skl.Skiplist, from, to int) *Cursor {
	c := &Cursor{reverse: o.Reverse}
	runs := make([][]*table.Table, 0, 16)
	for i := from; i < to; i++ {
		tables := t.levels[i].retain(nil, &o, i > 0)
		if i == 0 {
			for j := range tables { // they overlap
				runs = append(runs, tables[j:j+1])
			}
		} else if len(tables) > 0 {
			runs = append(runs, tables)
		}
	}
	c.sources = make([]source, 0, len(lists)+len(runs))
	for _, list := range lists {
		c.sources = append(c.sources, source{rank: len(c.sources), list: list.NewIterator()})
		list.DecrRef() // the iterator has its own reference
	}
	for _, run := range runs {
		c.sources = append(c.sources, source{rank: len(c.sources), tables: run, tree: t})
	}
	c.active = make([]*source, 0, len(c.sources))
	return c
}

// retain appends the tables of the level that a cursor needs, each with a reference. Unless the level is sorted, the
// newest comes first.
func (l level) retain(needed []*table.Table, o *CursorOptions, sorted bool) []*table.Table {
	below := func(tb *table.Table) bool { return bytes.Compare(y.ParseKey(tb.Biggest()), o.Start) < 0 }
	above := func(tb *table.Table) bool {
		return o.End != nil && bytes.Compare(y.ParseKey(tb.Smallest()), o.End) >= 0
	}
	l.RLock()
	defer l.RUnlock()
	tables := *l.tables
	if sorted {
		tables = tables[sort.Search(len(tables), func(i int) bool { return !below(tables[i]) }):]
		tables = tables[:sort.Search(len(tables), func(i int) bool { return above(tables[i]) })]
	}
	first := len(needed)
	for _, tb := range tables {
		if tb.MaxVersion() > o.Since && (sorted || !below(tb) && !above(tb)) {
			tb.IncrRef()
			needed = append(needed, tb)
		}
	}
	if !sorted {
		slices.Reverse(needed[first:])
	}
	return needed
}

// release drops references. That fails only if an obsolete file can't be deleted, which the next open does instead.
func release(tables []*table.Table) {
	for _, tb := range tables {
		_ = tb.DecrRef()
	}
}

// Seek moves to the first entry at or above a key. In reverse it moves to the last entry below the key, and nil is the
// end of all keys.
func (c *Cursor) Seek(key []byte) { c.seek(newTarget(key, math.MaxUint64)) }

// Find moves to the newest entry of a key at or below a version, and reports whether there is one. It always searches
// forward, so the next move of a reverse cursor must be a Seek.
func (c *Cursor) Find(key []byte, version uint64) bool {
	defer func(reverse bool) { c.reverse = reverse }(c.reverse)
	c.reverse = false
	target := newTarget(key, version)
	c.seek(target)
	return c.Entry != nil && bytes.Equal(c.Key, target.key)
}

func (c *Cursor) seek(target target) {
	c.active, c.Entry = c.active[:0], nil
	for i := range c.sources {
		s := &c.sources[i]
		c.active = slices.Insert(c.active, 0, s)
		if c.reverse {
			c.settle(s.seekLT(target))
		} else {
			c.settle(s.seekGE(target))
		}
	}
}

// Next moves to the next entry in the cursor's direction. REQUIRES: there is a current entry.
func (c *Cursor) Next() {
	s := c.active[0]
	if ok := s.step(c.reverse); !ok || len(c.active) > 1 && c.compare(s, c.active[1]) >= 0 {
		c.settle(ok)
	}
}

// settle restores the order of the active sources after the first has moved. ok says whether it still has an entry. Of
// two entries with the same key and version, that of the older source is skipped.
func (c *Cursor) settle(ok bool) {
	a, i := c.active, 0
	for ; ok && i+1 < len(a); i++ {
		order := c.compare(a[i], a[i+1])
		if order < 0 {
			break
		}
		if order > 0 || a[i].rank > a[i+1].rank {
			a[i], a[i+1] = a[i+1], a[i]
		}
		if order == 0 {
			ok = a[i+1].step(c.reverse)
		}
	}
	if !ok {
		if s := a[i]; s.Err != nil {
			c.Err, c.Damaged = s.Err, s.tables[s.table].ID()
		}
		c.active = slices.Delete(a, i, i+1)
	}
	c.Entry = nil
	if c.Err == nil && len(c.active) > 0 {
		c.Entry = &c.active[0].Entry
	}
}

func (c *Cursor) compare(a, b *source) int {
	if c.reverse {
		a, b = b, a
	}
	if order := bytes.Compare(a.Key, b.Key); order != 0 {
		return order
	}
	return cmp.Compare(b.Version, a.Version)
}

// Close releases the memtables and tables.
func (c *Cursor) Close() {
	for i := range c.sources {
		c.sources[i].close()
	}
	c.sources = nil
	c.active = nil
	c.Entry = nil
}
