//go:build integration

package httpapi

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/locustest"
)

const (
	postTxn   = "POST /v1/txn"
	countOnce = `{"op":"add","key":"commits","by":1}`
)

func txnOf(ops ...string) string {
	return `{"keyspace":"default","then":[` + strings.Join(ops, ",") + `]}`
}

func dryRunOf(ops ...string) string { return `{"dry_run":true,` + txnOf(ops...)[1:] }

// dryRun returns the operations with the digests that they expect, and the response.
func (node *testNode) dryRun(t *testing.T, ops ...string) (expecting []string, body string) {
	t.Helper()
	body = node.expect(t, http.StatusOK, postTxn, dryRunOf(ops...))
	var response struct{ Digests []string }
	require.NoError(t, json.Unmarshal([]byte(body), &response))
	require.Len(t, response.Digests, len(ops))
	for i, op := range ops {
		expecting = append(expecting, fmt.Sprintf(`{"expect":%q,%s`, response.Digests[i], op[1:]))
	}
	return expecting, body
}

func startWithPeople(t *testing.T) *testNode {
	node := start(t)
	node.expect(t, http.StatusOK, "PUT /v1/tables/people",
		`{"key":["id:integer"],"ttl":"1h","indexes":[{"name":"mail","fields":["mail:string"],"unique":true}]}`)
	return node
}

func person(op string, id int, mail string) string {
	return fmt.Sprintf(`{"op":"table.%s","table":"people","record":{"id":%d,"mail":%q}}`, op, id, mail)
}

// The callback has seen the values in the message, so they are part of the result.
func TestExpectNoticesOtherValuesOfADuplicate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := start(t)
		node.expect(t, http.StatusOK, "PUT /v1/tables/t", `{"key":["id:integer"],"indexes":[{"name":"ab","fields":["a:integer","b:integer"],"unique":true}]}`)
		update := func(b int) []string {
			const put = `{"op":"table.put","table":"t","record":{"id":%d,"a":%[1]d,"b":%d}}`
			node.expect(t, http.StatusOK, postTxn, txnOf(fmt.Sprintf(put, 1, b), fmt.Sprintf(put, 2, b)))
			expecting, body := node.dryRun(t, `{"op":"table.update","table":"t","key":[1],"set":{"a":2}}`)
			require.Contains(t, body, "duplicate")
			return expecting
		}
		require.NotEqual(t, update(1), update(2))
	})
}

func TestExpectNoticesChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := startWithPeople(t)
		const get, scan = `{"op":"get","key":"a/1"}`, `{"op":"scan","prefix":"a/","limit":9}`
		for _, c := range []struct{ name, read, change string }{
			{"an empty value", get, `{"op":"put","key":"a/1","value":""}`},
			{"only the expiry", get, `{"op":"put","key":"a/1","value":"","ttl":"1h"}`},
			{"a phantom", scan, `{"op":"put","key":"a/2","value":""}`},
			{"a deletion", scan, `{"op":"delete","key":"a/1"}`},
			{"a unique index", `{"op":"table.get","table":"people","index":"mail","key":["a"]}`, person("put", 1, "a")},
			{"a phantom in an index", `{"op":"table.list","table":"people","index":"mail"}`, person("put", 2, "b")},
			{"an updated record", `{"op":"table.update","table":"people","key":[2],"set":{"n":1}}`, person("put", 2, "c")},
			{"a new refusal", person("insert", 3, "d"), person("put", 4, "d")},
			{"a refusal that has ended", person("insert", 3, "d"), person("put", 4, "e")},
		} {
			log, _ := node.dryRun(t, countOnce, c.read)
			node.expect(t, http.StatusOK, postTxn, txnOf(`{"op":"add","key":"unrelated","by":1}`))
			node.expect(t, http.StatusOK, postTxn, dryRunOf(log...))
			node.expect(t, http.StatusOK, postTxn, txnOf(c.change))
			for _, body := range []string{dryRunOf(log...), txnOf(log...)} {
				require.Regexp(t, `^409 .*"stale_read".*"operation":"then\[1\]"`, node.keyed(t, c.name, postTxn, body), c.name)
			}
		}
		require.Empty(t, valueOf(t, node.db.Keyspace("default"), "commits"))
	})
}

