package scancache

import (
	"bytes"
	"slices"

	"github.com/locuskv/locus/internal/base/invariant"
	"github.com/locuskv/locus/internal/base/ordered"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/record/packed"
	"github.com/locuskv/locus/raftstore/engine"
)

// Fill is a scan of the engine whose blocks are offered to the cache. A nil Fill keeps nothing.
type Fill struct {
	c *Cache
	// span is the part that has not been added yet and may still be cached.
	span keys.Span
	// writes holds the first write to each key of span since Begin; nil if there were none.
	writes *ordered.Set[keyWrite]
}

type keyWrite struct {
	key []byte
	seq ids.Seq
}

// Begin is called before the scan of a span. The caller must call End.
func (c *Cache) Begin(span keys.Span) *Fill {
	if c == nil {
		return nil
	}
	f := &Fill{c: c, span: span}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.fills = append(c.mu.fills, f)
	return f
}

// End is called after the scan, whether it succeeded or not.
func (f *Fill) End() {
	if f == nil {
		return
	}
	c := f.c
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.fills = slices.DeleteFunc(c.mu.fills, func(g *Fill) bool { return g == f })
}

// record records a write. If there are too many, it gives up the end of the span. REQUIRES: the cache's lock.
func (f *Fill) record(key []byte, seq ids.Seq) {
	if !f.span.Contains(key) {
		return
	}
	if f.writes == nil {
		f.writes = ordered.NewSet(func(a, b keyWrite) bool { return bytes.Compare(a.key, b.key) < 0 })
	}
	n := keyWrite{key, seq}
	if _, known := ordered.AsSet(f.writes).Get(n); known {
		return // the first write counts, and sequences rise
	}
	n.key = bytes.Clone(key)
	ordered.AsSet(f.writes).Set(n)
	if ordered.AsSet(f.writes).Len() > maxWrites {
		last, _ := ordered.AsSet(f.writes).PopMax()
		f.span.End = last.key
	}
}

// takeWrites removes the recorded writes below a key and returns the lowest of their sequences; 0: there were none.
// REQUIRES: the cache's lock.
func (f *Fill) takeWrites(end []byte) (lowest ids.Seq) {
	for f.writes != nil {
		n, ok := ordered.AsSet(f.writes).Min()
		if !ok || bytes.Compare(n.key, end) >= 0 {
			break
		}
		ordered.AsSet(f.writes).PopMin()
		if lowest == 0 || n.seq < lowest {
			lowest = n.seq
		}
	}
	return lowest
}

// skip says that the part of the span below a key does not matter any more. REQUIRES: the cache's lock.
func (f *Fill) skip(below []byte) {
	f.span.Start = below
	f.takeWrites(below)
}

// untouched says whether it is certain that nothing in a part of the span was written since Begin. It forgets the
// writes up to the end of that part. REQUIRES: the cache's lock, and that the part begins where skip was called last.
func (f *Fill) untouched(part keys.Span) bool {
	return f.span.ContainsSpan(part) && f.takeWrites(part.End) == 0
}

// Add offers a block that was scanned at the sequence seq; discard is the engine's discard sequence. Add copies
// the batch, so the caller may reuse its buffer.
func (f *Fill) Add(eb *engine.Block, seq, discard ids.Seq, strip int) {
	if f == nil {
		return
	}
	if eb.MaxVersion > seq || eb.Later != 0 && eb.Later <= seq {
		invariant.Fail("D5: a scan at %d found version %d, and %d later, in %s", seq, eb.MaxVersion, eb.Later, eb.Span)
	}
	b := &block{
		span: eb.Span, batch: bytes.Clone(eb.Batch), records: eb.Records, prefixes: slices.Clone(eb.Prefixes), strip: strip,
		Bounds: BoundsOf(eb, discard),
	}
	c := f.c
	c.mu.Lock()
	defer c.mu.Unlock()
	kept := f.span.ContainsSpan(b.span)
	f.span.Start = b.span.End
	if seq := f.takeWrites(b.span.End); seq != 0 && (b.To == 0 || seq < b.To) {
		b.To = seq
	}
	if !kept {
		return
	}
	if b.size() > c.maxBytes/blockShare {
		return
	}
	if b.To == 0 && !c.replace(b) {
		return
	}
	c.makeRoom(b.size())
	c.mu.born++
	b.born = c.mu.born
	c.keep(b)
	c.mu.stats.Added++
}

// replace removes the open blocks that an open block overlaps. It returns false if one of them covers the new block
// completely, so that the new one is not needed.
func (c *Cache) replace(b *block) bool {
	var overlapped []*block
	take := func(o *block) bool {
		if o.span.Intersect(b.span).Empty() {
			return false
		}
		overlapped = append(overlapped, o)
		return true
	}
	if o := c.holder(b.span.Start); o != nil {
		if o.span.ContainsSpan(b.span) && o.strip == b.strip && o.From <= b.From && o.Expired == b.Expired && o.Expires == b.Expires {
			return false
		}
		if bytes.Compare(o.span.Start, b.span.Start) < 0 {
			take(o)
		}
	}
	ordered.AsSet(c.mu.open).Ascend(b, take)
	for _, o := range overlapped {
		c.drop(o)
	}
	return true
}

// overhead is roughly what a block takes besides its bytes: the struct, its places in trees and lists, slice headers.
const overhead = 256

func (b *block) size() int64 {
	n := overhead + len(b.batch) + len(b.span.Start) + len(b.span.End)
	for _, p := range b.prefixes {
		n += len(p.Bytes) + 32
	}
	return int64(n)
}

// within returns the part of the block that lies in a span, and where that part ends. REQUIRES: the block contains the
// span's start.
func (b *block) within(span keys.Span) (part Part, next []byte) {
	from := 0
	to := len(b.batch)
	next = b.span.End
	if !bytes.Equal(span.Start, b.span.Start) {
		from = b.offset(span.Start)
	}
	if bytes.Compare(span.End, next) < 0 {
		to, next = b.offset(span.End), span.End
	}
	part = Part{Batch: b.batch[from:to:to], Records: b.records, Bounds: b.Bounds}
	if len(part.Batch) < len(b.batch) {
		part.Records = packed.Len(part.Batch)
	}
	return part, next
}

// offset returns the position in the batch of the first record at or above a key.
func (b *block) offset(key []byte) int {
	at, p := 0, 0
	for r := packed.NewReader(b.batch); r.Next(); {
		for p+1 < len(b.prefixes) && b.prefixes[p+1].Offset <= at {
			p++
		}
		if !before(b.prefixes[p].Bytes, r.Key(), key) {
			return at
		}
		at += packed.Size(len(r.Key()), len(r.Value()), r.Expires())
	}
	return at
}

// before says whether the concatenation of prefix and rest is below a key.
func before(prefix, rest, key []byte) bool {
	n := min(len(prefix), len(key))
	if c := bytes.Compare(prefix[:n], key[:n]); c != 0 {
		return c < 0
	}
	return len(key) > len(prefix) && bytes.Compare(rest, key[len(prefix):]) < 0
}
