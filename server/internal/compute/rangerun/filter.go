package rangerun

import (
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/record/packed"
	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/raftstore"
	"github.com/locuskv/locus/udf/operators"
)

// CompileFilter compiles a condition for the records of a keyspace. It returns nil if the condition is empty. The
// result takes global keys, and is not safe for concurrent use.
func CompileFilter(where string, l keys.Layout) (func(key, value []byte) (bool, error), error) {
	if where == "" {
		return nil, nil
	}
	f, err := operators.NewFilter(where)
	if err != nil {
		return nil, err
	}
	return func(key, value []byte) (bool, error) { return f.Match(key[l.HeaderLen():], value) }, nil
}

// owner returns a function that reports whether a key belongs to the request's table. If the name of the table is
// invalid, no key does.
func (w *work) owner() func(key []byte) bool {
	if t, err := tables.Open("keyspace:" + w.req.Table); err == nil {
		return t.Owns
	}
	return func([]byte) bool { return false }
}

// mixed reports whether the request is for a table, and its span may have other keys too.
func (w *work) mixed() bool {
	shared, _ := w.layout.Decode(w.span.Prefix())
	return w.req.Table != "" && !w.owner()(shared)
}

// ofTable returns the records of a batch that the function may see, which can be none. The result has the size and the
// end of the whole batch, so that the work advances.
func (w *work) ofTable(b raftstore.Batch) raftstore.Batch {
	if !w.mixed() {
		return b
	}

	kept := raftstore.Batch{Bytes: b.Bytes, End: keys.Next(w.layout.Encode(lastKey(b.Packed)))}
	owns := w.owner()
	for r := packed.NewReader(b.Packed); r.Next(); {
		if owns(r.Key()) {
			kept.Packed = append(kept.Packed, r.Record()...)
			kept.Records++
		}
	}
	return kept
}
