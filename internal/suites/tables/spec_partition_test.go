//go:build integration

package tables

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/tableclient"
	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/internal/structures/txops"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/tuple"
	"github.com/locuskv/locus/txn"
)

const byRow = `{"name":"by-row","fields":["tenant:string","row:integer"]}`

func TestLayoutOfPartitions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := locustest.New(t).DB
		seats := createFromSpec(t, db, "box:seats", seatsSpec)
		require.NoError(t, seats.AddIndex(ctx, tableclient.Runner(db), index(t, `{"name":"by-mail","fields":["mail:string"],"unique":true}`)))
		putRecord(t, db, "box:seats", `{"tenant":"acme","id":7,"code":"A","mail":"ann"}`)
		require.Equal(t, []string{`(null, 0, "seats")`, `("acme", 0, "seats")`, `("acme", 1, "seats", 1, "A", "acme", 7)`, `("acme", "seats", 7)`}, keys(t, db, "box"))
		require.Equal(t, []string{`("seats", 2, "ann", "acme", 7)`}, keys(t, db, "box-indexes"))

		putRecord(t, db, "box:seats", `{"tenant":"zeta","id":7,"code":"A","mail":"bob"}`)
		require.Equal(t, `duplicate: duplicate ("ann") in the unique index "by-mail" of box:seats: records ("acme", 7) and ("zeta", 8)`,
			do(t, db, `{"op":"table.insert","table":"box:seats","record":{"tenant":"zeta","id":8,"mail":"ann"}}`))
	})
}

// touching records the groups of the keys that a transaction uses.
type touching struct {
	txn.Tx
	txn.Writer
	groups map[string]bool
}

func (x touching) note(keyspace string, key []byte) {
	first, _, _ := tuple.Cut(key, 1)
	x.groups[keyspace+tables.FormatKey(first)] = true
}

func (x touching) Get(keyspace string, key []byte) ([]byte, bool, error) {
	x.note(keyspace, key)
	return x.Tx.Get(keyspace, key)
}

func (x touching) Write(w txn.Write) error {
	x.note(w.Keyspace, w.Key)
	return x.Writer.Write(w)
}

func TestOperationsStayInTheirPartition(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := locustest.New(t).DB
		seats := createFromSpec(t, db, "box:seats", seatsSpec)
		putRecord(t, db, "box:seats", `{"tenant":"acme","id":1}`)
		require.NoError(t, seats.AddIndex(ctx, tableclient.Runner(db), index(t, byRow)))
		groups := map[string]bool{}
		require.NoError(t, tableclient.Runner(db).Transact(ctx, func(tx txn.Tx) error {
			var ops []txops.Op
			require.NoError(t, txops.Parse([]byte(`[{"op":"table.insert","table":"box:seats","record":{"tenant":"acme","id":2,"code":"B"}},
				{"op":"table.update","table":"box:seats","key":["acme",1],"set":{"row":3}},
				{"op":"table.list","table":"box:seats","index":"by-row","equal":["acme"]},
				{"op":"table.get","table":"box:seats","index":"by-code","key":["acme","B"]},
				{"op":"table.get","table":"box:seats","key":["acme",9]}, {"op":"table.delete","table":"box:seats","key":["acme",2]}]`), &ops))
			_, err := txops.DoAll(touching{tx, tx.(txn.Writer), groups}, ops)
			return err
		}))
		require.Equal(t, map[string]bool{`box("acme")`: true}, groups)
	})
}

// TestT45WritersBetweenAllStepsOfAddIndex writes to old and new partitions before each transaction of AddIndex. Some of
// the writes begin before that transaction, and commit after it.
func TestT45WritersBetweenAllStepsOfAddIndex(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := locustest.New(t).DB
		seats, run := createFromSpec(t, db, "box:seats", seatsSpec), tableclient.Runner(db)
		for i := range 260 { // more than one batch
			putRecord(t, db, "box:seats", `{"tenant":"t%02d","id":%d}`, i/9, i)
		}
		steps, among := 0, run
		among.Transact = func(ctx context.Context, f func(txn.Tx) error) (err error) {
			steps++
			putRecord(t, db, "box:seats", `{"tenant":"t00","id":0,"row":%d}`, steps)
			step := sync.OnceFunc(func() { err = run.Transact(ctx, f) })
			require.NoError(t, run.Transact(ctx, func(tx txn.Tx) error {
				defer step()
				_, err := doOp(tx, fmt.Appendf(nil, `{"op":"table.insert","table":"box:seats","record":{"tenant":"new%d","id":0,"row":1}}`, steps))
				return err
			}))
			return err
		}
		require.NoError(t, seats.AddIndex(ctx, among, index(t, byRow)))
		require.Empty(t, specProblems(t, db, seats.Check))
		require.Greater(t, steps, 4)

		require.NoError(t, seats.DropIndex(ctx, among, "by-row"))
		require.Empty(t, specProblems(t, db, seats.Check))
	})
}

