package raftstore

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/raftstore/internal/sweep"
)

// tickUntilLed ticks until all replicas of the running stores are quiesced and know a leader on a running store. It
// returns the most replicas that a store had awake.
func (c *testCluster) tickUntilLed(ticks int) (most int) {
	c.t.Helper()
	for i := 0; ; i++ {
		led := true
		for _, n := range c.nodes {
			if n.Store == nil {
				continue
			}
			most = max(most, len(n.awakeReplicas()))
			for _, r := range n.Ranges() {
				led = led && r.Leader != 0 && c.node(r.Leader).Store != nil
			}
		}
		if led && c.allQuiesced() {
			return most
		}
		require.Less(c.t, i, ticks, "not all ranges are quiesced and have a leader")
		c.tick(1)
	}
}

func (c *testCluster) elections() (sum uint64) {
	for _, n := range c.nodes {
		if n.Store != nil {
			sum += n.Collect().Elections
		}
	}
	return sum
}

// writeAll writes to the first n ranges of idleCluster.
func (c *testCluster) writeAll(n int) {
	for i := range n {
		c.ok(firstIdle+ids.RangeID(i), put(idleKey(i), "v"))
	}
}

// Rule D9: ranges quiesce without a follower whose store is silent, and keep its entries. After a partition, that follower
// is itself quiesced or has no timeout left to wait for, so only its leader can know that it lags.
func TestD9AnAbsentFollowerIsCaughtUpOnItsReturn(t *testing.T) {
	const n = 10 * testPace
	c := idleCluster(t, n)
	c.lose = func(l testMessage) bool { return l.from == 3 || l.to == 3 && l.env.RangeId != 0 }
	c.writeAll(n)
	c.awaitQuiesced(100)
	c.tick(400) // a checkpoint, and a visit of all logs
	require.True(t, c.allQuiesced())
	for _, p := range c.info(firstIdle, 1).Progress {
		require.Equal(t, p.Replica != 3, p.Active, "replica %s", p.Replica)
	}

	c.lose = nil
	snapshots, most := c.node(3).Collect().SnapshotsApplied, 0
	for range 40 {
		c.tick(1)
		most = max(most, len(c.node(1).awakeReplicas()))
	}
	for i := range ids.RangeID(n) {
		require.Equal(t, c.info(firstIdle+i, 1).Applied, c.info(firstIdle+i, 3).Applied, "range %s", firstIdle+i)
	}
	require.True(t, c.allQuiesced())
	require.Less(t, most, n*3/4, "ranges that were awake at a time")
	require.Equal(t, snapshots, c.node(3).Collect().SnapshotsApplied)
}

// A follower that was left behind must not get the last heartbeat, whose commit index is beyond its log.
func TestD9AFollowerThatLagsAsksForItsLeader(t *testing.T) {
	c := quiescedCluster(t)
	c.node(3).crash(true)
	c.ok(testRange, put("x", "2"))
	c.awaitQuiesced(100)
	c.node(3).start()
	r := c.node(3).replica(testRange)
	st := r.snapshot()
	r.queryMembership(&st)
	c.settle()
	require.False(t, c.node(1).quiesced(testRange))
	c.tick(5)
	c.equal(testRange)
}

// A leader that hears no quorum steps down, and does not quiesce.
func TestD9ALeaderNeedsAQuorumToQuiesce(t *testing.T) {
	c := quiescedCluster(t)
	c.cut(1)
	c.tick(40, 1)
	r := c.node(1).replica(testRange)
	r.post(raftInput{run: r.wakeBriefly})
	c.tick(30, 1)
	require.False(t, c.info(testRange, 1).Leaseholder)
}

// A follower that cannot reach its leader asks the third replica for votes. It must not depose the quiesced leader, or the
// two would take turns for as long as their link is cut.
func TestD9OneCutLinkCausesNoElections(t *testing.T) {
	c := newTestCluster(t, 3)
	c.drop[[2]ids.StoreID{1, 3}], c.drop[[2]ids.StoreID{3, 1}] = true, true
	before := c.elections()
	c.tick(600)
	require.Equal(t, before, c.elections())
	require.True(t, c.node(1).quiesced(testRange))
}

// Rule D10: the ranges of a lost store elect once each, and only a few are awake at a time.
func TestD10ElectionsArePaced(t *testing.T) {
	const n = 30 * testPace
	c := idleCluster(t, n)
	c.node(1).crash(true)
	before := c.elections()
	ofRanges, _ := c.count()
	most := c.tickUntilLed(n/testPace + 30)
	require.EqualValues(t, n+1, c.elections()-before)
	require.Less(t, most, n/2)
	t.Logf("%d messages for each range", *ofRanges/n)
	require.Less(t, *ofRanges/n, 30)
}

func TestD10ARestartedFollowerWakesNoLeader(t *testing.T) {
	const n = 20 * testPace
	c := idleCluster(t, n)
	c.node(3).takeCheckpoint()
	c.node(3).crash(false)
	c.node(3).start()
	c.settle()
	before := c.node(1).Collect().Quiesced
	require.LessOrEqual(t, c.tickUntilLed(n/testPace+40), 2*testPace)
	require.LessOrEqual(t, c.node(1).Collect().Quiesced-before, uint64(testPace))
}

