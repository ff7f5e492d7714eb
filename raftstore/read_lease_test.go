package raftstore

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/raftstore/internal/demand"
)

// These tests are about rule D3 and Invariant I8. Every store has its own clock, which stands still until the test
// advances it.

// leasedCluster returns a cluster of three stores. The first leads testRange, and its lease lasts for one lease length
// from now. Its followers have heard the request that renewed the lease at the same moment.
func leasedCluster(t *testing.T, tune ...func(*Options)) (*testCluster, *testNode) {
	t.Helper()
	c := newTestCluster(t, 3, tune...)
	c.elapse(testTimeout) // ends all earlier leases
	c.ok(testRange, put("x", "1"))
	lead := c.leaseholder(testRange)
	if lead.id != 1 {
		t.Fatalf("store %s leads", lead.id)
	}
	c.ok(testRange, get("x")) // its ReadIndex round renews the lease
	return c, lead
}

func (n *testNode) leased(id ids.RangeID) bool {
	s := n.replica(id).snapshot()
	return s.leased(n.witness(), &n.opts)
}

// depose ticks the other stores until they have elected one of them as leader, which it returns. No time passes.
func (c *testCluster) depose(lead *testNode) *testNode {
	c.t.Helper()
	for range 100 {
		for _, n := range c.nodes {
			if n != lead {
				n.Tick()
			}
		}
		c.settle()
		if n := c.leaseholder(testRange); n != lead {
			return n
		}
	}
	c.t.Fatal("no store is elected")
	return nil
}

// Under a lease reads are answered without a message, until the lease ends. It is renewed while reads use it.
func TestD3ALeaseAnswersAlone(t *testing.T) {
	c, lead := leasedCluster(t)
	rounds := lead.Collect().ReadRounds
	c.cut(lead.id)
	c.elapse(lead.opts.leaseLength() - 1)
	if v := c.ok(testRange, get("x")).value(); v != "1" {
		t.Fatal(v)
	}
	if m := lead.Collect(); m.ReadRounds != rounds || m.LeaseReads == 0 {
		t.Fatalf("%d rounds, %d reads by lease", m.ReadRounds-rounds, m.LeaseReads)
	}
	c.elapse(1)
	p := lead.send(testRange, get("x"))
	c.settle()
	if p.answered() {
		t.Fatal("answered after the lease's end")
	}
	c.settle()
	c.heal()
	c.tick(5, lead.id) // the followers don't tick, or they would elect another leader
	if !lead.leased(testRange) {
		t.Fatal("a ReadIndex round has not renewed the lease")
	}

	// A lease that is used is renewed when half of it is left. An unused one is never renewed.
	rounds = lead.Collect().ReadRounds
	c.tick(20)
	if n := lead.Collect().ReadRounds; n != rounds || lead.leased(testRange) {
		t.Fatalf("an unused lease was renewed %d times", n-rounds)
	}
	c.ok(testRange, get("x"))
	rounds = lead.Collect().ReadRounds
	for range 30 {
		if !lead.leased(testRange) {
			t.Fatal("a lease in use has run out")
		}
		c.ok(testRange, get("x"))
		c.tick(1)
	}
	if n := lead.Collect().ReadRounds - rounds; n < 5 || n > 10 {
		t.Fatalf("%d rounds in three seconds", n)
	}
}

// A lease begins when the leader sends the request that renews it. Here the answers take most of an election timeout.
// The followers are bound from the time at which they get the request, so a lease that began with the answers would
// last longer than they are bound.
func TestD3TheLeaseCountsFromTheQuestion(t *testing.T) {
	c, lead := leasedCluster(t)
	c.elapse(testTimeout)
	read := lead.send(testRange, get("x"))
	c.run()
	c.deliverBetween(1, 2)
	c.deliverBetween(1, 3)
	c.run() // the followers answer; the answers are not delivered yet
	c.elapse(testTimeout * 8 / 10)
	c.settle()
	c.must(read.err())
	c.cut(lead.id)
	c.elapse(testTimeout * 2 / 10)
	next := c.depose(lead)
	c.must(c.do(next, testRange, put("x", "2")).err())
	p := lead.send(testRange, get("x"))
	c.settle()
	if p.answered() && p.err() == nil {
		t.Fatalf("I8: read %q by lease after store %s was elected", p.value(), next.id)
	}
}

