package subscription

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/mailbox"
	"github.com/locuskv/locus/internal/base/retry"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/server/internal/auth/authorize"
)

const (
	// After a run, a group rests for as long as the run took, within these bounds.
	leastRest, longestRest = 20 * time.Millisecond, time.Second
	// A user has at most maxTurns runs at a time. A run stops counting after longestTurn, because it may be waiting for
	// an unavailable range.
	maxTurns, longestTurn = 32, 250 * time.Millisecond
	// runTimeout is the time after which an unfinished run ends the subscriptions that wait for it.
	runTimeout = 30 * time.Second
)

// group has the equal subscriptions of one user. One member at a time runs the view for all, with its own credential.
//
// Rule W11: The states of a subscription never go back in time.
// A run reads at a fresh timestamp that is not below the node's clock. That clock has passed the previous run and the
// last state of each member. Only the members that had joined before a run began get its state.
//
// Without it: a client writes, subscribes, and gets the result of a shared run that began before its write.
//
// Tests: in internal/suites/compute, TestW11ALateSubscriber.
type group struct {
	call *locuspb.CallRequest
	user *user
	lead chan struct{} // a semaphore of capacity 1, held by the member that runs the view
	wake chan struct{} // of capacity 1: a run is due; its senders hold Service.mu

	// Service.mu guards the remaining fields.
	members members
	// functions, created and named are the state of the node's map before the last run, for Service.Review.
	functions uint64
	created   ids.KeyspaceID
	named     hlc.Timestamp
	failed    bool // the last state is an error; only the member that runs the view writes this field
}

// state is the outcome of one run: a result, or the failure of the view.
type state struct {
	*locuspb.SubscribeResponse
	bytes int // the size of the response and of the spans that the run has read
}

// members has the mailbox of each subscriber, and the function that ends it.
type members map[chan state]context.CancelCauseFunc

func (m members) end(why error) {
	for _, end := range m {
		end(why)
	}
}

// lead waits until no other member runs the view, and then runs it whenever that is due. It returns the reason
// why the member's subscription ends.
func (s *Service) lead(ctx context.Context, g *group) error {
	select {
	case g.lead <- struct{}{}:
		defer func() { <-g.lead }()
	case <-ctx.Done():
	}

	w := s.tracker.watch(nil, 0) // an empty watch, for the first run to replace
	defer func() { s.tracker.release(w) }()
	afterFailure := retry.Backoff{First: time.Second, Longest: 10 * time.Minute}
	for rerun := false; ctx.Err() == nil; rerun = true {
		began := time.Now()
		read := &reads{expires: hlc.Max}
		at, err := s.run(ctx, g, rerun, read)
		if err != nil {
			return err
		}

		// The new watch begins before the previous one is released, so that their common feeds keep running.
		previous := w
		w = s.tracker.watch(read.spans, at)
		s.tracker.release(previous)
		_ = retry.Sleep(ctx, min(max(time.Since(began), leastRest), longestRest)) // the loop ends with ctx

		// Without a write, the state is valid until the first of its records expires.
		valid := read.expires.AddMillis(1).Sub(s.c.Clock.Now())
		if g.failed { // the cause may go away without a write, such as a time limit on a busy machine
			valid = min(valid, afterFailure.Next())
		} else {
			afterFailure.Reset()
		}
		select {
		case <-w.stale:
		case <-time.After(valid):
		case <-g.wake:
		case <-ctx.Done():
		}
	}
	return ctx.Err()
}

// run runs the view once, and publishes its state. It records in read what the view has read, and returns the
// timestamp of the state. A failure of the view itself is a state, and not an error of run.
func (s *Service) run(ctx context.Context, g *group, rerun bool, read *reads) (hlc.Timestamp, error) {
	ctx, leave, admitErr := g.user.admit(ctx, rerun) // fails only if ctx has ended; checked with the permissions below
	defer leave()

	// This run answers the present members, and every wake-up so far.
	s.mu.Lock()
	members := maps.Clone(g.members)
	call := proto.CloneOf(g.call)
	g.functions = s.c.Map.FunctionsTag()
	g.created = s.c.Map.LastKeyspaceID()
	g.named = s.c.Map.LastNamed()
	mailbox.Clear(g.wake)
	s.mu.Unlock()

	// A node that is cut off may wait for ever for the module.
	timeout := time.AfterFunc(runTimeout, func() {
		members.end(&api.UnavailableError{Reason: "the view did not finish in time"})
	})
	defer timeout.Stop()

	checkErr := s.c.Checker.View(ctx, call)
	if err := cmp.Or(admitErr, checkErr); err != nil {
		authorize.CallerOf(ctx).Refused("Subscribe", err)
		return 0, err
	}

	// The error of the run is examined last, because the view's own failure is a state like any result.
	s.Runs.Add(1)
	result, at, err := s.c.Views.Run(ctx, call, s.c.Clock.Now(), read.add)
	read.spans = widen(read.spans, maxSpans)

	digest := sha256.Sum256(fmt.Appendf(nil, "%v\x00%s", err, result.GetResult()))
	resp := &locuspb.SubscribeResponse{
		Result: result, Error: api.ToProto(err), Timestamp: uint64(at), Digest: digest[:16],
	}
	st := state{resp, proto.Size(resp)}
	for _, span := range read.spans {
		st.bytes += len(span.Start) + len(span.End)
	}
	s.c.Clock.Advance(at) // so that the next run is not below this one

	// An error without a timestamp says nothing about the data. It ends the subscriptions, as does a denied access.
	s.mu.Lock()
	defer s.mu.Unlock()
	if at == 0 || errors.Is(err, api.ErrPermission) {
		if ctx.Err() == nil { // otherwise another member takes over
			members.end(err)
		}
		return 0, err
	}
	g.failed = err != nil
	for member := range members {
		mailbox.Put(member, st)
	}
	return at, nil
}

// admit waits for one of the user's turns, and then until the user's rate limits allow a run. So those limits slow
// subscriptions down instead of ending them, and only a few subscriptions poll the limits at a time. The caller must
// run the view in the returned context, and must call leave even after an error.
func (u *user) admit(ctx context.Context, rerun bool) (_ context.Context, leave func(), err error) {
	select {
	case u.turns <- struct{}{}:
	case <-ctx.Done():
		return ctx, func() {}, ctx.Err()
	}

	leave = sync.OnceFunc(func() { <-u.turns })
	ctx, err = authorize.CallerOf(ctx).AwaitRun(ctx, rerun)
	time.AfterFunc(longestTurn, leave)
	return ctx, leave, err
}
