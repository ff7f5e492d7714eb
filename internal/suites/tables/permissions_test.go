//go:build integration

package tables

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/table"
	"github.com/locuskv/locus/table/tabledb"
	"github.com/locuskv/locus/txn"
)

// TestCreateWithoutAdmin: a program calls Create at each start, although its user may only read and write the table.
func TestCreateWithoutAdmin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		type record struct{ ID int }
		ctx := t.Context()
		c := locustest.New(t, locustest.Permissions())
		records := table.MustDefine[record]("records", []string{"ID"})
		var grants []client.Grant
		for _, name := range records.Keyspaces() {
			grants = append(grants, client.Grant{Permission: client.PermissionRead, Keyspace: name}, client.Grant{Permission: client.PermissionWrite, Keyspace: name})
		}
		db := c.User(t, "app", grants...)
		require.ErrorContains(t, tabledb.Create(ctx, db, records), "creating the keyspace records-indexes")
		require.NoError(t, tabledb.Create(ctx, c.DB, records))
		require.NoError(t, tabledb.Create(ctx, db, records))
		require.NoError(t, tabledb.Runner(db).Transact(ctx, func(tx txn.Tx) error { return records.Insert(tx, record{1}) }))
	})
}
