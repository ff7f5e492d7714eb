package raftstore

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/recovery"
	"github.com/locuskv/locus/internal/topology"
	"github.com/locuskv/locus/raftstore/internal/entry"
	"github.com/locuskv/locus/raftstore/internal/locks"
	"github.com/locuskv/locus/raftstore/internal/storefmt"
)

// loseStores ends some stores, and makes the others exclude them.
func (c *testCluster) loseStores(stores ...uint64) {
	for _, id := range stores {
		c.node(ids.StoreID(id)).crash(true)
	}
	c.messages, c.lose = nil, nil
	c.heal()
	for _, n := range c.nodes {
		if n.Store != nil {
			n.Exclude(stores, func() {})
		}
	}
	c.tick(25)
}

func (c *testCluster) analyzeLoss() *recovery.Analysis {
	var all []*locuspb.SurveyStoreResponse
	for _, n := range c.nodes {
		if n.Store != nil {
			n.Survey(func(s *locuspb.SurveyStoreResponse) { all = append(all, s) })
		}
	}
	c.settle()
	a, err := recovery.Analyze(all)
	c.must(err)
	return a
}

// recoveryTime reads the clock of a remaining store.
func (c *testCluster) recoveryTime() (now time.Time) {
	for _, n := range c.nodes {
		if n.Store != nil {
			now = n.clock.Now().Time()
		}
	}
	return now
}

// recoverRanges recovers all lost ranges, and waits for their elections. Empty ranges get the ids from 1000 on.
func (c *testCluster) recoverRanges() {
	plan, next := c.analyzeLoss().Plan(), uint64(1000)
	for range 10 {
		a := c.analyzeLoss()
		c.must(a.Fits(plan))
		for _, step := range a.Steps(c.recoveryTime()) {
			if d := step.Descriptor_; d != nil && d.RangeId == 0 {
				d.RangeId, next = next, next+1
			}
			c.node(ids.StoreID(step.StoreId)).Recover(step, nil, c.must)
			c.settle()
		}
	}
	require.Empty(c.t, c.analyzeLoss().Steps(c.recoveryTime()))
	c.tick(25)
	c.healthy()
}

// revivalOf takes the steps that precede the revival of a range, and returns that step.
func (c *testCluster) revivalOf(id ids.RangeID) *recovery.Step {
	for range 10 {
		step := c.analyzeLoss().Steps(c.recoveryTime())[0]
		if step.Descriptor_.GetRangeId() == uint64(id) {
			return step
		}
		c.node(ids.StoreID(step.StoreId)).Recover(step, nil, c.must)
		c.settle()
	}
	c.t.Fatalf("range %s is never revived", id)
	return nil
}

func TestN1LostStoresStayOut(t *testing.T) {
	c := newTestCluster(t, 3)
	c.loseStores(2, 3)
	c.node(1).crash(false)
	for _, n := range c.nodes {
		n.start()
	}
	c.awaitLeaseholder(testRange)
	c.ok(testRange, put("a", "among the lost"))
	c.tick(25)
	c.node(2).crash(true)
	c.node(3).crash(true)
	c.recoverRanges()
	require.Empty(t, c.ok(testRange, get("a")).value())
}

func TestN2TheLongestLogSurvives(t *testing.T) {
	c := newTestCluster(t, 4)
	c.removeOn(testRange, 4)
	c.tick(20)
	c.addLearner(testRange, 4)
	c.cut(2)
	c.ok(testRange, put("a", "acknowledged"))
	c.loseStores(1, 3)
	c.recoverRanges()
	require.Equal(t, "acknowledged", c.ok(testRange, get("a")).value())
	require.Nil(t, c.node(2).replica(testRange), "the other replica is removed")
}

func TestN2TheTermCountsBeforeTheIndex(t *testing.T) {
	c := newTestCluster(t, 5)
	c.cut(1)
	for range 5 {
		c.forge(c.node(1), testRange, c.node(1).nextEntry(testRange, kv("a", "never committed")))
	}
	c.elect(testRange, 2)
	c.ok(testRange, put("a", "acknowledged"))
	c.loseStores(3, 4, 5)
	c.recoverRanges()
	require.Equal(t, "acknowledged", c.ok(testRange, get("a")).value())
}

func TestN3TheWholeLogIsCommitted(t *testing.T) {
	c := newTestCluster(t, 3, func(o *Options) { o.commitAtOnce = false })
	c.ok(testRange, put("a", "acknowledged"))
	require.Less(t, c.info(testRange, 2).Applied, c.info(testRange, 1).Applied)
	c.loseStores(1, 3)
	c.recoverRanges()
	require.Equal(t, "acknowledged", c.ok(testRange, get("a")).value())
}

