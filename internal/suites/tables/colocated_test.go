//go:build integration

package tables

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/tableclient"
	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/table"
	"github.com/locuskv/locus/table/tabledb"
	"github.com/locuskv/locus/tuple"
	"github.com/locuskv/locus/txn"
)

// createColocated creates a table as a deploy does. The Go program's declaration does not know the layout.
func createColocated[T any](db *client.DB, of *table.Table[T]) *tables.Table {
	untyped, s := tables.Of(of).WithMapping(nil), tables.Of(of).Declared()
	s.Colocated = true
	check(tableclient.Create(ctx, db, untyped, s))
	return untyped
}

func TestAColocatedTableStaysInTheReservedPartition(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db, run := start(t)
		untyped := createColocated(db, define[user]("app:users", byEmail))
		users, ann := define[user]("app:users", byEmail, byCity), user{1, "a", "Rome"}
		require.NoError(t, tabledb.Insert(ctx, db, users, ann, user{2, "b", "Oslo"}))
		require.ErrorAs(t, tabledb.Insert(ctx, db, users, user{3, "a", ""}), new(*table.DuplicateError))
		require.Equal(t, 1, load(t, db, untyped, 1, func(int) string { return `{"id":2,"email":"c"}` }))
		require.NoError(t, users.AddIndex(ctx, run, byCity.Name))
		for range 2 {
			require.Equal(t, ann, must(tabledb.Get(ctx, db, users, 1)))
			require.Equal(t, []user{ann}, must(tabledb.List(ctx, db, users, table.Query{Index: byCity.Name, From: "P"})).Records)
			untyped.Forget()
		}
		_, err := tabledb.DeleteWhere(ctx, db, users, "true", nil, 2)
		require.ErrorContains(t, err, "has no partitions")
		require.EqualValues(t, 1, must(tabledb.DeleteWhere(ctx, db, users, "email == 'c'", nil)))
		require.NoError(t, users.DropIndex(ctx, run, byCity.Name))

		check(run.Transact(ctx, func(tx txn.Tx) error {
			w := txn.Write{Keyspace: "app", Key: tuple.MustPack(nil, 1, "users", 1, "x", 1), Value: []byte{}, ByTable: true}
			check(tx.(txn.Writer).Write(w))
			w.Key, w.Delete = tuple.MustPack(nil, 1, "users", 1, "a", 1), true
			return tx.(txn.Writer).Write(w)
		}))
		require.Len(t, problems(t, db, users.Repair), 2)
		require.Equal(t, []string{`(null, 0, "users")`, `(null, 1, "users", 1, "a", 1)`, `(null, "users", 1)`}, keys(t, db, "app"))
		require.Empty(t, keys(t, db, "app-indexes"))
		require.Contains(t, definitionOf(db, "users"), `"format":2`)

		require.NoError(t, tabledb.Drop(ctx, db, users))
		require.Empty(t, keys(t, db, "app"))
	})
}

func definitionOf(db *client.DB, member string) string {
	return string(must(db.Keyspace("app").Get(ctx, tuple.MustPack(nil, 0, member))).Value)
}

// Two clusters have a table with the same name, so the process always remembers the wrong layout.
func TestTheLayoutIsOnlyAGuess(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		first, _ := start(t)
		second, _ := start(t)
		users, ann := define[user]("app:users", byEmail), user{1, "a", "Rome"}
		untyped := createColocated(first, users)
		check(tabledb.Create(ctx, second, users))
		for _, use := range []func(*client.DB){
			func(db *client.DB) { require.NoError(t, tabledb.Insert(ctx, db, users, ann)) },
			func(db *client.DB) { require.NoError(t, put(db, users, ann)) },
			func(db *client.DB) { require.Equal(t, ann, must(tabledb.Get(ctx, db, users, 1))) },
			func(db *client.DB) { require.Equal(t, ann, must(tabledb.GetBy(ctx, db, users, byEmail.Name, "a"))) },
			func(db *client.DB) { must(tableclient.Get(ctx, db, 0, untyped, "", []any{1})) },
			func(db *client.DB) { require.Len(t, must(tabledb.List(ctx, db, users, table.Query{})).Records, 1) },
		} {
			use(first)
			use(second)
		}
	})
}

func TestT60RequiredFields(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db, _ := start(t)
		for name, layout := range map[string]string{"plain": "false", "app:spread": "false", "app:near": "true"} {
			seats := createFromSpec(t, db, name, `{"key":["p:integer","id:integer"],"required":["row"],"colocated":`+layout+`}`)
			insert := func(rest string) string {
				return do(t, db, `{"op":"table.put","table":%q,"record":{"p":1,%s}}`, name, rest)
			}
			required := func() []string { return must(tableclient.Describe(ctx, db, seats)).Required }
			require.Contains(t, insert(`"id":5,"row":null`), `lacks the required field "row"`)
			require.Equal(t, "null", insert(`"id":5,"row":0`))
			require.Contains(t, do(t, db, `{"op":"table.update","table":%q,"key":[1,5],"set":{"row":null}}`, name), "required")

			both := []string{"row", "price.net"}
			require.ErrorContains(t, tableclient.Require(ctx, db, seats, both), `(1, 5): it lacks the field "price.net"`)
			require.Equal(t, "null", insert(`"id":6,"row":1`), "the requirement is withdrawn")

			require.ErrorIs(t, seats.Require(ctx, interruptedAfter(db, 1), both), errInterrupted)
			require.Equal(t, both[:1], required())
			require.Equal(t, "null", insert(`"id":5,"row":2`), "a record that lacks the field can still be changed")
			insert(`"id":5,"row":1,"price":{"net":1}`)
			insert(`"id":6,"row":1,"price":{"net":1}`)

			commits, afterCheck := 0, map[bool]int{false: 2, true: 3}[name == "app:spread"]
			require.NoError(t, seats.Require(ctx, beforeCommits(db, func(txn.Tx, int) {
				commits++
				if commits >= afterCheck {
					require.Contains(t, insert(`"id":1,"row":1`), "required")
					require.Contains(t, insert(`"id":5,"row":1`), "required")
				}
			}), both))
			require.Equal(t, both, required())

			require.ErrorIs(t, tableclient.Require(ctx, db, seats, []string{"row:string"}), tables.ErrInvalid)
			require.NoError(t, tableclient.Require(ctx, db, seats, nil))
			require.Equal(t, "null", insert(`"id":1`))
		}
		require.Contains(t, definitionOf(db, "spread"), `"format":1`, "earlier releases can use it again")
	})
}