func TestDigestsOfOwnWritesAreSteady(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := startWithPeople(t)
		node.expect(t, http.StatusNoContent, "PUT /v1/queues/outbox/mails", "")
		log, body := node.dryRun(t, `{"op":"put","key":"a","value":"v","ttl":"1h"}`, `{"op":"get","key":"a"}`, countOnce,
			`{"op":"scan","after":"a","limit":9}`, `{"op":"scan","limit":9}`, person("insert", 1, "a"),
			`{"op":"table.list","table":"people"}`, `{"op":"queue.enqueue","keyspace":"outbox","queue":"mails","payload":"p"}`)
		require.Regexp(t, `"value":"v","expires":"[^"]+"\},null,\{"records":\[\{"key":"commits","value":"1"\}\]`, body)
		require.NotRegexp(t, "timestamp|refusals", body)
		require.Empty(t, valueOf(t, node.db.Keyspace("default"), "a"))

		time.Sleep(time.Second) // changes the expiry times and the ID of the job
		first := node.keyed(t, "k", postTxn, txnOf(log...))
		require.Regexp(t, `^200 .*"results":\[(null,){7}null\]`, first)
		require.Equal(t, first, node.keyed(t, "k", postTxn, txnOf(log...)), "although its own commit has made the reads stale")
		require.Equal(t, "1", valueOf(t, node.db.Keyspace("default"), "commits"))
	})
}

func TestExpectedRefusalsAreSkipped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := startWithPeople(t)
		log, body := node.dryRun(t, person("insert", 1, "a"), person("insert", 2, "a"), person("insert", 2, "b"),
			`{"op":"table.update","table":"people","key":[3],"set":{}}`, `{"op":"lock.require","lock":"l","token":"7"}`)
		require.Regexp(t, `"refusals":\[null,\{"code":"duplicate".*"index":"mail"\},null,\{"code":"record_not_found".*"lock_not_held"`, body)
		node.expect(t, http.StatusOK, postTxn, txnOf(log...))
		require.JSONEq(t, `{"records":[{"id":1,"mail":"a"},{"id":2,"mail":"b"}]}`,
			node.expect(t, http.StatusOK, "GET /v1/tables/people/records?index=mail", ""))

		node.expect(t, http.StatusBadRequest, postTxn, dryRunOf(`{"op":"table.get","table":"people","key":["x"]}`))
		node.expect(t, http.StatusBadRequest, postTxn, txnOf(`{"op":"get","key":"a","expect":""}`))
		node.expect(t, http.StatusNotFound, postTxn, dryRunOf(`{"op":"delete","keyspace":"none","key":"a"}`))
	})
}

// After stale_read, a client runs its callback again under a new key. If a delayed copy of the first commit could still
// succeed, the callback would take effect twice.
func TestStaleReadIsFinal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := start(t)
		log, _ := node.dryRun(t, `{"op":"get","key":"a"}`, countOnce)
		node.expect(t, http.StatusNoContent, "PUT /v1/kv/default?key=a", "1")
		stale := node.keyed(t, "first", postTxn, txnOf(log...))
		require.Contains(t, stale, "stale_read")
		node.expect(t, http.StatusNoContent, "DELETE /v1/kv/default?key=a", "")
		require.Regexp(t, "^200", node.keyed(t, "second", postTxn, txnOf(log...)))
		require.Equal(t, stale, node.keyed(t, "first", postTxn, txnOf(log...)))
		require.Equal(t, "1", valueOf(t, node.db.Keyspace("default"), "commits"))
	})
}

// A digest, and the verdict about an expected one, tell something about the data.
func TestDigestsNeedThePermissionToRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := locustest.New(t, locustest.Permissions())
		node := firstNode(t, c)
		reader := c.Token(t, "reader", client.Grant{Permission: client.PermissionRead, Keyspace: "default"})
		writer := c.Token(t, "writer", client.Grant{Permission: client.PermissionWrite, Keyspace: "default"})
		const get, guess = `{"op":"get","key":"commits"}`, `{"op":"get","key":"a","expect":"guess"}`
		for i, c := range []struct{ token, body, want string }{
			{reader, dryRunOf(get), "^200"},
			{reader, dryRunOf(guess), "stale_read"},
			{reader, txnOf(guess), "stale_read"},
			{reader, txnOf(guess, countOnce), "^403"},
			{writer, dryRunOf(countOnce), "^200"},
			{writer, dryRunOf(countOnce, get), "^403"},
			{writer, txnOf(guess, countOnce), "^403"},
		} {
			require.Regexp(t, c.want, node.keyed(t, fmt.Sprint(i), postTxn, c.body, "Authorization: Bearer "+c.token), c.body)
		}
	})
}
