//go:build integration

package tables

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/tableclient"
	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/internal/structures/txops"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/tuple"
)

func TestBadDefinitions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := locustest.New(t).DB
		before, err := db.Keyspaces(ctx)
		require.NoError(t, err)
		for spec, want := range map[string]string{
			`{}`:                                   "primary key: no fields",
			`{"key":["id"]}`:                       `the field "id" needs a type`,
			`{"key":["id:int"]}`:                   `the field "id" has the unknown type "int"`,
			`{"key":[null]}`:                       "needs a type",
			`{"key":["a..b:bool"]}`:                "empty part",
			`{"keys":["id:bool"]}`:                 `unknown field "keys"`,
			`{"key":["id:bool?"]}`:                 `"id" is the partition, and cannot be optional`,
			`{"key":["id:bool"],"ttl":"soon"}`:     `the ttl "soon"`,
			`{"key":["a:bool"],"protected":false}`: "must be protected",
			`{"key":["id:bool"],"indexes":[{"name":"x","fields":["id:time"]}]}`: "declared both as id:bool and as id:time",
		} {
			table, _ := tables.Open("box:t")
			s, err := tables.ParseSpec([]byte(spec))
			if err == nil {
				err = tableclient.Create(ctx, db, table, s)
			}
			require.ErrorIs(t, err, tables.ErrInvalid, spec)
			require.ErrorContains(t, err, want)
		}
		after, err := db.Keyspaces(ctx)
		require.NoError(t, err)
		require.Equal(t, before, after)
	})
}

func TestBadRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := locustest.New(t).DB
		createFromSpec(t, db, "box:seats", seatsSpec)
		for record, want := range map[string]string{
			`[1]`:                                 "not a JSON object",
			`{"id":1}`:                            `lacks the key field "tenant"`,
			`{"tenant":"a","id":null}`:            `lacks the key field "id"`,
			`{"tenant":7,"id":1}`:                 `the field "tenant" must be a string, but is 7`,
			`{"tenant":"a","id":1.5}`:             `the field "id" must be an integer`,
			`{"tenant":"a","id":1,"code":[1]}`:    `the field "code" must be a string, but is [1]`,
			`{"tenant":"a","Id":1,"ID":2}`:        `the field "id" twice`,
			`{"tenant":"a` + "\xff" + `","id":1}`: "not valid UTF-8",
			`{"tenant":"` + strings.Repeat("x", 5000) + `","id":1}`: "the limit is 4096",
			`{"tenant":"a","id":1},"ttl":"1h"`:                      "cannot have a time to live",
			`{"tenant":"a","id":1},"limit":1`:                       `does not take the field "limit"`,
		} {
			result := do(t, db, `{"op":"table.insert","table":"box:seats","record":%s}`, record)
			require.Regexp(t, "^invalid: ", result)
			require.Contains(t, result, want)
		}
		require.Len(t, keys(t, db, "box"), 1, "only the definition")
	})
}

func TestUpdateIsAMergePatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := locustest.New(t).DB
		createFromSpec(t, db, "notes", `{"key":["id:integer"]}`)
		putRecord(t, db, "notes", `{"id":1, "big":9007199254740993, "gone":1, "home":{"a":"<1>","b":2}, "text":"x"}`)
		const update = `{"op":"table.update","table":"notes","key":[%d],"set":%s}`
		require.Equal(t, `{"big":9007199254740993,"home":{"a":"<1>"},"id":1,"text":{"new":[null]}}`,
			do(t, db, update, 1, `{"gone":null,"home":{"b":null},"text":{"new":[null],"no":null}}`))
		require.Contains(t, do(t, db, update, 1, `{"id":2}`), "cannot change the primary key from (1) to (2)")
		require.Equal(t, "record_not_found: record not found: notes: (2)", do(t, db, update, 2, `{}`))
	})
}

func TestReplaceFields(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := locustest.New(t).DB
		createFromSpec(t, db, "users", `{"key":["id:integer"],"indexes":[{"name":"mail","fields":["mail:string"]}]}`)
		putRecord(t, db, "users", `{"id":1,"Mail":"a","big":9007199254740993,"phone":"1","roles":{"a":1}}`)
		const replace = `{"op":"table.replace_fields","table":"users","key":[%d],"set":%s}`

		require.Equal(t, `{"Mail":"b","big":9007199254740993,"id":1,"phone":null,"roles":{"c":1,"d":null}}`,
			do(t, db, replace, 1, `{"mail":"b","phone":null,"roles":{"c":1,"d":null}}`))
		require.Equal(t, []string{`(0, "definition")`, `(1, "b", 1)`}, keys(t, db, "users-indexes"))
		require.Contains(t, do(t, db, replace, 1, `{"id":2}`), "cannot change the primary key")
		require.Contains(t, do(t, db, replace, 2, `{}`), "record_not_found")
	})
}

