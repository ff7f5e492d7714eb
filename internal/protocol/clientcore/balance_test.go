package clientcore

import (
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/topology"
)

// member is a store with a replica of the only range.
type member struct {
	role         topology.Role
	region, zone string
	state        string
}

var threeVoters = []member{{role: topology.Voter}, {role: topology.Voter}, {role: topology.Voter}}

// newBalanceBench returns a Core that knows one range, with replicas on stores 1, 2 and so on. Store 1 leads it.
func newBalanceBench(t *testing.T, o Options, members ...member) *bench {
	o.Rand = rand.New(rand.NewPCG(1, 1))
	b := &bench{t: t, now: time.Second, clock: hlc.Make(1_700_000_000_000, 0), core: New(o)}
	d := &topology.Descriptor{ID: 7, Span: keys.KeyspaceSpan(1), Epoch: topology.Epoch{Conf: 1, Bounds: 1}}
	m := &locuspb.RoutesResponse{Clock: uint64(b.clock)}
	for i, x := range members {
		d.Replicas = append(d.Replicas, topology.Replica{Store: ids.StoreID(i + 1), ID: ids.ReplicaID(i + 1), Role: x.role})
		m.Nodes = append(m.Nodes, &locuspb.NodeInfo{StoreId: uint64(i + 1), Region: x.region, Zone: x.zone, State: x.state})
	}
	m.Routes = []*locuspb.Route{api.RouteToProto(api.Route{Descriptor: d, Leaseholder: 1, Term: 1})}
	b.core.RoutesArrived(b.now, m)
	return b
}

func eachPolicy(t *testing.T, f func(*testing.T, Policy)) {
	for name, p := range map[string]Policy{"least outstanding": LeastOutstanding, "random": Random, "round robin": RoundRobin} {
		t.Run(name, func(t *testing.T) { f(t, p) })
	}
}

func getWith(c *locuspb.Consistency) func() *locuspb.Request {
	return func() *locuspb.Request {
		return &locuspb.Request{Consistency: c, Op: &locuspb.Request_Get{Get: &locuspb.GetRequest{Key: modelKey(1)}}}
	}
}

var eventualGet = getWith(&locuspb.Consistency{Level: locuspb.ConsistencyLevel_EVENTUAL})

func pureCall() *locuspb.Request {
	return &locuspb.Request{Op: &locuspb.Request_Call{Call: &locuspb.CallRequest{Function: "f"}}}
}

// sent returns the only request that waits to be sent.
func (b *bench) sent() Send {
	b.t.Helper()
	b.take()
	require.Len(b.t, b.sends, 1)
	s := b.sends[0]
	b.sends = nil
	return s
}

// ask submits a request and returns its first attempt.
func (b *bench) ask(req *locuspb.Request) Send {
	b.t.Helper()
	_, err := b.core.Submit(b.now, Op{Request: req, Deadline: b.now + time.Minute})
	require.NoError(b.t, err)
	return b.sent()
}

// askUntil returns the first attempt of a request that goes to a store. It cancels those that go elsewhere.
func (b *bench) askUntil(store ids.StoreID, req func() *locuspb.Request) Send {
	b.t.Helper()
	for range 100 {
		s := b.ask(req())
		if s.Store == store {
			return s
		}
		b.drop(s)
	}
	b.t.Fatalf("no request goes to %s", store)
	return Send{}
}

func (b *bench) drop(s Send) { b.core.Cancel(b.now, s.op.id, errors.New("not needed")) }

// asked returns the stores that the first attempts of many requests go to.
func (b *bench) asked(req func() *locuspb.Request) []ids.StoreID {
	b.t.Helper()
	stores := map[ids.StoreID]bool{}
	for range 100 {
		s := b.ask(req())
		stores[s.Store] = true
		b.drop(s)
	}
	return slices.Sorted(maps.Keys(stores))
}

func TestL16OnlyVotersAreAsked(t *testing.T) {
	eachPolicy(t, func(t *testing.T, p Policy) {
		b := newBalanceBench(t, Options{Policy: p},
			member{role: topology.Voter}, member{role: topology.Learner}, member{role: topology.VoterOutgoing}, member{role: topology.VoterIncoming})
		require.Equal(t, []ids.StoreID{1, 4}, b.asked(eventualGet))
	})
}

func TestL17OldSnapshotsAreReadAnywhere(t *testing.T) {
	eachPolicy(t, func(t *testing.T, p Policy) {
		b := newBalanceBench(t, Options{Policy: p}, threeVoters...)
		aged := func(d time.Duration) *locuspb.Consistency {
			return &locuspb.Consistency{Level: locuspb.ConsistencyLevel_SNAPSHOT, Timestamp: uint64(b.clock.Add(-d))}
		}
		old := aged(3*time.Second + time.Millisecond)
		require.Equal(t, []ids.StoreID{1}, b.asked(getWith(aged(-time.Hour))))
		require.Equal(t, []ids.StoreID{1}, b.asked(getWith(aged(3*time.Second))))
		require.Equal(t, []ids.StoreID{1, 2, 3}, b.asked(getWith(old)))
		require.Equal(t, []ids.StoreID{1, 2, 3}, b.asked(func() *locuspb.Request {
			return &locuspb.Request{Consistency: old, Op: &locuspb.Request_Scan{Scan: &locuspb.ScanRequest{Span: api.SpanToProto(keys.KeyspaceSpan(1))}}}
		}))

		// A follower that can't show the timestamp is not the last word.
		for _, refusal := range []error{&api.NotLeaseholderError{Range: 7, Leaseholder: 1}, &api.TimestampUnavailableError{Reason: "it is not closed here yet"}} {
			b.answer(b.askUntil(2, getWith(old)).Request, refusal)
			require.Equal(t, ids.StoreID(1), b.sent().Store)
		}
	})
}

