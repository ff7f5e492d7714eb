package raftstore

import (
	"bytes"
	"slices"
	"sync"

	"github.com/locuskv/locus/internal/base/invariant"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/record/columns"
	"github.com/locuskv/locus/raftstore/scancache"
)

// Chunk is a piece that was read for a function that takes columns. It has cached columns, records that remain to be
// decoded, or both. Another goroutine may use it while Cells reads the next pieces. It is valid until the View is
// closed.
type Chunk struct {
	cells   *Cells
	fields  []columns.Field
	ticket  scancache.Ticket
	outline *scancache.Outline
	columns []*columns.Column // nil for each field that is not decoded
	decoded bool              // the cache lacked columns
	engine  bool              // some records came from the engine
	first   bool              // the chunk has become a new cell
	records [][]byte          // one batch for each mark; nil if the columns are enough
	buffers []*[]byte
}

// batchBuffers holds empty buffers for packed batches.
var batchBuffers = sync.Pool{New: func() any { return new(make([]byte, 0, packedBytes)) }}

const (
	// uncachedChunkBytes is the size of a chunk in a store without a scan cache.
	uncachedChunkBytes = 1 << 20
	// longScanBytes is how much a reader decodes into the cache before it stops caching the records of new cells too.
	// Later readers will mostly use the columns.
	longScanBytes = 2 << 20
)

// Read takes the place of Scan for a function that takes columns. If records have to be read, it calls more with each
// batch, and ends the piece there if that returns false.
func (c *Cells) Read(needs columns.Needs, more func(Batch) bool) (*Chunk, error) {
	k := &Chunk{cells: c, fields: needs.Fields, columns: make([]*columns.Column, len(needs.Fields)), decoded: true}
	shared := c.Remembers() && len(c.point.lateIn(c.piece.Span)) == 0 // rule K6
	var cached *scancache.Outline
	var found []*columns.Column
	if shared {
		cached, found = c.cells.Columns(&c.piece, needs.Fields, c.strip)
	}
	complete := cached != nil && !slices.Contains(found, nil)
	k.outline = cached
	if !complete || needs.Records {
		finished, err := k.readRecords(more)
		if err != nil {
			k.Release()
			return nil, err
		}
		shared = shared && finished
	}
	span := keys.Span{Start: c.piece.Span.Start, End: c.end}
	if cached != nil && span.Equal(keys.Span{Start: cached.Start, End: cached.Marks[len(cached.Marks)-1].Key}) {
		k.columns, k.decoded = found, !complete
	} else if complete {
		return k, k.takePart(cached, found, span)
	}
	if shared {
		c.point.r.store.yield()
		k.ticket = c.cells.Claim(&c.piece, c.end, k.outline.Bounds, k.mark(k.Len()).Bytes)
		if k.Cacheable() {
			c.claimed += c.read.Bytes
			k.first = c.piece.New()
		}
	}
	return k, nil
}

// readRecords reads the records of the piece, and reports whether more has let it finish.
func (k *Chunk) readRecords(more func(Batch) bool) (finished bool, err error) {
	c := k.cells
	k.outline, finished = &scancache.Outline{Start: c.piece.Span.Start, Strip: c.strip}, true
	if !c.Remembers() {
		c.piece.MaxBytes = uncachedChunkBytes
	}
	err = c.scan(c.claimed < longScanBytes || !c.piece.New(), func(b block) bool {
		if !b.cached { // the scan reuses its buffer
			buf := batchBuffers.Get().(*[]byte)
			b.Batch = append(*buf, b.Batch...)
			k.buffers = append(k.buffers, buf)
			k.engine = true
		}
		k.records = append(k.records, b.Batch)
		k.outline.Marks = append(k.outline.Marks, scancache.Mark{Key: b.end, Records: c.read.Records, Bytes: c.read.Bytes})
		finished = more(b.batch()) || bytes.Equal(b.end, c.piece.Span.End)
		return finished
	})
	k.outline.Bounds = c.bounds
	return finished, err
}

// takePart takes the part of a cell's columns that lies in a span.
func (k *Chunk) takePart(cell *scancache.Outline, list []*columns.Column, span keys.Span) error {
	from, err := k.cells.locate(cell, span.Start)
	if err != nil {
		return err
	}
	to, err := k.cells.locate(cell, span.End)
	if err != nil {
		return err
	}
	for i, column := range list {
		k.columns[i] = column.Slice(from.Records, to.Records)
	}
	k.decoded = false
	if k.records != nil {
		return nil
	}
	marks := slices.DeleteFunc(slices.Clone(cell.Marks), func(m scancache.Mark) bool { return !span.Contains(m.Key) })
	marks = append(marks, to)
	for i := range marks {
		marks[i].Records -= from.Records
		marks[i].Bytes -= from.Bytes
	}
	k.outline = &scancache.Outline{Bounds: cell.Bounds, Start: span.Start, Marks: marks}
	return nil
}

