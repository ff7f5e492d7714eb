package wasm

import (
	"context"
	"errors"
	"iter"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf"
	"github.com/locuskv/locus/udf/internal/memstore"
	"github.com/locuskv/locus/udf/internal/sequenced"
)

// watchedTx reports what a procedure does with its transaction.
type watchedTx struct {
	*memstore.Txn
	forUpdate          func(key string) error
	openScans, scanned int
}

func (w *watchedTx) GetForUpdate(keyspace string, key []byte) ([]byte, bool, error) {
	if err := w.forUpdate(string(key)); err != nil {
		return nil, false, err
	}
	return w.Get(keyspace, key)
}

func (w *watchedTx) Scan(keyspace string, span txn.Span) iter.Seq2[txn.Record, error] {
	return func(yield func(txn.Record, error) bool) {
		w.openScans++
		w.Txn.Scan(keyspace, span)(func(r txn.Record, err error) bool {
			w.scanned++
			return yield(r, err)
		})
		w.openScans--
	}
}

func shopData() memstore.Keyspaces {
	return memstore.Keyspaces{
		"carts":  {"ann/mug": "1", "ann/tea": "2", "bob/pot": "1", "bob/tea": "1"},
		"orders": {"ann/1000000001": "1", "ann/1000000002": "1"},
		"stock":  {"mug": "1", "tea": "10"}, "sales": {"tea": "40"},
		"prices": {"mug": "100", "tea": "5"}, "discounts": {"mug": "30"},
	}
}

func checkout(ctx context.Context, f *Function, tx txn.Tx, customer string) (udf.Outcome, error) {
	return f.CallProcedure(ctx, tx, udf.Info{Key: []byte(customer)}, udf.CodecRaw, nil)
}

func testCheckout(t *testing.T, in languages) {
	in.each(t, "checkout", func(t *testing.T, f *Function) {
		require.True(t, f.HasProcedures())
		require.False(t, f.NeedsApplications(), "the SDK must not add new imports to a module that does not use them")
		var reserved []string
		tx := &watchedTx{Txn: shopData().Begin(), forUpdate: func(key string) error { reserved = append(reserved, key); return nil }}
		out, err := checkout(ctx, f, tx, "ann")
		require.NoError(t, err)
		require.Equal(t, "ann/1000000003", string(out.Result))
		require.Equal(t, []string{"mug", "tea"}, reserved)
		require.Equal(t, map[string]map[string][]byte{
			"carts": {"ann/mug": nil, "ann/tea": nil}, "orders": {"ann/1000000003": []byte("80")},
			"stock": {"mug": []byte("0"), "tea": []byte("8")}, "sales": {"mug": []byte("1"), "tea": []byte("42")},
		}, tx.Writes)

		_, err = checkout(ctx, f, tx, "ann")
		require.Equal(t, &api.FunctionError{Function: "checkout", Code: 1, Message: "the cart is empty"}, err)

		tx.scanned = 0
		_, err = checkout(ctx, f, tx, "bob")
		require.Equal(t, &api.FunctionError{Function: "checkout", Code: 2, Message: "sold out"}, err)
		require.Equal(t, 1, tx.scanned, "records that the guest does not ask for stay out of the read set")

		unavailable := errors.New("unavailable")
		tx.forUpdate = func(string) error { return unavailable }
		_, err = checkout(ctx, f, tx, "bob")
		require.Same(t, unavailable, err)
		require.Zero(t, tx.openScans)
	})
}

// testOtherGuestsLackProcedureImports: older nodes would refuse them.
func testOtherGuestsLackProcedureImports(t *testing.T, in languages) {
	in.each(t, "transfer", func(t *testing.T, f *Function) { require.False(t, f.HasProcedures()) })
}

func TestNewImportsAndLinesNeedApplications(t *testing.T) {
	r := newRuntime(t, Options{})
	for _, h := range applicationFunctions {
		require.True(t, compile(t, r, "f", callsImport(&h, make([]uint64, len(h.params))).bytes()).NeedsApplications(), h.name)
	}
	for line, want := range map[string]bool{"reads": false, "as-caller": true, "sends": true, "table box:seats": true} {
		g := plainGuest().describe("locus 1\nfunction f pure raw\nfunction p procedure raw\nkeyspace a\n" + line + "\n")
		require.Equal(t, want, compile(t, r, "f", g.bytes()).NeedsApplications(), line)
	}
}

func TestProcedureWaitsWithoutFuelOrTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := compile(t, newRuntime(t, Options{CallTimeout: time.Second}), "checkout", moduleFile(t, guests+"c/checkout.wasm"))
		quick, err := checkout(ctx, f, shopData().Begin(), "ann")
		require.NoError(t, err)
		slow, err := checkout(ctx, f, &watchedTx{Txn: shopData().Begin(), forUpdate: func(string) error { time.Sleep(time.Hour); return nil }}, "ann")
		require.NoError(t, err)
		require.Equal(t, quick, slow)
	})
}

// TestWaitingProceduresAreBounded: waiting procedures share one worker and use more than the whole memory budget, but a plain
// function keeps its instance and runs.
func TestWaitingProceduresAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const (
			own   = 8
			spare = 1
			calls = 20
		)
		r := newRuntime(t, Options{Workers: 1, MaxInstances: own, MemoryLimitPages: 2, PoolBytes: 4 << 16})
		plain := compile(t, r, "f", plainGuest().bytes())
		idle := plain.pool.idle[0]
		f := compile(t, r, "checkout", moduleFile(t, guests+"c/checkout.wasm"))
		waiting := make(chan string, 2*calls)
		turn := make(chan struct{})
		done := make(chan error)
		for range calls {
			go func() {
				tx := &watchedTx{Txn: shopData().Begin(), forUpdate: func(key string) error { waiting <- key; <-turn; return nil }}
				_, err := checkout(ctx, f, tx, "ann")
				done <- err
			}()
		}
		synctest.Wait()
		assert.Len(t, waiting, own+spare)

		impatient, cancel := context.WithTimeout(ctx, time.Minute)
		defer cancel()
		_, err := plain.CallPure(impatient, udf.CodecRaw, nil)
		assert.NoError(t, err)
		assert.True(t, slices.Contains(plain.pool.idle, idle), "the plain function has kept its instance")
		_, err = checkout(impatient, f, shopData().Begin(), "ann")
		assert.ErrorIs(t, err, context.DeadlineExceeded)

		close(turn)
		for range calls {
			assert.NoError(t, <-done)
		}
		require.Zero(t, len(r.spareSlots)+len(r.procedureWorkers)+len(f.pool.slots))
		require.LessOrEqual(t, r.budget.mu.bytes, r.budget.limit)
	})
}

// TestBusyProcedureKeepsInstances: when waiting runs fill the memory budget, each further call must not need a new instance.
func TestBusyProcedureKeepsInstances(t *testing.T) {
	f := compile(t, newRuntime(t, Options{PoolBytes: 1}), "checkout", moduleFile(t, guests+"c/checkout.wasm"))
	_, err := checkout(ctx, f, &watchedTx{Txn: shopData().Begin(), forUpdate: func(string) error {
		_, err := checkout(ctx, f, shopData().Begin(), "ann")
		assert.Len(t, f.pool.idle, 1)
		return err
	}}, "ann")
	require.NoError(t, err)
	require.Empty(t, f.pool.idle)
}

