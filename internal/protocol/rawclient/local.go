package rawclient

import (
	"context"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
)

// Local is the node in whose process a client runs. The client's Batch streams to its store bypass the network.
type Local struct {
	Store ids.StoreID
	Open  Open
	// Clock returns the node's hybrid clock.
	Clock func() uint64
}

// Open opens a local stream with the client's token, which is empty if the client has none. The stream lasts as long as
// the returned context, which is derived from ctx. Its responses go to deliver, on any goroutine.
type Open func(ctx context.Context, token string, deliver func(*locuspb.Response)) (context.Context, Send, error)

// Send executes a request on a local stream, and is safe for concurrent use. It does not wait for the response, but may
// deliver it before it returns. It returns false, and executes nothing, if the stream has ended. If the stream is full,
// it waits for room, unless the caller lends its goroutine: then it returns false at once.
type Send func(*locuspb.Request, Caller) bool

// Caller describes who awaits the response to a request on a local stream.
type Caller struct {
	// Context ends when the caller gives up. It may be nil.
	Context context.Context
	// Witness, if not nil, may vouch for a lease (calltrace.Trace.TakeWitness).
	Witness *locuspb.Witness
	// Lends says that the goroutine that sends the request has nothing else to do. The node may use it for a few
	// milliseconds of work, but must not make it wait.
	Lends bool
}

type callerKey struct{}

// WithCaller returns the context for the execution of a caller's request.
func WithCaller(ctx context.Context, c Caller) context.Context {
	return context.WithValue(ctx, callerKey{}, c)
}

// CallerOf returns the caller of a request, which is zero unless the request came on a local stream.
func CallerOf(ctx context.Context) Caller {
	c, _ := ctx.Value(callerKey{}).(Caller)
	return c
}
