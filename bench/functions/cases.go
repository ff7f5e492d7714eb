package functions

import (
	"context"
	"fmt"
	"slices"

	"github.com/locuskv/locus/bench/load"
	"github.com/locuskv/locus/client"
)

// The cases in which an aggregate over the flights is measured.
const (
	caseCold     = "cold"         // the first run after a restart, which also fills the caches
	caseNew      = "new question" // the fields were used before, but no result is cached
	caseRepeated = "repeated"     // the same argument as before, and unchanged records
)

// maxColdRounds bounds the rounds of cold runs, because the leaseholders take seconds to settle after each restart.
const maxColdRounds = 3

// cases has the measurements of one method.
type cases struct {
	method
	cold, fresh, repeated *contender
}

func (b *bench) jsonCases(ctx context.Context, row *Row) error { return b.cases(ctx, row, jsonLayout) }
func (b *bench) fixedCases(ctx context.Context, row *Row) error {
	return b.cases(ctx, row, fixedLayout)
}

// cases measures every method in all three cases. Repeated questions come first, because the results of new ones could
// evict theirs.
func (b *bench) cases(ctx context.Context, row *Row, l *layout) error {
	methods, err := b.methods(ctx, row, l, b.db, "")
	if err != nil {
		return err
	}
	var all []cases
	var cold, fresh, repeated []*contender
	for _, m := range methods {
		c := cases{m, b.coldRuns(m, l), b.newQuestions(m, "warm", b.db), m.contender("warm", b.db)}
		c.cold.scenario = caseCold
		c.fresh.scenario = caseNew
		c.repeated.scenario = caseRepeated
		all = append(all, c)
		cold = append(cold, c.cold)
		fresh = append(fresh, c.fresh)
		repeated = append(repeated, c.repeated)
	}
	for _, contenders := range [][]*contender{repeated, fresh} {
		if err := b.warmRounds(ctx, row, contenders); err != nil {
			return err
		}
	}
	if q := named(all, operatorsName); q != nil {
		if err := b.afterWrites(ctx, row, b.db.Keyspace(l.keyspace), q.repeated); err != nil {
			return err
		}
	}
	rounds := min(b.o.Rounds, maxColdRounds)
	b.o.Log(fmt.Sprintf("%d cold runs, each after a restart", len(cold)*rounds))
	if err := interleave(ctx, row, rounds, cold...); err != nil {
		return err
	}
	for _, c := range all {
		row.Summary = append(row.Summary, Times{c.name, c.cold.median(), c.fresh.median(), c.repeated.median()})
	}
	l.aims(row, all)
	return nil
}

// named returns the measurements of a method, or nil.
func named(all []cases, name string) *cases {
	if i := slices.IndexFunc(all, func(c cases) bool { return c.name == name }); i >= 0 {
		return &all[i]
	}
	return nil
}

// warmRounds measures the contenders of one case, and notes what the caches did. The note shows whether the case was
// as intended: for example, there are misses if the data does not fit.
func (b *bench) warmRounds(ctx context.Context, row *Row, contenders []*contender) error {
	before, err := b.nodes.scanCache(ctx)
	if err != nil {
		return err
	}
	if err := interleave(ctx, row, b.o.Rounds, contenders...); err != nil {
		return err
	}
	after, err := b.nodes.scanCache(ctx)
	if err != nil {
		return err
	}
	row.Notes = append(row.Notes, fmt.Sprintf("%s: the scan caches served %.0f blocks and %.0f results, and missed %.0f times",
		contenders[0].scenario, after.hits-before.hits, after.results-before.results, after.misses-before.misses))
	return nil
}

// newQuestions returns a contender that never asks the same question twice.
func (b *bench) newQuestions(m method, state string, db *client.DB) *contender {
	c := m.contender(state, db)
	c.name += ", first run"
	c.turn = timed(func(ctx context.Context) error {
		b.questions++
		return m.ask(ctx, db, b.questions)
	})
	return c
}

// coldRuns returns a contender that restarts the nodes, or DuckDB, before each turn.
func (b *bench) coldRuns(m method, l *layout) *contender {
	c := m.contender("cold", nil)
	c.prepare = func(ctx context.Context) error {
		if m.name == duckName {
			return b.duck.reopen(ctx)
		}
		if err := b.emptyCaches(ctx, l.keyspace); err != nil {
			return err
		}
		c.db = b.db
		return loadFunctions(ctx, b.db.Keyspace(l.keyspace), l.functions)
	}
	return c
}

// loadFunctions runs the guests on an empty span of each range. Nodes load their modules in the background after a
// start, which would otherwise slow down whichever method is measured next.
func loadFunctions(ctx context.Context, ks *client.Keyspace, functions []nodeFunction) error {
	ranges, err := ks.Ranges(ctx)
	if err != nil {
		return err
	}
	for _, f := range functions {
		if f.module == nil {
			continue
		}
		for _, r := range ranges {
			if _, err := f.run(ctx, ks.Span(r.Start, append(slices.Clone(r.Start), 0)), 0); err != nil {
				return err
			}
		}
	}
	return nil
}

// aims compares the methods with pulling, which is the first, and the query with DuckDB.
func (l *layout) aims(row *Row, all []cases) {
	pull := all[0]
	if q, duck := named(all, operatorsName), named(all, duckName); q != nil && duck != nil {
		row.faster(q.fresh, duckName, duck.fresh, 1)
	}
	if g := named(all, goGuestName); g != nil {
		row.faster(g.cold, "pulling", pull.cold, 2)
		row.faster(g.fresh, "pulling", pull.fresh, 8)
	}
	for _, c := range all {
		if c.function == nil || !c.function.aimed {
			continue
		}
		row.faster(c.cold, "pulling", pull.cold, l.cold)
		row.faster(c.repeated, "pulling", pull.repeated, l.warm)
		if l == jsonLayout {
			row.fewerBytes(c.cold, pull.cold)
			row.fewerBytes(c.repeated, pull.repeated)
		}
	}
}

func (r *Row) faster(c *contender, than string, other *contender, want float64) {
	r.aim(c.state, c.name+", times as fast as "+than, "x", times(other.median(), c.median()), want, false)
}

func (r *Row) fewerBytes(c, pull *contender) {
	got := times(load.Median(pull.received), load.Median(c.received))
	r.aim(c.state, c.name+", times fewer bytes to the client", "x", got, 1000, false)
}
