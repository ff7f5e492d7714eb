package raftstore

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/topology"
	"github.com/locuskv/locus/raftstore/internal/storefmt"
)

// closed returns a timestamp of testRange that is closed on all replicas, at or above all writes.
func (c *testCluster) closed() hlc.Timestamp {
	c.t.Helper()
	n := c.leaseholder(testRange)
	var closed hlc.Timestamp
	n.ClosedTimestamp(testRange, n.replica(testRange).snapshot().applied.TS, func(_ *topology.Descriptor, ts hlc.Timestamp, err error) {
		c.must(err)
		closed = ts
	})
	c.tick(2)
	return closed
}

// digestRequest returns a request to a store's present replica of testRange.
func (c *testCluster) digestRequest(store ids.StoreID, kind locuspb.DigestRangeRequest_Kind, ts hlc.Timestamp) *locuspb.DigestRangeRequest {
	i := c.info(testRange, store)
	return &locuspb.DigestRangeRequest{
		Kind: kind, RangeId: uint64(testRange), ReplicaId: uint64(i.Replica), BoundsEpoch: i.Descriptor.Epoch.Bounds, Timestamp: uint64(ts),
	}
}

var errNoAnswer = errors.New("not answered")

// digestAnswer has errNoAnswer until the request is answered.
type digestAnswer struct {
	*locuspb.DigestRangeResponse
	err    error
	cancel func()
}

func (n *testNode) askDigest(req *locuspb.DigestRangeRequest) *digestAnswer {
	a := &digestAnswer{err: errNoAnswer}
	a.cancel = n.DigestRange(req, func(resp *locuspb.DigestRangeResponse, err error) { a.DigestRangeResponse, a.err = resp, err })
	return a
}

func (c *testCluster) digest(store ids.StoreID, req *locuspb.DigestRangeRequest) *digestAnswer {
	a := c.node(store).askDigest(req)
	c.settle()
	return a
}

func (c *testCluster) sum(store ids.StoreID, ts hlc.Timestamp) uint64 {
	c.t.Helper()
	a := c.digest(store, c.digestRequest(store, locuspb.DigestRangeRequest_SUM, ts))
	c.must(a.err)
	return a.Sum
}

// verdict returns the request that marks a store's replica of testRange as damaged.
func (c *testCluster) verdict(store ids.StoreID) *locuspb.DigestRangeRequest {
	req := c.digestRequest(store, locuspb.DigestRangeRequest_VERDICT, c.closed())
	req.Result, req.Damaged = locuspb.CheckResult_CHECK_RESULT_DAMAGED, []uint64{req.ReplicaId}
	return req
}

func (c *testCluster) mark(store ids.StoreID) {
	c.t.Helper()
	c.must(c.digest(store, c.verdict(store)).err)
}

// ledByOne returns a cluster in which store 1 has the lease of testRange.
func ledByOne(t *testing.T, stores int) *testCluster {
	c := newTestCluster(t, stores)
	if c.leaseholder(testRange).id != 1 {
		c.elect(testRange, 1)
	}
	return c
}

// putMany writes the keys k00000, k00001 and so on, with values of a size.
func (c *testCluster) putMany(n, size int) {
	for from := 0; from < n; from += 500 {
		w := &locuspb.WriteRequest{}
		for i := from; i < min(from+500, n); i++ {
			w.Mutations = append(w.Mutations, &locuspb.Mutation{Key: key(fmt.Sprintf("k%05d", i)), Value: make([]byte, size)})
		}
		c.ok(testRange, &locuspb.Request{Op: &locuspb.Request_Write{Write: w}})
	}
}

