package sidebyside

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"

	"github.com/locuskv/locus/bench/internal/contest"
	"github.com/locuskv/locus/bench/tpcc"
	"github.com/locuskv/locus/internal/base/lists"
	"github.com/locuskv/locus/internal/base/parallel"
)

// dataSet is one population of TPC-C in a store, with the rows that use it. Locus has one for each layout.
type dataSet struct {
	name    string
	session tpcc.Session
	do      stepFunc
	// candidates returns the numbers of connections to try for a number of terminals. It is nil for Locus.
	candidates func(terminals int) []int
	// report is the store's report, to which the data set adds its results.
	report *tpcc.Report
}

// stepFunc runs a step of a data set's session.
type stepFunc func(ctx context.Context, step tpcc.Step, connections int) error

func newDataSet(name string, o tpcc.Options, pids []int, report *tpcc.Report) *dataSet {
	// The CPU time of this process counts too, because it runs the proxies. Its children include the idle stores.
	o.PIDs = append(slices.Clip(pids), os.Getpid())
	o.Log = nil
	return &dataSet{name: name, session: tpcc.Session{Options: o}, report: report}
}

// compareTPCC loads the data sets, lets all their rows take turns, and checks the data.
func compareTPCC(ctx context.Context, plan contest.Plan, sets []*dataSet) error {
	all := func(step tpcc.Step) error {
		return parallel.Each(ctx, len(sets), func(ctx context.Context, i int) error { return sets[i].do(ctx, step, 1) })
	}

	plan.Logf("loading the stores")
	if err := all(tpcc.Populate); err != nil {
		return err
	}

	var entries []*contest.Entry
	for _, d := range sets {
		entries = append(entries, lists.Map(d.session.Options.Rows, d.entry)...)
	}
	if err := plan.Run(ctx, entries); err != nil {
		return err
	}

	plan.Logf("checking the consistency conditions")
	err := all(tpcc.Check) // the violations are reported even if a check fails
	for _, d := range sets {
		d.report.Violations = append(d.report.Violations, d.session.Report.Violations...)
	}
	return err
}

// entry adds a row to the report, and returns an entry that updates it after each round.
func (d *dataSet) entry(row tpcc.Row) *contest.Entry {
	e := &contest.Entry{Name: fmt.Sprint(d.name, " ", row)}
	if d.candidates != nil {
		e.Candidates = d.candidates(row.Terminals)
	}
	at := len(d.report.Results)
	d.report.Results = append(d.report.Results, tpcc.Result{Row: row})

	var rounds []tpcc.Result
	e.Measure = func(ctx context.Context, t contest.Turn) (float64, error) {
		o := &d.session.Options
		o.Rows = tpcc.Rows{row}
		o.Duration = t.Duration
		o.Warmup = t.Warmup
		if err := d.do(ctx, tpcc.Measure, t.Connections); err != nil {
			return 0, err
		}

		result := d.session.Report.Results[0]
		d.session.Report.Results = nil
		result.Connections = t.Connections
		if !t.Probe {
			rounds = append(rounds, result)
			d.report.Results[at] = combine(rounds)
		}
		return result.All.Rate, nil
	}
	return e
}

// combine returns the round with the median rate, with the rates and failures of all rounds.
func combine(rounds []tpcc.Result) tpcc.Result {
	byRate := slices.SortedFunc(slices.Values(rounds), func(a, b tpcc.Result) int {
		return cmp.Compare(a.All.Rate, b.All.Rate)
	})
	median := byRate[(len(rounds)-1)/2]

	median.Rates = nil
	median.Errors = nil
	median.All.Failed = 0
	for _, r := range rounds {
		median.Rates = append(median.Rates, r.All.Rate)
		median.Errors = append(median.Errors, r.Errors...)
		median.All.Failed += r.All.Failed
	}
	return median
}
