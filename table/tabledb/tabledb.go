// Package tabledb connects package table to a client: it creates tables, and runs their maintenance transactions.
package tabledb

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/table"
	"github.com/locuskv/locus/txn"
)

// Create creates a table and its keyspaces, and is safe to repeat. If the table exists, it only checks that this program
// can write to it; use Table.AddIndex to add an index.
//
// For other keyspace options than the defaults, create the keyspaces first. They must be partitioned by range.
func Create[T any](ctx context.Context, db *client.DB, t *table.Table[T]) error {
	// The longer name comes first, so that nothing is created if it is too long.
	for _, name := range slices.Backward(t.Keyspaces()) {
		if err := ensureKeyspace(ctx, db, name); err != nil {
			return fmt.Errorf("table: creating the keyspace %s: %w", name, err)
		}
	}
	return Runner(db).Transact(ctx, t.Create)
}

// ensureKeyspace looks before it creates, so that users who may not create keyspaces can open an existing table.
func ensureKeyspace(ctx context.Context, db *client.DB, name string) error {
	info, err := db.Keyspace(name).Info(ctx)
	if errors.As(err, new(*client.KeyspaceNotFoundError)) {
		if err = db.CreateKeyspace(ctx, name, client.KeyspaceOptions{}); !errors.As(err, new(*client.KeyspaceExistsError)) {
			return err
		}
		info, err = db.Keyspace(name).Info(ctx)
	}
	if err == nil && info.Partition != client.PartitionRange {
		return fmt.Errorf("%w: it exists and is partitioned by hash, but a table needs its keys in order", table.ErrInvalid)
	}
	return err
}

// Runner returns a table.Runner that uses db.
func Runner(db *client.DB) table.Runner {
	return table.Runner{
		Transact: func(ctx context.Context, f func(txn.Tx) error) error {
			_, err := db.Transact(ctx, func(tx *client.Tx) error { return f(tx.Portable()) })
			return err
		},
		View: func(ctx context.Context, f func(txn.Reader) error) error {
			_, err := db.View(ctx, func(tx *client.ReadTx) error { return f(tx.Portable()) })
			return err
		},
	}
}
