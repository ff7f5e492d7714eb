package gapcache

import (
	"bytes"
	"math/rand/v2"
	"sync"
	"sync/atomic"

	"github.com/locuskv/locus/internal/base/ordered"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/raftstore/engine"
)

const (
	// DefaultThreshold is how many dead records in a row a reader walks over before it calls Find.
	DefaultThreshold = 8
	// partRecords bounds the dead records of one part of a gap, and the records that one search visits: about a
	// millisecond of work.
	partRecords = 1024
	// maxBytes and maxHints bound the memory: about 50,000 gaps with keys of usual length, and the hints that wait for
	// a search.
	maxBytes = 16 << 20
	maxHints = 256
	// candidates is how many random gaps are compared to choose the one to evict.
	candidates = 8
	// mergeStep bounds the gaps that one call of Merge visits.
	mergeStep = 512
)

// Options of a cache.
type Options struct {
	// Data is the first byte of the engine keys that are cached.
	Data byte
	// Threshold is how many dead records in a row a reader walks over before it calls Find. Default DefaultThreshold.
	Threshold int
	// Seed decides which gaps are evicted when there are too many.
	Seed uint64
	// Search is called when there are hints to follow. It must arrange for a searcher to call Begin and End in turns
	// until Begin returns false.
	Search func()
}

// Stats are totals since New; Gaps and Dead are current values.
type Stats struct {
	Passed   int64 // gaps that readers skipped
	Searches int64
	Divided  int64 // gaps that were divided by a put
	Gaps     int64
	Dead     int64 // dead records in all gaps, estimated
}

// Cache is safe for concurrent use.
type Cache struct {
	o Options
	// watching: there are gaps, or a search is running, so Applied must look at puts.
	watching atomic.Bool

	mu struct {
		sync.Mutex
		rand  *rand.Rand
		gaps  *ordered.Set[*gap] // disjoint, by start
		bytes int64
		hints []hint
		// searching: Options.Search was called, and Begin has not returned false since. search is the running search.
		searching bool
		search    *Search
		mergeFrom []byte // where the next call of Merge goes on
		probe     gap    // reused as a key for tree searches
		stats     Stats
	}
}

// gap is an engine.Gap. Its keys are replaced and never changed, because readers hold them.
type gap struct {
	engine.Gap
	dead       int  // number of dead records, estimated
	followsPut bool // it is the upper part of a gap that a put has divided
}

// New makes an empty cache.
func New(o Options) *Cache {
	if o.Threshold <= 0 {
		o.Threshold = DefaultThreshold
	}
	c := &Cache{o: o}
	c.mu.rand = rand.New(rand.NewPCG(o.Seed, o.Seed>>1))
	c.mu.gaps = ordered.NewSet(func(a, b *gap) bool { return bytes.Compare(a.Span.Start, b.Span.Start) < 0 })
	return c
}

var _ engine.Gaps = (*Cache)(nil)

// Threshold implements engine.Gaps.
func (c *Cache) Threshold() int { return c.o.Threshold }

