package storesim

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/clientcore"
	"github.com/locuskv/locus/internal/protocol/message"
	"github.com/locuskv/locus/internal/testutil/ophistory"
	"github.com/locuskv/locus/raftstore"
)

// The functions of tellers: moveMoney is called on two accounts, appendNumber on one list.
const (
	moveMoney    = "move"
	appendNumber = "append"
)

// teller is a client that runs transactions, one after another, as the client library does. It runs none again.
type teller struct {
	*bank
	cl   *Client
	left int
	// process is its name in the history. It changes after a transaction whose outcome is not known.
	process int
	// txn identifies the current transaction if it asks for reservations, and held has the keys that it has reserved.
	txn  *locuspb.Txn
	held [][]byte
}

func (t *teller) next() {
	w := t.r.c.W
	if t.r.c.lull.postpones(t.next) {
		return
	}
	if !t.r.chaos || t.left == 0 {
		t.busy--
		return
	}
	t.left--
	switch x := w.Rand.IntN(100); {
	case x < 25:
		t.transfer()
	case x < 32:
		t.transferByAdds()
	case x < 42:
		t.transferByFunction()
	case x < 50:
		t.callProcedure()
	case x < 68:
		t.appendAndRead()
	case x < 72:
		t.handOver()
	case x < 85:
		t.useOneList()
	case x < 89:
		t.view()
	default:
		t.audit()
	}
}

// rest pauses. All tellers go on at the same time, so that their transactions meet.
func (t *teller) rest() {
	t.changeReservations(locuspb.ReservationRequest_RELEASE)
	t.txn, t.held = nil, nil
	w := t.r.c.W
	pause := w.Between(0, 10*time.Millisecond)
	if w.Now() > t.rushUntil {
		if t.nextRush < w.Now() {
			t.nextRush = w.Now() + w.Between(0, t.r.Chaos/25)
		}
		pause += t.nextRush - w.Now()
	}
	w.After(pause, "teller", func() {
		if w.Now() > t.rushUntil {
			t.rushUntil = w.Now() + w.Between(100*time.Millisecond, 800*time.Millisecond)
		}
		t.next()
	})
}

// read gets keys at the same time, linearizably or at a timestamp. It calls f unless one fails; then the teller rests.
func (t *teller) read(wanted [][]byte, ts hlc.Timestamp, f func(map[string]*locuspb.GetResponse)) {
	got := make(map[string]*locuspb.GetResponse)
	left := len(wanted)
	failed := false
	for _, key := range wanted {
		req := &locuspb.Request{Op: &locuspb.Request_Get{Get: &locuspb.GetRequest{Key: key}}}
		req.GetGet().Validity = ts == 0 && t.r.c.W.Chance(0.3)
		if ts != 0 {
			req.Consistency = at(ts)
		}
		t.cl.submit(clientcore.Op{Request: req}, func(d clientcore.Done) {
			failed = failed || d.Err != nil
			if d.Err == nil {
				got[string(key)] = d.Response.GetGet()
				t.saw(key, hlc.Timestamp(d.Response.Timestamp), hlc.Timestamp(d.Response.GetGet().GetTimestamp()), "a get")
				if _, until := message.Validity(d.Response); until > hlc.Timestamp(d.Response.Timestamp) {
					t.r.c.Stats.ValidAhead++
					t.saw(key, until, hlc.Timestamp(d.Response.GetGet().GetTimestamp()), "a get with its validity")
				}
			}
			left--
			if left == 0 && failed {
				t.rest()
			} else if left == 0 {
				f(got)
			}
		})
	}
}

// readsOf returns what gets have found, as a request says it.
func readsOf(got map[string]*locuspb.GetResponse) (reads []*locuspb.Read) {
	for _, key := range slices.Sorted(maps.Keys(got)) {
		reads = append(reads, message.ReadOf([]byte(key), got[key].GetTimestamp(), got[key].GetDigest()))
	}
	return reads
}

