package check

import (
	"maps"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/bench/functions/native"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/hlc"
)

func afterHours(n time.Duration) client.Timestamp {
	return client.Timestamp(hlc.Make((n * time.Hour).Milliseconds(), 0))
}

// with returns a copy of records in which one is changed or, without a value, removed.
func with(records map[string]copied, key string, c copied) map[string]copied {
	records = maps.Clone(records)
	records[key] = c
	if c.value == "" {
		delete(records, key)
	}
	return records
}

func TestWrongRestoresAreFound(t *testing.T) {
	saved := map[string]copied{"plain": {"1", 0}, "brief": {"2", afterHours(2)}, "long": {"3", afterHours(9)}}
	compare := func(restored map[string]copied) error {
		m := &moment{at: afterHours(1), keyspaces: map[string]map[string]copied{"k": saved}}
		return m.compare(&moment{at: afterHours(3), keyspaces: map[string]map[string]copied{"k": restored}})
	}
	require.NoError(t, compare(with(saved, "brief", copied{})), "it has expired")
	for what, restored := range map[string]map[string]copied{
		"no keyspace":             nil,
		"a lost record":           with(saved, "plain", copied{}),
		"a lost record with TTL":  with(saved, "long", copied{}),
		"another version":         with(saved, "plain", copied{"0", 0}),
		"a lost TTL":              with(saved, "long", copied{"3", 0}),
		"a lost delete":           with(saved, "deleted", copied{"4", 0}),
		"a TTL that begins again": with(saved, "brief", copied{"2", afterHours(4)}),
	} {
		require.ErrorAs(t, compare(restored), new(*Violation), what)
	}
}

func TestWorkThatIsLostOrRepeatedIsFound(t *testing.T) {
	one := copied{value: "1"}
	orders := map[string]copied{"o01/0": {value: "5"}, "o01/1": {value: "2"}, "o01/n": {value: "7"}, "s000004/": {value: "0"}}
	effects := map[string]copied{native.TotalKey: {value: "7"}, "m000004/n": one, "t000000/n": one}
	tasks := []interval{{10, 20}, {40, 60}, {70, 80}} // before, around and after the moment
	require.NoError(t, judgeOrders(orders, effects, tasks, 50))
	require.NoError(t, judgeOrders(orders, with(effects, "t000001/n", one), tasks, 50))
	require.ErrorContains(t, judgeOrders(with(orders, "o01/n", copied{value: "9"}), effects, tasks, 50), "sum of o01")
	for key, wrong := range map[string]copied{
		native.TotalKey: {value: "5"}, "m000004/n": {}, "m000005/n": one, "t000000/n": {}, "t000001/n": {value: "2"}, "t000002/n": one,
	} {
		require.ErrorContains(t, judgeOrders(orders, with(effects, key, wrong), tasks, 50), key)
	}
}
