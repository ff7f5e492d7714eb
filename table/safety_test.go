package table_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/structures/txops"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/table"
	"github.com/locuskv/locus/table/tabledb"
	"github.com/locuskv/locus/tuple"
	"github.com/locuskv/locus/txn"
)

func TestATableRefusesWhatWouldDamageIt(t *testing.T) {
	type file struct {
		ID   int       `json:"id"`
		Name string    `json:"name"`
		At   time.Time `json:"at"`
	}
	synctest.Test(t, func(t *testing.T) {
		ctx, db := t.Context(), locustest.New(t).DB
		files := table.MustDefine[file]("files", []string{"id"}, table.Index{Name: "at", Fields: []string{"at"}})
		require.NoError(t, tabledb.Create(ctx, db, files))
		require.NoError(t, tabledb.Insert(ctx, db, files, file{ID: 1}))

		_, err := db.Keyspace("files").Put(ctx, tuple.MustPack(2), []byte(`{"id":2}`))
		assert.ErrorAs(t, err, new(*client.InvalidArgumentError), "a write that bypasses the index")

		err = tabledb.Insert(ctx, db, files, file{ID: 3, Name: "M\xfcller.txt"})
		assert.ErrorIs(t, err, table.ErrInvalid, "text that is not UTF-8")

		_, err = tabledb.List(ctx, db, files, table.Query{Index: "at", Before: (*time.Time)(nil)})
		assert.ErrorIs(t, err, table.ErrInvalid, "a nil pointer as a bound")

		err = tabledb.Runner(db).Transact(ctx, func(tx txn.Tx) error {
			_, err := txops.DoList(tx, []byte(`[{"op":"table.list","table":"files","index":"at","before":null}]`))
			return err
		})
		assert.ErrorContains(t, err, "a bound of the query is null")
	})
}
