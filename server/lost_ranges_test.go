//go:build integration

package server

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/message"
	"github.com/locuskv/locus/internal/topology"
	"github.com/locuskv/locus/server/internal/member/heartbeat"
)

// TestLostRangesAreCounted: the node of the placement driver and another one are gone, and with them the majorities of
// some ranges. No leader reports these ranges to the next driver. Without the descriptors that nodes remember, it would
// count several of them as one, and their replicas on the dead nodes not at all. The same must hold once the living
// nodes have restarted, each of which then only knows its own replicas.
func TestLostRangesAreCounted(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const short = 2 * time.Second
		c := startCluster(t, 5, func(o *Options) { o.DeadAfter = short })
		client := newTestClient(t, c.nodes)
		healthy := func() bool {
			s := c.status(client)
			return s.LiveNodes == 5 && s.WantedReplicas == 3 && s.Underreplicated == 0 && s.Unavailable == 0
		}
		eventually(t, "three replicas of everything", healthy)
		ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
		defer cancel()
		for i := range 9 {
			_, err := client.locus(c.nodes()[0]).CreateKeyspace(ctx, &locuspb.CreateKeyspaceRequest{Name: fmt.Sprint("k", i)})
			require.NoError(t, err)
		}
		eventually(t, "three replicas of the new ranges", healthy)

		driver := c.leader(ids.SystemRange)
		shared := func(n *node) (count int) {
			for _, r := range n.store.Ranges() {
				if _, has := r.Descriptor.On(driver.ident.StoreID); has {
					count++
				}
			}
			return count
		}
		var other *node
		for _, n := range c.nodes() {
			if n != driver && (other == nil || shared(n) > shared(other)) {
				other = n
			}
		}
		for dir, n := range c.by {
			if n == driver || n == other {
				c.set(dir, nil)
				crash(t, n)
			}
		}
		c.requireCounts(client)

		living := c.nodes()
		for _, n := range living {
			eventually(t, "a node is ready although other nodes have taken majorities with them", func() bool { return n.unready() == "" })
		}
		for _, n := range living {
			crash(t, n)
		}
		var join []string
		for _, n := range living {
			o := testOptions(t, n.o.Data, join...)
			o.DeadAfter = short
			again := startNode(t, o)
			c.set(n.o.Data, again)
			join = []string{again.Addr()}
		}
		c.requireCounts(client)
	})
}

// requireCounts waits until the status, the list of nodes and the list of ranges agree in a cluster of five nodes, two
// of which are gone, on every node.
func (c *testCluster) requireCounts(client *testClient) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), testTimeout)
	defer cancel()
	said := ""
	defer func() {
		if c.t.Failed() {
			c.t.Log(said)
		}
	}()
	eventually(c.t, "all answers to agree", func() bool {
		for _, n := range c.nodes() {
			status, err1 := client.locus(n).Status(ctx, &locuspb.StatusRequest{})
			nodes, err2 := client.locus(n).ListNodes(ctx, &locuspb.ListNodesRequest{})
			routes, err3 := client.locus(n).Routes(ctx, &locuspb.RoutesRequest{Span: &locuspb.Span{}, Sizes: true})
			if err1 != nil || err2 != nil || err3 != nil || status.LocalView != nil || status.DeadNodes != 2 {
				return false
			}
			dead, on := map[uint64]bool{}, map[uint64]uint64{}
			for _, info := range nodes.Nodes {
				dead[info.StoreId] = info.State == heartbeat.StateDead
			}
			lost := uint64(0)
			for _, r := range api.RoutesFromProto(routes.Routes) {
				for _, rep := range r.Descriptor.Replicas {
					on[uint64(rep.Store)]++
				}
				if !r.Descriptor.Quorum(func(rep topology.Replica) bool { return !dead[uint64(rep.Store)] }) {
					lost++
				}
			}
			said = fmt.Sprintf("%d routes, %d of them lost, status %v", len(routes.Routes), lost, status)
			if len(routes.Routes) != 12 || lost == 0 || status.Ranges != 12 || status.Unavailable != lost || status.Underreplicated != lost {
				return false
			}
			for _, info := range nodes.Nodes {
				if dead[info.StoreId] && info.Replicas != on[info.StoreId] {
					said += fmt.Sprintf(", store %d has %d replicas, not %d", info.StoreId, on[info.StoreId], info.Replicas)
					return false
				}
			}
		}
		return true
	})
}

