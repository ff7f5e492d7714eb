//go:build integration

package tables

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/table"
	"github.com/locuskv/locus/table/tabledb"
	"github.com/locuskv/locus/tuple"
	"github.com/locuskv/locus/txn"
)

func quarantined(t *testing.T, db *client.DB, from *table.Table[user]) (values []string) {
	require.NoError(t, tabledb.Runner(db).Transact(ctx, func(tx txn.Tx) error {
		values = nil
		for r, err := range from.Quarantined(tx) {
			if err == nil {
				values, err = append(values, fmt.Sprint(must(tuple.Unpack(r.Key)), string(r.Value))), from.Discard(tx, r)
			}
			if err != nil {
				return err
			}
		}
		return nil
	}))
	return values
}

func TestCheckAndRepair(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db, _ := start(t)
		ann, bob := user{1, "ann", "Oslo"}, user{2, "bob", "Rome"}
		huge, long := strings.Repeat("x", client.MaxValueLen), `{"id":2,"email":"bob","city":"`+strings.Repeat("x", 5000)+`"}`
		for name, c := range map[string]struct {
			raw        map[int]string // "delete" deletes
			found      []string       // the beginnings of the problems
			left       []user
			quarantine []int
		}{
			"insert": {raw: map[int]string{3: `{"id":3,"email":"cy","city":"Rome"}`}, left: []user{ann, bob, {3, "cy", "Rome"}},
				found: []string{`missing entry at (3) in the index "by-email"`, `missing entry at (3) in the index "by-city"`}},
			"change": {raw: map[int]string{2: `{"id":2,"email":"bob","city":"Bern"}`}, left: []user{ann, {2, "bob", "Bern"}},
				found: []string{`stale entry at (2, "Rome", 2)`, "missing entry at (2)"}},
			"delete": {raw: map[int]string{2: "delete"}, left: []user{ann},
				found: []string{`orphaned entry at (1, "bob", 2)`, `orphaned entry at (2, "Rome", 2)`}},
			"not records": {raw: map[int]string{3: "", 4: `{"id":"4"}`, 5: huge, 6: huge, 7: huge, 8: huge}, left: []user{ann, bob}, quarantine: []int{3, 4, 5, 6, 7, 8},
				found: []string{"bad record at (3): the value is not a JSON object", "bad record at (4): json: cannot unmarshal string", "bad", "bad", "bad", "bad"}},
			"too long": {raw: map[int]string{2: long}, left: []user{ann}, quarantine: []int{2},
				found: []string{`stale entry at (2, "Rome", 2)`, `bad record at (2): the entry of the index "by-city" has`}},
			"duplicate": {raw: map[int]string{0: `{"id":0,"email":"bob"}`}, left: []user{ann, bob}, quarantine: []int{0},
				found: []string{`unique violation at (0) in the index "by-email"`}},
			"new duplicates": {raw: map[int]string{3: `{"id":3,"email":"cy"}`, 4: `{"id":4,"email":"cy"}`}, left: []user{ann, bob, {3, "cy", ""}}, quarantine: []int{4},
				found: []string{"missing entry at (3)", "missing entry at (3)", "unique violation at (4)"}},
			"no key field": {raw: map[int]string{7: `{"email":"cy"}`, 8: `{"id":null}`}, left: []user{ann, bob}, quarantine: []int{7, 8},
				found: []string{`bad record at (7): it lacks the key field "id"`, "bad record at (8)"}},
			"wrong keys": {raw: map[int]string{7: `{"id":3,"email":"cy"}`, 8: `{"id":1}`, 9: `{"id":4,"email":"ann"}`}, left: []user{ann, bob, {3, "cy", ""}}, quarantine: []int{8, 9},
				found: []string{"wrong key at (7): its primary key is (3)", "wrong key at (8)", "wrong key at (9)"}},
		} {
			simnet.Step(t, name, func(t *testing.T) {
				users, name := create[user](t, db, byEmail, byCity)
				require.NoError(t, put(db, users, ann, bob))
				for id, value := range c.raw {
					rawPut(t, db, name, id, value)
					if value == "delete" {
						must(db.Keyspace(name).Delete(ctx, tuple.MustPack(id)))
					}
				}
				for _, found := range [][]string{problems(t, db, users.Check), problems(t, db, users.Repair)} {
					require.Len(t, found, len(c.found))
					for i, p := range found {
						require.True(t, strings.HasPrefix(p, c.found[i]), p)
					}
				}
				require.Empty(t, problems(t, db, users.Check))
				for _, index := range []string{table.Primary, "by-email", "by-city"} {
					require.ElementsMatch(t, c.left, scan(t, db, users, table.Query{Index: index}))
				}
				var want []string
				for _, id := range c.quarantine {
					want = append(want, fmt.Sprintf("(%d)%s", id, c.raw[id]))
				}
				require.ElementsMatch(t, want, quarantined(t, db, users))
				require.Equal(t, 1+2*len(c.left), countRecords(t, db, name+"-indexes"))
			})
		}
	})
}