// A follower is bound by its clock and not by its ticks: however many ticks come, it gives no vote and no pre-vote, and
// does not campaign, before an election timeout has passed since it heard its leader.
func TestD3FollowersAreBoundByTime(t *testing.T) {
	c, lead := leasedCluster(t)
	c.cut(lead.id)
	burst := func() { // as if ticks had waited in a queue and came all at once
		for range 100 {
			c.node(2).Tick()
			c.node(3).Tick()
			c.settle()
		}
	}
	burst()
	c.elapse(testTimeout - 1)
	burst()
	for _, n := range c.nodes[1:] {
		if s := n.replica(testRange).snapshot(); s.isLeader || s.term != lead.replica(testRange).snapshot().term {
			t.Fatalf("I8: store %s leads: %v, term %d, while the lease of store 1 may last", n.id, s.isLeader, s.term)
		}
	}
	c.elapse(1)
	burst()
	if c.leaseholder(testRange).id == lead.id {
		t.Fatal("no store is elected after the timeout")
	}
	c.healthy()
}

// One follower has not heard the request that renewed the lease, so it is not bound and campaigns. The other one has
// heard it and gives no vote.
func TestD3ABoundFollowerGivesNoVote(t *testing.T) {
	c, lead := leasedCluster(t)
	c.elapse(testTimeout)
	c.drop[[2]ids.StoreID{1, 3}] = true
	c.ok(testRange, get("x")) // store 2 answers
	c.cut(lead.id)
	for range 100 {
		c.node(3).Tick()
		c.settle()
	}
	if c.leaseholder(testRange).id != lead.id {
		t.Fatal("I8: elected by a follower that is bound by the lease")
	}
	if v := c.ok(testRange, get("x")).value(); v != "1" {
		t.Fatal(v)
	}
}

// A store that restarts does not know when it last heard a leader. So it is bound for an election timeout after its
// start.
func TestD3ARestartedFollowerIsBound(t *testing.T) {
	c, lead := leasedCluster(t)
	c.elapse(testTimeout)
	c.drop[[2]ids.StoreID{1, 3}] = true
	c.ok(testRange, get("x")) // store 2 answers
	c.cut(lead.id)
	n := c.node(2)
	n.crash(true)
	n.start()
	c.settle()
	for range 100 {
		c.node(3).Tick()
		c.node(2).Tick()
		c.settle()
	}
	if c.leaseholder(testRange).id != lead.id {
		t.Fatal("I8: elected by a follower that was bound before it restarted")
	}
	c.elapse(testTimeout)
	for range 100 {
		c.node(3).Tick()
		c.node(2).Tick()
		c.settle()
	}
	if c.leaseholder(testRange).id == lead.id {
		t.Fatal("no store is elected after the timeout")
	}
}

// Once a leadership transfer has begun, there is no lease for the rest of the term. The message that makes the
// successor campaign may arrive at any later time, even after the leader has given up the transfer.
func TestD3NoLeaseAfterATransferBegan(t *testing.T) {
	c, lead := leasedCluster(t)
	var late []testMessage
	c.lose = func(l testMessage) bool {
		if l.snap == nil && l.to == 2 && messageType(t, l) == "MsgTimeoutNow" {
			late = append(late, l)
			return true
		}
		return false
	}
	op := &locuspb.Operator{RangeId: uint64(testRange), Step: &locuspb.Operator_Transfer{Transfer: &locuspb.TransferLease{StoreId: 2}}}
	lead.RunOperator(op, func(error) {})
	c.settle()
	if len(late) == 0 || lead.leased(testRange) {
		t.Fatalf("%d messages of the transfer; still leased: %v", len(late), lead.leased(testRange))
	}
	c.tick(15) // the transfer is given up
	c.must(c.do(lead, testRange, put("x", "2")).err())
	c.ok(testRange, get("x"))
	c.ok(testRange, get("x"))
	if lead.leased(testRange) {
		t.Fatal("the term has a lease again")
	}
	c.lose = nil
	c.deliver(late[0])
	c.cut(lead.id)
	c.settle()
	if c.leaseholder(testRange).id != 2 {
		t.Fatal("the late message elects nobody: the test is void")
	}
	c.must(c.do(c.node(2), testRange, put("x", "3")).err())
	p := lead.send(testRange, get("x"))
	c.settle()
	if p.answered() && p.err() == nil {
		t.Fatalf("I8: read %q", p.value())
	}
	c.heal()
	c.tick(3)
	c.ok(testRange, get("x"))
	if !c.node(2).leased(testRange) {
		t.Fatal("the new term has no lease")
	}
}

