//go:build integration

package tables

import (
	"context"
	"fmt"
	"iter"
	"log"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/table"
	"github.com/locuskv/locus/table/tabledb"
	"github.com/locuskv/locus/tuple"
	"github.com/locuskv/locus/txn"
)

type post struct {
	ID   int      `json:"id"`
	Tags []string `json:"tags"`
}

var byTag = table.Index{Name: "by-tag", Fields: []string{"tags"}}

// meteredReader counts batches of gets, scans, and the bytes of the values that the scans yield.
type meteredReader struct {
	txn.Reader
	batches, scans, bytes int
}

func (m *meteredReader) GetMany(keys ...txn.Key) ([][]byte, error) {
	m.batches++
	return m.Reader.GetMany(keys...)
}

func (m *meteredReader) Scan(keyspace string, s txn.Span) iter.Seq2[txn.Record, error] {
	m.scans++
	return func(yield func(txn.Record, error) bool) {
		for record, err := range m.Reader.Scan(keyspace, s) {
			m.bytes += len(record.Value)
			if !yield(record, err) {
				return
			}
		}
	}
}

func countOf[T any](db *client.DB, in *table.Table[T], q table.Query) int {
	return must(view(db, func(r txn.Reader) (int, error) { return in.Count(r, q) }))
}

func TestReadsAreBatched(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db, run := start(t)
		users, _ := create[user](t, db, byEmail, byCity)
		require.NoError(t, tabledb.Protect(ctx, db, users))
		ann, bob := user{1, "ann", "Oslo"}, user{2, "bob", "Oslo"}
		require.NoError(t, put(db, users, ann, bob, user{3, "cy", "Rome"}))
		require.NoError(t, run.View(ctx, func(r txn.Reader) error {
			m := &meteredReader{Reader: r}
			require.Equal(t, 3, must(users.Count(m, table.Query{})))
			require.Equal(t, 2, must(users.Count(m, table.Query{Index: "by-city", Limit: 2})))
			require.Equal(t, &meteredReader{Reader: r, scans: 2}, m)
			require.Equal(t, []*user{&bob, nil, &ann, &bob}, must(users.GetMany(m, []any{2}, []any{9}, []any{1}, []any{2})))
			require.Equal(t, []*user{nil, &bob}, must(users.GetManyBy(m, "by-email", []any{"bo"}, []any{"bob"})))
			require.Equal(t, &meteredReader{Reader: r, batches: 2, scans: 4}, m)
			_, err := users.GetManyBy(r, "by-city", []any{"Oslo"})
			require.ErrorContains(t, err, "needs a unique index")
			_, err = users.GetMany(r, make([][]any, 5001)...)
			require.ErrorContains(t, err, "the limit is 5000")
			return nil
		}))
	})
}

func TestT46CountsAgreeWithScans(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db, run := start(t)
		all, tagged := table.Query{Index: "by-tag"}, table.Query{Index: "by-tag", Equal: []any{"a"}}
		posts, name := create[post](t, db, byTag)
		require.NoError(t, put(db, posts, post{1, []string{"a", "b"}}, post{2, []string{"a", "c", "a"}}))
		rawPut(t, db, name, 1, `{"id":1,"tags":["b","d"]}`)
		require.Equal(t, 1, countOf(db, posts, tagged), "a stale entry")
		require.Len(t, problems(t, db, posts.Repair), 2)
		require.NoError(t, tabledb.Protect(ctx, db, posts))
		require.Equal(t, 2, countOf(db, posts, all), "several entries of a record")

		// A backfilled entry outlives its record for up to a millisecond.
		require.NoError(t, posts.DropIndex(ctx, run, "by-tag"))
		require.NoError(t, tabledb.SetTTL(ctx, db, posts, 0))
		require.NoError(t, put(db, posts.WithTTL(time.Minute), post{3, []string{"a", "b"}}))
		require.NoError(t, posts.AddIndex(ctx, run, "by-tag"))
		require.Equal(t, 2, countOf(db, posts, tagged))
		expires := must(db.Keyspace(name).Get(ctx, tuple.MustPack(3))).Expires
		time.Sleep(time.Minute + time.Second)
		require.NoError(t, must(db.Snapshot(ctx, client.AtTimestamp(expires))).View(ctx, func(tx *client.ReadTx) error {
			require.Equal(t, 1, must(posts.Count(tx.Portable(), tagged)), "an expired record")
			return nil
		}))
		require.Empty(t, problems(t, db, posts.Check))
	})
}

