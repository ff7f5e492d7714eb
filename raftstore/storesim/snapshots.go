package storesim

import (
	"bytes"
	"errors"
	"fmt"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/clientcore"
	"github.com/locuskv/locus/internal/protocol/coverage"
	"github.com/locuskv/locus/internal/record/packed"
)

// everything is the span of all keys that clients use.
func everything() keys.Span { return keys.KeyspaceSpan(layout.ID) }

// submit runs one operation through the core and calls f with the result.
func (cl *Client) submit(op clientcore.Op, f func(clientcore.Done)) {
	w := cl.c.W
	op.Deadline = w.Now() + 8*time.Second
	op.Tag = func(d clientcore.Done) {
		w.Note(fmt.Sprint("done ", cl.id, d.Err))
		if d.Err != nil && !acceptable(d.Err) {
			cl.c.violate(fmt.Errorf("client %d: %w", cl.id, d.Err))
		}
		f(d)
	}
	if _, err := cl.core.Submit(w.Now(), op); err != nil {
		cl.c.violate(fmt.Errorf("client %d: submit: %w", cl.id, err))
		return
	}
	cl.effects()
}

// acceptable says whether faults alone can explain an error. Any other error means that the cluster has misunderstood a
// valid request.
func acceptable(err error) bool {
	var (
		deadline *api.DeadlineError
		down     *api.UnavailableError
		full     *api.OverloadedError
		tooOld   *api.TimestampUnavailableError
		cond     *api.ConditionError
	)
	return uncertain(err) || errors.As(err, &deadline) || errors.As(err, &down) || errors.As(err, &full) ||
		errors.As(err, &tooOld) || errors.As(err, &cond) || errors.As(err, new(*api.ConflictError))
}

// rest ends an operation. The next one begins after a pause.
func (cl *Client) rest() {
	cl.busy = false
	pause := cl.c.W.Between(0, cl.think)
	if cl.c.lull.active {
		cl.pause(5 * pause)
		return
	}
	// Short pauses make bursts, so that commands of several clients run at the same time.
	if cl.c.burstUntil > cl.c.W.Now() || cl.c.W.Chance(0.7) {
		pause /= 200
	}
	cl.pause(pause)
}

// pause begins the next operation after d, and cancels the pause before.
func (cl *Client) pause(d time.Duration) {
	cl.turn++
	turn := cl.turn
	cl.c.W.After(d, "client", func() {
		if turn == cl.turn {
			cl.next()
		}
	})
}

// startSoon shortens the pause of an idle client.
func (cl *Client) startSoon() {
	if !cl.busy {
		cl.pause(cl.c.W.Between(0, 20*time.Millisecond))
	}
}

// snapshot reads all keys at one timestamp, which is fresh or was so earlier.
func (cl *Client) snapshot() {
	w, l := cl.c.W, cl.c.ledger
	if n := len(cl.c.past); n > 0 && w.Chance(0.5) {
		cl.scanRanges(cl.c.past[w.Rand.IntN(n)])
	} else {
		cl.scanRanges(0)
	}
	read := cl.readAll
	if w.Chance(0.5) {
		read = func(t hlc.Timestamp) { cl.scanAll(t, everything().Start) }
	}
	if n := len(cl.c.past); n > 0 && w.Chance(0.4) {
		read(cl.c.past[w.Rand.IntN(n)])
		return
	}
	if w.Chance(0.5) {
		cl.freshKey()
		return
	}
	floor := l.newest
	cl.freshOfAll(func(d clientcore.Done) {
		if d.Err != nil {
			cl.rest()
			return
		}
		l.fresh(d.Timestamp, floor, w.Now())
		cl.c.past = append(cl.c.past, d.Timestamp)
		if len(cl.c.past) > 20 {
			cl.c.past = cl.c.past[1:]
		}
		read(d.Timestamp)
	})
}

// freshOfAll gets a fresh timestamp of all ranges. It first asks some of the stores, each at a time of its own (rule C13).
func (cl *Client) freshOfAll(done func(clientcore.Done)) {
	w, all := cl.c.W, everything()
	round, left := &coverage.Round{Index: &coverage.Index{}}, 0
	finish := func() {
		if len(round.Gaps([]keys.Span{all})) > 0 {
			cl.submit(clientcore.Op{Fresh: &all, WillRead: w.Chance(0.5)}, done)
			return
		}
		cl.c.Stats.CoveredByStores++
		cl.core.Observe(round.Clock)
		done(clientcore.Done{Timestamp: cl.core.Token()})
	}
	for _, n := range cl.c.Nodes {
		if !w.Chance(0.7) {
			continue
		}
		left++
		w.After(w.Between(0, 5*time.Millisecond), "store clock", func() {
			if n.Up() {
				resp, _ := n.Store.StoreClock(&locuspb.StoreClockRequest{})
				round.Add(n.ID, resp)
			}
			left--
			if left == 0 {
				finish()
			}
		})
	}
	if left == 0 {
		finish()
	}
}

