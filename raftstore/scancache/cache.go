package scancache

import (
	"bytes"
	"math"
	"math/rand/v2"
	"sync"

	"github.com/locuskv/locus/internal/base/ordered"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/raftstore/engine"
)

const (
	// maxSteps bounds how many ended blocks Find checks for one that suits the reader, and how many open blocks it
	// checks for the end of a gap. A block that it misses costs time, not correctness.
	maxSteps = 8
	// maxWrites bounds the number of written keys that are recorded during a scan. If there are more, the part of the
	// span behind the lowest maxWrites keys is not cached.
	maxWrites = 4096
	// minBytes is the smallest useful cache.
	minBytes = 64 << 10
	// One block may take 1/blockShare of the cache, and all ended blocks together 1/endedShare.
	blockShare, endedShare = 8, 4
)

// Stats are totals since New; Bytes and Blocks are current values.
type Stats struct {
	Hits, Misses int64 // calls of Find that returned a block, or none; a cell with all wanted columns is a hit too
	Added        int64
	Ended        int64 // blocks that were ended by a write
	Evicted      int64
	Bytes        int64 // of the blocks
	Blocks       int64
	Remembered   int64 // pieces whose result was known
	CellBytes    int64 // memory of the cells and their results
	ColumnBytes  int64 // memory of the columns
}

// Cache is safe for concurrent use. A nil one keeps nothing.
type Cache struct {
	maxBytes int64
	data     byte // the first byte of the engine keys that are cached
	cellSize int  // about how many bytes of records a cell has

	mu struct {
		sync.Mutex
		rand  *rand.Rand
		open  *ordered.Set[*block] // open blocks by start; disjoint
		past  *ordered.Set[*block] // ended blocks by start, then by age
		live  []*block             // the blocks of open, in no order
		ended []*block             // the blocks of past, in no order
		// endedBytes is the size of all ended blocks.
		endedBytes int64
		born       uint64
		fills      []*Fill
		probe      block               // reused as a key for tree searches
		cells      *ordered.Set[*cell] // by start; disjoint
		tables     []*cell             // the cells that have columns, in no order
		probeCell  cell
		stats      Stats
	}
}

// block is a cached engine.Block.
type block struct {
	span     keys.Span
	batch    []byte
	records  int
	prefixes []engine.Prefix
	strip    int
	Bounds   // To is 0 while the block is open
	born     uint64
	at       int // index in live or ended
}

// New makes a cache of at most maxBytes for the keys whose engine keys begin with the byte data; below 64 KiB it keeps
// nothing. A cell has about cellSize bytes of records. The seed decides what is evicted.
func New(maxBytes int64, cellSize int, data byte, seed uint64) *Cache {
	if maxBytes < minBytes {
		return nil
	}
	c := &Cache{maxBytes: maxBytes, data: data, cellSize: cellSize}
	c.mu.rand = rand.New(rand.NewPCG(seed, seed>>1))
	c.mu.open = ordered.NewSet(func(a, b *block) bool { return bytes.Compare(a.span.Start, b.span.Start) < 0 })
	c.mu.past = ordered.NewSet(func(a, b *block) bool {
		if n := bytes.Compare(a.span.Start, b.span.Start); n != 0 {
			return n < 0
		}
		return a.born < b.born
	})
	c.mu.cells = ordered.NewSet(func(a, b *cell) bool { return bytes.Compare(a.span.Start, b.span.Start) < 0 })
	return c
}

// Part is the part of a block that lies in a span.
type Part struct {
	Batch   []byte // shared with the cache, and must not be changed; it may be empty
	Records int
	Bounds  // of the whole block
}

// Find returns the records at the beginning of a span that a reader at seq finds, if it judges expiry at the timestamp
// at. next is where the cached part ends: the end of the span, or a key before it. If ok is false, the cache has
// nothing for this reader between the start of the span and next. strip is the number of leading bytes of the engine
// keys that batches leave out.
func (c *Cache) Find(span keys.Span, seq ids.Seq, at hlc.Timestamp, strip int) (part Part, next []byte, ok bool) {
	if c == nil {
		return Part{}, span.End, false
	}
	c.mu.Lock()
	b, gap := c.find(span, seq, at, strip)
	if b != nil {
		c.mu.stats.Hits++
	} else {
		c.mu.stats.Misses++
	}
	c.mu.Unlock()
	if b == nil {
		return Part{}, gap, false
	}
	part, next = b.within(span)
	return part, next, true
}

