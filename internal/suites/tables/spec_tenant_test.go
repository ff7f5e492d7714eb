//go:build integration

package tables

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/tableclient"
	"github.com/locuskv/locus/internal/structures/appfmt"
	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/internal/structures/txops"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/tuple"
	"github.com/locuskv/locus/txn"
)

func tenant(t *testing.T, c *locustest.Cluster) *client.DB {
	acme := tuple.MustPack("acme")
	return c.User(t, "ann", client.Grant{Permission: "read", Keyspace: "box", Prefix: acme}, client.Grant{Permission: "write", Keyspace: "box", Prefix: acme})
}

func TestAllThatATenantDoes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := locustest.New(t, locustest.Permissions())
		seats := createFromSpec(t, c.DB, "box:seats", seatsSpec)
		putRecord(t, c.DB, "box:seats", `{"tenant":"zeta","id":1,"code":"A"}`)
		db := tenant(t, c)
		createFromSpec(t, db, "box:seats", seatsSpec)
		listed, err := tableclient.List(ctx, db, 0)
		require.NoError(t, err)
		require.Len(t, listed, 1)
		require.True(t, listed[0].Protected)
		s, err := tableclient.Describe(ctx, db, seats)
		require.NoError(t, err)
		require.Equal(t, listed[0].Spec, s)
		require.NoError(t, tableclient.Protect(ctx, db, seats))

		require.NoError(t, tableclient.WriteRecords(ctx, db, txops.Op{Op: "table.insert", Table: "box:seats"}, []byte(`{"tenant":"acme","id":1,"code":"A"}`)))
		loader, err := tableclient.NewLoader(ctx, db, seats, func(tableclient.Record, error) {})
		require.NoError(t, err)
		require.True(t, loader.Add(tableclient.Record{JSON: []byte(`{"tenant":"acme","id":2,"code":"B"}`)}))
		require.NoError(t, loader.Close())
		_, err = tableclient.GetAt(ctx, db, 0, seats, "by-code", []any{"acme", "B"})
		require.NoError(t, err)
		for _, index := range []string{tables.Primary, "by-code"} {
			require.NoError(t, tableclient.Runner(db).View(ctx, func(r txn.Reader) error {
				rows, _, err := seats.List(r, tables.Query{Index: index, Equal: []any{"acme"}, Reverse: true})
				require.Len(t, rows, 2)
				return err
			}))
		}
		deleted := 0
		require.NoError(t, tableclient.DeleteAll(ctx, db, seats, tables.Query{Equal: []any{"acme"}}, func(rows []*tables.Row) { deleted += len(rows) }))
		require.Equal(t, 2, deleted)
	})
}

// A process remembers the last definition that it has seen under a name, and chooses the home of a write with it.
func TestWriteAfterTheKeyHasChanged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, earlier := locustest.New(t, locustest.Permissions()), locustest.New(t).DB
		createFromSpec(t, c.DB, "box:seats", seatsSpec)
		db, old := tenant(t, c), createFromSpec(t, earlier, "box:seats", `{"key":["org:string","id:integer"]}`)
		rememberOld := func() {
			_, err := tableclient.Describe(ctx, earlier, old)
			require.NoError(t, err)
		}
		insert := txops.Op{Op: "table.insert", Table: "box:seats"}
		rememberOld()
		require.NoError(t, tableclient.WriteRecords(ctx, db, insert, []byte(`{"tenant":"acme","id":1}`)))
		rememberOld()
		require.NoError(t, tableclient.WriteRecords(ctx, db, insert, []byte(`{"tenant":"acme","id":2,"org":"sales"}`)))
		rememberOld()
		for range 2 {
			require.NoError(t, tableclient.WriteRecords(client.WithIdempotencyKey(ctx, "k"), c.DB, insert, []byte(`{"tenant":"acme","id":3}`)))
		}
	})
}

// A tenant can read little besides its partition. Its records still get the declared names exactly if the table is an app's.
func TestATenantWritesAMiscasedName(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := locustest.New(t, locustest.Permissions())
		seats := createFromSpec(t, c.DB, "box:seats", seatsSpec)
		db := tenant(t, c)
		put := func() string {
			op := txops.Op{Op: "table.put", Table: "box:seats"}
			require.NoError(t, tableclient.WriteRecords(ctx, db, op, []byte(`{"tenant":"acme","id":1,"Code":"A"}`)))
			return string(must(tableclient.GetAt(ctx, db, 0, seats, tables.Primary, []any{"acme", 1})))
		}
		require.Equal(t, `{"tenant":"acme","id":1,"Code":"A"}`, put())

		check(tableclient.Runner(c.DB).Transact(ctx, func(tx txn.Tx) error {
			return tx.(txn.Writer).Write(txn.Write{Keyspace: "box", Key: []byte(appfmt.Mark), Value: []byte{}, ByTable: true})
		}))
		require.Equal(t, `{"tenant":"acme","id":1,"code":"A"}`, put())
	})
}