func TestEntriesExpireWithTheirRecord(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := locustest.New(t).DB
		logins := createFromSpec(t, db, "logins", `{"key":["id:integer"],"ttl":"per-record","indexes":[{"name":"by-token","fields":["token:string"],"unique":true}]}`)
		const write = `{"op":"table.put","table":"logins","record":{"id":%d,"token":%q},"ttl":%q}`
		for id, token := range []string{"renewed", "updated", "cleared", "expires"} {
			require.Equal(t, "null", do(t, db, write, id, token, "1m"))
		}
		time.Sleep(30 * time.Second)
		require.Equal(t, "null", do(t, db, write, 0, "renewed", "1m"))
		require.Contains(t, do(t, db, `{"op":"table.update","table":"logins","key":[1],"set":{"user":"ann"}}`), "ann")
		putRecord(t, db, "logins", `{"id":2,"token":"cleared"}`)
		require.NoError(t, logins.AddIndex(ctx, tableclient.Runner(db), index(t, `{"name":"by-user","fields":["user:string"]}`)))

		time.Sleep(45 * time.Second)
		require.Equal(t, []string{"(0)", "(2)"}, keys(t, db, "logins"))
		require.Equal(t, []string{`(0, "definition")`, `(1, "cleared", 2)`, `(1, "renewed", 0)`, `(2, "", 0)`, `(2, "", 2)`}, keys(t, db, "logins-indexes"))

		require.NoError(t, tableclient.SetTTL(ctx, db, logins, "10s"))
		require.Contains(t, do(t, db, `{"op":"table.update","table":"logins","key":[2],"set":{}}`), "cleared")
		time.Sleep(20 * time.Second)
		require.Empty(t, keys(t, db, "logins"))
		require.Len(t, keys(t, db, "logins-indexes"), 1)
		require.ErrorContains(t, tableclient.Unprotect(ctx, db, logins), "must be protected")
	})
}

func TestProtectChecksTheTable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := locustest.New(t).DB
		const spec = `{"key":["id:integer"],"indexes":[{"name":"by-mail","fields":["mail:string"],"unique":true}]`
		require.NoError(t, db.CreateKeyspace(ctx, "people", client.KeyspaceOptions{}))
		rawPut := func() error {
			_, err := db.Keyspace("people").Put(ctx, tuple.MustPack(1), []byte(`{"id":1,"mail":"ann"}`))
			return err
		}
		require.NoError(t, rawPut())
		people, _ := tables.Open("people")
		protected, _ := tables.ParseSpec([]byte(spec + "}"))
		require.ErrorContains(t, tableclient.Create(ctx, db, people, protected), "the keyspace people has records")
		_, err := db.Keyspace("people").Delete(ctx, tuple.MustPack(1))
		require.NoError(t, err)

		createFromSpec(t, db, "people", spec+`,"protected":false}`)
		createFromSpec(t, db, "people", spec+"}")
		require.NoError(t, rawPut(), "creating a table again does not protect it")
		require.ErrorContains(t, tableclient.Protect(ctx, db, people), `missing entry at (1) in the index "by-mail"`)
		require.Len(t, specProblems(t, db, people.Repair), 1)
		require.NoError(t, tableclient.Protect(ctx, db, people))
		require.ErrorAs(t, rawPut(), new(*client.InvalidArgumentError))
		require.NoError(t, tableclient.Unprotect(ctx, db, people))
		require.NoError(t, rawPut())

		require.NoError(t, tableclient.Protect(ctx, db, people))
		require.NoError(t, tableclient.Drop(ctx, db, people))
		require.ErrorIs(t, tableclient.Drop(ctx, db, people), tables.ErrNotCreated)
	})
}

// The records without a value come first in the index, and are more than one transaction can read.
func TestDeleteAllPassesRecordsWithoutTheField(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := locustest.New(t).DB
		offers := createFromSpec(t, db, "offers", `{"key":["id:integer"],"indexes":[{"name":"by-end","fields":["ends:integer"]}]}`)
		for id := 0; id <= client.MaxTxReads/2; {
			var records []byte
			for end := id + 500; id < end; id++ {
				records = fmt.Appendf(records, `{"id":%d}`, id)
			}
			require.NoError(t, tableclient.WriteRecords(ctx, db, txops.Op{Op: "table.put", Table: "offers"}, records))
		}
		putRecord(t, db, "offers", `{"id":-1,"ends":5}`)
		deleted := 0
		require.NoError(t, tableclient.DeleteAll(ctx, db, offers, tables.Query{Index: "by-end", Before: 9}, func(rows []*tables.Row) { deleted += len(rows) }))
		require.Equal(t, 1, deleted)
	})
}
