//go:build integration

package tables

import (
	"encoding/json"
	"fmt"
	"math"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/table"
	"github.com/locuskv/locus/table/tabledb"
	"github.com/locuskv/locus/tuple"
	"github.com/locuskv/locus/txn"
)

func putJSON(db *client.DB, name, record string) error {
	t := must(tables.Open(name))
	return tabledb.Runner(db).Transact(ctx, func(tx txn.Tx) error { return t.Put(tx, must(t.NewRow([]byte(record)))) })
}

// TestAllWritersDeriveTheSameEntries writes records without their Go type, and checks the table with it.
func TestAllWritersDeriveTheSameEntries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		type record struct {
			ID    int64     `json:"id"`
			Text  string    `json:"a (b) unique"`
			Big   uint64    `json:"big"`
			Small float32   `json:"small"`
			Price *float64  `json:"price"`
			Sold  bool      `json:"sold"`
			At    time.Time `json:"at"`
			UUID  uuid.UUID `json:"uuid"`
			Raw   [16]byte  `json:"raw"`
			Bytes []byte    `json:"bytes"`
			Home  *struct {
				City string `json:"city"`
			} `json:"home"`
		}
		var indexes []table.Index
		for _, f := range []string{"a (b) unique", "big", "small", "price", "sold", "at", "uuid", "raw", "bytes", "home.city"} {
			indexes = append(indexes, table.Index{Name: f, Fields: []string{f}, Sparse: len(indexes)%3 == 1})
		}
		db, _ := start(t)
		records, name := create[record](t, db, indexes...)
		full := record{-9, "é\x00<\"\\", 1<<64 - 1, 0.1, new(math.Copysign(0, -1)), true, time.Unix(5, 6), uuid.New(), [16]byte{1, 15: 2}, []byte{0, 255}, nil}
		for _, text := range []string{
			string(must(json.Marshal(full))), `{"id":1}`, `{"id":2,"home":{},"price":null,"at":null,"bytes":null,"sold":null}`,
			`{"x":{"big":"}","y":[{"id":"a,b:"}]}, "\u0049D" : 3, "HOME":{"City":"\ud83d\ude00"}, "small":1e-3, "at":"2030-01-01T01:00:00.5+01:00"}`,
			`{"":0,"id":4,"uuid":"6BA7B810-9DAD-11D1-80B4-00C04FD430C8","bytes":[1,2],"price":0,"home":null}`,
		} {
			require.NoError(t, putJSON(db, name, text), text)
		}
		require.Empty(t, problems(t, db, records.Check))
		require.Len(t, scan(t, db, records, table.Query{Index: "home.city"}), 5)
	})
}

// lower is a string that ignores case.
type lower string

func (l *lower) UnmarshalText(text []byte) error {
	*l = lower(strings.ToLower(string(text)))
	return nil
}

func TestOpaqueFieldsNeedTheirProgram(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		type record struct {
			ID    int   `json:"id"`
			Email lower `json:"email"`
		}
		db, run := start(t)
		records, name := create[record](t, db, byEmail)
		require.NoError(t, put(db, records, record{1, "Ann"}))
		require.ErrorContains(t, putJSON(db, name, `{"id":2,"email":"ANN"}`), `decodes the indexed field "email" in its own way`)
		rows, err := view(db, func(r txn.Reader) ([]*tables.Row, error) {
			rows, _, err := must(tables.Open(name)).List(r, tables.Query{Index: "by-email"})
			return rows, err
		})
		require.NoError(t, err)
		require.Len(t, rows, 1)

		require.NoError(t, records.DropIndex(ctx, run, "by-email"))
		require.NoError(t, putJSON(db, name, `{"id":2,"email":"ANN"}`))
	})
}

