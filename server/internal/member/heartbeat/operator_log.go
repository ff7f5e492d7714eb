package heartbeat

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/topology"
	"github.com/locuskv/locus/placement"
)

// loggedOperators is how many operators a node keeps, and the default limit of a request.
const loggedOperators = 1000

// OperatorLog has the last operators that this node has run, in memory. The nodes keep them and not the driver, so that
// they outlive a driver's term.
type OperatorLog struct {
	store ids.StoreID

	mu struct {
		sync.Mutex
		ring   []*locuspb.LoggedOperator // entries are never changed
		oldest int                       // index in ring
	}
}

// Add adds an operator that has ended. d is the descriptor from before its step, or nil.
func (l *OperatorLog) Add(op *locuspb.Operator, d *topology.Descriptor, refusal error) {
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

// List returns the entries that a request asks for, the oldest first.
func (l *OperatorLog) List(req *locuspb.PlacementLogRequest) []*locuspb.LoggedOperator {
	l.mu.Lock()
	all := slices.Concat(l.mu.ring[l.mu.oldest:], l.mu.ring[:l.mu.oldest])
	l.mu.Unlock()
	return NewestOperators(slices.DeleteFunc(all, func(e *locuspb.LoggedOperator) bool { return req.RangeId != 0 && e.RangeId != req.RangeId }), req.Limit)
}

func NewestOperators(all []*locuspb.LoggedOperator, limit uint64) []*locuspb.LoggedOperator {
	keep := min(cmp.Or(limit, loggedOperators), uint64(len(all)))
	return all[len(all)-int(keep):]
}