// locate returns the position of a key in a cell. It counts the records of at most one batch.
func (c *Cells) locate(cell *scancache.Outline, key []byte) (scancache.Mark, error) {
	at := scancache.Mark{Key: cell.Start}
	for _, m := range cell.Marks {
		if bytes.Compare(m.Key, key) <= 0 {
			at = m
		}
	}
	err := c.point.atSeq(c.point.seq).blocks(keys.Span{Start: at.Key, End: key}, c.strip, func(b block) bool {
		at.Records, at.Bytes = at.Records+b.Records, at.Bytes+len(b.Batch)
		return true
	})
	at.Key = key
	return at, err
}

// KeepAll remembers what the function has made of all records of consecutive chunks, which must be cacheable. It may be
// called by any goroutine. The caller must not change the value later.
func (c *Cells) KeepAll(chunks []*Chunk, value []byte) {
	tickets := make([]scancache.Ticket, len(chunks))
	bounds := scancache.Bounds{}
	result := Result{Value: value}
	for i, k := range chunks {
		end := k.mark(k.Len())
		tickets[i] = k.ticket
		result.Records = result.Records + end.Records
		result.Bytes = result.Bytes + end.Bytes
		bounds.Narrow(k.outline.Bounds)
	}
	c.cells.KeepAll(tickets, bounds, result)
}

// Cacheable reports whether the chunk is a whole cell that had not been written to when it was read.
func (k *Chunk) Cacheable() bool { return k.ticket.Issued() }

// HoldsRecords reports whether the chunk keeps its records in memory until it is released.
func (k *Chunk) HoldsRecords() bool { return k.records != nil }

// Len returns the number of batches.
func (k *Chunk) Len() int { return len(k.outline.Marks) }

// mark returns the position at which a batch begins.
func (k *Chunk) mark(batch int) scancache.Mark {
	if batch == 0 {
		return scancache.Mark{Key: k.outline.Start}
	}
	return k.outline.Marks[batch-1]
}

// Decode decodes and caches the columns that a cacheable chunk lacks. It leaves other chunks as they are, because a
// function decodes records faster if nothing has to be kept.
func (k *Chunk) Decode(d *Decoder) error {
	if !k.decoded || !k.Cacheable() {
		return nil
	}
	var missing []columns.Field
	for i, f := range k.fields {
		if k.columns[i] == nil {
			missing = append(missing, f)
		}
	}
	made, err := d.decode(missing, k.records)
	if err != nil {
		return err
	}
	for i := range k.columns {
		if k.columns[i] == nil {
			k.columns[i], made = made[0], made[1:]
		}
		invariant.Check(k.columns[i].Len() == k.mark(k.Len()).Records, "K7: a column has other records than its cell")
	}
	k.outline.Sample = bytes.Clone(columns.SampleOf(k.records[0]))
	k.cells.cells.KeepColumns(k.ticket, k.outline, k.fields, k.columns)
	return nil
}

// HasColumns reports whether the chunk has the columns of all fields. If not, it has its records.
func (k *Chunk) HasColumns() bool { return !slices.Contains(k.columns, nil) }

// Describe returns the batches [from, to) as one, without their records and columns.
func (k *Chunk) Describe(from, to int) Batch {
	start, end := k.mark(from), k.mark(to)
	return Batch{
		Records: end.Records - start.Records, Bytes: end.Bytes - start.Bytes, End: end.Key[1:],
		Expires: k.outline.Expires, Cached: !k.engine, Decoded: k.decoded && len(k.fields) > 0, FromColumns: !k.decoded, First: k.first,
	}
}

// Batch returns the batches [from, to) as one. Only a single batch has packed records, and only if the chunk holds them.
func (k *Chunk) Batch(from, to int) Batch {
	b := k.Describe(from, to)
	start := k.mark(from)
	end := k.mark(to)
	if k.records != nil && to == from+1 {
		b.Packed = k.records[from]
	}
	if !k.HasColumns() {
		return b
	}
	b.Block = &columns.Block{
		Len: b.Records, Columns: k.columns, Records: b.Packed, Start: start.Key, Sample: k.outline.Sample,
	}
	b.Block.Load = func() (records []byte, err error) {
		err = k.cells.point.blocks(keys.Span{Start: start.Key, End: end.Key}, k.cells.strip, func(b block) bool {
			records = append(records, b.Batch...)
			return true
		})
		return records, err
	}
	if to-from < k.Len() {
		b.Block.Columns = make([]*columns.Column, len(k.columns))
		for i, column := range k.columns {
			b.Block.Columns[i] = column.Slice(start.Records, end.Records)
		}
	}
	return b
}

// Release lets other readers reuse the memory of the chunk's records. Calling it is optional.
func (k *Chunk) Release() {
	for _, buf := range k.buffers {
		batchBuffers.Put(buf)
	}
	k.records, k.buffers = nil, nil
}

// Decoder keeps the buffers for decoding from one chunk to the next. The zero value is ready for use by one goroutine at
// a time.
type Decoder struct {
	fields  []columns.Field
	builder *columns.Builder
}

func (d *Decoder) decode(fields []columns.Field, batches [][]byte) ([]*columns.Column, error) {
	if d.builder == nil || !slices.Equal(d.fields, fields) {
		d.fields, d.builder = fields, columns.NewBuilder(fields)
	}
	for _, batch := range batches {
		if err := d.builder.Add(batch); err != nil {
			d.builder.Reset()
			return nil, err
		}
	}
	return d.builder.Finish(), nil
}
