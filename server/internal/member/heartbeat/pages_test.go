package heartbeat

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/message"
	"github.com/locuskv/locus/internal/topology"
	"github.com/locuskv/locus/placement"
	"github.com/locuskv/locus/raftstore"
	"github.com/locuskv/locus/server/clustermap"
)

// pagedCluster is a real placement driver with three nodes that have real report builders and maps, but no stores and no
// network.
type pagedCluster struct {
	t       testing.TB
	records map[string][]byte
	driver  *placement.Driver
	nodes   []*pagedNode
	now     time.Duration
	clock   uint64
	// largest is the size of the largest message so far, and traffic that of all.
	largest, traffic int
}

type pagedNode struct {
	replicas
	info    *locuspb.NodeInfo
	builder reportBuilder
	cmap    *clustermap.Map
}

func (c *pagedCluster) Load(span keys.Span, done func([]placement.Record, error)) {
	var out []placement.Record
	for k, v := range c.records {
		if span.Contains([]byte(k)) {
			out = append(out, placement.Record{Key: []byte(k), Value: v})
		}
	}
	slices.SortFunc(out, func(a, b placement.Record) int { return slices.Compare(a.Key, b.Key) })
	done(out, nil)
}

func (c *pagedCluster) Write(w *locuspb.WriteRequest, done func(error)) {
	for _, m := range w.Mutations {
		c.records[string(m.Key)] = m.Value
		if m.Delete {
			delete(c.records, string(m.Key))
		}
	}
	done(nil)
}

func (c *pagedCluster) Erase(_ keys.Span, _ uint64, done func(bool, error)) { done(false, nil) }

// newPagedCluster divides the default keyspace into ranges with bounds of keyLen bytes. Each node has a replica of each.
func newPagedCluster(t testing.TB, ranges, keyLen int) *pagedCluster {
	c := &pagedCluster{t: t, records: map[string][]byte{}}
	for s := range uint64(3) {
		n := &pagedNode{info: &locuspb.NodeInfo{StoreId: s + 1, NodeId: fmt.Sprint("n", s), Address: fmt.Sprint("a", s)}}
		n.restart()
		c.nodes = append(c.nodes, n)
	}
	c.newDriver()
	for _, n := range c.nodes[1:] {
		c.driver.Join(&locuspb.JoinRequest{Node: &locuspb.NodeInfo{NodeId: n.info.NodeId, Address: n.info.Address}},
			func(_ *locuspb.JoinResponse, err error) { require.NoError(t, err) })
	}
	var start []byte
	for i := range ranges {
		d := &topology.Descriptor{ID: ids.RangeID(i + 1), Span: keys.Span{Start: start}, Epoch: topology.Epoch{Conf: 1, Bounds: 1}, NextReplica: 4}
		if i < ranges-1 {
			d.Span.End = append(binary.BigEndian.AppendUint32(keys.KeyspacePrefix(1), uint32(i)), make([]byte, keyLen-8)...)
		}
		info := raftstore.RangeInfo{Descriptor: d, Term: 1, Leader: ids.StoreID(i%3 + 1), Settled: true}
		for s := range ids.StoreID(3) {
			d.Replicas = append(d.Replicas, topology.Replica{Store: s + 1, ID: ids.ReplicaID(s + 1), Role: topology.Voter})
			info.Progress = append(info.Progress, raftstore.ReplicaProgress{Replica: ids.ReplicaID(s + 1), Active: true})
		}
		for s, n := range c.nodes {
			info.Leaseholder = s == i%3
			n.ranges = append(n.ranges, info)
		}
		start = d.Span.End
	}
	return c
}

func (c *pagedCluster) newDriver() {
	var err error
	c.driver, err = placement.NewDriver(placement.Options{
		ClusterID: "c", Self: c.nodes[0].info, Records: c, Eraser: c, Now: func() time.Duration { return c.now }, DropDelay: time.Millisecond,
	})
	require.NoError(c.t, err)
	c.driver.Start()
	require.True(c.t, c.driver.Serving())
}

// addKeyspaces records n keyspaces with the ids from 2 on, and starts a driver that reads them.
func (c *pagedCluster) addKeyspaces(n, padding int) {
	system := keys.Layout{}
	for id := range uint32(n) {
		k := &locuspb.Keyspace{Name: spaceName(id + 2), Id: id + 2, RenamedFrom: strings.Repeat("x", padding)}
		c.records[string(system.Encode([]byte("keyspace/"+k.Name)))], _ = proto.Marshal(k)
	}
	c.records[string(system.Encode([]byte("id/keyspace")))] = binary.BigEndian.AppendUint64(nil, uint64(n+2))
	c.newDriver()
}

