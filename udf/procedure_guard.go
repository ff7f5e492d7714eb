package udf

import (
	"iter"
	"sync"
	"time"

	"github.com/locuskv/locus/internal/structures/fulltx"
	"github.com/locuskv/locus/internal/structures/undolog"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf/internal/shape"
)

// ProcedureGuard is the Guard of one run of a procedure. It enforces the procedure's keyspaces, prefixes and limits, and
// fails all accesses after the first error or after End. It is safe for concurrent use.
//
// Invariant: I13. A denied access never reaches the transaction.
type ProcedureGuard struct {
	tx    fulltx.Tx
	rules Guard        // checks prefixes and limits; it has no store
	undo  *undolog.Log // a pointer, so that the type stays comparable

	mu     sync.Mutex // guards the fields below, and serializes the use of tx
	failed error
	// waited is the time spent in tx, and entered is when the current access began or resumed.
	waited  time.Duration
	entered time.Time
}

var _ fulltx.Tx = (*ProcedureGuard)(nil)

// NewProcedureGuard returns a guard for a transaction. The limits are those of NewGuard.
func NewProcedureGuard(function string, can *Capabilities, tx txn.Tx, maxReads, maxWrites uint64) *ProcedureGuard {
	return &ProcedureGuard{tx: fulltx.Of(tx), rules: NewGuard(function, can, nil, nil, maxReads, maxWrites), undo: new(undolog.Log)}
}

// UndoLog lets the scans of tables ignore the writes of their loops. Only package table needs it.
func (g *ProcedureGuard) UndoLog() *undolog.Log { return g.undo }

// End waits for an access in progress, makes later ones fail, and returns the first error of the run.
func (g *ProcedureGuard) End() error {
	g.mu.Lock()
	defer g.mu.Unlock()
	failed := g.failed
	g.failed = errCallEnded
	return failed
}

// Get reads a key that the procedure may read.
func (g *ProcedureGuard) Get(keyspace string, key []byte) ([]byte, bool, error) {
	return g.get(g.mayRead(keyspace, key), txn.Tx.Get, keyspace, key)
}

// GetForUpdate also requires permission to write the key, because it delays other writers.
func (g *ProcedureGuard) GetForUpdate(keyspace string, key []byte) ([]byte, bool, error) {
	denial := g.mayRead(keyspace, key)
	if denial == nil {
		denial = g.mayAccess("write", keyspace, key, g.rules.can.Writes)
	}
	return g.get(denial, txn.Tx.GetForUpdate, keyspace, key)
}

func (g *ProcedureGuard) get(denial error, get func(txn.Tx, string, []byte) ([]byte, bool, error), keyspace string, key []byte) (value []byte, found bool, err error) {
	err = g.access(denial, func() (err error) {
		if value, found, err = get(g.tx, keyspace, key); err != nil {
			return g.locate(err, keyspace)
		}
		return g.countRead(len(key) + len(value))
	})
	if err != nil {
		return nil, false, err
	}
	return value, found, nil
}

// Expiry implements txn.Writer for a key that the procedure may read.
func (g *ProcedureGuard) Expiry(keyspace string, key []byte) (at time.Time, err error) {
	err = g.access(g.mayRead(keyspace, key), func() (err error) {
		if at, err = g.tx.Expiry(keyspace, key); err != nil {
			return g.locate(err, keyspace)
		}
		return g.countRead(len(key))
	})
	return at, err
}

// GetMany reads keys if the procedure may read all of them.
func (g *ProcedureGuard) GetMany(keys ...txn.Key) (values [][]byte, err error) {
	var denial error
	for i := 0; i < len(keys) && denial == nil; i++ {
		denial = g.mayRead(keys[i].Keyspace, keys[i].Key)
	}
	err = g.access(denial, func() (err error) {
		if values, err = g.tx.GetMany(keys...); err != nil {
			return g.locate(err, keyspacesOf(keys)...)
		}
		n := 0
		for i, value := range values {
			n += len(keys[i].Key) + len(value)
		}
		return g.countRead(n)
	})
	if err != nil {
		return nil, err
	}
	return values, nil
}

