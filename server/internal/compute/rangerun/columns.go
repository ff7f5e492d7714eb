package rangerun

import (
	"context"
	"sync"

	"github.com/locuskv/locus/internal/record/columns"
	"github.com/locuskv/locus/raftstore"
	"github.com/locuskv/locus/udf"
	"github.com/locuskv/locus/udf/host"
)

// columnsOnly is the name under which cells are read for their columns. No results are kept under it.
const columnsOnly = "columns"

// Sink takes packed batches. It may also implement columns.Accumulator.
type Sink interface {
	Add(ctx context.Context, batch []byte) error
}

// needsOf returns the fields that an accumulator, mapping or sink reads. It returns false if it only takes packed
// batches, if the request asks for less than a cell, or if cells have more than the request's table.
func (w *work) needsOf(consumer any) (columns.Needs, bool) {
	c, ok := consumer.(columns.Consumer)
	if !ok || w.mixed() || w.req.WorkBytes > 0 && w.req.WorkBytes < MinRemembered {
		return columns.Needs{}, false
	}
	return c.Needs()
}

var decoders = sync.Pool{New: func() any { return new(raftstore.Decoder) }}

func decode(chunk *raftstore.Chunk) error {
	d := decoders.Get().(*raftstore.Decoder)
	defer decoders.Put(d)
	return chunk.Decode(d)
}

// scanFor returns a scan of the span, whose batches have columns if the consumer takes them and they can be cached.
func (w *work) scanFor(consumer any) func(func(raftstore.Batch) bool) error {
	if len(w.req.Keys) > 0 {
		return w.scanSelected
	}
	return func(f func(raftstore.Batch) bool) error {
		needs, ok := w.needsOf(consumer)
		if !ok {
			return w.snapshot.Scan(w.span, w.layout.HeaderLen(), f)
		}
		cells, err := w.snapshot.Cells(w.span, w.layout.HeaderLen(), columnsOnly)
		if err != nil {
			return err
		}
		defer cells.Close()
		if !cells.Remembers() {
			return w.snapshot.Scan(w.span, w.layout.HeaderLen(), func(b raftstore.Batch) bool {
				b.Decoded = len(needs.Fields) > 0
				return f(b)
			})
		}
		for more := true; more && cells.Next(); {
			chunk, err := cells.Read(needs, func(raftstore.Batch) bool { return true })
			if err == nil {
				err = decode(chunk)
			}
			if err != nil {
				return err
			}
			for i := 0; more && i < chunk.Len(); i++ {
				b := chunk.Batch(i, i+1)
				more = b.Records == 0 || f(b)
			}
			chunk.Release()
		}
		return nil
	}
}

// addBatch passes the columns of a batch to a sink, or else its records.
func addBatch(ctx context.Context, to Sink, b raftstore.Batch) (err error) {
	if b.Block != nil {
		err = to.(columns.Accumulator).AddBlock(ctx, b.Block)
	} else if len(b.Packed) > 0 {
		err = to.Add(ctx, b.Packed)
	}
	if err != nil {
		logFailed(ctx, b)
	}
	return err
}

// mapBatch maps the columns of a batch, or else its records.
func mapBatch(ctx context.Context, m udf.Mapping, b raftstore.Batch) ([][]byte, error) {
	if b.Block != nil {
		return m.(columns.Mapping).MapBlock(ctx, b.Block)
	} else if len(b.Packed) == 0 {
		return nil, nil
	}
	return m.Map(ctx, b.Packed)
}

// recordsOf returns the packed records of a batch, and reads them if it only has columns.
func recordsOf(b raftstore.Batch) ([]byte, error) {
	if b.Packed != nil {
		return b.Packed, nil
	}
	return b.Block.Load()
}

// logFailed logs the keys of a batch on which a function has failed, if they can be read.
func logFailed(ctx context.Context, b raftstore.Batch) {
	if records, err := recordsOf(b); err == nil {
		host.LogFailedBatch(ctx, records)
	}
}

// tally counts the records that a function was given.
type tally struct {
	records, fromColumns, decoded int
	// Bytes of all records, of those that got their first columns, and of the others that came from the engine.
	size, first, cold int
}

func (t *tally) count(b raftstore.Batch) {
	t.records += b.Records
	t.size += b.Bytes
	if b.FromColumns {
		t.fromColumns += b.Records
	}
	if b.Decoded {
		t.decoded += b.Records
	}
	if b.First {
		t.first += b.Bytes
	} else if !b.Cached {
		t.cold += b.Bytes
	}
}

// report adds a tally to the answer and to the node's statistics.
func (w *work) report(t tally) {
	w.resp.Records += uint64(t.records)
	w.resp.Bytes += uint64(t.size)
	w.resp.FromColumns += uint64(t.fromColumns)
	w.resp.Decoded += uint64(t.decoded)
	w.warmedBytes += t.first
	w.runner.fromColumns.Add(uint64(t.fromColumns))
	w.runner.decoded.Add(uint64(t.decoded))
}

// Stats count the records of queries, and of functions that declare their fields.
type Stats struct {
	FromColumns uint64 // were read from cached columns
	Decoded     uint64 // had their fields decoded
}

// Stats returns the counts since the runner was made.
func (r *Runner) Stats() Stats { return Stats{r.fromColumns.Load(), r.decoded.Load()} }
