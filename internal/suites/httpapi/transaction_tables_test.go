//go:build integration

package httpapi

import (
	"fmt"
	"net/http"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/admin/tableclient"
	"github.com/locuskv/locus/internal/structures/queuefmt"
	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/queue"
)

func TestTransactionsOnTablesAndQueues(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := start(t)
		people, err := tables.Open("people")
		require.NoError(t, err)
		require.NoError(t, tableclient.Create(t.Context(), node.db, people, tables.Spec{
			Key: []tables.Field{{Name: "id", Type: "integer"}}, Protected: true,
			Indexes: []tables.Index{{Name: "mail", Fields: []tables.Field{{Name: "mail", Type: "string"}}, Unique: true}},
		}))
		require.NoError(t, queue.CreateKeyspace(t.Context(), node.db, "work"))
		mails, err := queue.Open(t.Context(), node.db, "work", "mails", queue.Options{})
		require.NoError(t, err)
		const txn = "POST /v1/txn"
		run := func(status int, format string, args ...any) string {
			return node.expect(t, status, txn, `{"keyspace":"work",`+fmt.Sprintf(format, args...)+`}`)
		}
		join := func(id int) string {
			return fmt.Sprintf(`{"keyspace":"work","then":[{"op":"table.insert","table":"people","record":{"id":%d,"mail":"<a>","n":9007199254740993}},`+
				`{"op":"queue.enqueue","queue":"mails","payload":"welcome"},{"op":"table.get","table":"people","key":[%[1]d]},`+
				`{"op":"add","keyspace":"default","key":"joined","by":1}]}`, id)
		}
		first := node.keyed(t, "one", txn, join(1))
		require.Regexp(t, `^200 .*"results":\[null,\{"id":"\w+"\},\{"id":1,"mail":"<a>","n":9007199254740993\},null\]`, first)
		require.Equal(t, first, node.keyed(t, "one", txn, join(1)), "and not that the record is a duplicate")
		refused := node.keyed(t, "two", txn, join(2))
		require.Regexp(t, `^409 \{"code":"duplicate",.*"operation":"then\[0\]","index":"mail"`, refused)

		// A single get needs no transaction, but is answered like one.
		const get = `"then":[{"op":"table.get","table":"people",%s}]`
		require.Contains(t, run(200, get, `"key":[1]`), `{"succeeded":true,"results":[{"id":1,`)
		require.Contains(t, run(200, get, `"key":[2]`), `{"succeeded":true,"results":[null]}`)
		require.Contains(t, run(400, get, `"key":["x"]`), `"operation":"then[0]"`)
		require.Contains(t, run(409, get, `"key":[1],"expect":"x"`), "stale_read")
		require.Contains(t, run(200, `"if":[{"table":"people","key":[2],"exists":true}],`+get, `"key":[1]`), `"succeeded":false`)

		for condition, want := range map[string]bool{
			`"key":[1],"exists":true`: true, `"key":[2],"exists":true`: false, `"key":[2],"exists":false`: true,
			`"index":"mail","key":["<a>"],"field":"id","equals":1.0`: true, `"key":[1],"field":"mail","equals":"\u003ca>"`: true,
			`"key":[1],"field":"n","equals":9007199254740992`: false, `"key":[1],"field":"id","equals":"1"`: false,
			`"key":[2],"field":"id","equals":2`: false, `"key":[1],"field":"id.x","compare":"!=","equals":1`: false,
			`"key":[1],"field":"n","compare":">","equals":9007199254740992`: true, `"key":[1],"field":"id","compare":"<","equals":0.5`: false,
		} {
			require.Contains(t, run(http.StatusOK, `"if":[{"table":"people",%s}]`, condition), fmt.Sprint(`"succeeded":`, want), condition)
		}
		const before = `"if":[{"key":"a","exists":true}],"else":[{"op":"add","keyspace":"default","key":"joined","by":1},`
		for _, c := range []struct {
			status   int
			code, op string
		}{
			{404, "record_not_found", `"op":"table.update","table":"people","key":[2],"set":{"n":1}`},
			{400, "invalid", `"op":"table.put","table":"people","record":{"id":"three"}`},
			{409, "lock_not_held", `"op":"lock.require","lock":"l","token":"7"`},
		} {
			require.Regexp(t, `"code":"`+c.code+`".*"operation":"else\[1\]"`, run(c.status, before+`{%s}]`, c.op))
		}

		job, err := mails.Claim(t.Context())
		require.NoError(t, err)
		require.Contains(t, first, job.ID)
		id, err := queuefmt.ParseID(job.ID)
		require.NoError(t, err)
		ack := fmt.Sprintf(`"then":[{"op":"table.delete","table":"people","key":[1]},{"op":"queue.ack","queue":"mails","receipt":%q}]`, queuefmt.FormatReceipt(id, job.Token))
		require.Contains(t, run(http.StatusOK, "%s", ack), `"results":[true,null]`)
		require.Contains(t, run(http.StatusConflict, "%s", ack), `"not_owner"`)

		require.Equal(t, refused, node.keyed(t, "two", txn, join(2)), "although the address is free")
		require.Contains(t, run(http.StatusOK, `"then":[{"op":"table.list","table":"people"}]`), `[{"records":[]}]`)
		require.Equal(t, "1", valueOf(t, node.db.Keyspace("default"), "joined"))
	})
}
