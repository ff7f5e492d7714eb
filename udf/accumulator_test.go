package udf_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"math"
	"math/big"
	"net/netip"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/record/packed"
	"github.com/locuskv/locus/udf"
)

// Types of accumulators. Those that lose all of their data as JSON have a comment that says so.
type (
	hidden struct{ n int } // lost
	mixed  struct {
		N       int
		scratch []byte
	}
	locked struct {
		sync.Mutex
		Mu sync.Mutex
		N  int
	}
	onlyLocked struct { // lost
		sync.Mutex
		n int
	}
	nested struct { // lost: the values of ByDay
		N     int
		ByDay map[string]hidden
	}
	embeds  struct{ mixed }
	list    struct{ Next *list } // a recursive type
	encoded struct{ n int }
	byValue struct{ n int } // lost as a value, because the methods belong to the pointer

	// Types that lose some of their exported fields.
	mean struct {
		N    int     `json:"-"`
		Mean float64 `json:"mean"`
	}
	last struct { // has the methods of time.Time, which leave out N
		time.Time
		N int
	}
	seen struct {
		netip.Addr
		N int
	}
	sums struct {
		*big.Int
		N int
	}
	sameNames struct {
		Base
		Other
	}
	Other    struct{ N int }
	shadowed struct {
		Base
		N int
	}
	Base       struct{ N int }
	twoMethods struct { // the methods of its fields hide each other, so JSON uses neither
		encoded
		encodedToo
		N int
	}
	encodedToo struct{ n int }
	taggedTime struct { // a tag does not hide the methods
		time.Time `json:"t"`
		N         int
	}

	// Types that lose only what is of no use to other nodes.
	onlyTime struct {
		time.Time
		cache map[string]int
	}
	node struct {
		Below []*node
		Above *node    `json:"-"`
		Ready chan int `json:"-"`
		Seen  hidden   `json:"-"`
	}
	ownMethods struct {
		time.Time
		N int
	}
	tagged struct {
		A int `json:"n"`
		N int `json:"N"`
	}
)

// Only what encoding/json does to these fields matters.
var _ = []any{hidden{}.n, mixed{}.scratch, (&onlyLocked{}).n, onlyTime{}.cache, twoMethods{}.encoded, twoMethods{}.encodedToo, encodedToo{}.n}

func (o ownMethods) MarshalJSON() ([]byte, error)    { return json.Marshal(o.N) }
func (o *ownMethods) UnmarshalJSON(b []byte) error   { return json.Unmarshal(b, &o.N) }
func (o ownMethods) MarshalBinary() ([]byte, error)  { return json.Marshal(o.N) }
func (o *ownMethods) UnmarshalBinary(b []byte) error { return json.Unmarshal(b, &o.N) }

func (e encoded) MarshalJSON() ([]byte, error)     { return json.Marshal(e.n) }
func (e *encoded) UnmarshalJSON(b []byte) error    { return json.Unmarshal(b, &e.n) }
func (e encodedToo) MarshalJSON() ([]byte, error)  { return json.Marshal(e.n) }
func (e *encodedToo) UnmarshalJSON(b []byte) error { return json.Unmarshal(b, &e.n) }
func (e *byValue) MarshalBinary() ([]byte, error)  { return []byte{byte(e.n)}, nil }
func (e *byValue) UnmarshalBinary(b []byte) error  { e.n = int(b[0]); return nil }

func ranged[Acc any]() udf.Function {
	return udf.Range("f", udf.Aggregate[any, Acc, int]{
		Init:   func(any) (a Acc, err error) { return a, nil },
		Add:    func(_ context.Context, a Acc, _ udf.Batch) (Acc, error) { return a, nil },
		Merge:  func(a, _ Acc) (Acc, error) { return a, nil },
		Result: func(Acc) (int, error) { return 0, nil },
	})
}

