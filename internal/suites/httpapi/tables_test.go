//go:build integration

package httpapi

import (
	"encoding/json"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/locustest"
)

func TestTables(t *testing.T) {
	for _, name := range []string{"seats", "box:seats"} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { testTables(t, start(t), " /v1/tables/"+name) })
		})
	}
}

func testTables(t *testing.T, node *testNode, path string) {
	const (
		definition = `{"key":["hall:string","n:integer"],"indexes":[{"name":"by-code","fields":["hall:string","code:string"],"unique":true,"sparse":true}]}`
		first      = `{"hall":"a&b","n":1,"code":"<x>"}`
	)
	has := func(status int, request, body, want string) {
		t.Helper()
		require.Contains(t, node.expect(t, status, request, body), want)
	}
	has(404, "POST"+path+"/records", first, `"table_not_found"`)
	has(400, "PUT"+path, `{"key":["n:int"]}`, `the field \"n\" has the unknown type`)
	has(200, "PUT"+path, definition, `"protected":true`)
	has(200, "GET /v1/tables", "", `seats","key":["hall:string","n:integer"]`)

	for range 2 {
		require.Equal(t, http.StatusNoContent, node.ask(t, node.HTTPAddr(), "POST"+path+"/records", first, "Idempotency-Key: first").code)
	}
	has(409, "POST"+path+"/records", `[{"hall":"c","n":1},{"hall":"a&b","n":2,"code":"<x>"}]`, `record 2: duplicate (\"a\u0026b\", \"\u003cx\u003e\")`)
	has(404, "GET"+path+"/record?key=c&key=1", "", `"record_not_found"`)
	has(400, "GET"+path+"/record?key=c&key=one", "", `the field \"n\" must be an integer`)
	lines := node.ask(t, node.HTTPAddr(), "PUT"+path+"/records", "{\"hall\":\"c\",\"n\":1}\n{\"hall\":\"c\",\"n\":2}\n", "Content-Type: application/x-ndjson")
	require.Equal(t, http.StatusNoContent, lines.code, lines.body)
	has(200, "GET"+path+"/record?index=by-code&key=a%26b&key=%3Cx%3E", "", first)
	has(200, "GET"+path+"/record?key_json="+url.QueryEscape(`["a&b",1]`), "", first)
	has(400, "GET"+path+"/record?key_json=[7,1]", "", `the field \"hall\" must be a string`)
	has(400, "GET"+path+"/record?key_json=[null,1]", "", `the field \"hall\" cannot be null`)
	has(400, "GET"+path+"/record?key_json=7", "", "key_json must be a JSON array")
	has(400, "GET"+path+"/record?key_json=[1]&key=c", "", "cannot be combined with key")

	has(200, "PATCH"+path+"/record?key=c&key=2", `{"price":5}`, `{"hall":"c","n":2,"price":5}`)
	has(200, "PATCH"+path+"/record?key=c&key=1", `{"roles":{"a":1}}`, `"roles":{"a":1}`)
	has(200, "PATCH"+path+"/record?key=c&key=1&replace=true", `{"roles":{"c":1}}`, `"roles":{"c":1}`)
	has(204, "PUT"+path+"/records", `{"hall":"c","n":1}`, "")
	has(200, "PUT"+path+"/indexes/by-price", `{"fields":["price:float64?"]}`, `"state":"ready"}]`)
	has(200, "GET"+path+"/records?index=by-price&before=6", "", `{"records":[{"hall":"c","n":2,"price":5}]}`)
	var page struct{ Next string }
	require.NoError(t, json.Unmarshal([]byte(node.expect(t, 200, "GET"+path+"/records?equal=c&reverse=true&limit=1", "")), &page))
	has(200, "GET"+path+"/records?equal=c&reverse=true&cursor="+page.Next, "", `{"records":[{"hall":"c","n":1}]}`)

	// A refusal is the outcome of its key, even once the request could succeed.
	taken := func() int {
		return node.ask(t, node.HTTPAddr(), "POST"+path+"/records", `{"hall":"c","n":1}`, "Idempotency-Key: taken").code
	}
	require.Equal(t, http.StatusConflict, taken())
	has(200, "DELETE"+path+"/record?key=c&key=1", "", `{"deleted":true}`)
	require.Equal(t, http.StatusConflict, taken())
	has(200, "DELETE"+path+"/record?key=c&key=1", "", `{"deleted":false}`)

	for _, body := range []string{"", "{}", `{"where":"prise == null"}`, `{"where":"n != $n"}`, `{"where":"true","partition":""}`, `{"where":"true","params":[]}`} {
		node.expect(t, 400, "POST"+path+"/delete", body)
	}
	// Null must not select all records, nor a limit of 0 the default number.
	has(400, "POST"+path+"/delete", `{"where":"n != $n","params":{"n":null}}`, "$n is null")
	table := strings.TrimPrefix(path, " /v1/tables/")
	for _, name := range []string{"index", "equal", "from", "after", "through", "before", "limit"} {
		op := `[{"op":"table.count","table":"` + table + `","` + name + `":null}]}`
		has(400, "POST /v1/txn", `{"then":`+op, "then[0]."+name+" must be")
		has(400, "POST /v1/view", `{"reads":`+op, "reads[0]."+name+" must be")
	}
	has(400, "POST /v1/txn", `{"then":[{"op":"table.list","table":"`+table+`","limit":0}]}`, "limit must be")

	// The repeated request has the first one's outcome, and spares the new record.
	for range 2 {
		has(204, "POST"+path+"/records", `{"hall":"d","n":2}`, "")
		a := node.ask(t, node.HTTPAddr(), "POST"+path+"/delete", `{"where":"hall == $h","params":{"h":"d"}}`, "Idempotency-Key: where")
		require.JSONEq(t, `{"deleted":1}`, a.body)
	}
	body := `{"where":"n == 2","partition":"d"}`
	if strings.Contains(path, ":") {
		has(200, "POST"+path+"/delete", body, `{"deleted":1}`)
	} else {
		has(400, "POST"+path+"/delete", body, "partition")
		has(200, "POST"+path+"/delete", `{"where":"hall == 'd'"}`, `{"deleted":1}`)
	}

	has(200, "PATCH"+path, `{"ttl":"per-record"}`, `"ttl":"per-record"`)
	has(204, "PUT"+path+"/records?ttl=1m", first, "")
	time.Sleep(2 * time.Minute)
	has(200, "GET"+path+"/records", "", `{"records":[{"hall":"c","n":2,"price":5}]}`)
	has(200, "POST"+path+"/check", "", `{"count":0,"problems":[]}`)
	has(200, "POST"+path+"/repair", "", `{"count":0,"problems":[]}`)
	require.NotContains(t, node.expect(t, 200, "DELETE"+path+"/indexes/by-price", ""), "by-price")
	has(204, "DELETE"+path, "", "")
	has(404, "GET"+path, "", `"table_not_found"`)
}

