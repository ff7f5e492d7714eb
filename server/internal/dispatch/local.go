package dispatch

import (
	"context"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/protocol/rawclient"
)

// expired is a context that has ended.
var expired = func() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}()

// OpenLocal opens a Batch stream for a client in this process, which lasts until ctx ends. It has the checks and the
// bounds of any other stream, but no goroutines and no frames: a request is dispatched by the goroutine that sends it,
// and a response is delivered by the goroutine that has made it.
//
// Both are copied. The node modifies requests, for example in BindSessions, and the client may send a request again. A
// response may point into the store's caches.
func (d *Dispatcher) OpenLocal(ctx context.Context, guard Guard, deliver func(*locuspb.Response)) rawclient.Send {
	b := newBatchStream(d, FromClient)
	b.unsent = d.c.Unsent.Open(nil) // it stays empty, because the door counts what it has not sent
	ctx = b.open(ctx, guard)
	context.AfterFunc(ctx, b.watches.Close)

	return func(sent *locuspb.Request, by rawclient.Caller) bool {
		req, patience := clone(sent), ctx
		req.Witness = by.Witness
		if by.Lends {
			patience = expired
		}
		used, err := b.enter(patience, req)
		if err != nil || ctx.Err() != nil {
			return false
		}

		done := func(resp *locuspb.Response) {
			b.release(used)
			if size := responseSize(resp); size > maxAnswer {
				resp = tooLarge(resp, size)
			}
			if ctx.Err() == nil { // a stream whose user has lost a permission delivers nothing more (rule U10)
				deliver(clone(resp))
			}
		}
		if req.GetCall() != nil || req.GetProcedure() != nil { // only views need the caller
			b.start(rawclient.WithCaller(ctx, by), req, used, nil, done)
		} else {
			b.start(ctx, req, used, nil, done)
		}
		return true
	}
}

// clone returns a deep copy of a message. The generated codec is several times as fast as proto.Clone.
func clone[T any, M interface {
	*T
	MarshalVT() ([]byte, error)
	UnmarshalVT([]byte) error
}](m M) M {
	encoded, _ := m.MarshalVT() // it never fails
	c := M(new(T))
	_ = c.UnmarshalVT(encoded)
	return c
}
