package server

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/topology"
	"github.com/locuskv/locus/placement"
)

const (
	// loggedOperators is how many operators a node remembers, and how many a request gets that names no limit.
	loggedOperators = 1000
	// operatorLogWait is how long the log of the cluster waits for a node that does not answer.
	operatorLogWait = time.Second
)

// operatorLog has the last operators that this node has run, in memory. The nodes keep them and not the driver, so that
// they outlive a driver's term.
type operatorLog struct {
	store ids.StoreID

	mu struct {
		sync.Mutex
		ring   []*locuspb.LoggedOperator // entries are never changed
		oldest int                       // index in ring
	}
}

// note adds an operator that has ended. d is the descriptor from before its step, or nil.
func (l *operatorLog) note(op *locuspb.Operator, d *topology.Descriptor, refusal error) {
	entry := &locuspb.LoggedOperator{
		Time: time.Now().UnixNano(), StoreId: uint64(l.store), RangeId: op.RangeId, Step: placement.DescribeStep(op, d), Reason: op.Reason,
	}
	if refusal != nil {
		entry.Refused = refusal.Error()
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.mu.ring) < loggedOperators {
		l.mu.ring = append(l.mu.ring, entry)
		return
	}
	l.mu.ring[l.mu.oldest] = entry
	l.mu.oldest = (l.mu.oldest + 1) % loggedOperators
}

// list returns the entries that a request asks for, the oldest first.
func (l *operatorLog) list(req *locuspb.PlacementLogRequest) []*locuspb.LoggedOperator {
	l.mu.Lock()
	all := slices.Concat(l.mu.ring[l.mu.oldest:], l.mu.ring[:l.mu.oldest])
	l.mu.Unlock()
	return newestOperators(slices.DeleteFunc(all, func(e *locuspb.LoggedOperator) bool { return req.RangeId != 0 && e.RangeId != req.RangeId }), req.Limit)
}

func newestOperators(all []*locuspb.LoggedOperator, limit uint64) []*locuspb.LoggedOperator {
	keep := min(cmp.Or(limit, loggedOperators), uint64(len(all)))
	return all[len(all)-int(keep):]
}

// PlacementLog collects the operators that all nodes remember, and orders them by the nodes' wall clocks. Nodes of
// releases without such a log count as silent.
func (s *locusService) PlacementLog(ctx context.Context, req *locuspb.PlacementLogRequest) (*locuspb.PlacementLogResponse, error) {
	resp := &locuspb.PlacementLogResponse{Operators: s.n.reporter.operatorLog.list(req)}
	if forwarded(ctx) {
		return resp, nil
	}
	ctx, cancel := context.WithTimeout(ctx, operatorLogWait)
	defer cancel()
	others := slices.DeleteFunc(s.n.cmap.Nodes(), func(i *locuspb.NodeInfo) bool { return ids.StoreID(i.StoreId) == s.n.ident.StoreID })
	answers := make([]*locuspb.PlacementLogResponse, len(others))
	var wg sync.WaitGroup
	for i, other := range others {
		wg.Go(func() {
			answers[i], _ = askStore(ctx, s.n, ids.StoreID(other.StoreId), func(ctx context.Context, conn grpc.ClientConnInterface) (*locuspb.PlacementLogResponse, error) {
				return locuspb.NewLocusClient(conn).PlacementLog(ctx, req)
			})
		})
	}
	wg.Wait()
	for i, answer := range answers {
		store := others[i].StoreId
		// A node that was replaced at its address is silent, although its successor answers there.
		if answer == nil || slices.ContainsFunc(answer.Operators, func(e *locuspb.LoggedOperator) bool { return e.StoreId != store }) {
			resp.Silent = append(resp.Silent, store)
			continue
		}
		resp.Operators = append(resp.Operators, answer.Operators...)
	}
	slices.SortStableFunc(resp.Operators, func(a, b *locuspb.LoggedOperator) int { return cmp.Compare(a.Time, b.Time) })
	resp.Operators = newestOperators(resp.Operators, req.Limit)
	return resp, nil
}
