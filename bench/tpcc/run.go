package tpcc

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"os"
	"sync"
	"time"

	"github.com/locuskv/locus/bench/load"
	"github.com/locuskv/locus/bench/tpcc/app"
	"github.com/locuskv/locus/internal/base/child"
	"github.com/locuskv/locus/internal/base/parallel"
	"github.com/locuskv/locus/internal/base/retry"
	"github.com/locuskv/locus/txn"
)

// Store is the system under test. Nobody else may write its data during a run.
type Store interface {
	// Load writes records, not necessarily atomically.
	Load(ctx context.Context, records iter.Seq2[txn.Key, []byte]) error
	// View runs f once, on a snapshot that has all acknowledged writes.
	View(ctx context.Context, f func(txn.Reader) error) error
	// Do runs a request as a transaction, and repeats it after conflicts. It is safe for concurrent use. The error is
	// app.ErrUnknownItem or a *load.Error, whose kind is load.KindAmbiguous if the transaction may have committed.
	Do(ctx context.Context, form Form, r *app.Request) (*app.Response, error)
	// Retries returns the number of runs of transactions that have ended in a conflict so far.
	Retries() uint64
}

// Run populates a store, measures the rows one after another, and checks the data. Failed transactions and violated
// conditions are in the report.
func Run(ctx context.Context, s Store, o Options) (*Report, error) {
	if err := o.Validate(); err != nil {
		return nil, err
	}
	before, err := populate(ctx, s, &o)
	if err != nil {
		return nil, fmt.Errorf("loading: %w", err)
	}
	r := &run{store: s, o: &o}
	r.mu.acknowledged, r.mu.ambiguous = counts{}, counts{}
	report := new(Report)
	for _, row := range o.Rows {
		result, err := r.measure(ctx, row)
		if err != nil {
			return nil, err
		}
		o.Logf("%s: %.0f commits/s, %.2f retries per commit, %d failed", row, result.All.Rate, result.Retries, result.All.Failed)
		report.Results = append(report.Results, result)
	}
	o.Logf("checking the consistency conditions")
	found, err := check(ctx, s, o.size())
	if err != nil {
		return nil, fmt.Errorf("checking: %w", err)
	}
	for _, kind := range []app.Kind{app.NewOrder, app.Payment} {
		gained, acknowledged, ambiguous := found.counts[kind]-before[kind], r.mu.acknowledged[kind], r.mu.ambiguous[kind]
		if gained < acknowledged || gained > acknowledged+ambiguous {
			found.violated(ExactlyOnce, "%s took effect %d times, but %d were acknowledged and %d ambiguous", kind, gained, acknowledged, ambiguous)
		}
	}
	report.Violations = found.violations
	return report, nil
}

// run is the state of Run.
type run struct {
	store   Store
	o       *Options
	streams uint64 // the random streams that terminals have used

	mu struct {
		sync.Mutex
		acknowledged, ambiguous counts // of all rows, including their warm-up
		tally                   *load.Tally
		rolledBack              int64
	}
}

func (r *run) measure(ctx context.Context, row Row) (Result, error) {
	r.awaitQuiet(ctx)
	begin := time.Now().Add(r.o.Warmup)
	end := begin.Add(r.o.Duration)
	r.mu.tally, r.mu.rolledBack = load.NewTally(begin, end), 0
	first := r.streams + 1
	r.streams += uint64(row.Terminals)
	var terminals sync.WaitGroup
	defer terminals.Wait()
	terminals.Go(func() {
		_ = parallel.Loop(ctx, row.Terminals, func(n int) parallel.Step { // fails only if ctx ends
			t := newTerminal(r.o.random(first+uint64(n)), row.Form, int64(n))
			return func(ctx context.Context) (bool, error) {
				r.transact(ctx, t)
				return time.Now().Before(end), nil
			}
		})
	})
	if err := retry.Sleep(ctx, time.Until(begin)); err != nil {
		return Result{}, err
	}
	retries, cpu := r.store.Retries(), r.cpu()
	if err := retry.Sleep(ctx, time.Until(end)); err != nil {
		return Result{}, err
	}
	retries, cpu = r.store.Retries()-retries, r.cpu()-cpu
	terminals.Wait()

	result := Result{Row: row, RolledBack: r.mu.rolledBack}
	result.All, result.Kinds, result.Errors = r.mu.tally.Summary()
	commits := float64(max(1, result.All.Ops))
	result.Retries, result.CPU = float64(retries)/commits, load.Micros(float64(cpu.Microseconds())/commits)
	return result, ctx.Err()
}

// transact runs and counts a terminal's next transaction.
func (r *run) transact(ctx context.Context, t *terminal) {
	ctx, cancel := context.WithTimeout(ctx, r.o.Deadline)
	defer cancel()
	request, begun := t.next(), time.Now()
	_, err := r.store.Do(ctx, t.form, request)
	ended := time.Now()

	r.mu.Lock()
	defer r.mu.Unlock()
	var failure *load.Error
	switch {
	case err == nil:
		r.mu.acknowledged[request.Kind]++
	case errors.Is(err, app.ErrUnknownItem) && request.Lines[len(request.Lines)-1].Item > t.items:
		r.mu.rolledBack++
		return
	case errors.As(err, &failure) && failure.Kind == load.KindAmbiguous:
		r.mu.ambiguous[request.Kind]++
	}
	r.mu.tally.Add(load.Kind(request.Kind), begun, ended, err)
}

// cpu returns the CPU time of the store and the terminals; 0 if it is unknown.
func (r *run) cpu() time.Duration {
	if len(r.o.PIDs) == 0 {
		return 0
	}
	return child.FamilyCPU(append([]int{os.Getpid()}, r.o.PIDs...)...)
}

// awaitQuiet waits for a limited time until background work, such as the compactions after loading, has ended.
func (r *run) awaitQuiet(ctx context.Context) {
	const interval, limit = 250 * time.Millisecond, 10 * time.Second
	for range limit / interval {
		before := r.cpu()
		if before == 0 || retry.Sleep(ctx, interval) != nil || r.cpu()-before < interval/3 {
			return
		}
	}
}
