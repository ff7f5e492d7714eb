package raftstore

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/protocol/idempotency"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/internal/record/keyrecord"
)

// buyers increment the counter "n" under idempotency keys that all have one deadline.
type buyers struct {
	c     *testCluster
	until int64
	// first has the response to each increment. Its position is the name of its key.
	first []*pending
}

// newBuyers returns buyers in a cluster that has bundles.
func newBuyers(c *testCluster) *buyers {
	for _, n := range c.nodes {
		n.RaiseClusterVersion(version.SafeDefaults)
	}
	c.settle()
	return newEarlyBuyers(c)
}

// newEarlyBuyers leaves the cluster's version as it is.
func newEarlyBuyers(c *testCluster) *buyers {
	c.eval = addOne
	return &buyers{c: c, until: c.node(1).clock.Now().Add(5 * time.Minute).Millis()}
}

func (w *buyers) request(i int) *locuspb.Request {
	req := keyed(fmt.Sprint(i), call("add", "n", ""))
	req.Idempotency.UntilMs = w.until
	return req
}

// next returns the requests of three increments that have not taken effect.
func (w *buyers) next() []*locuspb.Request {
	n := len(w.first)
	return []*locuspb.Request{w.request(n), w.request(n + 1), w.request(n + 2)}
}

// add makes three more increments in one entry.
func (w *buyers) add(id ids.RangeID) {
	w.first = append(w.first, w.c.together(w.c.leaseholder(id), id, w.next()...)...)
}

// retry repeats all increments, and checks that each has taken effect once.
func (w *buyers) retry(t *testing.T, id ids.RangeID) {
	t.Helper()
	for i, first := range w.first {
		same(t, fmt.Sprint("increment ", i), first, w.c.ok(id, w.request(i)))
	}
	require.EqualValues(t, len(w.first), w.c.counted(id, "n"))
}

func (w *buyers) records() int { return w.c.countRecords(testRange, keyrecord.Outcome) }

func TestB10CopiesInTheSameEntryAndInTheOverlay(t *testing.T) {
	c := newTestCluster(t, 3)
	w := newBuyers(c)
	lead := c.leaseholder(testRange)

	lead.exec.hold(true, QueueApply)
	sent := c.together(lead, testRange, w.request(0), w.request(1), w.request(0))
	later := c.together(lead, testRange, w.request(1), w.request(0), w.request(1))
	require.False(t, later[0].answered(), "the outcome is not applied yet")
	lead.exec.hold(false, QueueApply)
	c.settle()

	same(t, "in the same entry", sent[0], sent[2])
	same(t, "in the overlay", sent[1], later[0])
	require.EqualValues(t, 2, c.counted(testRange, "n"))
	require.Equal(t, 1, w.records())

	other := w.request(0)
	other.Idempotency.Request = idempotency.Sum([]byte("other"))
	require.ErrorIs(t, c.do(lead, testRange, other).err(), api.ErrKeyReused)

	bound := w.request(7)
	bound.Idempotency.UnboundId = w.request(1).Idempotency.Id
	same(t, "with the ID of a user", sent[1], c.ok(testRange, bound))
}

// The first leaseholder returns after another one has added bundles.
func TestB10ChangesOfLeader(t *testing.T) {
	c := newTestCluster(t, 3)
	w := newBuyers(c)
	for _, store := range []ids.StoreID{2, 1, 3, 2} {
		w.add(testRange)
		w.add(testRange)
		old := c.leaseholder(testRange)
		require.Positive(t, old.outcomeBudget.Used())

		c.elect(testRange, store)
		require.Zero(t, old.outcomeBudget.Used())
		w.retry(t, testRange)
	}
	require.Equal(t, 8, w.records())
	c.equal(testRange)
}

// The key leaves its range and returns, while that range keeps its leaseholder.
func TestB10SplitAndMerge(t *testing.T) {
	c := newMergeCluster(t)
	w := newBuyers(c)
	c.must(c.merge(mergedRange))
	c.awaitMerged()
	w.add(testRange)

	c.split(testRange, "m", thirdRange)
	w.retry(t, thirdRange)
	w.add(thirdRange)

	c.rest()
	c.must(c.merge(thirdRange))
	w.retry(t, testRange)
	w.add(testRange)

	c.elect(testRange, 2)
	w.retry(t, testRange)
	require.Equal(t, 3, w.records())
}

func TestB10SnapshotAndPowerLoss(t *testing.T) {
	c := newTestCluster(t, 3)
	w := newBuyers(c)
	c.removeOn(testRange, 3)
	c.tick(3)
	w.add(testRange)
	w.add(testRange)

	before := c.node(3).Collect().SnapshotsApplied
	c.addVoter(testRange, 3)
	require.Greater(t, c.node(3).Collect().SnapshotsApplied, before)
	c.elect(testRange, 3)
	w.retry(t, testRange)
	w.add(testRange)

	for _, n := range c.nodes {
		n.powerCycle()
	}
	c.awaitLeaseholder(testRange)
	w.retry(t, testRange)
	c.tick(2)
	c.equal(testRange)
}

