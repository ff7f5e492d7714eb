package split

import (
	"bytes"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/rangesize"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/internal/record/packed"
	"github.com/locuskv/locus/internal/topology"
	"github.com/locuskv/locus/raftstore"
	"github.com/locuskv/locus/server/clustermap"
	"github.com/locuskv/locus/server/internal/peers/kvclient"
	"github.com/locuskv/locus/server/internal/ranges/load"
)

// rows is the content of a range, as the splitter sees it.
type rows struct {
	ranges   []raftstore.RangeInfo
	bytes    uint64
	middle   []byte
	keys     [][]byte
	err      error // of measuring
	scanErr  error
	measured int
}

func (r *rows) Range(id ids.RangeID) (raftstore.RangeInfo, bool) {
	for _, info := range r.ranges {
		if info.Descriptor.ID == id {
			return info, true
		}
	}
	return raftstore.RangeInfo{}, false
}

func (r *rows) MeasureRange(_ ids.RangeID, _ uint64, done func(raftstore.Measure, error)) {
	r.measured++
	if r.err == nil {
		r.ranges[0].Bytes = r.bytes // the store counts from what it has measured
	}
	done(raftstore.Measure{Bytes: r.bytes, Records: uint64(len(r.keys)), Middle: r.middle}, r.err)
}

func (r *rows) Do(req *locuspb.Request, done func(*locuspb.Response)) {
	if r.scanErr != nil {
		done(kvclient.ErrorResponse(r.scanErr))
		return
	}
	span := api.SpanFromProto(req.GetScan().Span)
	found := slices.DeleteFunc(slices.SortedFunc(slices.Values(r.keys), bytes.Compare), func(k []byte) bool { return !span.Contains(k) })
	if req.GetScan().Reverse {
		slices.Reverse(found)
	}
	scan := &locuspb.ScanResponse{}
	if len(found) > 0 {
		scan.Batches = [][]byte{packed.Append(nil, found[0], nil, 1, 0)}
	}
	done(&locuspb.Response{Result: &locuspb.Response_Scan{Scan: scan}})
}

func ledRange(id ids.RangeID, span keys.Span, counted uint64) raftstore.RangeInfo {
	return raftstore.RangeInfo{
		Descriptor:  &topology.Descriptor{ID: id, Span: span, Epoch: topology.Epoch{Conf: 1, Bounds: 1}},
		Leaseholder: true, Bytes: counted,
	}
}

func fixed(limit uint64) Limit {
	return Limit{Least: limit, Of: func(ids.KeyspaceID) uint64 { return limit }}
}

