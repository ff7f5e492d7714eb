package transport

import (
	"context"
	"fmt"
	"runtime/debug"
	"slices"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/protocol/clientcore"
	"github.com/locuskv/locus/internal/protocol/rawclient"
)

// serveLocal opens a stream to the node in this process, and passes the queued requests to it. Most requests bypass the
// queue (see handover).
func (l *link) serveLocal(ctx context.Context, local *rawclient.Local) (err error) {
	d, token := l.node.d, ""
	if get := d.o.Conns.o.Token; get != nil {
		if token, err = get(ctx); err != nil {
			return err
		}
	}
	ctx, send, err := local.Open(ctx, token, func(resp *locuspb.Response) {
		d.delivered(&locuspb.BatchResponse{Clock: local.Clock(), Responses: []*locuspb.Response{resp}})
	})
	if err != nil {
		return err
	}

	// Invariant: local is nil before the link's end is reported, so the report covers all requests that were handed
	// over.
	l.setLocal(send)
	defer l.setLocal(nil)

	for {
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-l.sender.Woken:
			l.passQueue(send)
		}
	}
}

// passQueue passes the queued requests to the node in this process.
func (l *link) passQueue(send rawclient.Send) {
	d := l.node.d
	for frame := l.take(nil); len(frame) > 0; frame = l.take(frame[:0]) {
		l.waiting.Add(1 - int32(len(frame)))
		for _, req := range frame {
			d.mu.Lock()
			caller := d.callerOf(req)
			d.mu.Unlock()
			send(req, caller)
		}
		l.waiting.Add(-1)
	}
}

func (l *link) setLocal(send rawclient.Send) {
	l.node.d.mu.Lock()
	defer l.node.d.mu.Unlock()
	l.local = send
}

// callerOf returns who awaits a request, if that is known. REQUIRES: d.mu is held.
func (d *Driver) callerOf(req *locuspb.Request) rawclient.Caller {
	if w, ok := d.core.TagOf(req.Id).(*waiter); ok {
		return w.caller
	}
	return rawclient.Caller{}
}

// handover is a request that the goroutine of an event passes to the node in this process by itself. If the node can
// respond at once, the operation ends without a switch of goroutines.
type handover struct {
	link   *link
	send   rawclient.Send
	req    *locuspb.Request
	caller rawclient.Caller
}

// maxHandovers bounds the work that keeps a caller from noticing the end of its context. A table's row takes two
// requests, and for many more a switch of goroutines does not matter.
const maxHandovers = 16

// takeLocal removes the requests of e that are for open local streams. It leaves those that would overtake queued ones,
// such as the release of a reservation on the same key. REQUIRES: d.mu is held.
func (d *Driver) takeLocal(e *clientcore.Effects) (taken []handover) {
	if d.o.Local == nil || len(e.Sends) > maxHandovers {
		return nil
	}
	e.Sends = slices.DeleteFunc(e.Sends, func(s clientcore.Send) bool {
		p := d.peers[s.Store]
		if p == nil {
			return false
		}
		l := p.links[p.streamFor(s.Request)]
		if l == nil || l.local == nil || l.waiting.Load() > 0 {
			return false
		}
		s.OnLink(l.id)
		taken = append(taken, handover{l, l.local, s.Request, d.callerOf(s.Request)})
		return true
	})
	return taken
}

// perform passes the request to the node. If the stream is full, the link's goroutine waits for room instead.
func (h handover) perform() {
	defer crashOnPanic()
	h.caller.Lends = true
	sent := h.send(h.req, h.caller)
	if !sent && h.link.enqueue(h.req) {
		h.link.flush()
	}
}

// crashOnPanic ends the process if the node has panicked on a caller's goroutine. net/http would recover from the
// panic, and the node would go on with a broken invariant.
func crashOnPanic() {
	if p := recover(); p != nil {
		report := fmt.Sprintf("%v\n\n%s", p, debug.Stack())
		go panic(report)
		select {}
	}
}
