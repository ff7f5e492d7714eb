package load

import (
	"bytes"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/invariant"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/message"
	"github.com/locuskv/locus/internal/topology"
	"github.com/locuskv/locus/placement"
	"github.com/locuskv/locus/raftstore"
)

const (
	// DefaultMaxRequests is the default rate, in requests per second, above which a range is split.
	DefaultMaxRequests = 2500
	// DefaultSampling: one of this many requests is sampled; the others only cost a random number. It is a power of two.
	// A range at DefaultMaxRequests gets 39 samples a second.
	DefaultSampling = 64
	// loadQuantum is the cost from which a piece of work is always counted. Smaller pieces are sampled in proportion to
	// their cost, so that a core's work takes the lock at most 2,000 times a second.
	loadQuantum = 500 * time.Microsecond
	// DefaultMinBusy is how long a range must be busy before it is split for its load. A shorter peak is over before a
	// split could help.
	DefaultMinBusy = 10 * time.Second
	// busyWork is the CPU time per second at which a range is busy regardless of its request rate: a quarter of a core. It
	// scales with a request limit above the default, since raising that limit is meant to prevent splits.
	busyWork = 250 * time.Millisecond
	// hotWork is the work in a second from which a range's keys are sampled, to find a hot group. Below it the range's
	// lease weighs no more than an idle one.
	hotWork = 10 * time.Millisecond
	// leastWork is the average work below which a range is forgotten.
	leastWork = 10 * time.Microsecond
	// loadWindow is the shortest time over which rates are measured.
	loadWindow = time.Second
	// loadRanges bounds the ranges that are tracked at a time.
	loadRanges = 1 << 14
	// loadMemory is the averaging period for a range's displayed request rate. At 100 requests per second, ten seconds
	// yield 16 samples, so the rate is accurate to within a quarter.
	loadMemory = 5 * time.Second
)

// Tracker measures, by sampling, how many requests ranges receive on this node, and their work: the CPU time that they need
// in a second (cost.go). For ranges with much work it keeps some keys, to find a split key that halves the work, or a
// group that has most of it.
//
// Work on a span (function runs and scanned records) has no key. It counts toward the lease's weight, but never causes
// a split.
type Tracker struct {
	limit    uint64 // requests per second of one range
	sampling uint32
	minBusy  time.Duration
	now      func() time.Time

	busiest, contended topKeys

	mu struct {
		sync.Mutex
		windowStart time.Time
		ranges      map[ids.RangeID]*rangeLoad
		count       uint64 // samples of all ranges in the current window
		rate        uint64 // requests per second of all ranges, in the last window
	}
}

// rangeLoad is the load of one range.
type rangeLoad struct {
	// term and bounds are those of the leaseholder that the fields below belong to; 0: the range is not led here.
	term   ids.Term
	bounds uint64

	count       uint64        // samples of requests in the current window
	used, keyed time.Duration // CPU time in the current window, and the part of it that has keys

	rate    uint64  // requests per second, in the last window
	average float64 // requests per second, exponentially weighted over loadMemory
	// work is what heartbeats report, and keyedWork the part of it that has keys.
	work, keyedWork placement.Meter
	// manyRequests and muchWork say for how long the range has been above each limit.
	manyRequests, muchWork time.Duration
	keys                   keySample
}

func NewTracker(limit uint64, sampling uint32, minBusy time.Duration, now func() time.Time) *Tracker {
	invariant.Check(sampling&(sampling-1) == 0, "load: the sampling interval %d is not a power of two", sampling)
	l := &Tracker{limit: limit, sampling: sampling, minBusy: minBusy, now: now}
	l.mu.ranges = make(map[ids.RangeID]*rangeLoad)
	l.mu.windowStart = l.now()
	return l
}

// Sample returns done, or for a sampled request a function that also counts it. Every request passes here, so it must cost
// next to nothing. The low bits of draw, a random number, decide whether it is sampled.
func (l *Tracker) Sample(req *locuspb.Request, draw uint32, done func(*locuspb.Response)) func(*locuspb.Response) {
	offset := int(draw & (l.sampling - 1))
	if offset > len(req.GetWrite().GetExtra()) {
		return done
	}
	return func(resp *locuspb.Response) {
		if offset == 0 {
			l.note(req, resp)
		}
		l.noteExtra(req, resp, offset)
		done(resp)
	}
}