// The digest as of a timestamp is the same on all replicas, whatever they have applied since: writes, and the empty entry
// of an election.
func TestDigestIsOfTheTimestamp(t *testing.T) {
	c := ledByOne(t, 3)
	c.putMany(digestStep+100, 1)
	ts := c.closed()
	before := c.sum(3, ts)
	c.cut(3)
	c.elect(testRange, 2)
	if got := c.sum(2, ts); got != before {
		t.Fatalf("after an election the digest is %x, not %x", got, before)
	}
	c.ok(testRange, put("k00001", "later"))
	if one, two := c.sum(1, ts), c.sum(2, ts); one != before || two != before {
		t.Fatalf("after a write the digests are %x and %x, not %x", one, two, before)
	}
	if c.sum(2, c.closed()) == before {
		t.Fatal("the write does not change the digest of a later timestamp")
	}
}

// The digest is read from the engine, even if the row cache has the key, and covers data and sessions.
func TestDigestShowsALostRecord(t *testing.T) {
	c := ledByOne(t, 3)
	c.ok(testRange, newTestSession('a', hlc.FromTime(c.node(1).wall)).with(1, put("x", "1")))
	c.ok(testRange, get("x"))
	ts := c.closed()
	all := c.digest(1, c.digestRequest(1, locuspb.DigestRangeRequest_RECORDS, ts))
	c.must(all.err)
	if len(all.Records) < 2 || string(all.Records[0].Value) != "1" || all.Records[1].Kind != locuspb.DigestRecord_SESSION {
		t.Fatalf("the records: %v", all.Records)
	}
	for _, rec := range all.Records {
		before := c.sum(1, ts)
		c.node(1).eng.Lose(rec.Position)
		if c.sum(1, ts) == before {
			t.Errorf("the digest does not show the loss of %v", rec)
		}
	}
}

// A lost record changes one part, and pages of records follow each other without a gap.
func TestDigestPartsAndPages(t *testing.T) {
	c := ledByOne(t, 2)
	c.putMany(3000, 200)
	ts := c.closed()
	c.node(2).eng.Lose(storefmt.DataKey(key("k01500")))
	good := c.digest(1, c.digestRequest(1, locuspb.DigestRangeRequest_PARTS, ts))
	bad := c.digest(2, c.digestRequest(2, locuspb.DigestRangeRequest_PARTS, ts))
	differ := 0
	for i, p := range good.Parts {
		if p.Sum != bad.Parts[i].Sum {
			differ++
		}
	}
	if len(good.Parts) < 5 || differ != 1 || good.Sum != c.sum(1, ts) {
		t.Fatalf("%d of %d parts differ", differ, len(good.Parts))
	}
	req := c.digestRequest(1, locuspb.DigestRangeRequest_RECORDS, ts)
	req.From, req.To = storefmt.DataKey(key("k00010")), storefmt.DataKey(key("k02990"))
	next, pages := 10, 0
	for ; req.From != nil; pages++ {
		page := c.digest(1, req)
		for _, rec := range page.Records {
			if want := key(fmt.Sprintf("k%05d", next)); string(rec.Key) != string(want) {
				t.Fatalf("%q is listed instead of %q", rec.Key, want)
			}
			next++
		}
		req.From = page.Resume
	}
	if next != 2990 || pages < 3 {
		t.Fatalf("%d pages end at %d", pages, next)
	}
}

// A replica that lags answers once it has caught up, and gives up after a while. Requests that wait are bounded.
func TestDigestWaitsForTheTimestamp(t *testing.T) {
	c := ledByOne(t, 3)
	c.cut(3)
	c.ok(testRange, put("x", "1"))
	ts := c.closed()
	req := c.digestRequest(3, locuspb.DigestRangeRequest_SUM, ts)
	var all []*digestAnswer
	for range maxDigests {
		all = append(all, c.digest(3, req))
	}
	want[*api.OverloadedError](t, "one too many", c.digest(3, req).err)
	all[0].cancel()
	c.tick(1)
	if all[0].err == errNoAnswer || all[1].err != errNoAnswer {
		t.Fatalf("canceled: %v; waiting: %v", all[0].err, all[1].err)
	}
	c.tick(int(digestTimeout / testTick))
	want[*api.RetryError](t, "after its patience", all[1].err)
	late := c.digest(3, req)
	c.heal()
	c.tick(30)
	c.must(late.err)
	if late.Sum != c.sum(1, ts) {
		t.Fatal("the digests differ")
	}
}

