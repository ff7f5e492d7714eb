//go:build integration

package tables

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/table"
	"github.com/locuskv/locus/table/tabledb"
	"github.com/locuskv/locus/tuple"
	"github.com/locuskv/locus/txn"
)

// overtaken runs f in a transaction, and calls other between its first attempt and the commit of that attempt.
func overtaken(db *client.DB, f func(txn.Tx) error, other func()) error {
	once := sync.OnceFunc(other)
	return tabledb.Runner(db).Transact(ctx, func(tx txn.Tx) error {
		defer once()
		return f(tx)
	})
}

func TestUniqueValueHasOneWinner(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db, _ := start(t)
		users, _ := create[user](t, db, byEmail)
		err := overtaken(db, func(tx txn.Tx) error { return users.Insert(tx, user{ID: -1, Email: "ann"}) },
			func() { require.NoError(t, put(db, users, user{ID: -2, Email: "ann"})) })
		duplicate, ok := errors.AsType[*table.DuplicateError](err)
		require.True(t, ok, "%v", err)
		require.Equal(t, []any{"by-email", tuple.Tuple{"ann"}, tuple.Tuple{int64(-1)}, tuple.Tuple{int64(-2)}},
			[]any{duplicate.Index, duplicate.Values, duplicate.Key, duplicate.Existing})

		const rivals, rounds = 8, 10
		for round := range rounds {
			errs := make([]error, rivals)
			var wg sync.WaitGroup
			for i := range errs {
				wg.Go(func() { errs[i] = put(db, users, user{ID: round*rivals + i, Email: fmt.Sprint(round)}) })
			}
			wg.Wait()
			winners := 0
			for _, err := range errs {
				if err == nil {
					winners++
				} else {
					require.ErrorAs(t, err, new(*table.DuplicateError))
				}
			}
			require.Equal(t, 1, winners)
		}
		require.Len(t, scan(t, db, users, table.Query{}), rounds+1)
	})
}

func TestInvalidArguments(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db, run := start(t)
		users, name := create[user](t, db, byEmail, byCity)
		ann := user{1, "ann", "Oslo"}
		require.NoError(t, put(db, users, ann, user{2, "bob", "Oslo"}))
		cursor := must(list(db, users, table.Query{Limit: 1})).Next
		require.NoError(t, run.Transact(ctx, func(tx txn.Tx) error {
			get := func(_ user, err error) error { return err }
			query := func(q table.Query) error { _, err := users.List(tx, q); return err }
			for want, err := range map[string]error{
				"cannot hold the string 1":      get(users.Get(tx, "1")),
				"cannot hold the float64 1.5":   get(users.Get(tx, 1.5)),
				"cannot hold the uint64":        get(users.Get(tx, uint64(math.MaxUint64))),
				"cannot be nil":                 get(users.Get(tx, nil)),
				"but 2 values are given":        get(users.Get(tx, 1, 2)),
				"needs a unique index":          get(users.GetBy(tx, "by-city", "Oslo")),
				`has no index "by-age"`:         query(table.Query{Index: "by-age"}),
				"at most 5000":                  query(table.Query{Limit: 5001}),
				"negative":                      query(table.Query{Limit: -1}),
				"at most one lower":             query(table.Query{From: 1, After: 1}),
				"leaves no field":               query(table.Query{Equal: []any{1}, From: 1}),
				"cursor does not belong":        query(table.Query{Cursor: cursor, Reverse: true}),
				"does not belong to this query": query(table.Query{Cursor: "%"}),
				`"by-city" has 5007 bytes`:      users.Put(tx, user{1, "new", strings.Repeat("x", 5000)}),
				"cannot change the primary key": users.Update(tx, func(u *user) error { u.ID++; return nil }, 1),
			} {
				require.ErrorIs(t, err, table.ErrInvalid, want)
				require.ErrorContains(t, err, want)
			}
			return nil
		}))
		require.Equal(t, []user{ann}, scan(t, db, users, table.Query{Equal: []any{1.0}}), "the refused writes left nothing")
		require.Empty(t, problems(t, db, users.Check))

		err := put(db, table.MustDefine[user](name, []string{"email"}), ann)
		require.ErrorIs(t, err, table.ErrMismatch)
		require.ErrorContains(t, err, "the primary key is (id integer), but this program declares (email string)")
		_, err = list(db, define[user](name, table.Index{Name: "by-city", Fields: []string{"city"}, Unique: true}), table.Query{Index: "by-city"})
		require.ErrorContains(t, err, `"by-city" is (city string), but this program declares (city string) unique`)
		require.ErrorContains(t, put(db, table.MustDefine[user](name, []string{"email"}), user{Email: "\xff"}), "is not UTF-8")
	})
}