func TestProcedureImportsAreChecked(t *testing.T) {
	const at = manifestAt // where the text "locus" is
	r := newRuntime(t, Options{})
	for _, c := range []struct {
		name, lines string
		args        []uint64
		want        string
	}{
		{"tx_get", "", []uint64{at, 4, at, 1, 0, 0, 0}, `may not read the keyspace "locu"`},
		{"tx_get", "writes x\n", []uint64{at, 5, at, 1, 1, 0, 0}, `may not write the key "l"`},
		{"tx_get", "", []uint64{at, 5, at, 1, 2, 0, 0}, "unknown flags 0x2"},
		{"tx_get", "limit fuel 100000\n", []uint64{at, 5, at, 1, 0, 0, 0}, "fuel"},
		{"tx_get_many", "", []uint64{2048, 8, 0, 0}, `may not read the keyspace ""`},
		{"tx_get_many", "", []uint64{2048, 12, 0, 0}, "key 2 that it gave to tx_get_many is truncated"},
		{"tx_get_many", "", []uint64{2048, 8 * (maxGetMany + 1), 0, 0}, "number of keys"},
		{"tx_scan_open", "reads l\n", []uint64{at, 5, at, 1, 0, 0, 0, 0}, "may not read the key"},
		{"tx_scan_open", "", []uint64{at, 5, 0, 0, 0, 0, 0, 0}, "open scans"},
		{"scan_next", "", []uint64{3, 0, 0}, "scan 3, which is not open"},
		{"tx_put", "limit writes 10\n", []uint64{at, 5, at, 1, 0, 4}, "bytes written"},
		{"tx_add", "keyspace lo* read-only\n", []uint64{at, 4, at, 1, 1}, `may not write the keyspace "locu"`},
		{"tx_delete", "writes\n", []uint64{at, 5, at, 1}, "may not write the key"},
		{"tx_write", "writes\n", []uint64{at, 5, at, 1, 0, 0, 0, 0, 0}, "may not write the key"},
		{"tx_write", "", []uint64{at, 5, at, 1, 0, 0, 0, 0, 4}, "unknown flags 0x4"},
		{"tx_write", "", []uint64{at, 5, at, 1, 0, 0, 1 << 62, 0, 0}, "out of range"},
		{"tx_expiry", "reads\n", []uint64{at, 5, at, 1}, "may not read the key"},
		{"tx_send", "sends f\n", []uint64{at, 5, at, 1, at, 2, 1, 0, 0}, `"lo"`},
		{"tx_send", "", []uint64{at, 5, at, 1, at, 2, 2, 0, 0}, "codec 2"},
		{"send", "", []uint64{at, 5, at, 1, at, 2, 1, 0, 0}, "use tx_send"},
		{"get", "", []uint64{at, 1, 0, 0}, "use tx_get"},
		{"delete", "", []uint64{at, 1}, "use tx_put"},
	} {
		g := callsImport(hostFunction(c.name), c.args).describe("locus 1\nfunction f procedure raw\nkeyspace locus\n" + c.lines)
		g.change("locus_call", func(f *guestFunc) { f.body = append(slices.Repeat(append(f.body, drop...), 250), i64Const(0)...) })
		tx := &watchedTx{Txn: memstore.Keyspaces{"locus": {"k": "v"}}.Begin()}
		_, err := compile(t, r, "f", g.bytes()).CallProcedure(ctx, tx, udf.Info{}, udf.CodecRaw, nil)
		require.ErrorContains(t, err, c.want, c.name)
		require.Zero(t, tx.openScans+len(r.procedureWorkers), c.want)
	}
	for _, h := range hostFunctions {
		if strings.HasPrefix(h.name, "tx_") {
			require.ErrorContains(t, runImport(t, r, &h, make([]uint64, len(h.params))), "may not use the imports of procedures")
		}
	}
}

func BenchmarkCheckout(b *testing.B) {
	for _, language := range everyLanguage {
		b.Run(language, func(b *testing.B) {
			f, data := example(b, "checkout", exampleModule(b, language, "checkout")), shopData()
			b.ReportAllocs()
			for b.Loop() {
				if _, err := checkout(ctx, f, data.Begin(), "ann"); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

// TestT29ASequencedRunHasTheBudgetOfACall: it also must not wait for the instances of other runs, which may be waiting for
// its sequencer.
func TestT29ASequencedRunHasTheBudgetOfACall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		module, inSequencer := moduleFile(t, guests+"c/checkout.wasm"), sequenced.With(ctx)
		f := compile(t, newRuntime(t, Options{Workers: 1, MaxInstances: 1, PoolBytes: 1}), "checkout", module)
		usual, err := checkout(ctx, f, &watchedTx{Txn: shopData().Begin(), forUpdate: func(string) error {
			_, err := checkout(inSequencer, f, shopData().Begin(), "ann")
			return err
		}}, "ann")
		require.NoError(t, err)

		f = compile(t, newRuntime(t, Options{WriteFuel: int64(usual.Fuel) / 2}), "checkout", module)
		_, err = checkout(inSequencer, f, shopData().Begin(), "ann")
		require.ErrorAs(t, err, new(*api.FuelError))
		_, err = checkout(ctx, f, shopData().Begin(), "ann")
		require.NoError(t, err)
	})
}
