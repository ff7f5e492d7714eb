//go:build integration

package tables

import (
	"context"
	"fmt"
	"log"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/tableclient"
	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/table"
	"github.com/locuskv/locus/table/tabledb"
	"github.com/locuskv/locus/tuple"
	"github.com/locuskv/locus/txn"
)

var ctx = context.Background()

// start starts a node for a test.
func start(t *testing.T) (*client.DB, table.Runner) {
	db := locustest.New(t).DB
	return db, tabledb.Runner(db)
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](v T, err error) T {
	check(err)
	return v
}

type user struct {
	ID    int    `json:"id"`
	Email string `json:"email"`
	City  string `json:"city"`
}

var (
	byEmail = table.Index{Name: "by-email", Fields: []string{"email"}, Unique: true}
	byCity  = table.Index{Name: "by-city", Fields: []string{"city"}}
	names   atomic.Int64
)

func newName() string { return fmt.Sprint("table-", names.Add(1)) }

// define returns a program's definition of a table whose primary key is "id".
func define[T any](name string, indexes ...table.Index) *table.Table[T] {
	return table.MustDefine[T](name, []string{"id"}, indexes...)
}

// create creates an unprotected table, so that tests can write past it.
func create[T any](t *testing.T, db *client.DB, indexes ...table.Index) (*table.Table[T], string) {
	name := newName()
	created := define[T](name, indexes...)
	require.NoError(t, createUnprotected(db, created))
	return created, name
}

func createUnprotected[T any](db *client.DB, t *table.Table[T]) error {
	return tableclient.Create(ctx, db, tables.Of(t), tables.Of(t).Declared())
}

// put writes records in one transaction.
func put[T any](db *client.DB, to *table.Table[T], records ...T) error {
	return tabledb.Runner(db).Transact(ctx, func(tx txn.Tx) error {
		for _, r := range records {
			if err := to.Put(tx, r); err != nil {
				return err
			}
		}
		return nil
	})
}

// rawPut writes a value without its index entries.
func rawPut(t *testing.T, db *client.DB, keyspace string, id int, value string) {
	_, err := db.Keyspace(keyspace).Put(ctx, tuple.MustPack(id), []byte(value))
	require.NoError(t, err)
}

func view[T any](db *client.DB, f func(txn.Reader) (T, error)) (result T, err error) {
	_, err = db.View(ctx, func(tx *client.ReadTx) error {
		result, err = f(tx.Portable())
		return err
	})
	return result, err
}

func list[T any](db *client.DB, from *table.Table[T], q table.Query) (table.Page[T], error) {
	return view(db, func(r txn.Reader) (table.Page[T], error) { return from.List(r, q) })
}

func scan[T any](t *testing.T, db *client.DB, from *table.Table[T], q table.Query) []T {
	t.Helper()
	all, err := view(db, func(r txn.Reader) (all []T, _ error) {
		for record, err := range from.Scan(r, q) {
			if err != nil {
				return nil, err
			}
			all = append(all, record)
		}
		return all, nil
	})
	require.NoError(t, err)
	return all
}

// problems runs Check or Repair.
func problems(t *testing.T, db *client.DB, f func(context.Context, table.Runner, func(table.Problem)) error) (found []string) {
	t.Helper()
	require.NoError(t, f(ctx, tabledb.Runner(db), func(p table.Problem) { found = append(found, p.String()) }))
	return found
}

func countRecords(t *testing.T, db *client.DB, keyspace string) (n int) {
	ks := db.Keyspace(keyspace)
	for _, err := range ks.Scan(ctx, ks.All()) {
		require.NoError(t, err)
		n++
	}
	return n
}