// TestLongestKeys pages through keys and entries of the maximum size, whose successors are longer than any key.
func TestLongestKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db, _ := start(t)
		type record struct{ Key, Text string }
		records := table.MustDefine[record](newName(), []string{"Key"}, table.Index{Name: "text", Fields: []string{"Text"}, Unique: true, Sparse: true})
		require.NoError(t, tabledb.Create(ctx, db, records))
		var all []record
		for i := range 60 {
			all = append(all, record{Key: fmt.Sprintf("%04093d", i)}, record{fmt.Sprintf("a%02d", i), fmt.Sprintf("%04085d", i)})
		}
		require.NoError(t, put(db, records, all...))
		for index, want := range map[string]int{table.Primary: 120, "text": 60} {
			first := must(list(db, records, table.Query{Index: index, Limit: 1}))
			require.Len(t, scan(t, db, records, table.Query{Index: index, Cursor: first.Next}), want-1)
		}
		require.Equal(t, all[:1], scan(t, db, records, table.Query{Equal: []any{all[0].Key}}))
		require.Equal(t, all[2:3], scan(t, db, records, table.Query{From: all[0].Key + "longer", Before: all[2].Key + "longer"}))
		require.Empty(t, problems(t, db, records.Check))
	})
}

func TestCreate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db, _ := start(t)
		hashed := newName()
		foreign := newName()
		bare := newName()
		require.NoError(t, db.CreateKeyspace(ctx, hashed, client.KeyspaceOptions{Partition: client.PartitionHash}))
		require.ErrorContains(t, tabledb.Create(ctx, db, define[user](hashed)), "partitioned by hash")
		require.NoError(t, db.CreateKeyspace(ctx, hashed+"-indexes", client.KeyspaceOptions{}))
		require.ErrorIs(t, put(db, define[user](hashed), user{}), table.ErrNotCreated)

		require.NoError(t, db.CreateKeyspace(ctx, foreign+"-indexes", client.KeyspaceOptions{}))
		rawPut(t, db, foreign+"-indexes", 1, "not an entry")
		require.ErrorContains(t, tabledb.Create(ctx, db, define[user](foreign)), foreign+"-indexes has records")

		errs := make(chan error)
		for range 3 {
			go func() { errs <- tabledb.Create(ctx, db, define[user](bare, byCity)) }()
		}
		require.NoError(t, errors.Join(<-errs, <-errs, <-errs))
		require.NoError(t, tabledb.Create(ctx, db, define[user](bare)), "an older program starts")
		require.ErrorIs(t, tabledb.Create(ctx, db, define[user](bare, table.Index{Name: "by-city", Fields: []string{"email"}})), table.ErrMismatch)
	})
}

// renamed reads the field "city" under its former name too.
type renamed user

func (r *renamed) UnmarshalJSON(b []byte) error {
	var v struct {
		user
		Town *string `json:"town"`
	}
	err := json.Unmarshal(b, &v)
	*r = renamed(v.user)
	if v.Town != nil {
		r.City = *v.Town
	}
	return err
}

func TestUpdateKeepsUnknownFields(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db, run := start(t)
		type record struct {
			ID     int               `json:"id"`
			Note   string            `json:"note,omitempty"`
			Home   struct{ Zip int } `json:"home"`
			Labels map[string]int    `json:"labels"`
			Pets   []struct{}        `json:"pets"`
		}
		records, name := create[record](t, db)
		stored := func() string { return string(must(db.Keyspace(name).Get(ctx, tuple.MustPack(1))).Value) }
		rawPut(t, db, name, 1, `{"id":1,"NOTE":"x","big":9007199254740993,"home":{"Zip":1,"floor":2},"labels":{"a":1,"b":2},"pets":[{"age":3}]}`)
		require.NoError(t, run.Transact(ctx, func(tx txn.Tx) error {
			return records.Update(tx, func(r *record) error {
				r.Note, r.Home.Zip = "", 7
				delete(r.Labels, "a")
				return nil
			}, 1)
		}))
		require.Equal(t, `{"big":9007199254740993,"home":{"Zip":7,"floor":2},"id":1,"labels":{"b":2},"pets":[{"age":3}]}`, stored())

		rawPut(t, db, name, 1, `{"id":1,"town":"Oslo"}`)
		require.NoError(t, run.Transact(ctx, func(tx txn.Tx) error {
			return define[renamed](name).Update(tx, func(r *renamed) error { r.City = "Rome"; return nil }, 1)
		}))
		require.Equal(t, `{"id":1,"email":"","city":"Rome"}`, stored())
	})
}

func TestQueriesReadRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db, _ := start(t)
		users, name := create[user](t, db, byEmail, byCity)
		require.NoError(t, put(db, users, user{1, "ann", "Oslo"}, user{2, "bob", "Rome"}, user{3, "cy", "Oslo"}))
		r, err := db.Query(ctx, db.Keyspace(name).All(), client.Query{GroupBy: []string{"city"}, Aggregates: []string{"count()", "sum(id)"}})
		require.NoError(t, err)
		require.Equal(t, "[[Oslo 2 4] [Rome 1 2]]", fmt.Sprint(r.Rows))
		require.Empty(t, r.Skipped)
	})
}
