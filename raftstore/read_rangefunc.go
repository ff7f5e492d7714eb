package raftstore

import (
	"sync"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/record/columns"
	"github.com/locuskv/locus/raftstore/internal/storefmt"
	"github.com/locuskv/locus/raftstore/scancache"
)

// openReadPoint is a readPoint that outlives its request, for functions. It implements View.
//
// Rule I12: Function results depend only on the data at their timestamp.
// The result of a read-only function or a range function at a timestamp depends only on its module, its arguments and
// the data at that timestamp. A call on a key can also depend on the time that it is given, which is the time at which
// it started.
//
// Without it: a function reads one account, a transfer is applied, and the function reads the other. Its sum was never
// true, and a second run at the same timestamp returns another one.
//
// Tests: TestD1AReadPointStaysAtItsSequence, TestC7SnapshotsJudgeByTheirTimestamp; the tests of udf.
type openReadPoint struct {
	*readPoint
	once *sync.Once
}

func (o openReadPoint) Timestamp() hlc.Timestamp { return o.at }

// Close releases the read point once, however often it is called. A second release would end the hold of another
// reader.
func (o openReadPoint) Close() { o.once.Do(o.release) }

func (o openReadPoint) Get(key []byte) ([]byte, bool, error) {
	if !o.desc.Span.Contains(key) {
		return nil, false, api.ErrNotOneGroup
	}
	if !o.valid.Contains(key) {
		return nil, false, o.mergedAway()
	}
	rec, found, err := o.record(key)
	if err != nil || !found || rec.Expired(o.at) {
		return nil, false, err
	}
	return rec.Data, true, nil
}

// Batch is a batch of records that a View passes to a callback.
type Batch struct {
	// Packed has the records. It is valid during the call only and must not be modified.
	Packed  []byte
	Records int // number of records in Packed
	// Expires is a timestamp before which none of the records expires; 0 if none ever does.
	Expires hlc.Timestamp
	// Cached: the records come from the scan cache, which is some hundred times as fast as the engine.
	Cached bool
	Bytes  int // size of the packed records

	// The remaining fields are set only by a Chunk.

	// Block has the columns of the records, if it is not nil. Packed may be nil then.
	Block *columns.Block
	End   []byte // the key at which the next batch begins
	// FromColumns says that all columns were cached, and Decoded that some fields have to be decoded for this reader.
	FromColumns, Decoded bool
	// First says that the records are decoded into the cache for the first time.
	First bool
}

// batch returns the records of the block.
func (b *block) batch() Batch {
	return Batch{Packed: b.Batch, Records: b.Records, Expires: b.Expires, Cached: b.cached, Bytes: len(b.Batch)}
}

func (o openReadPoint) Scan(span keys.Span, strip int, f func(Batch) bool) error {
	if err := o.covers(span); err != nil {
		return err
	}
	return o.blocks(storefmt.DataSpan(span), 1+strip, func(b block) bool { return len(b.Batch) == 0 || f(b.batch()) })
}

func (o openReadPoint) covers(span keys.Span) error {
	if !o.desc.Span.ContainsSpan(span) {
		return &api.EpochMismatchError{Range: o.r.id, Routes: o.r.store.routesOf(o.desc)}
	}
	if !o.valid.ContainsSpan(span) {
		return o.mergedAway()
	}
	return nil
}

// mergedAway returns the error for keys outside of the read point's valid span.
func (o openReadPoint) mergedAway() error {
	return &api.TimestampUnavailableError{Timestamp: o.at, Oldest: o.r.oldestHere(), Reason: "it is older than what a merge has kept"}
}

// Result is what a function has made of the records of a piece.
type Result = scancache.Result

// Cells reads a span of a View in pieces of about 1 MiB, and remembers what a function has made of them. Later readers
// find these results as long as nobody writes to the piece.
//
//	for cells.Next() {
//		if known, ok := cells.Known(); ok {
//			... // use known.Value
//			continue
//		}
//		err := cells.Scan(...)
//		cells.Keep(...)
//	}
//
// It is not safe for concurrent use. The caller must close it.
type Cells struct {
	point   *readPoint
	strip   int
	rest    keys.Span // of engine keys, behind the current piece
	cells   *scancache.Cells
	piece   scancache.Piece
	claimed int // bytes of records that were read for cacheable chunks
	// What was read of the piece:
	end    []byte
	bounds scancache.Bounds
	read   Result
}

