//go:build integration

package compute

import (
	"context"
	"encoding/json"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/tableclient"
	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/internal/structures/txops"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/tuple"
	"github.com/locuskv/locus/txn"
)

var acme = txn.Key{Keyspace: "box", Key: tuple.MustPack("acme")}

// withSeats returns a cluster with the table box:seats, and a user who has only the partition acme.
func withSeats(t *testing.T) (*locustest.Cluster, *client.DB) {
	c := locustest.New(t, locustest.Nodes(3), locustest.Permissions())
	seats, err := tables.Open("box:seats")
	require.NoError(t, err)
	spec, err := tables.ParseSpec([]byte(`{"key": ["tenant:string", "seat:integer"],
		"indexes": [{"name": "buyer", "fields": ["tenant:string", "buyer:string"], "unique": true}]}`))
	require.NoError(t, err)
	require.NoError(t, tableclient.Create(t.Context(), c.DB, seats, spec))
	return c, c.User(t, "ann", client.Grant{Permission: "read", Keyspace: "box", Prefix: acme.Key}, client.Grant{Permission: "write", Keyspace: "box", Prefix: acme.Key})
}

func seat(op, tenant string, number int, buyer string) txops.Op {
	return txops.Op{Op: op, Table: "box:seats", Record: fmt.Appendf(nil, `{"tenant":%q,"seat":%d,"buyer":%q}`, tenant, number, buyer)}
}

func do(ctx context.Context, db *client.DB, home txn.Key, ops ...txops.Op) (results []json.RawMessage, err error) {
	list, _ := txops.Marshal(ops)
	if list, err = client.NewFunc[[]byte, []byte](txops.Procedure, client.Raw).Call(ctx, db.Keyspace(home.Keyspace).Home(home.Key), list); err == nil {
		err = json.Unmarshal(list, &results)
	}
	return results, err
}

func TestDo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, ann := withSeats(t)
		ctx := t.Context()
		get := func(number string) txops.Op {
			return txops.Op{Op: "table.get", Table: "box:seats", Key: []json.RawMessage{[]byte(`"acme"`), []byte(number)}}
		}
		first := seat("table.insert", "acme", 1, "<ann>")
		results, err := do(ctx, ann, acme, first, get("1"))
		require.NoError(t, err)
		require.Equal(t, []json.RawMessage{[]byte("null"), first.Record}, results)

		_, err = do(ctx, ann, acme, seat("table.insert", "acme", 2, "bob"), seat("table.insert", "acme", 3, "<ann>"))
		var failed *client.FunctionError
		require.ErrorAs(t, err, &failed)
		require.EqualValues(t, txops.Refused, failed.Code)
		var refusal txops.Refusal
		require.NoError(t, json.Unmarshal([]byte(failed.Message), &refusal))
		require.Equal(t, txops.Refusal{
			Code: txops.CodeDuplicate, Message: refusal.Message, Index: "buyer", Position: 1,
			Values: `("acme", "<ann>")`, Key: `("acme", 3)`, Existing: `("acme", 1)`,
		}, refusal)
		results, err = do(ctx, ann, acme, get("2"))
		require.NoError(t, err)
		require.Equal(t, "null", string(results[0]), "a refused list writes nothing")

		other := txn.Key{Keyspace: "box", Key: tuple.MustPack("acme2")}
		for _, home := range []txn.Key{acme, other} {
			_, err = do(ctx, ann, home, seat("table.insert", "acme2", 1, "ann"))
			require.ErrorAs(t, err, new(*client.DeniedError))
		}
		_, err = do(ctx, ann, other, get("1"))
		require.ErrorContains(t, err, "home of the operations")
		reader := c.User(t, "reader", client.Grant{Permission: "read", Keyspace: "box"})
		_, err = do(ctx, reader, acme, get("1"))
		require.NoError(t, err)
		_, err = do(client.WithIdempotencyKey(ctx, "1"), reader, acme, get("1"))
		require.ErrorContains(t, err, "keeps the outcome")
		_, err = do(ctx, c.DB, acme, txops.Op{Op: "queue.enqueue", Keyspace: "~jobs", Queue: "q", Payload: []byte("1")})
		require.ErrorContains(t, err, `keyspace name "~jobs"`, "an enqueue first looks up the layout")
		_, err = do(ctx, c.DB, acme, txops.Op{Op: "lock.require", Keyspace: "~jobs", Lock: "l", Token: "1"})
		require.ErrorAs(t, err, new(*client.PermissionError))
	})
}

func TestDoSharesEntriesButNotVersions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const calls = 40
		c, ann := withSeats(t)
		ctx, box := t.Context(), c.DB.Keyspace("box")
		for _, a := range c.Nodes { // calls then arrive while an entry is in flight
			for _, b := range c.Nodes {
				if a != b {
					c.Link(a, b).Delay(5 * time.Millisecond)
				}
			}
		}
		_, err := do(ctx, ann, acme, seat("table.put", "acme", -1, "first"))
		require.NoError(t, err)
		w, err := box.Watch(ctx, box.Prefix(tuple.MustPack("acme", "seats")))
		require.NoError(t, err)
		defer w.Close()
		// entries makes concurrent calls, waits for a change of each, and returns the number of their timestamps.
		entries := func(number func(int) int) int {
			var wg sync.WaitGroup
			for i := range calls {
				wg.Go(func() {
					_, err := do(ctx, ann, acme, seat("table.put", "acme", number(i), fmt.Sprint(number(i), i)))
					assert.NoError(t, err)
				})
			}
			wg.Wait()
			defer time.AfterFunc(5*time.Second, w.Close).Stop()
			at, changes := map[client.Timestamp]bool{}, 0
			for change, err := range w.Changes() {
				require.NoError(t, err, "after %d changes", changes)
				if at[change.Timestamp], changes = true, changes+1; changes == calls {
					break
				}
			}
			return len(at)
		}
		require.Less(t, entries(func(i int) int { return i }), calls/2)
		require.Equal(t, calls, entries(func(int) int { return -1 }))
	})
}