// loseKeyspace makes the keyspace "solo" with one replica, calls before, and crashes the node of that replica.
func (c *testCluster) loseKeyspace(ctx context.Context, db *client.DB, before func()) (solo keys.Layout, store client.StoreID) {
	// A new keyspace splits off the last range, and inherits its learners. With one replica, such a learner counts as a
	// move, which waits 11 minutes until its target can be read as far back as its source (rule C9).
	eventually(c.t, "three voters of each range, and nothing left to balance", func() bool {
		ranges, err := db.Ranges(ctx)
		counts := map[client.StoreID]int{}
		for _, r := range ranges {
			if len(r.Replicas) != 3 {
				return false
			}
			for _, replica := range r.Replicas {
				if replica.Role != "voter" {
					return false
				}
				counts[replica.Store]++
			}
		}
		sorted := slices.Sorted(maps.Values(counts))
		return err == nil && len(sorted) == len(c.nodes()) && sorted[len(sorted)-1]-sorted[0] <= 1
	})

	require.NoError(c.t, db.CreateKeyspace(ctx, "solo", client.KeyspaceOptions{Replicas: 1}))
	admin := newTestClient(c.t, c.nodes)
	eventually(c.t, "one replica of the keyspace, and three of the others", func() bool {
		ranges, err := db.Keyspace("solo").Ranges(ctx)
		if err != nil || len(ranges[0].Replicas) != 1 {
			return false
		}
		store = ranges[0].Replicas[0].Store
		e, err := db.ExplainRange(ctx, ranges[0].ID)
		s := c.status(admin)
		return err == nil && e.Next == "" && s.WantedReplicas == 3 && s.Underreplicated == 0
	})
	before()
	for dir, n := range c.by {
		if uint64(n.ident.StoreID) == uint64(store) {
			ks, _ := n.cmap.Keyspace("solo")
			solo = message.Layout(ks)
			c.set(dir, nil)
			crash(c.t, n)
		}
	}
	return solo, store
}

// dropLost drops the keyspace of loseKeyspace. The command fails, because the node may only be cut off (rule L50).
func dropLost(ctx context.Context, t *testing.T, db *client.DB) {
	require.ErrorContains(t, db.DropKeyspace(ctx, "solo"), "can still accept writes")
}

// The only replica of a keyspace is lost, and the keyspace is dropped. Its range will never answer again, and must not keep
// snapshots, and with them backups, from being made.
func TestSnapshotBesideALostKeyspace(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
		defer cancel()
		c := startCluster(t, 3)
		db := openClient(t, c.nodes())
		var written client.Timestamp
		c.loseKeyspace(ctx, db, func() {
			var err error
			written, err = openClient(t, c.nodes()).Keyspace("default").Put(ctx, []byte("k"), []byte("v"))
			require.NoError(t, err)
		})
		dropLost(ctx, t, db)
		s, err := db.Snapshot(ctx, client.Hold(time.Minute))
		require.NoError(t, err)
		require.GreaterOrEqual(t, s.Timestamp(), written)
		require.NoError(t, s.Close())

		// The client waits for the lost range only once, and sees later keyspaces too.
		other := openClient(t, c.nodes())
		require.NoError(t, other.CreateKeyspace(ctx, "later", client.KeyspaceOptions{}))
		written, err = other.Keyspace("later").Put(ctx, []byte("k"), nil)
		require.NoError(t, err)
		within := func(db *client.DB, d time.Duration) bool {
			short, cancel := context.WithTimeout(ctx, d)
			defer cancel()
			s, err := db.Snapshot(short)
			require.True(t, err != nil || s.Timestamp() >= written)
			return err == nil
		}
		eventually(t, "a snapshot without a wait", func() bool { return within(db, 200*time.Millisecond) })
		eventually(t, "a snapshot of a client that has only short deadlines", func() bool { return within(other, 200*time.Millisecond) })
	})
}