// note counts a sampled request after its execution. One that was sent to the wrong place counts where it is repeated.
func (l *Tracker) note(req *locuspb.Request, resp *locuspb.Response) {
	switch api.Code(resp.GetError().GetCode()) {
	case api.CodeRangeNotFound, api.CodeNotLeaseholder, api.CodeEpochMismatch:
		return
	}
	if key := message.RoutingKey(req); len(key) > 0 {
		l.add(ids.RangeID(req.RangeId), key, 1, CostOf(req, resp)*time.Duration(l.sampling))
	}
}

// noteExtra samples the extra mutations of a write as if they were requests that follow it, beginning at an offset from
// the write. Counting the whole command under its first key would skew the choice of split keys.
func (l *Tracker) noteExtra(req *locuspb.Request, resp *locuspb.Response, offset int) {
	extra, step := req.GetWrite().GetExtra(), int(l.sampling)
	for i := (offset + step - 1) % step; i < len(extra); i += step {
		if written, _ := message.ExtraResult(resp.GetWrite(), i); written {
			l.add(ids.RangeID(req.RangeId), extra[i].Key, 1, extraCost(extra[i])*time.Duration(step))
		}
	}
}

// Spend counts work whose cost is known for each piece: a function's call on a key or, with a nil key, work on a span.
func (l *Tracker) Spend(id ids.RangeID, key []byte, cost time.Duration) {
	if cost >= loadQuantum || rand.N(loadQuantum) < cost {
		l.add(id, key, 0, max(cost, loadQuantum))
	}
}

func (l *Tracker) add(id ids.RangeID, key []byte, samples uint64, cost time.Duration) {
	if samples > 0 {
		l.busiest.add(l.now(), key, keyCount{id: id, samples: float64(samples)})
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.count += samples
	r := l.mu.ranges[id]
	if r == nil {
		if len(l.mu.ranges) >= loadRanges {
			return
		}
		r = &rangeLoad{}
		l.mu.ranges[id] = r
	}
	r.count += samples
	r.used += cost
	if key != nil {
		r.keyed += cost
		r.keys.add(key, cost)
	}
}

// Due reports whether the current window is long enough, and then returns the ranges that have a load.
func (l *Tracker) Due() (loaded []ids.RangeID, due bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.now().Sub(l.mu.windowStart) < loadWindow {
		return nil, false
	}
	return slices.Sorted(maps.Keys(l.mu.ranges)), true
}

// RollWindow ends the current window if it is long enough, and computes the rates. ranges are the store's replicas of
// those that Due returned. Those that it does not lead are forgotten, and so are those that have almost no work.
func (l *Tracker) RollWindow(ranges []raftstore.RangeInfo) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := l.now()
	elapsed := now.Sub(l.mu.windowStart)
	if elapsed < loadWindow {
		return
	}
	l.mu.windowStart = now
	l.mu.rate = l.rateOf(l.mu.count, elapsed)
	l.mu.count = 0
	if len(l.mu.ranges) == 0 {
		return
	}
	kept := make(map[ids.RangeID]*rangeLoad, len(l.mu.ranges))
	for _, info := range ranges {
		r := l.mu.ranges[info.Descriptor.ID]
		if r == nil || !info.Leaseholder {
			continue
		}
		if r.term != 0 && !r.of(info.Term, info.Descriptor) {
			continue // the window has work of other keys, or a gap; the next sample starts over
		}
		r.term, r.bounds = info.Term, info.Descriptor.Epoch.Bounds
		if l.roll(r, elapsed) {
			kept[info.Descriptor.ID] = r
		}
	}
	l.mu.ranges = kept
}

func (l *Tracker) rateOf(samples uint64, elapsed time.Duration) uint64 {
	return uint64(float64(samples*uint64(l.sampling)) / elapsed.Seconds())
}

