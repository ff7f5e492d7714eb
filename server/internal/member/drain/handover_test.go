package drain

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/locality"
	"github.com/locuskv/locus/internal/topology"
	"github.com/locuskv/locus/raftstore"
	"github.com/locuskv/locus/server/internal/member/heartbeat"
	"github.com/locuskv/locus/server/internal/ranges/replicas"
)

// handOverRig is store 1, which leads idle ranges with voters on stores 1 to 3.
type handOverRig struct {
	*handOver
	now     time.Time
	ranges  []raftstore.RangeInfo
	nodes   map[ids.StoreID]*locuspb.NodeInfo
	left    map[ids.StoreID]bool
	lease   locality.Place
	refusal error
	asked   []ids.StoreID // the targets of all transfers
	log     heartbeat.OperatorLog
}

func newHandOverRig(ranges int) *handOverRig {
	r := &handOverRig{now: time.Unix(0, 0), nodes: map[ids.StoreID]*locuspb.NodeInfo{2: {}, 3: {}}, left: map[ids.StoreID]bool{}}
	for i := range ranges {
		info := raftstore.RangeInfo{Descriptor: &topology.Descriptor{ID: ids.RangeID(i + 1)}, Leader: 1, Leaseholder: true, Term: 5, Applied: 1000}
		for s := 1; s <= 3; s++ {
			info.Descriptor.Replicas = append(info.Descriptor.Replicas, topology.Replica{ID: ids.ReplicaID(s), Store: ids.StoreID(s), Role: topology.Voter})
			info.Progress = append(info.Progress, raftstore.ReplicaProgress{Replica: ids.ReplicaID(s), Match: 1000, Active: true})
		}
		r.ranges = append(r.ranges, info)
	}
	r.handOver = &handOver{
		self: 1, reason: "the node is draining", retry: time.Minute, patience: time.Second, note: r.log.Add,
		run: func(op *locuspb.Operator, done func(error)) {
			r.asked = append(r.asked, ids.StoreID(op.GetTransfer().StoreId))
			done(r.refusal)
		},
		node:       func(s ids.StoreID) (*locuspb.NodeInfo, bool) { return r.nodes[s], r.nodes[s] != nil },
		gone:       func() map[ids.StoreID]bool { return r.left },
		leasePlace: func(keys.Span) locality.Place { return r.lease },
	}
	return r
}

func (r *handOverRig) after(d time.Duration) bool {
	r.now = r.now.Add(d)
	return r.step(r.now, r.ranges)
}

func (r *handOverRig) RangeIDs(after ids.RangeID, limit int) (out []ids.RangeID) {
	for _, info := range r.ranges[after:min(int(after)+limit, len(r.ranges))] {
		out = append(out, info.Descriptor.ID)
	}
	return out
}

func (r *handOverRig) Range(id ids.RangeID) (raftstore.RangeInfo, bool) { return r.ranges[id-1], true }

// A step reads one page, and does not forget the transfers on other pages.
func TestLeasesAreHandedOverInPages(t *testing.T) {
	const pages = 3
	r := newHandOverRig(pages*replicas.PageSize - 1)
	require.True(t, r.stepPage(r.now, r))
	require.Len(t, r.asked, replicas.PageSize)
	for range 2*pages - 1 {
		require.True(t, r.stepPage(r.now, r))
	}
	require.Len(t, r.transfers, len(r.ranges))
	require.Len(t, r.asked, len(r.ranges))
	for i := range r.ranges {
		r.ranges[i].Leader = r.asked[i]
	}
	for page := range pages {
		require.Equal(t, page < pages-1, r.stepPage(r.now, r))
	}
}

// TestLeasesAreHandedOverEvenly: in an idle cluster all logs are equally long, and the first voter would get every lease
// (rule L2).
func TestLeasesAreHandedOverEvenly(t *testing.T) {
	r := newHandOverRig(6)
	require.True(t, r.after(0))
	require.Equal(t, []ids.StoreID{2, 3, 2, 3, 2, 3}, r.asked)
	require.True(t, r.after(time.Millisecond))
	require.Len(t, r.asked, 6, "the transfers are under way")
	for i, to := range r.asked {
		r.ranges[i].Leader = to
		r.ranges[i].Leaseholder = false
		r.ranges[i].Term = 6
	}
	require.False(t, r.after(time.Millisecond))
	logged := r.log.List(&locuspb.PlacementLogRequest{RangeId: 2})
	require.Len(t, logged, 1)
	require.Equal(t, []string{"move the lease to s3", "the node is draining", ""}, []string{logged[0].Step, logged[0].Reason, logged[0].Refused})
}

