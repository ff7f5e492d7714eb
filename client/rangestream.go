package client

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"iter"
	"slices"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/keys"
)

// Stream runs a map function over a span and yields its outputs while the nodes produce them. The outputs of one
// page, some hundred KiB from one range, are in the order of the range's keys; pages of different ranges arrive in
// any order. With KeyOrder all outputs are in key order. By default the function sees every write to the span that
// was acknowledged before; AtTimestamp sets another timestamp.
//
// Each key of the span is visited exactly once, at one timestamp, and its outputs are yielded exactly once, even if
// ranges split or move, or nodes fail. If the user may not read the span, the stream ends with an error when the node
// that coordinates it fails.
//
// The nodes work only some megabytes ahead, so a slow loop slows them down. The timestamp has to stay readable until
// the end, for 10 minutes by default; use Hold for longer streams. Leaving the loop, or the end of ctx, stops the work
// on all nodes. If ctx has no deadline, there is no time limit.
//
// If an error occurs, it is the last thing that is yielded. The outputs before it are valid; the rest is missing.
// Errors are those of Run, and *LimitError if the function emits more than 4 MiB for one batch of records.
func (f RangeFunc[In, Out]) Stream(ctx context.Context, span Span, in In, opts ...RunOption) iter.Seq2[Out, error] {
	return func(yield func(Out, error) bool) {
		var none Out
		argument, err := encode(f.o.codec, in)
		if err == nil && span.ks == nil {
			err = errNoKeyspace
		}
		if err != nil {
			yield(none, err)
			return
		}
		s := mapStream[Out]{codec: f.o.codec, yield: yield}
		err = span.ks.withLayout(ctx, func(l *keys.Layout) error {
			req, global, err := f.request(l, span, argument)
			if err != nil {
				return err
			}
			if err = s.run(ctx, span.ks, req, global, span.runOptions(opts)); err != nil {
				span.ks.invalidateLayout(err)
			}
			err = public(err, span.ks)
			if s.begun {
				s.failed = span.ks.explainGone(ctx, l, err) // what was yielded can't be taken back
				return nil
			}
			return err
		})
		if err == nil {
			err = s.failed
		}
		if err != nil && !s.left {
			yield(none, err)
		}
	}
}

// mapStream is the state of one loop over a Stream.
type mapStream[Out any] struct {
	codec Codec
	yield func(Out, error) bool
	rest  []keys.Span // the parts of the span whose outputs were not yielded yet, in key order
	// continued: the run began in an earlier process, and the first response says which parts are left.
	continued bool
	begun     bool // at least one output was yielded
	left      bool // the caller has left the loop
	failed    error
	// restricted: the user may not read the span, so the responses don't say which parts they cover.
	restricted bool
}

// run streams the function's outputs. If a gateway fails, the next one gets the continuation, which says what is left
// to do, at which timestamp and with which version. Each page arrives together with the continuation that follows it.
// run also tracks the covered parts itself, so that it detects a node that repeats or omits outputs.
func (s *mapStream[Out]) run(ctx context.Context, ks *Keyspace, req *locuspb.RunRequest, span keys.Span, opts []RunOption) error {
	o := runOptionsOf(opts)
	req.Stream, req.KeyOrder = true, o.keyOrder
	s.rest, s.continued = []keys.Span{span}, len(o.from) > 0
	var bad error
	err := runWithFailover(ctx, ks, req, span, o, func(m *locuspb.RunResponse) bool {
		req.Timestamp = cmp.Or(req.Timestamp, m.Timestamp)
		req.Version = cmp.Or(req.Version, m.Version)
		var more bool
		more, bad = s.take(ctx, ks.db, m)
		return more
	})
	if bad == nil && err == nil && !s.left && !s.restricted && len(s.rest) > 0 {
		bad = badStream(fmt.Sprintf("an end before %s was covered", s.rest[0]))
	}
	return cmp.Or(bad, err)
}

// take yields the outputs of a response; false if the stream has to end.
func (s *mapStream[Out]) take(ctx context.Context, db *DB, m *locuspb.RunResponse) (more bool, err error) {
	if s.continued && len(m.Rest) > 0 {
		// Only the gateway knows what was yielded to the earlier process. From here on s.rest tracks it.
		s.rest, s.continued = nil, false
		for _, r := range m.Rest {
			s.rest = append(s.rest, api.SpanFromProto(r))
		}
	}
	switch {
	case m.Restricted:
		s.restricted = true
	case m.Covered != nil:
		if s.rest, err = subtractSpan(s.rest, api.SpanFromProto(m.Covered)); err != nil {
			return false, err
		}
	case len(m.Outputs) > 0:
		return false, badStream("outputs without a span")
	}
	for _, o := range m.Outputs {
		v, err := decode[Out](s.codec, o)
		if err == nil {
			err = db.interrupted(ctx)
		}
		if err != nil {
			return false, err
		}
		s.begun = true
		if !s.yield(v, nil) {
			s.left = true
			return false, nil
		}
	}
	return true, nil
}

// subtractSpan removes a span from disjoint spans in key order, one of which must contain it.
func subtractSpan(rest []keys.Span, covered keys.Span) ([]keys.Span, error) {
	i := slices.IndexFunc(rest, func(r keys.Span) bool { return r.ContainsSpan(covered) })
	if i < 0 || covered.Empty() {
		return rest, badStream(fmt.Sprintf("outputs of %s, which was done before or never asked for", covered))
	}
	r := rest[i]
	var left []keys.Span
	before := (keys.Span{Start: r.Start, End: covered.Start})
	if bytes.Compare(r.Start, covered.Start) < 0 {
		left = append(left, before)
	}
	if after := (keys.Span{Start: covered.End, End: r.End}); covered.End != nil && !after.Empty() {
		left = append(left, after)
	}
	return slices.Replace(rest, i, i+1, left...), nil
}

func badStream(what string) error {
	return &InternalError{Reason: "a node answered a stream with " + what}
}
