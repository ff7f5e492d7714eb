package udf

import (
	"bytes"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/record/packed"
	"github.com/locuskv/locus/udf/internal/shape"
)

// Capabilities say which keys a function may access, within what its kind allows, and which limits it sets for
// itself:
//
//	Reads, Writes Access // Access{Restricted bool, Prefixes []string}: if restricted, only keys with these prefixes
//	Sends Targets        // Targets{Restricted bool, Functions []string}: if restricted, Send may call only these functions
//	Limits Limits        // these can only lower the limits of the node
//	// Commutative says that the order of calls on one key does not change the outcome.
//	Commutative bool
//	Keyspaces []Keyspace // Keyspace{Name string, ReadOnly bool}: the only ones that a procedure may access
//	AsCaller bool        // each access of a procedure also needs the grants of its caller
type Capabilities = shape.Capabilities

// Rule I13: Functions read only what they have permission to read.
// Data that a function may not read never reaches its memory. Every access by a WebAssembly or native function is
// checked against the prefixes in its manifest before it reaches the store. If a batch contains a record outside those
// prefixes, the whole batch is rejected. A column batch contains only the strings of its own rows.
//
// Without it: a batch with a forbidden record is copied into a guest and only hidden by its SDK. A guest that searches
// its own memory returns the record to its caller.
//
// Also enforced in udf/wasm/env.go (bind) and udf/wasm/function.go (check).
//
// Tests: TestI13DeniedReadsReachNoMemory in udf/wasm (searches the guest's memory); TestNativeCapabilities,
// TestNativeRangeCapabilities, TestRowsOfLargeBlocks in udf.

// Guard wraps the StoreView or the StoreTx of one call and enforces the function's capabilities. Every access of a
// native function or a guest goes through it.
type Guard struct {
	function string
	can      *Capabilities
	store    StoreView
	tx       StoreTx // nil: the function may not write

	maxReads, maxWrites uint64 // bytes; 0 is no limit
	reads, writes       uint64 // so far; atomic, because a native function may read in several goroutines
}

var _ StoreTx = (*Guard)(nil)

// NewGuard returns a guard for a StoreView and a StoreTx. Either is nil if the function's kind has no such access.
// maxReads and maxWrites are in bytes, and 0 means no limit; the function's own limits apply where they are lower.
func NewGuard(function string, can *Capabilities, store StoreView, tx StoreTx, maxReads, maxWrites uint64) Guard {
	return Guard{
		function: function, can: can, store: store, tx: tx,
		maxReads: lower(maxReads, can.Limits.Reads), maxWrites: lower(maxWrites, can.Limits.Writes),
	}
}

// lower returns the lower of two limits. 0 means no limit.
func lower(a, b uint64) uint64 {
	if a == 0 || b > 0 && b < a {
		return b
	}
	return a
}

// Get reads a key that the function may read.
func (g *Guard) Get(key []byte) (value []byte, found bool, err error) {
	if !g.can.Reads.Allows(key) {
		return nil, false, denied(g.function, "read", key, g.can.Reads)
	}
	if value, found, err = g.store.Get(key); err != nil {
		return nil, false, err
	}
	if err := g.count("read", &g.reads, g.maxReads, len(key)+len(value)); err != nil {
		return nil, false, err
	}
	return value, found, nil
}

// CheckSpan refuses a span that contains a key which the function may not read: the span must lie within one of the
// allowed prefixes. It is not truncated to the allowed part instead, because the function would then compute a wrong
// answer from incomplete data.
func (g *Guard) CheckSpan(span Span) error {
	if !g.can.Reads.Covers(span) {
		return denied(g.function, "read", span.Start, g.can.Reads)
	}
	return nil
}

// Scan reads a span that the function may read.
func (g *Guard) Scan(span Span, f func(batch []byte) bool) error {
	if err := g.CheckSpan(span); err != nil {
		return err
	}
	var over error
	err := g.store.Scan(span, func(batch []byte) bool {
		over = g.count("read", &g.reads, g.maxReads, len(batch))
		return over == nil && f(batch)
	})
	if over != nil {
		return over
	}
	return err
}

// Put writes a key that the function may write.
func (g *Guard) Put(key, value []byte, ttl time.Duration) error {
	if err := g.mayWrite(key, len(value)); err != nil {
		return err
	}
	return g.tx.Put(key, value, ttl)
}

// Delete deletes a key that the function may write.
func (g *Guard) Delete(key []byte) error {
	if err := g.mayWrite(key, 0); err != nil {
		return err
	}
	return g.tx.Delete(key)
}

