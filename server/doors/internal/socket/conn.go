package socket

import (
	"bytes"
	"context"
	"net"
	"net/http"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coder/websocket"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/boottime"
	"github.com/locuskv/locus/internal/base/machine"
	"github.com/locuskv/locus/internal/base/turn"
	"github.com/locuskv/locus/internal/protocol/callframe"
	"github.com/locuskv/locus/internal/protocol/evictions"
	"github.com/locuskv/locus/internal/protocol/share"
	"github.com/locuskv/locus/internal/protocol/witness"
)

const (
	// fullOutbox is the length of the outbox at which handlers wait and no request begins. It leaves room for a last frame.
	fullOutbox = callframe.MaxMessage / 2
	// linger is how long a reply may wait for those of the requests in the inbox, so that they share a message.
	linger = 500 * time.Microsecond
	// maxIdle bounds the goroutines that a socket keeps between jobs. A new one would first have to grow its stack.
	maxIdle = 64
)

// conn is one socket. Its goroutines take three kinds of jobs: reading a message, serving a request, and sending the outbox.
//
// Waking a thread costs more than reading a row, so a goroutine does one job after another for as long as there are any.
// Before a job, it summons a spare goroutine for the jobs that it leaves waiting. If its own job blocks or takes long, the
// spare takes the next one, and summons another. If all jobs end at once, few goroutines ever run.
//
// Invariant: while a job is waiting, a spare is on its way. The exception is a client that has one request at a time.
// Such a lone request is served, and its reply sent, without a spare to read the socket. The spare comes when the
// request waits for another goroutine, or when the alarm rings.
type conn struct {
	o      Options
	ws     *websocket.Conn
	raw    net.Conn
	base   *http.Request // the upgrade, with the context of all requests
	cancel context.CancelFunc
	by     share.Claimant
	opened time.Duration // by boottime.Now, which goes on while the machine is suspended
	sent   atomic.Bool   // a message has left since the last heartbeat
	tasks  sync.WaitGroup
	alarm  turn.Alarm // limits the time for which the lone request has no spare

	// mu guards the fields below. Unless they say otherwise, the methods after finish require it, and release it
	// while they do a job.
	mu         sync.Mutex
	summoned   sync.Cond        // idle goroutines wait here
	progressed sync.Cond        // signals room in the outbox, and the end of a send
	inbox      []byte           // the frames that have been read, and have not begun
	witness    *locuspb.Witness // of the message in the inbox, or nil
	caller     witness.Stream
	unanswered map[uint32]*exchange
	outbox     []byte            // the next message, or nil
	outSince   time.Time         // when its first frame was added
	overflow   []callframe.Frame // the frames for which the outbox had no room
	lone       *exchange         // the lone request for which no spare has been summoned
	idle       int
	spare      bool
	reading    bool
	sending    bool
	closing    bool // no request begins
	closed     bool // the goroutines end
	panicked   any  // what a handler has panicked with
}

// connKey is the key of a request's conn in its context.
type connKey struct{}

func newConn(o Options, ws *websocket.Conn, raw net.Conn, upgrade *http.Request, by share.Claimant) *conn {
	ws.SetReadLimit(callframe.MaxMessage)
	c := &conn{o: o, ws: ws, raw: raw, by: by, opened: boottime.Now(), unanswered: make(map[uint32]*exchange)}
	c.summoned.L = &c.mu
	c.progressed.L = &c.mu
	c.alarm.Ring = c.relieve
	ctx, cancel := context.WithCancel(context.WithValue(upgrade.Context(), connKey{}, c))
	c.base, c.cancel = upgrade.WithContext(ctx), cancel
	return c
}

// clock returns the socket clock, in milliseconds.
func (c *conn) clock() float64 { return 1000 * (boottime.Now() - c.opened).Seconds() }

// cut ends all requests, and makes all reads and sends fail.
func (c *conn) cut() {
	c.cancel()
	_ = c.raw.Close() // it may be closed already
}

// ping cuts the socket if its client is gone. A busy socket is left alone, because its ping could wait behind much data.
func (c *conn) ping() {
	if c.sent.Swap(false) {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), c.o.Heartbeat)
	defer cancel()
	if c.ws.Ping(ctx) != nil {
		c.cut()
	}
}

// start sends the first message, which has no frames, and begins to read.
func (c *conn) start() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.outbox = make([]byte, callframe.PrefixLen)
	c.summon()
}

// finish answers the requests that have begun, closes the socket, and waits for its goroutines.
func (c *conn) finish() {
	c.mu.Lock()
	c.closing = true
	for len(c.unanswered) > 0 || c.outbox != nil || c.sending {
		c.progressed.Wait()
	}
	c.closed = true
	c.summoned.Broadcast()
	c.mu.Unlock()

	// Without the closing handshake, unread requests would reset the connection, and the client could lose replies.
	_ = c.ws.Close(websocket.StatusGoingAway, "")
	c.cut()
	c.tasks.Wait()
	if c.panicked != nil {
		panic(c.panicked) // net/http logs it, like the panic of any other handler
	}
}

