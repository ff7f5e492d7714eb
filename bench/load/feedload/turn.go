package feedload

import (
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/locuskv/locus/bench/load"
	"github.com/locuskv/locus/internal/base/mailbox"
	"github.com/locuskv/locus/internal/base/retry"
)

const (
	// keys is the number of keys that are written, one after another. They are those of package load.
	keys = 1_000_000
	// ValueSize is the length of the values.
	ValueSize = 128
	// beginning is the number of watches that are begun at once.
	beginning = 64
)

var everything = Selection{Key: []byte(load.KeyPrefix), Prefix: true}

// turn is the state of one measurement.
type turn struct {
	store    Store
	o        Options
	values   [][]byte
	fail     context.CancelCauseFunc // ends the measurement and its watches
	watching sync.WaitGroup

	// delivered counts the deliveries to all watchers. The watcher that raises it to awaited sends to reached.
	delivered, awaited atomic.Int64
	reached            chan struct{}
}

func newTurn(s Store, o Options) *turn {
	t := &turn{store: s, o: o, values: make([][]byte, 1024), reached: make(chan struct{}, 1)}
	values := load.NewValues(1, ValueSize)
	for i := range t.values {
		t.values[i] = slices.Clone(values.Next())
	}
	return t
}

// put writes the n-th key. Its value begins with n.
func (t *turn) put(ctx context.Context, n int64) error {
	value := slices.Clone(t.values[n%int64(len(t.values))])
	binary.BigEndian.PutUint64(value, uint64(n))
	_, err := t.store.Put(ctx, load.AppendKey(nil, uint64(n%keys)), value)
	return err
}

// watch begins a watch whose deliveries are counted, after each has been passed to observe, if that is not nil.
func (t *turn) watch(ctx context.Context, s Selection, observe func(value []byte)) error {
	feed, err := t.store.Watch(ctx, s)
	if err != nil {
		return fmt.Errorf("beginning a watch: %w", err)
	}
	t.watching.Go(func() {
		err := feed(func(value []byte) {
			if observe != nil {
				observe(value)
			}
			if t.delivered.Add(1) == t.awaited.Load() {
				mailbox.Signal(t.reached)
			}
		})
		t.fail(fmt.Errorf("a watch has ended: %w", err)) // without effect if the measurement has ended first
	})
	return nil
}

// watchMany begins a watch of the key with the number keyOf(i) for each watcher.
func (t *turn) watchMany(ctx context.Context, keyOf func(i int) uint64) error {
	var wg sync.WaitGroup
	for first := range beginning {
		wg.Go(func() {
			for i := first; i < t.o.Watchers && ctx.Err() == nil; i += beginning {
				if err := t.watch(ctx, Selection{Key: load.AppendKey(nil, keyOf(i))}, nil); err != nil {
					t.fail(err)
				}
			}
		})
	}
	wg.Wait()
	return context.Cause(ctx)
}

// await waits until there were n deliveries, and fails if there were more.
func (t *turn) await(ctx context.Context, n int64) error {
	t.awaited.Store(n)
	for t.delivered.Load() < n && ctx.Err() == nil {
		select {
		case <-t.reached:
		case <-ctx.Done():
		}
	}
	if got := t.delivered.Load(); got != n {
		return fmt.Errorf("the watchers got %d changes instead of %d", got, n)
	}
	return nil
}

func (t *turn) puts(ctx context.Context) (Result, error) {
	begun := time.Now()
	n, err := Drive(ctx, t.o.Clients, t.o.Duration, t.put)
	return Since(begun, n), err
}

// watched includes the time until the watcher has all changes, so that a watcher that falls behind is no advantage.
func (t *turn) watched(ctx context.Context) (Result, error) {
	if err := t.watch(ctx, everything, nil); err != nil {
		return Result{}, err
	}
	begun := time.Now()
	n, err := Drive(ctx, t.o.Clients, t.o.Duration, t.put)
	if err == nil {
		err = t.await(ctx, n)
	}
	return Since(begun, n), err
}

