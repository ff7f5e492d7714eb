package locks

import (
	"iter"
	"slices"

	"github.com/locuskv/locus/internal/base/ordered"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/record/keyrecord"
	"github.com/locuskv/locus/raftstore/internal/entry"
)

// Table has the locks of a range. A nil table has none, and can be read. Any number of goroutines may read a table that nobody
// changes, and one of them may call After.
type Table struct {
	byID      ordered.Map[string, *Lock]
	exclusive ordered.Map[string, *Lock] // by each of their keys
	shared    ordered.Map[string, *Lock] // those with spans, by id
}

// Len returns the number of locks.
func (t *Table) Len() int {
	if t == nil {
		return 0
	}
	return ordered.AsMap(&t.byID).Len()
}

// All yields the locks in the order of their ids.
func (t *Table) All() iter.Seq[*Lock] {
	return func(yield func(*Lock) bool) {
		if t != nil {
			ordered.AsMap(&t.byID).Scan(func(_ string, l *Lock) bool { return yield(l) })
		}
	}
}

// Add adds a lock, in place of the one with the same id.
func (t *Table) Add(l *Lock) {
	t.Remove(l.ID)
	ordered.AsMap(&t.byID).Set(string(l.ID), l)
	for _, key := range l.Writes {
		ordered.AsMap(&t.exclusive).Set(string(key), l)
	}
	if len(l.Reads) > 0 {
		ordered.AsMap(&t.shared).Set(string(l.ID), l)
	}
}

// Remove removes the lock with an id, if there is one.
func (t *Table) Remove(id []byte) {
	l, ok := ordered.AsMap(&t.byID).Delete(string(id))
	if !ok {
		return
	}
	for _, key := range l.Writes {
		ordered.AsMap(&t.exclusive).Delete(string(key))
	}
	ordered.AsMap(&t.shared).Delete(string(id))
}

// Find returns the lock with an id; nil if there is none.
func (t *Table) Find(id []byte) *Lock {
	if t == nil {
		return nil
	}
	l, _ := ordered.AsMap(&t.byID).Get(string(id))
	return l
}

// Holds reports whether a lock has not ended. A later lock with the same id is another one (rule T3).
func (t *Table) Holds(l *Lock) bool {
	found := t.Find(l.ID)
	return found != nil && found.Granted == l.Granted
}

// Exclusive returns the lock that has a key exclusively; nil if there is none.
func (t *Table) Exclusive(key []byte) *Lock {
	if t == nil {
		return nil
	}
	l, _ := ordered.AsMap(&t.exclusive).Get(string(key))
	return l
}

// ExclusiveIn returns the locks that have a key of a span exclusively.
func (t *Table) ExclusiveIn(span keys.Span) (found []*Lock) {
	if t == nil {
		return nil
	}
	var seen map[*Lock]bool
	ordered.AsMap(&t.exclusive).Ascend(string(span.Start), func(key string, l *Lock) bool {
		if span.End != nil && key >= string(span.End) {
			return false
		}
		if !seen[l] {
			if seen == nil {
				seen = make(map[*Lock]bool)
			}
			seen[l], found = true, append(found, l)
		}
		return true
	})
	return found
}

// Conflicts returns the locks that conflict with a claim. A lock may be there more than once.
func (t *Table) Conflicts(c *Claim) (found []*Lock) {
	if t.Len() == 0 {
		return nil
	}
	for _, key := range c.Writes {
		if l := t.Exclusive(key); l != nil {
			found = append(found, l)
		}
	}
	for _, span := range c.Reads {
		found = append(found, t.ExclusiveIn(span)...)
	}
	ordered.AsMap(&t.shared).Scan(func(_ string, l *Lock) bool {
		if slices.ContainsFunc(c.Writes, l.Reading) {
			found = append(found, l)
		}
		return true
	})
	return found
}

// After returns the table of a range with a span after an entry with these key records; nil if it is empty. It returns t itself
// if the entry changes no lock, and never changes what t shows.
func (t *Table) After(writes []entry.RecordWrite, span keys.Span) (*Table, error) {
	out := t
	for _, w := range writes {
		if keyrecord.Kind(w.Key[0]) != keyrecord.Lock {
			continue
		}
		if out == t {
			out = t.copy()
		}
		if w.Value == nil {
			out.Remove(w.Key[max(0, len(w.Key)-IDLen):])
			continue
		}
		r, err := keyrecord.Decode(w.Key, slices.Clone(w.Value)) // the lock must not keep its whole entry in memory
		if err != nil {
			return nil, err
		}
		l, err := FromRecord(r)
		if err != nil {
			return nil, err
		}
		if span.Contains(r.Key) { // otherwise it is the half of a lock that a split gives to the other range
			out.Add(l)
		}
	}
	if out.Len() == 0 {
		return nil, nil
	}
	return out, nil
}

func (t *Table) copy() *Table {
	if t == nil {
		return &Table{}
	}
	return &Table{
		byID: ordered.CopyMap(&t.byID), exclusive: ordered.CopyMap(&t.exclusive), shared: ordered.CopyMap(&t.shared),
	}
}

// Within returns a new table with the locks whose first keys are in a span.
func (t *Table) Within(span keys.Span) *Table {
	out := &Table{}
	for l := range t.All() {
		if span.Contains(l.Span().Start) {
			out.Add(l)
		}
	}
	return out
}
