package replicacheck

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cespare/xxhash/v2"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/ordered"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/topology"
)

const (
	unchecked = locuspb.CheckResult_CHECK_RESULT_UNCHECKED
	equal     = locuspb.CheckResult_CHECK_RESULT_EQUAL
	damaged   = locuspb.CheckResult_CHECK_RESULT_DAMAGED
	unclear   = locuspb.CheckResult_CHECK_RESULT_UNCLEAR
)

// fakeCluster is a Host whose stores answer at once. The Checker runs on store 1, and a replica has the id of its store.
type fakeCluster struct {
	*Checker
	now      time.Duration
	ts       hlc.Timestamp
	ranges   []Range
	page     int // 0: there is only one
	nodes    []*locuspb.NodeInfo
	replicas map[place]*fakeReplica
	// before is called with each request, and may fail it.
	before  func(ids.StoreID, *locuspb.DigestRangeRequest) error
	saveErr error

	begun   []ids.RangeID // of checks, since the last run
	listed  int           // records
	reports []*Report
}

type place struct {
	id    ids.RangeID
	store ids.StoreID
}

type fakeReplica struct {
	data   map[string]string
	marked bool
	format uint32
}

// newFake returns a cluster with ranges 1, 2 and so on, each with voters on the given stores.
func newFake(period time.Duration, ranges ...[]ids.StoreID) *fakeCluster {
	f := &fakeCluster{replicas: make(map[place]*fakeReplica)}
	f.Checker = New(Options{Store: 1, Host: f, Now: func() time.Duration { return f.now }, Period: period})
	for store := range uint64(5) {
		f.nodes = append(f.nodes, &locuspb.NodeInfo{StoreId: store + 1, State: "up", Started: 1})
	}
	for _, stores := range ranges {
		f.add(stores...)
	}
	return f
}

func (f *fakeCluster) add(stores ...ids.StoreID) {
	d := &topology.Descriptor{ID: ids.RangeID(len(f.ranges) + 1)}
	for _, store := range stores {
		d.Replicas = append(d.Replicas, topology.Replica{Store: store, ID: ids.ReplicaID(store), Role: topology.Voter})
		f.replicas[place{d.ID, store}] = &fakeReplica{data: map[string]string{"a": "1", "b": "2"}}
	}
	f.ranges = append(f.ranges, Range{Descriptor: d, Leaseholder: true})
}

// fill adds the keys k0000 to k2999 to all replicas.
func (f *fakeCluster) fill() {
	for _, r := range f.replicas {
		for i := range 3000 {
			r.data[fmt.Sprintf("k%04d", i)] = "v"
		}
	}
}

func (f *fakeCluster) Ranges(after ids.RangeID) ([]Range, ids.RangeID) {
	rest := slices.DeleteFunc(slices.Clone(f.ranges), func(r Range) bool { return r.Descriptor.ID <= after })
	if f.page == 0 || len(rest) <= f.page {
		return rest, 0
	}
	return rest[:f.page], rest[f.page-1].Descriptor.ID
}

// A Tick reads one page. Nevertheless each range is checked, counted, and forgotten when its replica is removed.
func TestRangesAreReadInPages(t *testing.T) {
	const n = 100
	f := newFake(DefaultPeriod, slices.Repeat([][]ids.StoreID{{1, 2, 3}}, n)...)
	f.page = 10
	tick := func(times int) {
		for range times {
			f.now += f.Tick(f.nodes)
		}
	}
	tick(1)
	require.Equal(t, f.page, ordered.AsMap(&f.mu.ranges).Len())
	tick(9)
	require.EqualValues(t, n, f.State().Unchecked)
	f.now += firstDelay
	tick(n + 20)
	require.Len(t, f.begun, n)
	require.EqualValues(t, n, f.State().Equal)
	f.ranges = slices.Delete(f.ranges, 15, 45)
	tick(20)
	require.EqualValues(t, n-30, f.State().Equal)
	require.Equal(t, n-30, ordered.AsMap(&f.mu.ranges).Len())
}

func (f *fakeCluster) ClosedTimestamp(id ids.RangeID, above hlc.Timestamp, done func(*topology.Descriptor, hlc.Timestamp, error)) {
	if above == 0 {
		f.begun = append(f.begun, id)
	}
	f.ts = max(f.ts, above+1)
	done(f.ranges[id-1].Descriptor, f.ts, nil)
}

func (f *fakeCluster) Save(r *Report) (string, error) {
	f.reports = append(f.reports, r)
	return "file", f.saveErr
}

