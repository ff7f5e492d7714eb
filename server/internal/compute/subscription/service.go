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
// A node keeps nothing that a reconnect needs: the client sends the timestamp and the digest of its last state. So a node
// that cannot run a view ends its subscriptions with an error that invites a retry elsewhere.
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

// One user may have perUser subscriptions on a node. Each counts once more per unitBytes of its request, result and spans.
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

type user struct {
	groups map[[sha256.Size]byte]*group // by the digests of their calls
	turns  chan struct{}                // see user.admit
}

// New returns a service, which the caller must close. It does no I/O.
func New(c Config) *Service {
	s := &Service{c: c, tracker: tracker{ranges: c.Map, client: c.Client}}
	s.pool = share.NewPool(share.Limit{Name: "subscriptions", Max: share.Each(perUser), Cure: "end some with locus activity end; each counts once per 64 KiB"})
	s.mu.users = map[string]*user{}
	s.tracker.mu.watches = map[spanID]*watch{}
	s.tracker.mu.feeds = map[string][]*feed{}
	return s
}

// Usage returns the use of the limit of subscriptions.
func (s *Service) Usage() []share.Usage { return []share.Usage{s.pool.Usage()} }

// Serve sends the states of a view to the caller of ctx, and returns why the subscription has ended.
func (s *Service) Serve(ctx context.Context, req *locuspb.SubscribeRequest, send func(*locuspb.SubscribeResponse) error) error {
	by := authorize.ClaimantOf(ctx)
	units := int64(0)
	defer func() { s.pool.Give(by.Owner, units) }()
	grow := func(size int) (err error) {
		if more := int64(1+(req.Call.SizeVT()+len(req.Digest)+size)/unitBytes) - units; more > 0 {
			if err = s.pool.Take(by, more); err == nil {
				units += more
			}
		}
		return err
	}
	if err := cmp.Or(s.c.Clock.Update(hlc.Timestamp(req.After)), grow(0)); err != nil {
		return err
	}
	ctx, end := context.WithCancelCause(ctx)
	defer end(nil)
	newest := make(chan state, 1)
	if err := s.join(ctx, by.Owner, req.Call, newest, end); err != nil {
		return err
	}
	for last, first := req.Digest, true; ctx.Err() == nil; first = false {
		select {
		case <-ctx.Done():
		case st := <-newest:
			err := grow(st.bytes)
			if err == nil && !bytes.Equal(st.Digest, last) {
				err = send(st.SubscribeResponse)
			} else if err == nil && first { // the client waits to hear that it is up to date
				err = send(&locuspb.SubscribeResponse{Timestamp: st.Timestamp, Digest: st.Digest})
			}
			last = st.Digest
			if err != nil {
				return err
			}
		}
	}
	return context.Cause(ctx)
}

// join makes a subscriber a member of its group until ctx ends.
func (s *Service) join(ctx context.Context, owner string, q *locuspb.CallRequest, sub chan state, end context.CancelCauseFunc) error {
	q = &locuspb.CallRequest{Function: q.GetFunction(), Version: q.GetVersion(), Key: q.GetKey(), Argument: q.GetArgument(), Codec: q.GetCodec()}
	name := sha256.Sum256([]byte(q.String()))
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.closed || s.drains() {
		return errLeaving
	}
	u := cmp.Or(s.mu.users[owner], &user{groups: map[[sha256.Size]byte]*group{}, turns: make(chan struct{}, maxTurns)})
	g := cmp.Or(u.groups[name], &group{call: q, user: u, lead: make(chan struct{}, 1), wake: make(chan struct{}, 1), members: members{}})
	s.mu.users[owner] = u
	u.groups[name] = g
	g.members[sub] = end
	mailbox.Put(g.wake, struct{}{})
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

// drains reports whether subscriptions should move to another node, and there is one.
func (s *Service) drains() bool {
	return s.c.Draining() && slices.ContainsFunc(s.c.Map.Nodes(), func(n *locuspb.NodeInfo) bool { return n.State == "up" && !n.Draining })
}

// Review acts on what no feed shows: a drain, a change of functions, or a new keyspace, which a view that has failed
// may have missed. The node calls it after each heartbeat.
func (s *Service) Review() {
	s.mu.Lock()
	defer s.mu.Unlock()
	drains := s.drains()
	m := s.c.Map
	for _, u := range s.mu.users {
		for _, g := range u.groups {
			if drains {
				g.members.end(errLeaving)
			} else if g.functions != m.FunctionsTag() || g.failed && (g.created != m.LastKeyspaceID() || g.named != m.LastNamed()) {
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