// The first store that starts waits for the others, so that its ranges do not all elect at the moment at which they come.
func TestD10ARestartOfAllIsPaced(t *testing.T) {
	const n = 35 * testPace
	c := idleCluster(t, n)
	for _, m := range c.nodes {
		m.takeCheckpoint()
	}
	for _, m := range c.nodes {
		m.crash(false)
	}
	c.node(1).start()
	c.tick(100)
	require.LessOrEqual(t, len(c.node(1).awakeReplicas()), testPace)
	c.node(2).start()
	c.node(3).start()
	require.Less(t, c.tickUntilLed(n/testPace+100), n/3)
	for i := range ids.RangeID(n - 20*testPace) { // the other stores give no votes in their first second
		require.EqualValues(t, 1, c.leaseholder(firstIdle+n-1-i).id, "the former leader")
	}
}

func TestD10ARequestGoesFirst(t *testing.T) {
	const n = 20 * testPace
	c := idleCluster(t, n)
	last := firstIdle + n - 1
	c.node(1).crash(true)
	c.tick(11)
	require.True(t, c.node(2).quiesced(last))
	want[*api.NotLeaseholderError](t, "get", c.do(c.node(2), last, get(idleKey(n-1))).err())
	require.True(t, c.info(last, 2).Leaseholder, "the election needs no tick, and no second attempt")
}

func TestQuiescedLeadersOfAStoreWithAWrongClockGiveUp(t *testing.T) {
	const n = 5 * testPace
	c := idleCluster(t, n)
	c.node(1).wall = c.node(1).wall.Add(time.Hour)
	c.tick(1)
	require.LessOrEqual(t, len(c.node(1).awakeReplicas()), 2*testPace)
	c.tick(40)
	for i := range ids.RangeID(n) {
		require.NotEqual(t, ids.StoreID(1), c.leaseholder(firstIdle+i).id)
	}
}

// A quiesced range does not wait for its turn in housekeeping to delete a record that has expired.
func TestAQuiescedRangeDeletesExpiredRecordsInTime(t *testing.T) {
	const n = 20 * testPace
	c := idleCluster(t, n)
	c.tick(10 * n / testPace) // the first scans
	for _, i := range []int{0, n / 3, 2 * n / 3} {
		c.ok(firstIdle+ids.RangeID(i), putFor(idleKey(i), "v", 10*time.Second))
	}
	c.tick(90)
	require.True(t, c.allQuiesced())
	require.Len(t, c.node(1).storedKeys(), 3)
	c.tick(25)
	c.wantStored("")
}

// A client that reads each of many ranges once must not keep them all awake. A range that is read again keeps its lease.
func TestD10OneReadWakesARangeBriefly(t *testing.T) {
	const n = 10 * testPace
	c := idleCluster(t, n)
	c.tick(40)
	ofRanges, _ := c.count()
	for i := range n {
		c.ok(firstIdle+ids.RangeID(i), get(idleKey(i)))
		if i%testPace == 0 {
			c.tick(1)
		}
	}
	last := firstIdle + n - 1
	c.tick(2)
	require.True(t, c.node(1).quiesced(last))
	require.False(t, c.node(1).leased(last), "rule D8")
	c.ok(last, get(idleKey(n-1)))
	c.tick(5)
	require.True(t, c.node(1).leased(last))
	c.awaitQuiesced(50)
	require.Less(t, *ofRanges/n, 30, "messages for each range")
}

// A store that is short of processor time drops ticks. If they piled up, a follower would handle an election timeout of
// them between two heartbeats, and a leader would step down before it has seen the answers to its own.
func TestD10TicksDoNotPileUp(t *testing.T) {
	c := newTestCluster(t, 3)
	c.ok(testRange, put("x", "1"))
	c.node(1).exec.hold(true, QueueRaft)
	c.tick(30, 1)
	c.node(1).exec.hold(false, QueueRaft)
	c.settle()
	require.True(t, c.info(testRange, 1).Leaseholder)
}

// A transfer that arrives in the same step as the last idle tick keeps the leader awake. Only ticks end a transfer that
// has failed, and the range evaluates no command until then.
func TestATransferBehindTheLastIdleTickEnds(t *testing.T) {
	for name, silence := range map[string]int{"begun": 0, "pending": 8} {
		t.Run(name, func(t *testing.T) {
			c := quiescedCluster(t)
			c.lose = func(l testMessage) bool {
				return l.env.RangeId == uint64(testRange) && l.env.Message != nil && messageType(t, l) == "MsgTimeoutNow"
			}
			c.elapse(time.Duration(silence) * testTick)
			r := c.node(1).replica(testRange)
			r.post(raftInput{run: r.wakeBriefly})
			r.post(raftInput{tick: true})
			if silence == 0 {
				c.node(1).HandleRaft(2, nil)
			}
			err := c.beginTransfer(testRange, 2)
			c.tick(30)
			require.NoError(t, *err)
			c.ok(testRange, put("x", "2"))
		})
	}
}

