package raftstore

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/internal/structures/lockqueue"
	"github.com/locuskv/locus/raftstore/internal/locks"
)

// sendTogether sends requests so that the sequencer finds all of them waiting, in this order.
func (c *testCluster) sendTogether(reqs ...*locuspb.Request) (ps []*pending) {
	n := c.leaseholder(testRange)
	n.exec.hold(true, QueueEval)
	for _, req := range reqs {
		ps = append(ps, n.send(testRange, req))
		c.settle()
	}
	n.exec.hold(false, QueueEval)
	c.settle()
	return ps
}

// withParts gives a store the cluster version at which entries have parts.
func withParts(o *Options) {
	o.Gate = &version.Gate{}
	o.Gate.Raise(version.SafeDefaults)
}

// setArgument is a function that writes its argument to its key.
func setArgument(call *locuspb.CallRequest, tx Tx) (*locuspb.CallResponse, error) {
	return &locuspb.CallResponse{}, tx.Put(call.Key, call.Argument, 0)
}

// Rule A5: whatever reports a timestamp, and whatever writes the key next, a read at the timestamp shows the reported
// version, and a condition on it fails afterwards.
func TestA5TimestampNamesOneVersion(t *testing.T) {
	t.Run("with parts", func(t *testing.T) { timestampNamesOneVersion(t, newTestCluster(t, 1, withParts)) })
	t.Run("without parts", func(t *testing.T) { timestampNamesOneVersion(t, newTestCluster(t, 1)) })
}

func timestampNamesOneVersion(t *testing.T, c *testCluster) {
	c.eval = func(call *locuspb.CallRequest, tx Tx) (*locuspb.CallResponse, error) {
		if call.Function == "nothing" {
			return &locuspb.CallResponse{}, nil
		}
		return setArgument(call, tx)
	}
	request := func(kind, k, v string) *locuspb.Request {
		both := []*locuspb.Mutation{{Key: key(k + v)}, {Key: key(k), Value: []byte(v)}}
		switch kind {
		case "put":
			return put(k, v)
		case "asking put":
			return asking(put(k, v))
		case "delete":
			return write(&locuspb.Mutation{Key: key(k), Delete: true})
		case "failed condition":
			return cas(k, "other", v)
		case "batch":
			return &locuspb.Request{Op: &locuspb.Request_Write{Write: &locuspb.WriteRequest{Mutations: both}}}
		case "transaction":
			return &locuspb.Request{Op: &locuspb.Request_Transact{Transact: &locuspb.TransactRequest{Mutations: both}}}
		case "span delete":
			span := api.SpanToProto(keys.KeySpan(key(k)))
			return &locuspb.Request{Op: &locuspb.Request_Write{Write: &locuspb.WriteRequest{DeleteSpan: true, Span: span, Limit: 9}}}
		case "message":
			return &locuspb.Request{Op: &locuspb.Request_Deliver{Deliver: &locuspb.DeliverRequest{
				Key: key(k), From: key("sender"), Shown: uint64(c.node(1).Store.clock.Now()),
				Messages: []*locuspb.Message{{Id: make([]byte, 24), Function: "set", Argument: []byte(v)}},
			}}}
		case "call without a write":
			return call("nothing", k, v)
		case "optimistic call":
			return optimistic("set", k, v)
		case "call on keys":
			on := &locuspb.CallRequest{Function: "set", Key: key(k), Keys: [][]byte{key(k)}, Argument: []byte(v)}
			return &locuspb.Request{Op: &locuspb.Request_Transact{Transact: &locuspb.TransactRequest{Call: on}}}
		}
		return call("set", k, v)
	}
	for _, first := range []string{
		"put", "asking put", "delete", "batch", "transaction", "failed condition", "call", "call on keys", "call without a write",
	} {
		for _, second := range []string{"put", "delete", "batch", "transaction", "span delete", "call", "optimistic call", "call on keys", "message"} {
			k := first + ", then " + second
			t.Run(k, func(t *testing.T) {
				ps := c.sendTogether(call("set", k, "0"), request(first, k, "1"), request(second, k, "2"))
				at := ps[1].ts()
				reported := "1"
				last := "2"
				switch first {
				case "failed condition":
					at, reported = want[*api.ConditionError](t, k, ps[1].err()).Timestamp, "0"
				case "call without a write":
					reported = "0"
				case "delete":
					reported = ""
				case "asking put":
					ps[1].replaces(t, k, ps[0].ts())
					require.Equal(t, "0", c.ok(testRange, getAt(k, ps[0].ts())).value())
				}
				if second == "delete" || second == "span delete" {
					last = ""
				}
				require.NoError(t, ps[2].err())
				require.Equal(t, reported, c.ok(testRange, getAt(k, at)).value())
				require.Equal(t, last, c.ok(testRange, get(k)).value())
				stale := write(&locuspb.Mutation{Key: key(k)}, &locuspb.Condition{Key: key(k), Kind: locuspb.Condition_TIMESTAMP, Timestamp: uint64(at)})
				want[*api.ConditionError](t, k, c.do(c.node(1), testRange, stale).err())
			})
		}
	}
}

