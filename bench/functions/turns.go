package functions

import (
	"context"
	"fmt"
	"time"

	"github.com/locuskv/locus/bench/load"
	"github.com/locuskv/locus/client"
)

// contender is one way to do the work of a row, with its measurements.
type contender struct {
	state, name, unit string
	scenario          string     // see Contender.Case
	db                *client.DB // client whose received bytes are counted; nil: none
	// prepare, if not nil, runs before each turn and is not measured. It may replace db.
	prepare func(ctx context.Context) error
	// turn does the work once, and returns the value that is compared: a time or a rate.
	turn func(ctx context.Context) (float64, error)

	samples, received []float64
}

// timed returns a turn whose value is the time that f takes, in milliseconds.
func timed(f func(ctx context.Context) error) func(context.Context) (float64, error) {
	return func(ctx context.Context) (float64, error) {
		begun := time.Now()
		err := f(ctx)
		return milliseconds(time.Since(begun)), err
	}
}

func milliseconds(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }

// interleave gives every contender one turn in each round. Each round begins with another contender. Then it adds the
// contenders to the row.
func interleave(ctx context.Context, row *Row, rounds int, contenders ...*contender) error {
	for round := range rounds {
		for i := range contenders {
			c := contenders[(i+round)%len(contenders)]
			if err := c.measure(ctx); err != nil {
				return fmt.Errorf("%s: %w", c.name, err)
			}
		}
	}
	for _, c := range contenders {
		row.Contenders = append(row.Contenders, Contender{
			State: c.state, Case: c.scenario, Name: c.name, Unit: c.unit,
			Series: seriesOf(c.samples), Received: load.Median(c.received),
		})
	}
	return nil
}

func (c *contender) measure(ctx context.Context) error {
	if c.prepare != nil {
		if err := c.prepare(ctx); err != nil {
			return err
		}
	}
	var before uint64
	if c.db != nil {
		before = c.db.Stats().BytesReceived
	}
	value, err := c.turn(ctx)
	if err != nil {
		return err
	}
	c.samples = append(c.samples, value)
	if c.db != nil {
		c.received = append(c.received, float64(c.db.Stats().BytesReceived-before))
	}
	return nil
}

func (c *contender) median() float64 { return load.Median(c.samples) }
