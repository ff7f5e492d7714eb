package table_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/table"
	"github.com/locuskv/locus/table/tabledb"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf"
)

type user struct {
	ID    int    `json:"id"`
	Email string `json:"email"`
	City  string `json:"city"`
}

func defineUsers(name string) *table.Table[user] {
	return table.MustDefine[user](name, []string{"id"},
		table.Index{Name: "by-email", Fields: []string{"email"}, Unique: true},
		table.Index{Name: "by-city", Fields: []string{"city"}})
}

var (
	inNative = defineUsers("in-native")
	// nativeMove is the same as the procedure in testdata/guest.
	nativeMove = udf.Procedure("native", func(_ context.Context, tx txn.Tx, u user) ([]user, error) {
		if err := inNative.Put(tx, u); err != nil {
			return nil, err
		}
		page, err := inNative.List(tx, table.Query{Index: "by-city", Equal: []any{u.City}, Reverse: true})
		return page.Records, err
	}, udf.Keyspaces(inNative.Keyspaces()...))
)

func TestNativeProcedure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := locustest.New(t, locustest.Functions(nativeMove)).DB
		testProcedure(t, db, "native")
	})
}

func testProcedure(t *testing.T, db *client.DB, name string) {
	users := defineUsers("in-" + name)
	require.NoError(t, tabledb.Create(ctx, db, users))
	move, home := client.NewFunc[user, []user](name), db.Keyspace("in-"+name).Home([]byte("any"))
	ann, bob := user{1, "ann", "Oslo"}, user{2, "bob", "Oslo"}
	run := tabledb.Runner(db)
	require.NoError(t, run.Transact(ctx, func(tx txn.Tx) error {
		return errors.Join(users.Put(tx, ann), users.Put(tx, user{2, "bob", "Rome"}))
	}))

	neighbors, err := move.Call(ctx, home, bob)
	require.NoError(t, err)
	require.Equal(t, []user{bob, ann}, neighbors)
	_, err = move.Call(ctx, home, user{3, "ann", "Rome"})
	require.ErrorContains(t, err, `duplicate ("ann") in the unique index "by-email"`)
	var page table.Page[user]
	require.NoError(t, run.View(ctx, func(r txn.Reader) (err error) {
		page, err = users.List(r, table.Query{Index: "by-city"})
		return err
	}))
	require.Equal(t, []user{ann, bob}, page.Records)
	require.NoError(t, users.Check(ctx, run, func(p table.Problem) { t.Error(p) }))
}