func TestL18AStoreThatRefusesRests(t *testing.T) {
	const pause = 200 * time.Millisecond
	eachPolicy(t, func(t *testing.T, p Policy) {
		b := newBalanceBench(t, Options{Policy: p}, threeVoters...)
		refuse := func(store ids.StoreID) {
			s := b.askUntil(store, eventualGet)
			b.answer(s.Request, &api.OverloadedError{What: "reads", RetryAfter: pause})
			b.drop(s)
		}
		refuse(1)
		b.pass(pause - 1)
		require.Equal(t, []ids.StoreID{2, 3}, b.asked(eventualGet))
		require.Equal(t, []ids.StoreID{2, 3}, b.asked(pureCall))
		require.Equal(t, []ids.StoreID{1}, b.asked(getWith(nil)), "a linearizable read needs the leaseholder")
		b.pass(1)
		require.Equal(t, []ids.StoreID{1, 2, 3}, b.asked(eventualGet))

		for store := range ids.StoreID(3) {
			refuse(store + 1)
		}
		require.Equal(t, []ids.StoreID{1, 2, 3}, b.asked(eventualGet), "all stores rest")
	})
}

func TestL19NearFirst(t *testing.T) {
	eachPolicy(t, func(t *testing.T, p Policy) {
		in := func(zone string) *bench {
			return newBalanceBench(t, Options{Policy: p, Zone: zone},
				member{role: topology.Voter}, member{role: topology.Voter, zone: "a"}, member{role: topology.Voter, zone: "a"},
				member{role: topology.Voter, zone: "b"}, member{role: topology.Voter, zone: "c", state: "dead"})
		}
		require.Equal(t, []ids.StoreID{2, 3}, in("a").asked(eventualGet))
		require.Equal(t, []ids.StoreID{2, 3}, in("a").asked(pureCall))
		require.Equal(t, []ids.StoreID{1}, in("a").asked(getWith(nil)), "a linearizable read needs the leaseholder")
		for _, zone := range []string{"", "c", "unknown"} {
			require.Subset(t, in(zone).asked(eventualGet), []ids.StoreID{1, 2, 3, 4}, "zone %q", zone)
		}

		// The only store of the zone can't serve the read, refuses it, or is down.
		b := in("b")
		s := b.askUntil(4, eventualGet)
		b.answer(s.Request, &api.RetryError{Reason: "the range is being restored"})
		b.pass(time.Second)
		s = b.sent()
		require.NotEqual(t, ids.StoreID(4), s.Store)
		b.drop(s)

		s = b.askUntil(4, eventualGet)
		b.answer(s.Request, &api.OverloadedError{What: "reads", RetryAfter: time.Second})
		b.drop(s)
		require.NotContains(t, b.asked(eventualGet), ids.StoreID(4))
		b.pass(time.Second)

		b.core.Fail(b.now, b.askUntil(4, eventualGet).Request.Id, false, errors.New("connection refused"))
		b.drop(b.sent())
		require.NotContains(t, b.asked(eventualGet), ids.StoreID(4))
		b.pass(time.Second)
		require.Equal(t, []ids.StoreID{4}, b.asked(eventualGet))
	})
}

// TestASlowStoreGetsFewGets: a single caller has no unanswered request when it chooses a store, so their number does not
// show which store is slow.
func TestASlowStoreGetsFewGets(t *testing.T) {
	const gets = 10_000
	b := newBalanceBench(t, Options{}, threeVoters...)
	shares := func(takes ...time.Duration) (share [3]float64) {
		for range gets {
			s := b.ask(eventualGet())
			b.pass(takes[s.Store-1])
			b.core.Deliver(b.now, &locuspb.BatchResponse{Responses: []*locuspb.Response{
				{Id: s.Request.Id, Result: &locuspb.Response_Get{Get: &locuspb.GetResponse{}}},
			}})
			share[s.Store-1] += 1.0 / gets
		}
		return share
	}
	const quick = 500 * time.Microsecond
	slow := shares(quick, quick, quick+20*time.Millisecond)
	require.InDeltaSlice(t, []float64{0.5, 0.5, 0}, slow[:], 0.02)
	require.Less(t, slow[2], 0.001)

	// The store recovers, and small differences don't count.
	shares(quick, quick, quick)
	alike := shares(quick/2, quick, 2*quick)
	require.InDeltaSlice(t, []float64{0.333, 0.333, 0.333}, alike[:], 0.02)
}

func TestL19ZoneThenRegion(t *testing.T) {
	eachPolicy(t, func(t *testing.T, p Policy) {
		asked := func(region, zone string) []ids.StoreID {
			at := func(region, zone string) member { return member{role: topology.Voter, region: region, zone: zone} }
			return newBalanceBench(t, Options{Policy: p, Region: region, Zone: zone},
				at("eu", "a"), at("eu", "b"), at("us", "a"), at("us", "c"), at("", "d")).asked(eventualGet)
		}
		require.Equal(t, []ids.StoreID{1}, asked("eu", "a"))
		require.Equal(t, []ids.StoreID{1, 2}, asked("eu", "c"), "zone c is in another region")
		require.Equal(t, []ids.StoreID{3, 4}, asked("us", ""))
		require.Equal(t, []ids.StoreID{1, 3}, asked("", "a"))
		require.Equal(t, []ids.StoreID{5}, asked("eu", "d"), "the node has not been given its region yet")
	})
}
