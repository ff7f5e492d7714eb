//go:build integration

package server

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/server/internal/observe/inspect"
	"github.com/locuskv/locus/udf"
)

// TestStuckTransactionIsShown: the only replica of a participant dies between its lock and the delivery. The anchor shows the
// undelivered write, also after a restart. Then the participant is back without the anchor, and shows its lock.
func TestStuckTransactionIsShown(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var victim atomic.Pointer[node]
		cut := make(chan struct{})
		functions, err := udf.NewRegistry(udf.ReadWrite("cut", func(_ context.Context, tx udf.Tx, _ any) (any, error) {
			if n := victim.Swap(nil); n != nil { // the function runs when the lock is granted
				n.grpc.Stop()
				close(cut)
			}
			return nil, tx.Put(tx.Call().Keys[1], []byte("new"))
		}))
		require.NoError(t, err)
		ctx, c := t.Context(), startCluster(t, 3, func(o *Options) { o.Functions = functions })
		db := openClient(t, c.nodes())
		eventually(t, "three replicas of everything", func() bool {
			s, err := db.Status(ctx)
			return err == nil && s.LiveNodes == 3 && s.UnderReplicated == 0 && s.WantedReplicas == 3
		})
		layout := client.KeyspaceOptions{Replicas: 1, SplitAt: [][]byte{{'b'}, {'c'}, {'d'}}}
		require.NoError(t, db.CreateKeyspace(ctx, "one", layout))
		ks := db.Keyspace("one")
		var from, to client.RangeInfo
		explained := map[client.RangeID]string{}
		t.Cleanup(func() { t.Log("last placement:", explained) })
		eventually(t, "two ranges with one replica each, on different stores", func() bool {
			ranges, _ := ks.Ranges(ctx)
			waiting := 0 // the ranges whose move waits for rule C9
			ranges = slices.DeleteFunc(ranges, func(r client.RangeInfo) bool {
				e, err := db.ExplainRange(ctx, r.ID)
				explained[r.ID] = fmt.Sprintf("%v, next: %q, waits: %q, error: %v", r.Replicas, e.Next, e.Waits, err)
				if strings.Contains(e.Waits, "can be read as far back") {
					waiting++
				}
				return err != nil || e.Next != "" || len(r.Replicas) != 1 || r.Leaseholder == 0
			})
			i := slices.IndexFunc(ranges, func(r client.RangeInfo) bool { return r.Leaseholder != ranges[0].Leaseholder })
			if i > 0 {
				from, to = ranges[0], ranges[i]
			} else if len(ranges)+waiting > len(layout.SplitAt) {
				// All ranges stay on one store. If followers lagged during the creation or the driver failed over, only
				// that store is known to have their whole history, and they stay there for a retention window (rule C9).
				require.NoError(t, db.DropKeyspace(ctx, "one"))
				require.NoError(t, db.CreateKeyspace(ctx, "one", layout))
			}
			return i > 0
		})
		anchor, participant := c.leader(ids.RangeID(from.ID)), c.leader(ids.RangeID(to.ID))
		first, second := append(slices.Clone(from.Start), 'a'), append(slices.Clone(to.Start), 'a')
		restart := func(n *node) *node {
			o := testOptions(t, n.o.Data, n.o.Join...)
			o.Functions = functions
			listenAt(&o, n.Addr())
			return startNode(t, o)
		}
		shown := func(id client.RangeID) (l *client.RangeLocks) {
			eventually(t, "the transaction is counted in its range", func() bool {
				nodes, _ := db.Nodes(ctx)
				e, _ := db.ExplainRange(ctx, id)
				l = e.Locks
				// A node that has just started knows no keyspace yet.
				named := func(p client.TransactionPart) bool { return p.Anchor.Keyspace != "" }
				return l != nil && slices.ContainsFunc(slices.Concat(l.Locks, l.Undelivered), named) && slices.ContainsFunc(nodes, func(n client.NodeInfo) bool {
					old := n.OldTransactions
					return old != nil && len(old.IDs) == 1 && slices.Equal(old.Ranges, []client.RangeID{id})
				})
			})
			return l
		}

		victim.Store(participant)
		answered := make(chan error, 1)
		go func() {
			limited, cancel := context.WithTimeout(ctx, testTimeout)
			defer cancel()
			_, err := client.NewFunc[any, any]("cut").Call(limited, ks.Keys(first, second), nil)
			answered <- err
		}()
		<-cut
		crash(t, participant)
		eventually(t, "the commit", func() bool {
			e, _ := db.ExplainRange(ctx, from.ID)
			return e.Locks != nil && e.Locks.UndeliveredCount == 1 && e.Locks.Undelivered[0].AnchorRange == from.ID
		})
		crash(t, anchor)
		anchor = restart(anchor)
		l := shown(from.ID)
		require.Empty(t, l.Locks)
		want := client.TransactionPart{
			Transaction: l.Undelivered[0].Transaction, Anchor: client.TransactionKey{Keyspace: "one", Key: first},
			AnchorRange: from.ID, Range: to.ID, Keys: []client.TransactionKey{{Keyspace: "one", Key: second}}, KeyCount: 1,
		}
		requirePart := func(parts []client.TransactionPart) {
			require.Len(t, parts, 1)
			got := parts[0]
			require.Greater(t, got.Age, inspect.OldTransactionAge)
			// A new placement driver knows nothing of a range whose only replica is down.
			got.Age = 0
			got.AnchorRange = cmp.Or(got.AnchorRange, from.ID)
			got.Range = cmp.Or(got.Range, to.ID)
			require.Equal(t, want, got)
		}
		requirePart(l.Undelivered)

		crash(t, anchor)
		restart(participant)
		l = shown(to.ID)
		require.Empty(t, l.Undelivered)
		requirePart(l.Locks)

		restart(anchor)
		require.NoError(t, <-answered)
		item, err := ks.Get(ctx, second)
		require.NoError(t, err)
		require.Equal(t, "new", string(item.Value))
		eventually(t, "no node reports it", func() bool {
			nodes, err := db.Nodes(ctx)
			return err == nil && !slices.ContainsFunc(nodes, func(n client.NodeInfo) bool { return n.State != "up" || n.OldTransactions != nil })
		})
	})
}
