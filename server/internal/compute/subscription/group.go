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
	// After a run, a group rests for as long as that took, within these bounds.
	leastRest, longestRest = 20 * time.Millisecond, time.Second
	// A user has maxTurns runs at a time. One stops counting after longestTurn, because it may wait for an unavailable range.
	maxTurns, longestTurn = 32, 250 * time.Millisecond
	runTimeout            = 30 * time.Second
)

// group has the equal subscriptions of one user. One member at a time runs the view for all, with its own credential.
//
// Rule W11: The states of a subscription never go back in time.
// A run is fresh, and not below the node's clock, which has passed the previous run and each member's last state. Only the
// members that had joined before it began get its state.
//
// Without it: a client writes, subscribes, and gets the result of a shared run that began before its write.
//
// Tests: in internal/suites/compute, TestW11ALateSubscriber.
type group struct {
	call *locuspb.CallRequest
	user *user
	lead chan struct{} // of capacity 1: a member runs the view
	wake chan struct{} // of capacity 1: a run is due; its senders hold Service.mu

	// Service.mu guards these.
	members   members
	functions uint64 // with created and named, the state of the node's map before the last run
	created   ids.KeyspaceID
	named     hlc.Timestamp
	failed    bool // the last state is an error; only the member that runs the view writes it
}

type state struct {
	*locuspb.SubscribeResponse
	bytes int // with the spans that were read
}

// members has the mailbox of each subscriber, and the function that ends it.
type members map[chan state]context.CancelCauseFunc

func (m members) end(why error) {
	for _, end := range m {
		end(why)
	}
}

// lead waits until no other member runs the view, and then runs it whenever that is due. It returns why the member ends.
func (s *Service) lead(ctx context.Context, g *group) error {
	select {
	case g.lead <- struct{}{}:
		defer func() { <-g.lead }()
	case <-ctx.Done():
	}
	w := s.tracker.watch(nil, 0)
	defer func() { s.tracker.release(w) }()
	afterFailure := retry.Backoff{First: time.Second, Longest: 10 * time.Minute}
	for rerun := false; ctx.Err() == nil; rerun = true {
		began := time.Now()
		read := &reads{expires: hlc.Max}
		at, err := s.run(ctx, g, rerun, read)
		if err != nil {
			return err
		}
		previous := w
		w = s.tracker.watch(read.spans, at)
		s.tracker.release(previous)
		_ = retry.Sleep(ctx, min(max(time.Since(began), leastRest), longestRest)) // the loop ends with ctx
		valid := read.expires.AddMillis(1).Sub(s.c.Clock.Now())
		if g.failed { // the cause may pass without a write, as does a limit of time on a busy machine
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

// run runs the view once, and publishes its state.
func (s *Service) run(ctx context.Context, g *group, rerun bool, read *reads) (hlc.Timestamp, error) {
	ctx, leave, err := g.user.admit(ctx, rerun)
	defer leave()
	s.mu.Lock()
	members, call := maps.Clone(g.members), proto.CloneOf(g.call)
	g.functions = s.c.Map.FunctionsTag()
	g.created = s.c.Map.LastKeyspaceID()
	g.named = s.c.Map.LastNamed()
	mailbox.Clear(g.wake)
	s.mu.Unlock()
	// A node that is cut off may wait for ever for the module.
	defer time.AfterFunc(runTimeout, func() { members.end(&api.UnavailableError{Reason: "the view did not finish in time"}) }).Stop()
	if err := cmp.Or(err, s.c.Checker.View(ctx, call)); err != nil {
		authorize.CallerOf(ctx).Refused("Subscribe", err)
		return 0, err
	}
	s.Runs.Add(1)
	result, at, err := s.c.Views.Run(ctx, call, s.c.Clock.Now(), read.add)
	read.spans = widen(read.spans, maxSpans)
	digest := sha256.Sum256(fmt.Appendf(nil, "%v\x00%s", err, result.GetResult()))
	m := &locuspb.SubscribeResponse{Result: result, Error: api.ToProto(err), Timestamp: uint64(at), Digest: digest[:16]}
	st := state{m, proto.Size(m)}
	for _, span := range read.spans {
		st.bytes += len(span.Start) + len(span.End)
	}
	s.c.Clock.Advance(at)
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

// admit waits for a turn, and then until the user's limits allow a run. So those limits slow subscriptions down, and only
// a few of them ask at a time. The caller must run the view in the returned context, and call leave in any case.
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
