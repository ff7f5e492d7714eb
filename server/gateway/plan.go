package gateway

import (
	"context"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/protocol/message"
)

// For a plan, the function is run on a sample: on about sampleBytes at the beginning of each of sampleRanges ranges.
// The results are discarded.
const (
	sampleRanges = 3
	sampleBytes  = 256 << 10
)

// plan says which ranges will be asked, about how much is in them, and what the function read and used on the sample.
// Ranges that do not answer are left out of the sample.
func (r *run) plan(ctx context.Context) (*locuspb.Plan, error) {
	p := &locuspb.Plan{Timestamp: uint64(r.ts)}
	if r.selection != nil {
		p.Access = []string{r.selection.Access}
	}
	sizes := make(map[ids.RangeID]api.Route)
	for _, route := range r.g.o.Cluster.SizedRoutes(ctx, api.SpanFromProto(r.req.Span)) {
		sizes[route.Descriptor.ID] = route
	}
	var left []*segment
	for _, s := range r.segments {
		if s.status != open || r.selection.skips(s.span) {
			continue
		}
		left = append(left, s)
		for _, piece := range r.g.o.Cluster.Tile(s.span) {
			one := &locuspb.PlannedRange{Span: api.SpanToProto(piece.Span)}
			if d := piece.Route.Descriptor; d != nil {
				one.RangeId, one.LeaseholderStore = uint64(d.ID), uint64(piece.Route.Leaseholder)
				sized, ok := sizes[d.ID]
				if !ok { // this node has heard of the range since
					sized = piece.Route
				}
				one.Records = sized.Records
				one.Bytes = sized.Bytes
				one.Part = !d.Span.Equal(piece.Span)
			}
			r.selection.estimate(piece.Span, one)
			p.Ranges = append(p.Ranges, one)
		}
	}
	n := min(sampleRanges, len(left))
	for i := range n {
		if err := r.sample(ctx, left[i*len(left)/n], p); err != nil {
			return nil, err
		}
	}
	return p, nil
}

// sample runs the function on the beginning of a segment.
func (r *run) sample(ctx context.Context, s *segment, into *locuspb.Plan) error {
	piece := r.g.o.Cluster.Tile(s.span)[0]
	if piece.Hole() || r.selection.skips(piece.Span) {
		return nil
	}
	req := r.request(ctx, piece, piece.Span)
	req.WorkBytes = sampleBytes
	if r.req.Stream {
		req.PageBytes = sampleBytes
	}
	answer, err := r.g.runRange(ctx, s.search.Target(piece.Route), req)
	if err != nil {
		if message.Retryable(err) {
			return nil
		}
		return err
	}
	into.SampleRanges++
	into.SampleRecords += answer.Records
	into.SampleBytes += answer.Bytes
	into.SampleFuel += answer.Fuel
	return nil
}

// accounting adds up what each range took, in the order in which the ranges were first asked.
type accounting struct {
	on   bool
	list []*locuspb.RangeAccount
	by   map[ids.RangeID]*locuspb.RangeAccount
}

// asked opens the account of a range with the first request to it.
func (a *accounting) asked(id ids.RangeID) {
	if !a.on || a.by[id] != nil {
		return
	}
	if a.by == nil {
		a.by = make(map[ids.RangeID]*locuspb.RangeAccount)
	}
	a.by[id] = &locuspb.RangeAccount{RangeId: uint64(id)}
	a.list = append(a.list, a.by[id])
}

// note adds an outcome to the account of its range.
func (a *accounting) note(s *segment, o outcome) {
	if !a.on || o.skipped {
		return
	}
	one := a.by[s.rangeID]
	one.TimeUs += time.Since(s.began).Microseconds()
	if o.err != nil {
		one.Failed++
		return
	}
	one.Store = uint64(s.store)
	one.Requests++
	one.Records += o.answer.Records
	one.Remembered += o.answer.Remembered
	one.FromColumns += o.answer.FromColumns
	one.Decoded += o.answer.Decoded
	one.Bytes += o.answer.Bytes
	one.Fuel += o.answer.Fuel
}
