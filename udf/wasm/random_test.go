package wasm

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/record/columns"
	"github.com/locuskv/locus/udf"
	"github.com/locuskv/locus/udf/internal/memstore"
	"github.com/locuskv/locus/udf/internal/shape"
)

// drawing returns a range or map function that draws 8 bytes in each of the given exports. It appends
// them to a list, which is its accumulator and its result. A map function emits the last 8.
func drawing(kind, lines string, from guestImport, in ...string) *guest {
	const (
		lengthAt = 512
		listAt   = 8192
	)
	length := slices.Concat(i32Const(lengthAt), []byte{0x28, 2, 0}) // i32.load
	end := slices.Concat(length, i32Const(listAt), []byte{0x6a})    // i32.add
	draw := slices.Concat(end, i32Const(8), []byte{0x10, 0})
	if from.results != "" {
		draw = append(draw, 0x1a) // drop
	}
	grow := slices.Concat(i32Const(lengthAt), length, i32Const(8), []byte{0x6a, 0x36, 2, 0}) // i32.add, i32.store
	emit := slices.Concat(end, i32Const(8), []byte{0x6b}, i32Const(8), []byte{0x10, 1, 0x1a})
	list := slices.Concat(i64Const(listAt<<32), length, []byte{0xad, 0x84}) // i64.extend_i32_u, i64.or

	g := plainGuest().describe("locus 1\nfunction f " + kind + " raw\n" + lines)
	g.memory = []byte{1, 0, 4}
	g.imports = []guestImport{from, {moduleLocus, "emit", "ii", "i"}}
	g.change("locus_alloc", func(f *guestFunc) { f.body = i32Const(1 << 16) })
	g.funcs = append(g.funcs, []guestFunc{
		{name: "locus_range_init", params: "iii", body: slices.Concat(i32Const(lengthAt), i32Const(0), []byte{0x36, 2, 0})},
		{name: "locus_range_add", params: "ii"},
		{name: "locus_range_merge", params: "ii"},
		{name: "locus_range_encode", results: "l", body: list},
		{name: "locus_range_result", results: "l", body: list},
		{name: "locus_map", params: "ii", results: "l", body: append(emit, i64Const(0)...)},
	}...)
	for _, name := range in {
		g.change(name, func(f *guestFunc) { f.body = slices.Concat(draw, grow, f.body) })
	}
	return g
}

var randomImports = []guestImport{{moduleLocus, "random", "ii", ""}, {moduleWASI, "random_get", "ii", "i"}}

// batchesOfEqualValues returns two batches that differ only in their keys.
func batchesOfEqualValues() (a, b []byte) {
	batch := func(key string) []byte {
		return memstore.New(map[string]string{key: `{"n":1}`}).Batches(udf.Span{})[0]
	}
	return batch("a"), batch("b")
}

// distinct returns the number of different draws in lists of them.
func distinct(lists ...[]byte) int {
	seen := make(map[string]bool)
	for draw := range slices.Chunk(slices.Concat(lists...), 8) {
		seen[string(draw)] = true
	}
	return len(seen)
}

// TestMapDrawsOtherValuesInEachBatch: with one seed for all batches, a map function gives many records the same UUID. A
// batch that is mapped again must get the same values, because a pipeline recomputes the outputs that it has lost.
func TestMapDrawsOtherValuesInEachBatch(t *testing.T) {
	r := newRuntime(t, Options{})
	a, b := batchesOfEqualValues()
	for _, from := range randomImports {
		for _, lines := range []string{"", "column i64 n\n"} {
			f := compile(t, r, "f", drawing("map", lines, from, "locus_map").bytes())
			page := func(argument string, batches ...[]byte) (draws [][]byte) {
				m, err := f.NewMapping(ctx, udf.CodecRaw, []byte(argument))
				require.NoError(t, err)
				defer m.Close()
				for _, batch := range batches {
					outputs, err := m.Map(ctx, batch)
					require.NoError(t, err)
					draws = append(draws, outputs...)
				}
				return draws
			}

			both := page("", a, b)
			assert.Equal(t, 3, distinct(both[0], both[1], page("other", a)[0]))
			assert.Equal(t, both[1:], page("", b))
		}
	}
}

// TestRangeDrawsOtherValuesInEachStep: the accumulators of different records, which nodes cache, must not have the same
// random values. Neither must the parts of one block, nor the merges of equal accumulators.
func TestRangeDrawsOtherValuesInEachStep(t *testing.T) {
	steps := []string{"locus_range_add", "locus_range_merge", "locus_range_result"}
	f := compile(t, newRuntime(t, Options{}), "f", drawing("range", "column i64 n\n", randomImports[0], steps...).bytes())
	a, b := batchesOfEqualValues()
	drawsOf := func(add func(udf.Accumulator) error) []byte {
		acc, err := f.NewAccumulator(ctx, udf.CodecRaw, nil)
		require.NoError(t, err)
		defer acc.Close()
		require.NoError(t, add(acc))
		draws, err := acc.Encode(ctx)
		require.NoError(t, err)
		return draws
	}

	ofBatch := func(batch []byte) []byte {
		return drawsOf(func(acc udf.Accumulator) error { return acc.Add(ctx, batch) })
	}
	assert.Equal(t, 2, distinct(ofBatch(a), ofBatch(b), ofBatch(a)))

	ofBlock := func(start string) []byte {
		return drawsOf(func(acc udf.Accumulator) error {
			blocks := acc.(columns.Accumulator)
			block := blockOf(t, blocks, slices.Repeat(a, 5000)) // enough for three parts
			block.Start = []byte(start)
			return blocks.AddBlock(ctx, block)
		})
	}
	assert.Equal(t, 6, distinct(ofBlock("a"), ofBlock("b")))

	out, err := f.Result(ctx, udf.CodecRaw, nil, [][]byte{{1}, {1}})
	require.NoError(t, err)
	assert.Equal(t, 3, distinct(out.Result))
}

// TestDrawingInInitWarns: init has no records, so a generator that it seeds repeats itself in each part of the span.
func TestDrawingInInitWarns(t *testing.T) {
	r := newRuntime(t, Options{})
	batch, _ := batchesOfEqualValues()
	for export, warnings := range map[string]int{"locus_range_init": 1, "locus_range_add": 0} {
		log := &shape.CallLog{Context: ctx}
		f := compile(t, r, "f", drawing("range", "", randomImports[0], export).bytes())
		acc, err := f.NewAccumulator(log, udf.CodecRaw, nil)
		require.NoError(t, err)
		require.NoError(t, acc.Add(log, batch))
		acc.Close()
		assert.Len(t, log.Warnings(), warnings, export)
	}
}