// TestSplitter: where a range is split, and when it is measured at all.
func TestSplitter(t *testing.T) {
	plain := keys.Layout{ID: 1}
	byLength := keys.Layout{ID: 2, Group: keys.GroupRule{Length: 1}}
	hashed := keys.Layout{ID: 3, Partition: keys.PartitionHash, Group: keys.GroupRule{Delimiter: '/', Depth: 1}}
	layouts := func(id ids.KeyspaceID) (keys.Layout, bool) {
		l, ok := map[ids.KeyspaceID]keys.Layout{1: plain, 2: byLength, 3: hashed, 255: {ID: 255}}[id]
		return l, ok
	}
	at := func(l keys.Layout, users ...string) (out [][]byte) {
		for _, u := range users {
			out = append(out, l.Encode([]byte(u)))
		}
		return out
	}
	for _, tc := range []struct {
		name     string
		span     keys.Span
		counted  uint64
		rows     rows
		want     []byte
		measured int
	}{
		{"small", plain.All(), 100, rows{}, nil, 0},
		{"counted too large, and small", plain.All(), 1000, rows{bytes: 100, middle: at(plain, "m")[0], keys: at(plain, "a", "m")}, nil, 1},
		{"too large", plain.All(), 1000, rows{bytes: 900, middle: at(plain, "m")[0], keys: at(plain, "a", "m")}, at(plain, "m")[0], 1},
		{"the shortest separator", plain.All(), 1000, rows{bytes: 900, middle: at(plain, "joe.roth")[0], keys: at(plain, "a", "jim.fox", "joe.roth")}, at(plain, "jo")[0], 1},
		{"one record", plain.All(), 1000, rows{bytes: 900, keys: at(plain, "a")}, nil, 1},
		{"a group in the middle", byLength.All(), 1000, rows{bytes: 900, middle: at(byLength, "mm")[0], keys: at(byLength, "a", "ma", "mm", "z")}, at(byLength, "m")[0], 1},
		{"the first group is large", byLength.All(), 1000, rows{bytes: 900, middle: at(byLength, "mm")[0], keys: at(byLength, "ma", "mm", "z")}, at(byLength, "z")[0], 1},
		{"a single group", byLength.All(), 1000, rows{bytes: 900, middle: at(byLength, "mm")[0], keys: at(byLength, "ma", "mm")}, nil, 1},
		{"a single group, alone", byLength.GroupSpan([]byte("m")), 1000, rows{bytes: 900, middle: at(byLength, "mm")[0], keys: at(byLength, "ma", "mm")}, nil, 1},
		{"a hash keyspace", hashed.All(), 1000, rows{bytes: 900, middle: at(hashed, "m/m")[0], keys: append(at(hashed, "m/m"), hashed.All().Start)}, at(hashed, "m/")[0][:hashed.HeaderLen()], 1},
		{"can't be measured", plain.All(), 1000, rows{err: errors.New("no")}, nil, 1},
		{"can't be scanned", plain.All(), 1000, rows{bytes: 900, middle: at(plain, "m")[0], scanErr: errors.New("no")}, nil, 1},
		{"the last range of the 255th keyspace", keys.KeyspaceBounds(255), 1000, rows{bytes: 100}, nil, 1},
		{"the tail", keys.Span{Start: plain.All().Start}, 1000, rows{}, nil, 0},
		{"of no keyspace that lives", keys.KeyspaceSpan(9), 1000, rows{}, nil, 0},
	} {
		s := New(&tc.rows, layouts, fixed(500), load.NewTracker(1, 1, time.Second, time.Now), func() {}, slog.New(slog.DiscardHandler))
		i := ledRange(7, tc.span, tc.counted)
		tc.rows.ranges = []raftstore.RangeInfo{i}
		for range 3 {
			s.MeasureNextOf(tc.rows.ranges)
		}
		require.Equal(t, tc.want, s.Proposal(i).GetKey(), tc.name)
		require.Equal(t, tc.measured, tc.rows.measured, tc.name)
		i.Descriptor = &topology.Descriptor{ID: 7, Span: tc.span, Epoch: topology.Epoch{Conf: 1, Bounds: 2}}
		require.Nil(t, s.Proposal(i), "%s: a proposal is for the bounds that it was made for", tc.name)
	}
	system := &rows{bytes: 900, ranges: []raftstore.RangeInfo{ledRange(ids.SystemRange, keys.KeyspaceSpan(0), 1000)}}
	s := New(system, func(ids.KeyspaceID) (keys.Layout, bool) { return keys.Layout{}, true }, fixed(500), load.NewTracker(1, 1, time.Second, time.Now), func() {}, slog.Default())
	s.MeasureNextOf(system.ranges)
	require.Zero(t, system.measured)
}

// TestSplitterMeasuresRarely: a range is not measured again before its count has grown by a tenth. A group that is
// too large is logged once, until it is small enough again.
func TestSplitterMeasuresRarely(t *testing.T) {
	l := keys.Layout{ID: 2, Group: keys.GroupRule{Length: 1}}
	r := &rows{bytes: 1000, middle: l.Encode([]byte("mm")), keys: [][]byte{l.Encode([]byte("mm"))}}
	var log bytes.Buffer
	s := New(r, func(ids.KeyspaceID) (keys.Layout, bool) { return l, true }, fixed(500), load.NewTracker(1, 1, time.Second, time.Now), func() {}, slog.New(slog.NewTextHandler(&log, nil)))
	look := func(counted uint64, want int) {
		t.Helper()
		r.ranges = []raftstore.RangeInfo{ledRange(7, l.All(), counted)}
		s.MeasureNextOf(r.ranges)
		require.Equal(t, want, r.measured)
	}
	look(1000, 1)
	look(1000, 1)
	look(1099, 1)
	require.Equal(t, Stats{Measures: 1, Indivisible: 1}, s.Stats())
	look(1100, 2)
	r.bytes = 1100
	require.Equal(t, 1, strings.Count(log.String(), "single group"))
	r.bytes = 100
	look(1500, 3)
	require.Zero(t, s.Stats().Indivisible)
	r.bytes = 1000
	look(1500, 4)
	require.Equal(t, 2, strings.Count(log.String(), "single group"))

	// Another store leads the range for a while. Its content may have changed, so it is measured again.
	r.ranges = []raftstore.RangeInfo{ledRange(7, l.All(), 1000)}
	r.ranges[0].Leaseholder = false
	s.MeasureNextOf(r.ranges)
	look(1000, 5)
}

