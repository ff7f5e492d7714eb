package storesim

import (
	"bytes"
	"fmt"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/clientcore"
	"github.com/locuskv/locus/internal/record/packed"
)

// queue is a queue in the store, as the clients know it: the items that they have put into it and removed. Most items
// go to its tail. Some go between old items that were removed long ago, and some expire. Each has a key of its own.
// Readers read the ends of the queue, past all deleted records.
type queue struct {
	items []*item
}

// item is one record of the queue.
type item struct {
	key []byte
	ttl int64         // milliseconds; 0: it does not expire
	put time.Duration // when the put was acknowledged; 0: it was not yet
	at  hlc.Timestamp // of the put
	// removals is the number of deletes that were sent, and removed that of the acknowledged ones. taken is when the
	// acknowledged delete with the lowest timestamp returned, and gone is that timestamp.
	removals, removed int
	taken             time.Duration
	gone              hlc.Timestamp
}

func queueSpan() keys.Span {
	return keys.Span{Start: layout.Encode([]byte("key-03-queue/")), End: layout.Encode([]byte("key-03-queue0"))}
}

// useQueue does one operation on the queue: it puts an item, reads an end at an earlier timestamp, or removes items.
func (cl *Client) useQueue() {
	switch w := cl.c.W; {
	case w.Chance(0.45):
		cl.enqueue()
	case w.Chance(0.2) && len(cl.c.past) > 0:
		t := cl.c.past[w.Rand.IntN(len(cl.c.past))]
		cl.readEnd(at(t), t, func([][]byte) { cl.rest() })
	default:
		cl.readEnd(nil, 0, cl.dequeue)
	}
}

// enqueue puts an item into the queue.
func (cl *Client) enqueue() {
	w, q := cl.c.W, &cl.c.queue
	n := len(q.items)
	name := fmt.Sprintf("key-03-queue/%05d", n)
	if w.Chance(0.25) { // between old items, half of the time where items are being deleted at present
		back := []int{10, n}[w.Rand.IntN(2)]
		name = fmt.Sprintf("key-03-queue/%05d/%d", n-w.Rand.IntN(min(n, back)+1), n)
	}
	i := &item{key: layout.Encode([]byte(name))}
	if w.Chance(0.2) {
		i.ttl = int64(1 + w.Rand.IntN(3000))
	}
	q.items = append(q.items, i)
	m := &locuspb.Mutation{Key: i.key, Value: []byte("item"), TtlMs: i.ttl}
	req := &locuspb.Request{Op: &locuspb.Request_Write{Write: &locuspb.WriteRequest{Mutations: []*locuspb.Mutation{m}}}}
	cl.submit(clientcore.Op{Request: req}, func(d clientcore.Done) {
		if d.Err == nil {
			i.put, i.at = w.Now(), hlc.Timestamp(d.Response.Timestamp)
		}
		cl.rest()
	})
}

// dequeue deletes the items that a scan has found, one after another.
func (cl *Client) dequeue(found [][]byte) {
	if len(found) == 0 {
		cl.rest()
		return
	}
	i := cl.c.queue.item(found[0])
	i.removals++
	m := &locuspb.Mutation{Key: i.key, Delete: true}
	req := &locuspb.Request{Op: &locuspb.Request_Write{Write: &locuspb.WriteRequest{Mutations: []*locuspb.Mutation{m}}}}
	cl.submit(clientcore.Op{Request: req}, func(d clientcore.Done) {
		if d.Err == nil {
			i.removed++
			if ts := hlc.Timestamp(d.Response.Timestamp); i.taken == 0 || ts < i.gone {
				i.taken, i.gone = cl.c.W.Now(), ts
			}
		}
		cl.dequeue(found[1:])
	})
}

// item finds an item by its key, or returns nil.
func (q *queue) item(key []byte) *item {
	for _, i := range q.items {
		if bytes.Equal(i.key, key) {
			return i
		}
	}
	return nil
}

// readEnd scans some items at one end of the queue, in the newest data if t is 0, else as of t.
func (cl *Client) readEnd(level *locuspb.Consistency, t hlc.Timestamp, then func(found [][]byte)) {
	w := cl.c.W
	scan := &locuspb.ScanRequest{Span: api.SpanToProto(queueSpan()), Limit: uint64(1 + w.Rand.IntN(8)), Reverse: w.Chance(0.2)}
	begin := w.Now()
	cl.submit(clientcore.Op{Request: &locuspb.Request{Consistency: level, Op: &locuspb.Request_Scan{Scan: scan}}}, func(d clientcore.Done) {
		if d.Err != nil {
			cl.rest()
			return
		}
		var found [][]byte
		for _, batch := range d.Response.GetScan().GetBatches() {
			for r := packed.NewReader(batch); r.Next(); {
				found = append(found, bytes.Clone(r.Key()))
			}
		}
		looked := d.Covered.Intersect(queueSpan())
		if n := len(found); n == int(scan.Limit) && scan.Reverse {
			looked.Start = found[n-1]
		} else if n == int(scan.Limit) {
			looked.End = keys.Next(found[n-1])
		}
		if err := cl.c.queue.check(looked, found, begin, t); err != nil {
			cl.c.violate(fmt.Errorf("client %d, a scan of the queue's %v: %w", cl.id, looked, err))
		}
		then(found)
	})
}

// check compares what a reader found in a span with the items. The reader saw the state as of t, or, if t is 0, that of
// some moment since begin.
func (q *queue) check(span keys.Span, found [][]byte, begin time.Duration, t hlc.Timestamp) error {
	seen := make(map[string]bool)
	for _, key := range found {
		seen[string(key)] = true
		if q.item(key) == nil {
			return fmt.Errorf("%q was never written", key)
		}
	}
	for _, i := range q.items {
		if !span.Contains(i.key) {
			continue
		}
		switch there := seen[string(i.key)]; {
		case !there && i.mustExist(begin, t):
			return fmt.Errorf("%q is missing: it was written at %s, found were %q", i.key, i.at, found)
		case there && i.mustBeGone(begin, t):
			return fmt.Errorf("%q is there: it was written at %s and deleted at %s", i.key, i.at, i.gone)
		}
	}
	return nil
}

// mustExist says whether every such reader must find the item.
func (i *item) mustExist(begin time.Duration, t hlc.Timestamp) bool {
	if t == 0 {
		return i.put != 0 && i.put < begin && i.removals == 0 && i.ttl == 0
	}
	return i.put != 0 && i.at <= t && i.removals == i.removed && (i.removed == 0 || i.gone > t) && (i.ttl == 0 || i.at.AddMillis(i.ttl) > t)
}

// mustBeGone says whether no such reader may find the item.
func (i *item) mustBeGone(begin time.Duration, t hlc.Timestamp) bool {
	if t == 0 {
		return i.taken != 0 && i.taken < begin
	}
	return i.removed > 0 && i.gone <= t || i.put != 0 && (i.at > t || i.ttl != 0 && i.at.AddMillis(i.ttl) <= t)
}
