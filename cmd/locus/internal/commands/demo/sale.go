package demo

import (
	"context"
	"fmt"

	"github.com/locuskv/locus/bench/check"
	"github.com/locuskv/locus/bench/salesapp"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
)

var buyers = [...]string{"ann", "bob", "eve"}

// prepareSale deploys the app.
func (d *demo) prepareSale(ctx context.Context) error {
	if err := salesapp.Tickets.Deploy(ctx, d.db, 0); err != nil {
		return fmt.Errorf("deploying the app: %w", err)
	}
	d.say("deployed the app %q, whose module defines its tables, its queue and its triggers", salesapp.Name)
	return nil
}

// sale lets each buyer try to buy the seats 1, 2, 3 and so on, until it is stopped.
type sale struct {
	*prober
	// Each buyer writes only its own element, and others read it only after the prober has stopped.
	orders [len(buyers)]orders
}

// orders records the attempts of one buyer, and the answers that it got.
type orders struct {
	tried  int64
	bought []salesapp.Sale
	err    error
}

// startSale moves the app's lease to a store, which then runs the procedure, and starts the buyers. The caller must
// call stop.
func (d *demo) startSale(ctx context.Context, on client.StoreID) (*sale, error) {
	places, err := d.places(ctx, salesapp.Name)
	if err != nil {
		return nil, err
	}
	if err := d.transfer(ctx, salesapp.Name, places[0].ID, on); err != nil {
		return nil, err
	}

	s := &sale{}
	// The calls ignore the prober's context, so that stop leaves no call with an unknown outcome.
	s.prober = startProber(ctx, len(buyers), func(_ context.Context, i int) error {
		o := &s.orders[i]
		o.tried++
		order := salesapp.Sale{Seat: o.tried, Buyer: buyers[i]}
		if free, err := salesapp.Tickets.Sell(ctx, d.db, order); err != nil {
			o.err = err
		} else if free {
			o.bought = append(o.bought, order)
		}
		return o.err
	})
	return s, nil
}

// endSale stops the buyers, and compares what they were told with the table and the queue.
func (d *demo) endSale(ctx context.Context, s *sale) error {
	s.stop()
	told := map[salesapp.Sale]bool{}
	for _, o := range s.orders {
		if o.err != nil {
			return fmt.Errorf("selling a seat: %w", o.err)
		}
		for _, order := range o.bought {
			told[order] = true
		}
	}

	// The effects are complete only once the trigger and the later calls have run.
	err := check.Poll(ctx, stepTimeout, func() (bool, error) {
		effects, err := salesapp.Tickets.Read(ctx, d.db)
		if err == nil {
			err = effects.Check(told)
		}
		return err == nil, err
	})
	if err != nil {
		return fmt.Errorf("checking the sale: %w", err)
	}

	pause, calls := s.longest(func(int) bool { return true })
	d.say("the sale paused for %s and went on: %d calls, none failed; %d seats, each sold once; %d mails in the queue",
		output.Duration(pause), calls, len(told), len(told))
	return nil
}
