package raftstore

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/protocol/idempotency"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/internal/record/keyrecord"
)

// keyed gives a request an idempotency key. It has no session, or one of its own, as if another process had sent it.
func keyed(name string, req *locuspb.Request) *locuspb.Request {
	req.Idempotency = &locuspb.Idempotency{Id: idempotency.Sum([]byte(name)), Request: idempotency.Sum()}
	return req
}

// Rule B8: copies find the outcome in the same entry, in the overlay, and after a split and an election.
func TestB8CopiesTakeEffectOnce(t *testing.T) {
	c := newTestCluster(t, 3)
	c.eval = addOne
	add := func() *locuspb.Request { return keyed("k", call("add", "n", "")) }
	lead := c.leaseholder(testRange)
	lead.exec.hold(true, QueueApply)
	copies := c.together(lead, testRange, add(), add())
	copies = append(copies, lead.send(testRange, add()))
	c.settle()
	require.False(t, copies[2].answered(), "the outcome is not applied yet")
	lead.exec.hold(false, QueueApply)
	c.settle()
	c.split(testRange, "m", 100)
	c.elect(100, c.leaseholder(100).id%3+1)
	for _, p := range append(copies, c.ok(100, add())) {
		same(t, "copy", copies[0], p)
	}
	other := add()
	other.Idempotency.Request = idempotency.Sum([]byte("other"))
	require.ErrorIs(t, c.do(c.leaseholder(100), 100, other).err(), api.ErrKeyReused)
	require.EqualValues(t, 1, c.counted(100, "n"))

	bound := keyed("k, after permissions were enabled", add())
	bound.Idempotency.UnboundId = add().Idempotency.Id
	same(t, "with the ID of a user", copies[0], c.ok(100, bound))
}

// Rules B8 and T9: the retry of a transaction has nothing to write, and still waits for the writes of the first copy.
func TestB8ARetryWaitsForTheDelivery(t *testing.T) {
	b := newBank(t)
	b.keep("Advance", "Unlock", "Settle")
	b.at("a", keyed("k", b.transaction("a=5 p=15")))
	b.kept = nil
	b.elect(testRange, 3)
	empty := b.transaction("a=0")
	empty.GetTransact().Mutations, empty.GetTransact().Anchor = nil, key("a")
	retry := b.at("a", keyed("k", empty))
	b.tick(2)
	b.waits(retry)
	b.keeps = nil
	b.sendKept()
	b.tick(2)
	b.must(retry.err())
	b.want("p", "15")
}

// A full disk refuses no retry of a write that it has taken, and no delete.
func TestB8OnAFullDisk(t *testing.T) {
	full := fullRanges{}
	b := newBank(t, func(o *Options) { o.Disks = full })
	first := b.at("a", keyed("k", b.transaction("a=5 b=1 p=15 q=1")))
	for _, full[testRange] = range []bool{false, true} {
		full[participant] = true
		b.tick(2)
		retry := b.at("a", keyed("k", b.transaction("a=5 b=1 p=15 q=1")))
		b.tick(2)
		same(t, "retry", first, retry)
		require.ErrorAs(t, b.at("a", keyed("new", b.transaction("a=5 b=1 p=15 q=1"))).err(), new(*api.DiskFullError))
	}
	deleted := b.at("a", keyed("new", b.transaction("-a")))
	same(t, "delete", deleted, b.at("a", keyed("new", b.transaction("-a"))))
	require.Zero(t, b.locked())
}

// A client that hears the verdict of a transaction runs it again under a new key. If a full disk had not kept the verdict,
// a delayed copy could commit as well.
func TestB8AVerdictIsKeptOrRefused(t *testing.T) {
	full := fullRanges{}
	b := newBank(t, func(o *Options) { o.Disks = full })
	full[testRange] = true
	refused := 0
	for i := range 100 { // their results are more than the allowance
		verdict := keyed(fmt.Sprint(i), b.transaction("-a"))
		verdict.GetTransact().Mutations, verdict.GetTransact().Anchor = nil, key("a")
		verdict.Idempotency.Result = make([]byte, 4000)
		if first := b.at("a", verdict); first.err() != nil {
			require.ErrorAs(t, first.err(), new(*api.DiskFullError))
			refused++
		} else {
			delayed := b.at("a", keyed(fmt.Sprint(i), b.transaction("-a")))
			require.NotEmpty(t, delayed.resp.GetCall().GetResult(), "the copy of transaction %d has committed", i)
		}
	}
	require.Positive(t, refused)
	require.Less(t, refused, 100)
}