// Ask begins a part at each key that ends with 00, and lists 70 records in a page.
func (f *fakeCluster) Ask(store ids.StoreID, req *locuspb.DigestRangeRequest, done func(*locuspb.DigestRangeResponse, error)) {
	if f.before != nil {
		if err := f.before(store, req); err != nil {
			done(nil, err)
			return
		}
	}
	r := f.replicas[place{ids.RangeID(req.RangeId), store}]
	r.marked = r.marked || slices.Contains(req.Damaged, req.ReplicaId)
	resp := &locuspb.DigestRangeResponse{Format: cmp.Or(r.format, 1), Damaged: r.marked, Parts: []*locuspb.DigestPart{{}}}
	for _, key := range slices.Sorted(maps.Keys(r.data)) {
		sum := xxhash.Sum64String(key + "=" + r.data[key])
		if strings.HasSuffix(key, "00") {
			resp.Parts = append(resp.Parts, &locuspb.DigestPart{From: []byte(key)})
		}
		resp.Sum += sum
		resp.Parts[len(resp.Parts)-1].Sum += sum
		if req.Kind != locuspb.DigestRangeRequest_RECORDS || key < string(req.From) || req.To != nil && key >= string(req.To) {
			continue
		}
		if len(resp.Records) == 70 {
			resp.Resume = []byte(key)
			break
		}
		f.listed++
		resp.Records = append(resp.Records, &locuspb.DigestRecord{Position: []byte(key), Sum: sum, Value: []byte(r.data[key])})
	}
	done(resp, nil)
}

// check checks range 1.
func (f *fakeCluster) check() (resp *locuspb.CheckRangeResponse) {
	f.Check(1, func(r *locuspb.CheckRangeResponse) { resp = r })
	return resp
}

// run ticks the Checker for a time, and returns the ranges that it has checked, in order.
func (f *fakeCluster) run(d time.Duration) []ids.RangeID {
	f.begun = nil
	for end := f.now + d; f.now < end; {
		f.now += f.Tick(f.nodes)
	}
	return f.begun
}

// data returns a store's data of range 1.
func (f *fakeCluster) data(store ids.StoreID) map[string]string {
	return f.replicas[place{1, store}].data
}

// marked returns the stores whose replicas of range 1 are marked.
func (f *fakeCluster) marked() (out []ids.StoreID) {
	for _, rep := range f.ranges[0].Descriptor.Replicas {
		if f.replicas[place{1, rep.Store}].marked {
			out = append(out, rep.Store)
		}
	}
	return out
}

func silent(silent ids.StoreID) func(ids.StoreID, *locuspb.DigestRangeRequest) error {
	return func(store ids.StoreID, _ *locuspb.DigestRangeRequest) error {
		if store == silent {
			return errors.New("no answer")
		}
		return nil
	}
}

var three = []ids.StoreID{1, 2, 3}

func TestVerdicts(t *testing.T) {
	for _, c := range []struct {
		// voters has a letter for the state of each voter. A capital one is marked already, and "-" does not answer.
		voters string
		want   locuspb.CheckResult
		marked []ids.StoreID
	}{
		{"aaa", equal, nil}, {"aa", equal, nil}, {"a", unchecked, nil}, {"aa-", unchecked, nil}, {"-a", unchecked, nil},
		{"aab", damaged, []ids.StoreID{3}}, {"baa", damaged, []ids.StoreID{1}}, {"aaab-", damaged, []ids.StoreID{4}},
		{"abaca", damaged, []ids.StoreID{2, 4}}, {"aAa", damaged, []ids.StoreID{2}},
		{"ab", unclear, nil}, {"abc", unclear, nil}, {"ab-", unclear, nil}, {"aabb", unclear, nil}, {"aabb-", unclear, nil},
		{"abB", unclear, []ids.StoreID{3}},
	} {
		t.Run(c.voters, func(t *testing.T) {
			f := newFake(0, []ids.StoreID{1, 2, 3, 4, 5}[:len(c.voters)])
			for i, letter := range strings.Split(c.voters, "") {
				r := f.replicas[place{1, ids.StoreID(i + 1)}]
				r.data["a"], r.marked = strings.ToLower(letter), letter != strings.ToLower(letter)
			}
			f.before = silent(ids.StoreID(strings.Index(c.voters, "-") + 1))
			require.Equal(t, c.want, f.check().Result)
			require.Equal(t, c.marked, f.marked())
			require.EqualValues(t, 1, f.Count(c.want))
		})
	}
}