// TestALateCopyOfADropSparesTheSuccessor repeats requests after their table or index has been created again.
func TestALateCopyOfADropSparesTheSuccessor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := start(t)
		for _, drop := range [][2]string{{"t", "t"}, {"t", "t/indexes/x"}, {"box:t", "box:t"}, {"box:t", "box:*"}} {
			table := " /v1/tables/" + drop[0]
			for range 2 {
				node.expect(t, 200, "PUT"+table, `{"key":["id:integer"],"indexes":[{"name":"x","fields":["id"]}]}`)
				require.Less(t, node.ask(t, node.HTTPAddr(), "DELETE /v1/tables/"+drop[1], "", "Idempotency-Key: "+drop[1]).code, 300)
			}
			require.Contains(t, node.expect(t, 200, "GET"+table, ""), `"name":"x"`, drop[1])
		}
	})
}

func TestQueriesStayInTheirTableAndPartition(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := start(t)
		for name, records := range map[string]string{"orders": `{"t":"x","id":1,"c":1}`, "people": `{"t":"x","id":1,"name":"X"} {"t":"y","id":1,"name":"Y"}`} {
			node.expect(t, 200, "PUT /v1/tables/m:"+name, `{"key":["t:string","id:integer"],"indexes":[{"name":"c","fields":["t","c:integer"]}]}`)
			require.Equal(t, 204, node.ask(t, node.HTTPAddr(), "PUT /v1/tables/m:"+name+"/records", records, "Content-Type: application/x-ndjson").code)
		}
		const query = "POST /v1/query/m:orders"
		joined := node.expect(t, 200, query, `{"partition":"x","joins":[{"keyspace":"m:people","as":"p","on":"c == p.id"}],"select":["p.name"]}`)
		require.Contains(t, joined, `"rows":[["X"]]`)
		require.NotContains(t, joined, "skipped", "index entries are no records of the wrong type")
		node.expect(t, 400, query, `{"where":"true) or (true","select":["value"]}`)
		require.Contains(t, node.expect(t, 200, query, `{"where":"t != ')'","select":["id"]}`), `"rows":[[1]]`)
		require.Contains(t, node.expect(t, 404, "POST /v1/query/m:none", `{}`), "table_not_found")
	})
}

func TestReadsAtAnEarlierTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := start(t)
		node.expect(t, 200, "PUT /v1/tables/people", `{"key":["id:integer"]}`)
		node.expect(t, 204, "PUT /v1/tables/people/records", `{"id":1,"name":"before"}`)
		node.expect(t, 204, "PUT /v1/kv/default?key=a", `{"name":"before"}`)
		time.Sleep(time.Second)
		then := time.Now().UTC().Format(time.RFC3339Nano)
		time.Sleep(20 * time.Second)
		node.expect(t, 204, "PUT /v1/tables/people/records", `{"id":1,"name":"after"}`)
		node.expect(t, 204, "PUT /v1/kv/default?key=a", `{"name":"after"}`)
		for request, body := range map[string]string{
			"GET /v1/kv/default?key=a&at=TIME":                  "",
			"GET /v1/kv/default?at=TIME":                        "",
			"GET /v1/tables/people/record?key=1&at=TIME":        "",
			"GET /v1/tables/people/records?at=TIME":             "",
			"POST /v1/get/default":                              `{"keys":["a"],"at":"TIME"}`,
			"POST /v1/query/default":                            `{"select":["name"],"at":"TIME"}`,
			"POST /v1/run/locus.query?keyspace=default&at=TIME": `{"group_by":["name"],"aggregates":["count()"]}`,
		} {
			at := func(status int, time string) string {
				return node.expect(t, status, strings.ReplaceAll(request, "TIME", time), strings.ReplaceAll(body, "TIME", time))
			}
			require.Contains(t, at(200, then), "before", request)
			require.Contains(t, at(200, "-10s"), "before", request)
			require.Contains(t, at(410, "-1d"), "the oldest timestamp that can be read", request)
			require.Contains(t, at(400, "soon"), "expected a timestamp", request)
		}
	})
}

func TestTableConditionsUseDeclaredTypes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := start(t)
		const definition = `{"key":["id:integer"],"indexes":[{"name":"x","fields":["at:time"],"sparse":true}]}`
		require.Contains(t, node.expect(t, 200, "PUT /v1/tables/t", definition), `"warnings":["the sparse index`)
		node.expect(t, 204, "POST /v1/tables/t/records", `{"id":1,"At":"2026-03-10T14:00:00+02:00"}`)
		for at, want := range map[string]string{"12": `"succeeded":true`, "14": `"succeeded":false`} {
			body := `{"if":[{"table":"t","key":[1],"field":"at","equals":"2026-03-10T` + at + `:00:00Z"}]}`
			require.Contains(t, node.expect(t, 200, "POST /v1/txn", body), want)
		}
	})
}

func TestATableSnapshotNeedsOnlyItsRanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := locustest.New(t, locustest.Nodes(3))
		node, names := firstNode(t, c), []string{"seats", "box:seats"}
		for _, name := range names {
			node.expect(t, 200, "PUT /v1/tables/"+name, `{"key":["hall:string"],"indexes":[{"name":"x","fields":["n:integer"]}]}`)
		}
		require.NoError(t, c.DB.CreateKeyspace(t.Context(), "far", client.KeyspaceOptions{Replicas: 1}))
		var replicas []client.ReplicaInfo
		require.Eventually(t, func() bool {
			ranges, err := c.DB.Keyspace("far").Ranges(t.Context())
			if err == nil {
				replicas = ranges[0].Replicas
			}
			return len(replicas) == 1
		}, time.Minute, time.Second)
		require.NoError(t, c.WaitHealthy(t.Context()))
		lost := slices.IndexFunc(c.Nodes, func(n *locustest.Node) bool { return client.StoreID(n.StoreID()) == replicas[0].Store })
		c.Nodes[lost].Crash()

		survivor := c.Nodes[(lost+1)%3].HTTPAddr()
		for _, name := range names {
			const record = `{"hall":"a","n":1}`
			require.Equal(t, 204, node.ask(t, survivor, "POST /v1/tables/"+name+"/records", record).code)
			for _, read := range []string{"records?", "records?index=x&", "record?key=a&"} {
				require.Contains(t, node.ask(t, survivor, "GET /v1/tables/"+name+"/"+read+"snapshot=true", "").body, record)
			}
		}
	})
}

func TestTableScanForZeroWarnsOfMissingValues(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := start(t)
		node.expect(t, 200, "PUT /v1/tables/t", `{"key":["id:integer"],"indexes":[{"name":"x","fields":["n:integer"]}]}`)
		for n, want := range map[string]string{"0": "^$", "null": "indexed as zero"} {
			node.expect(t, 204, "PUT /v1/tables/t/records", `{"id":1,"n":`+n+`}`)
			require.Regexp(t, want, node.ask(t, node.HTTPAddr(), "GET /v1/tables/t/records?index=x&equal=0", "").header.Get("Locus-Warning"))
		}
	})
}
