package gateway

import (
	"bytes"
	"context"
	"slices"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/timeline"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/server/clustermap"
	"github.com/locuskv/locus/server/internal/peers/leaseholder"
)

// Neighbours that are done are merged when there are mergeBatch of them, or when they hold more than mergeBytes.
// mergeBatch is large enough to be worth a call of the function, and small enough to keep the run's last merge short.
const (
	mergeBatch = 16
	mergeBytes = 8 << 20
)

type status int

const (
	open     status = iota // to be done, or being done
	buffered               // a page that waits to be emitted (stream.go)
	done                   // its accumulator has arrived, or its outputs were emitted
)

// segment is a part of the span. The segments of a run tile the span at all times: a part that is done becomes a
// segment of its own, and the rest of the segment begins behind it. As far as is known, an open segment lies in one
// range.
type segment struct {
	span   keys.Span
	status status

	// Of an open segment:
	search   leaseholder.Search // zero until it failed once
	resume   time.Time          // no attempt before this time
	running  bool
	begun    bool        // an answer has covered only a part of it
	store    ids.StoreID // the store and the range that are asked, while running is set
	rangeID  ids.RangeID
	began    time.Time
	pages    int          // buffered pages that were cut off its beginning
	refusals api.Refusals // of replicas that do not reach back to the timestamp; others are asked instead

	// Of a segment that is buffered or done:
	of      *segment // the segment that it was cut off from; itself if an answer covered all of it
	acc     []byte
	outputs [][]byte
	usage   usage
}

// usage is what a part of a run read and used. It belongs to the part, so that repeated work is counted once.
type usage struct{ ranges, records, bytes, fuel uint64 }

func (t *usage) add(o usage) {
	t.ranges = t.ranges + o.ranges
	t.records = t.records + o.records
	t.bytes = t.bytes + o.bytes
	t.fuel = t.fuel + o.fuel
}

// split cuts the part that an answer covers off an open segment, and returns it as a segment of its own. If the
// answer covers the whole segment, that is the segment itself.
func (r *run) split(s *segment, answer *locuspb.RunRangeResponse) (*segment, error) {
	part := s
	if at := answer.Resume; len(at) > 0 {
		if bytes.Compare(at, s.span.Start) <= 0 || !s.span.Contains(at) {
			return nil, &api.InternalError{Reason: "a node answered with a part that does not end in its span"}
		}
		part = &segment{span: keys.Span{Start: s.span.Start, End: at}}
		r.segments = slices.Insert(r.segments, slices.Index(r.segments, s), part)
		s.span.Start = at
		s.search = leaseholder.Search{}
	} else {
		part.usage.ranges = 1
	}
	part.of = s
	part.acc = answer.Accumulator
	part.outputs = answer.Outputs
	part.usage.records = answer.Records
	part.usage.bytes = answer.Bytes
	part.usage.fuel = answer.Fuel
	return part, nil
}

// cut divides segment i along the pieces. The new segments inherit its search, and the refusals of replicas, because
// both sides of a split have the history of the range. The segment itself becomes the first of them, because buffered
// pages may refer to it.
func (r *run) cut(i int, pieces []clustermap.Piece) {
	old := r.segments[i]
	old.span = pieces[0].Span
	parts := make([]*segment, len(pieces)-1)
	for j, p := range pieces[1:] {
		parts[j] = &segment{span: p.Span, search: old.search, refusals: old.refusals}
	}
	r.segments = slices.Insert(r.segments, i+1, parts...)
	r.total += uint64(len(parts))
}

// merge joins neighbours that are done, if there are at least batch of them or if they are large.
func (r *run) merge(ctx context.Context, batch int) error {
	for i := 0; i < len(r.segments); i++ {
		end, size := i, 0
		for ; end < len(r.segments) && r.segments[end].status == done; end++ {
			size += len(r.segments[end].acc)
		}
		if n := end - i; n >= 2 && (n >= batch || size > mergeBytes) {
			one, err := r.join(ctx, r.segments[i:end])
			if err != nil {
				return err
			}
			r.pending += len(one.acc) - size
			r.segments = slices.Replace(r.segments, i, end, one)
		} else if n > 0 {
			i = end - 1
		}
	}
	return nil
}

// join makes one segment of neighbours that are done.
func (r *run) join(ctx context.Context, parts []*segment) (*segment, error) {
	one := &segment{status: done, span: keys.Span{Start: parts[0].span.Start, End: parts[len(parts)-1].span.End}}
	for _, p := range parts {
		one.usage.add(p.usage)
	}
	if r.req.Stream {
		return one, nil
	}
	timeline.From(ctx).Enter(timeline.Function)
	acc, fuel, err := r.reducer.Merge(ctx, r.accumulators(parts))
	timeline.From(ctx).Enter(timeline.Ranges)
	one.acc = acc
	r.fuel += fuel
	return one, err
}

// accumulators returns those of segments that are done, in key order.
func (r *run) accumulators(parts []*segment) [][]byte {
	accs := make([][]byte, 0, len(parts))
	for _, p := range parts {
		if len(p.acc) > 0 || p.usage.records > 0 || r.req.Function != api.FunctionQuery && r.req.Table == "" { // otherwise it was skipped
			accs = append(accs, p.acc)
		}
	}
	return accs
}

// complete checks that the segments are done and tile the span. Invariant: it never fails. Without the
// check, a violation would give a wrong result that nobody notices.
func (r *run) complete() error {
	at := r.span.Start
	for _, s := range r.segments {
		if s.status != done || !bytes.Equal(s.span.Start, at) {
			return &api.InternalError{Reason: "a run ended with " + s.span.String() + " visited twice or not at all"}
		}
		at = s.span.End
	}
	if !bytes.Equal(at, r.span.End) {
		return &api.InternalError{Reason: "a run ended before its span did"}
	}
	return nil
}
