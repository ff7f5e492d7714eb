package server

import (
	"context"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/raftstore/engine"
	"github.com/locuskv/locus/server/internal/member/datadir"
)

// loseKeys replaces the engine of a stopped node by one that has all versions of all keys, except for the records of users
// whose keys contain a text. No checksum shows that, as with a table that is gone.
func loseKeys(t *testing.T, data, containing string) {
	dir := filepath.Join(data, datadir.EngineDir)
	old, err := engine.OpenBadger(engine.BadgerOptions{Dir: dir})
	require.NoError(t, err)
	kept, lost := make(map[ids.Seq][]engine.Op), 0
	require.NoError(t, old.Versions(keys.Span{}, 0, old.MaxSeq(), func(r engine.Record) bool {
		if r.Key[0] == 'd' && strings.Contains(string(r.Key), containing) {
			lost++
		} else {
			kept[r.Version] = append(kept[r.Version], engine.Op{Key: slices.Clone(r.Key), Value: slices.Clone(r.Value), Delete: r.Deleted})
		}
		return true
	}))
	require.NoError(t, old.Close())
	require.Positive(t, lost)
	require.NoError(t, os.RemoveAll(dir))
	fresh, err := engine.OpenBadger(engine.BadgerOptions{Dir: dir})
	require.NoError(t, err)
	for _, seq := range slices.Sorted(maps.Keys(kept)) {
		require.NoError(t, fresh.Apply([]engine.Batch{{Seq: seq, Ops: kept[seq]}}))
	}
	require.NoError(t, fresh.Sync())
	require.NoError(t, fresh.Close())
}

// checkedCluster has a keyspace of one range with the keys k0000 to k0999.
type checkedCluster struct {
	*testCluster
	t      *testing.T
	db     *client.DB
	ks     *client.Keyspace
	change func(*Options)
}

func startChecked(t *testing.T, nodes int, period time.Duration) *checkedCluster {
	c := &checkedCluster{t: t, change: func(o *Options) { o.CheckPeriod = period }}
	c.testCluster = startCluster(t, nodes, c.change)
	var addrs []string
	for _, n := range c.nodes() {
		addrs = append(addrs, n.Addr())
	}
	var err error
	c.db, err = client.Open(simnet.Context(t), client.Options{Addrs: addrs, Timeout: testTimeout})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.db.Close()) })
	require.NoError(t, c.db.CreateKeyspace(t.Context(), "users", client.KeyspaceOptions{}))
	c.ks = c.db.Keyspace("users")
	w := c.ks.BulkWriter(t.Context(), client.BulkOptions{})
	for i := range 1000 {
		require.NoError(t, w.Put(fmt.Appendf(nil, "k%04d", i), []byte("value")))
	}
	require.NoError(t, w.Close())
	c.await(client.CheckEqual)
	return c
}

func (c *checkedCluster) theRange() client.RangeInfo {
	ranges, err := c.ks.Ranges(c.t.Context())
	require.NoError(c.t, err)
	return ranges[0]
}

// pinned keeps balance from moving the range, and returns it. The nodes without a replica drain, so that only a repair
// gives them one.
func (c *checkedCluster) pinned() (r client.RangeInfo) {
	eventually(c.t, "the range is at rest", func() bool {
		r = c.theRange()
		for _, n := range c.nodes() {
			store := client.StoreID(n.StoreID())
			has := slices.ContainsFunc(r.Replicas, func(rep client.ReplicaInfo) bool { return rep.Store == store })
			n.drain.Set(c.t.Context(), !has)
			if s, err := c.db.NodeStatus(c.t.Context(), store); err != nil || s.Draining == has {
				return false
			}
		}
		e, err := c.db.ExplainRange(c.t.Context(), r.ID)
		return err == nil && e.Next == "" && len(r.Replicas) == 3 && e.Range.ConfEpoch == r.ConfEpoch
	})
	return r
}

// await checks the range until it has three voters and a result.
func (c *checkedCluster) await(result client.CheckResult) (check client.RangeCheck) {
	eventually(c.t, "the range is "+string(result), func() bool {
		var err error
		check, err = c.db.CheckRange(c.t.Context(), c.theRange().ID)
		require.NoError(c.t, err)
		return check.Result == result && len(check.Replicas) == 3
	})
	return check
}

// damage restarts the node of a store without the keys that contain a text.
func (c *checkedCluster) damage(store client.StoreID, containing string) *node {
	all := c.nodes()
	n := all[slices.IndexFunc(all, func(n *node) bool { return n.StoreID() == uint64(store) })]
	stopNode(c.t, n)
	loseKeys(c.t, n.o.Data, containing)
	o := testOptions(c.t, n.o.Data)
	listenAt(&o, n.Addr())
	c.change(&o)
	n = startNode(c.t, o)
	c.set(o.Data, n)
	return n
}