func TestN3TheLogRemovesTheSurvivor(t *testing.T) {
	c := newTestCluster(t, 3)
	c.ok(testRange, put("a", "1"))
	c.lose = func(m testMessage) bool { return m.env.GetGone() }
	c.removeOn(testRange, 3)
	c.loseStores(1, 2)
	c.recoverRanges()
	c.ok(testRange, cas("a", "1", "2"))
}

func TestN4IDsAreNotReused(t *testing.T) {
	c := newTestCluster(t, 4)
	c.removeOn(testRange, 4)
	c.tick(20)
	c.cut(2)
	c.addLearner(testRange, 4)
	c.split(testRange, "m", 10)
	unseen := c.info(testRange, 1).Descriptor
	c.loseStores(1, 3, 4)
	c.recoverRanges()
	d := c.info(testRange, 2).Descriptor
	require.True(t, d.Epoch.Newer(unseen.Epoch))
	require.GreaterOrEqual(t, d.NextReplica, unseen.NextReplica)
}

// Maps remember the epochs of an earlier recovery, which no remaining replica has. They would remove a range with a
// lower one, together with its data.
func TestN4ASecondRecovery(t *testing.T) {
	c := newTestCluster(t, 3)
	c.ok(testRange, put("x", "1"))
	c.split(testRange, "m", 10)
	c.removeOn(testRange, 2)
	c.tick(20)
	c.loseStores(3)
	c.recoverRanges()
	merged := c.info(testRange, 1).Descriptor.Clone() // by a merge that store 2 misses
	merged.Span, merged.Epoch.Bounds = keys.KeyspaceSpan(1), merged.Epoch.Bounds+1
	c.tick(50)
	c.loseStores(1)
	c.recoverRanges()
	c.node(2).RemoveEnded(func([]byte) *topology.Descriptor { return merged })
	c.settle()
	require.NotNil(t, c.node(2).replica(10), "the survivor was deleted")
	require.Equal(t, "1", c.ok(10, get("x")).value())
	empty, ok := c.node(2).Lookup(key("a"))
	require.True(t, ok)
	require.True(t, empty.Descriptor.Supersedes(merged))
}

func TestN4ACrashAtAnyStep(t *testing.T) {
	crashDuring(t, func(c *testCluster) *recovery.Step { return c.analyzeLoss().Steps(c.recoveryTime())[0] }) // the commit
	crashDuring(t, func(c *testCluster) *recovery.Step { return c.revivalOf(testRange) })
}

// crashDuring crashes the survivor at each point of one step of a recovery.
func crashDuring(t *testing.T, choose func(*testCluster) *recovery.Step) {
	for steps, more := 0, true; more; steps++ {
		c := newTestCluster(t, 3)
		c.eval = addOne
		add := newTestSession(1, c.node(1).clock.Now()).with(1, call("add", "n", ""))
		add.TimeoutMs = 60_000
		c.ok(testRange, add)
		c.loseStores(2, 3)
		n := c.node(1)
		n.Recover(choose(c), nil, c.must)
		for range steps {
			more = false
			for _, q := range n.exec.queues {
				more = more || q.step()
			}
		}
		n.crash(steps%2 == 0)
		n.start()
		c.tick(25)
		c.recoverRanges()
		require.EqualValues(t, 1, number([]byte(c.ok(testRange, get("n")).value())))
		require.EqualValues(t, 1, number(c.ok(testRange, add).resp.GetCall().GetResult()), "a retry is recognized")
	}
}

// Store 2 has missed two splits. One child has moved to store 4, and nothing is left of the other.
func TestN5TheSpanEndsAtANewerRange(t *testing.T) {
	c := newTestCluster(t, 4)
	c.removeOn(testRange, 4)
	c.tick(20)
	for _, k := range []string{"a", "n", "x"} {
		c.ok(testRange, put(k, "old"))
	}
	e := c.node(1).nextEntry(testRange)
	lock := &locks.Lock{ID: make([]byte, locks.IDLen), Granted: e.TS.Add(time.Hour), Anchor: key("a")}
	lock.Reads = []keys.Span{{Start: key("b"), End: key("ma")}}
	e.Records = []entry.RecordWrite{{Key: lock.Record().EncodeKey(), Value: lock.Record().EncodeValue()}}
	c.node(1).replica(testRange).seq.stop(e.Term) // a sequencer asserts that it has proposed every accepted entry
	c.forge(c.node(1), testRange, e)
	c.elect(testRange, 3)
	c.cut(2)
	c.split(testRange, "m", 10)
	c.split(10, "t", 11)
	c.addLearner(10, 4)
	c.ok(10, put("n", "new"))
	c.loseStores(1, 3)
	a := c.analyzeLoss()
	require.ErrorContains(t, a.Fits(&locuspb.RecoveryPlan{}), "out of date")
	c.recoverRanges()
	require.Equal(t, key("m"), c.info(testRange, 2).Descriptor.Span.End)
	require.Equal(t, "old", c.ok(testRange, get("a")).value())
	require.Equal(t, "new", c.ok(10, get("n")).value())
	require.Empty(t, c.ok(1000, get("x")).value())
	n := c.node(2)
	_, _, found, err := n.eng.Get(storefmt.DataKey(key("n")), n.eng.MaxSeq())
	require.NoError(t, err)
	require.False(t, found)
	require.Equal(t, key("m"), n.replica(testRange).snapshot().locks.Find(lock.ID).Span().End)
}