// A leader that is deposed loses its lease in the same step, whatever its clock says.
func TestD3LeadershipTakesTheLeaseWithIt(t *testing.T) {
	c, lead := leasedCluster(t)
	lead.mono -= testTimeout // the clock is wrong, so that the lease does not end by itself
	c.ok(testRange, get("x"))
	if !lead.leased(testRange) {
		t.Fatal("no lease")
	}
	c.elect(testRange, 2)
	if s := lead.replica(testRange).snapshot(); s.leaseUntil != 0 {
		t.Fatalf("a follower's lease lasts until %s", s.leaseUntil)
	}
}

// Rule D2: between the proposal of a split and its application no read is answered, not even under a lease.
func TestD2NoReadByLeaseBetweenSplitAndApply(t *testing.T) {
	c, lead := leasedCluster(t)
	c.ok(testRange, put("z", "old"))
	c.ok(testRange, get("z"))
	c.beginSplit(testRange, "m", 100)
	lead.exec.hold(true, QueueApply)
	c.settle()
	c.tick(2) // followers hear of the commit, and apply it
	c.elect(100, 2)
	c.must(c.do(c.node(2), 100, put("z", "new")).err())
	lead.mono -= testTimeout
	if lead.replica(testRange).snapshot().leaseUntil <= lead.mono {
		t.Fatal("no lease: the test is void")
	}
	at := lead.send(testRange, get("z"))
	c.settle()
	// If the lease allowed this read now, it would take its sequence only after the store has lost leadership.
	lead.exec.hold(true, QueueRead)
	later := lead.send(testRange, get("z"))
	c.elect(testRange, 2)
	lead.exec.hold(false, QueueRead)
	c.settle()
	for what, p := range map[string]*pending{"at once": at, "later": later} {
		if p.answered() && p.err() == nil {
			t.Fatalf("%s: read %q under the parent's lease for a key of the child", what, p.value())
		}
	}
	lead.exec.hold(false, QueueApply)
	c.settle()
	c.healthy()
}

// A client reads a write on a follower that the leaseholder has committed and not applied yet. Its next read on the
// leaseholder waits for that write.
func TestALeaseWaitsForWhatItsReaderHasSeen(t *testing.T) {
	c, lead := leasedCluster(t)
	c.ok(testRange, put("x", "old"))
	c.ok(testRange, get("x"))
	lead.exec.hold(true, QueueApply)
	w := lead.send(testRange, put("x", "new"))
	c.settle()
	c.tick(2)
	if w.answered() {
		t.Fatal("acknowledged before it was applied")
	}
	r := get("x")
	r.Consistency = &locuspb.Consistency{Level: locuspb.ConsistencyLevel_EVENTUAL}
	seen := c.do(c.node(2), testRange, r)
	if seen.value() != "new" {
		t.Fatalf("the follower has %q", seen.value())
	}
	if v := c.ok(testRange, get("x")).value(); v != "old" {
		t.Fatalf("a client that has not seen the write reads %q", v)
	}
	again := get("x")
	again.Token = uint64(seen.ts())
	p := lead.send(testRange, again)
	c.settle()
	if p.answered() {
		t.Fatalf("answered %q", p.value())
	}
	lead.exec.hold(false, QueueApply)
	c.settle()
	if p.value() != "new" {
		t.Fatalf("read %q after having seen %q", p.value(), "new")
	}
}

// With ReadIndex there are no leases, and each read asks a quorum.
func TestReadsByIndexTakeNoLease(t *testing.T) {
	c, lead := leasedCluster(t, func(o *Options) { o.Reads = ReadIndex })
	before := lead.Collect()
	for range 3 {
		c.ok(testRange, get("x"))
	}
	after := lead.Collect()
	if after.ReadRounds != before.ReadRounds+3 || after.LeaseReads != 0 || lead.leased(testRange) {
		t.Fatalf("%d rounds, %d by lease", after.ReadRounds-before.ReadRounds, after.LeaseReads)
	}
}

// A lease is shorter than followers are bound, even if their clocks are faster than the leader's by MaxClockDrift.
func TestD3TheLeaseIsShorterThanThePromise(t *testing.T) {
	o := Options{}
	o.setDefaults()
	bound := time.Duration(float64(o.electionTimeout()) / (1 + o.MaxClockDrift)) // by the leader's clock
	if o.leaseLength() >= bound {
		t.Fatalf("a lease of %s, while the follower with the fastest clock is bound for %s", o.leaseLength(), bound)
	}
}

func TestD11RecurringReadsKeepTheLease(t *testing.T) {
	for _, pause := range []int{7, 20, 100} {
		c := quiescedCluster(t)
		for i := range 5 {
			require.True(t, i < 2 || c.node(1).leased(testRange), "read %d, after %d ticks", i, pause)
			c.ok(testRange, get("x"))
			c.tick(pause)
		}
		c.awaitQuiesced(demand.KeepTicks + 50 - pause)
	}
}