// TestLostAccumulators: a type that loses all of its data between nodes is refused when the function is declared. Every
// run would return a wrong result without an error.
func TestLostAccumulators(t *testing.T) {
	const export = `: JSON carries exported fields only, and udf_test.hidden has none. Export the field, or give udf_test.hidden the methods MarshalJSON and UnmarshalJSON`
	for name, c := range map[string]struct {
		f    udf.Function
		want string
	}{
		"itself":        {ranged[hidden](), `udf: function "f": accumulator: the field n of udf_test.hidden would be lost between nodes` + export},
		"a pointer":     {ranged[*hidden](), "the field n of udf_test.hidden would be lost"},
		"in a map":      {ranged[map[string]hidden](), "the field n of udf_test.hidden would be lost"},
		"in a list":     {ranged[[]*hidden](), "the field n of udf_test.hidden would be lost"},
		"beside a lock": {ranged[onlyLocked](), "the field n of udf_test.onlyLocked would be lost"},
		"in a field":    {ranged[nested](), "needed only while records are added, give it the tag `json:\"-\"`"},
		"a channel":     {ranged[chan int](), "accumulator: codec json can't carry chan int"},
		"by value":      {ranged[byValue](), "Use *udf_test.byValue instead, whose methods encode it"},
		"a tag":         {ranged[mean](), "the field N of udf_test.mean would be lost between nodes: its tag leaves it out of JSON. Change the tag, or give udf_test.mean the methods MarshalBinary and UnmarshalBinary; if the field is needed only while records are added, unexport it"},
		"a tag, in map": {ranged[map[string]*mean](), "give udf_test.mean the methods MarshalJSON and UnmarshalJSON"},
		"a time":        {ranged[last](), "the field N of udf_test.last would be lost between nodes: udf_test.last is encoded by the methods of its embedded field Time. Give that field a name, or give udf_test.last"},
		"times in map":  {ranged[map[string]last](), "the field N of udf_test.last would be lost"},
		"an address":    {ranged[*seen](), "the field N of udf_test.seen would be lost"},
		"a big integer": {ranged[sums](), "the field N of udf_test.sums would be lost"},
		"same names":    {ranged[sameNames](), `the field N of udf_test.Base would be lost between nodes: another field has the name "N" in JSON, too. Give it another name`},
		"shadowed":      {ranged[shadowed](), `the field N of udf_test.Base would be lost between nodes: another field has the name "N"`},
		"tagged time":   {ranged[taggedTime](), "the field N of udf_test.taggedTime would be lost"},
		"two methods":   {ranged[twoMethods](), "the field encoded of udf_test.twoMethods would be lost"},
	} {
		_, err := udf.NewRegistry(c.f)
		require.ErrorContains(t, err, c.want, name)
	}
	for name, f := range map[string]udf.Function{
		"scratch": ranged[mixed](), "locks": ranged[*locked](), "embedded": ranged[embeds](), "recursive": ranged[list](), "no fields": ranged[map[string]struct{}](),
		"methods": ranged[map[string]encoded](), "methods of the pointer": ranged[*byValue](), "any": ranged[any](), "numbers": ranged[map[int][]float64](),
		"only a time": ranged[onlyTime](), "not for others": ranged[node](), "methods of its own": ranged[ownMethods](), "own, in a map": ranged[map[string]ownMethods](), "upper and lower": ranged[tagged](),
	} {
		_, err := udf.NewRegistry(f)
		require.NoError(t, err, name)
	}
}

// overRanges runs a range function over ranges of records and merges their accumulators.
func overRanges(t *testing.T, f udf.Function, ranges ...[]string) (string, error) {
	t.Helper()
	r := runnable(t, f)
	var accs [][]byte
	for _, keys := range ranges {
		a, err := r.NewAccumulator(ctx, udf.CodecJSON, nil)
		require.NoError(t, err)
		defer a.Close()
		var batch []byte
		for _, key := range keys {
			batch = packed.Append(batch, []byte(key), []byte(key), 1, 0)
		}
		if len(batch) > 0 {
			require.NoError(t, a.Add(ctx, batch))
		}
		acc, err := a.Encode(ctx)
		if err != nil {
			return "", err
		}
		accs = append(accs, acc)
	}
	merged, err := r.Merge(ctx, udf.CodecJSON, nil, accs[:len(accs)/2])
	require.NoError(t, err)
	out, err := r.Result(ctx, udf.CodecJSON, nil, append([][]byte{merged.Result}, accs[len(accs)/2:]...))
	return string(out.Result), err
}

// collect returns a range function that has one accumulator of any type, which Add replaces.
func collect[Acc any](add func(Acc, string) Acc) udf.Function {
	return udf.Range("f", udf.Aggregate[any, Acc, int]{
		Init: func(any) (a Acc, err error) { return a, nil },
		Add: func(_ context.Context, a Acc, b udf.Batch) (Acc, error) {
			for key := range b.All() {
				a = add(a, string(key))
			}
			return a, nil
		},
		Merge:  func(a, _ Acc) (Acc, error) { return a, nil },
		Result: func(Acc) (int, error) { return 1, nil },
	})
}

type textKey string

func (k textKey) MarshalText() ([]byte, error)  { return []byte("k" + k), nil }
func (k *textKey) UnmarshalText(b []byte) error { *k = textKey(b[1:]); return nil }

