// Package feedload measures the change feed of any store: puts beside watchers, the delay of a delivery, many watchers of one
// key, and catching up. "locus bench watch" runs it on Locus, and bench/peers on etcd.
//
// A measurement fails if an operation does, or if a watcher gets fewer changes than were written. No key is written twice at
// once, so each put is one change in every store.
package feedload

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/locuskv/locus/internal/base/parallel"
)

// Store is a store with a change feed. Its methods are safe for concurrent use.
type Store interface {
	// Put returns the version of its write, a timestamp or a revision. It must not keep its slices.
	Put(ctx context.Context, key, value []byte) (version uint64, err error)
	// Watch returns when the watch has begun. It ends with ctx.
	Watch(ctx context.Context, s Selection) (Feed, error)
}

// Selection says what is watched.
type Selection struct {
	Key    []byte
	Prefix bool   // all keys that begin with Key
	After  uint64 // the version after which changes are wanted; 0: from now on
}

// Feed calls deliver with the value of each change until the watch ends, and returns why it has.
type Feed func(deliver func(value []byte)) error

// The workloads.
const (
	Puts    = "puts"     // nobody watches
	Watched = "watched"  // one watcher of everything
	Others  = "others"   // many watchers of keys that are not written
	Delay   = "delay"    // one watcher of everything, at a fixed rate of puts
	FanOut  = "fan-out"  // many watchers of one key
	CatchUp = "catch-up" // a watcher begins in the past
)

// Options configures a measurement.
type Options struct {
	Duration time.Duration // for which puts are begun
	Clients  int           // operations under way
	Watchers int           // of Others and FanOut
	Rate     int           // puts per second of Delay
}

// Defaults returns the options for which Locus has aims.
func Defaults() Options {
	return Options{Duration: 2 * time.Second, Clients: 256, Watchers: 10_000, Rate: 10_000}
}

// Flags defines a flag for each option, with its value as the default.
func (o *Options) Flags(f *flag.FlagSet) {
	f.DurationVar(&o.Duration, "duration", o.Duration, "how long a store is written at a time")
	f.IntVar(&o.Clients, "clients", o.Clients, "operations under way")
	f.IntVar(&o.Watchers, "watchers", o.Watchers, "watchers of the rows others and fan-out")
	f.IntVar(&o.Rate, "rate", o.Rate, "puts per second of the row delay")
}

// Args returns the arguments from which Flags reads the options.
func (o Options) Args() []string {
	return []string{
		fmt.Sprint("--duration=", o.Duration), fmt.Sprint("--clients=", o.Clients), fmt.Sprint("--watchers=", o.Watchers),
		fmt.Sprint("--rate=", o.Rate),
	}
}

// Validate checks the options. Its errors use the names of the flags.
func (o Options) Validate() error {
	switch {
	case o.Duration <= 0 || o.Duration > time.Minute: // a turn's changes must stay within the retention window
		return fmt.Errorf("--duration %s is not above 0 and at most 1m", o.Duration)
	case o.Clients < 1 || o.Clients > 10_000:
		return fmt.Errorf("--clients %d is not between 1 and 10000", o.Clients)
	case o.Watchers < 1 || o.Watchers > 20_000: // a client of Locus has 32,768 requests under way
		return fmt.Errorf("--watchers %d is not between 1 and 20000", o.Watchers)
	case o.Rate < 1 || o.Rate > 200_000:
		return fmt.Errorf("--rate %d is not between 1 and 200000", o.Rate)
	}
	return nil
}

// Result is one measurement.
type Result struct {
	// Count is the number of puts, deliveries or changes, and Rate that number per second.
	Count int64   `json:"count"`
	Rate  float64 `json:"rate"`
	// FromAck is the time from the acknowledgement of a put to its delivery, which is negative if the watcher was first.
	// FromCall is the time from the beginning of the put. Only Delay has them.
	FromAck  Percentiles `json:"from_ack,omitzero"`
	FromCall Percentiles `json:"from_call,omitzero"`
}

// Percentiles describes a distribution of times.
type Percentiles struct {
	P50 time.Duration `json:"p50_ns"`
	P99 time.Duration `json:"p99_ns"`
}

// Since returns the result of n things that were done since a time.
func Since(begun time.Time, n int64) Result {
	return Result{Count: n, Rate: float64(n) / time.Since(begun).Seconds()}
}

// Patience is how long a measurement may take beyond its duration, to begin its watches and to deliver what was written.
const Patience = 2 * time.Minute

// Run measures a workload once.
func Run(ctx context.Context, s Store, workload string, o Options) (Result, error) {
	if err := o.Validate(); err != nil {
		return Result{}, err
	}
	measure := map[string]func(*turn, context.Context) (Result, error){
		Puts: (*turn).puts, Watched: (*turn).watched, Others: (*turn).others, Delay: (*turn).delay, FanOut: (*turn).fanOut,
		CatchUp: (*turn).catchUp,
	}[workload]
	if measure == nil {
		return Result{}, fmt.Errorf("there is no workload %q", workload)
	}
	ctx, cancel := context.WithTimeout(ctx, o.Duration+Patience)
	defer cancel()
	t := newTurn(s, o)
	ctx, t.fail = context.WithCancelCause(ctx)
	defer t.watching.Wait()
	defer t.fail(nil)
	if _, err := Drive(ctx, o.Clients, o.Duration/10, t.put); err != nil {
		return Result{}, fmt.Errorf("warming up: %w", err)
	}
	r, err := measure(t, ctx)
	if cause := context.Cause(ctx); cause != nil && !errors.Is(err, cause) {
		err = errors.Join(cause, err)
	}
	return r, err
}

// Drive calls op with the numbers from 0 on, from several goroutines, and begins no call after d. It returns the number of calls
// when all have returned. The first error ends it.
func Drive(ctx context.Context, clients int, d time.Duration, op func(ctx context.Context, n int64) error) (int64, error) {
	var next atomic.Int64
	begun := time.Now()
	err := parallel.Loop(ctx, clients, func(int) parallel.Step {
		return func(ctx context.Context) (bool, error) {
			err := op(ctx, next.Add(1)-1)
			return time.Since(begun) < d, err
		}
	})
	return next.Load(), err
}
