package raftstore

import (
	"bytes"
	"slices"

	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/raftstore/internal/entry"
)

// Rows are records that a job writes, instead of visiting those that are there. A step writes the rows that lie behind the
// job's progress, and its entry has the new progress. So each row is written exactly once, and a step that is repeated
// does not overwrite what a user has changed since (rule H6).
type Rows struct {
	// Span is a part of the job's span. A step does nothing where the job's next key lies outside of it.
	Span keys.Span
	// List has all rows that the job has in Span, in the order of their keys. It is not changed.
	List []Row
}

// Row is a record that a job writes. Its key is global.
type Row struct{ Key, Value []byte }

// write writes the rows of a piece that are not done.
func (v *visit) write(p *progressPiece, rows *Rows) {
	if p.Next == nil || !rows.Span.Contains(p.Next) {
		return
	}
	left := keys.Span{Start: p.Next, End: rows.Span.End}.Intersect(p.span)
	first, _ := slices.BinarySearchFunc(rows.List, p.Next, func(r Row, key []byte) int { return bytes.Compare(r.Key, key) })
	for _, row := range rows.List[first:] {
		if !left.Contains(row.Key) {
			break
		}
		w := entry.DataWrite{Key: row.Key, Value: row.Value}
		if v.full() || v.keys > 0 && v.bytes+w.Size() > v.batch.q.r.store.opts.MaxCommandBytes || v.stops(v.batch.mayWrite(row.Key)) {
			p.Next, v.ended = row.Key, true
			return
		}
		v.batch.add([]entry.DataWrite{w})
		v.keys, v.bytes = v.keys+1, v.bytes+w.Size()
		p.Visited++
		p.Changed++
	}
	if p.Next = left.End; p.Next != nil && !p.span.Contains(p.Next) {
		p.Next = nil
	}
}
