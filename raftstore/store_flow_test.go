package raftstore

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/raftstore/engine"
	"github.com/locuskv/locus/raftstore/internal/entry"
	"github.com/locuskv/locus/raftstore/internal/jobeval"
)

func ongoingStalls(n *testNode) (stages []string) {
	for _, r := range n.FlowStats().Stalls {
		if r.Ongoing {
			stages = append(stages, r.Stage)
		}
	}
	return stages
}

// TestAStalledStoreHandsOverItsLeases: its Raft side goes on sending heartbeats, so no election would replace it.
func TestAStalledStoreHandsOverItsLeases(t *testing.T) {
	for stage, kind := range map[string]QueueKind{"log": QueueLog, "apply": QueueApply, "read": QueueRead} {
		for _, busy := range []bool{false, true} {
			t.Run(fmt.Sprint(stage, "/busy=", busy), func(t *testing.T) {
				c := quiescedCluster(t)
				old := c.leaseholder(testRange)
				old.exec.hold(true, kind)
				var waiting *pending
				if busy {
					waiting = old.send(testRange, put("x", "1"))
				}
				c.tick(15)
				require.Equal(t, []string{stage}, ongoingStalls(old))
				require.Equal(t, old.id, c.leaseholder(testRange).id, "a short stall moves nothing")
				c.tick(15)
				require.NotEqual(t, old.id, c.leaseholder(testRange).id)
				require.True(t, !busy || waiting.answered(), "its clients must be sent elsewhere")
				c.ok(testRange, put("x", "2"))
				want[*api.RetryError](t, "a transfer to a stalled store", *c.beginTransfer(testRange, old.id))

				old.exec.hold(false, kind)
				c.tick(10)
				require.Empty(t, ongoingStalls(old))
				c.must(*c.beginTransfer(testRange, old.id))
				c.tick(5)
				require.Equal(t, "2", c.do(old, testRange, get("x")).value())
				c.healthy()
			})
		}
	}
}

// advancing is an executor whose workers take other queues, as far as its counter says.
type advancing struct {
	Executor
	taken uint64
}

func (a *advancing) visits(QueueKind) uint64 { return a.taken }

// TestOverloadedReadsKeepTheirLeases: the reads would follow the leases, and the stores would pass those around for ever.
func TestOverloadedReadsKeepTheirLeases(t *testing.T) {
	c := quiescedCluster(t)
	old := c.leaseholder(testRange)
	workers := &advancing{Executor: old.Store.exec}
	old.Store.exec = workers
	old.exec.hold(true, QueueRead)
	for range 20 {
		workers.taken++
		c.tick(5)
	}
	require.Equal(t, []string{"read"}, ongoingStalls(old))
	require.Equal(t, old.id, c.leaseholder(testRange).id)
	c.tick(30)
	require.NotEqual(t, old.id, c.leaseholder(testRange).id, "now no read makes progress")
}

// TestLeasesStayUnlessAMajorityIsWell: no successor could be elected.
func TestLeasesStayUnlessAMajorityIsWell(t *testing.T) {
	c := newTestCluster(t, 3)
	c.ok(testRange, put("x", "1"))
	c.tick(20)
	c.node(1).exec.hold(true, QueueLog)
	c.node(2).exec.hold(true, QueueLog)
	c.tick(50)
	require.Equal(t, "1", c.do(c.node(1), testRange, get("x")).value())
}

type pressured struct {
	engine.Engine
	pressure *float64
}

func (e pressured) Pressure() float64 { return *e.pressure }

func TestPressureSlowsBulkWritesAndJobsFirst(t *testing.T) {
	pressure := map[ids.StoreID]*float64{1: new(0.0), 2: new(0.0), 3: new(0.0)}
	c := newTestCluster(t, 3, func(o *Options) { o.Engine = pressured{o.Engine, pressure[o.StoreID]} })
	lead := c.leaseholder(testRange)
	// ticks returns how long eight writes of 32 KiB take, one after another.
	ticks := func(start func(*locuspb.Request) func() bool) (n int) {
		c.tick(100)
		for range 8 {
			done := start(put("k", strings.Repeat("v", 32<<10)))
			for c.settle(); !done(); n++ {
				require.Less(t, n, 100)
				c.tick(1)
			}
		}
		return n
	}
	regular := func(req *locuspb.Request) func() bool {
		p := lead.send(testRange, req)
		return func() bool { return p.answered() && p.err() == nil }
	}
	bulk := func(req *locuspb.Request) func() bool {
		req.Bulk = true
		return regular(req)
	}
	job := func(req *locuspb.Request) func() bool {
		done := false
		submitJobStep(lead.Store, testRange, 1, func(e jobEval) (bool, error) {
			e.Emit(jobeval.Effects{Writes: []entry.DataWrite{kv("k", string(req.GetWrite().Mutations[0].Value))}}, nil, jobeval.Cause{})
			return true, nil
		}, func(ok bool, _ error) { done = ok })
		return func() bool { return done }
	}
	require.Equal(t, []int{0, 0, 0}, []int{ticks(regular), ticks(bulk), ticks(job)})
	*pressure[3] = 1
	require.Zero(t, ticks(regular))
	require.InDelta(t, 18, ticks(bulk), 4)
	require.InDelta(t, 18, ticks(job), 4)
	*pressure[1] = 1
	require.InDelta(t, 18, ticks(regular), 4)
	*pressure[1], *pressure[3] = 0, 0
	require.Zero(t, ticks(bulk))
}

// TestQueuesAreBoundedForTheStore: the limits of each range alone would let many ranges fill the memory during a stall.
func TestQueuesAreBoundedForTheStore(t *testing.T) {
	const limit, size = 100_000, 8800
	c := newTestCluster(t, 3, func(o *Options) { o.Flow = FlowOptions{CommandBytes: limit, BacklogBytes: limit} })
	lead := c.node(1)
	follower := c.node(3)
	value := strings.Repeat("v", size)

	follower.exec.hold(true, QueueLog)
	c.tick(4)
	for i := range 50 {
		c.ok(testRange, put(fmt.Sprint(i), value))
	}
	held := 0
	for _, task := range follower.logWriter.mu.pending {
		held += len(task.write.Entries)
	}
	require.InDelta(t, limit/size, held, 2)
	follower.exec.hold(false, QueueLog)
	c.tick(20)
	require.Equal(t, c.info(testRange, 1).Applied, c.info(testRange, 3).Applied)

	for i := range 11 {
		require.False(t, lead.send(testRange, put(fmt.Sprint(i), value)).answered())
	}
	want[*api.OverloadedError](t, "a command above the limit", lead.send(testRange, put("x", value)).err())
	c.settle()
	require.Zero(t, lead.flow.commandBytes.Load())
}

// TestSweepsAreNotSlowed: one slow follower does not slow puts with a TTL, so it must not slow their deletion.
func TestSweepsAreNotSlowed(t *testing.T) {
	c := newTestCluster(t, 3, func(o *Options) { o.Engine = pressured{o.Engine, new(float64(o.StoreID / 3))} })
	c.beginSweeps()
	for i := range 10 {
		c.putManyFor(fmt.Sprint(i, "-"), 1000, time.Second)
	}
	c.tick(25)
	require.Zero(t, len(c.node(1).storedKeys()))
}
