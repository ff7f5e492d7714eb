package procedure

import (
	"iter"
	"sync/atomic"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/protocol/share"
	"github.com/locuskv/locus/internal/structures/fulltx"
	"github.com/locuskv/locus/txn"
)

const (
	// recordBytes estimates what a transaction keeps for a read or a write, besides its key and value.
	recordBytes = 128
	// Values are charged only when they have arrived, so GetMany fetches minReads at a time, or up to maxReads if the
	// largest value so far suggests that they fit into readBytes.
	minReads, maxReads = 32, 256
	readBytes          = 1 << 20
)

// memoryPool returns a pool of which one user can have n bytes.
func memoryPool(name string, n int64) *share.Pool {
	return share.NewPool(share.Limit{Name: name, Max: share.Each(n), RetryAfter: 20 * time.Millisecond})
}

// account is the share of a memory pool that one run holds.
//
// Rule T26: Procedures never wait for memory.
// A quarter of a node's memory for procedures is for stacks and arguments, and the rest for the records that runs read
// and write. A call that finds no room releases what it holds, and its client retries. A run that would not fit even
// alone fails with a limit error. Reads are charged when they arrive, in batches of up to 256.
//
// Without it: calls that wait for a reserved key hold the memory that its holder needs in order to finish.
//
// Also enforced in runner.go (Start).
//
// Tests: TestAccountsShareAPool, TestProcedureOutcomes.
type account struct {
	pool  *share.Pool
	by    share.Claimant
	limit int64 // what one user can have of the pool
	held  atomic.Int64
}

func (a *account) charge(key, value []byte) error {
	n := int64(recordBytes + len(key) + len(value))
	if total := a.held.Load() + n; total > a.limit {
		return &api.LimitError{What: "memory for the reads and writes of a procedure", Limit: a.limit, Got: total}
	}
	if err := a.pool.Take(a.by, n); err != nil {
		return err
	}
	a.held.Add(n)
	return nil
}

func (a *account) release() {
	if n := a.held.Swap(0); n > 0 {
		a.pool.Give(a.by.Owner, n)
	}
}

// meteredTx charges an account for the data that a transaction reads and writes.
type meteredTx struct {
	tx fulltx.Tx
	*account
}

func (m meteredTx) Get(keyspace string, key []byte) ([]byte, bool, error) {
	value, found, err := m.tx.Get(keyspace, key)
	return value, found, m.after(err, key, value)
}

func (m meteredTx) GetForUpdate(keyspace string, key []byte) ([]byte, bool, error) {
	value, found, err := m.tx.GetForUpdate(keyspace, key)
	return value, found, m.after(err, key, value)
}

func (m meteredTx) GetMany(keys ...txn.Key) ([][]byte, error) {
	all := make([][]byte, 0, len(keys))
	for n, largest := minReads, 1; len(all) < len(keys); n = min(max(readBytes/largest, minReads), maxReads) {
		some := keys[len(all):min(len(all)+n, len(keys))]
		values, err := m.tx.GetMany(some...)
		for i, value := range values {
			err, largest = m.after(err, some[i].Key, value), max(largest, len(value))
		}
		if err != nil {
			return nil, err
		}
		all = append(all, values...)
	}
	return all, nil
}

func (m meteredTx) Scan(keyspace string, span txn.Span) iter.Seq2[txn.Record, error] {
	return func(yield func(txn.Record, error) bool) {
		for r, err := range m.tx.Scan(keyspace, span) {
			if err = m.after(err, r.Key, r.Value); !yield(r, err) || err != nil {
				return
			}
		}
	}
}

func (m meteredTx) Put(keyspace string, key, value []byte) error {
	return m.after(m.tx.Put(keyspace, key, value), key, value)
}

func (m meteredTx) Add(keyspace string, key []byte, n int64) error {
	return m.after(m.tx.Add(keyspace, key, n), key, nil)
}

func (m meteredTx) Delete(keyspace string, key []byte) error {
	return m.after(m.tx.Delete(keyspace, key), key, nil)
}

func (m meteredTx) Write(w txn.Write) error { return m.after(m.tx.Write(w), w.Key, w.Value) }

func (m meteredTx) Expiry(keyspace string, key []byte) (time.Time, error) {
	if _, _, err := m.Get(keyspace, key); err != nil { // the transaction keeps the value too
		return time.Time{}, err
	}
	return m.tx.Expiry(keyspace, key)
}

func (m meteredTx) Send(sent txn.Message) error {
	return m.after(m.tx.Send(sent), sent.Key, sent.Argument)
}

// after charges for an operation unless it has failed with err.
func (m meteredTx) after(err error, key, value []byte) error {
	if err != nil {
		return err
	}
	return m.charge(key, value)
}
