package features

import (
	"context"
	"encoding/base64"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/protocol/callctx"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/table"
	"github.com/locuskv/locus/table/tabledb"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf"
)

func TestASealedCursorWorksOnEveryNode(t *testing.T) {
	type person struct{ Email string }
	people := table.MustDefine[person]("people", []string{"Email"})
	list := udf.View("list", func(_ context.Context, r txn.Reader, cursor string) (table.Page[person], error) {
		return people.List(r, table.Query{Limit: 1, Cursor: cursor})
	}, udf.Tables("people"))

	inWorld(t, func(t *testing.T, w *world) {
		require.NoError(t, tabledb.Create(w.ctx, w.DB, people))
		require.NoError(t, tabledb.Runner(w.DB).Transact(w.ctx, func(tx txn.Tx) error {
			return errors.Join(people.Insert(tx, person{"ann@example.com"}), people.Insert(tx, person{"bob@example.com"}))
		}))
		f, home := client.NewFunc[string, table.Page[person]]("list"), w.ks.Home([]byte("a"))
		first, err := f.Call(w.ctx, home, "")
		require.NoError(t, err)
		decoded, _ := base64.RawURLEncoding.DecodeString(first.Next)
		assert.NotContains(t, string(decoded), "example")

		w.crashLeaseholder()
		again, err := f.Call(w.ctx, home, "")
		require.NoError(t, err)
		assert.Equal(t, first, again, "a subscription must see no change")
		second, err := f.Call(w.ctx, home, first.Next)
		require.NoError(t, err)
		assert.Equal(t, []person{{"bob@example.com"}}, second.Records)
	}, list)
}

// The user in the context of a run selects the instance of a guest, and the secret seeds its random numbers.
func TestEveryRunKnowsItsUserAndTheSecret(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var mu sync.Mutex
		users, secrets := map[string]string{}, map[string]bool{}
		note := func(ctx context.Context, path string) (int, error) {
			mu.Lock()
			defer mu.Unlock()
			secret, err := callctx.Of(ctx).Secret()
			users[path], secrets[string(secret)] = callctx.Of(ctx).User, true
			return 0, err
		}
		c := locustest.New(t, locustest.Nodes(3), locustest.Permissions(), locustest.Functions(
			udf.Pure("pure", note),
			udf.ReadWrite("call", func(ctx context.Context, _ udf.Tx, path string) (int, error) { return note(ctx, path) }),
			udf.ReadWrite("trigger", func(ctx context.Context, _ udf.Tx, _ any) (int, error) { return note(ctx, "trigger") }),
			udf.ReadWrite("send", func(_ context.Context, tx udf.Tx, path string) (int, error) {
				return 0, udf.Send(tx, "data", []byte("z"), "call", path)
			}),
			udf.Procedure("procedure", func(ctx context.Context, _ txn.Tx, path string) (int, error) {
				return note(ctx, path)
			}, udf.Keyspaces("data")),
			udf.View("view", func(ctx context.Context, _ txn.Reader, path string) (int, error) {
				return note(ctx, path)
			}, udf.Keyspaces("data")),
			udf.Range("range", udf.Aggregate[any, int, int]{
				Init:   func(any) (int, error) { return 0, nil },
				Add:    func(ctx context.Context, _ int, _ udf.Batch) (int, error) { return note(ctx, "range") },
				Merge:  func(int, int) (int, error) { return 0, nil },
				Result: func(int) (int, error) { return 0, nil },
			}),
			udf.Map("map", func(ctx context.Context, _ any, _ udf.Batch, _ func(int) error) error {
				_, err := note(ctx, "pipeline")
				return err
			}, udf.Deterministic()),
		))
		ctx := t.Context()
		must := func(_ any, err error) { require.NoError(t, err) }
		require.NoError(t, c.DB.CreateKeyspace(ctx, "data", client.KeyspaceOptions{}))
		grants := []client.Grant{{Permission: client.PermissionAdmin, Keyspace: "*"}}
		for _, name := range []string{"pure", "call", "trigger", "send", "procedure", "view", "range", "map"} {
			grants = append(grants, client.Grant{Permission: client.PermissionExecute, Keyspace: "*", Function: name})
		}
		db := c.User(t, "ann", grants...)
		ks, key := db.Keyspace("data"), []byte("a")
		must(ks.Put(ctx, key, []byte("1")))

		fn := func(name string) client.Func[string, int] { return client.NewFunc[string, int](name) }
		must(fn("pure").Call(ctx, db, "pure"))
		must(fn("call").Call(ctx, ks.Key(key), "call"))
		must(fn("call").Call(ctx, ks.Keys(key, []byte("z")), "keys"))
		must(fn("call").Later(ctx, ks.Key(key), "task"))
		must(fn("call").Apply(ctx, ks.All(), "job"))
		must(fn("send").Call(ctx, ks.Key(key), "message"))
		must(fn("procedure").Call(ctx, ks.Home(key), "procedure"))
		must(fn("view").Call(ctx, ks.Home(key), "view"))
		must(client.NewRangeFunc[any, int]("range").Run(ctx, ks.All(), nil))
		must(db.CreateTrigger(ctx, "t", client.Trigger{On: ks.All(), Run: "trigger", Existing: true}))
		for _, err := range db.QueryRows(ctx, ks.All(), client.Query{Map: "map", Aggregates: []string{"count()"}}) {
			require.NoError(t, err)
		}
		time.Sleep(failover)

		mu.Lock()
		defer mu.Unlock()
		for _, path := range []string{
			"pure", "call", "keys", "task", "job", "message", "procedure", "view", "range", "trigger", "pipeline",
		} {
			assert.Equal(t, "ann", users[path], path)
		}
		require.Len(t, secrets, 1)
		for secret := range secrets {
			assert.Len(t, secret, 32)
		}
	})
}