// work does jobs until the socket is closed, or until enough other goroutines are idle. It takes c.mu itself.
func (c *conn) work() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.spare = false
	for !c.closed {
		switch {
		case c.maySend() && (!c.mayBegin() || time.Since(c.outSince) > linger):
			c.send()
		case c.mayBegin():
			c.begin()
		case c.mayRead():
			c.read()
		case c.idle == maxIdle:
			return
		default:
			c.idle++
			c.summoned.Wait()
			c.idle--
			c.spare = false
		}
	}
}

func (c *conn) maySend() bool { return c.outbox != nil && !c.sending }

func (c *conn) mayBegin() bool { return len(c.inbox) > 0 && len(c.outbox) < fullOutbox && !c.closing }

func (c *conn) mayRead() bool { return len(c.inbox) == 0 && !c.reading }

// summon sends for a spare goroutine, if a job is waiting and none is on its way.
func (c *conn) summon() {
	waiting := c.maySend() || c.mayBegin() || c.mayRead()
	if !waiting || c.spare || c.closed {
		return
	}
	c.spare = true
	if c.idle > 0 {
		c.summoned.Signal()
	} else {
		c.tasks.Go(c.work) // at most one for each request that the handler has admitted, and a few more
	}
}

// read fills the inbox.
func (c *conn) read() {
	c.reading = true
	c.mu.Unlock()
	_, message, err := c.ws.Read(context.Background())
	if err != nil {
		c.cut()
	}
	c.mu.Lock()
	if err == nil { // otherwise nobody reads again
		c.inbox, c.reading = message, false
		c.witness = nil
	}
}

// begin takes a frame from the inbox. If it is a request, begin serves it.
func (c *conn) begin() {
	frame, rest, err := callframe.Cut(c.inbox)
	c.inbox = rest
	known := c.unanswered[frame.ID]
	switch {
	case err != nil, known != nil && len(frame.Head) > 0: // the client is broken, or has used an id twice
		c.closing = true
		c.cut()
	case frame.ID == callframe.ClockID:
		c.observe(frame)
	case known != nil:
		known.cancel()
	case len(frame.Head) > 0: // otherwise it cancels a request that has been answered
		c.serve(newExchange(c, frame))
	}
}

// observe takes the witness for the rest of the inbox from the frame with the client's clock.
func (c *conn) observe(frame callframe.Frame) {
	if monotonic, bootID := frame.Clock(); bootID != "" {
		clock := &locuspb.CallerClock{Machine: machine.IDOf(bootID), Monotonic: monotonic}
		c.witness = c.caller.Observe(clock, c.o.Machine.ID(), c.o.Machine.Monotonic())
	}
}

// serve serves a request, and adds the end of its reply to the outbox.
func (c *conn) serve(x *exchange) {
	alone := len(c.unanswered) == 0 && len(c.inbox) == 0 && c.outbox == nil
	c.unanswered[x.id] = x
	if alone {
		c.lone = x
		c.alarm.Set()
	} else {
		c.summon()
	}

	c.mu.Unlock()
	last, failure := x.serve()
	c.mu.Lock()

	if failure != nil {
		c.panicked = failure
		c.cut() // after a defect, net/http also breaks the connection
	}
	c.lone = nil
	c.emit(last)
	delete(c.unanswered, x.id)
}

// relieve summons the spare of the lone request, if there is one. It takes c.mu itself.
func (c *conn) relieve() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.lone != nil {
		c.lone = nil
		c.summon()
	}
}

// emit adds a frame to the outbox, or else to the overflow. No request begins while the outbox is full, so the overflow
// has at most a short reply or a last frame for each request that was under way.
func (c *conn) emit(frame callframe.Frame) {
	if len(c.outbox) >= fullOutbox {
		frame.Body = bytes.Clone(frame.Body)
		c.overflow = append(c.overflow, frame)
		return
	}
	if c.outbox == nil {
		c.outbox, c.outSince = make([]byte, callframe.PrefixLen, 512), time.Now()
	}
	c.outbox = frame.Append(c.outbox)
}

// send sends the outbox.
func (c *conn) send() {
	c.sending = true
	if len(c.unanswered) > 0 {
		// The replies to one log entry become ready together, so yielding once lets them share the message.
		c.summon()
		c.mu.Unlock()
		runtime.Gosched()
		c.mu.Lock()
	}
	message, overflow := c.outbox, c.overflow
	c.outbox, c.overflow = nil, nil
	for _, frame := range overflow {
		c.emit(frame)
	}
	c.progressed.Broadcast()
	if len(c.inbox) > 0 {
		c.summon()
	}
	c.mu.Unlock()

	if len(message) >= fullOutbox {
		account := c.o.Writing.Open(func() {
			c.o.Evictions.Report(c.raw.RemoteAddr(), evictions.Unsent)
			c.cut()
		})
		account.Add(2 * callframe.MaxMessage) // the next message fills meanwhile
		defer account.Close()
	}
	callframe.Stamp(message, uint64(c.o.Store), float64(time.Now().UnixMilli()), c.clock())
	if c.ws.Write(context.Background(), websocket.MessageBinary, message) != nil {
		c.cut()
	}
	c.sent.Store(true)

	c.mu.Lock()
	c.sending = false
	c.progressed.Broadcast()
}