func TestDigestRefusals(t *testing.T) {
	c := ledByOne(t, 1)
	ts := c.closed()
	ask := func(change func(*locuspb.DigestRangeRequest)) error {
		req := c.digestRequest(1, locuspb.DigestRangeRequest_SUM, ts)
		change(req)
		return c.digest(1, req).err
	}
	want[*api.RangeNotFoundError](t, "another range", ask(func(r *locuspb.DigestRangeRequest) { r.RangeId = 99 }))
	want[*api.RangeNotFoundError](t, "another replica", ask(func(r *locuspb.DigestRangeRequest) { r.ReplicaId++ }))
	want[*api.InvalidArgumentError](t, "no timestamp", ask(func(r *locuspb.DigestRangeRequest) { r.Timestamp = 0 }))
	want[*api.InvalidArgumentError](t, "an unknown kind", ask(func(r *locuspb.DigestRangeRequest) { r.Kind = 17 }))
	c.must(ask(func(r *locuspb.DigestRangeRequest) { r.From, r.To = []byte("z"), []byte("a") }))
	verdict := c.verdict(1)
	c.split(testRange, "m", 50)
	want[*api.EpochMismatchError](t, "old bounds", ask(func(r *locuspb.DigestRangeRequest) { r.BoundsEpoch-- }))
	want[*api.EpochMismatchError](t, "a verdict about old bounds", c.digest(1, verdict).err)
	c.healthy()
}

// slowSteps is an Executor by whose Timer every step takes two milliseconds.
type slowSteps struct {
	Executor
	elapsed time.Duration
}

func (s *slowSteps) Elapsed() time.Duration {
	s.elapsed += 2 * time.Millisecond
	return s.elapsed
}

func (s *slowSteps) After(time.Duration, func()) {}

// All digests of a store together take less than a tenth of the time.
func TestDigestsArePaced(t *testing.T) {
	c := ledByOne(t, 1)
	c.putMany(2*digestStep+1, 1)
	n, req := c.node(1), c.digestRequest(1, locuspb.DigestRangeRequest_SUM, c.closed())
	timer := &slowSteps{Executor: n.Store.exec}
	n.Store.exec = timer
	one, two := n.askDigest(req), n.askDigest(req)
	var passed time.Duration
	for c.settle(); one.err == errNoAnswer || two.err == errNoAnswer; c.settle() {
		passed += time.Millisecond
		c.elapse(time.Millisecond)
		n.tickDigests()
	}
	// Each step reads the timer twice. The pause after the last one has not passed.
	steps := timer.elapsed / (4 * time.Millisecond)
	if steps < 6 || passed < 10*(steps-1)*2*time.Millisecond {
		t.Fatalf("%d steps in %s", steps, passed)
	}
}

// A check of an idle range sends no message, so the range stays quiesced.
func TestDigestWakesNobody(t *testing.T) {
	c := ledByOne(t, 3)
	c.ok(testRange, put("x", "1"))
	c.tick(100)
	var ts hlc.Timestamp
	c.node(1).ClosedTimestamp(testRange, 0, func(_ *topology.Descriptor, closed hlc.Timestamp, _ error) { ts = closed })
	for _, n := range c.nodes {
		c.sum(n.id, ts)
		c.must(c.digest(n.id, c.digestRequest(n.id, locuspb.DigestRangeRequest_VERDICT, ts)).err)
	}
	for _, n := range c.nodes {
		if !n.replica(testRange).raft.quiesced {
			t.Errorf("store %s is awake", n.id)
		}
	}
}

