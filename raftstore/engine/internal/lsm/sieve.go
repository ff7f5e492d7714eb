package lsm

import (
	"bytes"
	"cmp"
	"slices"
	"time"

	"github.com/dgraph-io/badger/v4/table"
	"github.com/dgraph-io/badger/v4/y"

	"github.com/locuskv/locus/raftstore/engine/internal/tablefile"
)

// Sieve tells which entries of a reserved table are dead: replaced versions, and tombstones that hide nothing in a
// lower level. The caller sets the first group of fields, and All sets the second.
type Sieve struct {
	Tree    *Tree
	Level   int
	Table   *table.Table
	Version uint64        // entries above it are never dead
	Discard func() uint64 // the current discard sequence, which is at least Version

	KeptTombstone bool // a tombstone at or below Version is not dead yet
	// Err reports damage in the table with the id Damaged.
	Err     error
	Damaged uint64
}

// All yields each entry, and whether it is dead. The results count only if Err is nil afterwards.
//
// NB: a compaction may already have dropped an entry's successor, and left only a version above s.Version. So any
// version up to the discard sequence counts as a replacement, and that sequence is read after the tables are collected.
func (s *Sieve) All(yield func(e *tablefile.Entry, dead bool) bool) {
	span := CursorOptions{
		Start: y.ParseKey(s.Table.Smallest()),
		End:   slices.Concat(y.ParseKey(s.Table.Biggest()), []byte{0}),
	}
	t := s.Tree
	above := t.newCursor(span, nil, 0, s.Level)
	own := t.newCursor(span, nil, s.Level, s.Level+1)
	below := t.newCursor(span, nil, s.Level+1, len(t.levels))
	for _, c := range []*Cursor{above, own, below} {
		c.Seek(span.Start)
		defer func() {
			s.Err = cmp.Or(s.Err, c.Err)
			s.Damaged = cmp.Or(s.Damaged, c.Damaged)
			c.Close()
		}()
	}

	discard := s.Discard()
	var replaced []byte // the last key that had a version at or below discard, which replaces its older versions
	for n := 0; own.Entry != nil; n++ {
		if n%1024 == 0 {
			t.ReadAhead(own.Key, time.Now())
		}

		dead := false
		if own.Version <= s.Version {
			// The entry is dead if this table or a level above has a newer version. An equal version does not count:
			// it is the same entry, because a compaction adds its outputs before it removes its inputs.
			dead = bytes.Equal(own.Key, replaced) || above.advance(own.Key, discard) > own.Version
			if !dead && own.Meta&MetaDeleted != 0 {
				// A tombstone is also dead if no level below has an older version for it to hide.
				dead = below.advance(own.Key, own.Version-1) == 0
				s.KeptTombstone = s.KeptTombstone || !dead
			}
		}
		if own.Version <= discard {
			replaced = append(replaced[:0], own.Key...)
		}

		if !yield(own.Entry, dead) {
			return
		}
		own.Next()
	}
}

// advance moves the cursor forward to a key, and returns the key's newest version at or below version, or 0.
//
// REQUIRES: the keys of successive calls ascend.
func (c *Cursor) advance(key []byte, version uint64) uint64 {
	const seekSteps = 32 // a seek costs about as much as this many calls of Next
	for n := 0; c.Entry != nil; n++ {
		switch order := bytes.Compare(c.Key, key); {
		case order > 0:
			return 0
		case order == 0 && c.Version <= version:
			return c.Version
		case n < seekSteps:
			c.Next()
		default:
			c.seek(newTarget(key, version))
		}
	}
	return 0
}