// Rule A5: feeds and snapshots can begin at any part of an entry, also after a split.
func TestA5PartsLookLikeEntries(t *testing.T) {
	inBothPlaces(t, func(t *testing.T, c *testCluster, n *testNode, from hlc.Timestamp) {
		n.RaiseClusterVersion(version.SafeDefaults)
		c.eval = func(call *locuspb.CallRequest, tx Tx) (*locuspb.CallResponse, error) {
			if len(call.Argument) == 0 {
				return &locuspb.CallResponse{}, tx.Delete(key("p"))
			}
			return setArgument(call, tx)
		}
		entries := n.entries()
		ps := c.sendTogether(put("p", "1"), call("set", "p", "2"), call("delete p", "q", ""), call("set", "p", "3"))
		require.Equal(t, entries+1, n.entries())

		check := func(id ids.RangeID) {
			t.Helper()
			changes, values := []string{"p=1", "p=2<1", "-p<2", "p=3"}, []string{"1", "2", "", "3"}
			after := from
			for i, p := range ps {
				op := changesOf("p", "z", after)
				op.Previous = true
				page := c.node(1).readChanges(id, op)
				c.wantChanges(page, strings.Join(changes[i:], " "))
				require.EqualValues(t, p.ts(), page.page().Changes[0].Timestamp)
				require.Equal(t, values[i], c.ok(id, getAt("p", p.ts())).value())
				after = p.ts()
			}
		}
		check(testRange)
		c.split(testRange, "m", 20)
		check(20)
	})
}

// Rule A5: the calls of a lock share a version of its queue, or 1,000 waiters would write 45 MB with each round of renewals.
func TestA5ALockKeepsOneVersionOfItsQueue(t *testing.T) {
	inBothPlaces(t, func(t *testing.T, c *testCluster, n *testNode, from hlc.Timestamp) {
		n.RaiseClusterVersion(version.SafeDefaults)
		c.eval = setArgument
		renew := func(v string) *locuspb.Request { return call(lockqueue.Function, "q", v) }
		c.sendTogether(put("q", "1"), renew("2"), renew("3"), call("set", "q", "4"))
		c.wantChanges(n.readChanges(testRange, changesOf("a", "z", from)), "q=1 q=3 q=4")
	})
}

// Rules A5 and C11: a snapshot at the first part of an entry in flight waits for that entry.
func TestA5AReadWaitsForTheFirstPart(t *testing.T) {
	c, lead := ceilingCluster(t, 0)
	c.eval = setArgument
	lead.opts.Gate.Raise(version.SafeDefaults)
	lead.exec.hold(true, QueueApply)
	ps := c.sendTogether(call("set", "x", "2"), call("set", "x", "3"))
	read, alone := lead.readsAlone(lead.replica(testRange).seq.lastTS - 1)
	require.False(t, alone)
	lead.exec.hold(false, QueueApply)
	c.settle()
	require.Equal(t, ps[0].ts(), read.ts())
	require.Equal(t, "2", read.value())
}

