//go:build integration

package httpapi

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	httpdoor "github.com/locuskv/locus/server/doors/http"
)

type record struct {
	Key, Value, Timestamp, Expires string
	KeyBase64                      []byte `json:"key_base64"`
	ValueBase64                    []byte `json:"value_base64"`
}

// reading is the answer to a multi-get or a transaction.
type reading struct {
	Succeeded        bool
	Timestamp        string
	Records, Results []*record
}

// post sends a request that must succeed to the node, and decodes the answer.
func post[T any](t testing.TB, node *testNode, path, format string, args ...any) (out T) {
	t.Helper()
	a := node.ask(t, node.HTTPAddr(), "POST "+path, fmt.Sprintf(format, args...))
	require.Equal(t, http.StatusOK, a.code, a.body)
	require.NoError(t, json.Unmarshal([]byte(a.body), &out))
	return out
}

func put(t testing.TB, ks *client.Keyspace, key, value string) string {
	t.Helper()
	at, err := ks.Put(t.Context(), []byte(key), []byte(value))
	require.NoError(t, err)
	return at.String()
}

func splitAt(keys ...string) (o client.KeyspaceOptions) {
	for _, key := range keys {
		o.SplitAt = append(o.SplitAt, []byte(key))
	}
	return o
}

func TestMultiGet(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := start(t)
		ks := node.keyspace(t, splitAt("m"))
		path := "/v1/get/" + ks.Name()
		a := put(t, ks, "a", `{"a":"<b>"}`)
		z := put(t, ks, "z", "")
		binary := put(t, ks, "\xff", "\xfe")
		got := post[reading](t, node, path, `{"keys":["z","none","a","z"]}`)
		require.Equal(t, []*record{{Key: "z", Timestamp: z}, nil, {Key: "a", Value: `{"a":"<b>"}`, Timestamp: a}, {Key: "z", Timestamp: z}}, got.Records)
		require.Equal(t, []*record{{KeyBase64: []byte{0xff}, ValueBase64: []byte{0xfe}, Timestamp: binary}}, post[reading](t, node, path, `{"keys_base64":["/w=="]}`).Records)

		put(t, ks, "a", "newer")
		put(t, ks, "none", "newer")
		require.Equal(t, got, post[reading](t, node, path, `{"keys":["z","none","a","z"],"at":%q}`, got.Timestamp))
		require.Equal(t, `{"a":"<b>"}`, node.ask(t, node.HTTPAddr(), "GET /v1/kv/"+ks.Name()+"?key=a&at="+a, "").body)
		require.NotContains(t, node.ask(t, node.HTTPAddr(), "GET /v1/kv/"+ks.Name()+"?at="+got.Timestamp, "").body, "newer")
	})
}

// TestReadLimits: a short request must not make the node hold any amount of values.
func TestReadLimits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := start(t)
		ks := node.keyspace(t, client.KeyspaceOptions{})
		put(t, ks, "a", strings.Repeat("v", 512<<10))
		get := func(address string, n int) answer {
			return node.ask(t, address, "POST /v1/get/"+ks.Name(), `{"keys":["a"`+strings.Repeat(`,"a"`, n-1)+`]}`)
		}
		require.Equal(t, http.StatusRequestEntityTooLarge, get(node.HTTPAddr(), 65).code)
		a := node.ask(t, node.HTTPAddr(), "POST /v1/txn", `{"keyspace":"`+ks.Name()+`","then":[`+strings.Repeat(`{"op":"get","key":"a"},`, 65)+`{"op":"delete","key":"a"}]}`)
		require.Equal(t, http.StatusRequestEntityTooLarge, a.code, a.body)

		_, small := node.serve(t, httpdoor.Options{MaxBodyBytes: 2 << 20}, time.Minute)
		for range 3 { // the memory is given back
			require.Equal(t, http.StatusServiceUnavailable, get(small, 5).code)
			require.Greater(t, len(get(small, 1).body), 512<<10)
		}
	})
}

