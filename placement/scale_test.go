package placement

import (
	"cmp"
	"fmt"
	"runtime"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/version"
)

// large is a driver of three stores in three zones. It has many keyspaces, each with one idle range. Stores 1 and 2 lead
// them. The stores report only what has changed, and execute no operators.
type large struct {
	*bench
	tail    *locuspb.RangeReport
	answers map[uint64]*locuspb.HeartbeatResponse // the last of each store
	clocks  map[uint64]uint64
	silent  uint64 // a store that does not report
}

const (
	largeBatch      = 8
	secondOfDefault = 1 << 30 // the right neighbour of range 2
)

func newLarge(t testing.TB, keyspaces, batch int) *large {
	l := &large{bench: started(t, newTable()), clocks: map[uint64]uint64{}, answers: map[uint64]*locuspb.HeartbeatResponse{}}
	l.core.cat.version.at = version.Supported
	l.core.batch = batch
	l.core.o.OnNotice = func(Notice) {}
	for store := range uint64(2) {
		l.core.cat.putStore(l.info(store + 2))
		l.core.cl.admit(0, l.info(store+2))
	}
	next := keyspaces + 2
	l.tail = report(3, keys.Span{Start: keys.KeyspacePrefix(ids.KeyspaceID(next))}, 1, 1, 5, 1, 2, 3)
	first, right := splitDefault()
	led := [2][]*locuspb.RangeReport{{report(1, systemSpan, 1, 1, 5, 1, 2, 3), l.tail}, {
		report(2, api.SpanFromProto(first[1].Descriptor_.Span), 1, 2, 5, 1, 2, 3),
		report(secondOfDefault, api.SpanFromProto(right.Descriptor_.Span), 1, 2, 5, 1, 2, 3),
	}}
	for id := 2; id < next; id++ {
		l.core.cat.putSpace(&locuspb.Keyspace{Id: uint32(id), Name: fmt.Sprint("k", id)})
		r := report(ids.RangeID(id+2), keys.KeyspaceBounds(ids.KeyspaceID(id)), 1, 1, 5, 1, 2, 3)
		r.Cold = true
		led[id%2] = append(led[id%2], r)
	}
	l.core.cat.nextKeyspace, l.core.cat.nextRange = uint64(next), uint64(next+2)
	l.send(1, led[0])
	l.send(2, led[1])
	l.send(3, nil)
	return l
}

func (l *large) info(store uint64) *locuspb.NodeInfo {
	return &locuspb.NodeInfo{
		StoreId: store, NodeId: fmt.Sprint("n", store), Address: fmt.Sprint("a", store), Zone: fmt.Sprint("z", store),
		Supports: uint32(version.Supported), Ready: uint32(version.Supported), Draining: store >= 3, // so that it gets nothing for balance
	}
}

func (l *large) send(store uint64, reports []*locuspb.RangeReport) {
	last := l.answers[store]
	resp, err := l.Heartbeat(&locuspb.HeartbeatRequest{
		Node: l.info(store), Base: l.clocks[store], Clock: l.clocks[store] + 1, Leading: reports,
		MapVersion: last.GetMapVersion(), Position: cmp.Or(last.GetPage().GetPosition(), &locuspb.MapPosition{}),
	})
	require.NoError(l.t, err)
	l.clocks[store]++
	l.answers[store] = resp
}

// run lets seconds pass, each with ten ticks and a heartbeat of each store.
func (l *large) run(seconds int) {
	for range seconds {
		for range 10 {
			l.now += 100 * time.Millisecond
			l.Tick()
		}
		for _, store := range l.core.cl.storeIDs() {
			if uint64(store) != l.silent {
				l.send(uint64(store), nil)
			}
		}
	}
}

// allocated returns the bytes that f allocates. REQUIRES: no other test runs.
func allocated(f func()) uint64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	return after.TotalAlloc - before.TotalAlloc
}

func (l *large) status() *locuspb.StatusResponse {
	s, err := l.Status()
	require.NoError(l.t, err)
	return s
}

func (l *large) nodeStatus(store ids.StoreID) *locuspb.NodeStatusResponse {
	s, err := l.NodeStatus(store)
	require.NoError(l.t, err)
	return s
}

