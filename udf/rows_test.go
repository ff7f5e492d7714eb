package udf_test

import (
	"context"
	"encoding/json"
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"testing"
	"time"
	"unsafe"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/record/columns"
	"github.com/locuskv/locus/internal/record/packed"
	"github.com/locuskv/locus/udf"
	"github.com/locuskv/locus/udf/guest"
	"github.com/locuskv/locus/udf/guest/guesttest"
	"github.com/locuskv/locus/udf/host"
)

type rowPlace struct {
	City string `json:"city"`
	Zip  *int16 `json:"zip"`
}

type rowFlags struct {
	On bool `json:"on"`
}

type wideRow struct {
	Key string `locus:"key"`
	rowFlags
	I8      int8      `json:"i8"`
	U32     uint32    `json:"u32"`
	U64     uint64    `json:"u64"`
	N       *int64    `json:"n,omitempty"`
	F32     float32   `json:"f32"`
	F       float64   `json:"f"`
	S       *string   `json:"s"`
	Home    rowPlace  `json:"home"`
	Work    *rowPlace `json:"a.b"`
	Tags    []string  `json:"tags"`
	At      time.Time `json:"at,omitzero"`
	Any     any       `json:"any"`
	Ignored chan int  `json:"-"`
}

// keepRows returns a range function that appends its rows to a slice.
func keepRows[Row any](to *[]Row, options ...udf.Option) udf.Function {
	return udf.RangeRows("rows", udf.RowAggregate[any, Row, int, int]{
		Init: func(any) (int, error) { return 0, nil },
		Add: func(_ context.Context, most int, rows []Row) (int, error) {
			*to = append(*to, rows...)
			return max(most, len(rows)), nil
		},
		Merge:  func(a, b int) (int, error) { return max(a, b), nil },
		Result: func(most int) (int, error) { return most, nil },
	}, options...)
}

func runnableOf(t *testing.T, f udf.Function) udf.Runnable {
	registry, err := udf.NewRegistry(f)
	require.NoError(t, err)
	r, _ := registry.Lookup("rows")
	return r
}

func cachedBlock(t *testing.T, run any, batch []byte) *columns.Block {
	needs, ok := run.(columns.Consumer).Needs()
	require.True(t, ok)
	b := columns.NewBuilder(needs.Fields)
	require.NoError(t, b.Add(batch))
	return &columns.Block{Len: b.Len(), Columns: b.Finish(), Load: func() ([]byte, error) { return batch, nil }}
}

// decodeRows passes records to a function as a packed batch and as a block, which must yield the same rows and log.
func decodeRows[Row any](t *testing.T, batch []byte) (rows []Row, lines []string) {
	a, err := runnableOf(t, keepRows(&rows)).NewAccumulator(t.Context(), udf.CodecJSON, nil)
	require.NoError(t, err)
	cold, cached := &host.Log{Context: t.Context()}, &host.Log{Context: t.Context()}
	require.NoError(t, a.Add(cold, batch))
	n := len(rows)
	require.NoError(t, a.(columns.Accumulator).AddBlock(cached, cachedBlock(t, a, batch)))
	require.Equal(t, rows[:n], rows[n:])
	require.Equal(t, cold.Lines(), cached.Lines())
	require.False(t, cold.Used(), "a mismatch must not prevent the caching of results")
	return rows[:n], cold.Lines()
}

func mostly[T any](rng *rand.Rand, v T) *T {
	if rng.IntN(5) == 0 {
		return nil
	}
	return &v
}

