package storesim

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/clientcore"
	"github.com/locuskv/locus/internal/testutil/ophistory"
)

// relay checks that reads of several ranges are linearizable if they are validated as the client library does it (rules
// C24 and C25). Its keys are spread over the key space, and written in bursts. See ophistory.Relay.
// The first key is deleted instead in every third lap, so that it can come and go between two reads.
type relay struct {
	ophistory.Relay
	r       *run
	keys    [][]byte
	runners []*Client // one for each key
	written int       // the number of acknowledged writes
	busy    int       // the writer and the readers that have not ended
	missing bool      // the first key has no record
	// keeps ends the deletes after a put with an unknown outcome, whose condition they would make true again.
	keeps bool
}

const (
	relayReaders = 4
	relayReads   = 8 // of each reader in a burst
	deleteEvery  = 3 // laps
)

// relayReader reads all keys of the relay.
type relayReader struct {
	*relay
	cl    *Client
	scans bool         // otherwise it uses gets
	left  int          // the number of reads that it has yet to judge
	holds *locuspb.Txn // its reservation, or nil
}

// lapsRead has what a read has found, by key.
type lapsRead = map[string]lapRead

type lapRead struct {
	value string // empty if there is no record
	at    uint64 // the timestamp of the response
}

func (r *run) startRelay() {
	y := &relay{r: r, missing: true}
	for i := 0; i < r.Keys; i += 2 {
		y.keys = append(y.keys, layout.Encode(fmt.Appendf(nil, "key-%02d-relay", i)))
		y.runners = append(y.runners, NewClient(r.c, 9500+i, 0, 0, nil, nil))
	}
	r.relay = y
	y.burst()
}

// burst runs a few laps, while readers of each kind read the keys. The next one begins after a pause.
func (y *relay) burst() {
	if !y.r.chaos || y.r.c.lull.postpones(y.burst) {
		return
	}
	y.busy = 1 + relayReaders
	y.write(y.written + 12*len(y.keys))
	for i := range relayReaders {
		cl := NewClient(y.r.c, 9600+i, 0, 0, nil, nil)
		(&relayReader{relay: y, cl: cl, scans: i%2 == 1, left: relayReads}).read()
	}
}

// end ends the part that the writer or a reader has in a burst.
func (y *relay) end() {
	w := y.r.c.W
	y.busy--
	if y.busy == 0 {
		w.After(w.Between(0, y.r.Chaos/15), "relay", y.burst)
	}
}

// write runs the legs up to a number. Its condition keeps a write of unknown outcome from taking effect a lap later.
func (y *relay) write(until int) {
	if y.written == until {
		y.end()
		return
	}
	i, laps := y.written%len(y.keys), y.written/len(y.keys)
	old := &locuspb.Condition{Key: y.keys[i]}
	creates := laps == 0 || i == 0 && y.missing
	if !creates {
		old.Kind, old.Value = locuspb.Condition_VALUE, fmt.Append(nil, laps)
	}
	m := &locuspb.Mutation{Key: y.keys[i], Value: fmt.Append(nil, laps+1)}
	if i == 0 && (laps+1)%deleteEvery == 0 && !y.keeps {
		m.Delete, m.Value = true, nil
	}
	write := &locuspb.WriteRequest{Mutations: []*locuspb.Mutation{m}, Conditions: []*locuspb.Condition{old}}
	y.runners[i].submit(clientcore.Op{Request: &locuspb.Request{Op: &locuspb.Request_Write{Write: write}}}, func(d clientcore.Done) {
		if d.Err != nil && !errors.As(d.Err, new(*api.ConditionError)) { // a failed condition shows that an earlier attempt has written
			y.keeps = y.keeps || i == 0 && creates
			y.end()
			return
		}
		if i == 0 {
			y.missing = m.Delete
		}
		y.written++
		y.Reached(uint64(y.written))
		y.write(until)
	})
}

func (y *relay) span() keys.Span {
	return keys.Span{Start: y.keys[0], End: keys.Next(y.keys[len(y.keys)-1])}
}

// read reads a fresh snapshot, and judges it if nothing was written since. It repeats that while reads are left.
func (y *relayReader) read() {
	c, before := y.r.c, y.Legs()
	if y.left == 0 || !y.r.chaos {
		y.end()
		return
	}
	y.do(clientcore.Op{Fresh: new(y.span()), WillRead: true}, func(d clientcore.Done) {
		y.collect(at(d.Timestamp), y.keys[0], lapsRead{}, func(first lapsRead) {
			y.collect(nil, y.keys[0], lapsRead{}, func(second lapsRead) {
				y.validate(y.keys, first, second, func() {
					c.Stats.ValidatedReads++
					y.left--
					y.judge(first, before)
					y.release()
					c.W.After(c.W.Between(0, 50*time.Millisecond), "relay", y.read)
				})
			})
		})
	})
}