// Rule A5: the calls of a trigger's step share an entry, and each part has the progress that goes with its writes.
func TestA5EachCallOfATriggerIsAChange(t *testing.T) {
	c := newTriggerCluster(t, 1, withParts)
	f, n := c.follower(testRange, "job"), c.node(1)
	var from hlc.Timestamp
	for _, v := range []string{"1", "2", "3"} {
		from = c.ok(testRange, put("k", v)).ts()
	}
	entries := n.entries()
	require.Equal(t, 3, f.step(Follow{Calls: f.calls()}).Taken)
	require.Equal(t, entries+1, n.entries())

	op := changesOf("a", "z", from)
	op.Causes = true
	page := n.readChanges(testRange, op)
	c.wantChanges(page, "k-log=1 k-log=12 k-log=123")
	for i, change := range page.page().Changes {
		require.Equal(t, "job", string(change.Job))
		var visited uint64
		n.Progress(testRange, []byte("job"), followedSpan, hlc.Timestamp(change.Timestamp), func(p Progress, err error) {
			c.must(err)
			visited = p.Visited
		})
		c.settle()
		require.EqualValues(t, i+1, visited)
	}
}

// Rule A5: the writes of a busy key keep their order and fill a pipeline of entries. Each is evaluated a bounded number
// of times, and another key gets an entry at once.
func TestA5BusyKey(t *testing.T) {
	c := newTestCluster(t, 1, withParts)
	runs := 0
	c.eval = func(call *locuspb.CallRequest, tx Tx) (*locuspb.CallResponse, error) {
		runs++
		return setArgument(call, tx)
	}
	const pairs = 1000
	var reqs []*locuspb.Request
	for i := range pairs {
		reqs = append(reqs, call("set", "busy", ""), put("busy", fmt.Sprint(i)))
	}
	n := c.node(1)
	before := n.Collect().ProposedEntries
	n.exec.hold(true, QueueApply)
	ps := c.sendTogether(reqs...)
	require.EqualValues(t, 1+16, n.Collect().ProposedEntries-before)
	other := c.sendTogether(put("other", "v"), put("busy", "last"))
	require.EqualValues(t, 1+16+1, n.Collect().ProposedEntries-before)
	n.exec.hold(false, QueueApply)
	c.settle()

	require.NoError(t, other[0].err())
	require.Less(t, other[0].ts(), ps[2*17].ts())
	for i := 2; i < len(ps); i += 2 {
		require.Greater(t, ps[i].ts(), ps[i-1].ts())
		require.Greater(t, ps[i+1].ts(), ps[i].ts())
	}
	require.EqualValues(t, 1+pairs+2, n.Collect().ProposedEntries-before, "a call needs no entry of its own")
	require.LessOrEqual(t, runs, 3*pairs)
	require.Equal(t, "last", c.ok(testRange, get("busy")).value())
}

// withBudget lets a key take 1,000 bytes at once, and then in each second.
func withBudget(o *Options) {
	withParts(o)
	o.KeyBytes, o.Retention = 1000, time.Second
}

// Rule A5: every kind of writer slows down before the versions of a key outgrow the engine's memory.
func TestA5AKeyOverItsBudgetIsRefused(t *testing.T) {
	c := newTestCluster(t, 1, withBudget)
	c.eval = setArgument
	value := strings.Repeat("v", 600)
	ps := c.sendTogether(call("set", "hot", value), call("set", "hot", value), call("set", "hot", value))
	require.NoError(t, ps[1].err())
	want[*api.OverloadedError](t, "a call in the same entry", ps[2].err())

	writes := []*locuspb.Mutation{{Key: key("hot")}}
	for name, req := range map[string]*locuspb.Request{
		"put":             put("hot", ""),
		"call":            call("set", "hot", ""),
		"optimistic call": optimistic("set", "hot", ""),
		"transaction":     {Op: &locuspb.Request_Transact{Transact: &locuspb.TransactRequest{Mutations: writes}}},
	} {
		want[*api.OverloadedError](t, name, c.do(c.node(1), testRange, req).err())
	}
	lock := c.ok(testRange, &locuspb.Request{Op: &locuspb.Request_Lock{Lock: &locuspb.LockRequest{
		Id: make([]byte, locks.IDLen), Key: key("hot"), Writes: [][]byte{key("hot")}, Clock: uint64(ps[1].ts()),
	}}}).resp.GetLock()
	require.Zero(t, lock.GetGranted())
	require.Equal(t, key("hot"), lock.GetBusyKey())
	c.ok(testRange, put("other", value))

	c.elapse(time.Second / 2)
	c.ok(testRange, put("hot", value))
	want[*api.OverloadedError](t, "a put beyond the refill", c.do(c.node(1), testRange, put("hot", value)).err())
}

