// Package runmemory bounds the memory of running procedures and views.
package runmemory

import (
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

// NewPool returns a pool of which one user can have n bytes.
func NewPool(name string, n int64) *share.Pool {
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
// Also enforced in server/internal/compute/procedure/runner.go (Start).
//
// Tests: TestAccountsShareAPool, TestProcedureOutcomes.
type Account struct {
	Pool  *share.Pool
	By    share.Claimant
	Limit int64 // what one user can have of the pool
	held  atomic.Int64
}

func (a *Account) charge(key, value []byte) error {
	n := int64(recordBytes + len(key) + len(value))
	if total := a.held.Load() + n; total > a.Limit {
		return &api.LimitError{What: "memory for the reads and writes of a procedure or a view", Limit: a.Limit, Got: total}
	}
	if err := a.Pool.Take(a.By, n); err != nil {
		return err
	}
	a.held.Add(n)
	return nil
}

// Release gives back all that the account holds.
func (a *Account) Release() {
	if n := a.held.Swap(0); n > 0 {
		a.Pool.Give(a.By.Owner, n)
	}
}

// Meter returns a transaction that charges the account for the data that it reads and writes.
func (a *Account) Meter(tx txn.Tx) fulltx.Tx { return &splitReads{fulltx.Wrap(tx, a)} }

func (a *Account) Before(*fulltx.Access) error { return nil }

func (a *Account) After(access *fulltx.Access, err error) error {
	if err != nil || access.Kind == fulltx.ReadNext && !access.Found || access.Metadata {
		return err
	}
	return access.Each(func(one *fulltx.Access) error { return a.charge(one.Key, one.Value) })
}

// splitReads divides reads into several accesses, so that the hooks see each value soon after it has arrived.
type splitReads struct{ fulltx.Wrapper }

func (s *splitReads) GetMany(keys ...txn.Key) ([][]byte, error) {
	all := make([][]byte, 0, len(keys))
	for n, largest := minReads, 1; len(all) < len(keys); n = min(max(readBytes/largest, minReads), maxReads) {
		some := keys[len(all):min(len(all)+n, len(keys))]
		values, err := s.Wrapper.GetMany(some...)
		if err != nil {
			return nil, err
		}
		for _, value := range values {
			largest = max(largest, len(value))
		}
		all = append(all, values...)
	}
	return all, nil
}

func (s *splitReads) Expiry(keyspace string, key []byte) (time.Time, error) {
	if _, _, err := s.Get(keyspace, key); err != nil { // the transaction keeps the value too
		return time.Time{}, err
	}
	return s.Wrapper.Expiry(keyspace, key)
}
