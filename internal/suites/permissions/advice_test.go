//go:build integration

package permissions

import (
	"context"
	"encoding/json"
	"errors"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/tableclient"
	"github.com/locuskv/locus/internal/structures/appfmt"
	"github.com/locuskv/locus/internal/structures/queuefmt"
	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/internal/structures/txops"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/tuple"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf"
)

// A grant on the whole reserved partition would open the queues and the counters of all tenants to a user who wants to read
// one table.
func TestRefusalsSuggestNoGrantOnTheReservedPartition(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, ctx := locustest.New(t, locustest.Permissions()), t.Context()
		deployShop(t, c.DB, "shop", `{"tables": [{"name": "seats", "key": ["id:integer"],
			"indexes": [{"name": "byBuyer", "fields": ["buyer:string"]}]}], "functions": [{"name": "buy"}]}`)
		put := txops.Op{Op: "table.put", Table: "shop:seats"}
		require.NoError(t, tableclient.WriteRecords(ctx, c.DB, put, []byte(`{"id":1,"buyer":"ann"}`)))
		seats, err := tables.Open("shop:seats")
		require.NoError(t, err)
		ann := c.User(t, "ann", onPartition("acme"))

		// An administrator follows each suggestion until the user can list the table by its index.
		var suggested []string
		for range 5 {
			err = tableclient.ReadAt(ctx, ann, 0, func(r txn.Reader) error {
				_, _, err := seats.List(r, tables.Query{Index: "byBuyer"})
				return err
			})
			if denied, ok := errors.AsType[*client.DeniedError](err); ok {
				suggested = append(suggested, string(denied.Needs.Prefix))
				_, err := c.DB.Auth().Grant(ctx, "ann", denied.Needs)
				require.NoError(t, err)
			}
		}
		require.NoError(t, err)
		assert.Equal(t, []string{string(tuple.MustPack(nil, 1, "seats")), string(tuple.MustPack(nil, "seats"))}, suggested)

		shop, mail := ann.Keyspace("shop"), queuefmt.KeysInApp("mail")
		for key, want := range map[string][]byte{
			appfmt.Deploys:       []byte(appfmt.Deploys),
			string(mail.State()): []byte(mail),
			string(tuple.MustPack(nil, 3, "credit", "b")): tuple.MustPack(nil, 3, "credit", "b"),
			string(tuple.MustPack("other", "orders", 1)):  tuple.MustPack("other"),
		} {
			_, err = shop.Get(ctx, []byte(key))
			var denied *client.DeniedError
			require.ErrorAs(t, err, &denied)
			assert.Equal(t, want, denied.Needs.Prefix)
		}

		for _, prefix := range []tuple.Tuple{{}, {nil}, {nil, 1}, {nil, 2}, {nil, 3}} {
			err = tableclient.ReadAt(ctx, ann, 0, func(r txn.Reader) (err error) {
				for _, err = range r.Scan("shop", txn.Prefix(tuple.MustPack(prefix...))) {
				}
				return err
			})
			require.ErrorIs(t, err, client.ErrPermission)
			assert.NotContains(t, err.Error(), "locus grant", prefix)
		}
	})
}

// The caller is told that the details are in the log. If the log got the caller's error, nobody could see them.
func TestTheLogHasWhatIsHiddenFromTheCaller(t *testing.T) {
	inLoop := udf.Procedure("in-loop", func(ctx context.Context, _ txn.Tx, _ any) (any, error) {
		udf.Logf(ctx, "at line 7")
		return nil, errors.New(secret)
	}, udf.Keyspaces("default"))

	synctest.Test(t, func(t *testing.T) {
		c, ctx := locustest.New(t, locustest.Permissions(), locustest.Functions(inLoop)), t.Context()
		deployShop(t, c.DB, "shop", shopApp)
		ann := c.User(t, "ann", append(execute("default", "", "in-loop"), onPartition("acme"))...)

		targets := map[string]client.Target{"shop:crash": ann, "in-loop": ann.Keyspace("default").Home([]byte("k"))}
		for name, target := range targets {
			_, err := client.NewFunc[json.RawMessage, any](name).Call(ctx, target, []byte(`{"tenant":"acme"}`))
			require.ErrorContains(t, err, "locus fn logs")
			require.NotContains(t, err.Error(), secret)

			log, err := c.DB.FunctionLog(ctx, name, nil)
			require.NoError(t, err)
			require.Len(t, log.Calls, 1)
			assert.Contains(t, log.Calls[0].Error, secret, name)
		}
	})
}
