package check

import (
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/tuple"
)

func TestCheckTable(t *testing.T) {
	entry := func(elements ...any) record { return record{key: string(tuple.MustPack(elements...))} }
	ann := func(id int) record {
		return record{key: entry(id).key, value: fmt.Sprintf(`{"id":%d,"name":"ann","team":2,"score":30}`, id)}
	}
	check := func(records []record, state string, more ...record) error {
		definition := entry(0, "definition")
		definition.value = `{"indexes":[{"id":1,"name":"by-name","state":"ready"},{"id":2,"name":"by-team","state":"ready"},
			{"id":4,"name":"by-score","state":"` + state + `"}]}`
		return checkTable(records, slices.Concat([]record{definition, entry(1, "ann", 7), entry(2, 2, 7)}, more))
	}
	one, right, stale := []record{ann(7)}, entry(4, 30, 2, 7), entry(4, 31, 2, 7)
	require.NoError(t, check(one, "ready", right))
	require.NoError(t, check(one, "building"))
	require.NoError(t, check(one, "dropping", stale))
	require.ErrorContains(t, check(one, "ready"), "by-score has no entry")
	require.ErrorContains(t, check(one, "ready", right, stale), "[4 31 2 7] matches no record")
	require.ErrorContains(t, check(one, "building", stale), "matches no record")
	require.ErrorContains(t, check(one, "building", entry(3, 30, 2, 7)), "matches no record", "of a dropped index")
	require.ErrorContains(t, check(nil, "building"), "matches no record")
	require.ErrorContains(t, check([]record{ann(7), ann(8)}, "building", entry(1, "ann", 8), entry(2, 2, 8)), "both have")
	require.ErrorContains(t, checkTable(one, nil), "the definition has 0 indexes")
}
