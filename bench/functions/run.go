package functions

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"runtime"
	"slices"
	"time"

	"github.com/locuskv/locus/bench/load/children"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/base/child"
)

// bench is one run of the benchmark.
type bench struct {
	o      Options
	size   sizes
	report *Report
	group  *children.Group
	redis  *redis  // nil: not available
	duck   *duckDB // nil: not available

	nodes *nodes // the three nodes, while they run
	db    *client.DB
	// plans has the fastest way to pull records, by keyspace and distance of the client.
	plans map[string]plan
	// questions counts the new questions so far, so that none is asked twice.
	questions int
}

// Run runs the benchmark, and leaves no process and no file behind. If rows fail or the time runs out, the report has
// the other rows. It is nil if there is no result at all.
func Run(ctx context.Context, o Options) (r *Report, err error) {
	if err := o.Validate(); err != nil {
		return nil, err
	}
	if o.Log == nil {
		o.Log = func(string) {}
	}
	g, err := children.NewGroup(o.Parent, "locus-functions-")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, g.Close()) }()
	b := &bench{o: o, size: o.sizes(), group: g, plans: make(map[string]plan)}
	b.report = &Report{
		System: runtime.GOOS + "/" + runtime.GOARCH, CPUs: runtime.NumCPU(), Begun: time.Now(), Flights: o.Records, Rounds: o.Rounds,
		Quick: o.Quick, LoadBefore: child.LoadAverage(), Data: o.source(), DuckDB: "not used by these rows",
	}
	limited, cancel := context.WithTimeout(ctx, o.Limit)
	defer cancel()
	err = b.all(limited)
	b.report.Seconds, b.report.LoadAfter = time.Since(b.report.Begun).Seconds(), child.LoadAverage()
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	return b.report, err
}

// compiledDir returns the directory in which this process keeps compiled functions between turns.
func (b *bench) compiledDir() string {
	return cmp.Or(b.o.CompiledDir, filepath.Join(b.group.Dir(), "compiled"))
}

// job is a selected row with its result.
type job struct {
	spec
	row *Row
}

func (b *bench) all(ctx context.Context) error {
	var jobs []job
	var needs need
	for _, s := range table {
		if len(b.o.Rows) == 0 || slices.Contains(b.o.Rows, s.name) {
			row := &Row{Name: s.name, Title: s.title, Contenders: []Contender{}, Aims: []Aim{}}
			jobs, needs = append(jobs, job{s, row}), needs.and(s.needs)
			b.report.Rows = append(b.report.Rows, row)
		}
	}
	if !over(ctx) {
		if err := b.startRedis(ctx); err != nil && !over(ctx) {
			return err
		}
	}
	errs := []error{b.stage(ctx, "alone", jobs, func(s spec) measureFunc { return s.alone })}
	if needs != (need{}) {
		errs = append(errs, b.onNodes(ctx, jobs, needs))
	}
	return errors.Join(errs...)
}

type measureFunc = func(*bench, context.Context, *Row) error

// stage runs one stage of each row. If a row fails, the failure is in the row and in the returned error, and the other
// rows are still measured.
func (b *bench) stage(ctx context.Context, name string, jobs []job, of func(spec) measureFunc) error {
	var errs []error
	for _, j := range jobs {
		f := of(j.spec)
		if f == nil || j.row.Failed != "" {
			continue
		}
		if over(ctx) {
			j.row.skip(name + ": the time of --limit was over")
			continue
		}
		b.o.Log(fmt.Sprintf("%s, %s: %s", j.name, name, j.title))
		err := f(b, ctx, j.row)
		switch {
		case err == nil:
		case over(ctx):
			j.row.skip(name + ": the time of --limit was over before it was done")
		default:
			j.row.Failed = err.Error()
			errs = append(errs, fmt.Errorf("%s, %s: %w", j.name, name, err))
		}
	}
	return errors.Join(errs...)
}

// onNodes runs the stages warm, restarting and cold on three nodes.
func (b *bench) onNodes(ctx context.Context, jobs []job, needs need) (err error) {
	defer func() {
		if b.duck != nil {
			b.duck.close()
		}
		if b.nodes != nil {
			err = errors.Join(err, b.nodes.Remove())
		}
	}()
	if !over(ctx) {
		if err := b.begin(ctx, needs); err != nil && !over(ctx) {
			return err
		}
	}
	errs := []error{b.stage(ctx, "warm", jobs, func(s spec) measureFunc { return s.warm })}
	errs = append(errs, b.stage(ctx, "restarting", jobs, func(s spec) measureFunc { return s.restarting }))
	if slices.ContainsFunc(jobs, func(j job) bool { return j.cold != nil }) {
		errs = append(errs, b.coldStage(ctx, jobs, needs))
	}
	return errors.Join(errs...)
}

// begin starts three nodes and writes their data.
func (b *bench) begin(ctx context.Context, needs need) (err error) {
	b.o.Log("starting three nodes")
	if b.nodes, err = startNodes(ctx, b.o, 3); err != nil {
		return err
	}
	b.db, b.report.Version = b.nodes.DB, b.nodes.Version
	if err := b.fill(ctx, needs); err != nil || !needs.json {
		return err
	}
	return b.startDuckDB(ctx)
}

// coldStage runs the stage cold.
func (b *bench) coldStage(ctx context.Context, jobs []job, needs need) error {
	if !over(ctx) {
		b.o.Log("starting the nodes again, without the scan cache")
		if err := b.turnCold(ctx, needs); err != nil && !over(ctx) {
			return err
		}
	}
	err := b.stage(ctx, "cold", jobs, func(s spec) measureFunc { return s.cold })
	if over(ctx) {
		return err
	}
	return errors.Join(err, b.nodes.checkScanCacheOff(ctx))
}

// over says whether the time of --limit has expired. Later failures are a consequence of that, and each stage notes the
// rows that are missing.
func over(ctx context.Context) bool { return errors.Is(ctx.Err(), context.DeadlineExceeded) }