// Raft drops the proposal of a bundle, and the leaseholder stays the same. The bundle must leave no gap.
func TestB10ADroppedProposal(t *testing.T) {
	c := newTestCluster(t, 3)
	w := newBuyers(c)
	w.add(testRange)
	lead := c.leaseholder(testRange)
	r := lead.replica(testRange)

	// During a transfer to a replica that can't be reached, Raft drops proposals.
	c.cut(2)
	r.post(raftInput{run: func() { r.raft.node.TransferLeader(uint64(c.info(testRange, 2).Replica)) }})
	c.settle()
	for _, p := range c.together(lead, testRange, w.next()...) {
		require.Error(t, p.err())
	}
	c.tick(15)
	c.heal()
	require.Same(t, lead, c.leaseholder(testRange))

	w.add(testRange)
	c.tick(5)
	c.elect(testRange, 3)
	w.retry(t, testRange)
}

// Nodes learn of the version at different times. One that has not learned of it writes no bundle, but reads them.
func TestB10AnUpgrade(t *testing.T) {
	c := newTestCluster(t, 3)
	w := newEarlyBuyers(c)
	for _, n := range c.nodes {
		n.opts.Gate.Raise(version.Bundles - 1)
	}
	w.add(testRange)
	require.Equal(t, 3, w.records())

	c.leaseholder(testRange).opts.Gate.Raise(version.SafeDefaults)
	w.add(testRange)
	require.Equal(t, 3+1, w.records())
	w.retry(t, testRange)

	c.elect(testRange, c.leaseholder(testRange).id%3+1)
	w.add(testRange)
	require.Equal(t, 3+1+3, w.records())
	w.retry(t, testRange)
}

func TestB10WithoutMemoryOutcomesHaveTheirOwnRecords(t *testing.T) {
	c := newTestCluster(t, 3, func(o *Options) { o.OutcomeIndexBytes = 1 })
	w := newBuyers(c)
	w.add(testRange)
	used := c.leaseholder(testRange).outcomeBudget.Used()

	w.add(testRange)
	require.Equal(t, 1+3, w.records())
	require.Equal(t, used, c.leaseholder(testRange).outcomeBudget.Used())
	w.retry(t, testRange)
}

// Rule B9: a bundle outlives its deadlines, and its deletion frees the index.
func TestB9ABundleIsDeletedAfterItsDeadlines(t *testing.T) {
	c := newTestCluster(t, 3)
	w := newBuyers(c)
	lead := c.leaseholder(testRange)
	w.add(testRange)
	w.add(testRange)
	wait := func(minutes int) {
		for range minutes {
			c.elapse(time.Minute + time.Second)
			c.tick(10)
		}
	}

	wait(4)
	w.retry(t, testRange)

	wait(3)
	require.Zero(t, w.records())
	require.Zero(t, lead.outcomeBudget.Used())
	require.ErrorIs(t, c.do(lead, testRange, w.request(0)).err(), api.ErrKeyExpired)
	require.EqualValues(t, 6, c.counted(testRange, "n"))
	c.equal(testRange)
}

// Transactions over two ranges commit in one entry of their anchor. Their retries take no effect in the other range.
func TestB10TwoPhaseCommits(t *testing.T) {
	b := newBank(t)
	w := newBuyers(b.testCluster)
	transfer := func(i int, writes string) *locuspb.Request {
		req := b.transaction(writes)
		req.GetTransact().Anchor, req.Idempotency = key("a"), w.request(i).Idempotency
		return req
	}

	lead := b.leaseholder(testRange)
	b.keep("Lock")
	first := b.together(lead, testRange, transfer(0, "b=1 p=1"), transfer(1, "c=1 q=1"))
	_, answerOne := b.grantKept()
	_, answerTwo := b.grantKept()
	lead.exec.hold(true, QueueEval)
	answerOne()
	answerTwo()
	b.sendKept()
	lead.exec.hold(false, QueueEval)
	b.tick(2)
	require.Equal(t, 1, w.records())

	b.elect(testRange, lead.id%3+1)
	for i, writes := range []string{"b=2 p=2", "c=2 q=2"} {
		retry := b.at("a", transfer(i, writes))
		b.tick(2)
		same(t, "retry", first[i], retry)
	}
	b.want("p", "1")
	b.want("q", "1")
	require.Zero(t, b.locked())
}

// Rule C20: an erasure waits for a bundle, because it has results.
func TestC20ABundleIsALeftover(t *testing.T) {
	c := newErasingCluster(t)
	withText := c.eval
	w := newBuyers(c)
	c.eval, w.until = withText, c.node(1).clock.Now().Add(time.Minute).Millis()
	w.add(testRange)
	require.Equal(t, 1, w.records())

	c.erase()
	require.Equal(t, deleting, c.node(1).erasurePhase())

	c.tick(1500)
	c.wantErased(c.nodes...)
}