func spaceName(id uint32) string { return fmt.Sprintf("k%06d", id) }

func (n *pagedNode) restart() {
	n.cmap, n.builder = &clustermap.Map{}, reportBuilder{store: &n.replicas, load: func(raftstore.RangeInfo) loadReport { return loadReport{} }}
}

// change notes a change of a replica, as the reporter does.
func (n *pagedNode) change(id ids.RangeID) {
	info, _ := n.Range(id)
	n.builder.note(id, info)
}

func (c *pagedCluster) request(n *pagedNode) *locuspb.HeartbeatRequest {
	c.clock++
	req := &locuspb.HeartbeatRequest{Node: n.info, Clock: c.clock + 1, MapVersion: n.cmap.Version(), Position: n.cmap.Position()}
	n.builder.build(req)
	return req
}

func (c *pagedCluster) deliver(req *locuspb.HeartbeatRequest) *locuspb.HeartbeatResponse {
	resp, err := c.driver.Heartbeat(req)
	require.NoError(c.t, err)
	sent, received := proto.Size(req), proto.Size(resp)
	c.largest, c.traffic = max(c.largest, sent, received), c.traffic+sent+received
	return resp
}

// beat sends a heartbeat, and reports whether the node would send the next one at once.
func (c *pagedCluster) beat(n *pagedNode) (more bool) {
	req := c.request(n)
	resp := c.deliver(req)
	n.builder.handleAnswer(req, resp)
	n.cmap.Apply(resp)
	return n.builder.hurries() || resp.NextMs == 1 || len(resp.Routes) > 0
}

// settle lets all nodes report until none has more to send or to get. It returns the number of rounds.
func (c *pagedCluster) settle() (rounds int) {
	for more := true; more; rounds++ {
		more, c.now = false, c.now+minReport
		for _, n := range c.nodes {
			more = c.beat(n) || more
		}
		require.Less(c.t, rounds, 2000)
	}
	return rounds
}

// agreed checks that the driver and all maps have what the stores have.
func (c *pagedCluster) agreed() {
	c.t.Helper()
	infos, err := c.driver.Nodes()
	require.NoError(c.t, err)
	for s, n := range c.nodes {
		leases := 0
		for _, info := range n.ranges {
			if !info.Leaseholder {
				continue
			}
			leases++
			for _, other := range c.nodes {
				if p, _ := other.cmap.Locate(info.Descriptor.Span.Start); p.Route.Leaseholder != info.Leader || !p.Span.Equal(info.Descriptor.Span) {
					c.t.Fatalf("store %d has %+v for range %s", other.info.StoreId, p, info.Descriptor.ID)
				}
			}
		}
		require.Equal(c.t, "up", infos[s].State)
		require.EqualValues(c.t, len(n.ranges), infos[s].Replicas)
		require.EqualValues(c.t, leases, infos[s].Leases)
	}
}

// moveLease gives the lease of the range at an index to the next node.
func (c *pagedCluster) moveLease(i int) {
	for _, n := range c.nodes {
		info := &n.ranges[i]
		info.Term, info.Leader = info.Term+1, info.Leader%3+1
		info.Leaseholder = uint64(info.Leader) == n.info.StoreId
		n.change(info.Descriptor.ID)
	}
}

// mapReachesARestartedNode returns the number of heartbeats that the node needs.
func mapReachesARestartedNode(c *pagedCluster) (beats int) {
	n := c.nodes[2]
	n.restart()
	for more := true; more; beats++ {
		c.now += minReport
		more = c.beat(n)
		if beats%50 == 0 {
			c.beat(c.nodes[0])
			c.beat(c.nodes[1])
		}
	}
	require.Less(c.t, c.largest, message.PageBytes*5/4)
	return beats
}

// TestMapAboveTheLargestMessage: 2,100 ranges with bounds of 4,000 bytes are more than 16 MiB of routes.
func TestMapAboveTheLargestMessage(t *testing.T) {
	c := newPagedCluster(t, 2100, 4000)
	c.settle()
	c.agreed()
	require.Less(t, mapReachesARestartedNode(c), 20)
	c.agreed()
	c.newDriver()
	require.Less(t, c.settle(), 25)
	c.agreed()
}

