// Package calltrace lets a frontend follow what the Go client does for one request, as net/http/httptrace does for an
// HTTP client. The trace travels in the context of the client's operations.
package calltrace

import (
	"context"
	"sync/atomic"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
)

// Trace is safe for concurrent use, because a request may make several operations at once. The client's methods do
// nothing on a nil Trace.
type Trace struct {
	// OnWait, if not nil, is called before a goroutine blocks until a response arrives. It must not block.
	OnWait func()
	// Witness, if not nil, is the witness of the frontend's request (rule D15).
	Witness *locuspb.Witness

	witnessTaken atomic.Bool
	store        atomic.Uint64
	field        atomic.Pointer[string]
}

type key struct{}

// With returns a context whose operations report to t.
func With(ctx context.Context, t *Trace) context.Context { return context.WithValue(ctx, key{}, t) }

// From returns the trace of a context, or nil.
func From(ctx context.Context) *Trace {
	t, _ := ctx.Value(key{}).(*Trace)
	return t
}

// Waits reports that the goroutine is about to block.
func (t *Trace) Waits() {
	if t != nil && t.OnWait != nil {
		t.OnWait()
	}
}

// TakeWitness returns the witness for the first operation of a request, or the first batch of them. Later ones get none,
// because they may have to hold at a later time than the first, as a validation does.
func (t *Trace) TakeWitness() *locuspb.Witness {
	if t == nil || t.Witness == nil || t.witnessTaken.Swap(true) {
		return nil
	}
	return t.Witness
}

// Served reports the store that has responded to an operation, or 0 if none has.
func (t *Trace) Served(by ids.StoreID) {
	if t != nil && by != 0 {
		t.store.Store(uint64(by))
	}
}

// Partitioned reports the field of a call's argument that has chosen the call's partition.
func (t *Trace) Partitioned(field string) {
	if t != nil && field != "" {
		t.field.Store(new(field))
	}
}

// Route returns the latest store and field that were reported. Either may be zero.
func (t *Trace) Route() (_ ids.StoreID, field string) {
	if reported := t.field.Load(); reported != nil {
		field = *reported
	}
	return ids.StoreID(t.store.Load()), field
}