// Find implements engine.Gaps.
func (c *Cache) Find(key []byte, seq ids.Seq, at hlc.Timestamp, reverse bool) (out engine.Gap, ok bool) {
	if !c.watching.Load() {
		return engine.Gap{}, false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	g := c.holder(key)
	if g == nil || !g.shows(seq, at) {
		return engine.Gap{}, false
	}
	out = g.Gap
	extend := func(o *gap) bool {
		switch {
		case o == g:
			return true
		case !o.shows(seq, at):
			return false
		case !reverse && bytes.Equal(o.Span.Start, out.Span.End):
			out.Span.End = o.Span.End
		case reverse && bytes.Equal(o.Span.End, out.Span.Start):
			out.Span.Start = o.Span.Start
		default:
			return false
		}
		out.From, out.Expired = max(out.From, o.From), max(out.Expired, o.Expired)
		return true
	}
	if reverse {
		ordered.AsSet(c.mu.gaps).Descend(g, extend)
	} else {
		ordered.AsSet(c.mu.gaps).Ascend(g, extend)
	}
	c.mu.stats.Passed++
	return out, true
}

func (g *gap) shows(seq ids.Seq, at hlc.Timestamp) bool { return g.From <= seq && g.Expired <= at }

// holder returns the gap that contains a key, or nil.
func (c *Cache) holder(key []byte) *gap {
	if g := c.before(key); g != nil && g.Span.Contains(key) {
		return g
	}
	return nil
}

// before returns the last gap that starts at or below a key, or nil.
func (c *Cache) before(key []byte) (found *gap) {
	c.mu.probe.Span.Start = key
	ordered.AsSet(c.mu.gaps).Descend(&c.mu.probe, func(g *gap) bool {
		found = g
		return false
	})
	return found
}

// behind returns the first gap that starts at or above a key, or nil.
func (c *Cache) behind(key []byte) (found *gap) {
	c.mu.probe.Span.Start = key
	ordered.AsSet(c.mu.gaps).Ascend(&c.mu.probe, func(g *gap) bool {
		found = g
		return false
	})
	return found
}

// Applied reports batches that were committed to the engine. REQUIRES: no reader can see them yet, and calls come in
// the order of the sequences.
func (c *Cache) Applied(batches []engine.Batch) {
	// NB: a search that begins after this check reads at or above the sequences of the batches, so it sees their puts
	// itself.
	if !c.watching.Load() {
		return
	}
	c.mu.Lock()
	deletes := 0
	for i := range batches {
		for j := range batches[i].Ops {
			switch op := &batches[i].Ops[j]; {
			case len(op.Key) == 0 || op.Key[0] != c.o.Data:
			case op.Delete:
				deletes++
				c.deleted(op.Key)
			default:
				c.put(op.Key)
			}
		}
	}
	// A few deletions don't pay for a search, since readers walk over so many anyway. Their hints wait for the next one.
	start := deletes >= c.o.Threshold && c.needSearcher()
	c.mu.Unlock()
	if start {
		c.o.Search()
	}
}

// deleted adds a hint if a gap ends at the deleted key, because that gap can grow. Samples of the deleted keys are not
// enough for this: deletions arrive out of order, and each run of them without a sample would leave a hole between two
// gaps.
func (c *Cache) deleted(key []byte) {
	if s := c.mu.search; s != nil && s.Span.Contains(key) {
		s.deleted = true
	}
	if g := c.before(key); g != nil && bytes.Equal(g.Span.End, key) {
		c.addHint(hint{key: g.Span.End, exact: true})
	}
}

// put divides the gap that contains a key.
func (c *Cache) put(key []byte) {
	if c.mu.search != nil {
		c.mu.search.note(key)
	}
	g := c.holder(key)
	if g == nil {
		return
	}
	c.drop(g)
	c.mu.stats.Divided++
	key = bytes.Clone(key)

	// It is not known where in the gap its records are. Counting half of them on each side makes gaps that were
	// divided often too small to keep. But ascending puts, as into a queue, are taken to have no records between them.
	// Otherwise each burst would count the records behind it once more.
	low := &gap{Gap: g.Gap, dead: g.dead / 2}
	high := &gap{Gap: g.Gap, dead: g.dead / 2, followsPut: true}
	if g.followsPut && g.dead <= partRecords { // a wrong guess costs one search
		low.dead, high.dead = 0, g.dead
	}
	low.Span.End, high.Span.Start = key, keys.Next(key)
	for _, part := range []*gap{low, high} {
		if part.dead >= c.o.Threshold && !part.Span.Empty() {
			c.keep(part)
		}
	}
}

func (c *Cache) keep(g *gap) {
	ordered.AsSet(c.mu.gaps).Set(g)
	c.mu.bytes += g.size()
	c.mu.stats.Dead += int64(g.dead)
	for c.mu.bytes > maxBytes {
		c.evict()
	}
}

func (c *Cache) drop(g *gap) {
	ordered.AsSet(c.mu.gaps).Delete(g)
	c.mu.bytes -= g.size()
	c.mu.stats.Dead -= int64(g.dead)
}

// overhead is roughly what a gap takes besides its keys.
const overhead = 160

func (g *gap) size() int64 { return int64(overhead + len(g.Span.Start) + len(g.Span.End)) }

// evict drops the gap with the fewest records among some random ones.
func (c *Cache) evict() {
	var least *gap
	for range candidates {
		gaps := ordered.AsSet(c.mu.gaps)
		if g, _ := gaps.GetAt(c.mu.rand.IntN(gaps.Len())); least == nil || g.dead < least.dead {
			least = g
		}
	}
	c.drop(least)
}

// Merge merges neighbouring parts of gaps that are dead to every reader: to those at sequences from discard on and at
// timestamps from oldest on. Each call visits a bounded number of gaps, and the next one goes on from there.
func (c *Cache) Merge(discard ids.Seq, oldest hlc.Timestamp) {
	if !c.watching.Load() {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	var some []*gap
	c.mu.probe.Span.Start = c.mu.mergeFrom
	ordered.AsSet(c.mu.gaps).Ascend(&c.mu.probe, func(g *gap) bool {
		some = append(some, g)
		return len(some) < mergeStep
	})
	c.mu.mergeFrom = nil
	if len(some) == mergeStep {
		c.mu.mergeFrom = some[len(some)-1].Span.Start
	}
	for i := 0; i < len(some); {
		j := i + 1
		for j < len(some) && some[i].shows(discard, oldest) && some[j].shows(discard, oldest) && bytes.Equal(some[j-1].Span.End, some[j].Span.Start) {
			j++
		}
		if j > i+1 {
			c.join(some[i:j])
		}
		i = j
	}
	c.updateWatching()
}

// join replaces neighbouring gaps by one, and returns it.
func (c *Cache) join(parts []*gap) *gap {
	whole := &gap{Gap: parts[0].Gap}
	for _, p := range parts {
		c.drop(p)
		whole.From = max(whole.From, p.From)
		whole.Expired = max(whole.Expired, p.Expired)
		whole.dead = whole.dead + p.dead
	}
	whole.Span.End = parts[len(parts)-1].Span.End
	c.keep(whole)
	return whole
}

// Clear forgets all gaps and hints, and the result of a running search.
func (c *Cache) Clear() {
	c.mu.Lock()
	defer c.mu.Unlock()
	ordered.AsSet(c.mu.gaps).Clear()
	c.mu.bytes = 0
	c.mu.stats.Dead = 0
	c.mu.hints = nil
	if s := c.mu.search; s != nil {
		s.written = s.Span.Start
	}
}

// updateWatching sets watching. REQUIRES: mu.
func (c *Cache) updateWatching() {
	c.watching.Store(ordered.AsSet(c.mu.gaps).Len() > 0 || c.mu.search != nil)
}

// Stats returns the cache's statistics.
func (c *Cache) Stats() Stats {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.stats.Gaps = int64(ordered.AsSet(c.mu.gaps).Len())
	return c.mu.stats
}