func TestTransactionConditions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := start(t)
		ks := node.keyspace(t, client.KeyspaceOptions{})
		older, at := put(t, ks, "empty", ""), put(t, ks, "a", "5")
		put(t, ks, "debt", "-2")
		for condition, want := range map[string]bool{
			`"key":"a","exists":true`: true, `"key":"a","exists":false`: false, `"key":"empty","exists":true`: true,
			`"key":"none","exists":true`: false, `"key":"none","exists":false`: true,
			`"key":"a","value":"5"`: true, `"key":"a","value":"6"`: false, `"key_base64":"YQ","value_base64":"NQ=="`: true,
			`"key":"empty","value":""`: true, `"key":"none","value":""`: false, `"key":"none","value":"5","compare":"!="`: false,
			`"key":"a","timestamp":"` + at + `"`: true, `"key":"a","timestamp":"` + older + `"`: false,
			`"key":"a","timestamp":"` + older + `","compare":">"`: true, `"key":"none","timestamp":"` + at + `","compare":"<"`: false,
			`"key":"a","value":"10","compare":"<"`: true, `"key":"a","value":"10","compare":">="`: false,
			`"key":"a","value":"09","compare":"<"`: true, `"key":"a","value":"5.0","compare":">="`: true, `"key":"a","value":"5.0"`: false,
			`"key":"a","value":"1e10","compare":">"`: true, `"key":"a","value_base64":"MTA=","compare":">"`: true,
			`"key":"debt","value":"-1","compare":"<"`: true, `"key":"debt","value":"-2.00000000000000000001","compare":">"`: true,
			`"key":"a","exists":false},{"key":"a","value":"5"`: false, `"key":"a","exists":true},{"key":"a","value":"6"`: false,
		} {
			require.Equal(t, want, post[reading](t, node, "/v1/txn", `{"keyspace":%q,"if":[{%s}]}`, ks.Name(), condition).Succeeded, condition)
		}
		for operator, want := range map[string]string{"==": "5", "!=": "46", "<": "6", "<=": "56", ">": "4", ">=": "45"} {
			got := ""
			for _, value := range []string{"4", "5", "6"} {
				if post[reading](t, node, "/v1/txn", `{"keyspace":%q,"if":[{"key":"a","value":%q,"compare":%q}]}`, ks.Name(), value, operator).Succeeded {
					got += value
				}
			}
			require.Equal(t, want, got, operator)
		}
	})
}

func TestTransactionBranches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := start(t)
		ks, other := node.keyspace(t, splitAt("m")), node.db.Keyspace("default")
		before := put(t, ks, "z", "old")
		const body = `{"keyspace":%q,"if":[{"key":"a","exists":false}],
		"then":[{"op":"get","key":"z"},{"op":"get","key":"a"},{"op":"put","key":"a","value":"\ufffd 1","ttl":"1h"},{"op":"delete","key":"z"},
			{"op":"put","keyspace":"default","key":"branch","value_base64":"/w=="},{"op":"get","key":"a"},{"op":"get","key":"z"}],
		"else":[{"op":"put","key":"z","value":"else"},{"op":"get","key":"a"}]}`
		first := post[reading](t, node, "/v1/txn", body, ks.Name())
		require.True(t, first.Succeeded)
		own := &record{Key: "a", Value: "\ufffd 1", Timestamp: first.Timestamp, Expires: first.Results[5].Expires}
		require.NotEmpty(t, own.Expires)
		require.Equal(t, []*record{{Key: "z", Value: "old", Timestamp: before}, nil, nil, nil, nil, own, nil}, first.Results)
		item, err := other.Get(t.Context(), []byte("branch"))
		require.NoError(t, err)
		require.Equal(t, "\xff "+first.Timestamp, string(item.Value)+" "+item.Timestamp.String())
		_, err = ks.Get(t.Context(), []byte("z"))
		require.ErrorIs(t, err, client.ErrNotFound)

		second := post[reading](t, node, "/v1/txn", body, ks.Name())
		require.False(t, second.Succeeded)
		require.Equal(t, first.Timestamp, second.Results[1].Timestamp)
		require.Equal(t, "else", node.ask(t, node.HTTPAddr(), "GET /v1/kv/"+ks.Name()+"?key=z", "").body)

		a := node.ask(t, node.HTTPAddr(), "POST /v1/txn", `{"then":[{"op":"delete","keyspace":"`+ks.Name()+`","key":"z"},{"op":"delete","keyspace":"none","key":"z"}]}`)
		require.Contains(t, a.body, "keyspace_not_found")
		require.Equal(t, "else", node.ask(t, node.HTTPAddr(), "GET /v1/kv/"+ks.Name()+"?key=z", "").body)
		require.Empty(t, post[reading](t, node, "/v1/txn", `{"keyspace":%q,"then":[{"op":"get","key":"z"}]}`, ks.Name()).Timestamp)
		require.Equal(t, reading{Succeeded: true, Results: []*record{}}, post[reading](t, node, "/v1/txn", `{}`))
	})
}

