// Package feedread reads what has changed in a span between two timestamps. Unlike a watch it ends, it names keys by their
// global form, so it never follows a name to another keyspace, and it reports the causes of changes.
package feedread

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/base/parallel"
	"github.com/locuskv/locus/internal/base/retry"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/clientcore"
	"github.com/locuskv/locus/internal/protocol/frontier"
	"github.com/locuskv/locus/internal/protocol/rawclient"
)

// A reader has at most atOnce pages of about pageBytes in memory.
const (
	atOnce    = 32
	pageBytes = 512 << 10
)

// Request selects what is read.
type Request struct {
	Span     keys.Span     // of global keys, within one keyspace
	From, To hlc.Timestamp // the changes above From, up to To
	Previous bool          // add the values that the changes have replaced
	Expiries bool          // add the deletes of expired records
	Dropped  bool          // the keyspace was dropped, and is kept for continuous backups
	// Patience is how long a page is requested again while its range is unavailable or overloaded.
	Patience time.Duration
	// Room is shared by requests that run together, so that they need no more memory than one. nil: the request has its own.
	Room Room
}

// Room bounds the pages that are in memory.
type Room chan struct{}

// NewRoom returns a value for Request.Room.
func NewRoom() Room { return make(Room, atOnce) }

// Changes calls emit with each change, on one goroutine at a time. The changes of a key come in the order of their timestamps.
func Changes(ctx context.Context, db *client.DB, r Request, emit func(*locuspb.Change) error) error {
	return r.eachRange(ctx, db, emit, func(ctx context.Context, span keys.Span, emit emitter) error {
		for done := (frontier.Frontier{{Span: span, Done: r.From}}); ; {
			behind := slices.IndexFunc(done, func(p frontier.Piece) bool { return p.Done < r.To })
			if behind < 0 {
				return nil
			}
			page, err := r.page(ctx, db, &locuspb.ChangesRequest{
				Span: api.SpanToProto(done[behind].Span), From: uint64(done[behind].Done), UpTo: uint64(r.To),
				Previous: r.Previous, Expiries: r.Expiries, Causes: true,
			})
			if err == nil {
				err = emit(page.Changes)
			}
			if err != nil {
				return err
			}
			done = done.After(page, len(page.Changes))
		}
	})
}

// emitter passes on the changes of a page. It is safe for concurrent use.
type emitter func([]*locuspb.Change) error

// eachRange calls read for the parts of the span that lie in one range each, as far as the client knows.
func (r Request) eachRange(ctx context.Context, db *client.DB, emit func(*locuspb.Change) error,
	read func(context.Context, keys.Span, emitter) error,
) error {
	located, err := r.do(ctx, db, func() clientcore.Op { return clientcore.Op{Locate: &r.Span} })
	if err != nil {
		return err
	}
	if r.Room == nil {
		r.Room = NewRoom()
	}
	var mu sync.Mutex
	inTurn := func(changes []*locuspb.Change) error {
		mu.Lock()
		defer mu.Unlock()
		for _, c := range changes {
			if err := emit(c); err != nil {
				return err
			}
		}
		return nil
	}
	return parallel.Limited(ctx, len(located.Tiles), atOnce, func(ctx context.Context, i int) error {
		select {
		case r.Room <- struct{}{}:
			defer func() { <-r.Room }()
			return read(ctx, located.Tiles[i], inTurn)
		case <-ctx.Done():
			return ctx.Err()
		}
	})
}

// page requests a page, which covers the first part of the request's span, or all of it.
func (r Request) page(ctx context.Context, db *client.DB, ask *locuspb.ChangesRequest) (*locuspb.ChangesResponse, error) {
	ask.MaxBytes, ask.Dropped = pageBytes, r.Dropped
	done, err := r.do(ctx, db, func() clientcore.Op {
		return clientcore.Op{Request: &locuspb.Request{Op: &locuspb.Request_Changes{Changes: proto.CloneOf(ask)}}}
	})
	if err != nil {
		return nil, err
	}
	page := done.Response.GetChanges()
	if span := api.SpanFromProto(page.GetSpan()); span.Empty() || !bytes.Equal(span.Start, ask.Span.Start) || page.To < ask.From {
		return nil, &client.InternalError{Reason: "a node answered with changes that were not requested"}
	}
	return page, nil
}

// do runs an operation, and repeats it for r.Patience if the error may pass.
func (r Request) do(ctx context.Context, db *client.DB, op func() clientcore.Op) (clientcore.Done, error) {
	for began := time.Now(); ; {
		done := rawclient.Of(db).Do(ctx, op())
		if !Passing(done.Err) || time.Since(began) >= r.Patience || retry.Sleep(ctx, time.Second) != nil {
			return done, done.Err
		}
	}
}

// Passing reports whether an error is a rate limit, an overload or an outage of the cluster.
func Passing(err error) bool {
	return errors.As(err, new(*client.OverloadedError)) || errors.As(err, new(*client.UnavailableError)) ||
		errors.As(err, new(*client.SpanUnavailableError)) || errors.As(err, new(*client.DeadlineError))
}
