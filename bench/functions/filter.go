package functions

import (
	"bytes"
	"context"
	"encoding/csv"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/locuskv/locus/bench/load/children"
	"github.com/locuskv/locus/examples/flights"
	"github.com/locuskv/locus/examples/flights/delays"
)

// filter compares queries with DuckDB on a question that the order of the records does not help with: the delayed
// flights above a distance, by destination. The distance differs in every turn. Both are measured from an open
// connection, and as whole commands.
func (b *bench) filter(ctx context.Context, row *Row) error {
	late, err := b.o.lateFlights(ctx)
	if err != nil {
		return err
	}
	distance := 300
	var contenders []*contender
	add := func(name string, ask func(ctx context.Context, where string) (totals, error)) {
		turn := func(ctx context.Context) (float64, error) {
			distance++
			begun := time.Now()
			got, err := ask(ctx, fmt.Sprintf("delay > %d and distance > %d", delays.Late, distance))
			took := milliseconds(time.Since(begun))
			if err != nil {
				return 0, err
			}
			return took, sameTotals(got, late.above(distance))
		}
		contenders = append(contenders, &contender{state: "warm", scenario: caseNew, name: name, unit: "ms", turn: turn})
	}
	add(operatorsName, b.filterByQuery)
	add("locus query, whole command", b.filterByCommand)
	if b.duck != nil {
		add(duckName, b.duck.filterByQuery)
		add(duckName+", whole command", b.duck.filterByCommand)
	}
	for _, c := range contenders { // unmeasured, to fill the caches
		if _, err := c.turn(ctx); err != nil {
			return fmt.Errorf("%s: %w", c.name, err)
		}
	}
	if err := b.warmRounds(ctx, row, contenders); err != nil {
		return err
	}
	for i, duck := range contenders[2:] {
		row.faster(contenders[i], duckName, duck, 1)
	}
	return nil
}

func (b *bench) filterByQuery(ctx context.Context, where string) (totals, error) {
	q := query{Where: where, GroupBy: []string{"destination"}, Aggregates: []string{"count()", "sum(delay)"}}
	got, err := runOperators.Run(ctx, b.db.Keyspace(jsonKeyspace).All(), q)
	if err != nil {
		return nil, err
	}
	out := make(totals)
	for _, row := range got.Rows {
		var destination string
		var t total
		if err := cells(row, &destination, &t.flights, &t.delay); err != nil {
			return nil, err
		}
		out.add(destination, t)
	}
	return out, nil
}

func (b *bench) filterByCommand(ctx context.Context, where string) (totals, error) {
	return runTotals(ctx, b.group, children.Spec{Name: "locus query", Path: b.o.Binary, Args: []string{
		"query", "--addr", strings.Join(b.nodes.Addrs(), ","), "--keyspace", jsonKeyspace, "--output", "csv",
		"--where", where, "--group", "destination", "--agg", "count(), sum(delay)",
	}})
}

func filterSQL(where string) string {
	return "SELECT destination, count(*), sum(delay) FROM flights WHERE " + where + " GROUP BY destination ORDER BY destination"
}

func (d *duckDB) filterByQuery(ctx context.Context, where string) (totals, error) {
	rows, err := d.query(ctx, filterSQL(where))
	if err != nil {
		return nil, err
	}
	return parseTotals(rows)
}

func (d *duckDB) filterByCommand(ctx context.Context, where string) (totals, error) {
	return runTotals(ctx, d.group, d.command("-readonly", "-header", "-c", filterSQL(where)))
}

// runTotals runs a command that prints totals as CSV with a header.
func runTotals(ctx context.Context, g *children.Group, command children.Spec) (totals, error) {
	out, err := g.Run(ctx, command, io.Discard)
	if err != nil {
		return nil, err
	}
	rows, err := csv.NewReader(bytes.NewReader(out)).ReadAll()
	if err != nil || len(rows) == 0 {
		return nil, err
	}
	return parseTotals(rows[1:])
}

// total is a number of flights and the sum of their delays.
type total struct{ flights, delay int64 }

// totals is an answer, by destination.
type totals map[string]total

func (ts totals) add(destination string, t total) {
	old := ts[destination]
	ts[destination] = total{old.flights + t.flights, old.delay + t.delay}
}

func parseTotals(rows [][]string) (totals, error) {
	out := make(totals)
	for _, row := range rows {
		var t total
		if err := integers(row[1:], &t.flights, &t.delay); err != nil {
			return nil, err
		}
		out.add(row[0], t)
	}
	return out, nil
}

func sameTotals(got, want totals) error {
	if len(got) != len(want) {
		return fmt.Errorf("a wrong answer: %d destinations instead of %d", len(got), len(want))
	}
	for destination, t := range want {
		if got[destination] != t {
			return fmt.Errorf("a wrong answer for %s: %+v instead of %+v", destination, got[destination], t)
		}
	}
	return nil
}

// lateFlights has the totals of the delayed flights for each distance. It is computed from the input, without Locus.
type lateFlights map[int]totals

func (o Options) lateFlights(ctx context.Context) (lateFlights, error) {
	late := make(lateFlights)
	return late, o.flights(ctx, func(r flights.Record) error {
		if r.Delay > delays.Late {
			if late[r.Distance] == nil {
				late[r.Distance] = make(totals)
			}
			late[r.Distance].add(r.Destination, total{1, int64(r.Delay)})
		}
		return nil
	})
}

// above returns the correct answer for a distance.
func (l lateFlights) above(distance int) totals {
	out := make(totals)
	for d, ts := range l {
		if d > distance {
			for destination, t := range ts {
				out.add(destination, t)
			}
		}
	}
	return out
}
