package tuple_test

import (
	"bytes"
	"cmp"
	"encoding/hex"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/tuple"
)

func pick[T any](r *rand.Rand, choices ...T) T { return choices[r.IntN(len(choices))] }

// randomElement returns an element as Unpack would. It favours boundaries, so that equal and adjacent values are common.
func randomElement(r *rand.Rand) any {
	text := make([]byte, r.IntN(4))
	for i := range text {
		text[i] = pick[byte](r, 0, 1, 'a', 0xff)
	}
	integer := pick(r, int64(r.Uint64())>>r.IntN(64), pick[int64](r, 1, -1)<<(8*r.IntN(8))+r.Int64N(3)-1, math.MinInt64, math.MaxInt64)
	float := pick(r, math.Float64frombits(r.Uint64()), 0, math.Copysign(0, -1), math.NaN(), math.Inf(1), math.Inf(-1), 5e-324, -5e-324)
	var id tuple.UUID
	copy(id[pick(r, 0, 13):], text)
	instant := time.Unix(integer>>8, pick(r, 0, 999_999_999, r.Int64N(1e9))).In(time.FixedZone("", 3600*r.IntN(3)))
	return pick[any](r, nil, r.IntN(2) == 0, integer, r.Uint64()|1<<63, float, instant, id, text, string(text))
}

func randomTuple(r *rand.Rand) (t tuple.Tuple) {
	for range r.IntN(3) {
		t = append(t, randomElement(r))
	}
	return t
}

// compare is the documented order of elements, written without the encoding.
func compare(a, b any) int {
	rank := func(e any) int {
		return slices.Index([]bool{e == nil, is[bool](e), is[int64](e), is[uint64](e), is[float64](e),
			is[time.Time](e), is[tuple.UUID](e), is[[]byte](e), is[string](e)}, true)
	}
	if c := cmp.Compare(rank(a), rank(b)); c != 0 {
		return c
	}
	switch a := a.(type) {
	case bool:
		number := map[bool]int{true: 1}
		return number[a] - number[b.(bool)]
	case int64:
		return cmp.Compare(a, b.(int64))
	case uint64:
		return cmp.Compare(a, b.(uint64))
	case float64:
		return cmp.Compare(a, b.(float64))
	case time.Time:
		return a.Compare(b.(time.Time))
	case tuple.UUID:
		return cmp.Compare(a.String(), b.(tuple.UUID).String())
	case []byte:
		return bytes.Compare(a, b.([]byte))
	case string:
		return cmp.Compare(a, b.(string))
	}
	return 0
}

func is[T any](e any) bool {
	_, ok := e.(T)
	return ok
}

func TestOrderSpansAndRoundTrip(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	for range 50_000 {
		shared := randomTuple(r)
		a, b := slices.Concat(shared, randomTuple(r)), slices.Concat(shared, randomTuple(r))
		packedA, packedB := tuple.MustPack(a...), tuple.MustPack(b...)
		if got, want := bytes.Compare(packedA, packedB), slices.CompareFunc(a, b, compare); got != want {
			t.Fatalf("%#v and %#v compare as %d, but their encodings as %d", a, b, want, got)
		}
		if back, err := tuple.Unpack(packedA); err != nil || slices.CompareFunc(a, back, compare) != 0 {
			t.Fatalf("%#v was unpacked as %#v, %v", a, back, err)
		}
		start, end, err := tuple.Span(a...)
		require.NoError(t, err)
		inside := bytes.Compare(start, packedB) <= 0 && bytes.Compare(packedB, end) < 0
		if extends := len(b) >= len(a) && slices.CompareFunc(a, b[:len(a)], compare) == 0; inside != extends {
			t.Fatalf("the span of %#v contains %#v: %t", a, b, inside)
		}
	}
}

func TestUnpackAcceptsOnlyWhatPackProduces(t *testing.T) {
	r := rand.New(rand.NewPCG(3, 4))
	accepted := 0
	const inputs = 50_000
	for range inputs {
		b := append(tuple.MustPack(randomTuple(r)...), byte(r.Uint32()))
		for range pick(r, 0, 1, 2, 2*len(b)) {
			b[r.IntN(len(b))] = pick(r, 0, 0xff, byte(r.Uint32()))
		}
		b = b[:1+r.IntN(len(b))]
		elements, err := tuple.Unpack(b)
		if err != nil {
			require.ErrorIs(t, err, tuple.ErrMalformed)
			continue
		}
		accepted++
		require.Equal(t, b, tuple.MustPack(elements...))
	}
	require.NotZero(t, accepted)
	require.Less(t, accepted, inputs)
}

// Keys are stored, so these bytes must never change.
func TestGoldenBytes(t *testing.T) {
	type name string
	type id [16]byte
	for want, elements := range map[string][]any{
		"01":                                  {nil},
		"02":                                  {false},
		"03":                                  {true},
		"18":                                  {0, uint8(0)},
		"19 ff":                               {255, uint8(255), int16(255)},
		"1a 0100":                             {256},
		"17 fe":                               {-1, int8(-1)},
		"16 feff":                             {-256},
		"10 7fffffffffffffff":                 {int64(math.MinInt64)},
		"20 ffffffffffffffff":                 {uint64(math.MaxUint64)},
		"28 0000000000000000":                 {math.NaN()},
		"28 4007ffffffffffff":                 {-1.5},
		"28 8000000000000000":                 {0.0, math.Copysign(0, -1)},
		"28 bff8000000000000":                 {1.5, float32(1.5)},
		"30 8000000000000001 00000002":        {time.Unix(1, 2), time.Unix(1, 2).In(time.FixedZone("", 3600))},
		"30 7fffffffffffffff 00000000":        {time.Unix(-1, 0)},
		"38 01020000000000000000000000000000": {tuple.UUID{1, 2}, id{1, 2}},
		"40 0001":                             {[]byte{}, []byte(nil)},
		"41 61 00ff 62 0001":                  {"a\x00b", name("a\x00b")},
	} {
		for _, e := range elements {
			require.Equal(t, strings.ReplaceAll(want, " ", ""), hex.EncodeToString(tuple.MustPack(e)), "%#v", e)
		}
	}
}

func TestUnsupportedTypesAreNamed(t *testing.T) {
	for _, e := range []any{new(int), []int{1}, [4]byte{}, struct{}{}, tuple.Tuple{1}} {
		_, err := tuple.Pack("a", e)
		require.ErrorContains(t, err, "element 1 has the unsupported type")
		_, _, err = tuple.Span(e)
		require.Error(t, err)
		require.Panics(t, func() { tuple.MustPack(e) })
	}
}

func TestCut(t *testing.T) {
	elements := []any{nil, true, 0, -300, uint64(math.MaxUint64), 1.5, time.Unix(1, 0), tuple.UUID{0, 1}, []byte{0, 1}, "a\x00\x01", ""}
	packed := tuple.MustPack(elements...)
	for n := range len(elements) + 1 {
		want := tuple.MustPack(elements[:n]...)
		first, rest, ok := tuple.Cut(packed, n)
		require.True(t, ok)
		require.Equal(t, []string{string(want), string(packed[len(want):])}, []string{string(first), string(rest)})
		for short := range len(want) {
			_, _, ok = tuple.Cut(packed[:short], n)
			require.False(t, ok, "%d elements in %d bytes", n, short)
		}
	}
}