// Rule O12: a damaged leaseholder gives up its lease, answers no read, and does not get the lease back.
//
// *Breaks:* clients are told that keys don't exist, and writes are evaluated on data that is wrong.
func TestO12ADamagedReplicaServesNothing(t *testing.T) {
	c := ledByOne(t, 3)
	w := c.ok(testRange, put("x", "1"))
	c.ok(testRange, get("x")) // for a lease, and a row in the cache
	verdict := c.verdict(1)
	c.cut(1) // so that it goes on leading
	c.must(c.digest(1, verdict).err)
	eventual := get("x")
	eventual.Consistency = &locuspb.Consistency{Level: locuspb.ConsistencyLevel_EVENTUAL}
	refusesAll := func() {
		t.Helper()
		for _, req := range []*locuspb.Request{get("x"), getAt("x", w.ts()), eventual, scan("a", "z"), put("x", "2")} {
			p := c.node(1).send(testRange, req)
			c.settle()
			if e := want[*api.NotLeaseholderError](t, req.String(), p.err()); e.Leaseholder == 1 {
				t.Fatalf("%v is sent back to the damaged replica", req)
			}
		}
	}
	refusesAll()
	c.tick(1)
	refusesAll()
	if _, err := c.node(1).replica(testRange).pinSnapshot(); err == nil {
		t.Fatal("it has a snapshot for others")
	}
	c.heal()
	c.tick(25)
	refusesAll()
	n, op := c.operator(testRange)
	op.Step = &locuspb.Operator_Transfer{Transfer: &locuspb.TransferLease{StoreId: 1}}
	want[*api.RetryError](t, "a transfer to it", c.operate(n, op))
	if a := c.digest(1, c.digestRequest(1, locuspb.DigestRangeRequest_SUM, c.closed())); a.err != nil || !a.Damaged || len(c.node(1).Damaged()) != 1 {
		t.Fatalf("its digest: %v, %v", a.DigestRangeResponse, a.err)
	}
}

// Rule O12: a damaged replica may win an election, and then hands over.
//
// *Breaks:* the leader dies while only the damaged replica has its last entry. The third voter can't win, the damaged one
// does not campaign, and the range is down until the leader is back.
func TestO12ADamagedReplicaHasTheLongestLog(t *testing.T) {
	c := ledByOne(t, 3)
	c.mark(3)
	c.cut(2)
	c.ok(testRange, put("x", "1"))
	c.node(1).crash(true)
	c.heal()
	c.tick(60)
	if n := c.leaseholder(testRange); n.id != 2 || c.ok(testRange, get("x")).value() != "1" {
		t.Fatalf("store %s has the lease", n.id)
	}
}

// Rule O12: the store's log budget does not apply to a damaged replica.
//
// *Breaks:* the third voter needs a snapshot, which the damaged replica does not send, so it can never take over.
func TestO12ADamagedReplicaKeepsItsLog(t *testing.T) {
	c := newTestCluster(t, 3, func(o *Options) { o.LogBytes = 1 })
	c.elect(testRange, 1)
	c.mark(3)
	c.cut(2)
	for range 5 {
		c.ok(testRange, put("x", "1"))
		c.tick(1)
	}
	c.node(1).takeCheckpoint() // the leader drops the entries, and reports that no follower needs them
	c.tick(40)
	c.node(3).takeCheckpoint()
	c.node(1).crash(true)
	c.heal()
	c.tick(60)
	if n := c.leaseholder(testRange); n.id != 2 || c.ok(testRange, get("x")).value() != "1" {
		t.Fatalf("store %s has the lease", n.id)
	}
}

// Rule O12: both sides of a split have the mark.
func TestO12ASplitKeepsTheMark(t *testing.T) {
	c := ledByOne(t, 3)
	c.mark(3)
	c.split(testRange, "m", 50)
	c.tick(3)
	if !c.info(testRange, 3).Damaged || !c.info(50, 3).Damaged || c.info(50, 2).Damaged {
		t.Fatalf("damaged on store 3: %v", c.node(3).Damaged())
	}
}