// TestRowsRoundTrip: a function gets the structs that encoding/json wrote, and can keep them while later batches arrive.
func TestRowsRoundTrip(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	text := func() string {
		return []string{"", "Oslo", "é\"\\\n<", fmt.Sprint(rng.Int()), strings.Repeat("x", rng.IntN(400))}[rng.IntN(5)]
	}
	place := func() rowPlace { return rowPlace{text(), mostly(rng, int16(rng.Uint32()))} }
	for _, n := range []int{0, 1, 4, 5, 8, 9, 3000} {
		var want []wideRow
		var batch []byte
		for i := range n {
			r := wideRow{
				Key: fmt.Sprintf("%04d", i), rowFlags: rowFlags{i%3 == 0}, I8: int8(rng.Uint32()), U32: rng.Uint32(), U64: rng.Uint64(),
				N: mostly(rng, int64(rng.Uint64())), F32: rng.Float32(), F: rng.NormFloat64(), S: mostly(rng, text()),
				Home: place(), Work: mostly(rng, place()), Tags: []string{text()}, At: time.Unix(int64(i), 0).UTC(),
				Any: []any{nil, text(), 1.5, 1e300, true, 7.0, map[string]any{"a": "b"}}[i%7],
			}
			value, err := json.Marshal(r)
			require.NoError(t, err)
			want, batch = append(want, r), packed.Append(batch, []byte(r.Key), value, 1, 0)
		}
		got, lines := decodeRows[wideRow](t, batch)
		require.Equal(t, want, got)
		require.Empty(t, lines)
	}
}

func echoRows(_ context.Context, _ any, rows []wideRow, emit func(wideRow) error) error {
	for _, r := range rows {
		if err := emit(r); err != nil {
			return err
		}
	}
	return nil
}

func init() { guest.MapRows("rows", echoRows) }

// TestRowsOfOddRecords: what is missing, null or of another type is zero, in range and map functions and in guesttest.
func TestRowsOfOddRecords(t *testing.T) {
	m, err := runnableOf(t, udf.MapRows("rows", echoRows)).NewMapping(t.Context(), udf.CodecJSON, nil)
	require.NoError(t, err)
	for _, c := range []struct {
		value      string
		want       wideRow
		mismatches int
	}{
		{`{"N":1,"s":null,"a.b":null,"a":{"b":{}}}`, wideRow{}, 0},
		{`{"n":0,"n":2,"s":"","a.b":{}}`, wideRow{N: new(int64(0)), S: new(""), Work: &rowPlace{}}, 0},
		{`{"n":1e2,"i8":-128.0,"f":3,"u64":18446744073709551615}`, wideRow{N: new(int64(100)), I8: -128, F: 3, U64: math.MaxUint64}, 0},
		{`{"n":"1","s":1,"on":1,"f":true,"a.b":[]}`, wideRow{}, 5},
		{`{"n":1.5,"i8":128,"u32":-1,"f32":1e39,"f":1e999,"u64":18446744073709551616}`, wideRow{}, 6},
		{`{"n":9223372036854775808,"u32":4294967296,"u64":-1}`, wideRow{}, 3},
		{`{"tags":["a",1],"at":"noon"}`, wideRow{}, 1},
		{`[1]`, wideRow{}, 16},
	} {
		c.want.Key = "k"
		batch := packed.Append(nil, []byte("k"), []byte(c.value), 1, 0)
		got, lines := decodeRows[wideRow](t, batch)
		require.Equal(t, []wideRow{c.want}, got, c.value)
		require.Len(t, lines, c.mismatches, c.value)

		want, err := json.Marshal(c.want)
		require.NoError(t, err)
		outputs, err := m.Map(t.Context(), batch)
		require.NoError(t, err)
		require.Equal(t, [][]byte{want}, outputs)
		outputs, err = m.(columns.Mapping).MapBlock(t.Context(), cachedBlock(t, m, batch))
		require.NoError(t, err)
		require.Equal(t, [][]byte{want}, outputs)
		tested, err := guesttest.New(map[string]string{"k": c.value}).Map("rows", "null")
		require.NoError(t, err)
		require.Equal(t, []string{string(want)}, tested)
	}
}

// TestRowsKeepJSONText: a type that decodes itself, such as a decimal, gets the text of the record with all its digits.
func TestRowsKeepJSONText(t *testing.T) {
	type row struct {
		Raw json.RawMessage `json:"v"`
	}
	for _, text := range []string{`1.000000000000000001`, `19.90`, `1e2`, `-0`, `"\u00e9\n"`, `true`, `[1.0, 2]`} {
		got, _ := decodeRows[row](t, packed.Append(nil, []byte("k"), []byte(`{"v": `+text+` }`), 1, 0))
		require.Equal(t, text, string(got[0].Raw))
	}
}

