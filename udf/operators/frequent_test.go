package operators

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/record/packed"
)

// streams generate sequences of values: random ones with different skews, and sequences that are difficult for a
// summary.
var streams = map[string]func(r *rand.Rand, n int) []int{
	"few values": func(r *rand.Rand, n int) []int { return drawn(n, func(int) int { return r.IntN(frequentRoom) }) },
	"uniform":    func(r *rand.Rand, n int) []int { return drawn(n, func(int) int { return r.IntN(n) }) },
	"skewed": func(r *rand.Rand, n int) []int {
		z := rand.NewZipf(r, 1.1, 1, 1<<40)
		return drawn(n, func(int) int { return int(z.Uint64()) })
	},
	"all different": func(_ *rand.Rand, n int) []int { return drawn(n, func(i int) int { return i }) },
	// Each value returns right after its counter has been dropped.
	"in a circle": func(_ *rand.Rand, n int) []int { return drawn(n, func(i int) int { return i % (frequentRoom + 1) }) },
	// The frequent value comes first, and all later values reduce its counter.
	"drowned": func(_ *rand.Rand, n int) []int { return drawn(n, func(i int) int { return max(i, n/10) }) },
	// The frequent value comes late, when all counters are taken.
	"late": func(_ *rand.Rand, n int) []int { return drawn(n, func(i int) int { return min(i, 9*n/10) }) },
	// All values are equally frequent, and there is one more than a reduction keeps.
	"one too many": func(r *rand.Rand, n int) []int {
		list := drawn(n, func(i int) int { return i % (frequentKept + 1) })
		return append(list, drawn(frequentRoom, func(i int) int { return n + i })...)
	},
	// Values that are in no part frequent enough to be kept there.
	"never quite": func(_ *rand.Rand, n int) []int {
		return drawn(n, func(i int) int {
			if i%4 == 0 {
				return i / 4 % (frequentKept + 2)
			}
			return n + i
		})
	},
}

func drawn(n int, value func(i int) int) []int {
	list := make([]int, n)
	for i := range list {
		list[i] = value(i)
	}
	return list
}

// summaryOf returns the summary of a list of values, and checks the memory that the summary reports.
func summaryOf(t *testing.T, list []int) *frequent {
	t.Helper()
	q, memory := newFrequent(), 0
	for _, v := range list {
		memory += q.add(integer(int64(v)))
		if len(q.counters) > frequentRoom {
			t.Fatalf("there are %d counters", len(q.counters))
		}
	}
	require.Equal(t, accounted(q), memory)
	return q
}

func accounted(q *frequent) (memory int) {
	for _, c := range q.counters {
		memory += counterSize + len(c.value)
	}
	return memory
}

// joined merges summaries in a random tree, with each one encoded and decoded as between nodes.
func joined(t *testing.T, r *rand.Rand, parts []*frequent) *frequent {
	t.Helper()
	for len(parts) > 1 {
		i, j := r.IntN(len(parts)), r.IntN(len(parts)-1)
		if j >= i {
			j++
		}
		into, from := decoded(t, parts[i]), decoded(t, parts[j])
		before := accounted(into)
		grown := into.merge(from)
		require.Equal(t, accounted(into)-before, grown)
		require.LessOrEqual(t, len(into.counters), frequentRoom)
		parts[i] = into
		parts = slices.Delete(parts, j, j+1)
	}
	return parts[0]
}

// decoded returns a summary after it has been encoded and decoded, ready for more values.
func decoded(t *testing.T, q *frequent) *frequent {
	t.Helper()
	d := newDecoder(q.append(nil))
	read, out := new(frequent), newFrequent()
	read.read(d)
	require.False(t, d.Failed())
	require.Empty(t, d.Rest())
	out.merge(read)
	return out
}

// TestFrequentReduction: a reduction subtracts no more than necessary.
func TestFrequentReduction(t *testing.T) {
	q := newFrequent()
	for i := range frequentRoom + 1 {
		n := 1
		if i < frequentKept {
			n = 100
		}
		for range n {
			q.add(integer(int64(i)))
		}
	}
	require.Len(t, q.counters, frequentKept)
	require.EqualValues(t, 1, q.lost)
	require.Equal(t, uint64(99), q.top(1).list[0].n)
}

