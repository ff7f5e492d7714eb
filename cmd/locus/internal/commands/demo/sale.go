package demo

import (
	"context"
	"errors"
	"fmt"
	"maps"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
	"github.com/locuskv/locus/queue"
	"github.com/locuskv/locus/table"
	"github.com/locuskv/locus/table/tabledb"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf"
)

// FunctionsFlag is the flag of "locus start" that registers Procedure.
const FunctionsFlag = "demo-functions"

const (
	sellName     = "sell-seat"
	ticketsTable = "tickets"
	codeTaken    = 1
)

// ticket is a seat that is sold.
type ticket struct {
	Seat  int    `json:"seat"`
	Buyer string `json:"buyer"`
}

var (
	tickets = table.MustDefine[ticket](ticketsTable, []string{"seat"})
	mail    = queue.Ref{Keyspace: "queues", Name: "mail"}
	sell    = client.NewFunc[ticket, ticket](sellName)
	buyers  = [...]string{"ann", "bob", "eve"}
)

// Procedure returns the procedure that the demo's nodes need. It is native, because a second module would take the demo
// seconds to compile.
func Procedure() udf.Function {
	return udf.Procedure(sellName, sellSeat, udf.Tables(ticketsTable), udf.Keyspaces(mail.Keyspace))
}

// sellSeat stores a ticket and enqueues a mail to its buyer, or does neither.
func sellSeat(_ context.Context, tx txn.Tx, t ticket) (ticket, error) {
	err := tickets.Insert(tx, t)
	if errors.As(err, new(*table.DuplicateError)) {
		return t, udf.Error(codeTaken, "the seat is taken")
	}
	if err == nil {
		_, err = mail.EnqueueTx(tx, fmt.Appendf(nil, "To %s: seat %d is yours.", t.Buyer, t.Seat))
	}
	return t, err
}

// prepareSale creates the table and the queue.
func (d *demo) prepareSale(ctx context.Context) error {
	if err := tabledb.Create(ctx, d.db, tickets); err != nil {
		return fmt.Errorf("creating the table: %w", err)
	}
	if err := queue.Create(ctx, d.db, mail.Keyspace, mail.Name); err != nil {
		return fmt.Errorf("creating the queue: %w", err)
	}
	d.say("created the table %q and the queue %q", ticketsTable, mail.Name)
	return nil
}

// sale lets each buyer try to buy the seats 1, 2, 3 and so on, until it is stopped.
type sale struct {
	*prober
	// Each buyer writes only its own element, and others read it only after the prober has stopped.
	orders [len(buyers)]orders
}

// orders is what one buyer was told.
type orders struct {
	tried  int
	bought []int
	err    error
}

// startSale moves the table's lease to a store, which then runs the procedure, and starts the buyers. The caller must call
// stop.
func (d *demo) startSale(ctx context.Context, on client.StoreID) (*sale, error) {
	places, err := d.places(ctx, ticketsTable)
	if err != nil {
		return nil, err
	}
	if err := d.transfer(ctx, ticketsTable, places[0].id, on); err != nil {
		return nil, err
	}
	s, home := &sale{}, d.db.Keyspace(ticketsTable).Home([]byte("sale"))
	// The calls ignore the prober's context, so that stop leaves none with an unknown outcome.
	s.prober = startProber(ctx, len(buyers), func(_ context.Context, i int) error {
		o := &s.orders[i]
		o.tried++
		_, err := sell.Call(ctx, home, ticket{o.tried, buyers[i]})
		if err == nil {
			o.bought = append(o.bought, o.tried)
		} else if refusal, ok := errors.AsType[*client.FunctionError](err); !ok || refusal.Code != codeTaken {
			o.err = err
		}
		return o.err
	})
	return s, nil
}

// endSale stops the buyers, and compares what they were told with the table and the queue.
func (d *demo) endSale(ctx context.Context, s *sale) error {
	s.stop()
	stored := map[int]string{}
	_, err := d.db.View(ctx, func(tx *client.ReadTx) error {
		for t, err := range tickets.Scan(tx.Portable(), table.Query{}) {
			if err != nil {
				return err
			}
			stored[t.Seat] = t.Buyer
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("reading the tickets: %w", err)
	}
	q, err := queue.Open(ctx, d.db, mail.Keyspace, mail.Name, queue.Options{})
	if err != nil {
		return fmt.Errorf("opening the queue: %w", err)
	}
	defer q.Close()
	mails, err := q.Counts(ctx)
	if err != nil {
		return fmt.Errorf("counting the mails: %w", err)
	}
	if err := s.check(stored, mails.Ready); err != nil {
		return err
	}
	pause, calls := s.longest(func(int) bool { return true })
	d.say("the sale paused for %s and went on: %d calls, none failed; %d seats, each sold once; %d mails in the queue",
		output.Duration(pause), calls, len(stored), mails.Ready)
	return nil
}

// check returns an error unless each stored ticket was confirmed to its buyer and to nobody else, and has one mail.
func (s *sale) check(stored map[int]string, mails int) error {
	confirmed := map[int]string{}
	for i, o := range s.orders {
		if o.err != nil {
			return fmt.Errorf("calling %s: %w", sellName, o.err)
		}
		for _, seat := range o.bought {
			if other, ok := confirmed[seat]; ok {
				return fmt.Errorf("seat %d was sold to both %s and %s", seat, other, buyers[i])
			}
			confirmed[seat] = buyers[i]
		}
	}
	if !maps.Equal(confirmed, stored) {
		return fmt.Errorf("the table has the tickets %v, but the buyers were told %v", stored, confirmed)
	}
	if mails != len(stored) {
		return fmt.Errorf("the queue has %d mails for %d tickets", mails, len(stored))
	}
	return nil
}
