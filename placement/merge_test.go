package placement

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/rangesize"
	"github.com/locuskv/locus/internal/protocol/version"
)

// splitDefault returns the reports of a cluster whose default keyspace has the cold ranges 2 and 9.
func splitDefault() (all []*locuspb.RangeReport, right *locuspb.RangeReport) {
	middle := append(keys.KeyspacePrefix(1), 'm')
	right = report(9, keys.Span{Start: middle, End: defaultSpan.End}, 1, 2, 5, 1)
	all = append(bootstrapped(1), right)
	all[1] = report(2, keys.Span{Start: defaultSpan.Start, End: middle}, 1, 2, 5, 1)
	for _, r := range all {
		r.Cold = true
	}
	return all, right
}

func TestWhichRangesMerge(t *testing.T) {
	type report = locuspb.RangeReport
	pin := func(r *report) { r.Descriptor_.Pinned = true }
	for name, c := range map[string]struct {
		policy api.MergePolicy
		change func(*report)
		merges int
	}{
		"on":           {api.MergeOn, func(*report) {}, 1},
		"off":          {api.MergeOff, func(*report) {}, 0},
		"old keyspace": {0, func(*report) {}, 0},
		"pinned":       {api.MergeOn, pin, 0},
		"pinned, all":  {api.MergeAll, pin, 1},
		"written":      {api.MergeAll, func(r *report) { r.Cold = false }, 0},
		"large":        {api.MergeAll, func(r *report) { r.ApproxBytes = 24 << 20 }, 0},
		"busy":         {api.MergeAll, func(r *report) { r.WorkUs = 50_000 }, 0},
	} {
		b := started(t, newTable())
		all, right := splitDefault()
		c.change(right)
		b.beat(1, 1, all...)
		b.core.cat.byID[1].Merge = uint32(c.policy)
		require.Empty(t, Plan(b.core.planInput(0), Limits{}), "the cluster version is too low")
		b.core.cat.version.at = version.Merges
		require.Len(t, Plan(b.core.planInput(0), Limits{}), c.merges, name)
	}
}

func TestTheLastRangeOfThe255thKeyspaceMerges(t *testing.T) {
	b := started(t, newTable())
	b.core.cat.putSpace(&locuspb.Keyspace{Id: 255, Name: "k"})
	all, middle := keys.KeyspaceBounds(255), append(keys.KeyspacePrefix(255), 'm')
	b.beat(1, 1, report(8, keys.Span{Start: all.Start, End: middle}, 1, 2, 5, 1), report(9, keys.Span{Start: middle, End: all.End}, 1, 2, 5, 1))
	_, _, err := b.core.mergeable(8)
	require.NoError(t, err)
	require.False(t, b.core.sharesRange(255))
}

// Ranges merge to more than a quarter of the small size only in a keyspace with many, and only once all nodes agree.
func TestL28LargeMergesNeedManyRanges(t *testing.T) {
	for name, c := range map[string]struct {
		ranges int
		at     version.Number
		large  uint64
		merges int
	}{
		"many":           {7, version.LargeRanges, rangesize.Large, 3},
		"few":            {6, version.LargeRanges, rangesize.Large, 0},
		"released nodes": {7, version.LargeRanges - 1, rangesize.Large, 0},
		"explicit size":  {7, version.LargeRanges, 0, 0},
	} {
		b := started(t, newTable())
		all := slices.Delete(bootstrapped(1), 1, 2)
		for i, start := 0, defaultSpan.Start; i < c.ranges; i++ {
			end := append(keys.KeyspacePrefix(1), byte('a'+i))
			if i == c.ranges-1 {
				end = defaultSpan.End
			}
			r := report(ids.RangeID(10+i), keys.Span{Start: start, End: end}, 1, 2, 5, 1)
			r.Cold, r.ApproxBytes = true, 75<<20
			all, start = append(all, r), end
		}
		b.beat(1, 1, all...)
		b.core.cat.byID[1].Merge = uint32(api.MergeOn)
		b.core.cat.version.at = c.at
		b.core.o.Limits.LargeRangeBytes = c.large
		require.Len(t, Plan(b.core.planInput(0), b.core.o.Limits), c.merges, name)
	}
}

func TestM12NoMergeWhileALargeRangeIsCopied(t *testing.T) {
	v := ledByTheFirst(StoreView{ID: 1}, StoreView{ID: 2}, StoreView{ID: 3})
	v.Settled = false
	v.Ranges[0].Cold = true
	v.Ranges[1].Cold = true
	v.Ranges[0].Right.Range = v.Ranges[1].Desc.ID
	copied := &v.Ranges[2]
	copied.Progress[2].Match, copied.Bytes = 0, rangesize.Small
	require.Len(t, Plan(v, Limits{}), 1)
	copied.Bytes = rangesize.Large
	require.Empty(t, Plan(v, Limits{}))
	require.Equal(t, "s3 is receiving a large range", Explain(v, Limits{}, func(*RangeView) bool { return true })[0].Waits)
}

