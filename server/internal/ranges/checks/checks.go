// Package checks runs the comparison of replicas on a node. Package checker decides what to compare and judges the
// results. This package connects it to the store and to other nodes, and implements the RPCs.
package checks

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
	"github.com/locuskv/locus/internal/protocol/message"
	"github.com/locuskv/locus/internal/topology"
	"github.com/locuskv/locus/placement"
	"github.com/locuskv/locus/raftstore"
	"github.com/locuskv/locus/server/checker"
	"github.com/locuskv/locus/server/clustermap"
	"github.com/locuskv/locus/server/internal/member/heartbeat"
	"github.com/locuskv/locus/server/internal/peers/leaseholder"
	"github.com/locuskv/locus/server/internal/ranges/replicas"
)

const (
	// digestTimeout bounds a request that reads a range. A large range of small records takes a minute. A store
	// spends a tenth of a core on digests, and the request may share that with the requests of all other nodes.
	digestTimeout = 30 * time.Minute
	// verdictTimeout bounds a request that reads nothing, or one page.
	verdictTimeout = 10 * time.Second
	// leaseholderSearch is how long CheckRange looks for the leaseholder of a range: longer than an election takes.
	leaseholderSearch = 5 * time.Second
	// mapWait bounds the wait for a heartbeat that brings a newer map. There may be no driver to answer it.
	mapWait = 200 * time.Millisecond
)

// Config holds the dependencies of a Host.
type Config struct {
	checker.Files
	Store    *raftstore.Store
	Map      *clustermap.Map
	Finder   *heartbeat.Finder
	Reporter *heartbeat.Reporter
}

// Host runs a node's checker, and is its checker.Host.
type Host struct {
	*checker.Checker
	Config
	self ids.StoreID
	life context.Context

	// asking waits for the goroutines of Ask. None is started once mu.closed is set.
	asking sync.WaitGroup
	mu     struct {
		sync.Mutex
		closed bool
	}
}

// New creates a checker with the options o, and sets their Host. The checker's requests are canceled when life ends.
func New(life context.Context, c Config, o checker.Options) *Host {
	h := &Host{Config: c, self: o.Store, life: life}
	o.Host = h
	h.Checker = checker.New(o)
	return h
}

// Run checks the ranges that are due until ctx ends, and then waits for the requests under way.
func (h *Host) Run(ctx context.Context) {
	for {
		pause := h.Tick(h.Map.Nodes())
		if retry.Sleep(ctx, pause) != nil {
			break
		}
	}

	h.mu.Lock()
	h.mu.closed = true
	h.mu.Unlock()
	h.asking.Wait()
}

// Info returns what the node tells the placement driver.
func (h *Host) Info() *locuspb.Checks {
	info := h.State()
	info.Damaged = h.Store.Damaged()
	return info
}

// Ranges implements checker.Host.
func (h *Host) Ranges() []checker.Range { return checkedRanges(h.Store.Ranges()) }

