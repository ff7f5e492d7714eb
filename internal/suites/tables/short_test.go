//go:build integration

package tables

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/tableclient"
	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/txn"
)

const ranksSpec = `{"key":["id:integer"],"indexes":[{"name":"by-rank","fields":["rank:integer"]}]}`

var byRank = tables.Query{Index: "by-rank", Limit: 10}

// createRanks creates a table whose records have the IDs 1, 2 and so on.
func createRanks(t *testing.T, db *client.DB, name string, ranks ...int) *tables.Table {
	created := createFromSpec(t, db, name, ranksSpec)
	for i, rank := range ranks {
		putRecord(t, db, name, `{"id":%d,"rank":%d}`, i+1, rank)
	}
	return created
}

// beforeRecords calls a function between the scan of an index and the get of the records.
type beforeRecords struct {
	txn.Reader
	do func()
}

func (r beforeRecords) GetMany(keys ...txn.Key) ([][]byte, error) {
	r.do()
	return r.Reader.GetMany(keys...)
}

// readPage returns the keys of a page. between gets the number of the run.
func readPage(t *testing.T, db *client.DB, from *tables.Table, q tables.Query, between func(run int)) (keys string) {
	t.Helper()
	runs := 0
	require.NoError(t, tableclient.ReadTable(ctx, db, 0, from, func(r txn.Reader) error {
		keys = ""
		runs++
		rows, _, err := from.List(beforeRecords{r, func() { between(runs) }}, q)
		for _, row := range rows {
			keys += fmt.Sprint(row.Key())
		}
		return err
	}))
	return keys
}

func undisturbed(int) {}

// replaceTable gives the table "restored-NAME" the name, as the last step of a restore does.
func replaceTable(t *testing.T, db *client.DB, old *tables.Table) {
	var renames []client.Rename
	for _, name := range old.Keyspaces() {
		o := client.RenameOptions{Replace: must(db.Keyspace(name).Info(ctx)).ID}
		renames = append(renames, client.Rename{From: "restored-" + name, To: name, Options: o})
	}
	_, err := db.ReplaceKeyspaces(ctx, renames...)
	require.NoError(t, err)
}

func TestRoundTripsOfReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const trip = 20 * time.Millisecond // of fake time
		c := locustest.New(t, locustest.Nodes(3))
		ranks := createRanks(t, c.DB, "ranks", 1, 2, 3)
		seats := createFromSpec(t, c.DB, "box:seats", seatsSpec)
		near := createFromSpec(t, c.DB, "box:near", `{"colocated":true,`+ranksSpec[1:])
		putRecord(t, c.DB, "box:seats", `{"tenant":"acme","id":1,"code":"A"}`)
		putRecord(t, c.DB, "box:near", `{"id":1,"rank":1}`)
		for _, n := range c.Nodes {
			c.ClientLink(n).Delay(trip / 2)
		}

		trips := func(read func()) int {
			read()
			began := time.Now()
			read()
			return int(time.Since(began) / trip)
		}
		get := func(from *tables.Table, index string, want error, key ...any) int {
			return trips(func() {
				_, err := tableclient.Get(ctx, c.DB, 0, from, index, key)
				require.ErrorIs(t, err, want)
			})
		}
		lookUp := func(want error, values ...any) int {
			return trips(func() {
				_, err := tableclient.GetAt(ctx, c.DB, 0, seats, "by-code", values)
				require.ErrorIs(t, err, want)
			})
		}
		atHome := func(from *tables.Table, q tables.Query) int {
			return trips(func() { require.NotNil(t, tableclient.ListAtHome(ctx, c.DB, 0, from, q)) })
		}

		assert.Equal(t, 1, get(ranks, "", nil, 1))
		assert.Equal(t, 1, get(seats, "", nil, "acme", 1))
		assert.Equal(t, 1, get(near, "", nil, 1))
		assert.Equal(t, 4, get(ranks, "", tables.ErrNotFound, 9))
		assert.Equal(t, 1, get(seats, "", tables.ErrNotFound, "acme", 9))
		assert.Equal(t, 1, get(near, "", tables.ErrNotFound, 9))
		assert.Equal(t, 4, get(seats, "by-code", nil, "acme", "A"))
		assert.Equal(t, 1, lookUp(nil, "acme", "A"))
		assert.Equal(t, 1, lookUp(tables.ErrNotFound, "acme", "B"))
		assert.Equal(t, 4, trips(func() { readPage(t, c.DB, ranks, byRank, undisturbed) }))
		assert.Equal(t, 1, atHome(near, byRank))
		assert.Equal(t, 1, atHome(seats, tables.Query{Index: "by-code", Equal: []any{"acme"}}))
	})
}

func TestWritesDuringAPage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := locustest.New(t, locustest.Nodes(3)).DB
		ranks := createRanks(t, db, "ranks", 10, 20)
		keys := readPage(t, db, ranks, byRank, func(int) { putRecord(t, db, "ranks", `{"id":1,"rank":30}`) })
		require.Equal(t, "(1)(2)", keys)
	})
}