func TestN5AMapRemovesNoSurvivor(t *testing.T) {
	c := newTestCluster(t, 3)
	c.ok(testRange, put("x", "1"))
	c.split(testRange, "m", 10)
	c.loseStores(2, 3)
	merged := &topology.Descriptor{ID: testRange, Span: keys.KeyspaceSpan(1), Epoch: topology.Epoch{Bounds: 3}}
	c.node(1).RemoveEnded(func([]byte) *topology.Descriptor { return merged })
	c.settle()
	c.recoverRanges()
	require.Equal(t, "1", c.ok(10, get("x")).value())
}

func TestN6ALogEndsWithASplit(t *testing.T) {
	c := newTestCluster(t, 3)
	c.ok(testRange, put("x", "1"))
	c.cut(1)
	c.beginSplit(testRange, "m", 10)
	c.settle()
	c.loseStores(2, 3)
	c.recoverRanges()
	require.Equal(t, "1", c.ok(10, get("x")).value())
}

// The majority is lost after each number of messages of a merge. The leader or a follower survives.
func TestN6AMergeIsInterrupted(t *testing.T) {
	for _, survivor := range []uint64{1, 2} {
		for delivered, merged := 0, false; !merged; delivered += 2 {
			require.Less(t, delivered, 400, "the merge never happens")
			c, sent := newMergeCluster(t), 0
			c.lose = func(testMessage) bool { sent++; return sent > delivered }
			c.beginMerge(mergedRange)
			c.tickUntil("messages are lost", func() bool { return sent > delivered })
			n := c.node(ids.StoreID(survivor))
			merged = n.replica(mergedRange) == nil
			c.loseStores(3-survivor, 3)
			c.recoverRanges()
			for _, k := range []string{"a", "x"} {
				info, ok := n.Lookup(key(k))
				require.True(t, ok)
				c.ok(info.Descriptor.ID, cas(k, "1", "2"))
			}
		}
	}
}

func TestN8ARevivalWritesRecords(t *testing.T) {
	c := newTestCluster(t, 3)
	for _, k := range []string{"a", "aa", "b"} {
		c.ok(testRange, put(k, "old"))
	}
	c.loseStores(2, 3)
	writes := []*locuspb.Mutation{{Key: key("a"), Delete: true}, {Key: key("b"), Value: []byte("new")}}
	c.node(1).Recover(c.revivalOf(testRange), writes, c.must)
	c.tick(25)
	for k, value := range map[string]string{"a": "", "aa": "old", "b": "new"} {
		require.Equal(t, value, c.ok(testRange, get(k)).value(), k)
	}
}

func TestN7HistoryBeginsAnew(t *testing.T) {
	c := newTestCluster(t, 3)
	c.ok(testRange, put("a", "kept"))
	c.cut(2)
	seen := c.ok(testRange, put("a", "lost")).ts()
	c.loseStores(1, 3)
	c.recoverRanges()
	changes := &locuspb.ChangesRequest{Span: api.SpanToProto(keys.KeyspaceSpan(1)), From: uint64(seen)}
	req := &locuspb.Request{RangeId: uint64(testRange), BoundsEpoch: c.info(testRange, 2).Descriptor.Epoch.Bounds, Op: &locuspb.Request_Changes{Changes: changes}}
	var watched error
	c.node(2).ReadChanges(req, Feed{}, func(r *locuspb.Response) { watched = api.FromProto(r.Error) })
	want[*api.TimestampUnavailableError](t, "a read", c.do(c.node(2), testRange, getAt("a", seen)).err())
	want[*api.TimestampUnavailableError](t, "a watcher", watched)
	require.Equal(t, "kept", c.ok(testRange, get("a")).value())
}