// Outcomes are deleted after an hour, also by another leaseholder of an idle range, and take no room in the due queue.
func TestB8OutcomesAreReclaimed(t *testing.T) {
	c := newTestCluster(t, 3)
	c.eval = addOne
	wait := func(d time.Duration) {
		for ; d > 0; d -= outcomeScanEvery {
			c.elapse(outcomeScanEvery)
			c.tick(10)
		}
	}
	write := func(from, n int) {
		var reqs []*locuspb.Request
		for i := range n {
			reqs = append(reqs, keyed(fmt.Sprint(from+i), call("add", "n", "")))
		}
		c.together(c.leaseholder(testRange), testRange, reqs...)
	}
	c.ok(testRange, call("add", "n", ""))
	before := c.shownBytes(testRange)
	const n = 2*sweepKeys + 10
	write(0, n)
	require.Len(t, c.leaseholder(testRange).replica(testRange).dueQueue.mu.dueAt, 1)
	wait(50 * time.Minute)
	require.Equal(t, n, c.countRecords(testRange, keyrecord.Outcome))
	write(n, 3)
	wait(20 * time.Minute)
	require.Equal(t, 3, c.countRecords(testRange, keyrecord.Outcome))
	c.elect(testRange, c.leaseholder(testRange).id%3+1)
	wait(50 * time.Minute)
	require.Zero(t, c.countRecords(testRange, keyrecord.Outcome))
	require.Less(t, c.shownBytes(testRange), before+1000)
	require.Empty(t, c.leaseholder(testRange).replica(testRange).dueQueue.mu.dueAt)
	c.equal(testRange)
}

// Rule B9: an outcome goes soon after its deadline, and no copy of its command runs after that.
func TestB9ALateCopyIsRefused(t *testing.T) {
	c := newTestCluster(t, 3)
	c.eval = addOne
	wait := func(minutes int) {
		for range minutes {
			c.elapse(time.Minute + time.Second)
			c.tick(10)
		}
	}
	for _, n := range c.nodes {
		n.opts.Gate.Raise(version.Views)
	}
	own := c.ok(testRange, keyed("own", call("add", "n", "")))
	until := c.leaseholder(testRange).clock.Now().Add(90 * time.Second).Millis()
	automatic := func() *locuspb.Request {
		req := keyed("automatic", call("add", "n", ""))
		req.Idempotency.UntilMs = until
		return req
	}
	first := c.ok(testRange, automatic())
	wait(1)
	same(t, "before the deadline", first, c.ok(testRange, automatic()))
	wait(2)
	require.Equal(t, 1, c.countRecords(testRange, keyrecord.Outcome))
	c.elect(testRange, c.leaseholder(testRange).id%3+1)
	require.ErrorIs(t, c.do(c.leaseholder(testRange), testRange, automatic()).err(), api.ErrKeyExpired)
	wait(55)
	same(t, "a user's own key", own, c.ok(testRange, keyed("own", call("add", "n", ""))))
	require.EqualValues(t, 2, c.counted(testRange, "n"))
}

// A range that consists mostly of outcomes is split in the middle, and not after its last records again and again.
func TestB8OutcomesDoNotMoveTheMiddle(t *testing.T) {
	c := newTestCluster(t, 1)
	for i := range 10 {
		c.ok(testRange, put(fmt.Sprint(i), strings.Repeat("v", measureGrain)))
	}
	c.setRecords(testRange, &keyrecord.Record{Kind: keyrecord.Outcome, Key: key("3"), Body: make([]byte, 20*measureGrain)})
	require.Equal(t, key("5"), c.measure(testRange).Middle)
}
