package client

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"iter"
	"sync"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/api/locuspb/authpb"
	"github.com/locuskv/locus/internal/base/mailbox"
	"github.com/locuskv/locus/internal/base/retry"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
)

// Subscribe yields the result of a view, and again whenever it changes, until the loop is left or ctx ends. The target
// is a *DB, a Home or an App. The first result reflects every write that was acknowledged before the loop began.
// Results go back in time only with a restore, and no two in a row are equal. A slow loop skips to the newest result.
//
// If the view fails on some state of the data, for example with *FunctionError or because one of its keyspaces is
// missing, that error is yielded like a result, and the subscription continues if the loop does. Any other error is
// yielded and ends the subscription: the error of ctx, a lost permission, a removed function, a home whose keyspace
// was dropped, *ClusterReplacedError or *EndedError.
//
// Subscribe waits at most Options.Timeout for the first result. After that, it moves to another node when its own
// fails, and waits for an unavailable cluster as long as it takes. It needs cluster version 17.
func (f Func[In, Out]) Subscribe(ctx context.Context, t Target, in In) iter.Seq2[Result[Out], error] {
	return func(yield func(Result[Out], error) bool) {
		argument, err := encode(f.o.codec, in)
		if err != nil {
			yield(Result[Out]{}, err)
			return
		}

		call := &locuspb.CallRequest{
			Function: f.name,
			Version:  f.o.version,
			Argument: argument,
			Codec:    wireCodecs[f.o.codec],
		}
		req := &locuspb.SubscribeRequest{Call: call, After: uint64(tokenOf(ctx))}
		err = raw{}.Subscribe(ctx, t, req, nil, func(m *locuspb.SubscribeResponse) bool {
			r := Result[Out]{
				Timestamp: Timestamp(m.Timestamp),
				Fuel:      m.Result.GetFuel(),
				Version:   m.Result.GetVersion(),
			}
			err := public(api.FromProto(m.Error), nil)
			if err == nil {
				r.Value, err = decode[Out](f.o.codec, m.Result.GetResult())
			}
			return yield(r, err)
		})
		if err != nil {
			yield(Result[Out]{}, err)
		}
	}
}

// Subscribe passes each state of a view, which is a result or an error, to take. It returns nil once take returns
// false, and otherwise the error that has ended the subscription. It modifies req.
//
// If the digest of the first state equals req.Digest, that state has neither a result nor an error. After the first
// state, take is also called with nil at each tick.
func (raw) Subscribe(
	ctx context.Context, t Target, req *locuspb.SubscribeRequest,
	tick <-chan time.Time, take func(*locuspb.SubscribeResponse) bool,
) error {
	s := &subscription{req: req, newest: make(chan *locuspb.SubscribeResponse, 1)}
	if !noTarget(t) {
		s.db, s.ks, s.home = t.target()
	}
	invalidHome := s.ks != nil && (!isHome(t) || checkKey(s.home) != nil)
	if s.db == nil || invalidHome {
		return &InvalidArgumentError{
			Reason: "a subscription needs a valid home or, in Go, the *DB as its target; it takes no key",
		}
	}
	call := req.Call
	if err := cmp.Or(checkFunction(call.Function), checkArgument(call.Function, call.Argument)); err != nil {
		return err
	}

	// A separate goroutine receives the states. Otherwise gRPC would buffer megabytes of outdated states for a slow
	// reader.
	ctx, cancel := context.WithCancel(ctx)
	ended := make(chan error, 1)
	var receiver sync.WaitGroup
	receiver.Go(func() {
		function := appFunction{call.Function, call.Version}
		ended <- withHome(ctx, t, function, call.Argument, func(name string, t Target) error {
			call.Function = name
			_, s.ks, s.home = t.target()
			return s.run(ctx)
		})
	})
	defer receiver.Wait()
	defer cancel()

	var lastDigest []byte // nil until the first state has arrived
	for {
		select {
		case err := <-ended:
			return err
		case <-tick:
			if lastDigest != nil && !take(nil) {
				return nil
			}
		case m := <-s.newest:
			if !bytes.Equal(m.Digest, lastDigest) && !take(m) {
				return nil
			}
			lastDigest = m.Digest
		}
	}
}