// freshKey reads one key at a timestamp that is fresh for its range alone, so that the clocks of other ranges have no
// influence.
func (cl *Client) freshKey() {
	all := append(append([][]byte(nil), cl.keys...), cl.ttlKeys...)
	key := all[cl.c.W.Rand.IntN(len(all))]
	span, floor := keys.Span{Start: key, End: keys.Next(key)}, cl.c.ledger.newestOf[string(key)]
	cl.submit(clientcore.Op{Fresh: &span, WillRead: cl.c.W.Chance(0.5)}, func(d clientcore.Done) {
		if d.Err != nil {
			cl.rest()
			return
		}
		t := d.Timestamp
		cl.c.ledger.fresh(t, floor, cl.c.W.Now())
		req := &locuspb.Request{Consistency: at(t), Op: &locuspb.Request_Get{Get: &locuspb.GetRequest{Key: key}}}
		cl.submit(clientcore.Op{Request: req}, func(d clientcore.Done) {
			if d.Err == nil {
				cl.found(t, key, d.Response.GetGet(), "a fresh get")
			}
			cl.rest()
		})
	})
}

// at is the consistency level of a snapshot read at t.
func at(t hlc.Timestamp) *locuspb.Consistency {
	return &locuspb.Consistency{Level: locuspb.ConsistencyLevel_SNAPSHOT, Timestamp: uint64(t)}
}

// allKeys are the keys that a snapshot reads.
func (cl *Client) allKeys() [][]byte {
	out := append([][]byte{cl.ctr}, cl.keys...)
	return append(out, cl.ttlKeys...)
}

// readAll gets every key at t, all at the same time.
func (cl *Client) readAll(t hlc.Timestamp) {
	left := len(cl.allKeys())
	for _, key := range cl.allKeys() {
		req := &locuspb.Request{Consistency: at(t), Op: &locuspb.Request_Get{Get: &locuspb.GetRequest{Key: key}}}
		cl.submit(clientcore.Op{Request: req}, func(d clientcore.Done) {
			if d.Err == nil {
				cl.found(t, key, d.Response.GetGet(), "a get")
			}
			left--
			if left == 0 {
				cl.rest()
			}
		})
	}
}

// found records the result of a get at t.
func (cl *Client) found(t hlc.Timestamp, key []byte, g *locuspb.GetResponse, who string) {
	c := snapshotRead{key: string(key), at: t, who: fmt.Sprintf("client %d, %s", cl.id, who)}
	if g.GetFound() {
		c.value, c.ts = string(g.GetValue()), hlc.Timestamp(g.GetTimestamp())
	}
	cl.c.ledger.saw(c)
}

// scanAll scans all keys at t, beginning at a key.
func (cl *Client) scanAll(t hlc.Timestamp, from []byte) {
	cl.scanFrom(t, from, make(map[string]snapshotRead))
}

func (cl *Client) scanFrom(t hlc.Timestamp, from []byte, seen map[string]snapshotRead) {
	span := keys.Span{Start: from, End: everything().End}
	limit := uint64(cl.c.W.Rand.IntN(6)) // 0: none
	req := &locuspb.Request{Consistency: at(t), Op: &locuspb.Request_Scan{Scan: &locuspb.ScanRequest{Span: api.SpanToProto(span), Limit: limit}}}
	cl.submit(clientcore.Op{Request: req}, func(d clientcore.Done) {
		if d.Err != nil {
			cl.rest()
			return
		}
		next, full := d.Covered.End, false
		last, err := cl.collect(d.Response.GetScan(), t, from, seen)
		if err != nil {
			cl.c.violate(err)
			return
		}
		if resume := d.Response.GetScan().GetResume(); len(resume) > 0 {
			next = resume
		} else if limit > 0 && d.Response.GetScan().GetRecords() == limit {
			next = keys.Next(last)
		}
		full = next == nil || bytes.Compare(next, span.End) >= 0
		if !full {
			cl.scanFrom(t, next, seen)
			return
		}
		cl.c.bank.sawSpan(everything(), t, seen, "a scan")
		for _, key := range cl.allKeys() {
			c, ok := seen[string(key)]
			if !ok {
				c = snapshotRead{key: string(key), at: t}
			}
			c.who = fmt.Sprintf("client %d, a scan", cl.id)
			cl.c.ledger.saw(c)
		}
		cl.rest()
	})
}

