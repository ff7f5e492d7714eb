// Package socket serves many HTTP requests at once on one WebSocket, in the messages of the package callframe.
//
//	client ══ message ══> inbox ──> exchange ──> http.Handler
//	       <══ message ══ outbox <──┘
//
// An ordinary handler serves each request, and applies its own permissions and limits. This package guarantees:
//
//   - No request waits for a slow one, apart from a delay of a few milliseconds (conn.go).
//   - A socket has at most one message of requests and two of replies in memory, also if its client does not read,
//     besides a short reply for each request that was under way. A long response travels in parts, and its handler
//     waits for room, within a limit on the bytes of all such handlers.
//   - A request's context ends when the client cancels it, or when the socket breaks or stops answering pings.
//   - A socket that the node closes first answers the requests that have begun.
//
// Start reading at Server.Serve.
package socket

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"math"
	"net"
	"net/http"
	"time"

	"github.com/coder/websocket"
	"golang.org/x/sync/semaphore"

	"github.com/locuskv/locus/internal/base/machine"
	"github.com/locuskv/locus/internal/base/retry"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/protocol/evictions"
	"github.com/locuskv/locus/internal/protocol/share"
	"github.com/locuskv/locus/internal/protocol/unsent"
)

// Options configure a Server. All are required.
type Options struct {
	// Handler serves the requests. It must bound their number, and cannot flush a response.
	Handler http.Handler
	// Store is told to the clients.
	Store ids.StoreID
	// Machine is that of the node, with whose clock those of the clients are compared. Default machine.Real.
	Machine machine.Machine
	// Heartbeat is how often a silent socket gets a ping, and how long its client may take to answer.
	Heartbeat time.Duration
	// Unsent bounds the bytes that handlers hold while they wait for room. A response that does not fit fails.
	Unsent *share.Pool
	// Writing counts the messages of all sockets while they wait for their clients.
	Writing *unsent.Budget
	// Evictions logs the clients that Writing disconnects. It may be nil.
	Evictions *evictions.Log
}

// Server serves sockets. Make it with NewServer, and end it with Close.
type Server struct {
	o    Options
	open *semaphore.Weighted // each socket holds 1, and Close takes all

	// closing ends when the sockets should close, and cutting when their time for that is over.
	closing, cutting context.Context
	close, cut       context.CancelFunc
}

// NewServer makes a server. It does no I/O.
func NewServer(o Options) *Server {
	o.Machine = cmp.Or(o.Machine, machine.Real)
	s := &Server{o: o, open: semaphore.NewWeighted(math.MaxInt64)}
	s.closing, s.close = context.WithCancel(context.Background())
	s.cutting, s.cut = context.WithCancel(context.Background())
	return s
}

// Serve upgrades a request whose origin the caller has checked, and returns when the socket has ended. The requests on the
// socket have the context and the credentials of r. The socket closes when that context ends, or when check fails at a
// heartbeat. Serve returns false, and writes nothing, if the server is closed.
func (s *Server) Serve(w http.ResponseWriter, r *http.Request, by share.Claimant, check func() error) bool {
	if !s.open.TryAcquire(1) {
		return false
	}
	defer s.open.Release(1)

	upgrade := &upgrade{ResponseWriter: w}
	ws, err := websocket.Accept(upgrade, r, &websocket.AcceptOptions{InsecureSkipVerify: true})
	if err != nil {
		return true // Accept has responded
	}
	c := newConn(s.o, ws, upgrade.raw, r, by)
	defer context.AfterFunc(s.cutting, c.cut)()

	serving, stop := context.WithCancel(c.base.Context())
	defer context.AfterFunc(s.closing, stop)()
	c.tasks.Go(func() {
		defer stop()
		for range retry.Ticks(serving, s.o.Heartbeat) {
			if check() != nil {
				return
			}
			c.ping()
		}
	})
	c.start()
	<-serving.Done()
	c.finish()
	return true
}

// Close closes each socket as soon as it has answered its requests, and cuts those that are left when ctx ends.
func (s *Server) Close(ctx context.Context) {
	s.close()
	_ = s.open.Acquire(ctx, math.MaxInt64) // an error says that some sockets are left
	s.cut()
}

// upgrade notes the connection below the WebSocket and TLS, because closing either of those may wait for the client.
type upgrade struct {
	http.ResponseWriter
	raw net.Conn
}

func (u *upgrade) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	c, buffers, err := http.NewResponseController(u.ResponseWriter).Hijack()
	u.raw = c
	if secure, ok := c.(*tls.Conn); ok {
		u.raw = secure.NetConn()
	}
	return c, buffers, err
}