// subscription receives the states of a view from one node after another.
type subscription struct {
	db     *DB
	ks     *Keyspace // of the home; nil if there is none
	home   []byte
	req    *locuspb.SubscribeRequest       // is updated with each state, so that a new stream resumes after it
	newest chan *locuspb.SubscribeResponse // holds the one state that the reader has not taken yet
	begun  bool                            // the first state has arrived
}

// run receives states, and reconnects after a retryable failure once the first state has arrived. It returns the error
// that ends the subscription.
func (s *subscription) run(ctx context.Context) error {
	for {
		var err error
		if s.ks == nil {
			err = s.receive(ctx)
		} else { // the global key of a home changes when its keyspace is replaced
			err = s.ks.withLayout(ctx, func(l *keys.Layout) error {
				s.req.Call.Key = l.Encode(s.home)
				return public(s.receive(ctx), s.ks)
			})
		}

		if why := s.db.interrupted(ctx); why != nil {
			return why
		}
		if !s.begun || !retryable(err) || errors.As(err, new(*ClusterReplacedError)) {
			return public(err, nil)
		}
		_ = retry.Sleep(ctx, roundPause) // the next attempt notices the end of ctx
	}
}

// receive finds a node that sends a first state, and receives from it until the stream fails or the node is silent.
func (s *subscription) receive(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	opening, opened := context.WithTimeout(ctx, min(s.db.o.Timeout, unlimited))
	defer opened()

	// Only the first attempt that times out is abandoned. The view itself may be slow, so later attempts may take all
	// the time that is left.
	patient := false
	var node service
	open := func(attempt context.Context, c service) (locuspb.Locus_SubscribeClient, error) {
		node = c
		if patient {
			attempt = opening
		}

		// The stream must outlive the attempt, so the attempt cancels it only until the first state has arrived.
		streamCtx, abandon := context.WithCancel(ctx)
		detach := context.AfterFunc(attempt, abandon)
		stream, err := c.Subscribe(streamCtx, s.req)
		if err == nil {
			err = s.next(stream)
		}
		if !detach() { // the attempt has already ended and abandoned the stream
			patient = true
			err = &UnavailableError{Reason: "the node has sent no result in time"}
		}
		return stream, err
	}
	stream, err := callNew(opening, s.db, "subscriptions", open)
	if err != nil {
		return err
	}

	var pinger sync.WaitGroup
	pinger.Go(func() {
		s.db.awaitSilence(ctx, node)
		cancel()
	})
	defer pinger.Wait()
	defer cancel()

	for err == nil {
		err = s.next(stream)
	}
	if ctx.Err() != nil { // run notices whether the subscription itself has ended
		return &UnavailableError{Reason: "the node is silent"}
	}
	return api.FromStatus(err)
}

// awaitSilence returns when ctx ends, or when a node leaves a ping unanswered. A frozen node closes no connection, and
// the keepalive of gRPC takes 15 s to notice it. All subscriptions on a node share its pings.
func (db *DB) awaitSilence(ctx context.Context, node service) {
	patience := cmp.Or(db.o.Retry.Attempt, attemptTimeout)
	ping := func() (any, error) {
		round, cancel := context.WithTimeout(db.life.ctx, patience)
		defer cancel()
		_ = retry.Sleep(round, patience/3)
		_, _ = node.WhoAmI(round, &authpb.WhoAmIRequest{}) // even a refusal is an answer
		return nil, round.Err()
	}

	for {
		select {
		case <-ctx.Done():
			return
		case answer := <-db.pings.DoChan(node.addr, ping):
			if answer.Err != nil {
				db.nodes.markSilent(node.addr)
				return
			}
		}
	}
}

// next receives a state, and replaces the one that the reader has not taken.
func (s *subscription) next(stream locuspb.Locus_SubscribeClient) error {
	m, err := stream.Recv()
	if err != nil {
		return err
	}
	unchanged := m.Result == nil && m.Error == nil
	if s.begun && unchanged {
		return nil
	}

	s.req.After = m.Timestamp
	s.req.Digest = m.Digest
	s.begun = true
	s.db.driver.Observe(hlc.Timestamp(m.Timestamp))
	mailbox.Put(s.newest, m)
	return nil
}
