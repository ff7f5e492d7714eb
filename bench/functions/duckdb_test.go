//go:build integration

package functions

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/bench/load/children"
	"github.com/locuskv/locus/examples/flights"
	"github.com/locuskv/locus/internal/testutil/testflag"
)

// TestDuckDB compares all statements with plain loops, and checks that wrong answers, errors and cancellation end a
// measurement.
func TestDuckDB(t *testing.T) {
	testflag.Program(t, "duckdb")
	ctx := t.Context()
	g, err := children.NewGroup(t.TempDir(), "it's a directory")
	require.NoError(t, err)
	defer g.Close()
	b := &bench{o: Quickly(), group: g, report: new(Report)}
	b.o.Log = func(string) {}
	require.NoError(t, b.startDuckDB(ctx))
	d := b.duck
	defer d.close()
	require.Regexp(t, `^v\d+\.\S+$`, b.report.DuckDB)

	var all flights.Accumulator
	var numbers flights.Numberer
	require.NoError(t, b.o.flights(ctx, func(r flights.Record) error { return all.Count(numbers.Key(r), r.Delay) }))
	airports := all.Airports()
	_, err = d.airportsMethod(ctx, airports)
	require.NoError(t, err)
	airports[0].P95++
	_, err = d.airportsMethod(ctx, airports)
	require.ErrorContains(t, err, "a wrong answer")

	late, err := b.o.lateFlights(ctx)
	require.NoError(t, err)
	for _, ask := range []func(context.Context, string) (totals, error){d.filterByQuery, d.filterByCommand} {
		got, err := ask(ctx, "delay > 15 and distance > 500")
		require.NoError(t, err)
		require.NoError(t, sameTotals(got, late.above(500)))
		got.add("ORD", total{delay: 1})
		require.ErrorContains(t, sameTotals(got, late.above(500)), "a wrong answer for ORD")
	}

	_, err = d.query(ctx, "SELECT nonsense FROM flights")
	require.ErrorContains(t, err, "nonsense")
	require.NoError(t, d.reopen(ctx))
	canceled, cancel := context.WithCancel(ctx)
	cancel()
	_, err = d.query(canceled, "SELECT sum(hash(range)) FROM range(1000000000000)")
	require.ErrorIs(t, err, context.Canceled)
}
