package main

import (
	"context"
	_ "embed"
	"errors"
	"iter"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/locuskv/locus/bench/load"
	"github.com/locuskv/locus/bench/tpcc"
	"github.com/locuskv/locus/bench/tpcc/app"
	"github.com/locuskv/locus/txn"
)

//go:embed tpcc.sql
var tpccSchema string

// unknownItemState is the SQLSTATE with which new_order reports app.ErrUnknownItem.
const unknownItemState = "TP100"

// postgresTPCC implements tpcc.Store with stored functions, whatever the form.
type postgresTPCC struct{ pool *pgxpool.Pool }

// openPostgresTPCC connects for a step. For tpcc.Populate, it first creates the tables and functions in an empty database.
// The caller must close the pool.
func openPostgresTPCC(ctx context.Context, url string, conns int, step tpcc.Step) (postgresTPCC, error) {
	if step == tpcc.Populate {
		setup, err := openPool(ctx, url, 1) // only later connections have the settings of the schema
		if err != nil {
			return postgresTPCC{}, err
		}
		defer setup.Close()
		if _, err := setup.Exec(ctx, tpccSchema); err != nil {
			return postgresTPCC{}, err
		}
	}
	pool, err := openPool(ctx, url, conns)
	return postgresTPCC{pool}, err
}

// Load requests no checkpoint, because the first change of each page after one logs the whole page, which would
// dominate a short run.
func (s postgresTPCC) Load(ctx context.Context, records iter.Seq2[txn.Key, []byte]) error {
	return s.pool.AcquireFunc(ctx, func(c *pgxpool.Conn) error {
		if err := copyRecords(ctx, c.Conn(), records); err != nil {
			return err
		}
		_, err := c.Exec(ctx, "VACUUM (FREEZE, ANALYZE)")
		return err
	})
}

func (s postgresTPCC) View(ctx context.Context, f func(txn.Reader) error) error {
	snapshot := pgx.TxOptions{IsoLevel: pgx.RepeatableRead, AccessMode: pgx.ReadOnly}
	return pgx.BeginTxFunc(ctx, s.pool, snapshot, func(tx pgx.Tx) error { return f(sqlReader{ctx, tx}) })
}

// Retries is 0, because the functions wait for locks and cannot deadlock. A deadlock would be reported as a failure.
func (postgresTPCC) Retries() uint64 { return 0 }

// Do receives what a terminal displays, but does not convert it to a Response.
func (s postgresTPCC) Do(ctx context.Context, _ tpcc.Form, r *app.Request) (*app.Response, error) {
	_, err := s.call(ctx, r)
	rejection, rejected := errors.AsType[*pgconn.PgError](err)
	switch {
	case rejected && rejection.Code == unknownItemState:
		return nil, app.ErrUnknownItem
	case err != nil && !rejected && !pgconn.SafeToRetry(err):
		return nil, &load.Error{Kind: load.KindAmbiguous, Cause: err}
	}
	return nil, postgresError(err)
}

// call runs a request as one prepared statement, which commits by itself, and returns the function's outputs.
func (s postgresTPCC) call(ctx context.Context, r *app.Request) ([]any, error) {
	query, args := statementOf(r)
	rows, _ := s.pool.Query(ctx, query, args...) // rows has the error
	return pgx.CollectExactlyOneRow(rows, pgx.CollectableRow.Values)
}

func statementOf(r *app.Request) (query string, args []any) {
	switch r.Kind {
	case app.NewOrder:
		n := len(r.Lines)
		items := make([]int32, n)
		suppliers := make([]int32, n)
		quantities := make([]int32, n)
		for i, l := range r.Lines {
			items[i] = int32(l.Item)
			suppliers[i] = int32(l.Supplier)
			quantities[i] = int32(l.Quantity)
		}
		return "SELECT * FROM new_order($1, $2, $3, $4, $5, $6, $7)", []any{r.Warehouse, r.District, r.Customer, r.Date, items, suppliers, quantities}
	case app.Payment:
		return "SELECT (_customer).*, (_district).*, (_warehouse).* FROM payment($1, $2, $3, $4, $5, $6, $7, $8)",
			[]any{r.Warehouse, r.District, r.CustomerWarehouse, r.CustomerDistrict, r.Customer, r.LastName, r.Date, r.Amount}
	case app.OrderStatus:
		return "SELECT * FROM order_status($1, $2, $3, $4)", []any{r.CustomerWarehouse, r.CustomerDistrict, r.Customer, r.LastName}
	case app.Delivery:
		return "SELECT delivery($1, $2, $3)", []any{r.Warehouse, r.Carrier, r.Date}
	}
	return "SELECT stock_level($1, $2, $3)", []any{r.Warehouse, r.District, r.Threshold}
}