// commit sends a transaction. Right after the answer somebody who has not heard of it puts a key beside each of written.
// Some transactions commit as procedures do: with a result, and anchored at a key that they need not use.
func (t *teller) commit(tx *locuspb.TransactRequest, written [][]byte, f func(ophistory.Outcome)) {
	stats := &t.r.c.Stats
	tx.Txn = t.txn
	if tx.Call == nil && t.r.c.W.Chance(0.25) {
		_, result := t.newNumber()
		tx.Anchor, tx.Outcome = t.draw(t.accounts, 1)[0], &locuspb.Outcome{Result: &locuspb.CallResponse{Result: result}}
	}
	t.cl.submit(clientcore.Op{Request: &locuspb.Request{Op: &locuspb.Request_Transact{Transact: tx}}}, func(d clientcore.Done) {
		switch {
		case d.Err == nil:
			stats.Transactions++
			stats.Adds += uint64(len(tx.Adds))
			if tx.Outcome != nil {
				stats.Procedures++
				if got, want := d.Response.GetCall().GetResult(), tx.Outcome.Result.Result; !bytes.Equal(got, want) {
					t.r.c.violate(fmt.Errorf("T24: a procedure with the result %x returned %x", want, got))
				}
			}
			t.held = nil // the commit has ended the reservations
			t.committed(hlc.Timestamp(d.Response.Timestamp), written)
			f(ophistory.Committed)
		case uncertain(d.Err), tx.Outcome != nil: // a rejected run is not stored, so a delayed copy may commit (rule T25)
			f(ophistory.Indeterminate)
		default:
			if errors.As(d.Err, new(*api.ConflictError)) {
				stats.Conflicts++
			}
			f(ophistory.Aborted)
		}
		t.rest()
	})
}

// draw returns n different keys of a list.
func (t *teller) draw(from [][]byte, n int) (drawn [][]byte) {
	for _, i := range t.r.c.W.Rand.Perm(len(from))[:n] {
		drawn = append(drawn, from[i])
	}
	return drawn
}

// balance returns the write that gives an account a balance. An empty account has no record.
func balance(key []byte, n int64) *locuspb.Mutation {
	if n == 0 {
		return &locuspb.Mutation{Key: key, Delete: true}
	}
	return &locuspb.Mutation{Key: key, Value: strconv.AppendInt(nil, n, 10)}
}

// balanceOf decodes a balance, which may be negative. A damaged one counts as 0, which spoils the sum.
func balanceOf(value []byte) int64 {
	n, _ := strconv.ParseInt(string(value), 10, 64)
	return n
}

// transfer moves all or a part of one account to another. Sometimes it also has keys that jobs and triggers work on.
func (t *teller) transfer() {
	w := t.r.c.W
	pair := t.draw(t.accounts, 2)
	wanted := pair
	if w.Chance(0.3) {
		wanted = append(t.draw(slices.Concat(t.r.jobs.tallies, t.r.jobs.rows), 1), pair...)
	}
	t.readToWrite(wanted, func(got map[string]*locuspb.GetResponse) {
		from, to := balanceOf(got[string(pair[0])].GetValue()), balanceOf(got[string(pair[1])].GetValue())
		amount := from / int64(1+w.Rand.IntN(2))
		tx := &locuspb.TransactRequest{Reads: readsOf(got), Mutations: []*locuspb.Mutation{balance(pair[0], from-amount), balance(pair[1], to+amount)}}
		if g := got[string(wanted[0])]; len(wanted) > 2 && g.Found && w.Chance(0.5) {
			tx.Mutations = append(tx.Mutations, &locuspb.Mutation{Key: wanted[0], Value: g.Value})
		}
		s := t.r.c.standing
		followed := s != nil && s.writing && s.goal == 0 && w.Chance(0.3)
		if followed {
			s.underWay++
			tx.Mutations = append(tx.Mutations, &locuspb.Mutation{Key: t.draw(s.sources, 1)[0], Delete: w.Chance(0.3)})
		}
		t.commit(tx, pair, func(ophistory.Outcome) {
			if followed {
				s.underWay--
			}
		})
	})
}