// TestSplitterMeasuresOneAtATime: ranges are measured one after another, and the result for a range that was split
// meanwhile is dropped.
func TestSplitterMeasuresOneAtATime(t *testing.T) {
	l := keys.Layout{ID: 1}
	r := &rows{keys: [][]byte{l.Encode([]byte("a"))}}
	var done []func(raftstore.Measure, error)
	slow := slowRows{r, &done}
	s := New(slow, func(ids.KeyspaceID) (keys.Layout, bool) { return l, true }, fixed(500), load.NewTracker(1, 1, time.Second, time.Now), func() {}, slog.New(slog.DiscardHandler))
	a := ledRange(7, keys.Span{Start: l.All().Start, End: l.Encode([]byte("m"))}, 1000)
	b := ledRange(8, keys.Span{Start: l.Encode([]byte("m")), End: l.All().End}, 1000)
	both := []raftstore.RangeInfo{a, b}
	r.ranges = both
	s.MeasureNextOf(r.ranges)
	s.MeasureNextOf(r.ranges)
	require.Len(t, done, 1)
	split := *a.Descriptor
	split.Epoch.Bounds++
	both[0].Descriptor = &split
	s.MeasureNextOf(r.ranges)
	done[0](raftstore.Measure{Bytes: 900, Middle: l.Encode([]byte("c"))}, nil)
	require.Nil(t, s.Proposal(a))
	require.Nil(t, s.Proposal(both[0]))
	require.Len(t, done, 2)
}

type slowRows struct {
	*rows
	done *[]func(raftstore.Measure, error)
}

func (r slowRows) MeasureRange(_ ids.RangeID, _ uint64, done func(raftstore.Measure, error)) {
	*r.done = append(*r.done, done)
}

// The limit follows the node's map. A proposal for the small size ends when the keyspace has enough ranges.
func TestL28TheLimitFollowsTheMap(t *testing.T) {
	l := keys.Layout{ID: 1}
	middle := l.Encode([]byte("m"))
	left, right := ledRange(2, keys.Span{Start: l.All().Start, End: middle}, 900), ledRange(3, keys.Span{Start: middle, End: l.All().End}, 0)
	r := &rows{ranges: []raftstore.RangeInfo{left}, bytes: 900, middle: l.Encode([]byte("c")), keys: [][]byte{l.Encode([]byte("a")), l.Encode([]byte("c"))}}
	var m clustermap.Map
	var gate version.Gate
	gate.Raise(version.LargeRanges)
	s := New(r, func(ids.KeyspaceID) (keys.Layout, bool) { return l, true }, LimitOf(rangesize.Policy{Small: 500, Large: 4000}, &m, &gate),
		load.NewTracker(1, 1, time.Second, time.Now), func() {}, slog.New(slog.DiscardHandler))
	proposes := func() bool {
		s.MeasureNextOf(r.ranges)
		return s.Proposal(left) != nil
	}
	m.AddNodes([]*locuspb.NodeInfo{{StoreId: 1}, {StoreId: 2}})
	m.Learn([]api.Route{{Descriptor: left.Descriptor}})
	require.False(t, proposes(), "the map has a hole")
	m.Learn([]api.Route{{Descriptor: right.Descriptor}})
	require.True(t, proposes(), "two ranges on two nodes")
	m.Apply(&locuspb.HeartbeatResponse{Nodes: []*locuspb.NodeInfo{{StoreId: 1}}})
	require.False(t, proposes(), "two ranges on one node")
}