// collect reads the records of one answer. Each key must appear once and in order.
func (cl *Client) collect(s *locuspb.ScanResponse, t hlc.Timestamp, from []byte, seen map[string]snapshotRead) (last []byte, err error) {
	for _, batch := range s.GetBatches() {
		r := packed.NewReader(batch)
		for r.Next() {
			key := bytes.Clone(r.Key())
			if bytes.Compare(key, from) < 0 || (last != nil && bytes.Compare(key, last) <= 0) {
				return nil, fmt.Errorf("client %d: a scan from %q yields %q after %q", cl.id, from, key, last)
			}
			if _, twice := seen[string(key)]; twice {
				return nil, fmt.Errorf("client %d: a scan yields %q twice", cl.id, key)
			}
			last = key
			seen[string(key)] = snapshotRead{key: string(key), at: t, value: string(r.Value()), ts: r.Timestamp()}
		}
		if r.Err() != nil {
			return nil, fmt.Errorf("client %d: packed batch: %w", cl.id, r.Err())
		}
	}
	return last, nil
}

// stale reads a key with bounded staleness, which any replica may serve. The result must be a snapshot at the timestamp
// in the answer.
func (cl *Client) stale() {
	w := cl.c.W
	key := cl.allKeys()[w.Rand.IntN(len(cl.allKeys()))]
	req := &locuspb.Request{
		Consistency: &locuspb.Consistency{Level: locuspb.ConsistencyLevel_BOUNDED_STALENESS, MaxStalenessMs: int64(w.Rand.IntN(3000))},
		Op:          &locuspb.Request_Get{Get: &locuspb.GetRequest{Key: key}},
	}
	cl.submit(clientcore.Op{Request: req}, func(d clientcore.Done) {
		if d.Err == nil {
			cl.found(hlc.Timestamp(d.Response.Timestamp), key, d.Response.GetGet(), "a stale get")
		}
		cl.rest()
	})
}

// expiring writes a key with a time to live, or reads one.
func (cl *Client) expiring() {
	w, l := cl.c.W, cl.c.ledger
	key := cl.ttlKeys[w.Rand.IntN(len(cl.ttlKeys))]
	begin := w.Now()
	if w.Chance(0.6) {
		req := &locuspb.Request{Op: &locuspb.Request_Get{Get: &locuspb.GetRequest{Key: key}}}
		if w.Chance(0.4) {
			req = peekRequest(key)
		}
		cl.submit(clientcore.Op{Request: req}, func(d clientcore.Done) {
			if d.Err == nil {
				g := gotten(d.Response)
				read := hlc.Timestamp(d.Response.Timestamp)
				if d.Response.GetCall().GetFuel() == sequenced {
					read--
				} else {
					cl.found(read, key, g, "a linearizable get")
				}
				l.expiryReads[string(key)] = append(l.expiryReads[string(key)], expiryRead{begin: begin, end: w.Now(), at: read, value: string(g.GetValue())})
				cl.seen = max(cl.seen, hlc.Timestamp(g.GetTimestamp()))
			}
			cl.rest()
		})
		return
	}
	ttl := time.Duration(w.Rand.IntN(2000)+1) * time.Millisecond
	value := fmt.Sprintf("t%d-%d", cl.id, cl.left)
	entry := l.begin(&keyWrite{key: string(key), value: value, ttl: ttl, begin: begin, asks: true})
	req := &locuspb.Request{Op: &locuspb.Request_Write{Write: &locuspb.WriteRequest{
		Mutations: []*locuspb.Mutation{{Key: key, Value: []byte(value), TtlMs: ttl.Milliseconds()}}, TellReplaced: true,
	}}}
	seen := cl.seen
	cl.submit(clientcore.Op{Request: req}, func(d clientcore.Done) {
		cl.settled(entry, d, seen)
		cl.rest()
	})
}

// settled records the result of a write.
func (cl *Client) settled(entry *keyWrite, d clientcore.Done, seen hlc.Timestamp) {
	switch {
	case d.Err == nil:
		cl.c.ledger.acknowledged(entry, stamp{hlc.Timestamp(d.Response.Timestamp), d.Response.Place}, cl.c.W.Now(), seen)
		cl.c.ledger.replaced(entry, d)
		if d.Response.GetWrite().GetReplaced() != 0 {
			cl.c.Stats.ToldReplaced++
		}
		cl.seen = max(cl.seen, hlc.Timestamp(d.Response.Timestamp))
	case !uncertain(d.Err):
		cl.c.ledger.forget(entry)
	}
}
