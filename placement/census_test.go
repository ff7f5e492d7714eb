package placement

import (
	"fmt"
	"slices"
	"time"

	"github.com/locuskv/locus/internal/base/ordered"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
)

// checkCensus compares the driver's tiling and lists with a count from the beginning.
func (d *core) checkCensus(now time.Duration) error {
	var next []byte
	var previous *rangeState
	holes, tiles := 0, 0
	for r := range d.cl.tiles.walk(keys.Span{}) {
		if !equalKey(r.desc.Span.Start, next) || !r.placed || previous != nil && previous.source == unknown && r.source == unknown {
			return fmt.Errorf("%s follows a tile that ends at %q", r.desc, next)
		}
		next = r.desc.Span.End
		previous = r
		tiles = tiles + 1
		if r.source != reported {
			holes++
		}
	}
	if next != nil || holes != d.cl.tiles.holes || tiles-holes+len(d.cl.outdated) != len(d.cl.ranges) {
		return fmt.Errorf("%d tiles with %d holes end at %q; the driver has %d holes, %d ranges and %d outdated ones",
			tiles, holes, next, d.cl.tiles.holes, len(d.cl.ranges), len(d.cl.outdated))
	}
	if !d.counted() {
		return nil
	}
	type sums struct {
		ranges []ids.RangeID
		bytes  uint64
		weight int
	}
	want := map[listKey]sums{}
	for r := range d.cl.tiles.walk(keys.Span{}) {
		l := d.listingOf(now, r)
		for _, key := range l.in {
			s := want[key]
			want[key] = sums{append(s.ranges, r.id), s.bytes + l.bytes, s.weight + l.weight}
		}
	}
	for kind, lists := range d.cl.lists {
		for of := range lists {
			key := listKey{listKind(kind), of}
			want[key] = sums{want[key].ranges, want[key].bytes, want[key].weight} // so that it is compared
		}
	}
	for key, s := range want {
		if key.kind == listCooling || key.kind == listMergeable { // they follow when a plan has the range
			continue
		}
		var got sums
		if l := d.cl.lists[key.kind][key.of]; l != nil {
			got = sums{ordered.AsMap(&l.tree).Keys(), l.bytes, l.weight}
		}
		slices.Sort(s.ranges)
		if !slices.Equal(got.ranges, s.ranges) || got.bytes != s.bytes || got.weight != s.weight {
			return fmt.Errorf("list %v is %v, and a recount gives %v", key, got, s)
		}
	}
	return nil
}
