package wasm

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/examples/flights"
	"github.com/locuskv/locus/internal/record/columns"
	"github.com/locuskv/locus/internal/record/packed"
	"github.com/locuskv/locus/udf"
	"github.com/locuskv/locus/udf/internal/memstore"
)

// blockOf returns a packed batch as the scan cache would pass it to a function.
func blockOf(t testing.TB, c columns.Consumer, batch []byte) *columns.Block {
	needs, ok := c.Needs()
	require.True(t, ok)
	b := columns.NewBuilder(needs.Fields)
	require.NoError(t, b.Add(batch))
	return &columns.Block{Len: b.Len(), Columns: b.Finish(), Load: func() ([]byte, error) { return batch, nil }}
}

// TestColumnsInCAndRust: both SDKs read the same columns, from packed batches and from cached blocks.
func TestColumnsInCAndRust(t *testing.T) {
	batch := memstore.New(map[string]string{
		"r/1": `{"s":"a\u0062","a.b":[1,2],"o":{"n":-3},"b":true}`,
		"r/2": `{"s":5,"a.b":"x","o":{"n":2.5},"b":null}`,
		"r/3": `{"s":"ab","o":{"n":128},"b":false}`,
		"r/4": `text`,
	}).Batches(udf.Span{})[0]
	want := bytes.Fields([]byte(`r/1 ab [1,2] -3 1 -30   r/2 ! "x" ! - 25   r/3 ab - ! 0 1280   r/4 ! ! ! ! !`))
	for _, language := range []string{"c", "rust"} {
		f := example(t, "columns", moduleFile(t, "testdata/columns_"+language+".wasm"))
		require.True(t, f.HasColumns())
		m, err := f.NewMapping(ctx, udf.CodecRaw, nil)
		require.NoError(t, err)
		got, err := m.Map(ctx, batch)
		require.NoError(t, err)
		require.Equal(t, want, got, language)
		blocks := m.(columns.Mapping)
		got, err = blocks.MapBlock(ctx, blockOf(t, blocks, batch))
		require.NoError(t, err)
		require.Equal(t, want, got, language)
		_, err = blocks.MapBlock(ctx, blockOf(t, blocks, packed.Append(batch, []byte("secret"), []byte("{}"), 1, 0)))
		require.ErrorIs(t, err, api.ErrPermission)
		m.Close()
	}
}

// TestBlocksFitTheFuel: a function whose fuel is ample for each packed batch also gets through a block of many batches.
func TestBlocksFitTheFuel(t *testing.T) {
	var batch []byte
	for i := range 100 {
		batch = packed.Append(batch, []byte{byte(i)}, []byte(`{"origin":"LAS","delay":5}`), 1, 0)
	}
	f := example(t, flights.FunctionName, flights.Module)
	a, err := f.begin(ctx, udf.KindRange, udf.CodecJSON, nil)
	require.NoError(t, err)
	defer a.Close()
	block := blockOf(t, a, bytes.Repeat(batch, 20))
	require.NoError(t, a.AddBlock(ctx, block)) // allocates the guest's buffers
	before := a.Fuel()
	require.NoError(t, a.AddBlock(ctx, block))

	defer func(fuel uint64) { f.entry.Limits.Fuel = fuel }(f.entry.Limits.Fuel)
	f.entry.Limits.Fuel = (a.Fuel() - before) * 3 / 4
	require.NoError(t, a.AddBlock(ctx, blockOf(t, a, batch)))
	require.NoError(t, a.AddBlock(ctx, block))
}
