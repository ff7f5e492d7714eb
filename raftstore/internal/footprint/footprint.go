// Package footprint divides the keys of a transaction into parts: that of the anchor's range, and others, each of which lies in
// one range and is small enough for one lock and one message.
//
// It only sorts and cuts. It never reads data, and learns the bounds of ranges from its caller, who may be wrong: a range refuses
// a part that reaches beyond it. Start with Divide.
package footprint

import (
	"bytes"
	"slices"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/raftstore/internal/locks"
)

const (
	// maxPartBytes bounds a part, unless it has only one key. Its lock and its message are each one value of the engine.
	maxPartBytes = 256 << 10
	// overhead is about what a key adds to the entry of its lock besides its bytes.
	overhead = 2 * keys.WriteOverhead
)

// Part is what a transaction does with the keys of one span. All lists are in key order.
//
// The read of a scan lists each record instead of a digest. That is larger, but it can be divided at any key, so a
// split causes no conflict, and a conflict can name its key.
type Part struct {
	// Writes are the keys that may be written: those of Mutations and Adds, or of the function.
	Writes     [][]byte
	Mutations  []*locuspb.Mutation
	Adds       []*locuspb.Add
	Conditions []*locuspb.Condition
	Reads      []*locuspb.Read
}

// Claim returns the locks that the part needs.
func (p *Part) Claim() locks.Claim {
	spans := make([]keys.Span, 0, len(p.Conditions)+len(p.Reads))
	for _, c := range p.Conditions {
		spans = append(spans, keys.KeySpan(c.Key))
	}
	for _, r := range p.Reads {
		spans = append(spans, SpanOf(r))
	}
	return locks.NewClaim(slices.Clone(p.Writes), spans)
}

// Added returns the keys of Adds.
func (p *Part) Added() (added [][]byte) {
	for _, a := range p.Adds {
		added = append(added, a.Key)
	}
	return added
}

// SpanOf returns the keys that a read is about.
func SpanOf(r *locuspb.Read) keys.Span {
	if len(r.End) == 0 {
		return keys.KeySpan(r.Key)
	}
	return keys.Span{Start: r.Key, End: r.End}
}

// item is one thing that a transaction does with a key. Without any of the messages, it is a key of the function.
type item struct {
	key       []byte
	mutation  *locuspb.Mutation
	add       *locuspb.Add
	condition *locuspb.Condition
	read      *locuspb.Read
}

func (it *item) bytes() int {
	return overhead + 2*len(it.key) + len(it.mutation.GetValue()) + len(it.read.GetEnd())
}

func (p *Part) add(it *item) {
	switch n := len(p.Writes); {
	case it.read != nil:
		p.Reads = append(p.Reads, it.read)
	case it.condition != nil:
		p.Conditions = append(p.Conditions, it.condition)
	case it.add != nil:
		p.Writes, p.Adds = append(p.Writes, it.key), append(p.Adds, it.add)
	case n == 0 || !bytes.Equal(p.Writes[n-1], it.key):
		p.Writes = append(p.Writes, it.key)
		if it.mutation != nil {
			p.Mutations = append(p.Mutations, it.mutation)
		}
	case it.mutation != nil:
		p.Mutations[n-1] = it.mutation // the last write to a key counts
	}
}

// Divide returns the part in the anchor's span, and the others. rangeEnd returns the end of the range that has a key; nil if that
// is not known. Each key of a function is a part of its own, because nobody knows yet how large its value will be.
func Divide(t *locuspb.TransactRequest, anchor keys.Span, rangeEnd func(key []byte) []byte) (own Part, others []Part, err error) {
	c := cutter{anchor: anchor, rangeEnd: rangeEnd}
	items, err := c.items(t)
	if err != nil {
		return own, nil, err
	}
	var in keys.Span // the range of the last part
	ranges, size := 1, 0
	for len(items) > 0 {
		key := items[0].key
		n := 0
		more := 0
		for ; n < len(items) && bytes.Equal(items[n].key, key); n++ {
			more += items[n].bytes()
		}
		to := &own
		if !anchor.Contains(key) {
			next := len(others) == 0 || !in.Contains(key)
			if next {
				in, ranges = keys.Span{Start: key, End: c.end(key)}, ranges+1
			}
			if next || t.Call != nil || size+more > maxPartBytes {
				others, size = append(others, Part{}), 0
			}
			to, size = &others[len(others)-1], size+more
		}
		for i := range n {
			to.add(&items[i])
		}
		items = items[n:]
	}
	if ranges > api.MaxTransactionRanges {
		return own, nil, tooManyRanges(ranges)
	}
	return own, others, nil
}

func tooManyRanges(n int) error {
	return &api.LimitError{What: "ranges of one transaction", Limit: api.MaxTransactionRanges, Got: int64(n)}
}

// cutter cuts reads at the bounds of ranges.
type cutter struct {
	anchor   keys.Span
	rangeEnd func(key []byte) []byte
	// last is the span from the last key that was asked for to the end of its range. The reads of a scan follow each other.
	last *keys.Span
}

// end returns where the range of a key ends; nil: nowhere.
func (c *cutter) end(key []byte) []byte {
	if c.anchor.Contains(key) {
		return c.anchor.End
	}
	if c.last == nil || !c.last.Contains(key) {
		c.last = &keys.Span{Start: key, End: c.rangeEnd(key)}
		if bytes.Compare(key, c.anchor.Start) < 0 {
			*c.last = c.last.Intersect(keys.Span{End: c.anchor.Start})
		}
	}
	return c.last.End
}

// items returns all that a transaction does, by key. Mutations of one key keep their order.
func (c *cutter) items(t *locuspb.TransactRequest) ([]item, error) {
	items := make([]item, 0, len(t.Mutations)+len(t.Adds)+len(t.Conditions)+len(t.Reads)+len(t.Call.GetKeys()))
	for _, m := range t.Mutations {
		items = append(items, item{key: m.Key, mutation: m})
	}
	for _, a := range t.Adds {
		items = append(items, item{key: a.Key, add: a})
	}
	for _, key := range t.Call.GetKeys() {
		items = append(items, item{key: key})
	}
	for _, cond := range t.Conditions {
		items = append(items, item{key: cond.Key, condition: cond})
	}
	for _, r := range t.Reads {
		for ranges := 1; len(r.End) > 0; ranges++ {
			end := c.end(r.Key)
			if end == nil || bytes.Compare(r.End, end) <= 0 {
				break
			}
			if ranges == api.MaxTransactionRanges {
				return nil, tooManyRanges(ranges + 1)
			}
			items = append(items, item{key: r.Key, read: &locuspb.Read{Key: r.Key, Timestamp: r.Timestamp, End: end}})
			r = &locuspb.Read{Key: end, End: r.End}
		}
		items = append(items, item{key: r.Key, read: r})
	}
	slices.SortStableFunc(items, func(a, b item) int { return bytes.Compare(a.key, b.key) })
	return items, nil
}