// The work is counted in allocated bytes.
func TestL36WorkDoesNotGrow(t *testing.T) {
	const small = 60
	states := map[string]func(*large){
		"idle": func(*large) {},
		"dead": func(l *large) { l.silent = 3 },
		"leaving": func(l *large) {
			l.core.setLeave(3, &locuspb.Leave{StoreId: 3})
		},
	}
	works := []struct {
		name string
		do   func(*large)
	}{
		{"ticks and heartbeats", func(l *large) { l.run(2) }},
		{"status", func(l *large) { l.status() }},
		{"node status", func(l *large) { l.nodeStatus(1); l.nodeStatus(3) }},
		{"nodes", func(l *large) { _, _ = l.Nodes() }},
		{"explain", func(l *large) { _, _ = l.ExplainRange(20) }},
		{"merge", func(l *large) {
			_, err := l.MergeRange(&locuspb.MergeRangeRequest{RangeId: 2, Right: l.core.cl.ranges[secondOfDefault].wire})
			require.NoError(t, err)
		}},
		{"alter", func(l *large) {
			l.AlterKeyspace(&locuspb.AlterKeyspaceRequest{Name: "k9", Changes: []string{api.AlterMerge}, Merge: uint32(api.MergeOn)}, func(*locuspb.Keyspace, error) {})
			l.Tick()
			require.EqualValues(t, api.MergeOn, l.core.cat.spaces["k9"].Merge)
		}},
		{"drop", func(l *large) {
			l.DropKeyspace(&locuspb.DropKeyspaceRequest{Name: "k8"}, func(error) {})
			l.Tick()
		}},
		{"create", func(l *large) {
			id := ids.KeyspaceID(l.core.cat.nextKeyspace)
			l.CreateKeyspace(&locuspb.CreateKeyspaceRequest{Name: "new"}, func(*locuspb.Keyspace, error) {})
			l.send(1, []*locuspb.RangeReport{
				report(3, keys.KeyspaceBounds(id), 1, 2, 5, 1, 2, 3), report(1<<40, keys.Span{Start: keys.KeyspacePrefix(id + 1)}, 1, 2, 5, 1, 2, 3),
			})
			l.send(2, nil)
			require.False(t, l.core.cat.spaces["new"].Creating)
		}},
	}
	for state, enter := range states {
		var cost [2][]uint64
		for i, size := range []int{small, 10 * small} {
			l := newLarge(t, size, largeBatch)
			enter(l)
			l.run(45)
			for _, w := range works {
				l.core.planned -= idlePlanInterval // the next tick plans
				cost[i] = append(cost[i], allocated(func() { w.do(l) }))
			}
		}
		for i, w := range works {
			if a, b := cost[0][i], cost[1][i]; b > 2*a+4096 {
				t.Errorf("%s, %s: %d bytes with %d ranges, and %d with ten times as many", state, w.name, a, small, b)
			}
		}
	}
}

func TestL35StatusIsExactAtOnce(t *testing.T) {
	const n = 40 * largeBatch
	l := newLarge(t, n, largeBatch)
	l.run(1)
	require.Empty(t, l.nodeStatus(3).Unsafe)
	l.now += time.Minute
	l.send(1, nil)
	l.send(3, nil)
	require.False(t, l.core.counted(), "the heartbeats have classified all ranges")
	s := l.status()
	require.EqualValues(t, []uint64{n + 4, n + 4, n/2 + 2, n + 1}, []uint64{s.Ranges, s.Underreplicated, s.Unavailable, s.Keyspaces})
	require.Zero(t, s.FaultTolerance.Nodes)
	require.EqualValues(t, n+4, l.nodeStatus(3).UnsafeRanges)
}

// Many ranges wait to be classified, and only the last one has a replica on the leaving store.
func TestL35StoreWaitsForTheCount(t *testing.T) {
	const n = 40 * largeBatch
	l := newLarge(t, n, largeBatch)
	l.core.cat.putStore(l.info(4))
	l.core.cl.admit(l.now, l.info(4))
	l.run(2)
	l.core.setLeave(4, &locuspb.Leave{StoreId: 4})
	for id := range l.core.cl.ranges {
		l.core.cl.touch(l.core.cl.ranges[id])
	}
	l.core.cl.report(l.now, 1, report(n+3, keys.KeyspaceBounds(n+1), 2, 1, 5, 1, 2, 4))
	l.Tick()
	require.False(t, l.core.cat.leaves[4].Left)
}

// Most ranges can't be repaired, because their keyspaces want more replicas than there are stores.
func TestL36RepairPassesRangesThatAreStuck(t *testing.T) {
	const n = 40 * largeBatch
	l := newLarge(t, n, largeBatch)
	l.core.o.Limits.Replicas = 4
	l.silent = 3
	l.run(45)
	l.AlterKeyspace(&locuspb.AlterKeyspaceRequest{Name: "k200", Changes: []string{api.AlterReplicas}, Replicas: 2}, func(*locuspb.Keyspace, error) {})
	l.now += l.core.o.PlanInterval
	l.Tick()
	require.Contains(t, l.core.running, ids.RangeID(202))
	require.Equal(t, []uint64{3}, removedBy(l.core.running[202].op.op))
}

// The left range has been cold for long. Neither is in the samples of the plan that follows when the right one becomes cold.
func TestL36APlanHasBothRangesOfAMerge(t *testing.T) {
	l := newLarge(t, 40*largeBatch, largeBatch)
	for _, id := range []ids.RangeID{2, secondOfDefault} {
		l.run(10)
		require.Empty(t, l.core.running)
		r := report(id, l.core.cl.ranges[id].desc.Span, 1, 2, 5, 1, 2, 3)
		r.Cold, l.core.cat.byID[1].Merge = true, uint32(api.MergeOn)
		l.now += l.core.o.PlanInterval
		l.send(2, []*locuspb.RangeReport{r})
	}
	require.Contains(t, l.core.running, ids.RangeID(2))
	require.EqualValues(t, secondOfDefault, l.core.running[2].op.op.GetMerge().GetRangeId())
}

// BenchmarkDeadStore measures a second of a driver that has nowhere to put the replicas of a dead store. In that time it
// plans as if ranges had changed, and answers a request for the status.
func BenchmarkDeadStore(b *testing.B) {
	for _, n := range []int{10_000, 1_000_000} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			l := newLarge(b, n, defaultBatch)
			l.silent = 3
			l.run(45)
			l.status()
			for b.Loop() {
				l.core.replan = true
				l.run(1)
				l.status()
			}
		})
	}
}
