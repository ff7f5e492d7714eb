package demo

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
)

// bookSeat books one seat for two passengers, each time in a transaction that reads a flight and writes two keys of another
// keyspace. It checks that the second one leaves no ticket.
func (d *demo) bookSeat(ctx context.Context) error {
	flights, ks := d.db.Keyspace(keyspace), d.db.Keyspace("default")
	book := func(name string) error {
		_, err := d.db.Transact(ctx, func(tx *client.Tx) error {
			for flight, err := range tx.Scan(flights.All()) {
				if err == nil {
					tx.Put(ks.Key([]byte("ticket/"+name)), flight.Key)
					tx.Put(ks.Key([]byte("seat/12A")), []byte(name), client.IfAbsent())
				}
				return err
			}
			return errors.New("there is no flight")
		})
		return err
	}
	begun := time.Now()
	if err := book("ann"); err != nil {
		return fmt.Errorf("booking a seat: %w", err)
	}
	took := time.Since(begun)
	if err := book("bob"); !errors.As(err, new(*client.ConditionError)) {
		return errors.Join(errors.New("a second booking of the seat was not refused"), err)
	}
	if _, err := ks.Get(ctx, []byte("ticket/bob")); !errors.Is(err, client.ErrNotFound) {
		return errors.Join(errors.New("a refused booking has left a ticket"), err)
	}
	d.say("a transaction over two keyspaces reads a flight, and writes a ticket and a seat, in %s", output.Duration(took))
	d.say("a second one finds the seat taken, and leaves no ticket")
	return nil
}
