package host

import (
	"bytes"
	"context"
	"fmt"
	"iter"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/structures/appdef"
	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/internal/testutil/appguest"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf"
	"github.com/locuskv/locus/udf/internal/memstore"
	"github.com/locuskv/locus/udf/wasm"
)

const boxOffice = `{
	"tables": [
		{"name": "seats", "key": ["id:integer"], "indexes": [{"name": "byBuyer", "fields": ["buyer:string?"]}]},
		{"name": "spots", "partition": "venue", "key": ["venue:string", "id:integer"],
			"indexes": [{"name": "byBuyer", "fields": ["venue", "buyer:string?"]}]}
	],
	"queues": ["mail"],
	"functions": [{"name": "whole"}, {"name": "confined", "partition": "venue"}]
}`

// BenchmarkOperations measures the host's part of an app's operations on tables. The guest only passes their text on,
// and the transaction is a sorted slice that ignores writes.
func BenchmarkOperations(b *testing.B) {
	runtime, err := wasm.NewRuntime(wasm.Options{})
	require.NoError(b, err)
	defer runtime.Close()
	tx := boxOfficeTx(b)

	const row = `{"venue":"hall","id":1007,"price":40,"buyer":"owner7"}`
	for _, c := range []struct{ name, function, op, want string }{
		{"nothing", "whole", ``, `[]`},
		{"get", "whole", `{"op":"table.get","table":":seats","key":[1007]}`, row},
		{"miss", "whole", `{"op":"table.get","table":":seats","key":[7]}`, `null`},
		{"list", "whole", `{"op":"table.list","table":":seats","index":"byBuyer","equal":["owner7"],"limit":100}`, row},
		{"update", "whole", `{"op":"table.update","table":":seats","key":[1007],"set":{"buyer":"ann"}}`, `"ann"`},
		{"insert", "whole", `{"op":"table.insert","table":":seats","record":{"id":7,"price":40}}`, `null`},
		{"enqueue", "whole", `{"op":"queue.enqueue","keyspace":"","queue":"mail","payload":"ann"}`, `"id"`},
		{"confined/get", "confined", `{"op":"table.get","table":":spots","key":["hall",1007]}`, row},
		{
			"confined/list", "confined",
			`{"op":"table.list","table":":spots","index":"byBuyer","equal":["hall","owner7"],"limit":100}`, row,
		},
	} {
		b.Run(c.name, func(b *testing.B) {
			module := appguest.Module(boxOffice, c.function+"=["+c.op+"]")
			f, err := runtime.Compile(context.Background(), "box:"+c.function, module)
			require.NoError(b, err)
			defer f.Close()
			argument := []byte(`{"venue":"hall"}`)
			home, err := f.App().Home(argument)
			require.NoError(b, err)

			var out udf.Outcome
			b.ReportAllocs()
			for b.Loop() {
				p := Procedure{
					Function: f, Info: udf.Info{Key: home}, Codec: udf.CodecJSON, Argument: argument, Sequenced: true,
				}
				if out, err = p.Run(context.Background(), tx); err != nil {
					b.Fatal(err)
				}
			}
			require.Contains(b, string(out.Result), c.want)
		})
	}
}

// boxOfficeTx returns the tables of boxOffice, in each of which 25 buyers have four rows.
func boxOfficeTx(b *testing.B) *sortedTx {
	app, err := appdef.Parse(boxOffice)
	require.NoError(b, err)
	setup := memstore.Keyspaces{}.Begin()
	for _, declared := range app.Tables {
		table, err := tables.Open("box:" + declared.Name)
		require.NoError(b, err)
		require.NoError(b, table.Create(setup, declared.Spec()))
		for i := range 100 {
			row, err := table.NewRow(fmt.Appendf(nil, `{"venue":"hall","id":%d,"price":40,"buyer":"owner%d"}`, 1000+i, i%25))
			require.NoError(b, err)
			require.NoError(b, table.Insert(setup, row))
		}
	}

	tx := new(sortedTx)
	for record, err := range setup.Scan("box", txn.Span{}) {
		require.NoError(b, err)
		tx.records = append(tx.records, record)
	}
	return tx
}

// sortedTx has the records of one keyspace, and ignores writes.
type sortedTx struct {
	txn.Tx
	txn.Writer
	records []txn.Record
}

func (t *sortedTx) seek(key []byte) (int, bool) {
	return slices.BinarySearchFunc(t.records, key, func(r txn.Record, key []byte) int { return bytes.Compare(r.Key, key) })
}

func (t *sortedTx) Get(_ string, key []byte) ([]byte, bool, error) {
	if i, found := t.seek(key); found {
		return t.records[i].Value, true, nil
	}
	return nil, false, nil
}

func (t *sortedTx) GetMany(keys ...txn.Key) ([][]byte, error) {
	values := make([][]byte, len(keys))
	for i, k := range keys {
		values[i], _, _ = t.Get(k.Keyspace, k.Key)
	}
	return values, nil
}

func (t *sortedTx) Scan(_ string, span txn.Span) iter.Seq2[txn.Record, error] {
	return func(yield func(txn.Record, error) bool) {
		i, _ := t.seek(span.Start)
		for i < len(t.records) && bytes.Compare(t.records[i].Key, span.End) < 0 && yield(t.records[i], nil) {
			i++
		}
	}
}

func (t *sortedTx) GetForUpdate(keyspace string, key []byte) ([]byte, bool, error) {
	return t.Get(keyspace, key)
}
func (t *sortedTx) Put(string, []byte, []byte) error { return nil }
func (t *sortedTx) Write(txn.Write) error            { return nil }
