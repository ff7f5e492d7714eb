package operators

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/locuskv/locus/internal/record/packed"
)

// generator makes random records with the fields a, b, c and d, and random queries of them.
type generator struct{ *rand.Rand }

func (g generator) pick(list ...string) string { return list[g.IntN(len(list))] }

var (
	someIntegers = []string{"0", "1", "2", "3", "-1", "-7", "15", "300", "70000"}
	someFloats   = []string{"0.5", "-2.5", "1.0", "-0.0", "3.0", "1e300", "9007199254740992.0"}
	someExtremes = []string{"9223372036854775807", "-9223372036854775808", "9007199254740993", "4611686018427387904", "3037000500"}
	someStrings  = []string{`"a"`, `"ab"`, `"Ab"`, `""`, `"15"`, `"2.5"`, `"Zürich"`, `"2001-01-02"`, `"q\"\u0041"`}
	someOddities = []string{"", "null", "true", "[1,\"a\"]", "[]", `{"x":2}`, "18446744073709551615", "18446744073709551614", "1e999"}
	someNumbers  = slices.Concat(someIntegers, someFloats, someExtremes)
)

// records returns a batch in which each field draws from a pool that changes now and then. So some columns have one type
// or value, and others have many. An empty value stands for a missing field.
func (g generator) records(n int) (batch []byte) {
	pools := [][]string{
		someIntegers, someIntegers[1:4], someFloats, someNumbers, slices.Concat(someIntegers, someFloats), someStrings,
		{`"ab"`}, {""}, {"2"}, {"true", "false", "null"}, {"1", "2", ""}, slices.Concat(someNumbers, someStrings, someOddities),
	}
	var current [4][]string
	for i := range n {
		var members []string
		for j := range current {
			if i == 0 || g.IntN(n/2+1) == 0 {
				current[j] = pools[g.IntN(len(pools))]
			}
			if v := g.pick(current[j]...); v != "" {
				members = append(members, fmt.Sprintf(`"%c":%s`, 'a'+j, v))
			}
		}
		value := "{" + strings.Join(members, ",") + "}"
		if g.IntN(2*n) == 0 {
			value = g.pick("", "17", "[1]")
		}
		batch = packed.Append(batch, fmt.Appendf(nil, "k%d/%05d", i/300, i), []byte(value), 1, 0)
	}
	return batch
}

// forms has, for each type, expressions in which B, N, S and X stand for a condition, a number, a string and any value.
var forms = map[rune][]string{
	'B': {
		"N < N", "N <= N", "N == N", "N != N", "N > N", "N >= N", "S < S", "S == S", "S != S", "B == B", "N is not N",
		"B and B", "B or B", "B and B", "B or B", "not B", "X == null", "N in [1, 2.5, 15]", "S in ['a', 'ab']", "N in a",
		"S contains S", "S matches '^a'", "B ? B : B", "B ?? B",
	},
	'N': {
		"N + N", "N - N", "N * N", "N / N", "N % N", "- N", "abs(N)", "floor(N)", "len(S)", "int(S)", "float(S)", "size(a)",
		"seconds(S)", "B ? N : N", "N ?? N",
	},
	'S': {"lower(S)", "upper(S)", "S[0:1]", "S[-2:]", "S[N:N]", "B ? S : S", "S ?? S", "key[0]", "key", "value[0:6]"},
	'X': {"B", "N", "S", "B ? X : X", "X ?? X", "a.x", "a[1]"},
}

func (g generator) expression(typ rune, depth int) string {
	if depth == 0 || g.IntN(5) == 0 {
		if g.IntN(3) > 0 {
			return g.pick("a", "b", "c", "d")
		}
		return g.pick(map[rune][]string{'B': {"true", "false"}, 'N': someNumbers, 'S': someStrings, 'X': {"null", "e"}}[typ]...)
	}
	var out strings.Builder
	for _, c := range g.pick(forms[typ]...) {
		if forms[c] != nil {
			out.WriteString(g.expression(c, depth-1))
		} else {
			out.WriteRune(c)
		}
	}
	return "(" + out.String() + ")"
}

// query returns a valid aggregation.
func (g generator) query() (Query, *plan) {
	for {
		q := Query{Notes: true, Aggregates: []string{"count()"}}
		if g.IntN(3) > 0 {
			q.Where = g.expression('B', 1+g.IntN(3))
		}
		for range g.IntN(3) {
			q.GroupBy = append(q.GroupBy, g.expression('X', g.IntN(4)))
		}
		for range 3 {
			number := g.pick("sum(%s)", "variance(%s)", "p50(%s)", "sessions(%s, 2)")
			other := g.pick("min(%s)", "max(%s)", "count(%s)", "distinct(%s)", "topk(%s, 9)")
			q.Aggregates = append(q.Aggregates,
				fmt.Sprintf(number, g.expression('N', g.IntN(3))), fmt.Sprintf(other, g.expression('X', g.IntN(4))))
		}
		if p, err := newPlan(&q); err == nil {
			return q, p
		}
	}
}
