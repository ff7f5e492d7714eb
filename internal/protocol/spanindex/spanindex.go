// Package spanindex finds the spans that overlap a span, in time that is logarithmic in the number of spans.
//
// The spans may overlap each other, as those of a store's replicas do during a split, so the index is an interval tree: a
// search tree by start key, in which each node knows the highest end below it (Cormen et al., Introduction to
// Algorithms, "Interval trees"). It is balanced as a treap. The priorities are hashes of the IDs, so the shape of
// the tree depends only on its content.
package spanindex

import (
	"bytes"
	"cmp"
	"iter"

	"github.com/locuskv/locus/internal/keys"
)

// Index has at most one span for each ID. The zero value is empty. A change must not be concurrent with any other use.
type Index[ID ~uint64] struct {
	root  *node[ID]
	nodes map[ID]*node[ID]
}

type node[ID ~uint64] struct {
	id          ID
	span        keys.Span
	left, right *node[ID]
	end         []byte // the highest end in the subtree; nil is above all keys
}

// Set sets the span of an ID. The index keeps the span's bounds.
func (x *Index[ID]) Set(id ID, span keys.Span) {
	x.Delete(id)
	if x.nodes == nil {
		x.nodes = make(map[ID]*node[ID])
	}
	n := &node[ID]{id: id, span: span, end: span.End}
	x.nodes[id] = n
	below, above := split(x.root, n)
	x.root = join(join(below, n), above)
}

// Delete removes an ID, if the index has it.
func (x *Index[ID]) Delete(id ID) {
	if n := x.nodes[id]; n != nil {
		delete(x.nodes, id)
		below, above := split(x.root, n)
		x.root = join(below, above)
	}
}

// Overlapping yields the spans that share a key with a span, and their IDs, ordered by start key and then by ID.
func (x *Index[ID]) Overlapping(span keys.Span) iter.Seq2[ID, keys.Span] {
	return func(yield func(ID, keys.Span) bool) { x.root.visit(span, yield) }
}

// visit reports whether the search continues after the subtree.
func (n *node[ID]) visit(span keys.Span, yield func(ID, keys.Span) bool) bool {
	if n == nil || !before(span.Start, n.end) {
		return true
	}
	return n.left.visit(span, yield) && before(n.span.Start, span.End) &&
		(!n.span.Overlaps(span) || yield(n.id, n.span)) && n.right.visit(span, yield)
}

// before reports whether a key is below the end of a span.
func before(key, end []byte) bool { return end == nil || bytes.Compare(key, end) < 0 }

// split divides a tree into the nodes below at and those above it. Neither has at itself.
func split[ID ~uint64](n, at *node[ID]) (below, above *node[ID]) {
	switch {
	case n == nil:
		return nil, nil
	case n == at:
		return n.left, n.right
	case cmp.Or(bytes.Compare(n.span.Start, at.span.Start), cmp.Compare(n.id, at.id)) < 0:
		n.right, above = split(n.right, at)
		return n.updated(), above
	}
	below, n.left = split(n.left, at)
	return below, n.updated()
}

// join unites two trees. REQUIRES: all nodes of a are below those of b.
func join[ID ~uint64](a, b *node[ID]) *node[ID] {
	switch {
	case a == nil || b == nil:
		return cmp.Or(a, b)
	case a.priority() > b.priority():
		a.right = join(a.right, b)
		return a.updated()
	}
	b.left = join(a, b.left)
	return b.updated()
}

// updated computes n.end after a child has changed, and returns n.
func (n *node[ID]) updated() *node[ID] {
	n.end = n.span.End
	for _, child := range [...]*node[ID]{n.left, n.right} {
		if child != nil && n.end != nil && before(n.end, child.end) {
			n.end = child.end
		}
	}
	return n
}

// priority mixes the bits of the ID, with the multipliers of SplitMix64.
func (n *node[ID]) priority() uint64 {
	h := uint64(n.id) * 0xbf58476d1ce4e5b9
	return (h ^ h>>31) * 0x94d049bb133111eb
}