// TestFrequentMerge: merging is symmetric to the byte, even if counters are dropped, and the answer has all frequent
// values.
func TestFrequentMerge(t *testing.T) {
	for name, stream := range streams {
		r := rand.New(rand.NewPCG(1, 8))
		a, b := summaryOf(t, stream(r, 7000)), summaryOf(t, stream(r, 9000))
		ab, ba := decoded(t, a), decoded(t, b)
		ab.merge(decoded(t, b))
		ba.merge(decoded(t, a))
		require.Equal(t, ab.append(nil), ba.append(nil), name)
	}
	q := newFrequent()
	for i := range 100_000 {
		q.add(integer(int64(i)))
		if i%500 == 0 { // one in five hundred is twice the maximum error
			q.add(textOf([]byte("often")))
		}
	}
	require.Equal(t, "often", string(q.top(1).list[0].value.text))
}

// TestTopK: topk counts all scalars. Equal numbers are one value, nulls don't count, and ties are in the order of the
// values.
func TestTopK(t *testing.T) {
	var batch []byte
	for i, v := range []string{`1`, `1.0`, `"a"`, `true`, `2.5`, `null`, `[1]`, `"b"`, `"b"`, `1e0`, `"\u00fc"`} {
		batch = packed.Append(batch, fmt.Appendf(nil, "%d", i), []byte(`{"v":`+v+`}`), 1, 0)
	}
	got := answer(t, Query{Aggregates: []string{"topk( v , 3 ) as most, topk(v, 100), topk(missing, 1), count(v)"}}, batch)
	require.Equal(t, api.QueryColumn{Name: "most", CountError: 0.001}, got.Columns[0])
	require.Equal(t, api.QueryColumn{Name: "count(v)"}, got.Columns[3])
	row := got.Rows[0]
	require.JSONEq(t, `{"values":[{"value":1,"count":3},{"value":"b","count":2},{"value":true,"count":1}],"error":0}`, string(row[0]))
	require.JSONEq(t, `{"values":[{"value":1,"count":3},{"value":"b","count":2},{"value":true,"count":1},{"value":2.5,"count":1},`+
		`{"value":"a","count":1},{"value":"ü","count":1}],"error":0}`, string(row[1]))
	require.JSONEq(t, `{"values":[],"error":0}`, string(row[2]))
	require.Equal(t, []api.QuerySkipped{{Expression: "v", Records: 1}}, got.Skipped, "a list is no scalar")
	got = answer(t, Query{Aggregates: []string{"topk(key, 1)"}}, packed.Append(nil, []byte{0xff}, nil, 1, 0))
	require.JSONEq(t, `{"values":[{"value":{"base64":"/w=="},"count":1}],"error":0}`, string(got.Rows[0][0]))
	got = answer(t, Query{Aggregates: []string{"topk(key contains 'a, b' ? 1 : 2, 1)"}}, packed.Append(nil, []byte("a, b"), nil, 1, 0))
	require.JSONEq(t, `{"values":[{"value":1,"count":1}],"error":0}`, string(got.Rows[0][0]))
}

// FuzzFrequent: any bytes are either refused or decode to a summary that encodes to the same bytes. Merged into a
// full summary, it stays within the bound on counters.
func FuzzFrequent(f *testing.F) {
	full := newFrequent()
	for i := range frequentRoom {
		full.add(integer(int64(i)))
	}
	encoded := full.append(nil)
	small := newFrequent()
	for _, v := range []value{integer(-5), number(2.5), textOf([]byte("x")), textOf(nil), yes, no, integer(-5)} {
		small.add(v)
	}
	f.Add(small.append(nil))
	f.Add(newFrequent().append(nil))
	f.Add(encoded)
	f.Fuzz(func(t *testing.T, b []byte) {
		var q, again frequent
		d := newDecoder(b)
		q.read(d)
		if d.Failed() {
			return
		}
		once := q.append(nil)
		d = newDecoder(once)
		again.read(d)
		require.False(t, d.Failed())
		require.Empty(t, d.Rest())
		require.Equal(t, once, again.append(nil))
		into := newFrequent()
		d = newDecoder(encoded)
		var other frequent
		other.read(d)
		into.merge(&other)
		into.merge(&q)
		require.LessOrEqual(t, len(into.counters), frequentRoom)
		into.top(MaxTopK).appendJSON(nil)
	})
}

// TestDeepJSON: a list that is nested more deeply than encoding/json can read becomes null, because otherwise clients
// could not decode any of the result.
func TestDeepJSON(t *testing.T) {
	for depth, want := range map[int]bool{maxJSONDepth: true, maxJSONDepth + 1: false} {
		text := strings.Repeat("[", depth) + strings.Repeat("]", depth)
		out := value{kind: kindJSON, text: []byte(text)}.appendJSON(nil)
		require.True(t, json.Valid(out))
		require.Equal(t, want, string(out) == text, depth)
	}
}