// Rule A5: every replica keeps the versions, so the next leaseholder knows what a key has spent.
func TestA5TheBudgetOutlastsAMoveOfTheLease(t *testing.T) {
	c := newTestCluster(t, 3, withBudget)
	c.ok(testRange, put("hot", strings.Repeat("v", 20_000)))
	c.elect(testRange, 2)
	want[*api.OverloadedError](t, "a put", c.do(c.node(2), testRange, put("hot", "")).err())
	c.ok(testRange, put("other", ""))
}

// Rule A5: a lock whose queue is over its budget takes no new waiters, and loses none.
func TestA5ALockOverItsBudgetStillRenews(t *testing.T) {
	c := newTestCluster(t, 1, withBudget)
	c.eval = setArgument
	lock := func(op lockqueue.Op) *locuspb.Request {
		return call(lockqueue.Function, "q", fmt.Sprintf(`{"op":%q}%2000s`, op, ""))
	}
	c.ok(testRange, lock(lockqueue.Join))
	want[*api.OverloadedError](t, "a new waiter", c.do(c.node(1), testRange, lock(lockqueue.Join)).err())
	c.ok(testRange, lock(lockqueue.Renew))
	c.ok(testRange, lock(lockqueue.Leave))
}

// Rule A5: parts are versions of the range's applied state. Beyond their budget, calls wait for the next entry.
func TestA5PartsHaveABudget(t *testing.T) {
	c := newTestCluster(t, 1, withBudget)
	c.eval = setArgument
	var reqs []*locuspb.Request
	for i := range 2 * 1000 / partBytes {
		reqs = append(reqs, call("set", fmt.Sprint(i), "1"), call("set", fmt.Sprint(i), "2"))
	}
	entries := c.node(1).entries()
	for _, p := range c.sendTogether(reqs...) {
		require.NoError(t, p.err())
	}
	require.Equal(t, entries+2, c.node(1).entries())
}

// The queue of postponed commands is bounded, and all of them are answered when the lease is lost.
func TestA5PostponedCommandsAreAnswered(t *testing.T) {
	c := newTestCluster(t, 3, func(o *Options) { o.MaxQueuedCommands = 64 })
	var reqs []*locuspb.Request
	for range 34 {
		reqs = append(reqs, put("busy", "v"))
	}
	c.cut(c.leaseholder(testRange).opts.StoreID)
	ps := c.sendTogether(reqs...)
	want[*api.OverloadedError](t, "a put beyond the limit", ps[33].err())
	require.False(t, ps[32].answered())
	c.tick(50)
	want[*api.NotLeaseholderError](t, "a postponed put", ps[32].err())
	for _, p := range ps {
		require.Equal(t, 1, p.calls)
	}
}

// A request for a lock does not wait for the whole backlog of a busy key, or it would always miss its deadline.
func TestA5ALockPassesTheBacklog(t *testing.T) {
	b := newBank(t)
	n := b.leaseholder(participant)
	var puts []*pending
	for range 200 {
		puts = append(puts, n.send(participant, put("p", "v")))
	}
	n.exec.run()
	m := b.lock(1, "p")
	require.True(t, puts[1].answered())
	require.False(t, puts[100].answered())
	b.unlock(m, "")
	for _, p := range puts {
		require.NoError(t, p.err())
	}
}