// Rule T16: a lock whose anchor is lost stays until the anchor's node has been decommissioned, and then ends. Meanwhile requests
// for its key say why they fail.
func TestT16TransactionsEndWithoutALostRange(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 2*testTimeout)
		defer cancel()
		var log lockedBuffer
		c := startCluster(t, 4, func(o *Options) {
			o.Logger = slog.New(slog.NewTextHandler(io.MultiWriter(&log, testWriter{t}), nil))
		})
		db := openClient(t, c.nodes())
		ks, k := db.Keyspace("default"), []byte("k")
		solo, store := c.loseKeyspace(ctx, db, func() {})
		carry := func(req *locuspb.Request) *locuspb.Response {
			answer := make(chan *locuspb.Response, 1)
			c.nodes()[0].carry(req, func(resp *locuspb.Response) { answer <- resp })
			return <-answer
		}
		key := defaultLayout.Encode(k)
		eventually(t, "the lock", func() bool {
			return carry(&locuspb.Request{Op: &locuspb.Request_Lock{Lock: &locuspb.LockRequest{
				Key: key, Id: make([]byte, 18), Age: []byte{1}, Anchor: solo.Encode(k), Clock: uint64(c.nodes()[0].clock.Now()), Writes: [][]byte{key},
			}}}).GetLock().GetGranted() != 0
		})
		dropLost(ctx, t, db)
		eventually(t, "a get and a put that name the lock", func() bool {
			errs := make(chan error, 2)
			short, cancel := context.WithTimeout(ctx, 4*time.Second)
			defer cancel()
			go func() { _, err := ks.Get(short, k); errs <- err }()
			go func() { _, err := ks.Put(short, k, k); errs <- err }()
			first, second := <-errs, <-errs
			require.Error(t, first, "a drop alone has ended the lock")
			require.Error(t, second, "a drop alone has ended the lock")
			return strings.Contains(first.Error(), "has locked keys") && strings.Contains(second.Error(), "has locked keys")
		})

		// Each placement driver waits anew for 20 s of stable nodes, so the lock stays while drivers change more often.
		require.NoError(t, db.DecommissionNode(ctx, store))
		admin := newTestClient(t, c.nodes)
		for range 6 {
			c.moveDriver(admin, c.leader(ids.SystemRange))
			short, cancel := context.WithTimeout(ctx, 12*time.Second)
			_, err := ks.Get(short, k)
			cancel()
			require.ErrorContains(t, err, "has locked keys")
			require.NotContains(t, err.Error(), "overloaded")
		}
		stable := time.Now()
		_, err := ks.Put(ctx, k, k)
		require.NoError(t, err)
		require.Less(t, time.Since(stable), 30*time.Second)
		require.Regexp(t, `a lock is released without applying its transaction.* writes=1 keys="\\"k\\" of default"`, log.String())
		require.NotContains(t, log.String(), "majority of their replicas again")
		eventually(t, "a list of ranges without the lost one", func() bool {
			ranges, err := db.Ranges(ctx)
			return err == nil && !slices.ContainsFunc(ranges, func(r client.RangeInfo) bool { return r.Replicas[0].Store == store })
		})
		eventually(t, "a message to the lost range counts as delivered", func() bool {
			return carry(&locuspb.Request{Op: &locuspb.Request_Unlock{Unlock: &locuspb.Unlock{Key: solo.Encode(k)}}}).GetUnlock() != nil
		})
	})
}
