//go:build integration

package tables

import (
	"context"
	"encoding/json"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/tableclient"
	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/internal/structures/txops"
	"github.com/locuskv/locus/txn"
)

const seatsSpec = `{"key":["tenant:string","id:integer"],"indexes":[{"name":"by-code","fields":["tenant:string","code:string"],"unique":true,"sparse":true}]}`

func createFromSpec(t *testing.T, db *client.DB, name, spec string) *tables.Table {
	t.Helper()
	table, err := tables.Open(name)
	require.NoError(t, err)
	s, err := tables.ParseSpec([]byte(spec))
	require.NoError(t, err)
	require.NoError(t, tableclient.Create(ctx, db, table, s))
	return table
}

func index(t *testing.T, text string) (x tables.Index) {
	require.NoError(t, json.Unmarshal([]byte(text), &x))
	return x
}

// do runs one operation in a transaction, and returns its result or the code and message of its refusal.
func do(t *testing.T, db *client.DB, format string, args ...any) (result string) {
	t.Helper()
	require.NoError(t, tableclient.Runner(db).Transact(ctx, func(tx txn.Tx) error {
		raw, err := doOp(tx, fmt.Appendf(nil, format, args...))
		result = string(raw)
		if err == nil {
			return nil
		}
		if r, ok := err.(*txops.Refusal); ok { // the transaction commits, to show that a refusal has written nothing
			result, err = r.Code+": "+r.Message, nil
		}
		return err
	}))
	return result
}

func putRecord(t *testing.T, db *client.DB, table, format string, args ...any) {
	t.Helper()
	require.Equal(t, "null", do(t, db, `{"op":"table.put","table":%q,"record":%s}`, table, fmt.Sprintf(format, args...)))
}

func specProblems(t *testing.T, db *client.DB, f func(context.Context, tables.Runner, func(tables.Problem)) error) (found []string) {
	t.Helper()
	require.NoError(t, f(ctx, tableclient.Runner(db), func(p tables.Problem) { found = append(found, p.String()) }))
	return found
}

// keys returns the keys of a keyspace as text.
func keys(t *testing.T, db *client.DB, keyspace string) (all []string) {
	t.Helper()
	ks := db.Keyspace(keyspace)
	for item, err := range ks.Scan(ctx, ks.All()) {
		require.NoError(t, err)
		all = append(all, tables.FormatKey(item.Key))
	}
	return all
}

// doOp runs the JSON of an operation.
func doOp(tx txn.Tx, text []byte) ([]byte, error) {
	var op txops.Op
	if err := txops.Parse(text, &op); err != nil {
		return nil, err
	}
	return op.Run(tx)
}
