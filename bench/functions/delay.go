package functions

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/locuskv/locus/bench/load"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/base/parallel"
)

// smallCallers lists the numbers of concurrent callers of small sums.
var smallCallers = []int{1, 16}

// delay compares functions with pulling, from a client near the nodes and one far away: the flights as JSON, and sums
// of few keys.
func (b *bench) delay(ctx context.Context, row *Row) (err error) {
	far, err := client.Open(ctx, client.Options{Addrs: b.nodes.Addrs(), Timeout: clientTimeout, Dial: dialDelayed})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, far.Close()) }()
	functions, err := b.availableSums(ctx, row, "near")
	if err != nil {
		return err
	}
	for _, place := range []place{{"near", "", b.db}, {"far", "far", far}} {
		trip, err := roundTrip(ctx, place.db)
		if err != nil {
			return err
		}
		row.Notes = append(row.Notes, fmt.Sprintf("%s: a get of one client takes %.2f ms", place.name, trip))
		if err := b.delayed(ctx, row, functions, place); err != nil {
			return fmt.Errorf("%s: %w", place.name, err)
		}
	}
	return nil
}

// roundTrip returns the median time of a get in milliseconds.
func roundTrip(ctx context.Context, db *client.DB) (float64, error) {
	var samples []float64
	for range 51 {
		took, err := timed(func(ctx context.Context) error {
			_, err := db.Keyspace(sumKeyspace).Get(ctx, sumKey(0))
			return err
		})(ctx)
		if err != nil {
			return 0, err
		}
		samples = append(samples, took)
	}
	return load.Median(samples), nil
}

// place is the distance of the client. plans is the part of the key under which bench.plans keeps the fastest plans for
// it.
type place struct {
	name, plans string
	db          *client.DB
}

func (b *bench) delayed(ctx context.Context, row *Row, functions []sumFunction, p place) error {
	methods, err := b.methods(ctx, row, jsonLayout, p.db, p.plans)
	if err != nil {
		return err
	}
	var contenders []*contender
	for _, m := range methods {
		contenders = append(contenders, m.contender(p.name, p.db))
		if m.name == operatorsName {
			contenders = append(contenders, b.newQuestions(m, p.name, p.db))
		}
	}
	for _, c := range contenders {
		c.name = "flights, " + c.name
	}
	if err := interleave(ctx, row, b.o.Rounds, contenders...); err != nil {
		return err
	}
	for _, callers := range smallCallers {
		if err := interleave(ctx, row, b.o.Rounds, b.smallSums(functions, p.name, p.db, callers)...); err != nil {
			return err
		}
	}
	if b.redis == nil || p.db != b.db {
		return nil
	}
	few, err := b.redis.smallSums(ctx, b.size.few, b.o.Duration/3)
	if err != nil {
		return err
	}
	return interleave(ctx, row, b.o.Rounds, few...)
}

// smallSums returns contenders that sum a few keys at random positions, with the given number of concurrent callers.
func (b *bench) smallSums(functions []sumFunction, place string, db *client.DB, callers int) []*contender {
	add := func(name string, sum func(ctx context.Context, from, to int) error) *contender {
		return &contender{
			state: place, name: fmt.Sprintf("sum of %d keys, %d at a time, %s", b.size.few, callers, name), unit: "sums/s",
			turn: func(ctx context.Context) (float64, error) { return b.repeat(ctx, callers, sum) },
		}
	}
	out := []*contender{add("pulling", func(ctx context.Context, from, to int) error { return pullSum(ctx, db, from, to, 1<<20) })}
	for _, s := range functions {
		out = append(out, add(s.name, func(ctx context.Context, from, to int) error { return s.run(ctx, db, from, to) }))
	}
	return out
}

// repeat runs sum in concurrent callers and returns the number of sums per second. It runs for a third of the usual
// duration, because there are many such contenders.
func (b *bench) repeat(ctx context.Context, callers int, sum func(ctx context.Context, from, to int) error) (float64, error) {
	begun := time.Now()
	var done atomic.Int64
	err := parallel.Loop(ctx, callers, func(i int) parallel.Step {
		rng := rand.New(rand.NewPCG(uint64(i), 1))
		return func(ctx context.Context) (bool, error) {
			from := rng.IntN(b.size.sums - b.size.few + 1)
			err := sum(ctx, from, from+b.size.few)
			done.Add(1)
			return time.Since(begun) < b.o.Duration/3, err
		}
	})
	return float64(done.Load()) / time.Since(begun).Seconds(), err
}