// Ranges that wait for a scan do not keep a quiesced range from deleting the records that it has listed.
func TestPendingScansDelayNoListedRecord(t *testing.T) {
	const n = 20 * testPace
	c := idleCluster(t, n)
	c.tick(10 * n / testPace) // the first scans
	for i := range 2 * testPace {
		c.ok(firstIdle+ids.RangeID(i), putFor(idleKey(i), "v", 10*time.Second))
	}
	c.node(1).crash(true) // the next leaseholder has not listed these records
	tasks := &c.node(2).dueQueues.sweeper.tasks
	c.tickUntilLed(60)
	tasks.Plan(1, []sweep.Range{{ID: 9000, Due: sweep.Due{Listed: hlc.Max}}, {ID: 9001, Due: sweep.Due{Listed: hlc.Max}}})
	for range 2 {
		_, begun := tasks.Next() // long scans take both turns
		require.True(t, begun)
	}
	for _, i := range []int{n / 4, n / 2, n - 1} {
		c.ok(firstIdle+ids.RangeID(i), putFor(idleKey(i), "v", 12*time.Second))
	}
	c.tick(145)
	stored := c.node(2).storedKeys()
	require.Greater(t, len(stored), testPace, "records that wait for a scan")
	require.Less(t, stored[len(stored)-1], idleKey(2*testPace))
}

// Neighboring ranges that quiesce before their turn to be measured do not each wait for another round of housekeeping.
func TestQuiescedRangesAreMeasuredOneAfterAnother(t *testing.T) {
	const n = 20 * testPace
	c := idleCluster(t, n)
	c.tickUntil("all ranges are measured", func() bool {
		c.tick(100)
		return c.node(1).miscounted() == 0
	})
	c.node(1).recount.running.Store(true)
	c.writeAll(testPace)
	c.awaitQuiesced(100)
	require.Equal(t, testPace, c.node(1).miscounted())
	c.node(1).recount.running.Store(false)
	c.tick(housekeepingTicks * (n/testPace + 2*testPace))
	require.Zero(t, c.node(1).miscounted())
}

// miscounted returns the number of ranges that the store has yet to measure.
func (n *testNode) miscounted() (sum int) {
	for _, r := range n.allReplicas() {
		if st := r.snapshot(); st.maxMiscount(n.clock.Wall()) > 0 {
			sum++
		}
	}
	return sum
}

// rotatingCluster has a quiesced range on five stores. From version.Regions on, each probes one peer a second.
func rotatingCluster(t *testing.T, at version.Number) *testCluster {
	c := newTestCluster(t, 5, func(o *Options) {
		o.ProbedPeers, o.Gate = 1, &version.Gate{}
		o.Gate.Raise(at)
	})
	c.ok(testRange, put("x", "1"))
	c.awaitQuiesced(60)
	return c
}

// Rule D13: the turns begin only with the version, store by store, and neither they nor their end wake a range.
func TestD13TurnsBeginWithTheVersion(t *testing.T) {
	c := rotatingCluster(t, version.Regions-1)
	messages := func() int {
		_, ofStores := c.count()
		for range 100 {
			c.tick(1)
			require.True(t, c.allQuiesced())
			require.False(t, c.node(1).absent(2))
			require.False(t, feedRange{r: c.node(1).replica(testRange)}.CutOff())
		}
		return *ofStores
	}
	before := c.node(2).Collect().Quiesced
	require.Equal(t, 4*25+5*4*2*10, messages())
	for _, n := range c.nodes {
		n.opts.Gate.Raise(version.Regions)
		messages()
	}
	require.Equal(t, 5*2*10, messages())
	c.node(1).opts.ProbedPeers = 5
	messages()
	require.Equal(t, before, c.node(2).Collect().Quiesced)
}

func TestD13FollowersNoticeARestart(t *testing.T) {
	c := rotatingCluster(t, version.Regions)
	c.node(1).crash(true)
	c.node(1).start()
	c.lose = func(l testMessage) bool { return l.from == 1 && l.env.RangeId != 0 }
	c.tick(15) // the replay of the log, the first probe, and an election timeout
	require.True(t, c.info(testRange, 2).Leaseholder)
}

func TestD13ARefusedRequestProbesTheLeader(t *testing.T) {
	for phase := range 4 {
		c := rotatingCluster(t, version.Regions)
		c.tick(10 * phase)
		c.drop[[2]ids.StoreID{1, 2}] = true
		want[*api.NotLeaseholderError](t, "get", c.do(c.node(2), testRange, get("x")).err())
		c.tick(11)
		require.False(t, c.node(2).quiesced(testRange))
	}
}

func TestD13OneCutLinkCausesNoElections(t *testing.T) {
	c := rotatingCluster(t, version.Regions)
	c.drop[[2]ids.StoreID{1, 2}], c.drop[[2]ids.StoreID{2, 1}] = true, true
	before := c.elections()
	c.tick(600)
	require.Equal(t, before, c.elections())
	require.True(t, c.node(1).quiesced(testRange))
	require.True(t, c.node(1).absent(2))
}