// Rule O10: a range with a voter that never answers is not equal, its age keeps rising, and it is asked again, ever more
// rarely.
//
// *Breaks:* a replica that always times out is damaged for months, on a green dashboard.
func TestO10UncheckedIsNeverAPass(t *testing.T) {
	f := newFake(0, three)
	f.before = silent(3)
	require.Len(t, f.run(2*time.Minute), 4)
	require.InDelta(t, 15, len(f.run(10*time.Hour)), 2)
	state := f.State()
	require.EqualValues(t, []uint64{0, 1}, []uint64{state.Equal, state.Unchecked})
	require.Greater(t, state.OldestMs, (10 * time.Hour).Milliseconds())
	require.Equal(t, "no digest from s3: no answer", f.check().Reason)
	f.before = nil
	f.replicas[place{1, 3}].format = 2
	require.Equal(t, unchecked, f.check().Result)
	f.replicas[place{1, 3}].format = 1
	require.Len(t, f.run(2*time.Hour), 1)
	require.EqualValues(t, 1, f.State().Equal)
}

// A replica that differs at one timestamp only is not marked, and the range is not called equal.
func TestADifferenceNeedsTwoTimestamps(t *testing.T) {
	f := newFake(0, three)
	delete(f.data(2), "a")
	f.before = func(_ ids.StoreID, req *locuspb.DigestRangeRequest) error {
		if req.Timestamp > 1 {
			f.data(2)["a"] = "1"
		}
		return nil
	}
	require.Equal(t, unchecked, f.check().Result)
	require.Empty(t, f.marked())
	require.Empty(t, f.reports)
}

// Records that are missing, changed or added are found without listing all, even those that begin a part. They are saved
// before the replica is marked, and only once.
func TestTheRecordsThatDifferAreSaved(t *testing.T) {
	f := newFake(0, three)
	f.fill()
	bad := f.data(1)
	delete(bad, "a")
	delete(bad, "k0700")
	bad["k1234"] = "wrong"
	bad["k20500"] = "added"
	bad["z"] = "added"
	f.before = func(_ ids.StoreID, req *locuspb.DigestRangeRequest) error {
		require.True(t, req.Kind != locuspb.DigestRangeRequest_VERDICT || len(f.reports) == 1)
		return nil
	}
	resp := f.check()
	require.Equal(t, []any{damaged, uint64(5), false, "file"}, []any{resp.Result, resp.Differing, resp.More, resp.File})
	report := f.reports[0]
	require.Equal(t, [][]ids.StoreID{{2, 3}, {1}}, [][]ids.StoreID{report.Versions[0].Stores, report.Versions[1].Stores})
	var got []string
	for _, d := range report.Differences {
		got = append(got, fmt.Sprintf("%s %s/%s", cmp.Or(d...).Position, d[0].GetValue(), d[1].GetValue()))
	}
	require.Equal(t, []string{"a 1/", "k0700 v/", "k1234 v/wrong", "k20500 /added", "z /added"}, got)
	require.Less(t, f.listed, 1200)
	require.Equal(t, damaged, f.check().Result)
	require.Len(t, f.reports, 1)
}

// The replica is marked however the search for the records ends.
func TestTheSearchIsBounded(t *testing.T) {
	listing := func(do func(*fakeCluster) error) func(*fakeCluster) {
		return func(f *fakeCluster) {
			f.before = func(_ ids.StoreID, req *locuspb.DigestRangeRequest) error {
				if req.Kind == locuspb.DigestRangeRequest_RECORDS {
					return do(f)
				}
				return nil
			}
		}
	}
	for want, prepare := range map[string]func(*fakeCluster){
		"more than 1000 records": func(f *fakeCluster) { f.saveErr = errors.New("the disk is full") },
		"stopped after 20s":      listing(func(f *fakeCluster) error { f.now += 5 * time.Second; return nil }),
		"has not listed":         listing(func(*fakeCluster) error { return errors.New("too old") }),
	} {
		f := newFake(0, three)
		f.fill()
		clear(f.data(3))
		prepare(f)
		require.True(t, f.check().More)
		require.Contains(t, f.reports[0].Incomplete, want)
		require.LessOrEqual(t, len(f.reports[0].Differences), maxDifferences)
		require.Equal(t, []ids.StoreID{3}, f.marked())
	}
}