func TestRowsReportMismatches(t *testing.T) {
	var batch []byte
	for i := range 5000 {
		value := `{"zip":1}`
		if i >= 3000 {
			value = `{"zip":"33"}`
		}
		batch = packed.Append(batch, fmt.Appendf(nil, "%04d", i), []byte(value), 1, 0)
	}
	_, lines := decodeRows[rowPlace](t, batch)
	require.Equal(t, []string{`in 2000 of the records, zip is not of type i16 and is treated as missing, for example "33" (key "3000")`}, lines)
}

// TestRowsOfLargeBlocks: a function gets a block in parts of a bounded size, and nothing of a block with a forbidden key.
func TestRowsOfLargeBlocks(t *testing.T) {
	for size, most := range map[int]string{0: "2048", 1024: "64"} {
		var batch []byte
		for i := range 2100 {
			batch = packed.Append(batch, fmt.Appendf(nil, "a/%04d", i), fmt.Appendf(nil, `{"city":"%*s"}`, size, ""), 1, 0)
		}
		var rows []rowPlace
		a, err := runnableOf(t, keepRows(&rows, udf.Reads("a/"))).NewAccumulator(t.Context(), udf.CodecJSON, nil)
		require.NoError(t, err)
		require.NoError(t, a.(columns.Accumulator).AddBlock(t.Context(), cachedBlock(t, a, batch)))
		encoded, err := a.Encode(t.Context())
		require.NoError(t, err)
		require.Equal(t, most, string(encoded))

		forbidden := cachedBlock(t, a, packed.Append(batch, []byte("b"), []byte("{}"), 1, 0))
		require.ErrorIs(t, a.(columns.Accumulator).AddBlock(t.Context(), forbidden), api.ErrPermission)
		require.Len(t, rows, 2100)
	}
}

func refusesRow[Row any](t *testing.T, want string) {
	t.Helper()
	_, err := udf.NewRegistry(keepRows[Row](nil))
	require.ErrorContains(t, err, want)
	defer func() { require.Contains(t, recover(), want) }()
	guest.MapRows("refused", func(context.Context, any, []Row, func(int) error) error { return nil })
}

func TestUnsupportedRows(t *testing.T) {
	type list struct {
		Next *list `json:"next"`
	}
	type nested struct {
		Inner struct {
			C []chan int `json:"c"`
		} `json:"inner"`
	}
	type twice struct {
		rowFlags
		Again bool `json:"on"`
	}
	type quoted struct {
		N int `json:"n,string"`
	}
	type keyed struct {
		ID int `locus:"key"`
	}
	refusesRow[int](t, "int must be a struct")
	refusesRow[struct{ time.Time }](t, "without the methods UnmarshalJSON")
	refusesRow[struct{}](t, "has no exported field")
	refusesRow[struct{ Delay int }](t, "field Delay needs a tag with its exact name")
	refusesRow[list](t, "field list.Next has the recursive type")
	refusesRow[nested](t, "field nested.Inner.C has the type []chan int")
	refusesRow[twice](t, "field twice.Again has the same JSON name as twice.rowFlags.On")
	refusesRow[quoted](t, "field quoted.N has the unsupported tag option")
	refusesRow[keyed](t, "field keyed.ID has a locus tag")
}

// TestGroups counts strings that share an address but differ, and equal strings at different addresses.
func TestGroups(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	text := fmt.Sprint(rng.Perm(500))
	want, got := map[string]int{"": 1}, map[string]*int{}
	groups := udf.NewGroups(got)
	*groups.Of("")++
	for range 20_000 {
		key := text[rng.IntN(len(text)-3):][:rng.IntN(4)]
		want[key]++
		*groups.Of(key)++
	}
	require.Len(t, got, len(want))
	for key, n := range want {
		require.Equal(t, n, *got[key], key)
	}
}

// TestGroupsCopyKeys: a key in the map does not retain the memory that it shared with other strings of its batch.
func TestGroupsCopyKeys(t *testing.T) {
	batch, got := "OsloRome", map[string]*int{}
	udf.NewGroups(got).Of(batch[:4])
	require.Contains(t, got, "Oslo")
	for key := range got {
		require.NotSame(t, unsafe.StringData(batch), unsafe.StringData(key))
	}
}
