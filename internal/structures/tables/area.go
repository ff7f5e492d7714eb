package tables

import (
	"bytes"
	"slices"

	"github.com/locuskv/locus/tuple"
	"github.com/locuskv/locus/txn"
)

// The second element of a key in a partition is one of these tags, or the name of a table.
const (
	copyTag  = 0
	entryTag = 1
)

// afterAll sorts after all elements.
var afterAll = []byte{0xff}

// area is the part of a keyspace that holds one kind of keys of a table. It stores a logical key behind a mark or, if it
// is local, with the mark inserted after the first element. A local area is therefore spread over all partitions.
type area struct {
	keyspace string
	mark     []byte
	local    bool
	first    []byte // where a pass over the area begins
	// boundary is set for the records of a table that is being moved. The logical keys below it are still in the reserved
	// partition. That sorts first, so the stored keys have the order of the logical ones.
	boundary []byte
}

// recordsIn returns the area of the records if the table has a definition.
func (t *Table) recordsIn(s Spec) area {
	if !s.Colocated {
		return t.spread()
	}
	reserved := t.reserved(t.member)
	if s.boundary == nil {
		return reserved
	}
	both := t.spread()
	both.first, both.boundary = reserved.first, s.boundary
	return both
}

// reserved returns an area in the reserved partition.
func (t *Table) reserved(mark ...any) area {
	return area{keyspace: t.keyspace, mark: noPartition}.within(mark...)
}

// spread returns the area of the records unless the table is colocated. It recognizes the stored keys of both layouts.
func (t *Table) spread() area {
	if t.Partitioned() {
		return t.localArea(t.member)
	}
	return area{keyspace: t.keyspace}
}

func (t *prepared) localArea(mark ...any) area {
	return area{keyspace: t.keyspace, mark: tuple.MustPack(mark...), local: true, first: slices.Concat(noPartition, afterAll)}
}

// shared returns the table's part of its second keyspace.
func (t *Table) shared() area {
	a := area{keyspace: t.keyspace + IndexSuffix}
	if t.Partitioned() {
		return a.within(t.member)
	}
	return a
}

// entries returns the area of all local indexes, or of all others.
func (t *Table) entries(local bool) area {
	if local {
		return t.localArea(entryTag, t.member)
	}
	a := t.shared()
	a.first = a.place(tuple.MustPack(1)) // the lowest ID of an index
	return a
}

// within returns the part of an area whose mark goes on with elements.
func (a area) within(elements ...any) area {
	a.mark = slices.Concat(a.mark, tuple.MustPack(elements...))
	if !a.local {
		a.first = a.mark
	}
	return a
}

// place returns where a logical key is stored. It also places a prefix of whole elements.
func (a area) place(logical []byte) []byte { return a.bound(logical, nil) }

// bound is place for a bound of a span, whose elements may be followed by a suffix such as afterAll.
func (a area) bound(logical, suffix []byte) []byte {
	if !a.local {
		return slices.Concat(a.mark, logical, suffix)
	}
	if a.boundary != nil && bytes.Compare(slices.Concat(logical, suffix), a.boundary) < 0 {
		return slices.Concat(a.first, logical, suffix)
	}
	partition, rest, ok := tuple.Cut(logical, 1)
	if !ok {
		return suffix
	}
	return slices.Concat(partition, a.mark, rest, suffix)
}

// split returns the parts of a stored key before and after the mark, and whether the key is in the area.
func (a area) split(key []byte) (partition, rest []byte, ok bool) {
	if a.local {
		if partition, key, _ = tuple.Cut(key, 1); bytes.Equal(partition, noPartition) {
			partition = nil // it is no part of the logical key
		}
	}
	rest, ok = bytes.CutPrefix(key, a.mark)
	return partition, rest, ok
}

func (a area) contains(key []byte) bool {
	_, _, ok := a.split(key)
	return ok
}

// logical is the inverse of place. Its result may be a part of the key.
func (a area) logical(key []byte) []byte {
	partition, rest, _ := a.split(key)
	if partition == nil {
		return slices.Clip(rest)
	}
	return slices.Concat(partition, rest)
}

