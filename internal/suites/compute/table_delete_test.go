//go:build integration

package compute

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/tableclient"
	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/table"
	"github.com/locuskv/locus/table/tabledb"
)

// The records fill several rounds. A first run is interrupted, and a writer changes records that the second has selected.
func TestH9ADeletionSparesChangedRecords(t *testing.T) {
	for _, name := range []string{"plain", "box:seats"} {
		synctest.Test(t, func(t *testing.T) {
			db := locustest.New(t).DB
			seats := create(t, db, name, `{"key":["p:string","id:integer"],"indexes":[{"name":"state","fields":["state:string"]}]}`)
			for id := range 600 {
				put(t, db, seats, fmt.Sprintf(`{"p":"a","id":%d,"state":"old","pad":"é<\n%8000s"}`, id, ""))
			}
			d := tableclient.Deletion{DB: db, Table: seats, Where: "state == $s", Params: client.Params{"s": "old"}}
			ctx, interrupt := context.WithCancel(t.Context())
			defer interrupt()
			var first, second int64
			require.ErrorIs(t, d.Run(ctx, func(n int64) { first = n; interrupt() }), context.Canceled)
			require.NoError(t, d.Run(t.Context(), func(n int64) {
				if second += n; second == n {
					put(t, db, seats, `{"p":"a","id":513,"state":"new"}`, `{"p":"a","id":514,"state":"old"}`)
				}
			}))
			rows, _, _ := page(t, db, db.Keyspace(seats.Keyspaces()[0]).All(), client.Query{Where: seats.Condition(), Select: []string{"id"}})
			require.Equal(t, [][]any{{int64(513)}}, rows)
			require.EqualValues(t, 599, first+second)
			require.NoError(t, seats.Check(t.Context(), tableclient.Runner(db), func(p tables.Problem) { t.Error(p) }))
		})
	}
}

// Every transaction is followed by a new match. The keys are long, and no record has the optional fields of the condition.
func TestADeletionEndsBesideAWriter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db, id := locustest.New(t).DB, 0
		events := create(t, db, "events", `{"key":["p:string","id:integer"],"indexes":[{"name":"seen","fields":["seen:time?"]}]}`)
		add := func(int64) {
			id++
			require.LessOrEqual(t, id, 2)
			put(t, db, events, fmt.Sprintf(`{"p":"%3900s","id":%d,"key":"k"}`, "", 200+id))
		}
		add(0)
		d := tableclient.Deletion{DB: db, Table: events, Where: "seen == null and not (value.pinned ?? false) and value.by.name == null"}
		require.NoError(t, d.Run(t.Context(), add))
		rows, _, _ := page(t, db, db.Keyspace("events").All(), client.Query{Select: []string{"id"}})
		require.Equal(t, [][]any{{int64(202)}}, rows)
	})
}

// A nil pointer makes "id != $keep" true of every record, which these operations would change.
func TestChangesRefuseANilParameter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, db := t.Context(), locustest.New(t).DB
		drafts := create(t, db, "drafts", `{"key":["id:integer"]}`)
		put(t, db, drafts, `{"id":1}`)
		ks := db.Keyspace("default")
		query := client.Query{Where: "id != $keep", Params: client.Params{"keep": (*int)(nil)}}
		where, err := query.Params.Bind(query.Where)
		require.NoError(t, err)
		refused := func(_ *client.Job, err error) {
			t.Helper()
			require.ErrorAs(t, err, new(*client.InvalidArgumentError))
			require.ErrorContains(t, err, "$keep is null")
		}

		deletion := tableclient.Deletion{DB: db, Table: drafts, Where: query.Where, Params: query.Params}
		refused(nil, deletion.Run(ctx, func(int64) { t.Error("records were deleted") }))
		refused(db.DeleteSpan(ctx, ks.All(), client.Where(where)))
		refused(db.ExpireSpan(ctx, ks.All(), time.Hour, client.Where(where)))
		refused(db.CreateTrigger(ctx, "t", client.Trigger{On: ks.All(), Run: "f", Where: where}))
		refused(db.CreateWindow(ctx, "w", client.Window{On: ks.All(), Into: ks, Size: time.Minute, Query: query}))
		refused(db.QueryInto(ctx, ks.All(), query, ks, "x{key}"))
	})
}

func TestADeletionRefusesDoubtfulConditions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := locustest.New(t).DB
		const definition = `{"key":["p:string","id:integer"]}`
		seats := create(t, db, "box:seats", definition)
		put(t, db, seats, `{"p":"a","id":1,"key":"k","value":"x"}`, `{"p":"a","id":2,"value":"x","sold at":1,"by":{"name":"ann"}}`)
		put(t, db, create(t, db, "box:shows", definition), `{"p":"a","id":1,"title":"x"}`)
		var deleted int64
		run := func(where string) error {
			return tableclient.Deletion{DB: db, Table: seats, Where: where}.Run(t.Context(), func(n int64) { deleted += n })
		}
		for where, want := range map[string]string{
			" ":                    "empty",
			"not (sold ?? false)":  "no record has a field sold",
			"by.nmae == null":      "no record has a field by.nmae",
			"title IS NOT 'x'":     "no record has a field title",
			`"p" != "a"`:           "compared as a string",
			"value != 'x'":         "value.value",
			"id IS NOT '1'":        "id is a number",
			"id IS NOT $id":        "$id has no value",
			"/*'*/ true) or (true": "unexpected",
		} {
			require.ErrorContains(t, run(where), want, where)
		}
		require.Zero(t, deleted)
		for range 2 {
			require.NoError(t, run(`id == 1 and value["sold at"] == null and by.name == null`))
			require.EqualValues(t, 1, deleted)
		}
	})
}

func TestDeleteWhereWithKeysOfEveryType(t *testing.T) {
	type record struct {
		U  uuid.UUID
		At time.Time
		B  []byte
		N  uint8
		F  float32
		P  *string
	}
	synctest.Test(t, func(t *testing.T) {
		db, records := locustest.New(t).DB, table.MustDefine[record]("box:all", []string{"U", "At", "B", "N", "F", "P"})
		r := record{U: uuid.UUID{1}, At: time.Unix(1, 1), B: []byte{0xff}, N: 200, F: 0.1}
		require.NoError(t, tabledb.Create(t.Context(), db, records))
		require.NoError(t, tabledb.Insert(t.Context(), db, records, r))
		params := client.Params{"u": r.U, "at": r.At, "b": r.B, "f": r.F}
		deleted, err := tabledb.DeleteWhere(t.Context(), db, records, "U == $u and At == $at and B == $b and F == $f", params, r.U)
		require.NoError(t, err)
		require.EqualValues(t, 1, deleted)
	})
}
