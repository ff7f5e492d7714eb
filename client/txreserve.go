package client

import (
	"bytes"
	"context"
	"iter"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/client/internal/transport"
	"github.com/locuskv/locus/internal/protocol/clientcore"
)

// renewEvery is a quarter of the time for which a leaseholder keeps a reservation that is not renewed.
const renewEvery = 250 * time.Millisecond

// reservations renews and releases the reservations of one run. They are only advice, so nobody waits for these
// requests, and their errors are ignored.
type reservations struct {
	driver *transport.Driver
	txn    *locuspb.Txn

	mu      sync.Mutex // taken after Tx.mu, and before the driver's lock
	keys    map[string]struct{}
	renewal locuspb.ReservationRequest_Action // YIELD while the run waits for another key, and otherwise RENEW
	timer   *time.Timer                       // nil until the first reservation
	unwatch func() bool                       // stops watching the context; set with timer
}

// add records the reservation of a global key. The end of ctx releases it, even if the function is still running.
func (r *reservations) add(ctx context.Context, key []byte) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.timer == nil {
		r.keys, r.timer = make(map[string]struct{}), time.AfterFunc(renewEvery, r.renew)
		r.unwatch = context.AfterFunc(ctx, r.release)
	}
	r.keys[string(key)] = struct{}{}
}

// sample returns one reserved key, if there is any. A leaseholder only needs to know whether the run holds something.
func (r *reservations) sample() [][]byte {
	r.mu.Lock()
	defer r.mu.Unlock()
	for key := range r.keys {
		return [][]byte{[]byte(key)}
	}
	return nil
}

func (r *reservations) renew() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.keys) > 0 {
		r.sendAll(r.renewal)
		r.timer.Reset(renewEvery)
	}
}

// renewAs changes the action that renews the reservations, and tells their leaseholders at once.
func (r *reservations) renewAs(action locuspb.ReservationRequest_Action) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.renewal != action {
		r.renewal = action
		r.sendAll(action)
	}
}

// committed forgets the reservations of the keys that a successful commit has validated, because it ends them.
func (r *reservations) committed(read map[string]Item) {
	r.mu.Lock()
	defer r.mu.Unlock()
	maps.DeleteFunc(r.keys, func(key string, _ struct{}) bool {
		_, ok := read[key]
		return ok
	})
}

// release ends all reservations.
func (r *reservations) release() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.timer != nil {
		r.timer.Stop()
		r.sendAll(locuspb.ReservationRequest_RELEASE)
		r.unwatch()
		r.keys, r.timer = nil, nil
	}
}

// sendAll is send for all reserved keys. REQUIRES: r.mu is held.
func (r *reservations) sendAll(action locuspb.ReservationRequest_Action) {
	all := make([][]byte, 0, len(r.keys))
	for key := range r.keys {
		all = append(all, []byte(key))
	}
	slices.SortFunc(all, bytes.Compare)
	r.send(action, all)
}

// send sends one request to each range that has some of the sorted global keys.
func (r *reservations) send(action locuspb.ReservationRequest_Action, sorted [][]byte) {
	var ops []clientcore.Op
	for some := range keysByRange(r.driver, sorted) {
		ops = append(ops, clientcore.Op{Deadline: 4 * renewEvery, Request: &locuspb.Request{
			Op: &locuspb.Request_Reservation{
				Reservation: &locuspb.ReservationRequest{Txn: r.txn, Action: action, Keys: some},
			},
		}})
	}
	if len(ops) > 0 {
		r.driver.SubmitAll(ops)
	}
}

// keysByRange cuts sorted global keys at the boundaries of the cached routes. A key without a route is yielded alone.
func keysByRange(driver *transport.Driver, sorted [][]byte) iter.Seq[[][]byte] {
	return func(yield func([][]byte) bool) {
		for len(sorted) > 0 {
			span, known := driver.RangeOf(sorted[0])
			n := 1
			for known && n < len(sorted) && span.Contains(sorted[n]) {
				n++
			}
			if !yield(sorted[:n]) {
				return
			}
			sorted = sorted[n:]
		}
	}
}