// holds reports whether a stored key is that of a logical key.
func (a area) holds(key, logical []byte) bool {
	partition, rest, inside := a.split(key)
	own, begins := bytes.CutPrefix(logical, partition)
	return inside && begins && bytes.Equal(own, rest)
}

// page reads up to s.Limit keys of a span like scan, and returns those in the area. If more is set, rest has yet to be
// read, even if the page is empty.
func (a area) page(r txn.Reader, s txn.Span, patience int) (found []txn.Record, rest txn.Span, more bool, err error) {
	found = make([]txn.Record, 0, min(s.Limit, usualRecords))
	size := 0
	rest, more, err = a.scan(r, s, patience, func(record txn.Record) bool {
		if !a.contains(record.Key) {
			return false
		}
		// A guest stops at the first record beyond pageBytes, which shows List that another page follows.
		full := size > pageBytes && isGuest(r)
		size += len(record.Value)
		found = append(found, record)
		return full
	})
	return found, rest, more, err
}

// from is page for a pass over the whole area. An empty start begins the pass. It returns where to continue, or nil at
// the end.
func (a area) from(r txn.Reader, start []byte, limit int) (found []txn.Record, next []byte, err error) {
	found, rest, more, err := a.page(r, a.rest(start, limit), longRun)
	if more {
		next = rest.Start
	}
	return found, next, err
}

// rest returns the span that a pass has yet to read from a key on.
func (a area) rest(start []byte, limit int) txn.Span {
	s := txn.Span{Start: later(start, a.first), Limit: limit}
	if !a.local {
		s.End = txn.Prefix(a.mark).End
	}
	return s
}

func later(a, b []byte) []byte { return slices.MaxFunc([][]byte{a, b}, bytes.Compare) }

// beyond returns the part of a span that a scan of the area has yet to read after a key.
func (a area) beyond(s txn.Span, key []byte) txn.Span {
	partition, _, whole := tuple.Cut(key, 1)
	own := slices.Concat(partition, a.mark)
	between := a.boundary != nil && bytes.Compare(key, a.place(a.boundary)) < 0 // the two layouts
	switch inside, below := !a.local || !whole || a.contains(key), bytes.Compare(key, own) < 0; {
	case inside && s.Reverse:
		s.End = key
	case inside:
		s.Start = slices.Concat(key, []byte{0})
	case between && s.Reverse:
		s.End = slices.Concat(a.first, afterAll)
	case between:
		s.Start = a.place(a.boundary)
	case s.Reverse && below:
		s.End = partition
	case s.Reverse:
		s.End = slices.Concat(own, afterAll)
	case below:
		s.Start = own
	default:
		s.Start = slices.Concat(partition, afterAll)
	}
	return s
}

// usualRecords is room for the result of most scans.
const usualRecords = 4

// collect reads a span, which must have a limit. No value in the result is nil.
func collect(r txn.Reader, keyspace string, s txn.Span) (records []txn.Record, _ error) {
	err := scanUntil(r, keyspace, s, func(record txn.Record) bool {
		records = append(records, record)
		return false
	})
	return records, err
}

// scanUntil passes the records of a span to last, until that returns true. No value is nil.
func scanUntil(r txn.Reader, keyspace string, s txn.Span, last func(txn.Record) bool) error {
	// A scan refuses a bound that is longer than any key. The next shorter one divides the keys in the same way.
	if len(s.End) > maxKeyBytes {
		s.End = txn.Prefix(s.End[:maxKeyBytes]).End
	}
	if len(s.Start) > maxKeyBytes {
		if s.Start = txn.Prefix(s.Start[:maxKeyBytes]).End; s.Start == nil {
			return nil
		}
	}
	if len(s.End) > 0 && bytes.Compare(s.Start, s.End) >= 0 {
		return nil
	}
	for record, err := range r.Scan(keyspace, s) {
		if err != nil {
			return err
		}
		if record.Value == nil || s.KeysOnly {
			record.Value = []byte{}
		}
		if last(record) {
			break
		}
	}
	return nil
}