// An ended range would otherwise count as unavailable, and keep its stores from being decommissioned.
func TestEndedRangesAreForgotten(t *testing.T) {
	b := started(t, newTable())
	all, right := splitDefault()
	b.beat(1, 1, all...)
	var splitErr error
	b.SplitRange(&locuspb.SplitRangeRequest{Key: append(keys.KeyspacePrefix(1), 'x')}, func(_ *locuspb.SplitRangeResponse, err error) { splitErr = err })
	all[1] = report(2, defaultSpan, 1, 3, 5, 1)
	for clock := range uint64(2) { // range 9 is still reported, as by a store that is behind
		b.now += time.Second
		require.Len(t, b.beat(1, 2+clock, all...).Routes, 3)
		require.Len(t, b.core.cl.ranges, 3)
		require.EqualValues(t, 3, b.core.cl.replicasByStore()[1])
	}
	require.ErrorContains(t, splitErr, "merged")

	b.core.cat.version.at = version.Merges
	resp, err := b.MergeRange(&locuspb.MergeRangeRequest{RangeId: 2, Right: right.Descriptor_})
	require.NoError(t, err)
	require.True(t, resp.Merged, "a repeated request recognizes its effect")
	for id, why := range map[uint64]string{1: "own data", 2: "last range of its keyspace", 3: "last range of the cluster", 9: "not known"} {
		_, err := b.MergeRange(&locuspb.MergeRangeRequest{RangeId: id})
		require.ErrorContains(t, err, why)
	}
}

// Balancing keeps the last founder of a range for 11 minutes. That must not hold up a merge.
func TestAFounderMovesForAMerge(t *testing.T) {
	cold := func(m *locuspb.RangeReport) RangeView {
		d, err := api.DescriptorFromProto(m.Descriptor_)
		require.NoError(t, err)
		v := RangeView{Desc: d, Leader: 1, Cold: true}
		for _, rep := range d.Replicas {
			v.Progress = append(v.Progress, Progress{Replica: rep.ID, Match: 1, Active: true})
		}
		return v
	}
	left, right := cold(report(2, defaultSpan, 1, 1, 5, 1, 2, 3)), cold(report(9, keys.KeyspaceSpan(2), 1, 1, 5, 1, 2, 3, 4))
	left.Right.Range, right.Founders = 9, append(right.Founders, 4)
	ops := Plan(&View{Stores: []StoreView{{ID: 1}, {ID: 2}, {ID: 3}, {ID: 4}}, Ranges: []RangeView{left, right}}, Limits{})
	require.Len(t, ops, 1)
	require.Equal(t, []uint64{4}, removedBy(ops[0]))
}

// The ranges of a restore are empty and unpinned until they are loaded, and cold like the range they were split from.
func TestRangesDoNotMergeDuringARestore(t *testing.T) {
	b := started(t, newTable())
	all, _ := splitDefault()
	b.beat(1, 1, all...)
	b.core.cat.version.at = version.Merges
	ks := b.core.cat.byID[1]
	ks.Merge, ks.Name = uint32(api.MergeOn), keys.RestoringPrefix+"orders"
	require.Empty(t, Plan(b.core.planInput(0), Limits{}))
	ks.Name = "orders"
	require.Len(t, Plan(b.core.planInput(0), Limits{}), 1)
}

func TestExplainNamesWhatAMergeWaitsFor(t *testing.T) {
	b := started(t, newTable())
	all, _ := splitDefault()
	m, x := append(keys.KeyspacePrefix(1), 'm'), append(keys.KeyspacePrefix(1), 'x')
	all = append(all[:len(all)-1], report(9, keys.Span{Start: m, End: x}, 1, 2, 5, 1), report(10, keys.Span{Start: x, End: defaultSpan.End}, 1, 2, 5, 1))
	b.beat(1, 1, all...)
	b.core.cat.version.at = version.Merges
	explain := func(id ids.RangeID) string {
		e, err := b.core.explainRange(id)
		require.NoError(t, err)
		return e.Next + "|" + e.Waits
	}
	b.core.cat.byID[1].Replicas = 1
	b.core.cat.byID[1].Merge = uint32(api.MergeOff)
	require.Equal(t, "|", explain(2))
	b.core.cat.byID[1].Merge = uint32(api.MergeOn)
	require.Contains(t, explain(2), "merge it with range 9|range 9 was written")
	require.Contains(t, explain(10), "merge it into range 9|range 9 was written")

	ranges := b.core.cl.ranges
	ranges[9].cold, ranges[10].cold = true, true
	require.Equal(t, "merge it into range 2|", explain(9))
	require.Equal(t, "merge it into range 9|ranges 2 and 9 merge first", explain(10))

	for range 6 {
		ranges[2].merge.failed(b.now, invalid("a hold"))
	}
	for _, id := range []ids.RangeID{2, 9, 10} {
		require.Contains(t, explain(id), "a hold (at the last attempt; the next is in 32s)")
	}
}

func TestExplainNamesTheSuspectNodeOfAMerge(t *testing.T) {
	v := &View{Stores: []StoreView{{ID: 1}, {ID: 2}, {ID: 3, State: Suspect}}}
	for id := range ids.RangeID(3) {
		d, err := api.DescriptorFromProto(report(2, defaultSpan, 1, 1, 5, 1, 2, 3).Descriptor_)
		require.NoError(t, err)
		d.ID += id
		v.Ranges = append(v.Ranges, RangeView{
			Desc: d, Leader: 1, Cold: true, Right: Neighbour{Range: d.ID + 1},
			Progress: []Progress{{Replica: 1, Match: 1, Active: true}, {Replica: 2, Match: 1, Active: true}},
		})
	}
	for _, e := range Explain(v, Limits{}, func(*RangeView) bool { return true }) {
		require.Contains(t, e.Waits, "s3", e.Range)
	}
}
