package tables

import (
	"encoding/json"
	"fmt"
	"iter"
	"runtime"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/txn"
)

// mapTx is enough of a transaction for a table without indexes.
type mapTx struct {
	txn.Tx
	values map[[2]string][]byte
}

func (m mapTx) Get(keyspace string, key []byte) ([]byte, bool, error) {
	value, found := m.values[[2]string{keyspace, string(key)}]
	return value, found, nil
}

func (m mapTx) GetForUpdate(keyspace string, key []byte) ([]byte, bool, error) {
	return m.Get(keyspace, key)
}

func (m mapTx) Put(keyspace string, key, value []byte) error {
	m.values[[2]string{keyspace, string(key)}] = value
	return nil
}

func (mapTx) Scan(string, txn.Span) iter.Seq2[txn.Record, error] {
	return func(func(txn.Record, error) bool) {}
}

// series joins n texts, each formatted with its number.
func series(format string, n int) string {
	texts := make([]string, n)
	for i := range texts {
		texts[i] = fmt.Sprintf(format, i)
	}
	return strings.Join(texts, ",")
}

// TestARowIsCheckedInOnePass: each of these writes read or copied the whole row, or the whole definition, for each of its
// fields. That held up the other writes of the range for seconds.
func TestARowIsCheckedInOnePass(t *testing.T) {
	const fields = 250
	row := func(format string, n int) string { return `{"id":1,` + series(format, n) + "}" }
	plain, capitals := row(`"field%d":1`, fields), row(`"FIELD%d":1`, fields)
	undeclared := `{"id":1,` + series(`"field%d":1`, fields) + "," + series(`"old%d":1`, 1000) + "}"

	for name, c := range map[string]struct {
		stored, put, patch, want string
	}{
		"fractions":           {put: row(`"field%d":1.0`, fields), want: plain},
		"upper case":          {put: capitals, want: plain},
		"unknown nulls":       {stored: plain, patch: row(`"unknown%d":null`, 15_000), want: plain},
		"patch in upper case": {stored: plain, patch: row(`"FIELD%d":2`, fields), want: row(`"field%d":2`, fields)},
		"undeclared fields":   {stored: undeclared, put: undeclared, want: undeclared},
	} {
		t.Run(name, func(t *testing.T) {
			var spec Spec
			require.NoError(t, json.Unmarshal(fmt.Appendf(nil, `{"key":["id:integer"],"fields":["id:integer",%s],"required":[%s]}`,
				series(`"field%d:integer"`, fields), series(`"field%d"`, fields)), &spec))
			table, err := Open("wide")
			require.NoError(t, err)
			tx := mapTx{values: map[[2]string][]byte{}}
			require.NoError(t, table.Create(tx, spec))
			key, err := table.KeyOf(spec, []any{1})
			require.NoError(t, err)
			if c.stored != "" {
				require.NoError(t, tx.Put("wide", key, []byte(c.stored)))
			}
			_, _ = table.GetBy(tx, "", []any{1}) // parses the definition
			given, err := table.NewRow([]byte(c.put + c.patch))
			require.NoError(t, err)

			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			if c.patch != "" {
				_, err = table.Patch(tx, []any{1}, given)
			} else {
				err = table.Put(tx, given)
			}
			runtime.ReadMemStats(&after)
			require.NoError(t, err)

			stored, _, _ := tx.Get("wide", key)
			assert.JSONEq(t, c.want, string(stored))
			size := len(c.stored) + len(c.put) + len(c.patch)
			assert.Less(t, int(after.TotalAlloc-before.TotalAlloc)/size, 100, "allocated bytes for each byte of the rows")
		})
	}
}
