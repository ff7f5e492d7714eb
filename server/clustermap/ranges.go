package clustermap

import (
	"bytes"
	"cmp"
	"iter"
	"slices"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/base/ordered"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/topology"
)

// ranges has the routes, and assigns the parts of the key space to them.
type ranges struct {
	routes ordered.Map[ids.RangeID, api.Route]
	parts  ordered.Map[string, part] // by their start; they do not overlap, and holes have none
}

// part is a span that belongs to a range.
type part struct {
	span keys.Span
	id   ids.RangeID
}

func (t *ranges) route(id ids.RangeID) (api.Route, bool) { return ordered.AsMap(&t.routes).Get(id) }

// locate finds the piece that holds a key.
func (t *ranges) locate(key []byte) (out Piece, ok bool) {
	ordered.AsMap(&t.parts).Descend(string(key), func(_ string, p part) bool {
		if p.span.Contains(key) {
			out.Span = p.span
			out.Route, ok = t.route(p.id)
		}
		return false
	})
	return out, ok
}

// in yields the parts that overlap a span, in key order.
func (t *ranges) in(span keys.Span) iter.Seq[part] {
	return func(yield func(part) bool) {
		from := span.Start
		if first, ok := t.locate(from); ok {
			from = first.Span.Start
		}
		ordered.AsMap(&t.parts).Ascend(string(from), func(_ string, p part) bool { return p.span.Overlaps(span) && yield(p) })
	}
}

// pieces cuts a span into pieces in key order, holes included.
func (t *ranges) pieces(span keys.Span) iter.Seq[Piece] {
	return func(yield func(Piece) bool) {
		at := span.Start
		for p := range t.in(span) {
			if bytes.Compare(p.span.Start, at) > 0 && !yield(Piece{Span: keys.Span{Start: at, End: p.span.Start}}) {
				return
			}
			piece := Piece{Span: p.span.Intersect(span)}
			piece.Route, _ = t.route(p.id)
			if at = piece.Span.End; !yield(piece) || at == nil {
				return
			}
		}
		if rest := (keys.Span{Start: at, End: span.End}); !rest.Empty() {
			yield(Piece{Span: rest})
		}
	}
}

// merge takes over the routes that are newer than the known ones. It leaves copies of t as they are.
func (t *ranges) merge(heard []api.Route) {
	t.routes, t.parts = ordered.CopyMap(&t.routes), ordered.CopyMap(&t.parts)
	for _, h := range heard {
		r, changed := t.newer(h)
		if !changed {
			continue
		}
		d := r.Descriptor
		old, known := ordered.AsMap(&t.routes).Set(d.ID, r)
		if known && old.Descriptor.Epoch.Bounds == d.Epoch.Bounds && old.Descriptor.Span.Equal(d.Span) {
			continue
		}
		if known {
			t.clear(old.Descriptor)
		}
		t.assign(d)
	}
}

// newer combines the known route of a range with another one. The descriptor is taken by its epoch and the
// leaseholder by its term, independently of each other.
func (t *ranges) newer(heard api.Route) (api.Route, bool) {
	if heard.Descriptor == nil {
		return api.Route{}, false
	}
	k, ok := t.route(heard.Descriptor.ID)
	if !ok {
		return heard, true
	}
	out, changed := k, false
	if heard.Descriptor.Epoch.Newer(k.Descriptor.Epoch) {
		out.Descriptor, changed = heard.Descriptor, true
	}
	if heard.Leaseholder != 0 && (heard.Term > k.Term || heard.Term == k.Term && k.Leaseholder != heard.Leaseholder) {
		out.Leaseholder = heard.Leaseholder
		out.Term = heard.Term
		changed = true
	}
	if heard.Bytes != 0 && heard.Bytes != k.Bytes {
		out.Bytes = heard.Bytes
		out.Records = heard.Records
		changed = true
	}
	return out, changed
}

// clear turns the parts of a range into holes.
func (t *ranges) clear(d *topology.Descriptor) {
	for _, p := range slices.Collect(t.in(d.Span)) {
		if p.id == d.ID {
			ordered.AsMap(&t.parts).Delete(string(p.span.Start))
		}
	}
}

// assign gives a range the holes in its span and the parts of older descriptors. It forgets the ranges that have ended
// (rule L23), which may include this one.
func (t *ranges) assign(d *topology.Descriptor) {
	if at, ok := t.locate(d.Span.Start); ok && at.Route.Descriptor.Supersedes(d) {
		ordered.AsMap(&t.routes).Delete(d.ID)
		return
	}
	for _, p := range slices.Collect(t.in(d.Span)) {
		switch other, ok := t.route(p.id); {
		case !ok: // it has ended, and its parts are cleared
		case d.Supersedes(other.Descriptor):
			t.clear(other.Descriptor)
			ordered.AsMap(&t.routes).Delete(p.id)
		case wins(d, other.Descriptor):
			ordered.AsMap(&t.parts).Delete(string(p.span.Start))
			if bytes.Compare(p.span.Start, d.Span.Start) < 0 {
				t.add(keys.Span{Start: p.span.Start, End: d.Span.Start}, p.id)
			}
			if d.Span.End != nil {
				t.add(keys.Span{Start: d.Span.End, End: p.span.End}, p.id)
			}
		}
	}
	for _, p := range slices.Collect(t.pieces(d.Span)) {
		if p.Hole() {
			t.add(p.Span, d.ID)
		}
	}
}

func (t *ranges) add(span keys.Span, id ids.RangeID) {
	if !span.Empty() {
		ordered.AsMap(&t.parts).Set(string(span.Start), part{span, id})
	}
}

// wins reports whether a gets the keys that it shares with b.
func wins(a, b *topology.Descriptor) bool {
	return cmp.Or(cmp.Compare(b.Epoch.Bounds, a.Epoch.Bounds), bytes.Compare(a.Span.Start, b.Span.Start), cmp.Compare(a.ID, b.ID)) < 0
}
