package wasm

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/protocol/callctx"
	"github.com/locuskv/locus/tuple"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf"
	"github.com/locuskv/locus/udf/internal/memstore"
)

// counting returns a module whose calls and runs return how many of them the instance has served.
func counting(manifest string) []byte {
	const at = 512
	count := slices.Concat(i32Const(at), i32Const(at), []byte{0x2d, 0, 0}, i32Const(1), []byte{0x6a, 0x3a, 0, 0})
	count = append(count, result(at, 1)...)
	g := plainGuest().describe(manifest).change("locus_call", func(f *guestFunc) { f.body = count })
	g.funcs = append(g.funcs, []guestFunc{
		{name: "locus_range_init", params: "iii"},
		{name: "locus_range_add", params: "ii"},
		{name: "locus_range_merge", params: "ii"},
		{name: "locus_range_encode", results: "l", body: count},
		{name: "locus_range_result", results: "l", body: count},
	}...)
	return g.bytes()
}

func asUser(name string) context.Context {
	call := *callctx.Of(ctx)
	call.User = name
	return callctx.With(ctx, &call)
}

// inPartition calls a procedure or a view of an app.
func inPartition(t testing.TB, f *Function, user, tenant string) string {
	info := udf.Info{Key: tuple.MustPack(tenant)}
	argument := []byte(`{"tenant":"` + tenant + `"}`)
	out, err := f.CallProcedure(asUser(user), memstore.Keyspaces{}.Begin(), info, f.Codec(), argument)
	require.NoError(t, err)
	return string(out.Result)
}

func TestUsersShareNoInstance(t *testing.T) {
	for _, kind := range []string{
		"pure raw", "read-only raw", "read-write raw", "range raw", "procedure raw\nkeyspace k", "view raw\nkeyspace k",
	} {
		f := compile(t, newRuntime(t, Options{}), "f", counting("locus 1\nfunction f "+kind+"\n"))
		var counts []byte
		for _, user := range []string{"ann", "ann", "bob", "", "ann", "bob"} {
			var out udf.Outcome
			var err error
			ctx := asUser(user)
			switch {
			case f.Kind() == udf.KindRange:
				out, err = f.Result(ctx, udf.CodecRaw, nil, nil)
			case f.Kind().HasKeyspaces():
				out, err = f.CallProcedure(ctx, memstore.Keyspaces{}.Begin(), udf.Info{}, udf.CodecRaw, nil)
			default:
				out, err = f.CallWrite(ctx, memstore.New(nil), udf.Info{}, udf.CodecRaw, nil)
			}
			require.NoError(t, err)
			counts = append(counts, out.Result...)
		}
		assert.Equal(t, []byte{1, 2, 1, 1, 3, 2}, counts, kind)
	}
}

const countingApp = `locus 1
app {"functions":[{"name":"f","partition":"tenant:string"},{"name":"g","partition":"tenant:string"},` +
	`{"name":"wide","partition":"tenant:string","unconfined":true}]}
function f procedure raw
function g view raw
function wide view raw
`

func TestPartitionsShareNoInstance(t *testing.T) {
	r := newRuntime(t, Options{})
	f := compile(t, r, "shop:f", counting(countingApp))
	g := compile(t, r, "shop:g", counting(countingApp))
	wide := compile(t, r, "shop:wide", counting(countingApp))

	assert.Equal(t, "\x01", inPartition(t, f, "ann", "acme"))
	assert.Equal(t, "\x01", inPartition(t, f, "ann", "globex"))
	assert.Equal(t, "\x01", inPartition(t, g, "bob", "acme"))
	assert.Equal(t, "\x01", inPartition(t, wide, "ann", "acme"), "it could leave the rows of other partitions")
	assert.Equal(t, "\x02", inPartition(t, g, "ann", "acme"), "the functions of an app share the instances of a scope")
	assert.Equal(t, "\x02", inPartition(t, f, "ann", "globex"))
}

func TestInstancesOfManyTenantsAreBounded(t *testing.T) {
	for poolBytes, want := range map[int64]int{1 << 20: 16, 1 << 30: maxIdle} {
		r := newRuntime(t, Options{PoolBytes: poolBytes})
		f := compile(t, r, "shop:f", counting(countingApp))
		for tenant := range want + 10 {
			inPartition(t, f, "", fmt.Sprint(tenant))
		}
		assert.Len(t, f.pool.idle, want)
	}
}

// TestCursorsAreSealed lists a table through tx_do, as apps and the guests in TypeScript, C and Rust do.
func TestCursorsAreSealed(t *testing.T) {
	f := doGuest(t, Options{})
	checkCursors(t, func(tx txn.Tx, cursor string) (udf.Outcome, error) {
		return f.CallProcedure(ctx, tx, udf.Info{}, udf.CodecRaw, fmt.Appendf(nil, listOneSeat, cursor))
	})
}

const listOneSeat = `{"op":"table.list","table":"box:seats","limit":1,"cursor":%q}`

// checkCursors takes a call that returns a page with one seat.
func checkCursors(t *testing.T, list func(tx txn.Tx, cursor string) (udf.Outcome, error)) {
	tx := seatsTx(t, 2, 0)
	do := func(cursor string) ([]byte, error) {
		out, err := list(tx, cursor)
		return out.Result, err
	}
	nextOf := func(text []byte, err error) string {
		require.NoError(t, err)
		var page struct{ Next string }
		require.NoError(t, json.Unmarshal(text, &page))
		return page.Next
	}

	sealed := nextOf(do(""))
	decoded, err := base64.RawURLEncoding.DecodeString(sealed)
	require.NoError(t, err)
	assert.NotContains(t, string(decoded), "acme")
	second, err := do(sealed)
	require.NoError(t, err)
	assert.Contains(t, string(second), `"seat":1`)

	plain := nextOf(doOp(tx, fmt.Appendf(nil, listOneSeat, "")))
	for _, cursor := range []string{plain, plain + `."`} {
		_, err = do(cursor)
		assert.ErrorContains(t, err, "start again without a cursor")
	}
}

// An instance for each tenant would cost TypeScript apps time and memory, and protect nothing.
func TestTenantsShareTheInstancesOfTypeScript(t *testing.T) {
	adapter := moduleFile(t, "../../cmd/locus/internal/build/jsbuild/adapter.wasm")
	require.True(t, bytes.Contains(adapter, typeScriptMark))

	customSection := append([]byte{0}, text(string(text("mark"))+string(typeScriptMark))...)
	f := compile(t, newRuntime(t, Options{}), "shop:f", append(counting(countingApp), customSection...))
	assert.Equal(t, "\x01", inPartition(t, f, "ann", "acme"))
	assert.Equal(t, "\x02", inPartition(t, f, "bob", "globex"))
}
