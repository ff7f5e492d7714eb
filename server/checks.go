package server

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/retry"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/message"
	"github.com/locuskv/locus/internal/topology"
	"github.com/locuskv/locus/placement"
	"github.com/locuskv/locus/raftstore"
	"github.com/locuskv/locus/server/checker"
	"github.com/locuskv/locus/server/internal/member/datadir"
	"github.com/locuskv/locus/server/internal/member/heartbeat"
	"github.com/locuskv/locus/server/internal/peers/kvclient"
	"github.com/locuskv/locus/server/internal/ranges/replicas"
)

const (
	// digestTimeout bounds a request that reads a range. A large range of small records takes a minute, and it may share
	// the store's tenth of a core with those of all other nodes.
	digestTimeout = 30 * time.Minute
	// verdictTimeout bounds a request that reads nothing, or one page.
	verdictTimeout = 10 * time.Second
	// leaseholderSearch is how long CheckRange looks for the leaseholder of a range: longer than an election takes.
	leaseholderSearch = 5 * time.Second
)

// checks connects the checker of replicas to the node's store and to other nodes. It is its checker.Host.
type checks struct {
	*checker.Checker
	checker.Files
	n     *node
	store *raftstore.Store

	// asking waits for the goroutines of Ask. None is started once mu.closed is set.
	asking sync.WaitGroup
	mu     struct {
		sync.Mutex
		closed bool
	}
}

func newChecks(n *node, s *raftstore.Store) *checks {
	c := &checks{n: n, store: s, Files: checker.Files{Dir: n.dir.File(datadir.DamageDir), UserKey: n.userKey}}
	c.Checker = checker.New(checker.Options{Store: n.ident.StoreID, Host: c, Now: n.executor.Elapsed, Period: n.o.CheckPeriod, Logger: n.log})
	return c
}

// run checks the ranges that are due until ctx ends, and then waits for the requests under way.
func (c *checks) run(ctx context.Context) {
	for retry.Sleep(ctx, c.Tick(c.n.cmap.Nodes())) == nil {
	}
	c.mu.Lock()
	c.mu.closed = true
	c.mu.Unlock()
	c.asking.Wait()
}

// info returns what the node tells the placement driver.
func (c *checks) info() *locuspb.Checks {
	info := c.State()
	info.Damaged = c.store.Damaged()
	return info
}

// Ranges implements checker.Host.
func (c *checks) Ranges() []checker.Range { return checkedRanges(c.store.Ranges()) }

// RangesAfter implements checker.Pager.
func (c *checks) RangesAfter(after ids.RangeID) ([]checker.Range, ids.RangeID) {
	page, next := replicas.Page(c.store, after)
	return checkedRanges(page), next
}

func checkedRanges(all []raftstore.RangeInfo) []checker.Range {
	out := make([]checker.Range, len(all))
	for i := range all {
		out[i] = checker.Range{Descriptor: all[i].Descriptor, Leaseholder: all[i].Leaseholder}
	}
	return out
}

// ClosedTimestamp implements checker.Host.
func (c *checks) ClosedTimestamp(id ids.RangeID, above hlc.Timestamp, done func(*topology.Descriptor, hlc.Timestamp, error)) {
	c.store.ClosedTimestamp(id, above, done)
}

// Ask implements checker.Host. A check has one request under way for each voter.
func (c *checks) Ask(store ids.StoreID, req *locuspb.DigestRangeRequest, done func(*locuspb.DigestRangeResponse, error)) {
	c.mu.Lock()
	closed := c.mu.closed
	if !closed {
		c.asking.Go(func() { done(c.ask(store, req)) })
	}
	c.mu.Unlock()
	if closed {
		done(nil, errors.New("the node is stopping"))
	}
}

func (c *checks) ask(store ids.StoreID, req *locuspb.DigestRangeRequest) (*locuspb.DigestRangeResponse, error) {
	timeout := verdictTimeout
	if req.Kind == locuspb.DigestRangeRequest_SUM || req.Kind == locuspb.DigestRangeRequest_PARTS {
		timeout = digestTimeout
	}
	ctx, cancel := context.WithTimeout(c.n.background, timeout)
	defer cancel()
	if store == c.n.ident.StoreID {
		return c.digest(ctx, req)
	}
	return askStore(ctx, c.n, store, func(ctx context.Context, conn grpc.ClientConnInterface) (*locuspb.DigestRangeResponse, error) {
		resp, err := locuspb.NewNodeClient(conn).DigestRange(ctx, req)
		if status.Code(err) == codes.Unimplemented {
			return nil, errChecksUnknown
		}
		return resp, err
	})
}