func TestUniqueElements(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db, _ := start(t)
		posts, name := create[post](t, db, table.Index{Name: "by-tag", Fields: []string{"tags"}, Unique: true})
		require.NoError(t, put(db, posts, post{1, []string{"a\x00", "b", "b"}}, post{1, []string{"a\x00", "a", "b"}}, post{ID: 2}, post{ID: 3}))
		err := overtaken(db, func(tx txn.Tx) error { return posts.Put(tx, post{2, []string{"c", "d"}}) },
			func() { require.NoError(t, put(db, posts, post{3, []string{"d", "e"}})) })
		require.ErrorContains(t, err, `duplicate ("d")`)

		require.NoError(t, put(db, define[user](name), user{ID: 1}), "a program without the field keeps it")
		rawPut(t, db, name, 4, `{"id":4,"tags":["f","b"]}`)
		rawPut(t, db, name, 5, `{"id":5,"tags":["g","h"]}`)
		require.Len(t, problems(t, db, posts.Check), 3)
		require.Contains(t, problems(t, db, posts.Repair)[0], "unique violation at (4)")
		require.Empty(t, problems(t, db, posts.Check))
	})
}

// TestLargestArrays needs more entries than fit into one transaction.
func TestLargestArrays(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db, run := start(t)
		_, name := create[post](t, db)
		posts, tags := define[post](name, byTag), make([]string, 257)
		for i := range tags {
			tags[i] = fmt.Sprintf("%0900d", i)
		}
		for id := range 12 {
			require.NoError(t, put(db, posts, post{id, tags[:256]}))
		}
		require.NoError(t, posts.AddIndex(ctx, run, "by-tag"))
		require.Equal(t, 12, countOf(db, posts, table.Query{Index: "by-tag", Equal: []any{tags[255]}}))
		require.ErrorContains(t, put(db, posts, post{0, tags}), "257 distinct elements, and the limit is 256")
	})
}

func TestCreatingAnArrayIndexWarns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := locustest.New(t)
		var logged strings.Builder
		defer log.SetOutput(log.Writer())
		log.SetOutput(&logged)
		_, name := create[post](t, c.DB, byTag)
		require.Contains(t, logged.String(), name+": while the table has an index on an array")

		transport := &http.Transport{DialContext: func(ctx context.Context, _, address string) (net.Conn, error) { return c.Dial(ctx, address) }}
		defer transport.CloseIdleConnections()
		url := "http://" + c.Nodes[0].HTTPAddr() + "/v1/tables/" + name + "/indexes/by-word"
		response := must(transport.RoundTrip(must(http.NewRequest(http.MethodPut, url, strings.NewReader(`{"fields":["words[]:string"]}`)))))
		defer response.Body.Close()
		require.Contains(t, response.Header.Get("Locus-Warning"), "rebuild them")
	})
}

func TestQueriesFindRecordsWithoutElements(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db, _ := start(t)
		createFromSpec(t, db, "t", `{"key":["id:integer"],"indexes":[{"name":"x","fields":["author:string","days[]:time"]}]}`)
		putRecord(t, db, "t", `{"id":1,"author":"ann","days":[]}`)
		putRecord(t, db, "t", `{"id":2,"author":"ann","days":["2030-01-01T00:00:00Z","2030-01-02T00:00:00Z"]}`)
		for _, where := range []string{"author == 'ann'", "size(days) >= 0"} {
			require.EqualValues(t, 2, must(db.Query(ctx, db.Keyspace("t").All(), client.Query{Where: where})).Matched, where)
		}
	})
}
