package udf_test

import (
	"context"
	"errors"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf"
	"github.com/locuskv/locus/udf/guest"
	"github.com/locuskv/locus/udf/guest/guesttest"
	"github.com/locuskv/locus/udf/host"
	"github.com/locuskv/locus/udf/internal/memstore"
)

// runProcedure runs a native procedure that ignores the errors of its transaction.
func runProcedure(t *testing.T, tx txn.Tx, body func(txn.Tx), options ...udf.Option) error {
	f := udf.Procedure("p", func(_ context.Context, tx txn.Tx, _ string) (string, error) {
		body(tx)
		return "", nil
	}, append(options, udf.Raw())...)
	_, err := (&host.Procedure{Function: runnable(t, f)}).Run(t.Context(), tx)
	return err
}

// accesses has each method of a transaction.
var accesses = map[string]struct {
	reads, writes bool
	do            func(tx txn.Tx, keyspace string, key []byte)
}{
	"Get":          {true, false, func(tx txn.Tx, ks string, key []byte) { _, _, _ = tx.Get(ks, key) }},
	"GetForUpdate": {true, true, func(tx txn.Tx, ks string, key []byte) { _, _, _ = tx.GetForUpdate(ks, key) }},
	"GetMany": {true, false, func(tx txn.Tx, ks string, key []byte) {
		_, _ = tx.GetMany(txn.Key{Keyspace: "a", Key: []byte("both")}, txn.Key{Keyspace: ks, Key: key})
	}},
	"Scan": {true, false, func(tx txn.Tx, ks string, key []byte) {
		for range tx.Scan(ks, txn.Prefix(key)) {
		}
	}},
	"Put":    {false, true, func(tx txn.Tx, ks string, key []byte) { _ = tx.Put(ks, key, nil) }},
	"Add":    {false, true, func(tx txn.Tx, ks string, key []byte) { _ = tx.Add(ks, key, 1) }},
	"Delete": {false, true, func(tx txn.Tx, ks string, key []byte) { _ = tx.Delete(ks, key) }},
}

func TestProcedurePermissions(t *testing.T) {
	options := []udf.Option{udf.Keyspaces("a", "shop-*"), udf.ReadKeyspaces("ro"), udf.Reads("both", "r"), udf.Writes("both", "w")}
	for name, access := range accesses {
		for _, c := range []struct {
			keyspace, key      string
			readable, writable bool
		}{
			{"a", "both", true, true}, {"shop-eu", "both1", true, true}, {"ro", "both", true, false},
			{"a", "r", true, false}, {"a", "w", false, true}, {"a", "bot", false, false},
			{"ab", "both", false, false}, {"shop", "both", false, false}, {"", "both", false, false}, {"~jobs", "both", false, false},
		} {
			body := func(tx txn.Tx) { access.do(tx, c.keyspace, []byte(c.key)) }
			if access.reads && !c.readable || access.writes && !c.writable {
				// The nil transaction panics if the access reaches it.
				err := api.FromProto(api.ToProto(runProcedure(t, nil, body, options...)))
				require.ErrorIs(t, err, api.ErrPermission, "%s %v", name, c)
				require.Regexp(t, `"p" may not .* keyspace "`+c.keyspace+`"`, err.Error(), name)
			} else {
				require.NoError(t, runProcedure(t, memstore.Keyspaces{}.Begin(), body, options...), "%s %v", name, c)
			}
		}
	}
}

func TestProcedureLimitsSpanKeyspaces(t *testing.T) {
	data := memstore.Keyspaces{"a": {"a-key-of-16-byte": "1"}, "b": {"a-key-of-16-byte": "1"}}
	for name, access := range accesses {
		in := func(keyspaces ...string) error {
			return runProcedure(t, data.Begin(), func(tx txn.Tx) {
				for _, keyspace := range keyspaces {
					access.do(tx, keyspace, []byte("a-key-of-16-byte"))
				}
			}, udf.Keyspaces("a", "b"), udf.MaxReads(30), udf.MaxWrites(30))
		}
		require.NoError(t, in("a"), name)
		require.ErrorAs(t, in("a", "b"), new(*api.LimitError), name)
	}
}

type failingTx struct {
	txn.Tx
	err error
}

