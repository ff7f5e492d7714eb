//go:build integration

package kill

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/testutil/testflag"
)

// TestQueryInto joins and groups records and writes the groups into a keyspace, while one node after another is killed. Every row
// must be right, and a watcher of the keyspace must see it exactly once (rules H3 and H6).
func TestQueryInto(t *testing.T) {
	t.Parallel()
	groups := testflag.Size(5_000, 300_000)
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Minute)
	defer cancel()
	c, rng := newCluster(t), newRand(t)
	require.NoError(t, c.Start(ctx, 3))
	db, err := client.Open(ctx, client.Options{Addrs: c.Addrs(), Timeout: time.Minute})
	require.NoError(t, err)
	defer db.Close()
	filled := func(name string, records int, value func(i int) string) *client.Keyspace {
		require.NoError(t, db.CreateKeyspace(ctx, name, client.KeyspaceOptions{Partition: client.PartitionHash, SplitInto: 3}))
		w := db.Keyspace(name).BulkWriter(ctx, client.BulkOptions{})
		for i := range records {
			require.NoError(t, w.Put(fmt.Append(nil, i), []byte(value(i))))
		}
		require.NoError(t, w.Close())
		return db.Keyspace(name)
	}
	sales := filled("sales", 3*groups, func(i int) string { return fmt.Sprintf(`{"item":%d,"shop":"%d"}`, i/3, i%3) })
	shops := filled("shops", 3, func(i int) string { return fmt.Sprintf(`{"price":%d}`, 1<<i) })
	totals := filled("totals", 0, nil)
	watcher, err := totals.Watch(ctx, totals.All())
	require.NoError(t, err)
	defer watcher.Close()

	job, err := db.QueryInto(ctx, sales.All(), client.Query{
		GroupBy: []string{"item"}, Aggregates: []string{"sum(s.price * item) as total"},
		Joins: []client.Join{{Span: shops.All(), As: "s", On: "shop == s.key"}},
	}, totals, "{item}", outlastKills(groups))
	require.NoError(t, err)
	require.EqualValues(t, groups, finishAmongKills(ctx, t, c, rng, job).Visited)

	_, err = totals.Put(ctx, []byte("end"), nil)
	require.NoError(t, err)
	seen := make(map[string]bool)
	for change, err := range watcher.Changes() {
		require.NoError(t, err)
		require.False(t, seen[string(change.Key)], "%s was written twice", change.Key)
		var item int
		if _, err := fmt.Sscan(string(change.Key), &item); err == nil {
			require.Equal(t, fmt.Sprintf(`{"item":%d,"total":%d}`, item, 7*item), string(change.Value))
		}
		seen[string(change.Key)] = true
		if len(seen) > groups {
			break
		}
	}
}