// TestOlderProgramKeepsNewerFields rolls a program back after it has added a field with an index.
func TestOlderProgramKeepsNewerFields(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		type older struct {
			ID    int    `json:"id"`
			Email string `json:"email"`
		}
		db, run := start(t)
		for kind, wantCity := range map[string]string{"indexed": "Oslo", "protected": "Oslo", "as released": ""} {
			old, name := create[older](t, db)
			users := define[user](name, byCity)
			switch kind {
			case "indexed":
				require.NoError(t, users.AddIndex(ctx, run, "by-city"))
			case "protected":
				require.NoError(t, tabledb.Protect(ctx, db, users))
			}
			require.NoError(t, put(db, users, user{1, "ann", "Oslo"}, user{2, "bob", "Rome"}))
			require.NoError(t, put(db, old, older{1, "anne"}, older{3, "cy"}))
			require.NoError(t, run.Transact(ctx, func(tx txn.Tx) error { return old.Delete(tx, 2) }))
			require.Equal(t, fmt.Sprint([]user{{1, "anne", wantCity}, {3, "cy", ""}}), fmt.Sprint(scan(t, db, users, table.Query{})), kind)
			require.Empty(t, problems(t, db, users.Check), kind)
		}
	})
}

// A writer without the Go type can store a record that the type cannot hold. Its entries must count all the same.
func TestRecordThatOnlyOthersCanRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		type person struct {
			Shop string `json:"shop"`
			ID   int    `json:"id"`
			Mail string `json:"mail"`
			Age  int    `json:"age"`
		}
		db, run := start(t)
		for _, name := range []string{newName(), newName() + ":people"} {
			people := table.MustDefine[person](name, []string{"shop", "id"}, table.Index{Name: "by-mail", Fields: []string{"mail"}, Unique: true})
			require.NoError(t, tabledb.Create(ctx, db, people))
			require.NoError(t, tabledb.Protect(ctx, db, people))
			for id, mail := range []string{"ann", "bob"} {
				require.NoError(t, putJSON(db, name, fmt.Sprintf(`{"shop":"a","id":%d,"mail":%q,"age":"old","note":1}`, id, mail)))
			}
			require.ErrorAs(t, put(db, people, person{"a", 2, "ann", 1}), new(*table.DuplicateError))
			require.NoError(t, put(db, people, person{"a", 0, "anna", 1}))
			require.NoError(t, run.Transact(ctx, func(tx txn.Tx) error { return people.Delete(tx, "a", 1) }))
			require.Empty(t, problems(t, db, people.Check))
		}
	})
}

func TestInsertWithAnOmittedKeyField(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		type record struct {
			ID int `json:"id,omitempty"`
		}
		db, _ := start(t)
		records := define[record]("box:records")
		require.NoError(t, tabledb.Create(ctx, db, records))
		require.NoError(t, tabledb.Insert(ctx, db, records, record{}))
		require.ErrorAs(t, tabledb.Insert(ctx, db, records, record{1}, record{}), new(*table.DuplicateError))
		require.Equal(t, []record{{}}, scan(t, db, records, table.Query{}))
	})
}

// encoding/json takes the last member whose name matches in any case, and the indexes take the one with the exact name.
func TestTheExactNameWinsForAllWriters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db, run := start(t)
		users, name := create[user](t, db, byEmail)
		require.NoError(t, putJSON(db, name, `{"id":5,"ID":1,"email":"ann","Email":"bob","city":"Oslo"}`))
		require.NoError(t, run.Transact(ctx, func(tx txn.Tx) error {
			return users.Update(tx, func(u *user) error { u.City = "Rome"; return nil }, 5)
		}))
		require.Equal(t, []user{{5, "ann", "Rome"}}, scan(t, db, users, table.Query{Index: "by-email"}))
		stored := must(db.Keyspace(name).Get(ctx, tuple.MustPack(5)))
		require.JSONEq(t, `{"id":5,"ID":1,"email":"ann","Email":"bob","city":"Rome"}`, string(stored.Value))
		require.ErrorContains(t, putJSON(db, name, `{"id":6,"email":null,"Email":"bob"}`), `the field "email" twice`)
	})
}

func TestInsertKeepsItsRefusalUnderAnIdempotencyKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db, run := start(t)
		users, _ := create[user](t, db)
		require.NoError(t, put(db, users, user{ID: 1}))
		insert := func() error { return tabledb.Insert(client.WithIdempotencyKey(ctx, "once"), db, users, user{ID: 1}) }
		require.ErrorAs(t, insert(), new(*table.DuplicateError))
		require.NoError(t, run.Transact(ctx, func(tx txn.Tx) error { return users.Delete(tx, 1) }))
		require.ErrorAs(t, insert(), new(*table.DuplicateError))
	})
}
