package load

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/topology"
	"github.com/locuskv/locus/raftstore"
	"github.com/locuskv/locus/server/internal/peers/kvclient"
)

func TestEvenSplit(t *testing.T) {
	grouped := keys.Layout{ID: 2, Group: keys.GroupRule{Delimiter: '/', Depth: 1}}
	hashed := keys.Layout{ID: 3, Partition: keys.PartitionHash}
	sample := func(l keys.Layout, n int, key func(i int) string) (out [][]byte) {
		for i := range n {
			out = append(out, l.Encode([]byte(key(i))))
		}
		rand.Shuffle(n, func(i, j int) { out[i], out[j] = out[j], out[i] })
		return out
	}
	even := func(i int) string { return fmt.Sprintf("%03d", i) }
	hot := func(percent int, key string) func(int) string {
		return func(i int) string {
			if i < 2*percent {
				return key
			}
			return even(i)
		}
	}
	want := func(l keys.Layout, user string) []byte { return l.Encode([]byte(user)) }
	for _, tc := range []struct {
		name    string
		sampled [][]byte
		span    keys.Span
		layout  keys.Layout
		want    []byte
	}{
		{"even load", sample(defaultLayout, 200, even), defaultLayout.All(), defaultLayout, want(defaultLayout, "100")},
		{"in a part of the keyspace", sample(defaultLayout, 200, even), keys.Span{Start: want(defaultLayout, "100"), End: defaultLayout.All().End}, defaultLayout, want(defaultLayout, "150")},
		{"too few", sample(defaultLayout, leastLoadKeys-1, even), defaultLayout.All(), defaultLayout, nil},
		{"too few inside", sample(defaultLayout, 200, even), keys.Span{Start: want(defaultLayout, "150"), End: defaultLayout.All().End}, defaultLayout, nil},
		{"one key", sample(defaultLayout, 200, hot(100, "k")), defaultLayout.All(), defaultLayout, nil},
		{"one key has most", sample(defaultLayout, 200, hot(60, "")), defaultLayout.All(), defaultLayout, nil},
		{"one key has half", sample(defaultLayout, 200, hot(50, "0")), defaultLayout.All(), defaultLayout, want(defaultLayout, "100")},
		{"one in the middle has half", sample(defaultLayout, 200, hot(50, "150")), defaultLayout.All(), defaultLayout, nil},
		{"one in the middle has too much", sample(defaultLayout, 200, hot(45, "150")), defaultLayout.All(), defaultLayout, nil},
		{"two groups", sample(grouped, 200, func(i int) string { return fmt.Sprintf("%d/%d", i%2, i) }), grouped.All(), grouped, want(grouped, "1/")},
		{"two groups, uneven", sample(grouped, 200, func(i int) string { return fmt.Sprintf("%d/%d", min(i%10, 1), i) }), grouped.All(), grouped, nil},
		{"one group", sample(grouped, 200, func(i int) string { return fmt.Sprintf("a/%d", i) }), grouped.All(), grouped, nil},
	} {
		require.Equal(t, tc.want, evenSplit(tc.sampled, tc.span, tc.layout), tc.name)
	}
	at := evenSplit(sample(hashed, 200, even), hashed.All(), hashed)
	require.Equal(t, at, hashed.SplitKey(at))
	left := 0
	for _, k := range sample(hashed, 200, even) {
		if (keys.Span{End: at}).Contains(k) {
			left++
		}
	}
	require.Equal(t, 100, left)
}

// loadRig is a store that leads range 7, with a clock of its own. It samples all requests.
type loadRig struct {
	*Tracker
	info raftstore.RangeInfo
	sent int
}