// TestConcurrentTransfers: clients move units between two ranges, each on the condition that both balances are as it read
// them. No transfer is lost, and no multi-get sees half of one, although it reads the balances in different rounds.
func TestConcurrentTransfers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := start(t)
		const clients, each = 3, 15
		ks := node.keyspace(t, splitAt("m"))
		put(t, ks, "a", "0")
		put(t, ks, "z", "0")
		balances := func() (a, z int) {
			got := post[reading](t, node, "/v1/get/"+ks.Name(), `{"keys":["a",%s"z"]}`, strings.Repeat(`"between",`, 200)).Records
			a, _ = strconv.Atoi(got[0].Value)
			z, _ = strconv.Atoi(got[201].Value)
			assert.Zero(t, a+z)
			return a, z
		}
		var wg sync.WaitGroup
		for range clients {
			wg.Go(func() {
				for done := 0; done < each; {
					a, z := balances()
					if post[reading](t, node, "/v1/txn", `{"keyspace":%q,"if":[{"key":"a","value":"%d"},{"key":"z","value":"%d"}],
					"then":[{"op":"put","key":"a","value":"%d"},{"op":"put","key":"z","value":"%d"}]}`, ks.Name(), a, z, a+1, z-1).Succeeded {
						done++
					}
				}
			})
		}
		wg.Wait()
		a, _ := balances()
		require.Equal(t, clients*each, a)
	})
}