// A range is checked soon after the start, and then once in a period. One with a single voter is never checked, and does
// not count for the age. A range that appears later waits for an hour.
func TestEachRangeOnceInAPeriod(t *testing.T) {
	f := newFake(0, three, three, three, []ids.StoreID{1})
	f.ranges[2].Leaseholder = false
	require.Empty(t, f.run(restartDelay))
	require.Equal(t, []ids.RangeID{1, 2}, f.run(time.Minute))
	f.add(three...)
	require.Empty(t, f.run(59*time.Minute))
	require.Equal(t, []ids.RangeID{5}, f.run(22*time.Hour))
	require.Equal(t, []ids.RangeID{1, 2}, f.run(90*time.Minute))
	state := f.State()
	require.Equal(t, []uint64{3, 1}, []uint64{state.Equal, state.Unchecked})
	require.Less(t, state.OldestMs, DefaultPeriod.Milliseconds())
	require.Equal(t, idlePause, f.Tick(f.nodes))
	require.Empty(t, newFake(-1, three).run(2*DefaultPeriod))
}

// The ranges of a store that has restarted are due, but not while one of their stores is down.
func TestRestartsMakeRangesDue(t *testing.T) {
	f := newFake(0, three, []ids.StoreID{1, 2, 4}, []ids.StoreID{1, 3, 4})
	f.run(time.Minute)
	f.nodes[3].Started++
	f.nodes[1].State = "dead"
	require.Equal(t, []ids.RangeID{3}, f.run(time.Hour))
	f.nodes[1].State = "up"
	require.Equal(t, []ids.RangeID{2}, f.run(time.Hour))
}

// A lease that moves here brings no check with it if the verdict of the former leaseholder was told.
func TestVerdictsOfOthersCount(t *testing.T) {
	f := newFake(0, three, three)
	f.ranges[0].Leaseholder, f.ranges[1].Leaseholder = false, false
	f.run(time.Minute)
	f.Told(&locuspb.DigestRangeRequest{Kind: locuspb.DigestRangeRequest_VERDICT, RangeId: 1, Result: equal})
	f.Told(&locuspb.DigestRangeRequest{Kind: locuspb.DigestRangeRequest_SUM, RangeId: 2})
	f.ranges[0].Leaseholder, f.ranges[1].Leaseholder = true, true
	require.Equal(t, []ids.RangeID{2}, f.run(time.Hour))
}

// Rule O15: the other ranges of a store with damage are checked at once, whoever has found it.
func TestO15TheOtherRangesOfADamagedStoreAreChecked(t *testing.T) {
	f := newFake(0, three, []ids.StoreID{1, 2, 4}, []ids.StoreID{1, 3, 5})
	f.run(time.Minute)
	delete(f.data(3), "a")
	f.check()
	f.now++
	require.Equal(t, []ids.RangeID{3}, f.run(time.Second))
	f.nodes[3].Checks = &locuspb.Checks{Damaged: []*locuspb.DamagedReplica{{RangeId: 9}}}
	require.Equal(t, []ids.RangeID{2}, slices.Compact(f.run(10*time.Hour)))
}

// A damaged replica is told again until it has confirmed, and after a restart before any other range is checked. Once it
// is replaced, the range is checked again.
func TestAMarkIsSetAgain(t *testing.T) {
	f := newFake(0, three, three)
	delete(f.replicas[place{2, 3}].data, "a")
	f.before = func(store ids.StoreID, req *locuspb.DigestRangeRequest) error {
		if store == 3 && req.Kind == locuspb.DigestRangeRequest_VERDICT {
			return errors.New("lost")
		}
		return nil
	}
	bad := f.replicas[place{2, 3}]
	f.run(time.Minute)
	f.before = nil
	f.run(time.Minute)
	require.True(t, bad.marked)
	require.Empty(t, f.run(2*time.Hour))

	bad.marked = false
	f.nodes[2].Started++
	require.EqualValues(t, 2, f.run(time.Second)[0])
	require.True(t, bad.marked)
	f.run(time.Hour)

	f.ranges[1].Descriptor.Replicas[2].ID = 4
	bad.marked, bad.data["a"] = false, "1"
	require.Equal(t, []ids.RangeID{2}, f.run(time.Minute))
	require.EqualValues(t, 2, f.State().Equal)
}

func TestUnclearRangesAreListed(t *testing.T) {
	f := newFake(0, []ids.StoreID{1, 2})
	delete(f.data(2), "a")
	f.run(time.Minute)
	require.Equal(t, []uint64{1}, f.State().Unclear)
	f.data(2)["a"] = "1"
	f.run(time.Minute)
	require.Empty(t, f.State().Unclear)
}
