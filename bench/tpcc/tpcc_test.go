package tpcc

import (
	"context"
	"errors"
	"flag"
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/bench/load"
	"github.com/locuskv/locus/bench/tpcc/app"
	"github.com/locuskv/locus/txn"
)

func conditions(violations []Violation) (numbers []int) {
	for _, v := range violations {
		numbers = append(numbers, v.Condition)
	}
	return numbers
}

func TestEachConditionCanFail(t *testing.T) {
	intact, o := populated(t)
	var m *memory
	remove := func(key txn.Key) { m.records.Delete(flat(key.Keyspace, key.Key)) }
	district, customer := app.Key(app.Districts, 2, 10), app.Key(app.Customers, 2, 10, 30)
	for _, test := range []struct {
		want   []int
		damage func()
	}{
		{nil, func() {}},
		{[]int{1, 8}, func() { change(t, m, app.Key(app.Warehouses, 2), func(r *app.Warehouse) { r.YTD++ }) }},
		{[]int{1, 9}, func() { change(t, m, district, func(r *app.District) { r.YTD++ }) }},
		{[]int{2}, func() { change(t, m, district, func(r *app.District) { r.NextOrder++ }) }},
		{[]int{2, 4, 11}, func() { remove(app.Key(app.Orders, 1, 1, 30)) }},
		{[]int{2, 5, 11}, func() { remove(app.Key(app.NewOrders, 1, 1, 30)) }},
		{[]int{3, 5, 11}, func() { remove(app.Key(app.NewOrders, 1, 1, 25)) }},
		{[]int{4, 6}, func() { remove(app.Key(app.OrderLines, 1, 1, 25, 1)) }},
		{[]int{7}, func() { change(t, m, app.Key(app.OrderLines, 1, 1, 1, 1), func(r *app.OrderLine) { r.Delivered = 0 }) }},
		{[]int{8, 9, 10}, func() { remove(app.Key(app.Histories, 1, 1, 1, 1)) }},
		{[]int{10, 12}, func() { change(t, m, customer, func(r *app.Customer) { r.Balance++ }) }},
		{[]int{11}, func() { change(t, m, customer, func(r *app.Customer) { r.Deliveries++ }) }},
		{[]int{12}, func() { change(t, m, customer, func(r *app.Customer) { r.YTDPayment++ }) }},
	} {
		m = &memory{records: *intact.records.Copy()}
		test.damage()
		found, err := check(t.Context(), m, o.size())
		require.NoError(t, err)
		require.ElementsMatch(t, test.want, conditions(found.violations))
	}
}

// faulty runs each transaction a number of times, and then returns err.
type faulty struct {
	*memory
	times int
	err   error
}

func (f faulty) Do(ctx context.Context, form Form, r *app.Request) (*app.Response, error) {
	for range f.times {
		if _, err := f.memory.Do(ctx, form, r); err != nil {
			return nil, err
		}
	}
	return nil, f.err
}

func TestExactlyOnce(t *testing.T) {
	m, o := populated(t)
	failed := errors.New("failed")
	ambiguous := &load.Error{Kind: load.KindAmbiguous, Cause: failed}
	for store, want := range map[faulty][]int{
		{m, 1, nil}: nil, {m, 0, failed}: nil, {m, 0, ambiguous}: nil, {m, 1, ambiguous}: nil,
		{m, 0, nil}: {ExactlyOnce}, {m, 2, nil}: {ExactlyOnce}, {m, 1, failed}: {ExactlyOnce}, {m, 2, ambiguous}: {ExactlyOnce},
	} {
		report, err := Run(t.Context(), store, o)
		require.NoError(t, err)
		require.Equal(t, want, conditions(report.Violations), "%d times, %v", store.times, store.err)
		require.Equal(t, store.err != nil, len(report.Results[0].Errors) > 0)
	}
}