// roll ends the window of a range, and reports whether the range still has a load.
func (l *Tracker) roll(r *rangeLoad, elapsed time.Duration) bool {
	active, keyed := r.used > 0, time.Duration(float64(r.keyed)/elapsed.Seconds())
	r.rate = l.rateOf(r.count, elapsed)
	r.average += (1 - math.Exp(-elapsed.Seconds()/loadMemory.Seconds())) * (float64(r.rate) - r.average)
	r.work.Add(r.used, elapsed)
	r.keyedWork.Add(r.keyed, elapsed)
	r.count = 0
	r.used = 0
	r.keyed = 0

	r.manyRequests += elapsed
	if r.rate <= l.limit {
		r.manyRequests = 0
	}
	r.muchWork += elapsed
	if float64(keyed) < float64(busyWork)*max(1, float64(l.limit)/DefaultMaxRequests) {
		r.muchWork = 0
	}
	if work := max(keyed, r.keyedWork.Average()); work >= hotWork || r.manyRequests > 0 {
		r.keys.cover(l.minBusy*3/4, work) // so that a split goes by keys of the time in which the range was busy
	} else {
		r.keys = keySample{}
	}
	return active || r.work.Average() >= leastWork
}

// of reports whether the load was measured in a term, and for the bounds of a descriptor.
func (r *rangeLoad) of(term ids.Term, d *topology.Descriptor) bool {
	return r != nil && r.term == term && r.bounds == d.Epoch.Bounds
}

// ReportedWork returns the work of a range that is led here, for heartbeats. It changes in large steps only (rule L11).
func (l *Tracker) ReportedWork(info raftstore.RangeInfo) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	if r := l.mu.ranges[info.Descriptor.ID]; r.of(info.Term, info.Descriptor) {
		return r.work.Reported()
	}
	return 0
}

// Describe gives the route of a range that is led here its average requests and work, and its hot group.
func (l *Tracker) Describe(route *api.Route, layout keys.Layout) {
	r, ok := l.copyOf(route.Term, route.Descriptor)
	if !ok {
		return
	}
	route.Requests, route.Work = uint64(math.Round(r.average)), r.work.Average()
	if group, share := largestGroup(r.keys.ring, layout); share*float64(r.keyedWork.Average()) > float64(route.Work)/2 {
		route.HotGroup = string(group)
	}
}

// copyOf returns the load of a range in a term, with a key sample that the caller owns.
func (l *Tracker) copyOf(term ids.Term, d *topology.Descriptor) (rangeLoad, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	r := l.mu.ranges[d.ID]
	if !r.of(term, d) {
		return rangeLoad{}, false
	}
	out := *r
	out.keys.ring = slices.Clone(r.keys.ring)
	return out, true
}

// Idle reports whether no range has any known load.
func (l *Tracker) Idle() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.mu.ranges) == 0
}

// Requests returns the estimated requests per second in the last window.
func (l *Tracker) Requests() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.mu.rate
}

// Proposal returns where a range that is led here should be split for its load; nil if it should not.
func (l *Tracker) Proposal(info raftstore.RangeInfo, layout keys.Layout) *locuspb.SplitWish {
	wish, sampled := l.busy(info)
	if wish == nil {
		return nil
	}
	if wish.Key = lastingSplit(sampled, info.Descriptor.Span, layout); wish.Key == nil {
		return nil
	}

	// Any key above the nearest sample on the left divides the load in the same way.
	below := info.Descriptor.Span.Start
	for _, key := range sampled {
		if bytes.Compare(below, key) < 0 && bytes.Compare(key, wish.Key) < 0 {
			below = key
		}
	}
	wish.Key = layout.Separator(below, wish.Key)
	return wish
}

// busy returns a proposal without a key, and the sampled keys, for a range that has been busy for long enough; else nil.
func (l *Tracker) busy(info raftstore.RangeInfo) (wish *locuspb.SplitWish, sampled [][]byte) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch r := l.mu.ranges[info.Descriptor.ID]; {
	case !r.of(info.Term, info.Descriptor):
	case r.muchWork >= l.minBusy:
		// Drivers that predate ForWork treat a proposal without requests as size-based, and would always accept it.
		return &locuspb.SplitWish{Reason: "more than a quarter of a core", Requests: max(r.rate, 1), ForWork: true}, r.keys.byAge()
	case r.manyRequests >= l.minBusy:
		return &locuspb.SplitWish{Reason: "more than " + strconv.FormatUint(l.limit, 10) + " requests per second", Requests: r.rate}, r.keys.byAge()
	}
	return nil, nil
}