func interruptedAfter(db *client.DB, n int) tables.Runner {
	run := tableclient.Runner(db)
	run.Transact = func(ctx context.Context, f func(txn.Tx) error) error {
		n--
		if n < 0 {
			return errInterrupted
		}
		return tableclient.Runner(db).Transact(ctx, f)
	}
	return run
}

func TestT45AnIndexIsReadyBeforeItsCopiesKnow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := locustest.New(t).DB
		seats := createFromSpec(t, db, "box:seats", seatsSpec)
		putRecord(t, db, "box:seats", `{"tenant":"acme","id":1}`)
		const list = `{"op":"table.list","table":"box:seats","index":"by-row","equal":["acme"]}`
		require.ErrorIs(t, seats.AddIndex(ctx, interruptedAfter(db, 2), index(t, byRow)), errInterrupted)
		require.Contains(t, do(t, db, list), "index_not_ready")
		require.ErrorIs(t, seats.AddIndex(ctx, interruptedAfter(db, 2), index(t, byRow)), errInterrupted)
		require.Equal(t, `{"records":[{"tenant":"acme","id":1}]}`, do(t, db, list))
	})
}

func TestDropAPartitionedTable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := locustest.New(t).DB
		createFromSpec(t, db, "box:a", seatsSpec)
		putRecord(t, db, "box:a", `{"tenant":"t3","id":1,"code":"A"}`)
		others := keys(t, db, "box")
		seats := createFromSpec(t, db, "box:seats", `{"key":["tenant:string","id:integer"],"indexes":[`+byRow+`,{"name":"g","fields":["id:integer"]}]}`)
		for i := range 60 {
			putRecord(t, db, "box:seats", `{"tenant":"t%d","id":%d}`, i%7, i)
		}
		require.ErrorIs(t, seats.Drop(ctx, interruptedAfter(db, 6)), errInterrupted)
		require.Contains(t, do(t, db, `{"op":"table.put","table":"box:seats","record":{"tenant":"t1","id":1}}`), "it is being dropped")
		listed, err := tableclient.List(ctx, db, 0)
		require.NoError(t, err)
		require.Len(t, listed, 2)

		require.NoError(t, tableclient.Drop(ctx, db, seats))
		require.Equal(t, others, keys(t, db, "box"))
		require.Empty(t, keys(t, db, "box-indexes"))

		createFromSpec(t, db, "box:seats", `{"key":["hall:integer"]}`)
		putRecord(t, db, "box:seats", `{"tenant":"t1","hall":1}`)
		require.Contains(t, keys(t, db, "box"), `(1, "seats")`)
		require.NoError(t, tableclient.DropNamed(ctx, db, "box:*"))
		listed, err = tableclient.List(ctx, db, 0)
		require.NoError(t, err)
		require.Empty(t, listed)
	})
}

func TestRepairAPartitionedTable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := locustest.New(t).DB
		seats := createFromSpec(t, db, "box:seats", seatsSpec)
		putRecord(t, db, "box:seats", `{"tenant":"acme","id":1,"code":"A"}`)
		putRecord(t, db, "box:seats", `{"tenant":"gone","id":1,"code":"A"}`)
		require.NoError(t, tableclient.Runner(db).Transact(ctx, func(tx txn.Tx) error {
			return errors.Join(
				tx.(txn.Writer).Write(txn.Write{Keyspace: "box", Key: tuple.MustPack("gone", "seats", 1), Delete: true, ByTable: true}),
				tx.(txn.Writer).Write(txn.Write{Keyspace: "box", Key: tuple.MustPack("acme", "seats", 1), Value: []byte(`{"tenant":"acme","id":1,"code":"B"}`), ByTable: true}),
				tx.(txn.Writer).Write(txn.Write{Keyspace: "box", Key: tuple.MustPack("acme", "seats", 2), Value: []byte(`{"tenant":"acme","id":2,"code":2}`), ByTable: true}))
		}))
		require.Equal(t, []string{
			`stale entry at ("acme", 1, "seats", 1, "A", "acme", 1) in the index "by-code"`,
			`orphaned entry at ("gone", 1, "seats", 1, "A", "gone", 1) in the index "by-code"`,
			`missing entry at ("acme", "seats", 1) in the index "by-code"`,
			`bad record at ("acme", "seats", 2): the field "code" must be a string, but is 2 (index "by-code")`,
		}, specProblems(t, db, seats.Repair))
		require.Equal(t, []string{`(null, 0, "seats")`, `("acme", 0, "seats")`, `("acme", 1, "seats", 1, "B", "acme", 1)`, `("acme", "seats", 1)`}, keys(t, db, "box"))
		require.Len(t, keys(t, db, "box-indexes"), 2, "the quarantine")
	})
}