func newLoadRig(limit uint64) *loadRig {
	r := &loadRig{Tracker: NewTracker(limit, 1, 3*time.Second, time.Now), info: raftstore.RangeInfo{
		Descriptor: &topology.Descriptor{ID: 7, Span: defaultLayout.All(), Epoch: topology.Epoch{Conf: 1, Bounds: 1}}, Term: 5, Leaseholder: true,
	}}
	now := time.Unix(0, 0)
	r.now, r.mu.windowStart = func() time.Time { return now }, now
	return r
}

// nextKey goes through the keys 00 to 99 in a mixed order.
func (r *loadRig) nextKey() []byte {
	r.sent++
	return defaultLayout.Encode(fmt.Appendf(nil, "%02d", r.sent*37%100))
}

func (r *loadRig) gets(n int) {
	for range n {
		r.note(&locuspb.Request{RangeId: 7, Op: &locuspb.Request_Get{Get: &locuspb.GetRequest{Key: r.nextKey()}}}, &locuspb.Response{})
	}
}

// pass lets time pass, and returns what a heartbeat then proposes.
func (r *loadRig) pass(d time.Duration) *locuspb.SplitWish {
	now := r.now().Add(d)
	r.now = func() time.Time { return now }
	r.RollWindow([]raftstore.RangeInfo{r.info})
	return r.Proposal(r.info, defaultLayout)
}

func (r *loadRig) route() api.Route {
	route := api.Route{Descriptor: r.info.Descriptor, Term: r.info.Term}
	r.Describe(&route, defaultLayout)
	return route
}

// numberOfKey returns the number in a key or a boundary. A boundary may have only one digit: "5" counts as 50.
func numberOfKey(key []byte) int {
	digits := string(key[4:]) + "0"
	return int(digits[0]-'0')*10 + int(digits[1]-'0')
}

// TestLoads: a range counts as busy after it was busy for the whole time, and samples from before a split are
// discarded.
func TestLoads(t *testing.T) {
	l := newLoadRig(100)
	second := func(requests int) *locuspb.SplitWish {
		l.gets(requests)
		return l.pass(time.Second)
	}
	require.Nil(t, second(101))
	require.Equal(t, uint64(101), l.Requests())
	require.Nil(t, second(101))
	require.Nil(t, second(100), "not more than the limit")
	require.Nil(t, second(101), "so the time starts again")
	require.Nil(t, second(200))
	w := second(300)
	require.Equal(t, uint64(300), w.GetRequests())
	require.Contains(t, w.Reason, "100 requests per second")
	require.False(t, w.ForWork)
	require.InDelta(t, 50, numberOfKey(w.Key), 12.5, "five eighths on one side at most")

	// The range was split: samples from before do not count, nor does the window in which it happened.
	l.info.Descriptor.Epoch.Bounds = 2
	require.Nil(t, l.Proposal(l.info, defaultLayout))
	for range 3 {
		require.Nil(t, second(200))
	}
	require.NotNil(t, second(200))
	require.Nil(t, second(0))
	require.Zero(t, l.Requests())

	// A window that ends late still gives the right rate. One that is too short does not end.
	l.gets(500)
	require.Nil(t, l.pass(10*time.Second))
	require.Equal(t, uint64(50), l.Requests())
	l.pass(0)
	require.Equal(t, uint64(50), l.Requests())
}

func TestD14ASplitDividesLaterRequests(t *testing.T) {
	queue := func(headTenths, direction int) func(int) int {
		return func(i int) int {
			if i%10 < headTenths {
				return direction * i
			}
			return direction * (i + 100_000)
		}
	}
	for _, tc := range []struct {
		name   string
		key    func(i int) int
		splits bool
	}{
		{"ascending", func(i int) int { return i }, false},
		{"descending", func(i int) int { return -i }, false},
		{"roughly ascending", func(i int) int { return i + i*37%20 }, false},
		{"uniform", func(i int) int { return i * 37 % 100 }, true},
		{"a queue", queue(5, 1), true},
		{"a queue with a busy head", queue(7, 1), true},
		{"a queue with a busy tail", queue(3, 1), true},
		{"a descending queue", queue(6, -1), true},
	} {
		key := func(i int) []byte { return defaultLayout.Encode(fmt.Append(nil, 500_000+tc.key(i))) }
		sample := keySample{step: 1}
		for i := range 1000 {
			sample.add(key(i), 1)
		}
		at := lastingSplit(sample.byAge(), defaultLayout.All(), defaultLayout)
		require.Equal(t, tc.splits, at != nil, tc.name)
		if tc.splits {
			left := 0
			for i := range 100 {
				if string(key(2000+i)) < string(at) {
					left++
				}
			}
			require.InDelta(t, 50, left, 20, tc.name)
		}
	}
}