// replaced waits until a replica is gone, and all that the range has are equal and have all keys.
func (c *checkedCluster) replaced(old client.ReplicaInfo) client.RangeInfo {
	eventually(c.t, "the damaged replica is replaced", func() bool {
		replicas := c.theRange().Replicas
		return len(replicas) == 3 && !slices.ContainsFunc(replicas, func(r client.ReplicaInfo) bool { return r.ID == old.ID || r.Role != "voter" })
	})
	require.GreaterOrEqual(c.t, c.await(client.CheckEqual).Replicas[0].Records, uint64(1000))
	eventually(c.t, "no damage is reported", func() bool {
		s, err := c.db.Status(c.t.Context())
		return err == nil && len(s.Damage) == 0
	})
	return c.theRange()
}

// reports returns the contents of the files in all nodes' damage directories.
func (c *checkedCluster) reports() (out []string) {
	files, err := filepath.Glob(filepath.Join(c.base, "*", datadir.DamageDir, "*.json"))
	require.NoError(c.t, err)
	for _, file := range files {
		content, err := os.ReadFile(file)
		require.NoError(c.t, err)
		out = append(out, string(content))
	}
	return out
}

// Rule O14: on three nodes a replica that has lost keys is found after its node's restart, without anybody asking, and is
// created anew on its store.
//
// Rule O15: damage on a second store is only reported, and serves nothing until an operator has it repaired.
func TestO14DamageIsRepairedOnThreeNodes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startChecked(t, 3, 8*time.Second)
		first := c.theRange().Replicas[0]
		c.damage(first.Store, "k012")
		after := c.replaced(first)
		require.True(t, slices.ContainsFunc(after.Replicas, func(r client.ReplicaInfo) bool { return r.Store == first.Store }))
		require.NotEmpty(t, c.reports())
		report := c.reports()[0]
		require.Equal(t, 10, strings.Count(report, `"keyspace": "users"`))
		require.Contains(t, report, `"key": "k0129"`)

		second := after.Replicas[slices.IndexFunc(after.Replicas, func(r client.ReplicaInfo) bool { return r.Store != first.Store })]
		n := c.damage(second.Store, "k0500")
		eventually(t, "the status has the damage", func() bool {
			s, err := c.db.Status(t.Context())
			return err == nil && slices.Equal(s.Damage, []client.Damage{{Range: after.ID, Store: second.Store}})
		})
		require.Contains(t, metricsOf(t, n), "\nlocus_replicas_damaged 1\n")
		for range 50 { // such reads go to all replicas
			_, err := c.ks.Get(t.Context(), []byte("k0500"), client.Eventual())
			require.NoError(t, err)
		}
		stores, err := c.db.RepairRange(t.Context(), after.ID)
		require.NoError(t, err)
		require.Equal(t, []client.StoreID{second.Store}, stores)
		c.replaced(second)
	})
}

// Rule O13: with a fourth node the new replica is made there, although the damaged one has the lease and is asked to check.
func TestO13DamageIsRepairedOnAnotherNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startChecked(t, 4, -1)
		bad := c.pinned().Replicas[0]
		c.damage(bad.Store, "k07")
		eventually(t, "the damaged replica has the lease", func() bool {
			ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
			defer cancel()
			err := c.db.TransferRange(ctx, c.theRange().ID, bad.Store)
			if err != nil {
				require.NotContains(t, err.Error(), "has no voter")
			}
			return err == nil
		})
		before := c.theRange()
		check := c.await(client.CheckDamaged)
		require.EqualValues(t, 100, check.Differing)
		require.FileExists(t, check.File)
		for _, r := range check.Replicas {
			require.Equal(t, r.Store == bad.Store, r.Damaged)
		}
		_, err := c.ks.Get(t.Context(), []byte("k0700"))
		require.NoError(t, err)
		fewest := 3
		eventually(t, "the damaged replica is gone", func() bool {
			replicas := c.theRange().Replicas
			fewest = min(fewest, len(replicas))
			return !slices.ContainsFunc(replicas, func(r client.ReplicaInfo) bool { return r.ID == bad.ID })
		})
		require.Equal(t, 3, fewest, "the new replica is added first")
		require.Greater(t, c.replaced(bad).ConfEpoch, before.ConfEpoch)
	})
}

// Rule O10: a range with a voter whose node is down is unchecked, through whichever node the request comes.
func TestO10ANodeIsDown(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startChecked(t, 3, -1)
		id := c.theRange().ID
		down := c.nodes()[0]
		stopNode(t, down)
		check, err := c.db.CheckRange(t.Context(), id)
		require.NoError(t, err)
		require.Equal(t, client.CheckUnchecked, check.Result)
		require.Contains(t, check.Reason, fmt.Sprintf("no digest from s%d", down.StoreID()))
		require.Contains(t, metricsOf(t, c.leader(ids.RangeID(id))), `locus_range_checks_total{result="unchecked"} `)
		_, err = c.db.CheckRange(t.Context(), 999)
		require.ErrorContains(t, err, "the cluster has no range 999")
	})
}

func metricsOf(t *testing.T, n *node) string {
	resp, err := simnet.HTTPClient(t).Get("http://" + n.HTTPAddr() + "/metrics")
	require.NoError(t, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	require.NoError(t, err)
	return string(text)
}