// validate calls valid if no key was written between two reads, and otherwise reads again with a reservation. A get
// compares a record that exists. All else needs the history.
func (y *relayReader) validate(rest [][]byte, first, second lapsRead, valid func()) {
	if len(rest) == 0 {
		valid()
		return
	}
	key := string(rest[0])
	was, now := first[key], second[key]
	compares := !y.scans && now.value != ""
	switch {
	case compares && was.value != now.value:
		y.reserve()
		return
	case compares || was.at >= now.at:
		y.validate(rest[1:], first, second, valid)
		return
	}

	page := &locuspb.ChangesRequest{Span: api.SpanToProto(keys.KeySpan(rest[0])), From: was.at, UpTo: now.at, MaxBytes: 1}
	y.do(clientcore.Op{Request: &locuspb.Request{Op: &locuspb.Request_Changes{Changes: page}}}, func(d clientcore.Done) {
		if len(d.Response.GetChanges().GetChanges()) > 0 {
			y.reserve()
			return
		}
		first[key] = lapRead{was.value, d.Response.GetChanges().GetTo()}
		y.validate(rest, first, second, valid)
	})
}

// reserve holds the writers of the first keys briefly, and reads again.
func (y *relayReader) reserve() {
	w := y.r.c.W
	y.release()
	id := binary.BigEndian.AppendUint64(make([]byte, 8), w.Rand.Uint64())
	y.holds = &locuspb.Txn{Id: id, Age: uint64(hlc.FromTime(epoch.Add(w.Now()))), Run: 1}
	get := &locuspb.GetRequest{Key: y.keys[0], NoValue: true, Reserve: &locuspb.Reserve{
		Txn: y.holds, Always: true, Shared: true, Brief: true, WaitMs: 100, End: y.span().End,
	}}
	y.do(clientcore.Op{Request: &locuspb.Request{Op: &locuspb.Request_Get{Get: get}}}, func(clientcore.Done) { y.read() })
}

// release ends the reader's reservation, if it has one.
func (y *relayReader) release() {
	if y.holds == nil {
		return
	}
	m := &locuspb.ReservationRequest{Txn: y.holds, Action: locuspb.ReservationRequest_RELEASE, Keys: y.keys[:1]}
	y.holds = nil
	y.busy++
	y.cl.submit(clientcore.Op{Request: &locuspb.Request{Op: &locuspb.Request_Reservation{Reservation: m}}}, func(clientcore.Done) {
		y.end()
	})
}

// collect adds the records of the keys from a key on to found, and then calls f.
func (y *relayReader) collect(c *locuspb.Consistency, from []byte, found lapsRead, f func(lapsRead)) {
	var next []byte
	for _, key := range y.keys {
		if next == nil && bytes.Compare(key, from) >= 0 {
			next = key
		}
	}
	if next == nil {
		f(found)
		return
	}

	req := &locuspb.Request{Consistency: c, Op: &locuspb.Request_Get{Get: &locuspb.GetRequest{Key: next}}}
	if y.scans {
		req.Op = &locuspb.Request_Scan{Scan: &locuspb.ScanRequest{Span: &locuspb.Span{Start: next, End: y.span().End}}}
	}
	y.do(clientcore.Op{Request: req}, func(d clientcore.Done) {
		page, rest := map[string]snapshotRead{}, keys.Next(next)
		if scan := d.Response.GetScan(); scan == nil {
			page[string(next)] = snapshotRead{value: string(d.Response.GetGet().Value)}
		} else if _, err := y.cl.collect(scan, 0, next, page); err != nil {
			y.r.c.violate(err)
		} else if len(scan.Resume) > 0 {
			rest = scan.Resume
		} else {
			rest = d.Covered.End
		}
		for _, key := range y.keys { // the other workloads write the rest of the span
			if (keys.Span{Start: next, End: rest}).Contains(key) {
				found[string(key)] = lapRead{page[string(key)].value, d.Response.Timestamp}
			}
		}
		y.collect(c, rest, found, f)
	})
}

// do calls f if an operation succeeds, and otherwise ends the reader.
func (y *relayReader) do(op clientcore.Op, f func(clientcore.Done)) {
	y.cl.submit(op, func(d clientcore.Done) {
		if d.Err != nil {
			y.end()
			return
		}
		f(d)
	})
}

func (y *relayReader) judge(found lapsRead, before uint64) {
	laps := make([]uint64, len(y.keys))
	for i, key := range y.keys {
		laps[i], _ = strconv.ParseUint(found[string(key)].value, 10, 64) // a missing record has no laps
	}
	if laps[0] == 0 { // the only lap with a delete that can fit the second key
		laps[0] = (laps[1] + 1) / deleteEvery * deleteEvery
	}
	if err := y.Judge(laps, before); err != nil {
		y.r.c.violate(fmt.Errorf("C24: a read of the relay (by scans: %v) is not linearizable: %w", y.scans, err))
	}
}
