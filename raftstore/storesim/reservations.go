package storesim

import (
	"encoding/binary"
	"time"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/clientcore"
	"github.com/locuskv/locus/internal/hlc"
)

// readToWrite reads the keys of a transaction, half of the time with reservations. It calls f unless a read fails.
func (t *teller) readToWrite(wanted [][]byte, f func(map[string]*locuspb.GetResponse)) {
	w := t.r.c.W
	if w.Chance(0.5) {
		t.read(wanted, 0, f)
		return
	}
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
	}}
	t.cl.submit(clientcore.Op{Request: &locuspb.Request{Op: &locuspb.Request_Get{Get: get}}}, func(d clientcore.Done) {
		switch g := d.Response.GetGet(); {
		case d.Err != nil:
			t.rest()
		case g.Queued:
			t.changeReservations(locuspb.ReservationRequest_RENEW)
			t.reserve(wanted, got, f)
		default:
			got[string(key)] = g
			t.saw(key, hlc.Timestamp(d.Response.Timestamp), hlc.Timestamp(g.Timestamp), "a get for update")
			if g.Reserved {
				t.held = append(t.held, key)
				t.loseReservations()
			}
			t.reserve(wanted[1:], got, f)
		}
	})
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
