package socket

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"

	"github.com/locuskv/locus/internal/protocol/callframe"
	"github.com/locuskv/locus/internal/protocol/calltrace"
)

// maxPart bounds the body of a frame of a reply, so that the frames of other replies get between those of a long one.
const maxPart = callframe.MaxMessage / 4

// maxShort bounds the bodies that never wait for room in the outbox, just as net/http buffers short responses. A request
// that the door refuses to admit holds one of its slots, but counts against no user. If such refusals waited, a client
// that does not read could take all slots.
const maxShort = 1 << 10

// statusIncomplete ends a response that has failed halfway. Like the door's status of this number, it leaves the
// outcome of a write open, whereas clients repeat a request after 500.
const statusIncomplete = 520

// exchange is a request on a socket, and the http.ResponseWriter of its response.
type exchange struct {
	c      *conn
	id     uint32
	head   string
	body   []byte
	ctx    context.Context
	cancel context.CancelFunc

	status int
	header http.Header
	length int // of the body so far
}

// newExchange copies the frame, because a slow request would otherwise keep its whole message in memory.
func newExchange(c *conn, f callframe.Frame) *exchange {
	x := &exchange{c: c, id: f.ID, head: string(f.Head), body: bytes.Clone(f.Body), header: make(http.Header)}
	trace := &calltrace.Trace{OnWait: c.relieve, Witness: c.witness}
	x.ctx, x.cancel = context.WithCancel(calltrace.With(c.base.Context(), trace))
	return x
}

// serve runs the handler, and returns the last frame of the reply. After a defect, it returns a value to panic with.
func (x *exchange) serve() (last callframe.Frame, failure any) {
	defer x.cancel()
	defer func() {
		failure = recover()
		if failure == http.ErrAbortHandler {
			// The status comes last, so it can still mark the body as incomplete (rule U3). Other requests go on.
			last, failure = callframe.Frame{ID: x.id, Status: statusIncomplete}, nil
		} else if failure != nil {
			failure = fmt.Sprintf("%v\n%s", failure, debug.Stack())
		}
	}()
	x.c.o.Handler.ServeHTTP(x, x.request())

	last = callframe.Frame{ID: x.id, Status: uint16(cmp.Or(x.status, http.StatusOK))}
	delete(x.header, "Content-Length")
	for name, values := range x.header {
		value := strings.ReplaceAll(strings.Join(values, ", "), "\n", " ")
		last.Head = append(last.Head, strings.ToLower(strings.TrimPrefix(name, http.TrailerPrefix))+": "+value+"\n"...)
	}
	return last, nil
}

// request parses the head. If its first line is malformed, the request has an empty path.
func (x *exchange) request() *http.Request {
	r := x.c.base.WithContext(x.ctx)
	r.Body = io.NopCloser(bytes.NewReader(x.body))
	r.ContentLength = int64(len(x.body))

	first, headers, _ := strings.Cut(x.head, "\n")
	r.Method, r.RequestURI, _ = strings.Cut(first, " ")
	var err error
	r.URL, err = url.ParseRequestURI(r.RequestURI)
	if err != nil || strings.Contains(r.RequestURI, " ") { // " HTTP/1.1" would become a part of the last parameter
		r.URL = new(url.URL)
	}

	r.Header = make(http.Header)
	for line := range strings.Lines(headers) {
		name, value, _ := strings.Cut(line, ":")
		r.Header.Add(name, strings.TrimSpace(value))
	}
	// A gateway that passes on its users' tokens must not act as itself, so a request's own credentials take precedence.
	if r.Header["Authorization"] == nil {
		r.Header["Authorization"] = x.c.base.Header["Authorization"]
	}
	return r
}

func (x *exchange) Header() http.Header { return x.header }

func (x *exchange) WriteHeader(status int) { x.status = cmp.Or(x.status, status) }

func (x *exchange) Write(body []byte) (int, error) {
	x.WriteHeader(http.StatusOK)
	x.length += len(body)
	x.c.mu.Lock()
	defer x.c.mu.Unlock()
	mayWait := x.length > maxShort && len(x.c.outbox)+len(body) >= fullOutbox
	if mayWait {
		// Unlike connections of their own, the requests of a socket share one buffer in the kernel. The responses for a
		// client that has stopped reading would all stay on the heap.
		if x.c.o.Unsent.Take(x.c.by, int64(len(body))) != nil {
			panic(http.ErrAbortHandler)
		}
		defer x.c.o.Unsent.Give(x.c.by.Owner, int64(len(body)))
	}
	for part := range slices.Chunk(body, maxPart) {
		for mayWait && len(x.c.outbox) >= fullOutbox {
			x.c.summon()
			x.c.progressed.Wait()
		}
		x.c.emit(callframe.Frame{ID: x.id, Body: part})
	}
	return len(body), nil
}

// Late reports whether a request has come on a socket, and its Locus-Deadline has passed or is malformed.
//
// A client that gives up an HTTP request closes its connection, which the node can see before it begins a write. On a
// socket, the cancellation comes after the request, and a node that was frozen would read it too late.
func Late(r *http.Request) bool {
	text := r.Header.Get("Locus-Deadline")
	if text == "" {
		return false
	}
	c, onSocket := r.Context().Value(connKey{}).(*conn)
	deadline, _ := strconv.ParseFloat(text, 64)
	return onSocket && c.clock() >= deadline
}
