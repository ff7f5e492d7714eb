package gateway

import (
	"bytes"
	"context"
	"crypto/sha256"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
)

// These bound how often a run sends a continuation. A stream sends one with each page. Any other run sends one with
// each progress report while its accumulators are small (tokenSmall). Otherwise it sends one at most every
// tokenEvery, at most tokenRate bytes a second, and spends at most 1/tokenShare of its time on them, because
// accumulators have to be merged for each.
const (
	tokenEvery = time.Second
	tokenSmall = 4 << 10 // bytes of accumulators
	tokenRate  = 1 << 20 // bytes a second
	tokenShare = 20
)

// tokenPace says when the next continuation may be made.
type tokenPace struct {
	next     time.Time
	asked    bool   // the cluster's key was asked for
	argument []byte // inputOf the request, computed when first needed
}

// keyTimeout is how long a run waits for the cluster's key.
const keyTimeout = 250 * time.Millisecond

func (r *run) tokenDue() bool {
	return r.pending <= tokenSmall || time.Now().After(r.token.next)
}

// checkpoint returns the run's continuation, from which another gateway can resume without repeating what is done.
// Without the cluster's key it returns nil: if the gateway fails then, the run starts again from the beginning.
func (r *run) checkpoint(ctx context.Context) ([]byte, error) {
	key, ok := r.key(ctx)
	if !ok {
		return nil, nil
	}
	began := time.Now()
	if err := r.merge(ctx, 2); err != nil {
		return nil, err
	}
	plain, err := proto.Marshal(r.state())
	if err != nil {
		return nil, err
	}
	token, err := seal(key, r.ts, plain)
	pause := max(tokenEvery, time.Since(began)*tokenShare, time.Duration(len(token))*time.Second/tokenRate)
	r.token.next = began.Add(pause)
	return token, err
}

// key returns the cluster's key. A node that has just started may not have it yet, so the first call waits up to
// keyTimeout for it. Later calls do not wait.
func (r *run) key(ctx context.Context) (Key, bool) {
	if r.g.o.Keys == nil {
		return Key{}, false
	}
	wait := keyTimeout
	if r.token.asked {
		wait = 0
	}
	r.token.asked = true
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	return r.g.o.Keys.Current(ctx)
}

// state returns the contents of the continuation. Parts for which it has no room are left out, the last ones first if
// all have the same size. They are repeated after a resume, so only their work is lost.
func (r *run) state() *locuspb.RunState {
	if r.token.argument == nil {
		r.token.argument = inputOf(r.req)
	}
	m := &locuspb.RunState{
		Function: r.req.Function, Version: r.reducer.Version(), Hash: r.reducer.Hash(), ArgumentSha256: r.token.argument,
		Codec: uint32(r.req.Codec), Stream: r.req.Stream, KeyOrder: r.req.KeyOrder, Span: r.req.Span,
		Expires: uint64(r.g.o.Clock.Now().Add(r.g.o.TokenLife)), Fuel: r.fuel, Warnings: r.warnings,
	}
	size, room := proto.Size(m), r.tokenBytes()
	for _, s := range r.segments {
		if s.status != done {
			continue
		}
		p := &locuspb.RunPiece{
			Span: api.SpanToProto(s.span), Accumulator: s.acc, Ranges: s.usage.ranges, Records: s.usage.records,
			Bytes: s.usage.bytes, Fuel: s.usage.fuel,
		}
		if n := proto.Size(p) + 8; size+n <= room {
			size += n
			m.Done = append(m.Done, p)
		}
	}
	return m
}

// inputOf returns the SHA-256 of a request's argument, followed by its table.
func inputOf(req *locuspb.RunRequest) []byte {
	sum := sha256.Sum256(req.Argument)
	return append(sum[:], req.Table...)
}

// tokenBytes bounds the continuation: a client that resumes the run sends it in one message with the argument.
func (r *run) tokenBytes() int { return min(r.g.o.TokenBytes, api.MaxRequest-len(r.req.Argument)) }

// continuation is the decoded state that a run is resumed from; nil: the run is a new one.
type continuation struct {
	ts    hlc.Timestamp
	state *locuspb.RunState
}

// resume decodes a request's continuation. It refuses one that another cluster made, that belongs to another request,
// or that has expired.
func (g *Gateway) resume(ctx context.Context, req *locuspb.RunRequest) (*continuation, error) {
	if len(req.Continuation) == 0 {
		return nil, nil
	}
	ts, plain, err := unseal(ctx, g.o.Keys, req.Continuation)
	if err != nil {
		return nil, err
	}
	m := new(locuspb.RunState)
	if err := proto.Unmarshal(plain, m); err != nil {
		return nil, refuse("it can't be read: %v", err)
	}
	if expires := hlc.Timestamp(m.Expires); g.o.Clock.Now() >= expires {
		return nil, refuse("it expired at %s", expires.Time().UTC().Format(time.RFC3339))
	}
	if err := checkRequest(m, ts, req); err != nil {
		return nil, err
	}
	if err := checkDone(m); err != nil {
		return nil, err
	}
	return &continuation{ts, m}, nil
}

// checkRequest refuses a continuation of a run that is not the request's.
func checkRequest(m *locuspb.RunState, ts hlc.Timestamp, req *locuspb.RunRequest) error {
	switch {
	case m.Function != req.Function:
		return refuse("it was created for function %q, not %q", m.Function, req.Function)
	case req.Version != 0 && m.Version != req.Version:
		return refuse("it was created for version %d of the function, not %d", m.Version, req.Version)
	case !bytes.Equal(m.ArgumentSha256, inputOf(req)) || m.Codec != uint32(req.Codec):
		return refuse("it was created for a different function argument or table")
	case !api.SpanFromProto(m.Span).Equal(api.SpanFromProto(req.Span)):
		return refuse("it was created for a different span, or its keyspace has been replaced")
	case m.Stream != req.Stream || m.KeyOrder != req.KeyOrder:
		return refuse("it was created for a different result delivery mode")
	case req.Timestamp != 0 && ts != hlc.Timestamp(req.Timestamp):
		return refuse("it was created for timestamp %s, not %s", ts, hlc.Timestamp(req.Timestamp))
	}
	return nil
}

// checkDone checks that the parts that are done lie in the span, in key order and disjoint, so that they tile the
// span together with the gaps between them. A token that a node made always fulfils this.
func checkDone(m *locuspb.RunState) error {
	span := api.SpanFromProto(m.Span)
	at := span.Start
	for _, p := range m.Done {
		s := api.SpanFromProto(p.Span)
		if at == nil || s.Empty() || !span.ContainsSpan(s) || bytes.Compare(s.Start, at) < 0 { // nil: the end of all keys
			return refuse("its completed spans are out of key order or outside its span")
		}
		at = s.End
	}
	return nil
}

// checkFunction refuses to resume a run with other code than it began with.
func (c *continuation) checkFunction(f Reducer) error {
	if c == nil || f.Version() == c.state.Version && f.Hash() == c.state.Hash {
		return nil
	}
	return refuse("function %q has changed since it was created", c.state.Function)
}

// segments returns the parts that are done, as segments.
func (c *continuation) segments() []*segment {
	if c == nil {
		return nil
	}
	out := make([]*segment, len(c.state.Done))
	for i, p := range c.state.Done {
		s := api.SpanFromProto(p.Span)
		out[i] = &segment{
			status: done, span: keys.Span{Start: s.Start, End: s.End}, acc: p.Accumulator,
			usage: usage{ranges: p.Ranges, records: p.Records, bytes: p.Bytes, fuel: p.Fuel},
		}
	}
	return out
}
