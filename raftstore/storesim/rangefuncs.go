package storesim

import (
	"bytes"
	"fmt"

	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/record/packed"
	"github.com/locuskv/locus/internal/topology"
	"github.com/locuskv/locus/raftstore"
)

// scanRanges has one store scan all its ranges at t, or at the newest data if t is 0, as range functions do: whatever
// the role of its replicas, and from its scan cache where possible. The store may refuse a scan, but what it returns
// must be the state at t. The client does not wait for it.
func (cl *Client) scanRanges(t hlc.Timestamp) {
	n := cl.c.Nodes[cl.c.W.Rand.IntN(len(cl.c.Nodes))]
	if !n.Up() {
		return
	}
	for _, info := range n.Store.Ranges() {
		d := info.Descriptor
		if d == nil {
			continue
		}
		cl.scanRange(n, d, t, 10)
	}
}

// scanRange opens a number of Views of a range, one after another. The later ones find what the earlier ones have left
// in the cache, although there may have been writes in between.
func (cl *Client) scanRange(n *Node, d *topology.Descriptor, t hlc.Timestamp, times int) {
	n.Store.OpenView(d.ID, d.Epoch.Bounds, keys.Span{}, t, func(v raftstore.View, err error) {
		if err != nil {
			return
		}
		if err := cl.checkScans(v, d); err != nil {
			cl.c.violate(fmt.Errorf("client %d: a view of range %s on store %s: %w", cl.id, d.ID, n.ID, err))
		}
		v.Close()
		if times > 1 && n.Up() {
			cl.scanRange(n, d, t, times-1)
		}
	})
}

// checkScans reads a part of a View as map functions do, and then as range functions do.
func (cl *Client) checkScans(v raftstore.View, d *topology.Descriptor) error {
	span := d.Span.Intersect(everything())
	var inside [][]byte
	for _, key := range cl.allKeys() {
		if span.Contains(key) {
			inside = append(inside, key)
		}
	}
	if n := len(inside); n > 0 && cl.c.W.Chance(0.5) { // begin or end at one of the keys
		at := inside[cl.c.W.Rand.IntN(n)]
		if cl.c.W.Chance(0.5) {
			span.Start = at
		} else {
			span.End = at
		}
	}
	if span.Empty() {
		return nil
	}
	fold := func(v raftstore.View, span keys.Span) (map[string]snapshotRead, error) {
		return readAsFold(v, span, func() bool { return cl.c.W.Chance(0.9) })
	}
	for _, read := range []func(raftstore.View, keys.Span) (map[string]snapshotRead, error){readAsMap, fold} {
		seen, err := read(v, span)
		if err != nil {
			return err
		}
		cl.c.bank.sawSpan(span, v.Timestamp(), seen, "a view")
		for _, key := range inside {
			if !span.Contains(key) {
				continue
			}
			c := seen[string(key)]
			c.key = string(key)
			c.at = v.Timestamp()
			c.who = fmt.Sprintf("client %d, a view", cl.id)
			cl.c.ledger.saw(c)
		}
	}
	return nil
}

// scanCollector collects the records that a View shows in a span. Each key must appear once and in order.
type scanCollector struct {
	span keys.Span
	last []byte
	seen map[string]snapshotRead
}

// readAsMap reads a span as map functions do.
func readAsMap(v raftstore.View, span keys.Span) (map[string]snapshotRead, error) {
	r := scanCollector{span: span, seen: make(map[string]snapshotRead)}
	err := r.each(func(f func(raftstore.Batch) bool) error { return v.Scan(span, 0, f) }, func() bool { return true })
	return r.seen, err
}

// readAsFold reads a span as range functions do, whose results the store remembers. Here they are the records
// themselves. more says after each batch whether to read on in the same cell.
func readAsFold(v raftstore.View, span keys.Span, more func() bool) (map[string]snapshotRead, error) {
	r := scanCollector{span: span, seen: make(map[string]snapshotRead)}
	cells, err := v.Cells(span, 0, "records")
	if err != nil {
		return nil, err
	}
	defer cells.Close()
	for cells.Next() {
		if known, ok := cells.Known(); ok {
			if err := r.add(raftstore.Batch{Packed: known.Value, Records: known.Records, Expires: known.Expires}); err != nil {
				return nil, fmt.Errorf("a remembered result: %w", err)
			}
			continue
		}
		var records []byte
		err := r.each(func(f func(raftstore.Batch) bool) error {
			return cells.Scan(func(b raftstore.Batch) bool {
				records = append(records, b.Packed...)
				return f(b)
			})
		}, more)
		if err != nil {
			return nil, err
		}
		cells.Keep(records)
	}
	return r.seen, nil
}

// each adds the batches of a scan, until more returns false.
func (r *scanCollector) each(scan func(func(raftstore.Batch) bool) error, more func() bool) error {
	var failed error
	err := scan(func(b raftstore.Batch) bool {
		failed = r.add(b)
		return failed == nil && more()
	})
	if failed != nil {
		return failed
	}
	return err
}

func (r *scanCollector) add(b raftstore.Batch) error {
	n := 0
	p := packed.NewReader(b.Packed)
	for ; p.Next(); n++ {
		if e := p.Expires(); e != 0 && (b.Expires == 0 || e < b.Expires) {
			return fmt.Errorf("%q expires at %s, before %s, which the batch says", p.Key(), e, b.Expires)
		}
		if !r.span.Contains(p.Key()) || r.last != nil && bytes.Compare(p.Key(), r.last) <= 0 {
			return fmt.Errorf("a scan of %s yields %q after %q", r.span, p.Key(), r.last)
		}
		r.last = bytes.Clone(p.Key())
		r.seen[string(r.last)] = snapshotRead{value: string(p.Value()), ts: p.Timestamp()}
	}
	if err := p.Err(); err != nil {
		return err
	}
	if n != b.Records {
		return fmt.Errorf("a batch of %d records says that it has %d", n, b.Records)
	}
	return nil
}
