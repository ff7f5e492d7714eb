package operators

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/base/invariant"
)

const listValue = `{"tags":["a","b","ü","q\"","10"],"n":[1,2.5,-3,9223372036854775808],"flags":[true],"mixed":[null,"b",7,{"x":1}],"nulls":[null],"none":[],` +
	`"deep":{"tags":[ "b" , "c" ]},"kind":"b","two":2,"object":{"b":1},"value":["v"],"rows":[["b"],{"tags":["x"]}],"null":null,"vast":[1e999,5]}`

// TestInList: x in a field that is a list.
func TestInList(t *testing.T) {
	for source, want := range map[string]string{
		"'b' in tags": "true", "'x' in tags": "false", "'ü' in tags": "true", `'q"' in tags`: "true", "'b' not in tags": "false", "'x' NOT IN tags": "true", "not 'x' in tags": "true",
		"kind in tags": "true", "kind in deep.tags": "true", `kind in value["tags"]`: "true", "lower('B') in tags": "true", "'x' in rows[1].tags": "true", "'b' in rows[0]": "true",
		"1 in n": "true", "1.0 in n": "true", "2.5 in n": "true", "2 in n": "false", "-3 in n": "true", "two in n": "false", "two / 2 in n": "true", "true in flags": "true", "false in flags": "false",
		"'b' in mixed": "true", "7 in mixed": "true", "8 in mixed": "false", "'a' in none": "false", "'a' in nulls": "false", "5 in vast": "true", "9223372036854775807 in n": "false", "n[3] in n": "true", "6 in vast": "false",
		"missing in tags": "null", "'b' in missing": "null", "null in tags": "null", "'b' in value.null": "null", "'v' in value": "true",
		"'b' in tags and 'x' not in tags": "true", "size(tags)": "5", "size(none)": "0", "size(deep.tags)": "2", "size(mixed)": "4", "size(missing)": "null", "size(value)": "1",
		"size(tags) > 3": "true", "size(rows)": "2",
	} {
		got, wrong := evaluate(t, source, Query{}, "k", listValue)
		require.Equal(t, want, got, source)
		require.False(t, wrong, source)
	}
	// As with a list of constants, an item of another type is a mistake that is told, and not just different.
	for _, source := range []string{"5 in tags", "10 in tags", "'1' in n", "true in n", "'b' in object", "'b' in kind", "2 in two", "tags in tags", "size(object)", "size(kind)", "size(two)", "len(tags)"} {
		got, wrong := evaluate(t, source, Query{}, "k", listValue)
		require.Equal(t, "null", got, source)
		require.True(t, wrong, source)
	}
}

// TestListReasons: what the answer says of lists, and of what is none.
func TestListReasons(t *testing.T) {
	for where, want := range map[string]string{
		"10 in tags":       `the items of tags have a different type than 10, for example "a" (key k/0)`,
		"'b' in kind":      `kind is not a list, for example "b" (key k/0)`,
		"'b' in object":    `object is not a list, for example {\"b\":1} (key k/0)`,
		"size(two) > 1":    `two is a number, for example 2 (key k/0)`,
		"size(object) > 1": `it is not a list, for example {\"b\":1} (key k/0)`,
		"len(none) > 1":    `none is an object or a list, for example [] (key k/0); size(none) counts the items of a list`,
	} {
		r := answerOf(t, Query{Notes: true, Where: where}, 1, listValue)
		require.Len(t, r.Skipped, 1, where)
		require.Equal(t, want, r.Skipped[0].Reason)
	}
	r := answerOf(t, Query{Notes: true, Where: "b in tags"}, 2, `{"tags":["b"]}`, `{"tags":["c"]}`)
	require.Equal(t, missing("b", "'b'"), r.Missing)
	r = answerOf(t, Query{Notes: true, GroupBy: []string{"'b' in tags"}, Aggregates: []string{"count(), max(size(tags))"}}, 2, `{"tags":["b","c"]}`, `{"tags":["c"]}`, `{}`)
	require.Equal(t, "[[null 1 null] [false 1 1] [true 1 2]]", fmt.Sprintf("%s", r.Rows))
}

// TestListAllocations: a list is searched in place.
func TestListAllocations(t *testing.T) {
	if invariant.Enabled {
		t.Skip("checks allocate")
	}
	s, err := newSchema(&Query{})
	require.NoError(t, err)
	record := `{"tags":["a","b"` + strings.Repeat(`,"other"`, 1000) + `]}`
	for _, source := range []string{"'x' in tags", "size(tags)"} {
		c, err := compile(source, s)
		require.NoError(t, err)
		f := frameOf(s, "", record)
		require.Zero(t, testing.AllocsPerRun(20, func() { f.single(c.expr) }), source)
	}
}
