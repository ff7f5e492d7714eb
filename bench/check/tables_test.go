package check

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
)

type snapshotOfTable = map[tableKey]client.Item

func definitionWith(state string) client.Item {
	return client.Item{Value: []byte(`{"indexes":[{"id":1,"name":"by-name","state":"ready"},{"id":2,"name":"by-team","state":"ready"},
		{"id":4,"name":"by-score","state":"` + state + `"}]}`)}
}

func ann(tenant, id int) client.Item {
	return client.Item{Value: fmt.Appendf(nil, `{"tenant":%d,"id":%d,"name":"ann","team":2,"score":30}`, tenant, id)}
}

func key(keyspace int, elements ...any) tableKey { return keyIn(keyspace, elements) }

func TestCheckPlainTable(t *testing.T) {
	check := func(state string, change func(snapshotOfTable)) error {
		s := snapshotOfTable{key(1, 0, "definition"): definitionWith(state), key(0, 7): ann(0, 7), key(1, 1, "ann", 7): {}, key(1, 2, 2, 7): {}}
		change(s)
		return plainMembers("").check(1, s)
	}
	with := func(entries ...tableKey) func(snapshotOfTable) {
		return func(s snapshotOfTable) {
			for _, e := range entries {
				s[e] = client.Item{}
			}
		}
	}
	right, stale := key(1, 4, 30, 2, 7), key(1, 4, 31, 2, 7)
	require.NoError(t, check("ready", with(right)))
	require.NoError(t, check("building", with()))
	require.NoError(t, check("dropping", with(stale)))
	require.ErrorContains(t, check("ready", with()), "by-score has no entry")
	require.ErrorContains(t, check("ready", with(right, stale)), "(4, 31, 2, 7) matches no record")
	require.ErrorContains(t, check("building", with(stale)), "matches no record")
	require.ErrorContains(t, check("building", with(key(1, 3, 30, 2, 7))), "matches no record", "of a dropped index")
	require.ErrorContains(t, check("building", func(s snapshotOfTable) { delete(s, key(0, 7)) }), "matches no record")
	require.ErrorContains(t, check("building", func(s snapshotOfTable) {
		s[key(0, 8)] = ann(0, 8)
		with(key(1, 1, "ann", 8), key(1, 2, 2, 8))(s)
	}), "both have")
	require.ErrorContains(t, check("ready", func(s snapshotOfTable) { clear(s) }), "the definition is")
}

func TestCheckPartitionedTable(t *testing.T) {
	const at = client.Timestamp(1 << 60)
	later := at.Add(time.Second)
	record := key(0, 3, "members", 7)
	byTeam := key(0, 3, 1, "members", 2, 2, 3, 7)
	orphan := key(0, 3, 1, "members", 2, 2, 3, 9)
	for want, change := range map[string]func(snapshotOfTable){
		"":                         func(s snapshotOfTable) { s[orphan] = client.Item{Expires: at.Add(entrySlack)} },
		"by-team has no entry":     func(s snapshotOfTable) { delete(s, byTeam) },
		"3, 9) matches no record":  func(s snapshotOfTable) { s[orphan] = client.Item{Expires: later} },
		`("members", 5, "ann", 3)`: func(s snapshotOfTable) { s[key(1, "members", 5, "ann", 3)] = client.Item{} },
		"by-team at 0":             func(s snapshotOfTable) { s[byTeam] = client.Item{} },
		"expires at 0":             func(s snapshotOfTable) { s[record] = ann(3, 7) },
		`has the record "bypass"`:  func(s snapshotOfTable) { s[key(1, 3, "members", 7)] = client.Item{Value: []byte("bypass")} },
	} {
		s := snapshotOfTable{
			key(0, nil, 0, "members"): definitionWith("building"), key(0, 3, 0, "members"): {},
			record: {Value: ann(3, 7).Value, Expires: later}, key(0, 3, 1, "members", 1, "ann", 3, 7): {Expires: later}, byTeam: {Expires: later.Add(entrySlack)},
			key(0, 4, "members", 7): ann(4, 7), key(0, 4, 1, "members", 1, "ann", 4, 7): {}, key(0, 4, 1, "members", 2, 2, 4, 7): {},
		}
		change(s)
		err := partitionedMembers("").check(at, s)
		if want == "" {
			require.NoError(t, err)
		} else {
			require.ErrorContains(t, err, want)
		}
	}
}