// Cells begins to read a span. Results are found and kept under a name: equal names must stand for functions that make
// equal results of equal records. With an empty name nothing is remembered, and the span is one piece. The keys in
// batches lack their first strip bytes.
func (o openReadPoint) Cells(span keys.Span, strip int, name string) (*Cells, error) {
	if err := o.covers(span); err != nil {
		return nil, err
	}
	c := &Cells{point: o.readPoint, strip: 1 + strip, rest: storefmt.DataSpan(span)}
	c.cells = o.r.store.scans.BeginCells(c.rest, storefmt.DataSpan(o.desc.Span), name, o.seq, o.at)
	o.r.store.yield()
	return c, nil
}

// Close ends the reading.
func (c *Cells) Close() { c.cells.End() }

// Remembers reports whether results can be found and kept. If not, the span is one piece.
func (c *Cells) Remembers() bool { return c.cells != nil }

// Rule K6: A cell with a late write bypasses the cache.
// If a reader sees one of a cell's keys at a later sequence (rule T12), the cell is computed from its records and the
// result is not cached.
//
// Without it: a sum includes half of a transfer. Rules K1 and K4 also prevent this, so no test fails if only this rule
// is removed.
//
// Tests: TestK6LateWritesAreNotRemembered.

// Next moves to the next piece. It returns false at the end of the span.
func (c *Cells) Next() bool {
	if c.rest.Empty() {
		return false
	}
	c.piece = c.cells.Next(c.rest)
	known := keys.Span{Start: c.rest.Start, End: c.piece.KnownEnd}
	if c.piece.Known = c.piece.Known && len(c.point.lateIn(known)) == 0; c.piece.Known { // rule K6
		c.piece.Span = known
	}
	c.end, c.rest.Start = c.piece.Span.End, c.piece.Span.End
	c.bounds, c.read = scancache.Bounds{}, Result{}
	return true
}

// Known returns what the function has made of the piece before, if that is remembered.
func (c *Cells) Known() (Result, bool) { return c.piece.Result, c.piece.Known }

// Scan calls f with the records of the piece. If f returns false, or if the piece is larger than a cell may be, it ends
// there, and the next piece begins.
func (c *Cells) Scan(f func(Batch) (more bool)) error {
	return c.scan(true, func(b block) bool { return len(b.Batch) == 0 || f(b.batch()) })
}

// scan is Scan for blocks, including those without records. cache is as for readBlocks.
//
// Rule K3: Empty blocks also limit the validity of a result.
// Their bounds count although the function never sees them.
//
// Without it: a run at sequence 10 finds a span empty where a put at 12 is already applied, and its count is served to
// a reader at 13.
//
// Tests: TestK3…, here and in scancache.
func (c *Cells) scan(cache bool, f func(block) (more bool)) error {
	return c.point.readBlocks(c.piece.Span, c.strip, cache, func(b block) bool {
		c.end, c.rest.Start = b.end, b.end
		c.bounds.Narrow(b.Bounds) // also those of a block without records (rule K3)
		c.read.Records += b.Records
		c.read.Bytes += len(b.Batch)
		return f(b) && (c.piece.MaxBytes == 0 || c.read.Bytes < c.piece.MaxBytes)
	})
}

// TooSmall reports whether Keep would refuse what Scan has read so far only because it is too little.
func (c *Cells) TooSmall() bool { return c.piece.TooSmall(c.read.Bytes) }

// Keep remembers what the function has made of the records that Scan has read, if the cache has room and no write has
// come in between. The caller must not change the value later.
func (c *Cells) Keep(value []byte) {
	if len(c.point.lateIn(keys.Span{Start: c.piece.Span.Start, End: c.end})) > 0 {
		return // other readers at this sequence don't have these writes (rule K6)
	}
	c.point.r.store.yield()
	c.read.Value = value
	c.cells.Keep(&c.piece, c.end, c.bounds, c.read)
}

// Resume returns the key at which the next piece begins, or nil at the end of the span.
func (c *Cells) Resume() []byte {
	if c.rest.Empty() {
		return nil
	}
	return c.rest.Start[1:]
}
