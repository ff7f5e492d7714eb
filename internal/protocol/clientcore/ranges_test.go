package clientcore

import (
	"encoding/binary"
	"math/rand/v2"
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

func rangeKey(i int) []byte {
	return binary.BigEndian.AppendUint32(keys.KeyspaceSpan(1).Start, uint32(i))
}

// newWideBench returns a Core that knows n ranges, all led by store 1. Range i holds rangeKey(i).
func newWideBench(t *testing.T, n int) *bench {
	b := &bench{t: t, now: time.Second, clock: hlc.Make(1_700_000_000_000, 0), core: New(Options{Rand: rand.New(rand.NewPCG(1, 1))})}
	m := &locuspb.RoutesResponse{Clock: uint64(b.clock)}
	for i := range n {
		d := &topology.Descriptor{
			ID: ids.RangeID(i + 7), Span: keys.Span{Start: rangeKey(i), End: rangeKey(i + 1)}, Epoch: topology.Epoch{Conf: 1, Bounds: 1},
			Replicas: []topology.Replica{{Store: 1, ID: 1, Role: topology.Voter}, {Store: 2, ID: 2, Role: topology.Voter}},
		}
		m.Routes = append(m.Routes, api.RouteToProto(api.Route{Descriptor: d, Leaseholder: 1, Term: 1}))
	}
	b.core.RoutesArrived(b.now, m)
	return b
}

func (b *bench) putTo(i int) {
	b.t.Helper()
	_, err := b.core.Submit(b.now, Op{Request: put(rangeKey(i)), Deadline: b.now + 30*time.Second})
	require.NoError(b.t, err)
}

// round sends count writes at once, to the ranges from, from+1 and so on, answers them in one frame, and returns the
// releases that follow.
func (b *bench) round(ranges, from, count int) (releases []*locuspb.Request) {
	for i := range count {
		b.putTo((from + i) % ranges)
	}
	for b.take(); len(b.sends) > 0; b.take() {
		f := &locuspb.BatchResponse{Clock: uint64(b.clock)}
		for _, s := range b.sends {
			r := &locuspb.Response{Id: s.Request.Id}
			if s.Request.GetReleaseSessions() != nil {
				releases = append(releases, s.Request)
			} else {
				r.Result = &locuspb.Response_Write{Write: &locuspb.WriteResponse{}}
			}
			f.Responses = append(f.Responses, r)
		}
		b.sends = nil
		b.core.Deliver(b.now, f)
	}
	return releases
}

// TestReleasesAreRare: a release saves the memory of many results, or it is not sent. It goes only to ranges that got
// writes since the last one.
func TestReleasesAreRare(t *testing.T) {
	const ranges, each = 1000, 4096
	b := newWideBench(t, ranges)
	releases := 0
	for i := range 20 {
		releases += len(b.round(ranges, i*each, each))
	}
	require.Less(t, releases, 20*each/fewResults)
	for range 10 {
		for _, r := range b.round(1, 0, each) {
			require.EqualValues(t, 7, r.RangeId)
		}
	}
}

// TestADeadRangeHoldsUpNoOther: one write in 250 goes to a range that does not answer. All others are sent.
func TestADeadRangeHoldsUpNoOther(t *testing.T) {
	b := newWideBench(t, 2)
	for i := range 50_000 {
		if i%250 == 0 {
			b.putTo(1)
			b.take()
			b.sends = nil
		}
		b.putTo(0)
		b.take()
		require.Len(t, b.sends, 1, "write %d to the healthy range", i)
		sent := b.sends[0].Request
		b.sends = nil
		require.LessOrEqual(t, sent.Session.Number-sent.Session.Floor, uint64(1), "its floor rises")
		b.answer(sent, nil)
	}
}

// TestMoreRangesThanSessions: ranges share sessions if there are too few, and all commands go out.
func TestMoreRangesThanSessions(t *testing.T) {
	b := newWideBench(t, 2000)
	for i := range 2000 {
		b.putTo(i)
	}
	b.take()
	require.Len(t, b.sends, 2000)
	seen := map[string]bool{}
	for _, s := range b.sends {
		name := string(s.Request.Session.Id) + string(binary.BigEndian.AppendUint64(nil, s.Request.Session.Number))
		require.False(t, seen[name], "two commands have one number")
		seen[name] = true
	}
}

// TestClosingReleasesOnce: the sessions that become idle with the last commands are not released again after that.
func TestClosingReleasesOnce(t *testing.T) {
	b := newWideBench(t, 1)
	for range b.core.o.Window + 1 {
		b.putTo(0)
	}
	b.take()
	b.sends = nil
	b.core.Close(b.now, api.ErrPermission)
	b.take()
	b.sends = nil
	b.core.Release(b.now)
	b.take()
	require.Len(t, b.sends, 1)
	b.pass(ReleaseTime)
	b.take()
	require.Len(t, b.sends, 1)
	require.Zero(t, b.core.Live())
}