// BenchmarkMapReachesARestartedNode simulates the transfer of a million routes, without stores and without a network.
func BenchmarkMapReachesARestartedNode(b *testing.B) {
	c := newPagedCluster(b, 1_000_000, 60)
	began := time.Now()
	rounds := c.settle()
	b.Logf("a new driver has all reports, and each node its map, after %d heartbeats of each and %s", rounds, time.Since(began))
	heap := func() float64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return float64(m.HeapAlloc) / (1 << 20)
	}
	beats := 0
	for b.Loop() {
		beats = mapReachesARestartedNode(c)
	}
	c.agreed()
	all := heap()
	c.nodes[2].cmap = nil
	b.ReportMetric(all-heap(), "MiB/map")
	b.ReportMetric(all, "MiB/cluster")
	b.ReportMetric(float64(beats), "heartbeats")
	b.ReportMetric(float64(c.largest), "B/message")
	runtime.KeepAlive(c)
}

// TestHeartbeatsDoNotGrowWithTheCluster counts the work of heartbeats with 1,000 and with 10,000 ranges and keyspaces.
func TestHeartbeatsDoNotGrowWithTheCluster(t *testing.T) {
	type work struct{ visits, traffic int }
	measure := func(size int) (out []work) {
		c := newPagedCluster(t, size, 12)
		c.addKeyspaces(size, 0)
		c.settle()
		n, last := c.nodes[0], c.nodes[0].ranges[size-1].Descriptor
		for _, event := range []func(){
			func() {},
			func() { c.moveLease(7) },
			func() { c.driver.DropKeyspace(&locuspb.DropKeyspaceRequest{Name: spaceName(2)}, func(error) {}) },
			func() { // a split
				left, right := last.Clone(), last.Clone()
				left.Span.End, left.Epoch.Bounds = keys.KeyspacePrefix(2), 2
				right.ID = last.ID + 1
				right.Span.Start = left.Span.End
				right.Epoch.Bounds = 2
				for _, n := range c.nodes {
					n.ranges = append(n.ranges, n.ranges[size-1])
					n.ranges[size-1].Descriptor, n.ranges[size].Descriptor = left, right
					n.change(left.ID)
					n.change(right.ID)
				}
			},
		} {
			n.visits, c.traffic = 0, 0
			event()
			rounds := c.settle()
			out = append(out, work{n.visits / rounds, c.traffic / rounds})
			c.agreed()
		}
		return out
	}
	small, large := measure(1000), measure(10_000)
	for i := range small {
		require.LessOrEqual(t, large[i].visits, revisits+10, "event %d", i)
		require.Less(t, large[i].traffic, 2*small[i].traffic, "event %d", i)
	}
}

// TestL34StoreCountsWithItsLastPage: until then the driver must conclude nothing from the replicas that a store has not named.
func TestL34StoreCountsWithItsLastPage(t *testing.T) {
	c := newPagedCluster(t, 1000, 4000)
	c.settle()
	n := c.nodes[1]
	n.restart()
	pages := 0
	for ; n.builder.hurries(); pages++ {
		c.beat(n)
		infos, err := c.driver.Nodes()
		require.NoError(t, err)
		require.Equal(t, infos[1].Replicas == 1000, infos[1].State == "up", "page %d", pages)
	}
	require.Greater(t, pages, 2)
}

// TestPagesSurviveLoss: the driver and the maps get every change, however requests and answers are lost, and whoever
// restarts. A loss causes no full report.
func TestPagesSurviveLoss(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	c := newPagedCluster(t, 500, 4000)
	for round := range 20 {
		restarts := round%2 == 0
		for range 50 {
			n := c.nodes[rng.IntN(3)]
			switch event := rng.IntN(30); {
			case event == 0 && restarts:
				c.newDriver()
			case event == 1 && restarts:
				n.restart()
			default:
				c.moveLease(rng.IntN(3))
			}
			req := c.request(n)
			require.True(t, restarts || req.Base > 1)
			var resp *locuspb.HeartbeatResponse
			if rng.IntN(4) > 0 {
				resp = c.deliver(req)
			}
			if resp == nil || rng.IntN(3) == 0 {
				n.builder.handleAnswer(req, nil)
				continue
			}
			n.builder.handleAnswer(req, resp)
			n.cmap.Apply(resp)
		}
		c.settle()
		c.agreed()
	}
}

