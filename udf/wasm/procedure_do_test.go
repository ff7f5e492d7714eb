package wasm

import (
	"fmt"
	"iter"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/internal/structures/txops"
	"github.com/locuskv/locus/internal/structures/undolog"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf"
	"github.com/locuskv/locus/udf/internal/memstore"
	"github.com/locuskv/locus/udf/internal/sequenced"
)

const listSeats = `{"op":"table.list","table":"box:seats","equal":["acme"],"limit":5000}`

// seatsTx returns a transaction on a table with n records that are padded to about size bytes.
func seatsTx(t *testing.T, n, size int) *watchedTx {
	tx := memstore.Keyspaces{}.Begin()
	table, err := tables.Open("box:seats")
	require.NoError(t, err)
	spec, err := tables.ParseSpec([]byte(`{"key":["tenant:string","seat:integer"]}`))
	require.NoError(t, err)
	require.NoError(t, table.Create(tx, spec))
	for i := range n {
		_, err := doOp(tx, fmt.Appendf(nil, `{"op":"table.put","table":"box:seats","record":{"tenant":"acme","seat":%d,"pad":%q}}`, i, strings.Repeat("x", size)))
		require.NoError(t, err)
	}
	return &watchedTx{Txn: tx, forUpdate: func(string) error { return nil }}
}

func doGuest(t *testing.T, o Options) *Function {
	return compile(t, newRuntime(t, o), "do", moduleFile(t, "testdata/tickets_c.wasm"))
}

func TestDoReportsRefusalsAndFailures(t *testing.T) {
	f, tx := doGuest(t, Options{}), seatsTx(t, 1, 0)
	do := func(op string) (udf.Outcome, error) {
		return f.CallProcedure(ctx, tx, udf.Info{}, udf.CodecRaw, []byte(op))
	}
	out, err := do(`{"op":"table.delete","table":"box:seats","key":["acme",0]}`)
	require.NoError(t, err)
	require.Equal(t, "true", string(out.Result), "fetching a result does not repeat the operation")
	_, err = do(`{"op":"table.get","table":"box:seats"}`)
	require.Equal(t, &api.FunctionError{Function: "do", Message: `table.get needs the field "key"`}, err)
	_, err = do(`{"op":"lock.require","keyspace":"undeclared","lock":"a","token":"1"}`)
	require.ErrorAs(t, err, new(*api.PermissionError))
}

// TestDoIsChargedAndBounded: one operation must not hold up a range's sequencer for as long as its table is large.
func TestDoIsChargedAndBounded(t *testing.T) {
	const records = 200
	f, tx := doGuest(t, Options{WriteFuel: 1_000_000, MaxResultBytes: 1 << 20}), seatsTx(t, records, 10_000)
	_, err := f.CallProcedure(sequenced.With(ctx), tx, udf.Info{}, udf.CodecRaw, []byte(listSeats))
	require.ErrorAs(t, err, new(*api.FuelError))
	require.Less(t, tx.scanned, 10)

	_, err = f.CallProcedure(ctx, tx, udf.Info{}, udf.CodecRaw, []byte(`{"op":"table.count","table":"box:seats"}`))
	require.ErrorContains(t, err, "one tx_do")
	require.ErrorContains(t, err, "ask for fewer records")
	require.Less(t, tx.scanned, records)
	require.Zero(t, tx.openScans+len(f.runtime.procedureWorkers))
}

func TestAViewCountsMoreThanItCouldList(t *testing.T) {
	f := compile(t, newRuntime(t, Options{Fuel: 1_000_000, MaxResultBytes: 1 << 20}), "read", moduleFile(t, "testdata/tickets_c.wasm"))
	out, err := f.CallProcedure(ctx, seatsTx(t, 200, 10_000), udf.Info{}, udf.CodecRaw, []byte(`{"op":"table.count","table":"box:seats"}`))
	require.NoError(t, err)
	require.Equal(t, "200", string(out.Result))
}

func TestViewsTakeNoWorkerOfProcedures(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := doGuest(t, Options{Workers: 1})
		release, err := f.runtime.acquireWorker(ctx, udf.KindView)
		require.NoError(t, err)
		defer release()
		_, err = f.CallProcedure(ctx, seatsTx(t, 1, 0), udf.Info{}, udf.CodecRaw, []byte(listSeats))
		require.NoError(t, err)
	})
}

// A view on a node's worker holds up the views of all users, so it waits neither for long views nor for the guests of
// sequencers. Fake time reports such a wait as a deadlock.
func TestASequencedViewWaitsForNoOtherGuest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRuntime(t, Options{Workers: 1, MaxInstances: 1, PoolBytes: 1})
		f := compile(t, r, "read", moduleFile(t, "testdata/tickets_c.wasm"))
		for _, taken := range []chan struct{}{r.viewWorkers, r.workers, f.pool.slots} {
			taken <- struct{}{}
		}
		out, err := f.CallProcedure(sequenced.With(ctx), seatsTx(t, 1, 0), udf.Info{}, udf.CodecRaw, []byte(listSeats))
		require.NoError(t, err)
		require.Contains(t, string(out.Result), "acme")
	})
}

// slowScanTx calls wait before each record of a scan.
type slowScanTx struct {
	*watchedTx
	wait func()
}

func (s slowScanTx) Scan(keyspace string, span txn.Span) iter.Seq2[txn.Record, error] {
	return func(yield func(txn.Record, error) bool) {
		s.watchedTx.Scan(keyspace, span)(func(r txn.Record, err error) bool {
			s.wait()
			return yield(r, err)
		})
	}
}

func TestDoWaitsWithoutWorkerOrTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, waits := doGuest(t, Options{}), 0
		tx := slowScanTx{seatsTx(t, 2, 0), func() {
			waits++
			if len(f.runtime.procedureWorkers) > 0 {
				t.Error("the guest keeps its worker while it waits")
			}
			time.Sleep(time.Hour)
		}}
		tx.forUpdate = func(string) error { tx.wait(); return nil }
		for _, op := range []string{listSeats, `{"op":"table.delete","table":"box:seats","key":["acme",0]}`} {
			_, err := f.CallProcedure(ctx, tx, udf.Info{}, udf.CodecRaw, []byte(op))
			require.NoError(t, err)
		}
		require.Equal(t, 3, waits)
	})
}

func TestDoUsesTheUndoLogOfTheGuard(t *testing.T) {
	guard := udf.NewProcedureGuard("do", new(udf.Capabilities), nil, 0, 0)
	require.Same(t, guard.UndoLog(), undolog.Of(&operation{env: &env{procedure: &procedureRun{tx: guard}}}))
}

// A new instance for each call would hold up the sequencer of the procedure's range.
func TestViewsEvictNoInstanceOfAProcedure(t *testing.T) {
	size := doGuest(t, Options{}).pool.idle[0].countedBytes
	f := doGuest(t, Options{PoolBytes: 2 * size})
	view := compile(t, f.runtime, "read", moduleFile(t, "testdata/tickets_c.wasm"))
	for range 3 {
		waiting, err := view.pool.get(ctx, view.scopeOf(ctx, nil))
		require.NoError(t, err)
		defer view.pool.put(waiting)
	}
	require.Len(t, f.pool.idle, 1)
}

// doOp runs the JSON of an operation.
func doOp(tx txn.Tx, text []byte) ([]byte, error) {
	var op txops.Op
	if err := txops.Parse(text, &op); err != nil {
		return nil, err
	}
	return op.Run(tx)
}