// others watches keys that lie between those that are written.
func (t *turn) others(ctx context.Context) (Result, error) {
	if err := t.watchMany(ctx, func(i int) uint64 { return keys + uint64(i) }); err != nil {
		return Result{}, err
	}
	r, err := t.puts(ctx)
	if err != nil {
		return r, err
	}
	return r, t.await(ctx, 0)
}

// fanOut makes the next put when all watchers have the one before, so that no store delivers several changes in one message.
// The first put is not measured: it shows that all watchers are ready.
func (t *turn) fanOut(ctx context.Context) (Result, error) {
	if err := t.watchMany(ctx, func(int) uint64 { return 0 }); err != nil {
		return Result{}, err
	}
	var puts int64
	step := func(ctx context.Context, _ int64) error {
		if err := t.put(ctx, 0); err != nil {
			return err
		}
		puts++
		return t.await(ctx, puts*int64(t.o.Watchers))
	}
	if err := step(ctx, 0); err != nil {
		return Result{}, err
	}
	begun := time.Now()
	n, err := Drive(ctx, 1, t.o.Duration, step)
	return Since(begun, n*int64(t.o.Watchers)), err
}

// catchUp writes while nobody watches, and measures how fast a watch from before gets those changes.
func (t *turn) catchUp(ctx context.Context) (Result, error) {
	past := everything
	var err error
	if past.After, err = t.store.Put(ctx, load.AppendKey(nil, 0), t.values[0]); err != nil {
		return Result{}, err
	}
	written, err := t.puts(ctx)
	if err != nil {
		return Result{}, err
	}
	begun := time.Now()
	if err = t.watch(ctx, past, nil); err == nil {
		err = t.await(ctx, written.Count)
	}
	return Since(begun, written.Count), err
}

// delay begins the n-th put at n/Rate, or as soon after that as a client is free. A store that is too slow for the rate gets
// fewer puts, which the rate of the result shows.
func (t *turn) delay(ctx context.Context) (Result, error) {
	type times struct{ called, acknowledged, delivered time.Duration }
	all := make([]times, max(1, int(t.o.Duration.Seconds()*float64(t.o.Rate))))
	origin := time.Now()
	err := t.watch(ctx, everything, func(value []byte) {
		if n := binary.BigEndian.Uint64(value); n < uint64(len(all)) {
			all[n].delivered = time.Since(origin)
		}
	})
	if err != nil {
		return Result{}, err
	}
	begun := time.Now()
	n, err := Drive(ctx, t.o.Clients, t.o.Duration, func(ctx context.Context, n int64) error {
		if n >= int64(len(all)) {
			return retry.Sleep(ctx, t.o.Duration-time.Since(begun))
		}
		if err := retry.Sleep(ctx, time.Duration(n)*time.Second/time.Duration(t.o.Rate)-time.Since(begun)); err != nil {
			return err
		}
		all[n].called = time.Since(origin)
		err := t.put(ctx, n)
		all[n].acknowledged = time.Since(origin)
		return err
	})
	r := Since(begun, min(n, int64(len(all))))
	if err == nil {
		err = t.await(ctx, r.Count)
	}
	if err != nil {
		return r, err
	}
	var fromAck, fromCall []time.Duration
	for n, x := range all[:r.Count] {
		if x.delivered == 0 {
			return r, fmt.Errorf("the watcher never got put %d", n)
		}
		fromAck, fromCall = append(fromAck, x.delivered-x.acknowledged), append(fromCall, x.delivered-x.called)
	}
	r.FromAck, r.FromCall = percentiles(fromAck), percentiles(fromCall)
	return r, nil
}

func percentiles(times []time.Duration) Percentiles {
	slices.Sort(times)
	return Percentiles{P50: times[len(times)/2], P99: times[len(times)*99/100]}
}
