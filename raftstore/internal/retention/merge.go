package retention

import (
	"slices"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/invariant"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
)

// Side is one of the two ranges of a merge.
type Side struct {
	History   *History
	Span      keys.Span
	LastWrite hlc.Timestamp // an upper bound
}

// maxUnchangedBytes bounds the spans that one side contributes to a lineage. Beyond it the side counts as one span.
const maxUnchangedBytes = 128 << 10

// Merged returns the history of the range id after a merge at seq (rule M6). The store applied the entries of the two
// sides in no common order, so their applied states can't map a timestamp to one sequence. But from a side's last
// write on, its data is that of the sequence before the merge. discard is the store's discard sequence.
func Merged(id ids.RangeID, seq, discard ids.Seq, left, right Side) *History {
	invariant.Check(seq > discard, "range %s merges at sequence %d, but %d is discarded (M6, C8)", id, seq, discard)
	oldest := max(left.LastWrite, right.LastWrite)
	h := NewHistory(id, seq-1, oldest)
	h.lineage = append(h.lineage, lineageEntry{
		source: id, lo: seq - 1, hi: seq - 1, oldest: oldest, unchanged: append(left.unchanged(discard), right.unchanged(discard)...),
	})
	return h
}

// unchanged returns the side's parts with their last writes. The parts of a recent merge are kept apart if nothing was
// written since, because an idle watcher may still be at the last entry of one of them.
func (s Side) unchanged(discard ids.Seq) (parts []*locuspb.UnchangedSpan) {
	size := 0
	if before := s.History.lineage[len(s.History.lineage)-1]; before.hi >= discard && s.LastWrite <= before.oldest {
		for _, u := range before.unchanged {
			if span := api.SpanFromProto(u.Span).Intersect(s.Span); !span.Empty() {
				parts = append(parts, &locuspb.UnchangedSpan{Span: api.SpanToProto(span), Since: min(u.Since, uint64(s.LastWrite))})
				size += len(span.Start) + len(span.End) + keys.WriteOverhead
			}
		}
	}
	if len(parts) == 0 || size > maxUnchangedBytes {
		return []*locuspb.UnchangedSpan{{Span: api.SpanToProto(s.Span), Since: uint64(s.LastWrite)}}
	}
	return parts
}

// WithoutBounds returns an equivalent history without the keys at which merged ranges began. It returns nil if there are
// none, or if readers at or above the discard sequence still need them.
func (h *History) WithoutBounds(discard ids.Seq) *History {
	last := len(h.lineage) - 1
	if len(h.lineage[last].unchanged) < 2 || h.lineage[last].hi >= discard {
		return nil
	}
	lineage := slices.Clone(h.lineage)
	lineage[last].unchanged = []*locuspb.UnchangedSpan{{Span: &locuspb.Span{}, Since: uint64(h.MergeFloor())}}
	return &History{lineage: lineage}
}

// lastWriteIn returns the latest write of the parts that overlap a span.
func lastWriteIn(parts []*locuspb.UnchangedSpan, span keys.Span) (last hlc.Timestamp) {
	for _, u := range parts {
		if api.SpanFromProto(u.Span).Overlaps(span) {
			last = max(last, hlc.Timestamp(u.Since))
		}
	}
	return last
}

// MergeFloor returns the timestamp below which a merge has dropped the range's history; 0 if there was no merge.
func (h *History) MergeFloor() hlc.Timestamp {
	return lastWriteIn(h.lineage[len(h.lineage)-1].unchanged, keys.Span{})
}

// RaiseMergeFloor records that a merge drops the history of a range below t. It frees no versions of other ranges.
func (h *Holds) RaiseMergeFloor(t hlc.Timestamp) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.mergeFloor = max(h.mergeFloor, t)
}

// MergeFloor returns the highest argument of RaiseMergeFloor. No new hold may be granted below it.
func (h *Holds) MergeFloor() hlc.Timestamp {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.mergeFloor
}
