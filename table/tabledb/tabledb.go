// Package tabledb connects package table to a client: it creates and alters tables, and runs their transactions.
package tabledb

import (
	"context"
	"time"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/tableclient"
	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/table"
	"github.com/locuskv/locus/txn"
)

// Create creates a table and its keyspaces, and is safe to repeat. If the table exists, it only checks that the
// declaration agrees with it; use Table.AddIndex to add an index. A new table is protected: the nodes refuse writes
// that bypass its indexes.
//
// For other keyspace options than the defaults, create the keyspaces first. They must be partitioned by range, and the
// first keyspace of a partitioned table needs the group rule client.GroupRule{Elements: 1}.
func Create[T any](ctx context.Context, db *client.DB, t *table.Table[T]) error {
	spec := tables.Of(t).Declared()
	spec.Protected = true
	return tableclient.Create(ctx, db, tables.Of(t), spec)
}

// Get is Table.Get outside a transaction. It is linearizable, and usually finds a record in one round trip.
func Get[T any](ctx context.Context, db *client.DB, t *table.Table[T], key ...any) (T, error) {
	return GetBy(ctx, db, t, table.Primary, key...)
}

// GetBy is Table.GetBy outside a transaction. It is linearizable, and usually takes four round trips.
func GetBy[T any](ctx context.Context, db *client.DB, t *table.Table[T], index string, values ...any) (record T, _ error) {
	row, err := tableclient.Get(ctx, db, 0, tables.Of(t), index, values)
	if err != nil {
		return record, err
	}
	return *row.Record.(*T), nil
}

// List is Table.List with the guarantees of client.DB.ViewAvailable. A page usually takes three round trips, or four
// through an index. A view that calls Table.List takes one.
func List[T any](ctx context.Context, db *client.DB, t *table.Table[T], q table.Query) (page table.Page[T], _ error) {
	err := tableclient.ReadTable(ctx, db, 0, tables.Of(t), func(r txn.Reader) (err error) {
		page, err = t.List(r, q)
		return err
	})
	if err != nil {
		return table.Page[T]{}, tableclient.Explain(tables.Of(t), err)
	}
	return page, nil
}

// Insert is Table.Insert in a transaction of its own, for all of the records or none. In a partitioned table, the
// leaseholder of the first record runs it, so it takes one round trip. It honors client.WithIdempotencyKey.
func Insert[T any](ctx context.Context, db *client.DB, t *table.Table[T], records ...T) error {
	rows := make([]*tables.Row, len(records))
	for i := range records {
		var err error
		if rows[i], err = tables.Of(t).Encode(&records[i]); err != nil {
			return err
		}
	}
	return tableclient.Insert(ctx, db, tables.Of(t), rows)
}

// Protect makes the nodes refuse all writes that would bypass the indexes of an unprotected table. It then checks the
// table, and fails if that needs Table.Repair. It is safe to repeat, and needs cluster version 14.
func Protect[T any](ctx context.Context, db *client.DB, t *table.Table[T]) error {
	return tableclient.Protect(ctx, db, tables.Of(t))
}

// SetTTL lets the records of a protected table expire. Each later write gives its record the time to live of
// Table.WithTTL, or else ttl. With a ttl of 0, only writes through WithTTL do.
func SetTTL[T any](ctx context.Context, db *client.DB, t *table.Table[T], ttl time.Duration) error {
	text := tables.PerRecord
	if ttl != 0 {
		text = ttl.String()
	}
	return tableclient.SetTTL(ctx, db, tables.Of(t), text)
}

// Drop deletes a table with its records. After an error, call it again to continue. The keyspaces of a partitioned table
// remain.
func Drop[T any](ctx context.Context, db *client.DB, t *table.Table[T]) error {
	return tableclient.Drop(ctx, db, tables.Of(t))
}

// Select returns the span and the condition by which a query, a watch, a trigger or a job selects the records of a table
// for which where is true. where may be empty. For a partitioned table, one more argument limits them to a partition. It
// does no I/O.
func Select[T any](db *client.DB, t *table.Table[T], where string, partition ...any) (client.Span, string, error) {
	engine := tables.Of(t)
	prefix, err := engine.PartitionPrefix(partition)
	return db.Keyspace(engine.Keyspaces()[0]).Prefix(prefix), tableclient.Scope{Where: engine.Condition()}.And(where), err
}

// DeleteWhere deletes the records for which a query's condition is true, and returns their number. partition is as for
// Select. It uses many transactions, each of which checks its records again; after an error, call it again to continue. A
// condition that a query would warn of, as of a misspelled field, fails with table.ErrInvalid.
func DeleteWhere[T any](ctx context.Context, db *client.DB, t *table.Table[T], where string, params client.Params, partition ...any) (deleted int64, err error) {
	d := tableclient.Deletion{DB: db, Table: tables.Of(t), Where: where, Params: params}
	if d.Prefix, err = d.Table.PartitionPrefix(partition); err == nil {
		err = d.Run(ctx, func(n int64) { deleted += n })
	}
	return deleted, err
}

// Runner returns a table.Runner that uses db.
func Runner(db *client.DB) table.Runner { return table.Runner(tableclient.Runner(db)) }
