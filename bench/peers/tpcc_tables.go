package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"iter"
	"strconv"

	"github.com/jackc/pgx/v5"

	"github.com/locuskv/locus/bench/tpcc/app"
	"github.com/locuskv/locus/txn"
)

// sqlTable maps the records of a keyspace to the rows of a table in tpcc.sql, for loading and checking.
type sqlTable struct {
	name string
	// row returns an empty row, and pointers to its columns in the table's order. Those that only the key has are in id.
	row func(id *[4]int64) (app.Row, []any)
}

var sqlTables = map[string]sqlTable{
	app.Warehouses: {"warehouse", func(id *[4]int64) (app.Row, []any) {
		r := new(app.Warehouse)
		return r, withAddress(&r.Address, &id[0], &r.YTD, &r.Tax, &r.Name)
	}},
	app.Districts: {"district", func(id *[4]int64) (app.Row, []any) {
		r := new(app.District)
		return r, withAddress(&r.Address, &id[0], &id[1], &r.YTD, &r.NextOrder, &r.Tax, &r.Name)
	}},
	app.Customers: {"customer", func(id *[4]int64) (app.Row, []any) {
		r := new(app.Customer)
		return r, append(withAddress(&r.Address, &id[0], &id[1], &r.ID, &r.Discount, &r.Since, &r.CreditLimit, &r.Balance,
			&r.YTDPayment, &r.Payments, &r.Deliveries, &r.First, &r.Middle, &r.Last, &r.Phone, &r.Credit), &r.Data)
	}},
	app.Histories: {"history", func(id *[4]int64) (app.Row, []any) {
		r := new(app.History)
		return r, []any{&id[0], &id[1], &r.Customer, &r.Warehouse, &r.District, &r.Date, &r.Amount, &r.Data}
	}},
	app.Orders: {"orders", func(id *[4]int64) (app.Row, []any) {
		r := new(app.Order)
		return r, []any{&id[0], &id[1], &r.ID, &r.Customer, &r.Entered, &r.Carrier, &r.Lines, &r.AllLocal}
	}},
	app.NewOrders: {"new_order", func(id *[4]int64) (app.Row, []any) {
		r := new(app.Ref)
		return r, []any{&id[0], &id[1], &r.ID}
	}},
	app.OrderLines: {"order_line", func(id *[4]int64) (app.Row, []any) {
		r := new(app.OrderLine)
		return r, []any{&id[0], &id[1], &r.Order, &id[3], &r.Delivered, &r.Amount, &r.Item, &r.Supplier, &r.Quantity, &r.Info}
	}},
	app.Items: {"item", func(id *[4]int64) (app.Row, []any) {
		r := new(app.Item)
		return r, []any{&id[0], &r.Image, &r.Price, &r.Name, &r.Data}
	}},
	app.Stocks: {"stock", func(id *[4]int64) (app.Row, []any) {
		r := new(app.Stock)
		return r, []any{&id[0], &id[1], &r.Quantity, &r.YTD, &r.Orders, &r.RemoteOrders, &r.Data, &r.Info}
	}},
}

func withAddress(a *app.Address, columns ...any) []any {
	return append(columns, &a.Street1, &a.Street2, &a.City, &a.State, &a.Zip)
}

// parseIDs is the inverse of app.Key. It returns nil for other keys, such as those of indexes.
func parseIDs(key []byte) (ids []int64) {
	for part := range bytes.SplitSeq(bytes.TrimSuffix(key, []byte("/")), []byte("/")) {
		id, err := strconv.ParseInt(string(part[1:]), 10, 64)
		if err != nil {
			return nil
		}
		ids = append(ids, id)
	}
	return ids
}

// copyRecords loads the records that are rows. PostgreSQL maintains the indexes itself.
func copyRecords(ctx context.Context, conn *pgx.Conn, records iter.Seq2[txn.Key, []byte]) error {
	const rowsPerCopy = 10_000
	pending := make(map[string][][]any)
	flush := func(table string) error {
		described, err := conn.Prepare(ctx, "", "TABLE "+table)
		if err != nil {
			return err
		}
		var columns []string
		for _, field := range described.Fields {
			columns = append(columns, field.Name)
		}
		_, err = conn.CopyFrom(ctx, pgx.Identifier{table}, columns, pgx.CopyFromRows(pending[table]))
		delete(pending, table)
		return err
	}
	for key, value := range records {
		var id [4]int64
		if copy(id[:], parseIDs(key.Key)) == 0 {
			continue
		}
		table := sqlTables[key.Keyspace]
		row, columns := table.row(&id)
		err := app.Decode(value, row)
		if pending[table.name] = append(pending[table.name], columns); err == nil && len(pending[table.name]) == rowsPerCopy {
			err = flush(table.name)
		}
		if err != nil {
			return err
		}
	}
	for table := range pending {
		if err := flush(table); err != nil {
			return err
		}
	}
	return nil
}

// sqlReader implements as much of txn.Reader as the consistency check uses: it reads the rows and totals of one
// warehouse or district.
type sqlReader struct {
	ctx context.Context
	tx  pgx.Tx
}

func (r sqlReader) Get(keyspace string, key []byte) (value []byte, found bool, err error) {
	if owner, isTotal := bytes.CutPrefix(key, app.TotalKey(keyspace).Key); isTotal {
		ids := append(parseIDs(owner), 0) // a warehouse's total has the district 0
		err = r.tx.QueryRow(r.ctx, "SELECT coalesce(sum(added), 0)::text FROM total WHERE "+within(ids)).Scan(&value)
		return value, err == nil, err
	}
	if parseIDs(key) != nil {
		for record, err := range r.Scan(keyspace, txn.Prefix(key)) {
			return record.Value, err == nil, err
		}
	}
	return nil, false, nil
}

func (sqlReader) GetMany(...txn.Key) ([][]byte, error) { return nil, errors.ErrUnsupported }

// Scan gives each record the span's start as its key.
func (r sqlReader) Scan(keyspace string, span txn.Span) iter.Seq2[txn.Record, error] {
	return func(yield func(txn.Record, error) bool) {
		table := sqlTables[keyspace]
		row, columns := table.row(new([4]int64))
		// Err reports the errors of Query and Scan. The whole row sorts by its key, which comes first.
		rows, _ := r.tx.Query(r.ctx, fmt.Sprintf("SELECT * FROM %s t WHERE %s ORDER BY t", table.name, within(parseIDs(span.Start))))
		defer rows.Close()
		for rows.Next() && rows.Scan(columns...) == nil {
			if !yield(txn.Record{Key: span.Start, Value: app.Encode(row)}, nil) {
				return
			}
		}
		if err := rows.Err(); err != nil {
			yield(txn.Record{}, err)
		}
	}
}

// within returns the condition for the rows of a warehouse or a district.
func within(ids []int64) string {
	if len(ids) == 1 {
		return fmt.Sprintf("w = %d", ids[0])
	}
	return fmt.Sprintf("w = %d AND d = %d", ids[0], ids[1])
}