// Scan reads a span that lies within one of the procedure's prefixes.
func (g *ProcedureGuard) Scan(keyspace string, span txn.Span) iter.Seq2[txn.Record, error] {
	return func(yield func(txn.Record, error) bool) {
		denial := g.mayUse("read", keyspace)
		if denial == nil {
			denial = deniedIn(keyspace, g.rules.CheckSpan(Span{Start: span.Start, End: span.End}))
		}
		more := true
		err := g.access(denial, func() error {
			for r, err := range g.tx.Scan(keyspace, span) {
				if err != nil {
					return g.locate(err, keyspace)
				}
				if err := g.countRead(len(r.Key) + len(r.Value)); err != nil {
					return err
				}
				g.unlocked(func() { more = yield(r, nil) })
				if !more || g.failed != nil {
					break
				}
			}
			return g.failed
		})
		if err != nil && more {
			yield(txn.Record{}, err)
		}
	}
}

// Put writes a key that the procedure may write.
func (g *ProcedureGuard) Put(keyspace string, key, value []byte) error {
	return g.write(keyspace, key, len(value), func() error { return g.tx.Put(keyspace, key, value) })
}

// Add adds to a key that the procedure may write.
func (g *ProcedureGuard) Add(keyspace string, key []byte, n int64) error {
	return g.write(keyspace, key, shape.AddBytes, func() error { return g.tx.Add(keyspace, key, n) })
}

// Delete deletes a key that the procedure may write.
func (g *ProcedureGuard) Delete(keyspace string, key []byte) error {
	return g.write(keyspace, key, 0, func() error { return g.tx.Delete(keyspace, key) })
}

// Write implements txn.Writer for a key that the procedure may write.
func (g *ProcedureGuard) Write(w txn.Write) error {
	return g.write(w.Keyspace, w.Key, len(w.Value), func() error { return g.tx.Write(w) })
}

// Send implements txn.Sender for a function that the procedure may send to, in a keyspace that it may write. The
// message counts as written.
func (g *ProcedureGuard) Send(m txn.Message) error {
	denial := g.mayUse("write", m.Keyspace)
	if denial == nil {
		denial = g.rules.maySend(m.Function, len(m.Key)+len(m.Argument))
	}
	return g.access(denial, func() error { return g.locate(g.tx.Send(m), m.Keyspace) })
}

func (g *ProcedureGuard) write(keyspace string, key []byte, valueBytes int, f func() error) error {
	denial := g.mayUse("write", keyspace)
	if denial == nil {
		denial = deniedIn(keyspace, g.rules.mayWrite(key, valueBytes))
	}
	return g.access(denial, func() error { return g.locate(f(), keyspace) })
}

// access calls f, unless the run has failed or the access is denied, and returns the first error of the run.
func (g *ProcedureGuard) access(denial error, f func() error) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.failed == nil {
		g.failed = denial
	}
	if g.failed == nil {
		g.entered = time.Now()
		g.failed = f()
		g.countWait()
	}
	return g.failed
}

// unlocked interrupts an access to run the body of a scan's loop, which may use the transaction.
func (g *ProcedureGuard) unlocked(body func()) {
	g.countWait()
	g.mu.Unlock()
	defer func() {
		g.mu.Lock()
		g.entered = time.Now()
	}()
	body()
}

// countWait leaves waited unchanged after End, so that it can then be read without the lock.
func (g *ProcedureGuard) countWait() {
	if g.failed == nil {
		g.waited += time.Since(g.entered)
	}
}

func (g *ProcedureGuard) countRead(n int) error {
	return g.rules.count("read", &g.rules.reads, g.rules.maxReads, n)
}

func (g *ProcedureGuard) mayRead(keyspace string, key []byte) error {
	return g.mayAccess("read", keyspace, key, g.rules.can.Reads)
}

func (g *ProcedureGuard) mayAccess(action, keyspace string, key []byte, prefixes shape.Access) error {
	if err := g.mayUse(action, keyspace); err != nil {
		return err
	}
	if !prefixes.Allows(key) {
		return deniedIn(keyspace, denied(g.rules.function, action, key, prefixes))
	}
	return nil
}

// mayUse checks that the procedure has declared a keyspace for an action, which is "read" or "write".
func (g *ProcedureGuard) mayUse(action, keyspace string) error {
	applies := func(k shape.Keyspace) bool { return action == "read" || !k.ReadOnly }
	for _, k := range g.rules.can.Keyspaces {
		if applies(k) && k.Matches(keyspace) {
			return nil
		}
	}
	var allowed shape.Access
	for _, k := range g.rules.can.Keyspaces {
		if applies(k) {
			allowed.Prefixes = append(allowed.Prefixes, k.Name)
		}
	}
	return denied(g.rules.function, action+" keyspace", []byte(keyspace), allowed)
}