func TestD11AKeptLeaseStillNeedsAQuorum(t *testing.T) {
	c := quiescedCluster(t)
	for range 2 {
		c.ok(testRange, get("x"))
		c.tick(20)
	}
	require.True(t, c.node(1).leased(testRange))
	c.cut(1)
	c.tick(10)
	require.False(t, c.node(1).leased(testRange))
}

func TestD11BurstsAndPollsKeepNothing(t *testing.T) {
	c := quiescedCluster(t)
	var at hlc.Timestamp
	for range 10 {
		at = c.ok(testRange, scan("a", "z")).ts()
		c.tick(1)
	}
	for range 3 {
		c.awaitQuiesced(50)
		c.ok(testRange, getAt("x", at))
		c.ok(testRange, staleBy(0, get("x")))
		c.ok(testRange, &locuspb.Request{Op: &locuspb.Request_ClockAt{ClockAt: &locuspb.ClockRequest{}}})
	}
	for range 3 {
		c.awaitQuiesced(50)
		c.must(c.do(c.node(2), testRange, staleBy(time.Hour, get("x"))).err())
		c.tick(20)
		require.True(t, c.allQuiesced(), "the closed timestamp is recent enough")
	}
}

func TestD11ReadingAllRangesKeepsFewAwake(t *testing.T) {
	const n = 10 * testPace
	c := idleCluster(t, n)
	for range 3 {
		for i := range n {
			c.ok(firstIdle+ids.RangeID(i), get(idleKey(i)))
			c.do(c.node(2), firstIdle+ids.RangeID(i), staleBy(5*time.Second, get(idleKey(i))))
		}
		c.tick(60)
	}
	require.Len(t, c.node(1).awakeReplicas(), testPace/4)
	for range 5 { // the slot becomes free
		c.ok(firstIdle+n-1, get(idleKey(n-1)))
		c.tick(30)
	}
	require.True(t, c.node(1).leased(firstIdle+n-1))
}

func staleBy(d time.Duration, req *locuspb.Request) *locuspb.Request {
	req.Consistency = &locuspb.Consistency{Level: locuspb.ConsistencyLevel_BOUNDED_STALENESS, MaxStalenessMs: d.Milliseconds()}
	return req
}

func TestD12FollowersAloneKeepTimestampsClosing(t *testing.T) {
	for _, pause := range []int{1, 20, 100} {
		c := quiescedCluster(t)
		c.tick(100)
		before := c.info(testRange, 1).Applied
		for tick := 0; tick < 400; tick += pause {
			p := c.do(c.nodes[1+tick/pause%2], testRange, staleBy(5*time.Second, get("x")))
			require.True(t, tick <= max(pause, 10) || p.value() == "1", "tick %d, every %d: %v", tick, pause, p.err())
			c.tick(pause)
		}
		require.LessOrEqual(t, int(c.info(testRange, 1).Applied-before), 40, "entries")
		c.awaitQuiesced(demand.KeepTicks + 50 - pause)
	}
}

func TestD12RangesMergeWhileTheyAreRead(t *testing.T) {
	c := newMergeCluster(t)
	for range 4 {
		for id, k := range map[ids.RangeID]string{testRange: "a", mergedRange: "x"} {
			c.ok(id, get(k))
			c.do(c.node(2), id, staleBy(5*time.Second, get(k)))
		}
		c.tick(20)
	}
	require.NotZero(t, c.node(1).metrics.closedForReaders.Load())
	require.NoError(t, c.merge(mergedRange))
	c.awaitMerged()
}

// The timestamp of a stale read becomes the client's token, so it must cover the change that the read has shown.
func TestAStaleReadReportsWhatItHasSeen(t *testing.T) {
	c := quiescedCluster(t)
	c.tick(50)
	read := func(req *locuspb.Request) hlc.Timestamp { return c.ok(testRange, staleBy(5*time.Second, req)).ts() }
	written := c.ok(testRange, putFor("y", "v", 3*time.Second)).ts()
	c.tick(13)
	require.Equal(t, written, read(get("y")))
	require.Equal(t, written, read(get("absent")))
	require.Equal(t, written, read(scan("a", "z")))
	require.Less(t, read(get("x")), written)
	for c.ok(testRange, staleBy(5*time.Second, get("y"))).value() != "" {
		c.tick(1)
	}
	require.GreaterOrEqual(t, read(get("y")).Sub(written), 3*time.Second)
}
