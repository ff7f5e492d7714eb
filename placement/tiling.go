package placement

import (
	"bytes"
	"iter"
	"math"
	"slices"

	"github.com/locuskv/locus/internal/base/ordered"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/topology"
)

// source says how the driver knows of a part of the key space. Where two tiles overlap, the higher source wins.
type source uint8

const (
	unknown    source = iota // no descriptor is known, and the tile has only a span
	remembered               // a node has a descriptor from before this driver term (leaderless.go)
	reported                 // a leader has reported the range in this term
)

// tiling divides the whole key space into tiles that do not overlap. The parts that no leader has reported are holes.
type tiling struct {
	tree  *ordered.Set[tile]
	holes int    // tiles that are not reported
	gaps  uint64 // unknown tiles so far; their ids count down from the highest
}

type tile struct {
	start []byte
	*rangeState
}

func newTiling() tiling {
	less := func(a, b tile) bool { return bytes.Compare(a.start, b.start) < 0 }
	return tiling{tree: ordered.NewSet(less)}
}

func (c *cluster) tile() *tiling { return &c.tiles }

func (t *tiling) len() int { return ordered.AsSet(t.tree).Len() }

// find returns the tile that holds a key.
func (t *tiling) find(key []byte) (r *rangeState) {
	ordered.AsSet(t.tree).Descend(tile{start: key}, func(x tile) bool { r = x.rangeState; return false })
	return r
}

// at returns the reported range that holds a key; false for a hole.
func (t *tiling) at(key []byte) (*rangeState, bool) {
	r := t.find(key)
	return r, r.source == reported
}

// before returns the tile that ends at a key, or nil.
func (t *tiling) before(key []byte) (r *rangeState) {
	ordered.AsSet(t.tree).Descend(tile{start: key}, func(x tile) bool {
		if len(key) > 0 && equalKey(x.desc.Span.End, key) {
			r = x.rangeState
		}
		return equalKey(x.start, key)
	})
	return r
}

// walk yields the tiles that overlap a span, in key order. The tiling must not change meanwhile.
func (t *tiling) walk(span keys.Span) iter.Seq[*rangeState] {
	return func(yield func(*rangeState) bool) {
		ordered.AsSet(t.tree).Ascend(tile{start: t.find(span.Start).desc.Span.Start}, func(x tile) bool {
			return x.desc.Span.Overlaps(span) && yield(x.rangeState)
		})
	}
}

// in lists the reported ranges that overlap a span.
func (t *tiling) in(span keys.Span) []*rangeState {
	return slices.DeleteFunc(slices.Collect(t.walk(span)), func(r *rangeState) bool { return r.source != reported })
}

// holesIn lists the parts of a span that no reported range covers.
func (t *tiling) holesIn(span keys.Span) (out []keys.Span) {
	for r := range t.walk(span) {
		switch part, last := r.desc.Span.Intersect(span), len(out)-1; {
		case r.source == reported:
		case last >= 0 && equalKey(out[last].End, part.Start):
			out[last].End = part.End
		default:
			out = append(out, part)
		}
	}
	return out
}

// place makes a range a tile in place of those that it overlaps, unless it is outdated. Where two ranges overlap, one of
// them has been split or merged since its report. The results of both have a higher bounds epoch than the ranges had
// before, so the range with the lower bounds epoch is the outdated one.
func (c *cluster) place(r *rangeState) bool {
	var covered []*rangeState
	for old := range c.tiles.walk(r.desc.Span) {
		if old.source > r.source || old.source == r.source && old.desc.Epoch.Bounds >= r.desc.Epoch.Bounds {
			return false
		}
		covered = append(covered, old)
	}
	for _, old := range covered {
		c.removeTile(old)
		if old.source == reported {
			c.outdated[old.id] = old
		}
	}
	c.addTile(r)
	span := r.desc.Span
	first := covered[0].desc.Span
	last := covered[len(covered)-1].desc.Span
	if !equalKey(first.Start, span.Start) {
		c.addGap(keys.Span{Start: first.Start, End: span.Start})
	}
	if !equalKey(span.End, last.End) {
		c.addGap(keys.Span{Start: span.End, End: last.End})
	}
	return true
}

// withdraw takes a range, which may be nil, out of the tiling if it is there.
func (c *cluster) withdraw(r *rangeState) {
	if r != nil && r.placed {
		c.removeTile(r)
		c.addGap(r.desc.Span)
	}
}

// addGap fills a span that has no tile with an unknown one, which takes in unknown neighbours.
func (c *cluster) addGap(span keys.Span) {
	if left := c.tiles.before(span.Start); left != nil && left.source == unknown {
		span.Start = left.desc.Span.Start
		c.removeTile(left)
	}
	if right, ok := ordered.AsSet(c.tiles.tree).Get(tile{start: span.End}); ok && span.End != nil && right.source == unknown {
		span.End = right.desc.Span.End
		c.removeTile(right.rangeState)
	}
	c.tiles.gaps++
	c.addTile(&rangeState{id: math.MaxUint64 - ids.RangeID(c.tiles.gaps), desc: &topology.Descriptor{Span: span}})
}

func (c *cluster) addTile(r *rangeState) {
	ordered.AsSet(c.tiles.tree).Set(tile{r.desc.Span.Start, r})
	delete(c.outdated, r.id)
	r.placed = true
	if r.source != reported {
		c.tiles.holes++
	}
	if r.source == remembered {
		c.remembered[r.id] = r
	}
	c.touch(r)
}

func (c *cluster) removeTile(r *rangeState) {
	ordered.AsSet(c.tiles.tree).Delete(tile{start: r.desc.Span.Start})
	delete(c.remembered, r.id)
	r.placed = false
	if r.source != reported {
		c.tiles.holes--
	}
	c.unlist(r)
}
