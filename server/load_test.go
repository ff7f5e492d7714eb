package server

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/topology"
	"github.com/locuskv/locus/raftstore"
	"github.com/locuskv/locus/udf"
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
	*loads
	info raftstore.RangeInfo
	sent int
}

func newLoadRig(limit uint64) *loadRig {
	r := &loadRig{loads: newLoads(limit, 1, 3*time.Second), info: raftstore.RangeInfo{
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
	r.rollWindow([]raftstore.RangeInfo{r.info})
	return r.proposal(r.info, defaultLayout)
}

func (r *loadRig) route() api.Route {
	route := api.Route{Descriptor: r.info.Descriptor, Term: r.info.Term}
	r.describe(&route, defaultLayout)
	return route
}

func numberOfKey(key []byte) int { return int(key[4]-'0')*10 + int(key[5]-'0') }

// TestLoads: a range counts as busy after it was busy for the whole time, and samples from before a split are
// discarded.
func TestLoads(t *testing.T) {
	l := newLoadRig(100)
	second := func(requests int) *locuspb.SplitWish {
		l.gets(requests)
		return l.pass(time.Second)
	}
	require.Nil(t, second(101))
	require.Equal(t, uint64(101), l.requests())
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
	require.Nil(t, l.proposal(l.info, defaultLayout))
	for range 3 {
		require.Nil(t, second(200))
	}
	require.NotNil(t, second(200))
	require.Nil(t, second(0))
	require.Zero(t, l.requests())

	// A window that ends late still gives the right rate. One that is too short does not end.
	l.gets(500)
	require.Nil(t, l.pass(10*time.Second))
	require.Equal(t, uint64(50), l.requests())
	l.pass(0)
	require.Equal(t, uint64(50), l.requests())
}

// TestSplitHalvesTheWork: few calls that take long are a reason to split, at a key that halves their time and not their
// number.
func TestSplitHalvesTheWork(t *testing.T) {
	l := newLoadRig(DefaultMaxRangeRequests)
	var w *locuspb.SplitWish
	for range 3 {
		require.Nil(t, w)
		for range 100 {
			key, cost := l.nextKey(), loadQuantum
			if numberOfKey(key) >= 80 {
				cost = 20 * time.Millisecond
			}
			l.spend(7, key, cost)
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
			l.spend(7, l.nextKey(), 10*time.Millisecond)
		}
		require.Nil(t, l.pass(time.Second))
	}
}

// TestHotGroup: a group with most of the work is named, and the range is not split. Work on spans is nobody's.
func TestHotGroup(t *testing.T) {
	l := newLoadRig(DefaultMaxRangeRequests)
	hot := defaultLayout.Encode([]byte("42"))
	seconds := func(n int, onSpans time.Duration) {
		for range n {
			for range 10 {
				l.gets(100)
				l.spend(7, hot, 30*time.Millisecond)
				l.spend(7, nil, onSpans/10)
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

// TestReportedWorkIsCalm: if heartbeats had the average itself, each of them would differ from the last, noise would move
// leases, and a cluster would never fall quiet after its last request (rule L11).
func TestReportedWorkIsCalm(t *testing.T) {
	l := newLoadRig(DefaultMaxRangeRequests)
	var builder reportBuilder
	var driver driverSide
	clock := uint64(0)
	// seconds returns how many incremental heartbeats had the range.
	seconds := func(n int, work time.Duration) (changes int) {
		for range n {
			if work > 0 {
				l.spend(7, nil, work*85/100+rand.N(work*30/100))
			}
			l.pass(time.Second)
			clock++
			req := &locuspb.HeartbeatRequest{Clock: clock}
			builder.age = 0 // no full reports
			builder.build(req, []raftstore.RangeInfo{l.info}, func(i raftstore.RangeInfo) loadReport { return loadReport{work: l.reportedWork(i)} })
			builder.handleAnswer(req, driver.take(req))
			changes += len(req.Leading)
		}
		return changes
	}
	seconds(60, 100*time.Millisecond)
	require.LessOrEqual(t, seconds(600, 100*time.Millisecond), 1)
	require.InDelta(t, 100_000, driver.leading[7].WorkUs, 25_000)
	require.Less(t, seconds(180, 0), 20)
	require.Zero(t, driver.leading[7].WorkUs)
	require.True(t, l.idle(), "the range is forgotten")
}

// TestWorkIsMeasuredAnew: what was measured in another term or for other bounds is not reported.
func TestWorkIsMeasuredAnew(t *testing.T) {
	for name, change := range map[string]func(*raftstore.RangeInfo){
		"term":     func(i *raftstore.RangeInfo) { i.Term++ },
		"bounds":   func(i *raftstore.RangeInfo) { i.Descriptor.Epoch.Bounds++ },
		"follower": func(i *raftstore.RangeInfo) { i.Term, i.Leaseholder = i.Term+1, false },
	} {
		l := newLoadRig(DefaultMaxRangeRequests)
		l.spend(7, nil, time.Second)
		l.pass(time.Second)
		require.Positive(t, l.reportedWork(l.info), name)
		change(&l.info)
		require.Zero(t, l.reportedWork(l.info), name)
		l.pass(time.Second)
		require.True(t, l.idle(), name)
	}
}

// TestMisdirectedRequestsAreNoLoad: they count on the node that executes them.
func TestMisdirectedRequestsAreNoLoad(t *testing.T) {
	l := newLoadRig(1)
	l.note(&locuspb.Request{RangeId: 7, Op: &locuspb.Request_Get{Get: &locuspb.GetRequest{Key: l.nextKey()}}}, errorResponse(&api.NotLeaseholderError{}))
	require.True(t, l.idle())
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

// TestLoadOfRanges: whoever lists the ranges sees which one gets requests.
func TestLoadOfRanges(t *testing.T) {
	t.Parallel()
	db := openClient(t, []*Node{startNode(t, testOptions(t, t.TempDir()))})
	ks := db.Keyspace("default")
	eventually(t, "the range has a load", func() bool {
		for range 500 {
			_, err := ks.Get(t.Context(), []byte("a"))
			require.ErrorIs(t, err, client.ErrNotFound)
		}
		ranges, err := ks.Ranges(t.Context())
		return err == nil && ranges[0].Requests > 0 && ranges[0].Work > 0
	})
}

// TestWorkOfFunctions: the time of calls reaches those who list the ranges, with the group that causes it.
func TestWorkOfFunctions(t *testing.T) {
	t.Parallel()
	o := testOptions(t, t.TempDir())
	var err error
	o.Functions, err = udf.NewRegistry(udf.ReadWrite("slow", func(context.Context, udf.Tx, int64) (int64, error) {
		time.Sleep(20 * time.Millisecond) // its time is what counts
		return 0, nil
	}))
	require.NoError(t, err)
	n := startNode(t, o)
	db, calls := openClient(t, []*Node{n}), newTestClient(t, func() []*Node { return []*Node{n} })
	eventually(t, "the group is hot", func() bool {
		_, err := calls.call(defaultLayout, "slow", "a", 0)
		require.NoError(t, err)
		ranges, err := db.Keyspace("default").Ranges(t.Context())
		return err == nil && string(ranges[0].HotGroup) == "a" && ranges[0].Work > 50*time.Millisecond
	})
}

// TestLoadBounds: the numbers of tracked ranges and of sampled keys are bounded.
func TestLoadBounds(t *testing.T) {
	l := newLoads(1, 1, time.Second)
	for i := range loadRanges + 10 {
		l.spend(ids.RangeID(i), []byte("k"), time.Second)
	}
	require.Len(t, l.mu.ranges, loadRanges)
	r := l.mu.ranges[7]
	r.keys.cover(time.Second, time.Millisecond)
	for range 100 {
		l.spend(7, []byte("k"), time.Hour)
	}
	require.Len(t, r.keys.ring, loadKeys)
}

// TestLoadSampling: few requests and calls take the lock, and rate and work are right all the same.
func TestLoadSampling(t *testing.T) {
	l := newLoadRig(1)
	l.sampling = loadSampling
	req := &locuspb.Request{RangeId: 7, Op: &locuspb.Request_Get{Get: &locuspb.GetRequest{Key: []byte("k")}}}
	const requests = 4000 * loadSampling
	for range requests {
		l.noted(req, rand.Uint32(), func(*locuspb.Response) {})(&locuspb.Response{})
		l.spend(8, nil, loadQuantum/loadSampling)
	}
	const tolerance = 0.16 // ten times the standard deviation
	require.InEpsilon(t, 4000, l.mu.count, tolerance)
	require.InEpsilon(t, requests*readCost, l.mu.ranges[7].used, tolerance)
	require.InEpsilon(t, 4000*loadQuantum, l.mu.ranges[8].used, tolerance)
	l.pass(time.Second)
	require.InEpsilon(t, requests, l.requests(), tolerance)
}

func TestUnsampledRequestsAllocateNothingForLoad(t *testing.T) {
	l, req, resp := newLoads(1, loadSampling, time.Second), &locuspb.Request{}, &locuspb.Response{}
	require.Zero(t, testing.AllocsPerRun(100, func() { l.noted(req, 1, func(*locuspb.Response) {})(resp) }))
}

// TestRangesSplitByLoad: all requests go to one range, which is split at keys that were requested. All records are
// still there.
func TestRangesSplitByLoad(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("three nodes")
	}
	c := startCluster(t, 3, func(o *Options) {
		o.MaxRangeRequests, o.loadSampling, o.loadMinBusy = 20, 1, 2*time.Second
	})
	client := newTestClient(t, c.nodes)
	eventually(t, "three replicas of everything", func() bool {
		s := c.status(client)
		return s.LiveNodes == 3 && s.Underreplicated == 0 && s.Unavailable == 0 && s.WantedReplicas == 3 && s.Ranges >= 3
	})
	const records = 100
	for n := range records {
		require.NoError(t, client.put(defaultLayout, fmt.Sprintf("%02d", n), "v"))
	}
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	for range 4 {
		wg.Go(func() {
			for ctx.Err() == nil {
				_, found, err := client.get(defaultLayout, fmt.Sprintf("%02d", rand.IntN(records)))
				assert.NoError(t, err)
				assert.True(t, found)
			}
		})
	}
	eventually(t, "a split", func() bool { return len(c.nodes()[0].cmap.Tile(defaultLayout.All())) > 1 })
	cancel()
	wg.Wait()
	first := c.nodes()[0].cmap.Tile(defaultLayout.All())
	for _, p := range first[1:] {
		user, err := defaultLayout.Decode(p.Span.Start)
		require.NoError(t, err)
		require.Regexp(t, "^[0-9][0-9]$", string(user), "a key that was asked for")
	}
	result, _, err := client.run(c.nodes()[0], defaultLayout, "rows", 0)
	require.NoError(t, err)
	require.Equal(t, fmt.Sprint(records), result)
}

// BenchmarkDispatch is the path of a get through the dispatcher, with the samples of load and latency.
func BenchmarkDispatch(b *testing.B) {
	s := &fakeStore{}
	s.answerAll(&locuspb.Response{})
	d := newTestDispatcher(b, s)
	d.loads = newLoads(DefaultMaxRangeRequests, loadSampling, loadMinBusy)
	req := &locuspb.Request{RangeId: 7, Op: &locuspb.Request_Get{Get: &locuspb.GetRequest{Key: defaultLayout.Encode([]byte("some key"))}}}
	b.ReportAllocs()
	for b.Loop() {
		d.dispatch(b.Context(), req, fromClient, 0, func(*locuspb.Response) {})
	}
}
