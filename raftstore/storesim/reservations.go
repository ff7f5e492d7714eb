package storesim

import (
	"bytes"
	"encoding/binary"
	"slices"
	"time"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/protocol/clientcore"
	"github.com/locuskv/locus/internal/testutil/ophistory"
)

// readToWrite reads the keys of a transaction, half of the time with reservations. It calls f unless a read fails.
func (t *teller) readToWrite(wanted [][]byte, f func(map[string]*locuspb.GetResponse)) {
	w := t.r.c.W
	if w.Chance(0.5) {
		t.read(wanted, 0, f)
		return
	}
	t.readInTurn(wanted, f)
}

// readInTurn is readToWrite with reservations.
func (t *teller) readInTurn(wanted [][]byte, f func(map[string]*locuspb.GetResponse)) {
	w := t.r.c.W
	id := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, w.Rand.Uint64()), w.Rand.Uint64())
	t.txn = &locuspb.Txn{Id: id, Age: uint64(hlc.FromTime(epoch.Add(w.Now()))), Run: 1}
	t.reserve(wanted, make(map[string]*locuspb.GetResponse), f)
}

// reserve reads one key after another into got. The keys are in random order, so tellers form cycles.
func (t *teller) reserve(wanted [][]byte, got map[string]*locuspb.GetResponse, f func(map[string]*locuspb.GetResponse)) {
	if len(wanted) == 0 {
		f(got)
		return
	}
	w, key := t.r.c.W, wanted[0]
	get := &locuspb.GetRequest{Key: key, Reserve: &locuspb.Reserve{
		Txn: t.txn, Always: w.Chance(0.8), Shared: w.Chance(0.2), WaitMs: 1 + w.Rand.Int64N(500), Held: t.held,
		IfWritten: w.Chance(0.5),
	}}
	if w.Chance(0.7) {
		get.Reserve.Proposed = locuspb.Reserve_READ
	}
	t.cl.submit(clientcore.Op{Request: &locuspb.Request{Op: &locuspb.Request_Get{Get: get}}}, func(d clientcore.Done) {
		switch g := d.Response.GetGet(); {
		case d.Err != nil:
			t.rest()
		case g.Queued:
			t.changeReservations(locuspb.ReservationRequest_RENEW)
			t.reserve(wanted, got, f)
		default:
			got[string(key)] = g
			if len(g.Digest) > 0 {
				t.r.c.Stats.ProposedReads++
			} else {
				t.saw(key, hlc.Timestamp(d.Response.Timestamp), hlc.Timestamp(g.Timestamp), "a get for update")
			}
			if g.Reserved {
				t.held = append(t.held, key)
				t.loseReservations()
			}
			t.reserve(wanted[1:], got, f)
		}
	})
}

// confirm calls f if the proposed records among the reads of some keys have been applied (rule T31). Otherwise the
// teller rests.
func (t *teller) confirm(wanted [][]byte, got map[string]*locuspb.GetResponse, f func()) {
	i := slices.IndexFunc(wanted, func(key []byte) bool { return len(got[string(key)].Digest) > 0 })
	if i < 0 {
		f()
		return
	}
	get := &locuspb.GetRequest{Key: wanted[i], Reserve: &locuspb.Reserve{
		Txn: t.txn, Always: true, WaitMs: 1000, Proposed: locuspb.Reserve_CONFIRM,
	}}
	t.cl.submit(clientcore.Op{Request: &locuspb.Request{Op: &locuspb.Request_Get{Get: get}}}, func(d clientcore.Done) {
		g, was := d.Response.GetGet(), got[string(get.Key)]
		if d.Err != nil || g.Queued || g.Timestamp != was.Timestamp || !bytes.Equal(g.Value, was.Value) {
			t.rest()
			return
		}
		t.r.c.Stats.ConfirmedReads++
		t.saw(get.Key, hlc.Timestamp(d.Response.Timestamp), hlc.Timestamp(g.Timestamp), "a confirmation")
		t.confirm(wanted[i+1:], got, f)
	})
}

// handOver appends to a list while other tellers queue for it. Sometimes the leaseholder is cut off before the commit, so
// that they read a write which is lost (rules T30 and T31).
func (t *teller) handOver() {
	w, key := t.r.c.W, t.draw(t.lists, 1)
	began := w.Now()
	t.readInTurn(key, func(got map[string]*locuspb.GetResponse) {
		for range 3 {
			n, _ := t.newNumber()
			t.busy++
			(&teller{bank: t.bank, cl: t.cl, process: -1 - int(n)}).follow(key)
		}
		if w.Chance(0.3) {
			t.isolate(key[0])
		}
		t.appendToRead(began, key, got)
	})
}

// follow reads one list in turn. Then it appends to it, or only reports what it has read.
func (t *teller) follow(key [][]byte) {
	began := t.r.c.W.Now()
	t.readInTurn(key, func(got map[string]*locuspb.GetResponse) {
		if t.r.c.W.Chance(0.5) {
			t.appendToRead(began, key, got)
			return
		}
		t.confirm(key, got, func() {
			t.record(began, []ophistory.Step{{Key: string(key[0]), List: listOf(got[string(key[0])].Value)}}, ophistory.Committed)
			t.rest()
		})
	})
}

// appendToRead commits a transaction that has read one list, and appends to it.
func (t *teller) appendToRead(began time.Duration, key [][]byte, got map[string]*locuspb.GetResponse) {
	name := string(key[0])
	n, encoded := t.newNumber()
	tx := &locuspb.TransactRequest{Reads: readsOf(got), Mutations: []*locuspb.Mutation{{Key: key[0], Value: slices.Concat(got[name].Value, encoded)}}}
	t.commit(tx, key, func(o ophistory.Outcome) {
		t.record(began, []ophistory.Step{{Key: name, List: listOf(got[name].Value)}, {Key: name, Append: n}}, o)
	})
}

// isolate drops the messages from the leaseholder of a key to the other stores, for a few seconds.
func (b *bank) isolate(key []byte) {
	c := b.r.c
	for _, n := range c.Nodes {
		if !n.Up() {
			continue
		}
		if i, ok := n.Store.Lookup(key); ok && i.Leaseholder {
			for _, other := range c.Nodes {
				if other != n {
					c.Cut(n.ID, other.ID)
				}
			}
		}
	}
	c.W.After(c.W.Between(time.Second, 4*time.Second), "heal", c.Heal)
}

// changeReservations renews or releases the teller's reservations. It omits some, which then expire.
func (t *teller) changeReservations(action locuspb.ReservationRequest_Action) {
	for _, key := range t.held {
		if t.r.c.W.Chance(0.9) {
			req := &locuspb.ReservationRequest{Txn: t.txn, Action: action, Keys: [][]byte{key}}
			t.cl.submit(clientcore.Op{Request: &locuspb.Request{Op: &locuspb.Request_Reservation{Reservation: req}}}, func(clientcore.Done) {})
		}
	}
}

// loseReservations sometimes makes a store forget all its reservations.
func (b *bank) loseReservations() {
	c := b.r.c
	if n := c.Nodes[c.W.Rand.IntN(len(c.Nodes))]; n.Up() && c.W.Chance(0.2) {
		n.proc.After(c.W.Between(0, 20*time.Millisecond), "lose reservations", n.Store.DropReservations)
	}
}
