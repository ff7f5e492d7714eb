// Package calltrace lets a frontend follow what the Go client does for one request, as net/http/httptrace does for an
// HTTP client. The trace travels in the context of the client's operations.
package calltrace

import (
	"context"
	"sync/atomic"

	"github.com/locuskv/locus/internal/ids"
)

// Trace is safe for concurrent use, because a request may make several operations at once. The client's methods do
// nothing on a nil Trace.
type Trace struct {
	// OnWait, if not nil, is called before a goroutine blocks until a response arrives. It must not block.
	OnWait func()

	store atomic.Uint64
	field atomic.Pointer[string]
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