// TestAccumulatorTexts: JSON replaces bytes that are not UTF-8, so different texts become the same one. That is an
// error, wherever in an accumulator the text is.
func TestAccumulatorTexts(t *testing.T) {
	type record struct {
		Name string
		more map[string]int
	}
	functions := map[string]udf.Function{
		"a key":       collect(func(_ map[string]int, key string) map[string]int { return map[string]int{key: 1} }),
		"a field":     collect(func(_ []record, key string) []record { return []record{{Name: key}} }),
		"any":         collect(func(_ any, key string) any { return map[string]any{"a": []any{key}} }),
		"MarshalText": collect(func(_ []textKey, key string) []textKey { return []textKey{textKey(key)} }),
	}
	for name, f := range functions {
		_, err := overRanges(t, f, []string{"a\x80"})
		require.ErrorContains(t, err, `a\x80" is not UTF-8, and JSON would replace bytes of it. Keep such bytes in a []byte or`, name)
		_, err = overRanges(t, f, []string{`\ufffd`, "\ufffd"})
		require.NoError(t, err, name)
	}
	for name, f := range map[string]udf.Function{
		"bytes":           collect(func(_ [][]byte, key string) [][]byte { return [][]byte{[]byte(key)} }),
		"stored JSON":     collect(func(json.RawMessage, string) json.RawMessage { return json.RawMessage(`"\ufffd"`) }),
		"not in the JSON": collect(func(_ record, key string) record { return record{Name: `\ufffd`, more: map[string]int{key: 1}} }),
	} {
		_, err := overRanges(t, f, []string{"a\x80"})
		require.NoError(t, err, name)
	}
}

// longest returns a function for the longest key that begins with "k". Its neutral accumulator can't be written as
// JSON.
func longest(least float64) udf.Function {
	return udf.Range("longest", udf.Aggregate[any, float64, float64]{
		Init: func(any) (float64, error) { return least, nil },
		Add: func(_ context.Context, most float64, b udf.Batch) (float64, error) {
			for key := range b.All() {
				if bytes.HasPrefix(key, []byte("k")) && !(most > float64(len(key))) {
					most = float64(len(key))
				}
			}
			return most, nil
		},
		Merge:  func(a, b float64) (float64, error) { return max(a, b), nil },
		Result: func(most float64) (float64, error) { return most, nil },
	})
}

// TestInfiniteNeutral: a function whose neutral accumulator is infinite also works if a range has no records, or none
// that it uses. It would fail or not by how the data is split into ranges.
func TestInfiniteNeutral(t *testing.T) {
	for _, ranges := range [][][]string{
		{{"k1", "k22"}}, {{"k1"}, {}, {"k22"}}, {{}, {}, {}, {"k22"}}, {{"k22"}, {}}, {{"other"}, {"k22", "k1"}}, {{"k22"}, {"other"}, {}},
	} {
		got, err := overRanges(t, longest(math.Inf(-1)), ranges...)
		require.NoError(t, err, ranges)
		require.Equal(t, "3", got, ranges)
	}
	got, err := overRanges(t, longest(math.NaN()), []string{}, []string{"k22"})
	require.NoError(t, err)
	require.Equal(t, "3", got)

	_, err = overRanges(t, longest(math.Inf(-1)), []string{})
	require.ErrorContains(t, err, "json: unsupported value: -Inf: JSON has neither infinities nor NaN")
	_, err = overRanges(t, collect(func(map[string]float64, string) map[string]float64 { return map[string]float64{"a": math.Inf(1)} }), []string{"k"})
	require.ErrorContains(t, err, "the accumulator can't be sent: json: unsupported value: +Inf: JSON has neither infinities nor NaN; use a *float64 that is nil until there is a value")
}

// TestIntegersInAccumulators: an integer above 2^53 in an any reaches the other node unchanged.
func TestIntegersInAccumulators(t *testing.T) {
	f := udf.Range("f", udf.Aggregate[any, map[string]any, any]{
		Init: func(any) (map[string]any, error) { return map[string]any{"first": int64(math.MaxInt64)}, nil },
		Add:  func(_ context.Context, a map[string]any, _ udf.Batch) (map[string]any, error) { return a, nil },
		Merge: func(a, b map[string]any) (map[string]any, error) {
			if a["first"] != b["first"] {
				return nil, errors.New("they differ")
			}
			return a, nil
		},
		Result: func(a map[string]any) (any, error) { return a["first"], nil },
	})
	got, err := overRanges(t, f, []string{"a"}, []string{"b"}, []string{"c"})
	require.NoError(t, err)
	require.Equal(t, "9223372036854775807", got)
}
