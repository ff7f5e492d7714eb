//go:build integration

package httpapi

import (
	"encoding/json"
	"errors"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/table"
	"github.com/locuskv/locus/table/tabledb"
	"github.com/locuskv/locus/tuple"
	"github.com/locuskv/locus/txn"
)

func TestQuery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := start(t)
		ks := node.keyspace(t, splitAt("order/3"))
		path := "/v1/query/" + ks.Name()
		put(t, ks, "shop/1", `{"city":"Rome"}`)
		put(t, ks, "shop/2", `{"city":"Oslo"}`)
		put(t, ks, "order/1", `{"shop":"1","total":12}`)
		put(t, ks, "order/2", `{"shop":"2","total":5}`)
		at := put(t, ks, "order/3", `{"shop":"1","total":30}`)
		put(t, ks, "order/4", `{"shop":"9","total":18446744073709551615}`)
		put(t, ks, "raw", "\xff")
		shops := `"joins":[{"keyspace":"` + ks.Name() + `","prefix":"shop/","key":"kind/id","as":"s","on":"shop == s.id"`
		for query, want := range map[string]string{
			`"top":0`: `[[4]]`,
			`"where":"total in $n","params":{"n":[5,18446744073709551615]}`:   `[[2]]`,
			shops + `,"where":"city == $c"}],"params":{"c":"Oslo"}`:           `[[1]]`,
			`"group_by":["shop"],"having":"count() > 1"`:                      `[["1",2]]`,
			`"select":["total"],"by":"total asc","offset":1,"top":2`:          `[[12],[30]]`,
			shops + `}],"group_by":["s.city"],"aggregates":["sum(total)"]`:    `[["Oslo",5],["Rome",42]]`,
			shops + `,"left":true}],"select":["s.city"],"by":"total","top":2`: `[[null],["Rome"]]`,
			shops + `,"where":"city == 'Oslo'"}],"select":["key","total"]`:    `[["order/2",5]]`,
			`"at":"` + at + `"`:                    `[[3]]`,
			`"select":["key"],"where":"total < 0"`: `[]`,
			`"aggregates":["topk(shop, 1)"]`:       `[[{"values":[{"value":"1","count":2}],"error":0}]]`,
		} {
			got := post[struct{ Rows json.RawMessage }](t, node, path, `{"prefix":"order/",%s}`, query)
			require.Equal(t, want, string(got.Rows), query)
		}
		require.Contains(t, string(post[json.RawMessage](t, node, path, `{"start":"r","end":"s","select":["value"]}`)), `"rows":[[{"base64":"/w=="}]]`)
		require.Contains(t, string(post[json.RawMessage](t, node, path, `{"where":"totl > 1"}`)), `"missing":[{"field":"totl","nearest":"total"}]`)
		require.Equal(t, at, post[struct{ Timestamp string }](t, node, path, `{"at":%q,"select":["key"],"prefix":"none"}`, at).Timestamp)
	})
}

// TestLongQuery: an answer that is sent in many parts is one JSON object.
// TestPagesOfAQuery: the second range has fewer records, so its rows would arrive first.
func TestPagesOfAQuery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := start(t)
		ks := node.keyspace(t, splitAt("\x7f"))
		fill(t, ks, 1000, 200)
		put(t, ks, "\x7f", "last")
		page := func(top, offset int) [][]string {
			return post[struct{ Rows [][]string }](t, node, "/v1/query/"+ks.Name(), `{"select":["key"],"top":%d,"offset":%d}`, top, offset).Rows
		}
		want := post[struct{ Rows [][]string }](t, node, "/v1/query/"+ks.Name(), `{"select":["key"],"by":"key asc"}`).Rows
		for range 10 {
			require.Equal(t, want, append(page(600, 0), page(600, 600)...))
		}
	})
}

func TestLongQuery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := start(t)
		ks := node.keyspace(t, client.KeyspaceOptions{})
		fill(t, ks, 1000, 200)
		got := post[struct {
			Rows    [][]string
			Records int
		}](t, node, "/v1/query/"+ks.Name(), `{"select":["key","value"]}`)
		require.Len(t, got.Rows, 1000)
		require.Equal(t, 1000, got.Records)
	})
}

func TestTupleKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := start(t)
		ks := node.keyspace(t, client.KeyspaceOptions{})
		post[json.RawMessage](t, node, "/v1/txn", `{"keyspace":%q,"then":[{"op":"put","key_tuple":"('acme', 7)","value":"v"}]}`, ks.Name())
		item, err := ks.Get(t.Context(), tuple.MustPack("acme", 7))
		require.NoError(t, err)
		require.Equal(t, "v", string(item.Value))
		const shown = `"(\"acme\", 7)"`
		require.Contains(t, string(post[json.RawMessage](t, node, "/v1/get/"+ks.Name(), `{"keys_tuple":[%s]}`, shown)), `"value":"v"`)
		require.Contains(t, string(post[json.RawMessage](t, node, "/v1/query/"+ks.Name(), `{"select":["key"],"tuple_keys":true}`)), `[[`+shown+`]]`)
		get := func(query string) string {
			return node.ask(t, node.HTTPAddr(), "GET /v1/kv/"+ks.Name()+"?"+query, "").body
		}
		require.Contains(t, get(`prefix_tuple=('acme')&tuple_keys=true`), `"key_tuple":`+shown)
		require.NotContains(t, get(`prefix_tuple=('acme')`), "key_tuple", "the import of earlier releases refuses unknown fields")
		require.Contains(t, get(`key_tuple=(acme)`), "key_tuple: element 0")
		require.Contains(t, get(`key_tuple=(1)&key=a`), "can't be combined")
	})
}

func TestQueryOfATable(t *testing.T) {
	type seat struct{ Shop, ID, Row int }
	seats := table.MustDefine[seat]("box:seats", []string{"Shop", "ID"}, table.Index{Name: "by-row", Fields: []string{"Shop", "Row"}})
	synctest.Test(t, func(t *testing.T) {
		node := start(t)
		require.NoError(t, tabledb.Create(t.Context(), node.db, seats))
		require.NoError(t, tabledb.Runner(node.db).Transact(t.Context(), func(tx txn.Tx) error {
			return errors.Join(seats.Put(tx, seat{7, 1, 5}), seats.Put(tx, seat{7, 2, 6}), seats.Put(tx, seat{8, 3, 5}))
		}))
		got := string(post[json.RawMessage](t, node, "/v1/query/box:seats", `{"partition":"7","where":"Row == 5","select":["ID"],"explain":true}`))
		require.Contains(t, got, `"rows":[[1]],"records":1`)
		require.Contains(t, got, `the index \"by-row\" selects`)
		for _, request := range []string{"GET /v1/watch/box:seats?partition=x", "POST /v1/call/f?keyspace=box&partition=x"} {
			require.Equal(t, 400, node.ask(t, node.HTTPAddr(), request, "").code, request)
		}
		for more, rows := range map[string]string{"": "[[3]]", "&partition=7": "[[2]]"} {
			require.Contains(t, node.ask(t, node.HTTPAddr(), "POST /v1/run/locus.query?keyspace=box:seats"+more, `{"aggregates":["count()"]}`).body, rows)
		}
		require.Equal(t, 404, node.ask(t, node.HTTPAddr(), "GET /v1/watch/box:seat", "").code)
		changes := node.watch(t, node.HTTPAddr(), "box:seats?partition=8&existing=true&tuple_keys=true")
		require.Equal(t, `(8, "seats", 3)`, changes.change().KeyTuple)
	})
}
