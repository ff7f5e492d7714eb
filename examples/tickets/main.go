// Command tickets is functions/main.ts in Go, so that the tests can run the ticketing service in fake time.
// "locus fn build examples/tickets" builds it as a module.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/locuskv/locus/queue"
	"github.com/locuskv/locus/table"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf/guest"
)

// Seat is a seat at one event. It is free while it has no buyer.
type Seat struct {
	Tenant string `json:"tenant"`
	Event  string `json:"event"`
	Seat   string `json:"seat"`
	Price  int    `json:"price"`
	Buyer  string `json:"buyer,omitempty"`
	Seller string `json:"seller,omitempty"`
}

// Sales are the totals of one event.
type Sales struct {
	Tenant  string `json:"tenant"`
	Event   string `json:"event"`
	Sold    int    `json:"sold"`
	Revenue int    `json:"revenue"`
}

// Order is the argument of reserve.
type Order struct{ Tenant, Event, Seat, Buyer string }

// Both tables are in the keyspace box, and are partitioned by tenant.
var (
	seats = table.MustDefine[Seat]("box:seats", []string{"tenant", "event", "seat"},
		table.Index{Name: "by-buyer", Fields: []string{"tenant", "buyer"}})
	sales = table.MustDefine[Sales]("box:sales", []string{"tenant", "event"})
)

// The codes of the errors of reserve.
const (
	codeInvalid = 1
	codeTaken   = 2
)

func init() {
	// With AsCaller, an order can name only a tenant that its caller has a grant for.
	guest.Procedure("reserve", reserve, guest.Tables("box:seats"), guest.Keyspaces("mail"), guest.AsCaller())
	guest.Procedure("tally", tally, guest.Tables("box:sales"))
}

// main is never called: a node runs only the init functions.
func main() {}

// reserve sells a seat and enqueues a mail to its buyer, or does neither.
func reserve(ctx context.Context, tx txn.Tx, o Order) (Seat, error) {
	if o.Buyer == "" {
		return Seat{}, guest.Error(codeInvalid, "the order has no buyer")
	}
	seat, err := seats.Get(tx, o.Tenant, o.Event, o.Seat)
	if err != nil {
		return Seat{}, err
	}
	if seat.Buyer != "" {
		return Seat{}, guest.Error(codeTaken, "the seat is taken")
	}
	seat.Buyer, seat.Seller = o.Buyer, guest.CallInfo(ctx).Caller
	if err := seats.Put(tx, seat); err != nil {
		return Seat{}, err
	}
	mail := fmt.Appendf(nil, "To %s: seat %s for %s is yours.", o.Buyer, o.Seat, o.Event)
	_, err = queue.Ref{Keyspace: "mail", Name: o.Tenant}.EnqueueTx(tx, mail)
	return seat, err
}

// tally is the trigger on seats. It takes a seat's previous state out of the totals and adds the new one, so it also
// follows refunds, new prices and deletes.
func tally(_ context.Context, tx txn.Tx, c guest.Change) (any, error) {
	return nil, errors.Join(count(tx, c.Previous, -1), count(tx, c.Value, +1))
}

// count adds a seat n times to the totals of its event, if the seat exists and is sold.
func count(tx txn.Tx, record []byte, n int) error {
	if record == nil {
		return nil
	}
	var seat Seat
	if err := json.Unmarshal(record, &seat); err != nil || seat.Buyer == "" {
		return err
	}
	total, err := sales.Get(tx, seat.Tenant, seat.Event)
	if err != nil && !errors.Is(err, table.ErrNotFound) {
		return err
	}
	return sales.Put(tx, Sales{seat.Tenant, seat.Event, total.Sold + n, total.Revenue + n*seat.Price})
}
