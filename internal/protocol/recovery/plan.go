package recovery

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/topology"
)

// Plan lists the lost ranges with their survivors, and the spans of which no copy is left.
func (a *Analysis) Plan() *locuspb.RecoveryPlan {
	p := &locuspb.RecoveryPlan{}
	for _, g := range a.ranges {
		switch {
		case g.endedAt != 0:
		case g.lost:
			p.Ranges = append(p.Ranges, a.describe(g))
		default:
			p.IntactRanges++
		}
	}
	for _, gap := range a.gaps {
		p.Ranges = append(p.Ranges, &locuspb.LostRange{Span: api.SpanToProto(gap)})
	}
	slices.SortFunc(p.Ranges, byStart)
	return p
}

func byStart(x, y *locuspb.LostRange) int {
	return bytes.Compare(x.GetSpan().GetStart(), y.GetSpan().GetStart())
}

func (a *Analysis) describe(g *group) *locuspb.LostRange {
	s := g.survivor()
	r := &locuspb.LostRange{
		RangeId: s.RangeId, Span: api.SpanToProto(g.span), Survivor: uint64(s.store), LastTerm: s.LastTerm, LastIndex: s.LastIndex,
		Timestamp: s.Timestamp, Damaged: s.Damaged, Locked: s.Locked,
	}
	for _, m := range g.desc.Replicas {
		if m.Role == topology.Learner {
			continue
		}
		r.Voters++
		if !a.remains(g, m) {
			r.LostVoters++
		}
	}
	return r
}

// Fits returns an error if going on would lose more than an accepted plan says. Ranges are compared by their keys,
// because the rest of a survivor's log may split or merge them.
func (a *Analysis) Fits(accepted *locuspb.RecoveryPlan) error {
	var lost, emptied []keys.Span
	byID := make(map[uint64]*locuspb.LostRange)
	for _, r := range slices.SortedFunc(slices.Values(accepted.Ranges), byStart) {
		byID[r.RangeId], lost = r, append(lost, api.SpanFromProto(r.Span))
		if r.RangeId == 0 {
			emptied = append(emptied, api.SpanFromProto(r.Span))
		}
	}
	intact, kept := complement(lost), complement(emptied)
	for _, r := range a.Plan().Ranges {
		var reason string
		switch span, was := api.SpanFromProto(r.Span), byID[r.RangeId]; {
		case r.RangeId == 0 && slices.ContainsFunc(kept, span.Overlaps):
			reason = "more keys have no replica left"
		case slices.ContainsFunc(intact, span.Overlaps):
			reason = fmt.Sprintf("range %d is lost as well", r.RangeId)
		case cmp.Or(cmp.Compare(r.LastTerm, was.GetLastTerm()), cmp.Compare(r.LastIndex, was.GetLastIndex())) < 0:
			reason = fmt.Sprintf("the survivor of range %d has fewer writes", r.RangeId)
		default:
			continue
		}
		return &api.InvalidArgumentError{Reason: "the plan is out of date, because " + reason + `: run "locus recover plan" again`}
	}
	return nil
}