// transferByAdds credits an account without reading it. It debits the other in the same way, or reads and empties it.
func (t *teller) transferByAdds() {
	w, pair := t.r.c.W, t.draw(t.accounts, 2)
	if w.Chance(0.5) {
		n := w.Rand.Int64N(openingBalance)
		t.commit(&locuspb.TransactRequest{Adds: []*locuspb.Add{{Key: pair[0], Delta: -n}, {Key: pair[1], Delta: n}}}, pair, func(ophistory.Outcome) {})
		return
	}
	t.readToWrite(pair[:1], func(got map[string]*locuspb.GetResponse) {
		t.commit(&locuspb.TransactRequest{
			Reads: readsOf(got), Mutations: []*locuspb.Mutation{balance(pair[0], 0)},
			Adds: []*locuspb.Add{{Key: pair[1], Delta: balanceOf(got[string(pair[0])].GetValue())}},
		}, pair, func(ophistory.Outcome) {})
	})
}

// view reads accounts and lists as DB.View does. bank.check compares the reads with the applied versions.
func (t *teller) view() {
	acknowledged := t.commits
	t.cl.freshOfAll(func(d clientcore.Done) {
		if d.Err != nil {
			t.rest()
			return
		}
		if len(acknowledged) > 0 {
			t.r.c.ledger.fresh(d.Timestamp, slices.Max(acknowledged), t.r.c.W.Now())
		}
		t.read(append(t.draw(t.accounts, 4), t.draw(t.lists, 2)...), d.Timestamp, func(map[string]*locuspb.GetResponse) {
			t.r.c.Stats.Views++
			t.rest()
		})
	})
}

func (t *teller) transferByFunction() {
	pair := t.draw(t.accounts, 2)
	t.commit(&locuspb.TransactRequest{Call: &locuspb.CallRequest{Function: moveMoney, Key: pair[0], Keys: pair}}, pair, func(ophistory.Outcome) {})
}