// TestSplitHalvesTheWork: few calls that take long are a reason to split, at a key that halves their time and not their
// number.
func TestSplitHalvesTheWork(t *testing.T) {
	l := newLoadRig(DefaultMaxRequests)
	var w *locuspb.SplitWish
	for range 3 {
		require.Nil(t, w)
		for range 100 {
			key, cost := l.nextKey(), loadQuantum
			if numberOfKey(key) >= 80 {
				cost = 20 * time.Millisecond
			}
			l.Spend(7, key, cost)
		}
		w = l.pass(time.Second)
	}
	require.True(t, w.GetForWork())
	require.EqualValues(t, 1, w.Requests, "older drivers must take it for a matter of load")
	require.InDelta(t, 89, numberOfKey(w.Key), 3)
	require.Empty(t, l.route().HotGroup)
}

// TestAHighLimitKeepsRangesWhole: a limit of requests that no range reaches turns splits for load off, as in the first release.
// Without the rule, imports split a range for their work.
func TestAHighLimitKeepsRangesWhole(t *testing.T) {
	l := newLoadRig(1e12)
	for range 5 {
		for range 100 {
			l.Spend(7, l.nextKey(), 10*time.Millisecond)
		}
		require.Nil(t, l.pass(time.Second))
	}
}

// TestHotGroup: a group with most of the work is named, and the range is not split. Work on spans is nobody's.
func TestHotGroup(t *testing.T) {
	l := newLoadRig(DefaultMaxRequests)
	hot := defaultLayout.Encode([]byte("42"))
	seconds := func(n int, onSpans time.Duration) {
		for range n {
			for range 10 {
				l.gets(100)
				l.Spend(7, hot, 30*time.Millisecond)
				l.Spend(7, nil, onSpans/10)
			}
			require.Nil(t, l.pass(time.Second))
		}
	}
	seconds(15, 0)
	require.Equal(t, string(hot), l.route().HotGroup)
	require.InDelta(t, 306, l.route().Work.Milliseconds(), 2)
	seconds(60, time.Second)
	require.Empty(t, l.route().HotGroup)
	require.InDelta(t, 1300, l.route().Work.Milliseconds(), 30)
}

// TestWorkIsMeasuredAnew: what was measured in another term or for other bounds is not reported.
func TestWorkIsMeasuredAnew(t *testing.T) {
	for name, change := range map[string]func(*raftstore.RangeInfo){
		"term":     func(i *raftstore.RangeInfo) { i.Term++ },
		"bounds":   func(i *raftstore.RangeInfo) { i.Descriptor.Epoch.Bounds++ },
		"follower": func(i *raftstore.RangeInfo) { i.Term, i.Leaseholder = i.Term+1, false },
	} {
		l := newLoadRig(DefaultMaxRequests)
		l.Spend(7, nil, time.Second)
		l.pass(time.Second)
		require.Positive(t, l.ReportedWork(l.info), name)
		change(&l.info)
		require.Zero(t, l.ReportedWork(l.info), name)
		l.pass(time.Second)
		require.True(t, l.Idle(), name)
	}
}

