package load

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/locuskv/locus/internal/base/parallel"
)

// Second summarizes about one second of a run.
type Second struct {
	Elapsed time.Duration // since the beginning of the run, warm-up included
	Warmup  bool          // it is part of the warm-up, which is not measured
	Ops     int64         // number of successful operations
	Took    time.Duration // the actual length of this second
	P50     time.Duration
	P99     time.Duration
	Errors  int64
}

// String formats the second as one line.
func (s Second) String() string {
	line := fmt.Sprintf("%4.0fs  %8.0f ops/s  p50 %s  p99 %s  %d errors", s.Elapsed.Seconds(), float64(s.Ops)/s.Took.Seconds(), round(s.P50), round(s.P99), s.Errors)
	if s.Warmup {
		line += "  (warm-up)"
	}
	return line
}

// round rounds a duration to about three digits.
func round(d time.Duration) time.Duration {
	unit := time.Duration(1)
	for d/unit >= 1000 {
		unit *= 10
	}
	return d.Round(unit)
}

// run is the state of one run.
type run struct {
	target   Target
	o        Options
	workload workload
	choice   string
	noise    noise
	zeta     float64
	inserts  *inserts
	recorder *recorder

	begun, from, to time.Time     // the measured time is [from, to)
	issued          atomic.Uint64 // number of operations of the open loop that were issued
	late            atomic.Int64  // number of operations that fell due but were never started
	counted         atomic.Int64  // acknowledged increments, warm-up included
	uncounted       atomic.Int64  // failed increments, which may have taken effect
}

// Run runs a workload on a target. If live is not nil, it is called once a second, on a separate goroutine. Run returns
// an error only for invalid options, if ctx ends, or if the counter can't be read. Errors of operations are in the
// report.
func Run(ctx context.Context, t Target, o Options, live func(Second)) (*Report, error) {
	if err := o.Validate(); err != nil {
		return nil, err
	}
	if _, ok := t.(Transactor); !ok && o.Workload == "transfer" {
		return nil, errors.New("the workload transfer needs a target with transactions")
	}
	r := prepare(t, o)
	before, err := r.counter(ctx)
	if err != nil {
		return nil, err
	}
	warm, err := r.work(ctx, live)
	if err != nil {
		return nil, err
	}
	report := r.report(warm)
	after, err := r.counter(ctx)
	if err != nil {
		return nil, err
	}
	report.Counter = r.judge(before, after)
	return report, nil
}

func prepare(t Target, o Options) *run {
	w, _ := workloadNamed(o.Workload) // o was validated
	r := &run{
		target: t, o: o, workload: w, choice: cmp.Or(o.Choice, w.choice), noise: newNoise(o.Seed, o.ValueSize),
		inserts: newInserts(uint64(o.Keys)), recorder: newRecorder(),
	}
	if r.choice != Uniform {
		r.zeta = zeta(0, 0, uint64(o.Keys)) // takes about 30 ns per key, so it is done before the run begins
	}
	return r
}

// work runs the workers until the time is over and their operations have ended. It returns the counts of the warm-up.
func (r *run) work(ctx context.Context, live func(Second)) (*tally, error) {
	workers := make([]*worker, r.o.Clients)
	for i := range workers {
		workers[i] = newWorker(r, i)
	}
	r.begun = time.Now()
	r.from = r.begun.Add(r.o.Warmup)
	r.to = r.from.Add(r.o.Duration)
	done := make(chan struct{})
	go func() {
		_ = parallel.Loop(ctx, len(workers), func(i int) parallel.Step { return workers[i].step }) // fails only if ctx ends
		close(done)
	}()
	warm := r.watch(done, live)
	return warm, ctx.Err()
}

// watch collects the measurements once a second until done is closed.
func (r *run) watch(done <-chan struct{}, live func(Second)) *tally {
	warm := newTally()
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	last := r.begun
	for {
		select {
		case <-done:
			_, w := r.recorder.collect()
			warm.merge(w)
			return warm
		case now := <-tick.C:
			m, w := r.recorder.collect()
			warm.merge(w)
			if live != nil {
				live(r.second(m, w, last, now))
			}
			last = now
		}
	}
}

func (r *run) second(measured, warm *tally, last, now time.Time) Second {
	measured.merge(warm)
	all := measured.all()
	s := Second{Elapsed: now.Sub(r.begun), Took: now.Sub(last), Warmup: now.Before(r.from), Errors: measured.failed()}
	s.Ops = all.count()
	s.P50 = all.quantile(0.5)
	s.P99 = all.quantile(0.99)
	return s
}

// counter reads the counter, if the workload uses it.
func (r *run) counter(ctx context.Context) (int64, error) {
	if r.workload.name != "counter" {
		return 0, nil
	}
	value, found, err := r.target.Get(ctx, CounterKey)
	if err != nil || !found {
		return 0, err
	}
	n, err := strconv.ParseInt(string(value), 10, 64)
	if err != nil {
		return 0, fmt.Errorf("the key %q does not hold a counter: %w", CounterKey, err)
	}
	return n, nil
}

// judge compares the counter with the acknowledged increments.
func (r *run) judge(before, after int64) *CounterReport {
	if r.workload.name != "counter" {
		return nil
	}
	c := &CounterReport{Before: before, After: after, Acknowledged: r.counted.Load(), Failed: r.uncounted.Load()}
	rise := after - before
	c.Exact = c.Acknowledged <= rise && rise <= c.Acknowledged+c.Failed
	return c
}