// Two records can both have their entries after a table's keyspaces were restored from different backups.
func TestDuplicatesWithEntries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db, _ := start(t)
		users, name := create[user](t, db, byEmail)
		require.NoError(t, put(db, users, user{ID: 1, Email: "ann"}))
		rawPut(t, db, name, 2, `{"id":2,"email":"ann"}`)
		must(db.Keyspace(name+"-indexes").Put(ctx, tuple.MustPack(1, "ann", 2), nil))
		require.Len(t, problems(t, db, users.Check), 2)
		require.Len(t, problems(t, db, users.Repair), 1)
		require.Len(t, scan(t, db, users, table.Query{}), 1)
	})
}

// A transaction that scans the end of the table would conflict with every insert.
func TestCheckEndsWhileWritersAppend(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db, run := start(t)
		users, _ := create[user](t, db, byEmail, byCity)
		require.NoError(t, put(db, users, manyUsers(0, 600)...))
		added, appending := 600, run
		appending.View = func(ctx context.Context, f func(txn.Reader) error) error {
			return run.View(ctx, func(r txn.Reader) error {
				added++
				return errors.Join(f(r), put(db, users, manyUsers(added, added+1)...))
			})
		}
		appending.Transact = func(context.Context, func(txn.Tx) error) error {
			return errors.New("a sound table needs no transaction")
		}
		require.NoError(t, users.Repair(ctx, appending, func(p table.Problem) { t.Error(p) }))
	})
}

// TestUseBeforeRepair: entries that disagree with their records are neither returned nor keep their unique values.
func TestUseBeforeRepair(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db, _ := start(t)
		users, name := create[user](t, db, byEmail)
		require.NoError(t, put(db, users, manyUsers(0, 4)...))
		must(db.Keyspace(name).Delete(ctx, tuple.MustPack(0)))
		rawPut(t, db, name, 1, `{"id":1,"email":"ann"}`)
		page := must(list(db, users, table.Query{Index: "by-email", Limit: 1}))
		require.Equal(t, manyUsers(2, 3), page.Records)
		require.NotEmpty(t, page.Next)
		require.NoError(t, put(db, users, user{ID: 10, Email: "user0"}, user{ID: 11, Email: "user1"}))

		rawPut(t, db, name, 3, "text")
		_, err := list(db, users, table.Query{})
		require.ErrorAs(t, err, new(*table.RecordError))
		require.ErrorContains(t, err, "bad record at (3): the value is not a JSON object")
	})
}

// TestRepairSparesRecordsOfBuildingIndex: the records were valid before the index was declared.
func TestRepairSparesRecordsOfBuildingIndex(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db, run := start(t)
		old, name := create[user](t, db)
		users := define[user](name, byEmail)
		all := []user{{ID: 1, Email: strings.Repeat("x", 5000)}, {ID: 2}, {ID: 3}}
		require.NoError(t, put(db, old, all...))
		require.ErrorContains(t, users.AddIndex(ctx, run, "by-email"), `bad record at (1): the entry of the index "by-email" has`)
		require.Empty(t, problems(t, db, users.Repair))
		require.Equal(t, all, scan(t, db, users, table.Query{}))
	})
}

// TestAdoptKeyspace turns JSON records with keys of another format into a table, as the guide describes.
func TestAdoptKeyspace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db, run := start(t)
		name := newName()
		require.NoError(t, db.CreateKeyspace(ctx, name, client.KeyspaceOptions{}))
		for _, u := range manyUsers(0, 20) {
			must(db.Keyspace(name).Put(ctx, []byte(u.Email), must(json.Marshal(u))))
		}
		users := define[user](name, byEmail)
		require.NoError(t, createUnprotected(db, users))
		require.ErrorContains(t, users.AddIndex(ctx, run, "by-email"), `bad record at "user0": its primary key is (0)`)
		require.Len(t, problems(t, db, users.Repair), 20)
		require.NoError(t, users.AddIndex(ctx, run, "by-email"))
		require.ElementsMatch(t, manyUsers(0, 20), scan(t, db, users, table.Query{Index: "by-email"}))
	})
}
