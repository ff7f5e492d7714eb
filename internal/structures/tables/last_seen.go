package tables

import (
	"github.com/locuskv/locus/internal/structures/appfmt"
	"github.com/locuskv/locus/txn"
)

// Guess returns what the definition probably is. An operation needs that to find its partition.
func (t *Table) Guess() (s Spec, known bool) {
	d := t.lastSeen.Load()
	if t.mapping != nil {
		s = t.mapping.Spec
		s.Colocated = d != nil && d.Colocated // a program does not declare the layout
		return s, true
	}
	if d != nil {
		return d.spec, true
	}
	return Spec{}, false
}

// KeysOfGet returns the keys that Get probably reads: that of the record, and that of the definition or of the
// partition's copy. The Value of the definition is the last seen one, or nil.
func (t *Table) KeysOfGet(key []any) (record []byte, definition txn.Record, ok bool) {
	guess, known := t.Guess()
	if !known {
		return nil, definition, false
	}
	record, err := t.KeyOf(guess, key)

	_, definition.Key = t.definitionKey()
	if t.Partitioned() && !guess.Colocated {
		definition.Key = t.copies.place(t.partitionOfKey(guess, key))
	}
	if d := t.lastSeen.Load(); d != nil {
		definition.Value = d.raw
	}
	return record, definition, err == nil
}

// HomeOf returns a key in the group that probably has all that a query reads, or nil if there is no such group.
func (t *Table) HomeOf(q Query) []byte {
	guess, known := t.Guess()
	if guess.Colocated {
		return []byte(appfmt.Definitions) // every user of the keyspace may read this key
	}
	x := findIndex(guess.Indexes, q.Index)
	local := q.Index == Primary || x != nil && x.Local
	if !known || !t.Partitioned() || !local {
		return nil
	}
	return t.partitionOfKey(guess, q.Equal)
}

// Forget drops the guess after a failed read, because an outdated one may lead to a partition that the user may not read.
func (t *Table) Forget() { t.lastSeen.Store(nil) }
