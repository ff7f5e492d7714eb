//go:build integration

package main

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/bench/tpcc"
	"github.com/locuskv/locus/bench/tpcc/app"
	"github.com/locuskv/locus/txn"
)

func testPostgresTPCC(t *testing.T) (postgresTPCC, tpcc.Options) {
	s, err := openPostgresTPCC(t.Context(), postgresServers(t).URL, 16, tpcc.Populate)
	require.NoError(t, err)
	t.Cleanup(s.pool.Close)
	o := tpcc.Defaults()
	o.Scale = 0.01
	o.Warmup = 0
	o.Deadline = 2 * time.Minute
	return s, o
}

// TestPostgresTPCCUnderContention would show deadlocks as errors, and too little isolation as violations.
func TestPostgresTPCCUnderContention(t *testing.T) {
	s, o := testPostgresTPCC(t)
	o.Duration, o.Rows = 2*time.Second, tpcc.Rows{{Form: tpcc.Native, Terminals: 16}}
	report, err := tpcc.Run(t.Context(), s, o)
	require.NoError(t, err)
	require.Empty(t, report.Violations)
	require.Empty(t, report.Results[0].Errors)
	require.Positive(t, report.Results[0].All.Max)
}

// mirror runs each request of one terminal with the Go transactions on etcd and with the stored functions, and compares
// what they return.
type mirror struct {
	*tpccStore
	t        *testing.T
	postgres postgresTPCC
	left     int // requests
	stop     func()
}

func (m *mirror) Load(ctx context.Context, records iter.Seq2[txn.Key, []byte]) error {
	var (
		keys   []txn.Key
		values [][]byte
	)
	for key, value := range records { // two passes would differ in their dates
		keys, values = append(keys, key), append(values, value)
	}
	same := func(yield func(txn.Key, []byte) bool) {
		for i := 0; i < len(keys) && yield(keys[i], values[i]); i++ {
		}
	}
	return errors.Join(m.tpccStore.Load(ctx, same), m.postgres.Load(ctx, same))
}

func (m *mirror) Do(_ context.Context, form tpcc.Form, r *app.Request) (*app.Response, error) {
	ctx := m.t.Context()
	want, wantErr := m.tpccStore.Do(ctx, form, r)
	if wantErr != nil {
		_, err := m.postgres.Do(ctx, form, r)
		assert.ErrorIs(m.t, wantErr, app.ErrUnknownItem)
		assert.ErrorIs(m.t, err, app.ErrUnknownItem)
	} else if got, err := m.postgres.call(ctx, r); assert.NoError(m.t, err) {
		assert.Equal(m.t, fmt.Sprint(outputs(r, want)), fmt.Sprint(selected(r, got)), r.Kind)
	}
	m.left--
	if m.left == 0 || m.t.Failed() {
		m.stop()
	}
	return want, wantErr
}

func column[T, C any](rows []T, f func(T) C) (values []C) {
	for _, row := range rows {
		values = append(values, f(row))
	}
	return values
}

// outputs returns what the stored function must return for a response.
func outputs(r *app.Request, out *app.Response) []any {
	c, amounts := out.Customer, column(out.Lines, func(l app.OrderLine) int64 { return l.Amount })
	switch r.Kind {
	case app.NewOrder:
		return []any{
			out.Orders[0].ID, out.Total, c.Last, c.Credit, c.Discount, out.Warehouse.Tax, out.District.Tax,
			column(out.Supplies, func(s app.Supply) string { return s.Name }), column(out.Supplies, func(s app.Supply) int64 { return s.Price }),
			column(out.Supplies, func(s app.Supply) int64 { return s.Left }),
			column(out.Supplies, func(s app.Supply) bool { return s.Brand }), amounts,
		}
	case app.Payment:
		return []any{c.ID, c.Balance, c.Data, out.District.Name, out.Warehouse.Name}
	case app.OrderStatus:
		return []any{
			c.ID, c.Last, c.First, c.Middle, c.Balance, out.Orders[0].ID, out.Orders[0].Entered, out.Orders[0].Carrier,
			column(out.Lines, func(l app.OrderLine) int64 { return l.Item }), column(out.Lines, func(l app.OrderLine) int64 { return l.Supplier }),
			column(out.Lines, func(l app.OrderLine) int64 { return l.Quantity }), amounts,
			column(out.Lines, func(l app.OrderLine) int64 { return l.Delivered }),
		}
	case app.Delivery:
		return []any{column(out.Orders, func(o app.Order) int64 { return o.ID })}
	}
	return []any{out.LowStock}
}

// selected returns those of a stored function's outputs that outputs predicts.
func selected(r *app.Request, got []any) []any {
	if r.Kind == app.Payment {
		return []any{got[2], got[6], got[20], got[26], got[35]}
	}
	return got
}

// dump returns the rows that transactions change, except for the totals, which the consistency conditions cover.
func dump(t *testing.T, s tpcc.Store, warehouses int64) (rows []string) {
	require.NoError(t, s.View(t.Context(), func(tx txn.Reader) error {
		for w := int64(1); w <= warehouses; w++ {
			for _, keyspace := range []string{app.Districts, app.Customers, app.Histories, app.Orders, app.NewOrders, app.OrderLines, app.Stocks} {
				for record, err := range tx.Scan(keyspace, txn.Prefix(app.Key(keyspace, w).Key)) {
					require.NoError(t, err)
					rows = append(rows, fmt.Sprintf("%s %d %q", keyspace, w, record.Value))
				}
			}
		}
		return nil
	}))
	slices.Sort(rows)
	return rows
}

func TestPostgresTPCCMatchesTheGoTransactions(t *testing.T) {
	s, o := testPostgresTPCC(t)
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	m := &mirror{tpccStore: &tpccStore{target: testTarget(t)}, t: t, postgres: s, left: 500, stop: stop}
	o.Duration, o.Rows = time.Hour, tpcc.Rows{{Form: tpcc.Split, Terminals: 1}}
	_, err := tpcc.Run(ctx, m, o)
	require.ErrorIs(t, err, context.Canceled)
	want, got := dump(t, m.tpccStore, o.Warehouses), dump(t, s, o.Warehouses)
	require.Equal(t, len(want), len(got))
	for i := range want {
		require.Equal(t, want[i], got[i])
	}
}
