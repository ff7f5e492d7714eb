package raftstore

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/keys"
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

// setArgument is a function that writes its argument to its key.
func setArgument(call *locuspb.CallRequest, tx Tx) (*locuspb.CallResponse, error) {
	return &locuspb.CallResponse{}, tx.Put(call.Key, call.Argument, 0)
}

// Rule A5: whatever reports a timestamp, and whatever writes the key next, a read at the timestamp shows the reported
// version, and a condition on it fails afterwards.
func TestA5TimestampNamesOneVersion(t *testing.T) {
	c := newTestCluster(t, 1)
	c.eval = setArgument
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
		case "optimistic call":
			return optimistic("set", k, v)
		case "call on keys":
			on := &locuspb.CallRequest{Function: "set", Key: key(k), Keys: [][]byte{key(k)}, Argument: []byte(v)}
			return &locuspb.Request{Op: &locuspb.Request_Transact{Transact: &locuspb.TransactRequest{Call: on}}}
		}
		return call("set", k, v)
	}
	for _, first := range []string{"put", "asking put", "delete", "batch", "transaction", "failed condition"} {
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

// Rule A5: the writes of a busy key keep their order and fill a pipeline of entries. Each is evaluated a bounded number
// of times, and another key gets an entry at once.
func TestA5BusyKey(t *testing.T) {
	c := newTestCluster(t, 1)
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
		require.Equal(t, ps[i].ts(), ps[i+1].ts(), "a call needs no entry of its own")
	}
	require.LessOrEqual(t, runs, 3*pairs)
	require.Equal(t, "last", c.ok(testRange, get("busy")).value())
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
