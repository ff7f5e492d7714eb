package writebuffer

import (
	"bytes"

	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/raftstore/engine"
)

// Get implements engine.Engine.
func (e *Engine) Get(key []byte, seq ids.Seq) ([]byte, ids.Seq, bool, error) {
	now := e.tables.Load()
	for _, t := range [...]*table{now.active, now.flushing} {
		if t == nil {
			continue
		}
		n := t.find(key)
		if v, _ := t.visible(n, seq); v != 0 {
			if err := e.readable(seq); err != nil {
				return nil, 0, false, err
			}
			r := t.record(n, v)
			return bytes.Clone(r.Value), r.Version, !r.Deleted, nil
		}
	}
	return e.base.Get(key, seq)
}

// readable makes the checks of the base for a read that does not reach it.
func (e *Engine) readable(seq ids.Seq) error {
	if d := ids.Seq(e.discard.Load()); seq < d {
		return &engine.DiscardedError{Seq: seq, Discard: d}
	}
	return e.base.Err()
}

// overlapping appends the tables that have keys in a span, newest first.
func (e *Engine) overlapping(out []*table, span keys.Span) []*table {
	now := e.tables.Load()
	for _, t := range [...]*table{now.active, now.flushing} {
		if t == nil {
			continue
		}
		if n := t.from(span.Start); n != 0 && span.Contains(t.key(n)) {
			out = append(out, t)
		}
	}
	return out
}

// NewIterator implements engine.Engine. If nothing is buffered in the span, it returns the base's own iterator.
func (e *Engine) NewIterator(o engine.IterOptions) engine.Iterator {
	return e.iterate(e.overlapping(make([]*table, 0, 2), o.Span), o)
}

func (e *Engine) iterate(tables []*table, o engine.IterOptions) engine.Iterator {
	if len(tables) == 0 {
		return e.base.NewIterator(o)
	}
	all := o
	all.Tombstones = true // otherwise it might walk over many of them that the caller never reaches
	return newIterator(tables[0], e.iterate(tables[1:], all), o)
}

// Versions implements engine.Engine.
func (e *Engine) Versions(span keys.Span, after, upTo ids.Seq, f func(engine.Record) bool) error {
	return e.versions(e.overlapping(nil, span), span, after, upTo, f)
}

// versions merges the versions of the first table into those of the other tables and the base.
func (e *Engine) versions(tables []*table, span keys.Span, after, upTo ids.Seq, f func(engine.Record) bool) error {
	if len(tables) == 0 {
		return e.base.Versions(span, after, upTo, f)
	}
	t := tables[0]
	n, more := t.from(span.Start), true
	yieldThrough := func(key []byte) bool {
		for ; more && n != 0 && bytes.Compare(t.key(n), key) <= 0 && span.Contains(t.key(n)); n = t.next(n) {
			for v, _ := t.visible(n, upTo); more && t.versions[v].seq > after; v = t.versions[v].older {
				more = f(t.record(n, v))
			}
		}
		return more
	}
	err := e.readable(after)
	if err == nil && after < t.after {
		// The base may have the table's versions too by now, so it is asked only for older ones.
		err = e.versions(tables[1:], span, after, min(upTo, t.after), func(r engine.Record) bool {
			more = yieldThrough(r.Key) && f(r)
			return more
		})
	}
	if err == nil {
		yieldThrough(endOfKeys)
	}
	return err
}