func TestARestoreDuringAPage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := locustest.New(t).DB
		createRanks(t, db, "restored-ranks", 10, 5)
		ranks := createRanks(t, db, "ranks", 10, 20)
		readPage(t, db, ranks, byRank, undisturbed)
		keys := readPage(t, db, ranks, byRank, func(run int) {
			if run == 1 {
				replaceTable(t, db, ranks)
			}
		})
		require.Equal(t, "(2)(1)", keys)
	})
}

func TestOutdatedDefinitions(t *testing.T) {
	const stringKey = `{"key":["id:string"],"indexes":[{"name":"by-rank","fields":["rank:integer"]}]}`
	for _, each := range []string{"ranks create", "box:ranks create", "ranks restore", "ranks index", "box:ranks index"} {
		name, change, _ := strings.Cut(each, " ")
		t.Run(each, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := locustest.New(t, locustest.Permissions())
				db, reader := c.DB, c.User(t, "ann", client.Grant{Permission: "read", Keyspace: "*"})
				// The process has one cache, so a second cluster brings the old definition back into it.
				earlier := locustest.New(t).DB
				createRanks(t, earlier, name)
				ranks, key := createRanks(t, db, name, 10), `"1"`
				must(tableclient.GetAt(ctx, reader, 0, ranks, "", []any{"1"}))
				switch change {
				case "create":
					check(tableclient.Drop(ctx, db, ranks))
					createFromSpec(t, db, name, stringKey)
				case "restore":
					createFromSpec(t, db, "restored-"+name, stringKey)
					replaceTable(t, db, ranks)
				case "index":
					check(ranks.DropIndex(ctx, tableclient.Runner(db), "by-rank"))
					check(ranks.AddIndex(ctx, tableclient.Runner(db), index(t, `{"name":"by-rank","fields":["rank:integer"]}`)))
					key = "1"
				}
				putRecord(t, db, name, `{"id":%s,"rank":7}`, key)
				for range 2 { // at first, the reader also has the old IDs of the keyspaces
					must(tableclient.Describe(ctx, earlier, ranks))
					record, err := tableclient.GetAt(ctx, reader, 0, ranks, "", []any{"1"})
					require.NoError(t, err)
					require.Equal(t, `{"id":`+key+`,"rank":7}`, string(record))
					must(tableclient.Describe(ctx, earlier, ranks))
					keys := readPage(t, reader, ranks, byRank, undisturbed)
					require.Equal(t, "("+key+")", keys)
				}
			})
		})
	}
}

// The leaseholder must check that an index is unique, because the caller's definition may be outdated.
func TestALookupUsesTheCurrentIndex(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const unique = `{"colocated":true,"key":["id:integer"],"indexes":[{"name":"by-rank","fields":["rank:integer"],"unique":true}]}`
		db, earlier := locustest.New(t).DB, locustest.New(t).DB
		ranks := createFromSpec(t, db, "box:ranks", strings.Replace(unique, `,"unique":true`, "", 1))
		putRecord(t, db, "box:ranks", `{"id":1,"rank":7}`)
		createFromSpec(t, earlier, "box:ranks", unique)
		putRecord(t, earlier, "box:ranks", `{"id":2,"rank":7}`)

		require.Equal(t, `{"id":2,"rank":7}`, string(must(tableclient.GetAt(ctx, earlier, 0, ranks, "by-rank", []any{7}))))
		_, err := tableclient.GetAt(ctx, db, 0, ranks, "by-rank", []any{7})
		require.ErrorContains(t, err, "a lookup needs a unique index")
	})
}

func TestTheCacheGrantsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, earlier := locustest.New(t, locustest.Permissions()), locustest.New(t).DB
		ranks, seats := createRanks(t, c.DB, "ranks", 10), createFromSpec(t, c.DB, "box:seats", seatsSpec)
		putRecord(t, c.DB, "box:seats", `{"tenant":"acme","id":1}`)
		putRecord(t, c.DB, "box:seats", `{"tenant":"zeta","id":1}`)
		db := tenant(t, c)
		_, err := tableclient.GetAt(ctx, db, 0, ranks, "no-such-index", []any{1}) // the error would list the indexes
		require.ErrorIs(t, err, client.ErrPermission)
		_, err = tableclient.GetAt(ctx, db, 0, seats, "", []any{"zeta", 1})
		require.ErrorIs(t, err, client.ErrPermission)

		// As base64, the tenant's name stands for a partition that it may not read.
		must(tableclient.Describe(ctx, earlier, createFromSpec(t, earlier, "box:seats", `{"key":["tenant:bytes","id:integer"]}`)))
		for range 2 {
			_, err = tableclient.GetAt(ctx, db, 0, seats, "", []any{"acme", 1})
			require.NoError(t, err)
		}
		must(tableclient.Describe(ctx, earlier, seats))
		require.Equal(t, `("acme", 1)`, readPage(t, db, seats, tables.Query{Equal: []any{"acme"}}, undisturbed))
	})
}
