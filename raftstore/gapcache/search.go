package gapcache

import (
	"bytes"
	"slices"

	"github.com/locuskv/locus/internal/base/ordered"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/raftstore/engine"
)

// Search is one search of the engine for a gap at the beginning of a span.
type Search struct {
	Span keys.Span
	// Visits bounds the records that the search visits.
	Visits int

	bounded bool // the span ends where a known gap begins, or at the key of a hint
	// written is the lowest key of the span that was put since Begin; nil if there was none.
	written []byte
	// deleted: a key of the span was deleted since Begin, perhaps the live record at which the search has stopped.
	deleted bool
	// earlier is how many of the waiting hints were given before Begin. They are the first ones.
	earlier int
}

// hint is a key at which a gap may begin, or that may lie in one.
type hint struct {
	key []byte
	// exact: the part between the gap before the key and the key has been searched already.
	exact bool
}

// Missed implements engine.Gaps. If there are too many hints the key is dropped: the next reader reports it again.
func (c *Cache) Missed(key []byte) {
	if len(key) == 0 || key[0] != c.o.Data {
		return
	}
	c.mu.Lock()
	c.addHint(hint{key: bytes.Clone(key)})
	start := c.needSearcher()
	c.mu.Unlock()
	if start {
		c.o.Search()
	}
}

// addHint appends a hint, unless its key waits already or there are too many. REQUIRES: mu.
func (c *Cache) addHint(h hint) {
	known := slices.ContainsFunc(c.mu.hints, func(x hint) bool { return bytes.Equal(x.key, h.key) })
	if !known && len(c.mu.hints) < maxHints {
		c.mu.hints = append(c.mu.hints, h)
	}
}

// needSearcher returns true if hints wait and no searcher runs. Then the caller must call Options.Search, after it has
// released the lock. REQUIRES: mu.
func (c *Cache) needSearcher() bool {
	if c.mu.searching || len(c.mu.hints) == 0 {
		return false
	}
	c.mu.searching = true
	return true
}

// Longest returns the starts of the longest gaps, at most n: they are searched for again after a restart.
func (c *Cache) Longest(n int) (starts [][]byte) {
	if !c.watching.Load() {
		return nil
	}
	type run struct {
		start, end []byte
		dead       int
	}
	var runs []run
	c.mu.Lock()
	ordered.AsSet(c.mu.gaps).Scan(func(g *gap) bool {
		if last := len(runs) - 1; last >= 0 && bytes.Equal(runs[last].end, g.Span.Start) {
			runs[last].end, runs[last].dead = g.Span.End, runs[last].dead+g.dead
		} else {
			runs = append(runs, run{g.Span.Start, g.Span.End, g.dead})
		}
		return true
	})
	c.mu.Unlock()
	runs = slices.DeleteFunc(runs, func(r run) bool { return r.dead < longRun*c.o.Threshold })
	slices.SortStableFunc(runs, func(a, b run) int { return b.dead - a.dead })
	for _, r := range runs[:min(n, len(runs))] {
		starts = append(starts, r.start)
	}
	return starts
}

// longRun: a gap is worth finding again after a restart if it has at least longRun times Options.Threshold dead
// records.
const longRun = 32

// Begin starts a search. The caller must call End. It returns false if there are no hints; Options.Search is called
// when there are new ones.
func (c *Cache) Begin() (*Search, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.mu.hints) == 0 {
		c.mu.searching = false
		return nil, false
	}
	h := c.mu.hints[0]
	c.mu.hints = c.mu.hints[1:]
	s := &Search{Span: keys.Span{Start: h.key, End: []byte{c.o.Data + 1}}, Visits: partRecords}
	if g := c.holder(h.key); g != nil {
		// Skip what is known, which may have thousands of parts. The gap may have grown at its end.
		ordered.AsSet(c.mu.gaps).Ascend(g, func(part *gap) bool {
			adjacent := part.Span.Contains(s.Span.Start)
			if adjacent {
				s.Span.Start = part.Span.End
			}
			return adjacent
		})
	}
	if next := c.behind(s.Span.Start); next != nil {
		s.Span.End, s.bounded = next.Span.Start, true
	}
	if g := c.before(h.key); !h.exact && g != nil && !g.Span.Contains(h.key) {
		// The hint may lie inside a gap that begins right behind the gap before it. So that part is searched first.
		s.Span, s.bounded = keys.Span{Start: g.Span.End, End: h.key}, true
		c.mu.hints = slices.Insert(c.mu.hints, 0, hint{key: h.key, exact: true})
	}
	c.mu.search, s.earlier = s, len(c.mu.hints)
	c.watching.Store(true)
	c.mu.stats.Searches++
	return s, true
}

// note records a put. REQUIRES: the cache's lock.
func (s *Search) note(key []byte) {
	if s.Span.Contains(key) && (s.written == nil || bytes.Compare(key, s.written) < 0) {
		s.written = bytes.Clone(key)
	}
}

// End adds the result of engine.FindGap for a search. FindGap must have read at a sequence that the engine had reached
// when Begin returned, or at a later one.
func (c *Cache) End(s *Search, found engine.FoundGap) {
	c.mu.Lock()
	defer c.mu.Unlock()
	defer c.updateWatching()
	c.mu.search = nil
	if found.Dead == 0 {
		return
	}
	if found.Ended && s.bounded {
		found.Span.End = s.Span.End // joins the gap that begins there
	}
	if s.written != nil && bytes.Compare(s.written, found.Span.End) < 0 {
		found.Span.End, found.More = s.written, false
	}
	if found.Span.Empty() {
		return
	}
	c.add(&gap{Gap: found.Gap, dead: found.Dead})
	if !found.Ended && s.written == nil {
		c.dropHints(s.earlier, found.Span)
	}
	if found.More || s.deleted && !found.Ended {
		c.mu.hints = slices.Insert(c.mu.hints, 0, hint{key: found.Span.End, exact: true})
	}
}

// dropHints drops those of the first n hints that lie in a gap whose end is known. Each would only find that end again.
func (c *Cache) dropHints(n int, gap keys.Span) {
	kept := slices.DeleteFunc(c.mu.hints[:n], func(h hint) bool { return gap.Contains(h.key) })
	c.mu.hints = slices.Delete(c.mu.hints, len(kept), n)
}

// add adds a gap, and joins it with its neighbours for as long as the result is small. Every put divides a part, and
// Find visits all parts, so the deletion of that record must join them again.
func (c *Cache) add(g *gap) {
	before, behind := c.neighbours(g)
	if before == nil && behind == nil && g.dead < c.o.Threshold {
		return // too short: readers walk over it before they would call Find
	}
	c.keep(g)
	for {
		switch {
		case before != nil && before.dead+g.dead <= partRecords:
			g = c.join([]*gap{before, g})
		case behind != nil && behind.dead+g.dead <= partRecords:
			g = c.join([]*gap{g, behind})
		default:
			return
		}
		before, behind = c.neighbours(g)
	}
}

// neighbours returns the gaps that end where g begins, and begin where it ends. Each may be nil.
func (c *Cache) neighbours(g *gap) (before, behind *gap) {
	c.mu.probe.Span.Start = g.Span.Start
	ordered.AsSet(c.mu.gaps).Descend(&c.mu.probe, func(o *gap) bool {
		if bytes.Equal(o.Span.End, g.Span.Start) {
			before = o
		}
		return o == g
	})
	if o := c.behind(g.Span.End); o != nil && bytes.Equal(o.Span.Start, g.Span.End) {
		behind = o
	}
	return before, behind
}
