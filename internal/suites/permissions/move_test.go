//go:build integration

package permissions

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/structures/appfmt"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/tuple"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf"
)

// Triggers skip a transaction that has the mark of a move. If any writer could set it, a user could write past them.
func TestT61OnlyAMoveHidesChanges(t *testing.T) {
	// forge stores a seat, and sets the mark in a keyspace.
	forge := func(tx txn.Tx, marked string) error {
		w, seat := tx.(txn.Writer), tuple.MustPack(nil, "seats", 1)
		return errors.Join(
			w.Write(txn.Write{Keyspace: "shop", Key: seat, Value: []byte(`{"id":1}`), ByTable: true}),
			w.Write(txn.Write{Keyspace: marked, Key: []byte(appfmt.MoveKey), Delete: true, ByTable: true}))
	}
	inProcedure := udf.Procedure("forge", func(_ context.Context, tx txn.Tx, _ any) (any, error) {
		return nil, forge(tx, "shop")
	}, udf.Keyspaces("shop"))
	tally := udf.Procedure("tally", func(_ context.Context, tx txn.Tx, _ udf.Change) (any, error) {
		return nil, tx.Add("default", []byte("changes"), 1)
	}, udf.Keyspaces("shop", "default"))

	synctest.Test(t, func(t *testing.T) {
		c, ctx := locustest.New(t, locustest.Permissions(), locustest.Functions(inProcedure, tally)), t.Context()
		team := c.User(t, "team", client.AppGrant("admin", "shop"))
		deployShop(t, team, "shop", shopApp)
		shop := c.DB.Keyspace("shop")
		_, err := c.DB.CreateTrigger(ctx, "tally", client.Trigger{On: shop.All(), Run: "tally", Where: "in_table('seats')"})
		require.NoError(t, err)
		changes := func() string {
			time.Sleep(5 * time.Second)
			record, _ := c.DB.Keyspace("default").Get(ctx, []byte("changes"))
			return string(record.Value)
		}
		web := c.User(t, "web", append(execute("shop", "", "forge"),
			client.AppGrant("read", "shop"), client.AppGrant("write", "shop"), grant("admin", "default", ""))...)

		for _, marked := range []string{"shop", "default"} {
			_, err := web.Transact(ctx, func(tx *client.Tx) error { return forge(tx.Portable(), marked) })
			assert.ErrorIs(t, err, client.ErrPermission, marked)
		}
		_, err = shop.Get(ctx, tuple.MustPack(nil, "seats", 1))
		assert.ErrorIs(t, err, client.ErrNotFound)

		// The mark means nothing in a procedure, whose writes are not checked against the caller's grants.
		_, err = client.NewFunc[any, any]("forge").Call(ctx, web.Keyspace("shop").Home([]byte(appfmt.Reserved)), nil)
		require.NoError(t, err)
		require.Equal(t, "1", changes())

		deployShop(t, team, "shop", `{"tables": [{"name": "seats", "key": ["id:integer"], "partition": "id"}],
			"functions": [{"name": "reserve"}]}`)
		_, err = shop.Get(ctx, tuple.MustPack(1, "seats"))
		require.NoError(t, err)
		require.Equal(t, "1", changes())
	})
}