func (g *Guard) mayWrite(key []byte, n int) error {
	if !g.can.Writes.Allows(key) {
		return denied(g.function, "write", key, g.can.Writes)
	}
	return g.count("written", &g.writes, g.maxWrites, len(key)+n)
}

func (g *Guard) count(what string, sum *uint64, limit uint64, n int) error {
	if got := atomic.AddUint64(sum, uint64(n)); limit > 0 && got > limit {
		return &api.LimitError{What: fmt.Sprintf("bytes %s by function %q", what, g.function), Limit: int64(limit), Got: int64(got)}
	}
	return nil
}

// CheckBatch refuses a batch if it contains a record that the range or map function may not read. It is called before
// the function gets any record of the batch. Invariant: I13.
func CheckBatch(function string, can *Capabilities, batch []byte) error {
	if !can.Reads.Restricted {
		return nil
	}
	r := packed.NewReader(batch)
	for r.Next() {
		if !can.Reads.Allows(r.Key()) {
			return denied(function, "read", r.Key(), can.Reads)
		}
	}
	return nil // a damaged batch is reported when it is decoded for the function
}

// maxDeniedKey is how many bytes of the denied key a PermissionError holds. It only has to be recognisable.
const maxDeniedKey = 64

func denied(function, action string, key []byte, may shape.Access) error {
	e := &api.PermissionError{Function: function, Action: action, Key: bytes.Clone(key[:min(len(key), maxDeniedKey)])}
	for _, p := range may.Prefixes {
		e.Prefixes = append(e.Prefixes, []byte(p))
	}
	return e
}

// maxResult bounds the results and accumulators of all functions. A message may have 16 MiB: a longer one would break
// the connection's stream, and with it all requests that are in flight there. Guests have a lower limit
// (wasm.Options).
const maxResult = 16<<20 - 64<<10

// CheckResult refuses a result, an accumulator, or a single output of a map function that exceeds the function's own
// limit on results, or maxResult. For a map function the limit applies to each output, because the number of outputs
// for a batch depends on how the host groups records into batches.
func CheckResult(function, what string, can *Capabilities, n int) error {
	if limit := lower(maxResult, can.Limits.Result); uint64(n) > limit {
		return &api.LimitError{What: fmt.Sprintf("%s of function %q", what, function), Limit: int64(limit), Got: int64(n)}
	}
	return nil
}

// PrefixSpan returns the span of all keys that begin with prefix.
func PrefixSpan(prefix []byte) Span { return shape.PrefixSpan(prefix) }

// Reads restricts the keys that a function may read to those that begin with one of the prefixes. Without any prefix
// it may read nothing. A range or map function can only be run over records that it may read.
func Reads(prefixes ...string) Option { return func(o *shape.Options) { o.Reads.Restrict(prefixes) } }

// Writes restricts the keys that a function may put and delete to those that begin with one of the prefixes. Without
// any prefix it may write nothing.
func Writes(prefixes ...string) Option { return func(o *shape.Options) { o.Writes.Restrict(prefixes) } }

// MaxResult limits the size of a result, of an encoded accumulator, or of each output of a map function, in bytes.
func MaxResult(bytes uint64) Option { return func(o *shape.Options) { o.Limits.Result = bytes } }

// MaxReads limits the total size of the keys and values that a call reads, in bytes.
func MaxReads(bytes uint64) Option { return func(o *shape.Options) { o.Limits.Reads = bytes } }

// MaxWrites limits the total size of the keys and values that a call writes, in bytes.
func MaxWrites(bytes uint64) Option { return func(o *shape.Options) { o.Limits.Writes = bytes } }

// Commutative declares that the order in which calls of a read-write function on one key are executed does not change
// the outcome.
func Commutative() Option { return func(o *shape.Options) { o.Commutative = true } }

// Deterministic declares that a range function always computes the same accumulator from the same records and argument:
// it reads no clock, random numbers or other changing state. Nodes then cache its partial results, and the next run
// with the same argument reads only data that has changed. WebAssembly and built-in functions always run this way.
// Nothing is cached if the function logs, if its argument exceeds 64 KiB, or if an accumulator exceeds both 4 KiB and a
// sixteenth of its input.
//
// A deterministic map function always emits the same outputs for a record, however records are batched. Only such a
// function can be a pipeline stage (client.Query.Map), because lost outputs are recomputed.
func Deterministic() Option { return func(o *shape.Options) { o.Deterministic = true } }