// TestWrongBodies: an error names the field, and says what it must be.
func TestWrongBodies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := start(t)
		const (
			get    = "POST /v1/get/default"
			txn    = "POST /v1/txn"
			query  = "POST /v1/query/default"
			in     = `{"keyspace":"default",`
			future = "99999999999999.00000"
		)
		for _, c := range []struct{ request, body, says string }{
			{get, `{"keys":["a"]`, "the body is not JSON"},
			{get, `{"keys":["a"]} {}`, "the body is not JSON"},
			{get, `["a"]`, "the body must be a JSON object"},
			{get, ``, "keys or keys_base64 must be an array with at least one key"},
			{get, `{"keys":"a"}`, "keys must be an array"},
			{get, `{"keys":["a",7]}`, "keys[1] must be a string"},
			{get, `{"keys":["a",""]}`, "keys[1] must be a string that is not empty"},
			{get, `{"keys":["\ud800"]}`, "keys[0] must be valid Unicode"},
			{get, `{"keys":["\\ufffd` + "\xff" + `"]}`, "keys[0] must be valid Unicode"},
			{get, `{"keys_base64":["!"]}`, "keys_base64[0] must be base64"},
			{get, `{"keys":["a"],"keys_base64":["YQ"]}`, "mutually exclusive"},
			{get, `{"key":["a"]}`, `the body takes no field "key": it takes keys, keys_base64, keys_tuple, at`},
			{get, `{"keys":["a"],"at":1767225600000.00001}`, "at must be a string"},
			{get, `{"keys":["a"],"at":"0.00000"}`, "expected a timestamp"},
			{"GET /v1/kv/default?at=2026-01-01T00:00:00", "", "has no zone"},
			{get + "?keys=a", `{"keys":["a"]}`, `no parameter "keys"`},
			{get, `{"keys":["a"],"at":"` + future + `"}`, "ahead"},
			{query, `{"at":"` + future + `"}`, "ahead"},
			{"GET /v1/kv/default?key=a&at=" + future, "", "ahead"},
			{"GET /v1/kv/default?at=" + future, "", "ahead"},
			{"GET /v1/watch/default?from=" + future, "", "ahead"},
			{"GET /v1/watch/default?from=today", "", `from="today": expected a timestamp`},
			{"GET /v1/watch/default?key=", "", "the key is empty"},
			{"GET /v1/watch/default?key=a&prefix=b", "", "prefix"},
			{"GET /v1/watch/default?resolved=1ms", "", "at least 100ms"},
			{"GET /v1/watch/default?last_event_id=!", "", "must be the id of an event"},
			{"GET /v1/watch/default?last_event_id=AAAA", "", "the position can't be used"},
			{txn, `{"then":[{"op":"get","key":"a"}]}`, "then[0].keyspace must be given"},
			{txn, in + `"if":[{"key":"a"}]}`, "if[0]: a condition must have exactly one of"},
			{txn, in + `"if":[{"key":"a","exists":true,"value":""}]}`, "if[0]: a condition must have exactly one of"},
			{txn, in + `"if":[{"key":"a","exist":true}]}`, `if[0] takes no field "exist"`},
			{txn, in + `"if":[{"key":"a","exists":"no"}]}`, "if[0].exists must be true or false"},
			{txn, in + `"if":[{"key":"a","exists":true,"compare":"!="}]}`, "not to exists"},
			{txn, in + `"if":[{"key":"a","value":null}]}`, "if[0].value must be a string"},
			{txn, in + `"if":[{"key":"a","value":"","compare":"="}]}`, `if[0].compare must be one of "==", "!="`},
			{txn, in + `"if":null}`, "if must be an array"},
			{txn, in + `"if":[{"key":"a","exists":true}],"if":[]}`, `the field "if" is given twice`},
			{txn, in + `"else":["a"]}`, "else[0] must be a JSON object"},
			{txn, in + `"else":[{"key":"a"}]}`, `else[0].op must be one of "get", "scan", "put", "delete", "add"`},
			{txn, in + `"else":[{"op":"add","key":"a","by":1.5}]}`, "else[0].by must be an integer"},
			{txn, in + `"else":[{"op":"scan","prefix":"a"}]}`, "else[0].limit must be given"},
			{txn, in + `"then":[{"op":"table.insert","table":"t"}]}`, `then[0]: table.insert needs the field "record"`},
			{txn, in + `"then":[{"op":"table.upsert"}]}`, `then[0]: the operation "table.upsert" is none of`},
			{txn, in + `"if":[{"table":"t","key":[1]}]}`, "if[0]: a condition on a table must have either"},
			{txn, in + `"if":[{"table":"t","key":[1],"field":"a","equals":[]}]}`, "if[0].equals must be a string"},
			{txn, in + `"if":[{"prefix":"a"}]}`, "if[0]: a condition on a span must have exactly one of"},
			{txn, in + `"if":[{"prefix":"a","count":1,"exists":true}]}`, "if[0]: a condition on a span must have exactly one of"},
			{txn, in + `"if":[{"prefix":"a","key":"a","exists":true}]}`, `if[0] takes no field "key"`},
			{txn, in + `"else":[{"op":"delete"}]}`, "else[0].key must be a string that is not empty"},
			{txn, in + `"else":[{"op":"put","key":"a"}]}`, "else[0].value must be given"},
			{txn, in + `"then":[{"op":"put","key":"a","value":{"n":1}}]}`, "then[0].value must be a string"},
			{txn, in + `"then":[{"op":"put","key":"a","value":"","ttl":"0s"}]}`, "then[0].ttl must be a duration"},
			{txn, in + `"then":[{"op":"delete","key":"a","value":"1"}]}`, `then[0] takes no field "value"`},
			{query, `{"top":"5"}`, "top must be an integer from 0"},
			{query, `{"offset":1.5}`, "offset must be an integer from 0"},
			{query, `{"joins":[{"keyspace":"default","as":"a"}]}`, "joins[0].on must be a string"},
			{query, `{"prefix":"a","end":"b"}`, "prefix can't be combined"},
			{query, `{"where":"a >"}`, "a >"},
			{"PUT /v1/keyspaces/new", `{"partition":"list"}`, `partition must be one of "range", "hash"`},
			{"PUT /v1/keyspaces/new", `{"split_into":4}`, "split_into"},
			{"PUT /v1/keyspaces/new", `{"group_delim":"/"}`, "group_depth"},
			{"PUT /v1/keyspaces/new", `{"group_delim":"é","group_depth":1}`, "group_delim must be one ASCII character"},
			{"PUT /v1/keyspaces/new", `{"replicas":0}`, "replicas must be an integer from 1"},
			{"PUT /v1/keyspaces/a%20b", ``, "a b"},
			{"PATCH /v1/keyspaces/default", `{}`, "at least one of"},
			{"DELETE /v1/keyspaces/default", ``, "default"},
			{"PUT /v1/functions/f", `text`, "module"},
			{"POST /v1/functions/f/activate", ``, "needs the parameter version"},
			{"DELETE /v1/functions/f?version=", ``, "version"},
			{"DELETE /v1/functions/f?version=4294967296", ``, "version"},
		} {
			a := node.ask(t, node.HTTPAddr(), c.request, c.body)
			var got struct{ Message string }
			require.NoError(t, json.Unmarshal([]byte(a.body), &got))
			assert.Equal(t, http.StatusBadRequest, a.code, "%s %s: %s", c.request, c.body, a.body)
			assert.Contains(t, got.Message, c.says, "%s %s", c.request, c.body)
		}
		for body, says := range map[string]string{
			in + `"else":[{"op":"get","key":"` + long + `"}]}`:                                       "else[0].key is longer",
			in + `"else":[{"op":"put","key":"a","value":"` + strings.Repeat("v", 512<<10+1) + `"}]}`: "else[0].value is longer",
			in + `"then":[` + strings.Repeat(`{"op":"get","key":"a"},`, 1000) + `{}]}`:               "then has more than the limit of 1000",
		} {
			a := node.ask(t, node.HTTPAddr(), txn, body)
			require.Equal(t, http.StatusRequestEntityTooLarge, a.code)
			require.Contains(t, a.body, says)
		}
	})
}