func TestMixKeepsTheConditions(t *testing.T) {
	m, o := populated(t)
	kinds := counts{}
	var rolledBack, remote, byName int
	for n, form := range []Form{Plain, Plain, Split, Split} {
		terminal := newTerminal(o.random(uint64(n)), form, int64(n))
		for range 50 * len(deck) {
			r := terminal.next()
			kinds[r.Kind]++
			if _, err := m.Do(t.Context(), form, r); err != nil {
				require.ErrorIs(t, err, app.ErrUnknownItem)
				rolledBack++
			}
			if r.CustomerWarehouse != r.Warehouse {
				remote++
			}
			if r.LastName != "" {
				byName++
			}
		}
	}
	require.Equal(t, counts{app.NewOrder: 2000, app.Payment: 2000, app.OrderStatus: 200, app.Delivery: 200, app.StockLevel: 200}, kinds)
	require.InDelta(t, 0.01*2000, rolledBack, 12)
	require.InDelta(t, 0.15*2000, remote, 50)
	require.InDelta(t, 0.6*2200, byName, 70)
	found, err := check(t.Context(), m, o.size())
	require.NoError(t, err)
	require.Empty(t, found.violations)
}

// TestStockAndPrices covers the columns that no consistency condition mentions.
func TestStockAndPrices(t *testing.T) {
	m, _ := populated(t)
	change(t, m, app.Key(app.Items, 7), func(r *app.Item) { r.Price = 100 })
	change(t, m, app.Key(app.Stocks, 2, 7), func(r *app.Stock) { r.Quantity = 14 })
	change(t, m, app.Key(app.Warehouses, 1), func(r *app.Warehouse) { r.Tax = 1500 })
	change(t, m, app.Key(app.Districts, 1, 3), func(r *app.District) { r.Tax = 500 })
	change(t, m, app.Key(app.Customers, 1, 3, 5), func(r *app.Customer) { r.Discount = 5000 })
	got, err := m.Do(t.Context(), Plain, &app.Request{
		Kind: app.NewOrder, Warehouse: 1, District: 3, Customer: 5,
		Lines: []app.Line{{Item: 7, Supplier: 2, Quantity: 4}, {Item: 7, Supplier: 2, Quantity: 6}},
	})
	require.NoError(t, err)
	require.EqualValues(t, 600, got.Total)
	require.Equal(t, []app.Order{{ID: 31, Customer: 5, Lines: 2}}, got.Orders)
	var s app.Stock
	require.NoError(t, app.Read(m.Get, app.Key(app.Stocks, 2, 7), &s))
	require.Equal(t, []int64{10, 95, 10, 2, 2}, []int64{got.Supplies[0].Left, s.Quantity, s.YTD, s.Orders, s.RemoteOrders})
	require.Equal(t, s.Info[2], got.Lines[0].Info)

	encoded, decoded := app.Encode(got), new(app.Response)
	require.NoError(t, app.Decode(encoded, decoded))
	require.Equal(t, got, decoded)
	for n := range encoded {
		require.Error(t, app.Decode(encoded[:n], new(app.Response)))
	}
}

func TestOptions(t *testing.T) {
	defaults := Defaults()
	require.Equal(t, size{warehouses: 2, items: 100_000, customers: 3000, lastNames: 1000, delivered: 2100}, defaults.size())
	m, valid := populated(t)
	for args, want := range map[string]string{
		"--rows plain": "FORM/TERMINALS", "--rows sql/1": `"sql"`, "--rows guest/0": "terminals", "--scale NaN": "--scale NaN",
		"--warehouses 0": "between", "--duration 0s": "positive", "--warmup -1s": "negative",
		"--warehouses 3": "loaded with --warehouses 2 --scale 0.01",
	} {
		o, f := valid, flag.NewFlagSet("", flag.ContinueOnError)
		f.SetOutput(io.Discard)
		o.Flags(f)
		err := f.Parse(strings.Fields(args))
		if err == nil {
			_, err = Run(t.Context(), m, o)
		}
		require.ErrorContains(t, err, want)
	}
}
