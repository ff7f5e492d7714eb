package procedure

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/protocol/share"
	"github.com/locuskv/locus/internal/structures/fulltx"
	"github.com/locuskv/locus/txn"
)

const (
	// CallBytes estimates the memory of a call besides its data, which is mostly its goroutine's stack.
	CallBytes = 32 << 10
	// recordBytes estimates what a transaction keeps for a read or a write, besides its key and value.
	recordBytes = 128
	// Values are charged only when they have arrived, so GetMany fetches minReads at a time, or up to maxReads if the
	// largest value so far suggests that they fit into readBytes.
	minReads, maxReads = 32, 256
	readBytes          = 1 << 20
)

// ErrStopping refuses a call after Close.
var ErrStopping error = &api.UnavailableError{Reason: "the node is stopping"}

// Calls are the running calls of one kind of function.
type Calls struct {
	bytes        int64
	stacks, data *share.Pool
	running      sync.WaitGroup
	mu           sync.Mutex // keeps running from growing once life has ended
	life         context.Context
	stop         context.CancelFunc
}

// NewCalls returns room for calls that together use some bytes. kind is a plural noun.
func NewCalls(kind string, bytes int64) *Calls {
	c := &Calls{
		bytes:  bytes,
		stacks: memoryPool("bytes of running "+kind, bytes/4),
		data:   memoryPool("bytes of the records of "+kind, bytes*3/4),
	}
	c.life, c.stop = context.WithCancel(context.Background())
	return c
}

// Begin admits a call, and returns its context, which Close cancels. Unless there is an error, the caller must call end.
func (c *Calls) Begin(ctx context.Context, by share.Claimant, argument []byte) (_ context.Context, end func(), _ error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.life.Err() != nil {
		return nil, nil, ErrStopping
	}

	// A call with a huge argument still fits if it is alone.
	size := min(CallBytes+int64(len(argument)), c.bytes/4)
	if err := c.stacks.Take(by, size); err != nil {
		return nil, nil, err
	}
	c.running.Add(1)

	ctx, cancel := context.WithCancel(ctx)
	forget := context.AfterFunc(c.life, cancel)
	return ctx, func() {
		forget()
		cancel()
		c.stacks.Give(by.Owner, size)
		c.running.Done()
	}, nil
}

// Account returns an empty account for the records of a call.
func (c *Calls) Account(by share.Claimant) Account {
	return Account{pool: c.data, by: by, limit: c.bytes * 3 / 4}
}

// Usage returns the use of the memory.
func (c *Calls) Usage() []share.Usage { return []share.Usage{c.stacks.Usage(), c.data.Usage()} }

// Close cancels all calls, and waits for them.
func (c *Calls) Close() {
	c.mu.Lock()
	c.stop()
	c.mu.Unlock()
	c.running.Wait()
}

// memoryPool returns a pool of which one user can have n bytes.
func memoryPool(name string, n int64) *share.Pool {
	return share.NewPool(share.Limit{Name: name, Max: share.Each(n), RetryAfter: 20 * time.Millisecond})
}

// Account is the share of a memory pool that one run holds.
//
// Rule T26: Procedures never wait for memory.
// A quarter of a node's memory for procedures is for stacks and arguments, and the rest for the records that runs read
// and write. A call that finds no room releases what it holds, and its client retries. A run that would not fit even
// alone fails with a limit error. Reads are charged when they arrive, in batches of up to 256.
//
// Without it: calls that wait for a reserved key hold the memory that its holder needs in order to finish.
//
// Tests: TestAccountsShareAPool, TestProcedureOutcomes.
type Account struct {
	pool  *share.Pool
	by    share.Claimant
	limit int64 // what one user can have of the pool
	held  atomic.Int64
}

func (a *Account) charge(key, value []byte) error {
	n := int64(recordBytes + len(key) + len(value))
	if total := a.held.Load() + n; total > a.limit {
		const what = "memory for the reads and writes of a procedure or a view"
		return &api.LimitError{What: what, Limit: a.limit, Got: total}
	}

	if err := a.pool.Take(a.by, n); err != nil {
		return err
	}
	a.held.Add(n)
	return nil
}

// Release gives back all that the account holds.
func (a *Account) Release() {
	if n := a.held.Swap(0); n > 0 {
		a.pool.Give(a.by.Owner, n)
	}
}

// Meter returns a transaction that charges the account for the data that it reads and writes.
func (a *Account) Meter(tx txn.Tx) fulltx.Tx { return &splitReads{fulltx.Wrap(tx, a)} }

// Before implements fulltx.Hooks.
func (a *Account) Before(*fulltx.Access) error { return nil }

// After implements fulltx.Hooks.
func (a *Account) After(access *fulltx.Access, err error) error {
	endOfScan := access.Kind == fulltx.ReadNext && !access.Found
	if err != nil || endOfScan || access.Metadata {
		return err
	}
	return access.Each(func(one *fulltx.Access) error { return a.charge(one.Key, one.Value) })
}

// splitReads divides reads into several accesses, so that the hooks see each value soon after it has arrived.
type splitReads struct{ fulltx.Wrapper }

func (s *splitReads) GetMany(keys ...txn.Key) ([][]byte, error) {
	all := make([][]byte, 0, len(keys))
	n := minReads
	largest := 1
	for len(all) < len(keys) {
		some := keys[len(all):min(len(all)+n, len(keys))]
		values, err := s.Wrapper.GetMany(some...)
		if err != nil {
			return nil, err
		}
		all = append(all, values...)

		// The next values are probably no larger than those so far.
		for _, value := range values {
			largest = max(largest, len(value))
		}
		n = min(max(readBytes/largest, minReads), maxReads)
	}
	return all, nil
}

func (s *splitReads) Expiry(keyspace string, key []byte) (time.Time, error) {
	if _, _, err := s.Get(keyspace, key); err != nil { // the transaction keeps the value too
		return time.Time{}, err
	}
	return s.Wrapper.Expiry(keyspace, key)
}