// TestNoLeaseGoesToADrainingNode: s1 and s2 drain while s3 lags, and would hand the same lease to each other for ever
// (rule L2).
func TestNoLeaseGoesToADrainingNode(t *testing.T) {
	r := newHandOverRig(1)
	r.nodes[2].Draining, r.ranges[0].Progress[2].Match = true, 1000-successorLag-1
	require.True(t, r.after(0), "s3 is catching up")
	require.Empty(t, r.asked)
	r.ranges[0].Progress[2].Match++
	r.after(time.Millisecond)
	require.Equal(t, []ids.StoreID{3}, r.asked)
}

func TestWhoGetsNoLease(t *testing.T) {
	for name, spoil := range map[string]func(*handOverRig){
		"clock":       func(r *handOverRig) { r.nodes[2].ClockOff = true },
		"leaving":     func(r *handOverRig) { r.nodes[2].Leaving = true },
		"certificate": func(r *handOverRig) { r.nodes[2].Certificate = &locuspb.CertificateInfo{Expired: true} },
		"damaged": func(r *handOverRig) {
			r.nodes[2].Checks = &locuspb.Checks{Damaged: []*locuspb.DamagedReplica{{RangeId: 1, ReplicaId: 2}}}
		},
		"gone":      func(r *handOverRig) { r.left[2] = true },
		"not heard": func(r *handOverRig) { r.ranges[0].Progress[1].Active = false },
		"snapshot":  func(r *handOverRig) { r.ranges[0].Progress[1].Snapshotting = true },
		"learner":   func(r *handOverRig) { r.ranges[0].Descriptor.Replicas[1].Role = topology.Learner },
	} {
		r := newHandOverRig(1)
		r.left[3] = true
		spoil(r)
		require.False(t, r.after(0), "%s: there is nothing to wait for", name)
		require.Empty(t, r.asked, name)
	}
}

func TestLeasesAreHandedToTheirZone(t *testing.T) {
	r := newHandOverRig(3)
	r.lease.Zone = "a"
	r.nodes[2].Zone = "b"
	r.nodes[3].Zone = "a"
	r.ranges[2].Progress[2].Active = false
	r.after(0)
	require.Equal(t, []ids.StoreID{3, 3, 2}, r.asked)
}

func TestLeasesAreHandedToTheirRegionUnlessItIsSlow(t *testing.T) {
	for slow, want := range map[string][]ids.StoreID{"": {3, 3, 3}, "its disk is slow": {2, 2}} {
		r := newHandOverRig(3)
		r.lease.Region = "eu"
		r.nodes[2].Region = "us"
		r.nodes[3].Region = "eu"
		r.nodes[3].Slow = slow
		r.ranges[2].Progress[1].Active = false
		r.after(0)
		require.Equal(t, want, r.asked)
	}
}

// TestEachSuccessorIsTriedOnce: a node that stops together with the others must not wait for the whole of HandOverTime.
func TestEachSuccessorIsTriedOnce(t *testing.T) {
	for name, fail := range map[string]func(*handOverRig) time.Duration{
		"refused":   func(*handOverRig) time.Duration { return 0 },
		"no effect": func(r *handOverRig) time.Duration { return r.patience },
		"gone":      func(r *handOverRig) time.Duration { r.left[r.asked[len(r.asked)-1]] = true; return 0 },
		"came back": func(r *handOverRig) time.Duration { r.ranges[0].Term += 2; return 0 },
	} {
		r := newHandOverRig(1)
		if name == "refused" {
			r.refusal = &api.RetryError{Reason: "the replica is not heard"}
		}
		require.True(t, r.after(0), name)
		require.True(t, r.after(fail(r)), name)
		require.False(t, r.after(fail(r)), name)
		require.Equal(t, []ids.StoreID{2, 3}, r.asked, name)
		for _, e := range r.log.List(&locuspb.PlacementLogRequest{}) {
			require.NotEmpty(t, e.Refused, name)
		}
		clear(r.left)
		require.True(t, r.after(r.retry), "%s: a node that goes on draining tries again", name)
	}
}