// find is Find without the statistics. REQUIRES: mu.
func (c *Cache) find(span keys.Span, seq ids.Seq, at hlc.Timestamp, strip int) (found *block, gap []byte) {
	if b := c.holder(span.Start); b != nil && b.shows(seq, at, strip) {
		return b, nil
	}
	steps := 0
	c.mu.probe = block{span: span, born: math.MaxUint64}
	ordered.AsSet(c.mu.past).Descend(&c.mu.probe, func(b *block) bool {
		if b.span.Contains(span.Start) && b.shows(seq, at, strip) {
			found = b
		}
		steps++
		return found == nil && steps < maxSteps
	})
	if found != nil {
		return found, nil
	}
	gap, steps = span.End, 0
	ordered.AsSet(c.mu.open).Ascend(&c.mu.probe, func(b *block) bool {
		steps++
		switch {
		case !span.Contains(b.span.Start):
			return false
		case !bytes.Equal(b.span.Start, span.Start) && b.shows(seq, at, strip):
			gap = b.span.Start
			return false
		case steps == maxSteps:
			gap = b.span.Start // the caller searches again from here
			return false
		}
		return true
	})
	return nil, gap
}

// holder returns the open block that contains a key, or nil.
func (c *Cache) holder(key []byte) (found *block) {
	c.mu.probe.span.Start = key
	ordered.AsSet(c.mu.open).Descend(&c.mu.probe, func(b *block) bool {
		if b.span.Contains(key) {
			found = b
		}
		return false
	})
	return found
}

// shows says whether the block's content is what the reader finds in its span.
func (b *block) shows(seq ids.Seq, at hlc.Timestamp, strip int) bool {
	return b.strip == strip && b.Admit(seq, at)
}

// Applied reports batches that were committed to the engine. REQUIRES: no reader can see them yet, and calls come in
// the order of the sequences.
func (c *Cache) Applied(batches []engine.Batch) {
	if c == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if ordered.AsSet(c.mu.open).Len() == 0 && len(c.mu.fills) == 0 && ordered.AsSet(c.mu.cells).Len() == 0 {
		return
	}
	for i := range batches {
		for j := range batches[i].Ops {
			if key := batches[i].Ops[j].Key; len(key) > 0 && key[0] == c.data {
				c.write(key, batches[i].Seq)
			}
		}
	}
}

func (c *Cache) write(key []byte, seq ids.Seq) {
	if b := c.holder(key); b != nil {
		c.drop(b)
		b.To = seq
		c.keep(b)
		c.mu.stats.Ended++
	}
	// Rule K4: A write to a cell drops its results.
	// It does so before the write becomes visible, even if no blocks are cached.
	//
	// Without it: the blocks of a cell are evicted, a put changes one of its keys, and a later reader receives the sum
	// from before the put.
	//
	// Tests: TestK4….
	if l := c.cellOf(key); l != nil {
		c.forget(l)
	}
	for _, f := range c.mu.fills {
		f.record(key, seq)
	}
}

// keep adds a block to its tree. If there are too many ended blocks, it evicts some of them at once, so that no single
// write pays for all of them.
func (c *Cache) keep(b *block) {
	tree, list := c.mu.open, &c.mu.live
	if b.To != 0 {
		tree, list = c.mu.past, &c.mu.ended
		c.mu.endedBytes += b.size()
	}
	ordered.AsSet(tree).Set(b)
	b.at = len(*list)
	*list = append(*list, b)
	c.mu.stats.Bytes += b.size()
	c.mu.stats.Blocks++
	for c.mu.endedBytes > c.maxBytes/endedShare {
		c.evict(c.mu.ended)
	}
}

// drop removes a block from its tree.
func (c *Cache) drop(b *block) {
	tree, list := c.mu.open, &c.mu.live
	if b.To != 0 {
		tree, list = c.mu.past, &c.mu.ended
		c.mu.endedBytes -= b.size()
	}
	ordered.AsSet(tree).Delete(b)
	l := *list
	last := l[len(l)-1]
	l[b.at], last.at = last, b.at
	l[len(l)-1] = nil
	*list = l[:len(l)-1]
	c.mu.stats.Bytes -= b.size()
	c.mu.stats.Blocks--
}

// makeRoom evicts blocks until there is room for size bytes.
func (c *Cache) makeRoom(size int64) {
	for c.mu.stats.Bytes+c.mu.stats.CellBytes+c.mu.stats.ColumnBytes+size > c.maxBytes {
		if len(c.mu.ended) > 0 {
			c.evict(c.mu.ended)
		} else {
			c.evict(c.mu.live)
		}
	}
}

func (c *Cache) evict(list []*block) {
	c.drop(list[c.mu.rand.IntN(len(list))])
	c.mu.stats.Evicted++
}

// Stats returns the cache's statistics.
func (c *Cache) Stats() Stats {
	if c == nil {
		return Stats{}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.stats
}