// TestALeaseThatReturnsReachesAllMaps: a node may have heard of a leaseholder in between that the driver has missed. No
// whole map follows that would correct it.
func TestALeaseThatReturnsReachesAllMaps(t *testing.T) {
	c := newPagedCluster(t, 3, 12)
	c.settle()
	c.moveLease(1)
	between := c.nodes[0].ranges[1]
	c.nodes[0].cmap.Learn([]api.Route{{Descriptor: between.Descriptor, Leaseholder: between.Leader, Term: between.Term}})
	c.moveLease(1)
	c.moveLease(1)
	c.settle()
	c.agreed()
}

// TestL33KeyspacesTakeEffectTogether: while pages of keyspaces follow, a node neither confirms a drop nor takes the
// keyspaces that it has yet to get for dropped ones.
func TestL33KeyspacesTakeEffectTogether(t *testing.T) {
	const spaces = 80
	c := newPagedCluster(t, 3, 12)
	c.addKeyspaces(spaces, message.PageBytes/10)
	c.settle()
	c.newDriver()
	c.beat(c.nodes[0])
	dropped := false
	c.driver.DropKeyspace(&locuspb.DropKeyspaceRequest{Name: spaceName(2)}, func(err error) { dropped = err == nil })
	rounds := 0
	for ; !dropped; rounds++ {
		for _, n := range c.nodes {
			c.beat(n)
			for id := ids.KeyspaceID(3); id < spaces+2; id++ {
				require.True(t, n.cmap.Living(id), "keyspace %d in round %d", id, rounds)
			}
		}
		require.Less(t, rounds, 20)
	}
	require.Greater(t, rounds, 7)
	for _, n := range c.nodes {
		require.True(t, n.cmap.Gone(2))
	}

	pages := 0
	list, err := message.AllKeyspaces(&locuspb.ListKeyspacesRequest{}, func(req *locuspb.ListKeyspacesRequest) (*locuspb.ListKeyspacesResponse, error) {
		pages++
		return c.driver.KeyspacePage(req)
	})
	require.NoError(t, err)
	whole, err := c.driver.ListKeyspaces()
	require.NoError(t, err)
	require.True(t, proto.Equal(whole, list))
	require.Equal(t, 8, pages)
}

// TestL33VersionDoesNotWaitForRoutes: a drop is confirmed long before a restarted node has a large map.
func TestL33VersionDoesNotWaitForRoutes(t *testing.T) {
	c := newPagedCluster(t, 1000, 4000)
	c.addKeyspaces(1, 0)
	c.settle()
	c.nodes[2].cmap = &clustermap.Map{}
	dropped := false
	c.driver.DropKeyspace(&locuspb.DropKeyspaceRequest{Name: spaceName(2)}, func(err error) { dropped = err == nil })
	for _, n := range slices.Concat(c.nodes, c.nodes) {
		c.beat(n)
	}
	require.True(t, dropped)
	require.Less(t, len(c.nodes[2].cmap.Routes(keys.Span{}, 0)), 500)
}

// TestL33SilentNodeHearsOfErasedKeyspaces: it does so from the log, and also after the driver has shortened that.
func TestL33SilentNodeHearsOfErasedKeyspaces(t *testing.T) {
	c := newPagedCluster(t, 3, 12)
	c.addKeyspaces(1200, 0)
	c.settle()
	silent, next := c.nodes[2], uint32(2)
	for _, drops := range []int{10, 1150} {
		c.nodes = c.nodes[:2]
		for range drops {
			c.driver.DropKeyspace(&locuspb.DropKeyspaceRequest{Name: spaceName(next)}, func(error) {})
			next++
		}
		for i := 0; len(c.nodes[0].cmap.Keyspaces()) > 1203-int(next); i++ {
			c.now += 100 * time.Millisecond
			c.driver.Tick()
			c.settle()
			require.Less(t, i, 2000)
		}
		c.nodes = append(c.nodes, silent)
		c.settle()
		require.Len(t, silent.cmap.Keyspaces(), 1203-int(next))
		require.True(t, silent.cmap.Gone(ids.KeyspaceID(next-1)))
		require.True(t, silent.cmap.Living(ids.KeyspaceID(next)))
	}
}