var errChecksUnknown = errors.New("its node runs an earlier release, which does not compare replicas")

// digest passes a request to this node's store.
func (c *checks) digest(ctx context.Context, req *locuspb.DigestRangeRequest) (*locuspb.DigestRangeResponse, error) {
	resp, err := placement.Await(ctx, func(done func(*locuspb.DigestRangeResponse, error)) {
		context.AfterFunc(ctx, c.store.DigestRange(req, done))
	})
	if err == nil && resp.Damaged && req.Kind == locuspb.DigestRangeRequest_VERDICT {
		c.n.reporter.Refresh()
	}
	return resp, err
}

// userKey returns the keyspace and the user's key for a global key.
func (n *node) userKey(global []byte) (keyspace string, key []byte, ok bool) {
	id, ok := keys.KeyspaceOf(global)
	if !ok {
		return "", nil, false
	}
	layout, ok := n.cmap.Layout(id)
	if !ok {
		return "", nil, false
	}
	key, err := layout.Decode(global)
	return n.cmap.NameOf(id), key, err == nil
}

func (s *nodeService) DigestRange(ctx context.Context, req *locuspb.DigestRangeRequest) (*locuspb.DigestRangeResponse, error) {
	resp, err := s.n.checks.digest(ctx, req)
	if err == nil {
		s.n.checks.Told(req)
	}
	return resp, err
}

// CheckRange compares the replicas of a range on the node of its leaseholder. If none answers, the range is unchecked.
func (s *locusService) CheckRange(ctx context.Context, req *locuspb.CheckRangeRequest) (*locuspb.CheckRangeResponse, error) {
	id := ids.RangeID(req.RangeId)
	if _, known := s.n.leaderOf(id); !known && !heartbeat.Forwarded(ctx) {
		s.n.reporter.AwaitReport(ctx, announceWait) // it may have been split off a moment ago
		if _, known = s.n.leaderOf(id); !known {
			return nil, &api.InvalidArgumentError{Reason: fmt.Sprintf("the cluster has no range %d", id)}
		}
	}
	for backoff, began := kvclient.NewBackoff(), time.Now(); ; {
		resp, err := s.n.checkOnLeaseholder(ctx, req)
		switch {
		case errors.Is(err, errChecksUnknown):
			return &locuspb.CheckRangeResponse{Reason: "the leaseholder can't check it: " + err.Error()}, nil
		case err == nil || heartbeat.Forwarded(ctx) || !message.Retryable(err):
			return resp, err
		case time.Since(began) >= leaseholderSearch:
			return &locuspb.CheckRangeResponse{Reason: fmt.Sprintf("no leaseholder answers (%v)", err)}, nil
		}
		if err := backoff.Wait(ctx); err != nil {
			return nil, err
		}
	}
}

// leaderOf returns the store that probably leads a range, or 0, and whether this node knows of the range.
func (n *node) leaderOf(id ids.RangeID) (ids.StoreID, bool) {
	info, here := n.store.Range(id)
	if here && info.Leader != 0 {
		return info.Leader, true
	}
	route, known := n.cmap.Range(id)
	return route.Leaseholder, known || here
}

// checkOnLeaseholder runs a check here, or passes the request on once.
func (n *node) checkOnLeaseholder(ctx context.Context, req *locuspb.CheckRangeRequest) (*locuspb.CheckRangeResponse, error) {
	id := ids.RangeID(req.RangeId)
	if info, ok := n.store.Range(id); ok && info.Leaseholder {
		return placement.Await(ctx, func(done func(*locuspb.CheckRangeResponse, error)) {
			n.checks.Check(id, func(resp *locuspb.CheckRangeResponse) { done(resp, nil) })
		})
	}
	leader, _ := n.leaderOf(id)
	if leader == 0 || leader == n.ident.StoreID || heartbeat.Forwarded(ctx) {
		return nil, &api.UnavailableError{Reason: fmt.Sprintf("store %d knows no leaseholder of range %d", n.ident.StoreID, id)}
	}
	return askStore(ctx, n, leader, func(ctx context.Context, conn grpc.ClientConnInterface) (*locuspb.CheckRangeResponse, error) {
		resp, err := locuspb.NewLocusClient(conn).CheckRange(ctx, req)
		if status.Code(err) == codes.Unimplemented {
			return nil, errChecksUnknown
		}
		return resp, err
	})
}