// move evaluates moveMoney.
func move(call *locuspb.CallRequest, tx raftstore.Tx) error {
	var have [2]int64
	for i, key := range call.Keys {
		raw, _, err := tx.Get(key)
		if err != nil {
			return err
		}
		have[i] = balanceOf(raw)
	}
	for i, n := range []int64{have[0] / 3, have[1] + have[0] - have[0]/3} {
		err := tx.Delete(call.Keys[i])
		if m := balance(call.Keys[i], n); err == nil && !m.Delete {
			err = tx.Put(m.Key, m.Value, 0)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// appendTo evaluates appendNumber. It swallows errors, as a careless function would.
func appendTo(call *locuspb.CallRequest, tx raftstore.Tx) {
	old, _, _ := tx.Get(call.Key)
	_ = tx.Put(call.Key, slices.Concat(old, call.Argument), 0)
}

func listOf(value []byte) (list []uint64) {
	for number := range slices.Chunk(value, 2) {
		list = append(list, uint64(binary.BigEndian.Uint16(number)))
	}
	return list
}

// newNumber returns a number that no list has, and its bytes.
func (t *teller) newNumber() (uint64, []byte) {
	t.numbers++
	return t.numbers, binary.BigEndian.AppendUint16(nil, uint16(t.numbers))
}

// record adds a transaction that began at a time to the history.
func (t *teller) record(began time.Duration, steps []ophistory.Step, outcome ophistory.Outcome) {
	x := ophistory.Transaction{Client: t.process, Steps: steps, Outcome: outcome, Call: ophistory.Instant(began), Return: ophistory.Instant(t.r.c.W.Now())}
	if outcome == ophistory.Indeterminate {
		x.Return = ophistory.Never
		t.process += 1000
	}
	t.history = append(t.history, x)
}

// appendAndRead reads some lists, and appends to some of them. It says of some reads that nothing lies behind the list, up to the
// next key of its kind, as a scan would.
func (t *teller) appendAndRead() {
	w := t.r.c.W
	began, lists := w.Now(), t.draw(t.lists, 2+w.Rand.IntN(2))
	t.readToWrite(lists, func(got map[string]*locuspb.GetResponse) {
		tx := &locuspb.TransactRequest{Reads: readsOf(got)}
		for _, r := range tx.Reads {
			if w.Chance(0.3) && r.Digest == nil {
				r.End = keys.PrefixEnd(r.Key)
			}
		}
		var steps []ophistory.Step
		var written [][]byte
		for _, key := range lists {
			old := got[string(key)].GetValue()
			steps = append(steps, ophistory.Step{Key: string(key), List: listOf(old)})
			if w.Chance(0.6) {
				n, encoded := t.newNumber()
				steps, written = append(steps, ophistory.Step{Key: string(key), Append: n}), append(written, key)
				tx.Mutations = append(tx.Mutations, &locuspb.Mutation{Key: key, Value: slices.Concat(old, encoded)})
			}
		}
		if len(written) > 0 {
			t.commit(tx, written, func(o ophistory.Outcome) { t.record(began, steps, o) })
			return
		}
		t.confirm(lists, got, func() {
			t.readFresh(lists, func(again map[string]*locuspb.GetResponse) { // rule T14
				if maps.EqualFunc(got, again, func(a, b *locuspb.GetResponse) bool { return a.Timestamp == b.Timestamp }) {
					t.record(began, steps, ophistory.Committed)
				}
				t.rest()
			})
		})
	})
}

// readFresh is read at a timestamp that is fresh for these keys alone.
func (t *teller) readFresh(wanted [][]byte, f func(map[string]*locuspb.GetResponse)) {
	t.cl.submit(clientcore.Op{FreshKeys: slices.SortedFunc(slices.Values(wanted), bytes.Compare)}, func(d clientcore.Done) {
		if d.Err != nil {
			t.rest()
			return
		}
		t.read(wanted, d.Timestamp, f)
	})
}

// useOneList does what needs no transaction, and has to mind those of others.
func (t *teller) useOneList() {
	w := t.r.c.W
	began, key := w.Now(), t.draw(t.lists, 1)
	found := func(got map[string]*locuspb.GetResponse) {
		t.record(began, []ophistory.Step{{Key: string(key[0]), List: listOf(got[string(key[0])].GetValue())}}, ophistory.Committed)
		t.rest()
	}
	switch w.Rand.IntN(4) {
	case 0:
		t.read(key, 0, found)
	case 1:
		t.cl = NewClient(t.r.c, t.cl.id, 0, 0, nil, nil) // it has seen no timestamp
		t.readFresh(key, found)
	case 2:
		t.cl.submit(clientcore.Op{Request: peekRequest(key[0])}, func(d clientcore.Done) {
			if d.Err != nil {
				t.rest()
				return
			}
			found(map[string]*locuspb.GetResponse{string(key[0]): gotten(d.Response)})
		})
	default:
		n, encoded := t.newNumber()
		call := &locuspb.CallRequest{Function: appendNumber, Key: key[0], Argument: encoded, Optimistic: w.Chance(0.3)}
		t.cl.submit(clientcore.Op{Request: &locuspb.Request{Op: &locuspb.Request_Call{Call: call}}}, func(d clientcore.Done) {
			outcome := ophistory.Committed
			if uncertain(d.Err) {
				outcome = ophistory.Indeterminate
			} else if d.Err != nil {
				outcome = ophistory.Aborted
			}
			t.record(began, []ophistory.Step{{Key: string(key[0]), Append: n}}, outcome)
			t.rest()
		})
	}
}

// committed is called when a transaction is acknowledged. A write that begins now, in a range that the transaction has written to,
// must get a higher timestamp (rule T9).
func (t *teller) committed(ts hlc.Timestamp, written [][]byte) {
	t.commits = append(t.commits, ts)
	for _, key := range written {
		beside := append(bytes.Clone(key), "-beside"...)
		if t.isList(key) {
			beside = append(bytes.Clone(key[:len(key)-1]), "-beside"...) // not in the span that a scan of the list reads
		}
		req := &locuspb.Request{Op: &locuspb.Request_Write{Write: &locuspb.WriteRequest{Mutations: []*locuspb.Mutation{{Key: beside}}}}}
		t.busy++
		NewClient(t.r.c, 9990, 0, 0, nil, nil).submit(clientcore.Op{Request: req}, func(d clientcore.Done) {
			t.busy--
			if d.Err == nil && hlc.Timestamp(d.Response.Timestamp) <= ts {
				t.r.c.violate(fmt.Errorf("T9: %q was put at %s, after a transaction had written %q at %s", beside, hlc.Timestamp(d.Response.Timestamp), key, ts))
			}
		})
	}
	if t.r.c.W.Chance(0.2) {
		t.cl.scanRanges(ts - hlc.Timestamp(t.r.c.W.Rand.IntN(2)))
	}
}
