//go:build integration

package regions

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/health"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/server"
)

// settled matches a status in which no range moves. A move for balance may still wait: each range of a new keyspace keeps
// one of its first replicas for 11 minutes (rule C9), and the order of the other moves decides on which node that one is.
const settled = `moves: (0 ranges moving, \d+ waiting(\n.* for balance: no other replica can be read as far back.*)+)?$`

// statusSays waits until the text of the status matches all patterns at once, and returns that status.
func statusSays(t *testing.T, c *locustest.Cluster, patterns ...string) (s client.Status) {
	t.Helper()
	var text string
	took := within(t, 2*time.Minute, func() error {
		nodes, err := c.DB.Nodes(t.Context())
		must(t, err)
		s, err = c.DB.Status(t.Context())
		must(t, err)
		text = fmt.Sprintf("missing: %s\nsurvives: %s\nwarnings: %v\nmoves: %s", health.Missing(s, nodes),
			strings.Join(health.Survival(s, nodes), "\n"), health.Warnings(s, nil, nodes), strings.Join(health.Moves(s.Movement), "\n"))
		for _, pattern := range patterns {
			if !regexp.MustCompile(pattern).MatchString(text) {
				return fmt.Errorf("the status lacks %q:\n%s", pattern, text)
			}
		}
		return nil
	})
	t.Logf("after %s:\n%s", took, text)
	return s
}

// replicaRegions counts the replicas in each region, for each range of a keyspace.
func replicaRegions(t *testing.T, c *locustest.Cluster, ks *client.Keyspace) (out []map[string]int) {
	t.Helper()
	regions := map[client.StoreID]string{}
	for _, n := range c.Nodes {
		regions[client.StoreID(n.StoreID())] = n.Options.Region
	}
	ranges, err := ks.Ranges(t.Context())
	must(t, err)
	for _, r := range ranges {
		count := map[string]int{}
		for _, rep := range r.Replicas {
			count[regions[rep.Store]]++
		}
		out = append(out, count)
	}
	return out
}

// Replicas that are only spread over nine zones often have their majority in one region.
func TestThreeZonesInEachRegion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 9)
		keys := strings.Split("abcdefghijklmnopqrstuvwx", "")
		ks := c.Keyspace(t, keys[1:]...)
		for _, key := range keys {
			_, err := ks.Put(t.Context(), []byte(key), []byte("before"))
			must(t, err)
		}
		statusSays(t, c, "missing: \n", "the loss of any zone\nthe loss of any region", settled)
		spread := replicaRegions(t, c, ks)
		require.Len(t, spread, 24)
		for _, count := range spread {
			require.Equal(t, map[string]int{"eu": 1, "us": 1, "ap": 1}, count)
		}

		for _, n := range c.Nodes {
			if n.Options.Region == "eu" {
				n.Crash()
			}
		}
		for _, key := range keys {
			item, err := ks.Get(t.Context(), []byte(key))
			must(t, err)
			require.Equal(t, "before", string(item.Value))
			_, err = ks.Put(t.Context(), []byte(key), []byte("after"))
			must(t, err)
		}
		s := statusSays(t, c, "3 of 9 nodes silent", "no loss of region (us|ap)", "risk .*the loss of region")
		require.Equal(t, s.Ranges, s.RegionLoss.Ranges)
	})
}

// Zone a is all of region eu. A keyspace that prefers it is copied elsewhere, and one that is bound to it waits for a node.
func TestANodeOfTheOnlyAllowedRegionDies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		eu := locustest.Place{Region: "eu", Zone: "a"}
		c := locustest.New(t, locustest.Places(eu, eu, eu, place(1), place(2), place(4)),
			locustest.Configure(func(_ int, o *server.Options) { o.DeadAfter = 15 * time.Second }))
		must(t, c.DB.CreateKeyspace(t.Context(), "bound", client.KeyspaceOptions{Regions: []string{"eu"}, Strict: true}))
		must(t, c.DB.CreateKeyspace(t.Context(), "loose", client.KeyspaceOptions{}))
		must(t, c.DB.AlterKeyspace(t.Context(), "loose", client.KeyspaceChange{Zones: []string{"a"}}))
		bound := c.DB.Keyspace("bound")
		loose := c.DB.Keyspace("loose")
		inEU := []map[string]int{{"eu": 3}}
		statusSays(t, c, "missing: \n", "no loss of region eu.*bound, loose; .* 2 of them", "moves: $")
		require.Equal(t, inEU, replicaRegions(t, c, loose))

		c.Nodes[2].Crash()
		statusSays(t, c, `missing: 1 of \d+ ranges .* keyspace bound needs another node in region eu`, "start or add a node there",
			"not in the zones or regions where they should be", "moves: 0 ranges moving", "of bound, for example, waits to add a replica")
		require.Equal(t, inEU, replicaRegions(t, c, bound), "the dead replica is not replaced")
		require.Equal(t, 2, replicaRegions(t, c, loose)[0]["eu"])
		_, err := bound.Put(t.Context(), []byte("k"), []byte("v"))
		must(t, err)

		_, err = c.AddNode(t.Context(), eu)
		must(t, err)
		require.Empty(t, statusSays(t, c, "missing: \n", "moves: $").Strict)
		require.Equal(t, inEU, replicaRegions(t, c, bound))
		require.Equal(t, inEU, replicaRegions(t, c, loose))
	})
}