// A snapshot replaces all data of a replica, so it takes the mark away, and a verdict about the old data comes too late.
func TestASnapshotEndsDamage(t *testing.T) {
	c := newTestCluster(t, 3, func(o *Options) { o.RetainedEntries, o.MaxLagBytes = 2, 1 })
	c.elect(testRange, 1)
	verdict := c.verdict(3)
	c.must(c.digest(3, verdict).err)
	c.cut(3)
	for range 20 {
		c.ok(testRange, put("x", "1"))
		c.tick(1)
	}
	c.node(1).takeCheckpoint()
	c.heal()
	c.tick(30)
	want[*api.RetryError](t, "the old verdict", c.digest(3, verdict).err)
	n, op := c.operator(testRange)
	op.Step = &locuspb.Operator_Transfer{Transfer: &locuspb.TransferLease{StoreId: 3}}
	c.must(c.operate(n, op))
	c.tick(3)
	if c.leaseholder(testRange).id != 3 {
		t.Fatal("store 3 can't lead")
	}
}

// Rule O13: a damaged replica does not count as one that keeps history, even if the range is quiesced when it is marked.
//
// *Breaks:* the damaged replica is the only one that reaches back to the start of the retention window, and is kept
// because of that.
func TestO13ADamagedReplicaKeepsNoHistory(t *testing.T) {
	c, _ := youngCluster(t)
	c.elect(testRange, 2)
	c.tick(5)
	want[*api.RetryError](t, "before the mark", c.remove(testRange, 1))
	verdict := c.verdict(1)
	c.tick(100)
	c.must(c.digest(1, verdict).err)
	c.must(c.remove(testRange, 1))
	c.healthy()
}

// Rule O14: a damaged replica is removed, and another is created on its store at once. That has all data and no mark.
func TestO14AReplicaIsCreatedAnewOnItsStore(t *testing.T) {
	c := ledByOne(t, 3)
	c.ok(testRange, put("x", "1"))
	verdict := c.verdict(3)
	c.node(3).eng.Lose(storefmt.DataKey(key("x")))
	c.must(c.digest(3, verdict).err)
	c.must(c.remove(testRange, 3))
	n, op := c.operator(testRange)
	op.Step = &locuspb.Operator_AddLearner{AddLearner: &locuspb.AddLearner{StoreId: 3}}
	c.must(c.operate(n, op))
	c.tick(40)
	learner := c.info(testRange, 3)
	if uint64(learner.Replica) == verdict.ReplicaId || learner.Damaged || len(c.node(3).Damaged()) > 0 {
		t.Fatalf("the new replica: %+v", learner)
	}
	c.must(c.replace(testRange, []uint64{uint64(learner.Replica)}, nil))
	want[*api.RangeNotFoundError](t, "a late verdict", c.digest(3, verdict).err)
	c.tick(5)
	c.equal(testRange)
	c.elect(testRange, 3)
	if got := c.ok(testRange, get("x")).value(); got != "1" {
		t.Fatalf("x is %q", got)
	}
}

// Rule C9: the refusal names the deadline of a hold that outlasts the retention window, and of no hold that the other
// replicas can serve.
func TestC9TheRefusalNamesAHold(t *testing.T) {
	c, w := youngCluster(t)
	c.elect(testRange, 2)
	c.tick(5)
	ends := testEpoch.Add(20 * time.Hour).Truncate(time.Second)
	holds := []Hold{{Timestamp: w.ts(), Deadline: hlc.FromTime(ends)}, {Timestamp: c.closed(), Deadline: hlc.FromTime(ends.Add(time.Hour))}}
	c.node(2).Retain(slices.Clone(holds))
	reason := want[*api.RetryError](t, "the removal", c.remove(testRange, 1)).Reason
	if !strings.HasPrefix(reason, "until "+ends.UTC().Format(time.DateTime)+" UTC no other") || !strings.HasSuffix(reason, "on s1, which a hold needs") {
		t.Fatal(reason)
	}
}