func TestTransactionAddsAndScans(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := start(t)
		ks := node.keyspace(t, splitAt("n/2"))
		put(t, ks, "n/1", "10")
		put(t, ks, "o", "text")
		got := post[struct {
			Timestamp string
			Results   []*struct{ Records []record }
		}](t, node, "/v1/txn", `{"keyspace":%q,"then":[{"op":"add","key":"n/1","by":-3},{"op":"add","key":"n/3","by":9007199254740993},
			{"op":"scan","prefix":"n/","limit":5},{"op":"scan","end":"o","limit":1,"reverse":true},{"op":"scan","prefix":"x","limit":1}]}`, ks.Name())
		one, three := record{Key: "n/1", Value: "7", Timestamp: got.Timestamp}, record{Key: "n/3", Value: "9007199254740993", Timestamp: got.Timestamp}
		require.Equal(t, []*struct{ Records []record }{nil, nil, {[]record{one, three}}, {[]record{three}}, {[]record{}}}, got.Results)

		body := fmt.Sprintf(`{"keyspace":%q,"then":[{"op":"add","key":"n/1","by":1},{"op":"add","key":"o","by":1}]}`, ks.Name())
		require.Contains(t, node.expect(t, http.StatusBadRequest, "POST /v1/txn", body), "integer")
		require.Equal(t, "7", valueOf(t, ks, "n/1"))
	})
}

func TestConditionsOnSpans(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := start(t)
		ks := node.keyspace(t, splitAt("s/2"))
		holds := func(condition string, args ...any) bool {
			return post[reading](t, node, "/v1/txn", `{"keyspace":%q,"if":[{%s}]}`, ks.Name(), fmt.Sprintf(condition, args...)).Succeeded
		}
		put(t, ks, "s/1", "")
		since := put(t, ks, "s/3", "")
		put(t, ks, "t", "")
		for condition, want := range map[string]bool{
			`"prefix":"s/","exists":true`: true, `"prefix":"s/","exists":false`: false, `"prefix":"r","exists":false`: true,
			`"start":"s/2","end":"t","count":1`: true, `"start":"s","count":2`: false, `"prefix":"","count":0`: false,
			`"prefix":"s/","count":2,"compare":"<"`: false, `"prefix":"s/","count":1,"compare":">"`: true,
		} {
			require.Equal(t, want, holds("%s", condition), condition)
		}
		for _, change := range []string{"PUT s/1", "PUT s/2", "DELETE s/3"} {
			require.True(t, holds(`"prefix":"s/","unchanged_since":%q`, since), change)
			node.expect(t, http.StatusNoContent, strings.Replace(change, " ", " /v1/kv/"+ks.Name()+"?key=", 1), "")
			require.False(t, holds(`"prefix":"s/","unchanged_since":%q`, since), change)
			since = post[reading](t, node, "/v1/get/"+ks.Name(), `{"keys":["s/1","s/3"]}`).Timestamp
		}

		// Each of these sees room for one more record, unless its scan is a part of the transaction.
		var wg sync.WaitGroup
		for i := range 8 {
			wg.Go(func() {
				post[reading](t, node, "/v1/txn", `{"keyspace":%q,"if":[{"prefix":"s/","count":4,"compare":"<"}],"then":[{"op":"put","key":"s/new%d","value":""}]}`, ks.Name(), i)
			})
		}
		wg.Wait()
		require.True(t, holds(`"prefix":"s/","count":4`))
	})
}
