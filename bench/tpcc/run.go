package tpcc

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"os"
	"sync"
	"time"

	"github.com/locuskv/locus/bench/internal/contest"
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
	session := Session{Options: o}
	for _, step := range []Step{Populate, Measure, Check} {
		if err := session.Do(ctx, s, step); err != nil {
			return nil, err
		}
	}
	return &session.Report, nil
}

// Step is a part of Run.
type Step string

// The steps. Populate comes first and Check last, and Measure may be repeated between them.
const (
	Populate Step = "populate"
	Measure  Step = "measure"
	Check    Step = "check"
)

// Session is the state of a run on one store between its steps. It lets several stores take turns, and can be passed to
// another process as JSON.
type Session struct {
	Options Options
	// Report has the results and violations of the steps so far.
	Report Report
	// Initial counts the transactions that the data reflected after Populate. Acknowledged and Ambiguous count those of all
	// measurements, including their warm-up.
	Initial, Acknowledged, Ambiguous map[app.Kind]int64
	// Streams is the number of random streams that terminals have used.
	Streams uint64
}

// Do runs a step on the session's store.
func (s *Session) Do(ctx context.Context, store Store, step Step) (err error) {
	switch step {
	case Populate:
		s.Acknowledged, s.Ambiguous = counts{}, counts{}
		if s.Initial, err = populate(ctx, store, &s.Options); err != nil {
			return fmt.Errorf("loading: %w", err)
		}
		return nil
	case Measure:
		return s.measure(ctx, store)
	case Check:
		return s.check(ctx, store)
	}
	return fmt.Errorf("tpcc: there is no step %q", step)
}

func (s *Session) measure(ctx context.Context, store Store) error {
	for _, row := range s.Options.Rows {
		r := &run{store: store, o: &s.Options, firstStream: s.Streams + 1}
		r.mu.acknowledged, r.mu.ambiguous = s.Acknowledged, s.Ambiguous
		s.Streams += uint64(row.Terminals)
		result, err := r.measure(ctx, row)
		if err != nil {
			return err
		}
		s.Options.Logf("%s: %.0f commits/s, %.2f retries per commit, %d failed", row, result.All.Rate, result.Retries, result.All.Failed)
		s.Report.Results = append(s.Report.Results, result)
	}
	return nil
}

func (s *Session) check(ctx context.Context, store Store) error {
	s.Options.Logf("checking the consistency conditions")
	found, err := check(ctx, store, s.Options.size())
	if err != nil {
		return fmt.Errorf("checking: %w", err)
	}
	for _, kind := range []app.Kind{app.NewOrder, app.Payment} {
		gained := found.counts[kind] - s.Initial[kind]
		acknowledged := s.Acknowledged[kind]
		ambiguous := s.Ambiguous[kind]
		if gained < acknowledged || gained > acknowledged+ambiguous {
			found.violated(ExactlyOnce, "%s took effect %d times, but %d were acknowledged and %d ambiguous", kind, gained, acknowledged, ambiguous)
		}
	}
	s.Report.Violations = found.violations
	return nil
}

// run is the state of one measurement.
type run struct {
	store       Store
	o           *Options
	firstStream uint64 // the random stream of the first terminal

	mu struct {
		sync.Mutex
		acknowledged, ambiguous counts // those of the session
		tally                   *load.Tally
		rolledBack              int64
	}
}

func (r *run) measure(ctx context.Context, row Row) (Result, error) {
	contest.AwaitQuiet(ctx, r.o.Duration, r.cpu)
	begin := time.Now().Add(r.o.Warmup)
	end := begin.Add(r.o.Duration)
	r.mu.tally = load.NewTally(begin, end)
	var terminals sync.WaitGroup
	defer terminals.Wait()
	terminals.Go(func() {
		_ = parallel.Loop(ctx, row.Terminals, func(n int) parallel.Step { // fails only if ctx ends
			t := newTerminal(r.o.random(r.firstStream+uint64(n)), row.Form, int64(n))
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
	result.Rates = []float64{result.All.Rate}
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