// TestMisdirectedRequestsAreNoLoad: they count on the node that executes them.
func TestMisdirectedRequestsAreNoLoad(t *testing.T) {
	l := newLoadRig(1)
	l.note(&locuspb.Request{RangeId: 7, Op: &locuspb.Request_Get{Get: &locuspb.GetRequest{Key: l.nextKey()}}}, kvclient.ErrorResponse(&api.NotLeaseholderError{}))
	require.True(t, l.Idle())
}

// TestAverageLoad: what people see of a range's load neither jumps with each window nor stays when the load is gone.
func TestAverageLoad(t *testing.T) {
	l := newLoadRig(100)
	after := func(windows, requests int) uint64 {
		for range windows {
			l.gets(requests)
			l.pass(time.Second)
		}
		return l.route().Requests
	}
	require.InDelta(t, 181, after(1, 1000), 1)
	require.InDelta(t, 1000, after(30, 1000), 5)
	require.InDelta(t, 819, after(1, 0), 5)
	require.Zero(t, after(40, 0))
}

// TestLoadBounds: the numbers of tracked ranges and of sampled keys are bounded.
func TestLoadBounds(t *testing.T) {
	l := NewTracker(1, 1, time.Second, time.Now)
	for i := range loadRanges + 10 {
		l.Spend(ids.RangeID(i), []byte("k"), time.Second)
	}
	require.Len(t, l.mu.ranges, loadRanges)
	r := l.mu.ranges[7]
	r.keys.cover(time.Second, time.Millisecond)
	for range 100 {
		l.Spend(7, []byte("k"), time.Hour)
	}
	require.Len(t, r.keys.ring, loadKeys)
}

// TestLoadSampling: few requests and calls take the lock, and rate and work are right all the same.
func TestLoadSampling(t *testing.T) {
	l := newLoadRig(1)
	l.sampling = DefaultSampling
	req := &locuspb.Request{RangeId: 7, Op: &locuspb.Request_Get{Get: &locuspb.GetRequest{Key: []byte("k")}}}
	const requests = 4000 * DefaultSampling
	for range requests {
		l.Sample(req, rand.Uint32(), func(*locuspb.Response) {})(&locuspb.Response{})
		l.Spend(8, nil, loadQuantum/DefaultSampling)
	}
	const tolerance = 0.16 // ten times the standard deviation
	require.InEpsilon(t, 4000, l.mu.count, tolerance)
	require.InEpsilon(t, requests*readCost, l.mu.ranges[7].used, tolerance)
	require.InEpsilon(t, 4000*loadQuantum, l.mu.ranges[8].used, tolerance)
	l.pass(time.Second)
	require.InEpsilon(t, requests, l.Requests(), tolerance)
}

func TestUnsampledRequestsAllocateNothingForLoad(t *testing.T) {
	l := NewTracker(1, DefaultSampling, time.Second, time.Now)
	req := &locuspb.Request{}
	resp := &locuspb.Response{}
	require.Zero(t, testing.AllocsPerRun(100, func() { l.Sample(req, 1, func(*locuspb.Response) {})(resp) }))
}

// Each written record of a bulk command is as likely to be sampled as a request of its own.
func TestExtraMutationsAreSampled(t *testing.T) {
	l := newLoadRig(1)
	l.sampling = DefaultSampling
	w, result := &locuspb.WriteRequest{Mutations: []*locuspb.Mutation{{Key: []byte("a")}}}, &locuspb.WriteResponse{}
	for i := range 200 {
		w.Extra = append(w.Extra, &locuspb.Mutation{Key: []byte{'b', byte(i)}})
		result.ExtraWritten = append(result.ExtraWritten, i < 150)
	}
	req := &locuspb.Request{RangeId: 7, Op: &locuspb.Request_Write{Write: w}}
	for draw := range uint32(DefaultSampling) {
		l.Sample(req, draw, func(*locuspb.Response) {})(&locuspb.Response{Result: &locuspb.Response_Write{Write: result}})
	}
	require.EqualValues(t, 151, l.mu.count)
}