// RangesAfter implements checker.Pager.
func (h *Host) RangesAfter(after ids.RangeID) ([]checker.Range, ids.RangeID) {
	page, next := replicas.Page(h.Store, after)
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
func (h *Host) ClosedTimestamp(
	id ids.RangeID, above hlc.Timestamp, done func(*topology.Descriptor, hlc.Timestamp, error),
) {
	h.Store.ClosedTimestamp(id, above, done)
}

// Ask implements checker.Host. A check has one request under way for each voter.
func (h *Host) Ask(store ids.StoreID, req *locuspb.DigestRangeRequest, done func(*locuspb.DigestRangeResponse, error)) {
	h.mu.Lock()
	closed := h.mu.closed
	if !closed {
		h.asking.Go(func() { done(h.ask(store, req)) })
	}
	h.mu.Unlock()
	if closed {
		done(nil, errors.New("the node is stopping"))
	}
}

func (h *Host) ask(store ids.StoreID, req *locuspb.DigestRangeRequest) (*locuspb.DigestRangeResponse, error) {
	timeout := verdictTimeout
	if req.Kind == locuspb.DigestRangeRequest_SUM || req.Kind == locuspb.DigestRangeRequest_PARTS {
		timeout = digestTimeout
	}
	ctx, cancel := context.WithTimeout(h.life, timeout)
	defer cancel()

	if store == h.self {
		return h.digest(ctx, req)
	}
	return heartbeat.AskStore(ctx, h.Finder, store,
		func(ctx context.Context, conn grpc.ClientConnInterface) (*locuspb.DigestRangeResponse, error) {
			resp, err := locuspb.NewNodeClient(conn).DigestRange(ctx, req)
			if status.Code(err) == codes.Unimplemented {
				return nil, errChecksUnknown
			}
			return resp, err
		})
}

var errChecksUnknown = errors.New("its node runs an earlier release, which does not compare replicas")

// digest passes a request to this node's store.
func (h *Host) digest(ctx context.Context, req *locuspb.DigestRangeRequest) (*locuspb.DigestRangeResponse, error) {
	resp, err := placement.Await(ctx, func(done func(*locuspb.DigestRangeResponse, error)) {
		cancel := h.Store.DigestRange(req, done)
		context.AfterFunc(ctx, cancel)
	})
	if err == nil && resp.Damaged && req.Kind == locuspb.DigestRangeRequest_VERDICT {
		h.Reporter.Refresh() // so that the placement driver hears of the damage at once
	}
	return resp, err
}

// DigestRange answers a request of another node's checker.
func (h *Host) DigestRange(ctx context.Context, req *locuspb.DigestRangeRequest) (*locuspb.DigestRangeResponse, error) {
	resp, err := h.digest(ctx, req)
	if err == nil {
		h.Told(req)
	}
	return resp, err
}

// CheckRange compares the replicas of a range on the node of its leaseholder. If none answers, the range is unchecked.
func (h *Host) CheckRange(ctx context.Context, req *locuspb.CheckRangeRequest) (*locuspb.CheckRangeResponse, error) {
	if heartbeat.Forwarded(ctx) {
		return h.checkOnLeaseholder(ctx, req)
	}

	id := ids.RangeID(req.RangeId)
	if _, known := h.leaderOf(id); !known {
		h.Reporter.AwaitReport(ctx, mapWait) // it may have been split off a moment ago
		if _, known = h.leaderOf(id); !known {
			return nil, &api.InvalidArgumentError{Reason: fmt.Sprintf("the cluster has no range %d", id)}
		}
	}

	search := leaseholder.Search{Deadline: time.Now().Add(leaseholderSearch)}
	var resp *locuspb.CheckRangeResponse
	err := search.Run(ctx, func() (err error) {
		resp, err = h.checkOnLeaseholder(ctx, req)
		return err
	})
	switch {
	case errors.Is(err, errChecksUnknown):
		return &locuspb.CheckRangeResponse{Reason: "the leaseholder can't check it: " + err.Error()}, nil
	case !message.Retryable(err):
		return resp, err
	case ctx.Err() != nil:
		return nil, ctx.Err()
	}
	return &locuspb.CheckRangeResponse{Reason: fmt.Sprintf("no leaseholder answers (%v)", err)}, nil
}

// leaderOf returns the store that probably leads a range, or 0, and whether this node knows of the range.
func (h *Host) leaderOf(id ids.RangeID) (ids.StoreID, bool) {
	info, here := h.Store.Range(id)
	if here && info.Leader != 0 {
		return info.Leader, true
	}
	route, known := h.Map.Range(id)
	return route.Leaseholder, known || here
}

// checkOnLeaseholder runs a check here if this store is the leaseholder. Otherwise it forwards the request to the
// probable leader, unless the request has been forwarded already.
func (h *Host) checkOnLeaseholder(
	ctx context.Context, req *locuspb.CheckRangeRequest,
) (*locuspb.CheckRangeResponse, error) {
	id := ids.RangeID(req.RangeId)
	if info, ok := h.Store.Range(id); ok && info.Leaseholder {
		return placement.Await(ctx, func(done func(*locuspb.CheckRangeResponse, error)) {
			h.Check(id, func(resp *locuspb.CheckRangeResponse) { done(resp, nil) })
		})
	}

	leader, _ := h.leaderOf(id)
	if leader == 0 || leader == h.self || heartbeat.Forwarded(ctx) {
		return nil, &api.UnavailableError{Reason: fmt.Sprintf("store %d knows no leaseholder of range %d", h.self, id)}
	}
	return heartbeat.AskStore(ctx, h.Finder, leader,
		func(ctx context.Context, conn grpc.ClientConnInterface) (*locuspb.CheckRangeResponse, error) {
			resp, err := locuspb.NewLocusClient(conn).CheckRange(ctx, req)
			if status.Code(err) == codes.Unimplemented {
				return nil, errChecksUnknown
			}
			return resp, err
		})
}