func (f failingTx) Delete(string, []byte) error { return f.err }

// TestProcedureEndsWithErrorOfTransaction: the node decides by this error whether to run the procedure again.
func TestProcedureEndsWithErrorOfTransaction(t *testing.T) {
	tx := failingTx{memstore.Keyspaces{"a": {"k": "v"}}.Begin(), errors.New("unavailable")}
	require.Same(t, tx.err, runProcedure(t, tx, func(tx txn.Tx) {
		for r := range tx.Scan("a", txn.Span{}) {
			panic(tx.Delete("a", r.Key))
		}
	}, udf.Keyspaces("a")))
}

func TestProcedureGoroutines(t *testing.T) {
	var kept txn.Tx
	inner := memstore.Keyspaces{}.Begin()
	require.NoError(t, runProcedure(t, inner, func(tx txn.Tx) {
		kept = tx
		var wg sync.WaitGroup
		for range 50 {
			wg.Go(func() { _ = tx.Add("a", []byte("n"), 1) })
		}
		wg.Wait()
	}, udf.Keyspaces("a")))
	require.ErrorContains(t, kept.Add("a", []byte("n"), 1), "after the call had ended")
	require.Equal(t, "50", string(inner.Writes["a"]["n"]))
}

// addToAll adds to each record whose key begins with the home key.
func addToAll(ctx context.Context, tx txn.Tx, n int64) (count int, err error) {
	for r, err := range tx.Scan("a", txn.Prefix(guest.CallInfo(ctx).Key)) {
		if err != nil {
			return 0, err
		}
		_ = tx.Add("a", r.Key, n)
		count++
	}
	return count, nil
}

func init() { guest.Procedure("add-to-all", addToAll, guest.Keyspaces("a")) }

func TestProcedureIsPortable(t *testing.T) {
	h := guesttest.New(nil)
	a := h.Keyspace("a")
	a["k1"] = "1"
	a["k2"] = "2"
	a["other"] = "text"
	result, err := h.Call("add-to-all", "k", "10")
	require.NoError(t, err)
	require.Equal(t, "2", result)
	_, err = h.Call("add-to-all", "", "100")
	require.ErrorContains(t, err, `cannot add to key "other"`)

	p := &host.Procedure{
		Function: runnable(t, udf.Procedure("p", addToAll, udf.Keyspaces("a"))),
		Info:     udf.Info{Key: []byte("k")}, Codec: udf.CodecJSON, Argument: []byte("10"),
	}
	tx := memstore.Keyspaces{"a": a}.Begin()
	out, err := p.Run(t.Context(), tx)
	require.NoError(t, err)
	require.Equal(t, "2", string(out.Result))
	require.Equal(t, host.Usage{RecordsRead: 2, BytesRead: 8, RecordsWritten: 2, BytesWritten: 20}, p.Used)
	require.NoError(t, tx.Commit())
	require.Equal(t, map[string]string{"k1": "21", "k2": "22", "other": "text"}, a)

	_, err = p.Function.CallWrite(t.Context(), memstore.New(nil), p.Info, p.Codec, p.Argument)
	require.ErrorContains(t, err, "it is called with a home key")
}

func TestProcedureDeclarations(t *testing.T) {
	for want, f := range map[string]udf.Function{
		"declares no keyspace":            udf.Procedure("p", addToAll),
		`keyspace "*" must`:               udf.Procedure("p", addToAll, udf.Keyspaces("*")),
		`keyspace "~jobs" must`:           udf.Procedure("p", addToAll, udf.Keyspaces("~jobs")),
		`keyspace "a*b" must`:             udf.Procedure("p", addToAll, udf.Keyspaces("a*b")),
		`keyspace "a%20read-only" must`:   udf.Procedure("p", addToAll, udf.Keyspaces("a read-only")),
		"its caller's grants":             udf.Pure("p", func(context.Context, int) (int, error) { return 0, nil }, udf.AsCaller()),
		"or a view can declare keyspaces": udf.Pure("p", func(context.Context, int) (int, error) { return 0, nil }, udf.Keyspaces("a")),
	} {
		_, err := udf.NewRegistry(f)
		require.ErrorContains(t, err, want)
	}
}
