// Package subscription runs a view again whenever something that it has read changes, and sends the new results.
//
//	subscribers --> group: run the view, publish its state, wait --> watch: what that run has read
//	(service.go)    (group.go)                                       (reads.go, tracker.go)
//	                                                                   ^
//	                                     feeds: long polls for changes, which all watches share
//
// Equal subscriptions of one user form a group. Each subscriber has a slot for the group's newest state, so a slow one
// skips states and delays nobody. The spans that a view has read never leave the nodes, because its caller may have the
// permission execute without read.
//
// A node keeps nothing that a reconnect needs: the client sends the timestamp and the digest of its last state. So a
// node that cannot run a view ends its subscriptions with an error that invites a retry elsewhere.
//
// Service.mu and tracker.mu are never held together.
package subscription

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/mailbox"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/protocol/share"
	"github.com/locuskv/locus/server/clustermap"
	"github.com/locuskv/locus/server/internal/auth/authorize"
	"github.com/locuskv/locus/server/internal/compute/procedure"
	"github.com/locuskv/locus/server/internal/compute/view"
)

// One user may have perUser subscriptions on a node. A subscription counts as one more for every unitBytes in its
// request, its result and the spans that it has read.
const perUser, unitBytes = 4096, 64 << 10

var errLeaving = &api.UnavailableError{Reason: "the node is draining or stopping"}

// Config holds the dependencies of a Service.
type Config struct {
	Checker  *authorize.Checker
	Views    *view.Runner
	Client   procedure.Client // reads the changes
	Map      *clustermap.Map
	Clock    *hlc.Clock
	Draining func() bool
}

// Service has the subscriptions of one node.
type Service struct {
	// Open counts the current subscriptions, and Runs all runs of views for them.
	Open, Runs atomic.Int64

	c       Config
	pool    *share.Pool
	tracker tracker
	serving sync.WaitGroup
	mu      struct {
		sync.Mutex
		users  map[string]*user
		closed bool
	}
}

// user has the subscriptions of one user on this node.
type user struct {
	groups map[[sha256.Size]byte]*group // by the digests of their calls
	turns  chan struct{}                // see user.admit
}

// New returns a service, which the caller must close. It does no I/O.
func New(c Config) *Service {
	s := &Service{c: c, tracker: tracker{ranges: c.Map, client: c.Client}}
	s.pool = share.NewPool(share.Limit{
		Name: "subscriptions",
		Max:  share.Each(perUser),
		Cure: "end some with locus activity end; each counts once per 64 KiB",
	})
	s.mu.users = map[string]*user{}
	s.tracker.mu.watches = map[spanID]*watch{}
	s.tracker.mu.feeds = map[string][]*feed{}
	return s
}

// Usage returns the use of the limit of subscriptions.
func (s *Service) Usage() []share.Usage { return []share.Usage{s.pool.Usage()} }

// Serve sends the states of a view to the caller of ctx, and returns why the subscription has ended.
func (s *Service) Serve(
	ctx context.Context, req *locuspb.SubscribeRequest, send func(*locuspb.SubscribeResponse) error,
) error {
	// The subscription takes units of its user's limit for its largest state so far, and returns them when it ends.
	claimant := authorize.ClaimantOf(ctx)
	var units int64
	defer func() { s.pool.Give(claimant.Owner, units) }()
	grow := func(stateBytes int) (err error) {
		size := req.Call.SizeVT() + len(req.Digest) + stateBytes
		if more := int64(1+size/unitBytes) - units; more > 0 {
			if err = s.pool.Take(claimant, more); err == nil {
				units += more
			}
		}
		return err
	}

	// The clock must pass the client's last state, so that the next state is not older (rule W11).
	clockErr := s.c.Clock.Update(hlc.Timestamp(req.After))
	limitErr := grow(0)
	if err := cmp.Or(clockErr, limitErr); err != nil {
		return err
	}

	ctx, end := context.WithCancelCause(ctx)
	defer end(nil)
	newest := make(chan state, 1)
	if err := s.join(ctx, claimant.Owner, req.Call, newest, end); err != nil {
		return err
	}

	lastDigest := req.Digest
	for first := true; ctx.Err() == nil; first = false {
		select {
		case <-ctx.Done():
		case st := <-newest:
			err := grow(st.bytes)
			if err != nil {
				return err
			}
			if !bytes.Equal(st.Digest, lastDigest) {
				err = send(st.SubscribeResponse)
			} else if first { // the client waits to hear that it is up to date
				err = send(&locuspb.SubscribeResponse{Timestamp: st.Timestamp, Digest: st.Digest})
			}
			if err != nil {
				return err
			}
			lastDigest = st.Digest
		}
	}
	return context.Cause(ctx)
}

// join makes a subscriber a member of its group until ctx ends. The group puts its states into sub, and calls end to
// end the subscription.
func (s *Service) join(
	ctx context.Context, owner string, call *locuspb.CallRequest, sub chan state, end context.CancelCauseFunc,
) error {
	// Two subscriptions are equal if their calls agree in these fields.
	call = &locuspb.CallRequest{
		Function: call.GetFunction(), Version: call.GetVersion(),
		Key: call.GetKey(), Argument: call.GetArgument(), Codec: call.GetCodec(),
	}
	name := sha256.Sum256([]byte(call.String()))

	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.closed || s.drains() {
		return errLeaving
	}

	u := cmp.Or(s.mu.users[owner], &user{
		groups: map[[sha256.Size]byte]*group{},
		turns:  make(chan struct{}, maxTurns),
	})
	g := cmp.Or(u.groups[name], &group{
		call: call, user: u, members: members{},
		lead: make(chan struct{}, 1), wake: make(chan struct{}, 1),
	})
	s.mu.users[owner] = u
	u.groups[name] = g
	g.members[sub] = end
	mailbox.Put(g.wake, struct{}{}) // a new member gets only the states of runs that begin later

	s.Open.Add(1)
	s.serving.Go(func() {
		end(s.lead(ctx, g))
		s.Open.Add(-1)

		s.mu.Lock()
		defer s.mu.Unlock()
		delete(g.members, sub)
		if len(g.members) == 0 {
			delete(u.groups, name)
		}
		if len(u.groups) == 0 {
			delete(s.mu.users, owner)
		}
	})
	return nil
}

// drains reports whether this node is draining, and another node is there to take its subscriptions.
func (s *Service) drains() bool {
	return s.c.Draining() && slices.ContainsFunc(s.c.Map.Nodes(), func(n *locuspb.NodeInfo) bool {
		return n.State == "up" && !n.Draining
	})
}

// Review acts on the changes that no feed shows. A drain ends all subscriptions, and a change of the functions runs all
// views again. A new or renamed keyspace runs the views that have failed, because they may not have found it. The node
// calls Review after each heartbeat.
func (s *Service) Review() {
	s.mu.Lock()
	defer s.mu.Unlock()

	drains := s.drains()
	m := s.c.Map
	for _, u := range s.mu.users {
		for _, g := range u.groups {
			if drains {
				g.members.end(errLeaving)
				continue
			}
			mayRecover := g.failed && (g.created != m.LastKeyspaceID() || g.named != m.LastNamed())
			if g.functions != m.FunctionsTag() || mayRecover {
				mailbox.Put(g.wake, struct{}{})
			}
		}
	}
}

// Close waits for the subscriptions, and refuses further ones. REQUIRES: their contexts have ended.
func (s *Service) Close() {
	s.mu.Lock()
	s.mu.closed = true
	s.mu.Unlock()
	s.serving.Wait()
	s.tracker.polling.Wait()
}
