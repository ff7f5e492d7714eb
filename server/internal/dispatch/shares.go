package dispatch

import (
	"context"
	"time"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/protocol/message"
	"github.com/locuskv/locus/internal/protocol/share"
	"github.com/locuskv/locus/raftstore"
	"github.com/locuskv/locus/server/internal/auth/authorize"
)

const (
	// While fewer than fewRequests are under way on a node, reads, calls and writes below smallWrite are not counted.
	// Together they take a small part of each limit, and counting would slow every put.
	fewRequests = 2048
	smallWrite  = 2 << 10
	// userReads bounds the gets and scans of one user, which take about 2 kB each while they wait for a worker. It is
	// more than the streams can have that stall without being disconnected (package unsent).
	userReads = 16 * StreamRequests
	// A stream with at most fewReads requests needs no share, so the user's other clients cannot shut it out.
	fewReads = 8
	// sharePause is how long a client waits after it was refused for lack of a share.
	sharePause = 20 * time.Millisecond
)

// shares divides the store's limits on requests under way between the users (rule U24). The store itself knows no
// users, and refuses everybody at its limits.
type shares struct {
	reads, writeBytes, calls, optimistic, transactions, taskWaits, watchBytes *share.Pool

	claimant func(context.Context) share.Claimant
}

func newShares(c Config) *shares {
	pool := func(name string, most int64) *share.Pool {
		return share.NewPool(share.Limit{Name: name, Max: most, RetryAfter: sharePause})
	}
	return &shares{
		claimant:     authorize.ClaimantOf,
		reads:        pool("reads under way", share.Each(userReads)),
		writeBytes:   pool("bytes of writes under way", c.CommandBytes),
		calls:        pool("calls under way", raftstore.MaxReadCalls),
		optimistic:   pool("optimistic calls under way", raftstore.MaxOptimisticCalls),
		transactions: pool("commits under way", raftstore.MaxTransactions),
		taskWaits:    pool("waits for tasks", raftstore.MaxTaskWaiters),
		watchBytes:   pool("bytes of waiting watches", c.WatchBytes),
	}
}

// Usage returns the use of the limits on requests under way.
func (d *Dispatcher) Usage() []share.Usage {
	s := d.shares
	return []share.Usage{
		s.reads.Usage(), s.writeBytes.Usage(), s.calls.Usage(), s.optimistic.Usage(), s.transactions.Usage(),
		s.taskWaits.Usage(), s.watchBytes.Usage(),
	}
}

// admit takes the shares that a client's request needs while underWay others are running. It returns done, extended
// to give the shares back. The caller calls it also after an error.
func (s *shares) admit(ctx context.Context, req *locuspb.Request, underWay int64, done func(*locuspb.Response)) (func(*locuspb.Response), error) {
	var counted *share.Pool
	switch op := req.Op.(type) {
	case *locuspb.Request_Write, *locuspb.Request_Procedure:
	case *locuspb.Request_Transact, *locuspb.Request_TransactAdds, *locuspb.Request_TransactSends:
		counted = s.transactions
	case *locuspb.Request_Call:
		if op.Call.GetOptimistic() {
			counted = s.optimistic
		} else if underWay >= fewRequests {
			counted = s.calls
		}
	default:
		return done, nil
	}
	var err error
	if counted != nil {
		done, err = s.take(ctx, counted, 1, done)
	}
	if size := requestSize(req); err == nil && (size >= smallWrite || underWay >= fewRequests) {
		done, err = s.take(ctx, s.writeBytes, int64(size), done)
	}
	return done, err
}

// admitWait takes a share for a request that waits for a task. If there is none, the request loses its time to wait.
func (s *shares) admitWait(ctx context.Context, req *locuspb.Request, done func(*locuspb.Response)) func(*locuspb.Response) {
	if message.Wait(req) == 0 {
		return done
	}
	done, err := s.take(ctx, s.taskWaits, 1, done)
	if err != nil {
		req.GetTask().WaitMs = 0
	}
	return done
}

func (s *shares) take(ctx context.Context, p *share.Pool, n int64, done func(*locuspb.Response)) (func(*locuspb.Response), error) {
	by := s.claimant(ctx)
	if err := p.Take(by, n); err != nil {
		return done, err
	}
	return func(resp *locuspb.Response) {
		p.Give(by.Owner, n)
		done(resp)
	}, nil
}
