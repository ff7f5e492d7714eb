//go:build integration

package tables

import (
	"encoding/json"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/table"
	"github.com/locuskv/locus/tuple"
	"github.com/locuskv/locus/txn"
)

// TestRecordsAreReadAsWritten covers the values that encoding/json, or the merge with the stored record, would change
// without a word: a zero value that the stored record lacks, a large integer in an any, and a string that is not UTF-8.
func TestRecordsAreReadAsWritten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		type record struct {
			ID    int  `json:"id"`
			Done  bool `json:"done"`
			Extra any  `json:"extra,omitempty"`
		}
		db, run := start(t)
		records, name := create[record](t, db)
		update := func(done bool) (stored string) {
			require.NoError(t, run.Transact(ctx, func(tx txn.Tx) error {
				return records.Update(tx, func(r *record) error { r.Done = done; return nil }, 1)
			}))
			return string(must(db.Keyspace(name).Get(ctx, tuple.MustPack(1))).Value)
		}

		rawPut(t, db, name, 1, `{"id":1}`)
		assert.JSONEq(t, `{"id":1,"done":false}`, update(false))

		require.NoError(t, put(db, records, record{ID: 1, Extra: 1<<53 + 1}))
		got := must(view(db, func(r txn.Reader) (record, error) { return records.Get(r, 1) }))
		assert.Equal(t, json.Number("9007199254740993"), got.Extra)
		assert.Contains(t, update(true), "9007199254740993")

		assert.ErrorIs(t, put(db, records, record{ID: 2, Extra: "\xff"}), table.ErrInvalid)
	})
}
