package redisdoor

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/connlimit"
	"github.com/locuskv/locus/internal/protocol/evictions"
	"github.com/locuskv/locus/internal/protocol/share"
	"github.com/locuskv/locus/internal/structures/redis"
	"github.com/locuskv/locus/server/doors"
)

const (
	// maxPipelined is how many commands of a connection are under way, or have answers that were not sent yet.
	maxPipelined = 1024
	// maxUnsent is how many bytes of answers wait for a client before further values are read for it.
	maxUnsent = 16 << 20
	// fewUnsent is how many bytes a batch may read while the unsent answers of all clients fill the door.
	fewUnsent = 256 << 10
	// bufferBytes is the size of a connection's two buffers. It is small, as most of 10,000 connections may be idle.
	bufferBytes = 4 << 10
	// sendAfter is how long an answer waits for the next one, to be sent with it.
	sendAfter = time.Millisecond
	// handshakeTime bounds the TLS handshake.
	handshakeTime = 10 * time.Second
	// stuckAfter is how long a command must block its connection to count as stuck. A failover is shorter.
	stuckAfter = 5 * time.Second
	// lookAfter is after which time a connection is looked at again before a write; see abandoned.
	lookAfter = 10 * time.Millisecond
)

// conn is the connection of one client. One goroutine reads commands and begins them (serve), another one sends the answers
// (send). Only the first one uses the fields without a lock.
type conn struct {
	d   *Door
	raw net.Conn // the socket
	c   net.Conn // raw, or TLS on it
	in  reader
	src source

	caller   doors.Caller
	place    *connlimit.Conn
	memory   memory
	stranger atomic.Bool // the caller has no valid credentials
	deadline *time.Timer // ends the connection of a stranger

	id     int64
	name   string
	v3     bool // the client has asked for version 3 of the protocol
	queued *transaction
	// watched are the keys of WATCH.
	watched   []watchedKey
	missed    missedWatch
	pipeline  pipeline
	watchCost int64       // the memory that was reserved for them
	looked    time.Time   // when abandoned last looked at the socket
	waited    bool        // the next commands may have waited for the node to start, behind a stuck command, or at the rate limit
	delayed   func() bool // the process has just paused

	// last is the newest batch that was given to a worker. It ends after all earlier ones.
	last *batch
	// replySize is the expected size of a reply, which is the worst until one is known. The running batch owns it.
	replySize int64
	// contended is when a batch has last met contention. It belongs to the batch that is running.
	contended time.Time
	doubt     doubt

	answers chan *pending
	flow    flow
	begun   uint64 // the number of the last command
	// answered is when the last answer was sent. It belongs to send.
	answered        time.Time
	stopping, ended atomic.Bool
}

// pending is a command whose answer was not sent yet.
type pending struct {
	answer redis.Answer
	caller doors.Caller  // of the connection when the command was read
	number uint64        // counts the commands of the connection
	done   chan struct{} // closed once the answer is complete; nil: it was when the command was queued
	cost   int64         // the memory that was reserved for the command
	long   int64         // the memory of values and of the answer that comes on top, as in conn.flow
}

func newConn(d *Door, raw net.Conn, waited bool, delayed func() bool) *conn {
	c := &conn{d: d, raw: raw, waited: waited, delayed: delayed, id: d.lastID.Add(1), answers: make(chan *pending, maxPipelined)}
	c.replySize = keys.MaxValueLen
	c.flow.changed.L = &c.flow.mu
	return c
}

// stop makes the connection take no further command, except the rest of a pipeline that has written.
func (c *conn) stop() {
	c.stopping.Store(true)
	_ = c.raw.SetReadDeadline(time.Unix(1, 0)) // wakes a Read that waits
}

// end makes the connection take no further command.
func (c *conn) end() {
	c.ended.Store(true)
	c.stop()
}

// serve reads and runs commands until the client goes, or the door ends the connection. It returns after the last answer.
func (c *conn) serve() {
	defer c.raw.Close()
	c.place = c.d.o.Connections.Open(func() { c.evict(evictions.Stranger) })
	defer c.place.Release()
	c.flow.account = c.d.unsent.Open(func() { c.evict(evictions.Unsent) })
	defer c.flow.account.Close()

	c.c = c.raw
	if c.d.o.TLS != nil {
		ctx, cancel := context.WithTimeout(context.Background(), handshakeTime)
		defer cancel()
		t := tls.Server(c.raw, c.d.o.TLS())
		if t.HandshakeContext(ctx) != nil {
			return
		}
		c.c = t
	}
	c.src = source{c: c}
	c.in = reader{in: bufio.NewReaderSize(&c.src, bufferBytes), memory: &c.memory}
	c.memory.account = c.d.memory.Open(share.Claimant{})
	defer c.memory.account.Close()
	if c.logOut() != nil {
		_, _ = c.c.Write([]byte(errFull)) // a new connection has room for it
		return
	}
	request := func(doors.Caller) {}
	if c.d.o.OnConnect != nil {
		var closed func()
		request, closed = c.d.o.OnConnect(c.raw.RemoteAddr().String(), c.stop)
		defer closed()
	}
	var sender sync.WaitGroup
	sender.Go(c.send)
	for !c.ended.Load() {
		cmd, err := c.next()
		if err != nil {
			c.memory.release(cmd.cost)
			if own := protocolError(""); errors.As(err, &own) {
				p := c.pending(command{})
				p.answer.Fail(redis.Error(own.Error()))
				c.answers <- p
			}
			break
		}
		began := time.Now()
		if !c.handle(cmd) {
			break
		}
		request(c.caller) // afterwards, so that AUTH counts for the new user
		c.waited = c.waited || time.Since(began) >= stuckAfter
	}
	if c.deadline != nil {
		c.deadline.Stop()
	}
	c.dropTransaction()
	close(c.answers)
	sender.Wait()
	c.src.discard()
	if !c.ended.Load() && c.stopping.Load() {
		c.linger()
	}
}

// next waits for the first byte of a command as long as it takes, and then reads the command.
func (c *conn) next() (command, error) {
	for {
		c.review()
		if err := c.awaitCommand(); err != nil {
			return command{}, err
		}
		c.review() // the credentials may have been revoked during the wait
		if cmd, err := c.in.next(); err != nil || len(cmd.args) > 0 || cmd.refused != nil {
			return cmd, err
		}
	}
}

// send sends the answers in the order of the commands. If the client takes none, the connection ends.
func (c *conn) send() {
	out := bufio.NewWriterSize(newReplyWriter(c), bufferBytes)
	flush := func() { _ = out.Flush() } // replyWriter handles errors
	patience := time.NewTimer(sendAfter)
	defer patience.Stop()
	for {
		var p *pending
		select {
		case p = <-c.answers:
		default:
			flush()
			p = <-c.answers
		}
		if p == nil { // the channel is closed
			flush()
			return
		}
		if p.done != nil {
			patience.Reset(sendAfter)
			select {
			case <-p.done:
			case <-patience.C:
				flush()
				<-p.done
			}
		}
		_, _ = out.Write(p.answer.Bytes)
		p.answer = redis.Answer{} // the batch of p may still be running
		c.memory.release(p.cost)
		c.flow.sent(p.long)
	}
}

// finish counts the answer, instead of the values that it was made of. A short one fits into what was reserved.
func (c *conn) finish(p *pending) {
	n := int64(cap(p.answer.Bytes))
	if n <= commandOverhead {
		n = 0
	}
	c.hold(p, n-p.long)
}

// hold counts n further bytes for a command, or fewer if n is negative.
func (c *conn) hold(p *pending, n int64) {
	if n != 0 {
		p.long += n
		c.flow.add(n)
	}
}

func (c *conn) pending(cmd command) *pending {
	p := &pending{caller: c.caller, number: c.begun, cost: cmd.cost, answer: redis.Answer{V3: c.v3}}
	c.begun++
	return p
}

// handle begins a command, and queues its answer. It returns false if the connection ends.
func (c *conn) handle(cmd command) bool {
	p := c.pending(cmd)
	goOn := true
	switch {
	case cmd.refused == nil:
		goOn = c.dispatch(p, cmd.args)
	case cmd.refused == errBusy && sessionCommands[cmd.name].needsNoMemory():
		goOn = c.dispatch(p, [][]byte{[]byte(cmd.name)})
	default:
		c.turnAway(p, cmd.name, nil, cmd.refused)
	}
	if c.in.small { // a stranger that reads no answers must not hold the memory of its commands
		c.memory.release(p.cost)
		p.cost = 0
	}
	c.joinBacklog()
	if c.stopping.Load() {
		c.endsPipeline() // before the answer, after which a busy client would send its next pipeline at once
	}
	c.answers <- p
	return goOn
}

// refuse answers with an error. A transaction can't be executed after it.
func (c *conn) refuse(p *pending, err error) {
	if c.queued != nil {
		c.queued.failed = true
	}
	p.answer.Fail(c.safeReply(p, err))
}

// fail answers a command with an error, and audits it if it concerns credentials or permissions.
func (c *conn) fail(p *pending, name string, err error) {
	if errors.As(err, new(*client.AmbiguousError)) {
		c.doubt.begin()
	}
	p.caller.Refused("Redis "+name, err)
	p.answer.Fail(c.safeReply(p, err))
}

// turnAway answers a command that was not admitted; args is nil if it was read over. As in Redis, a refused EXEC ends its
// transaction.
func (c *conn) turnAway(p *pending, name string, args [][]byte, err error) {
	p.caller.Refused("Redis "+name, err)
	switch {
	case c.queued != nil && (name == "exec" || name == "discard"):
		c.dropTransaction()
		err = "EXECABORT Transaction discarded because of: " + errorOf(err)
	case c.queued == nil && name == "watch":
		c.missed.add(args)
	}
	c.refuse(p, err)
}

// dispatch runs a command, or begins it.
func (c *conn) dispatch(p *pending, args [][]byte) bool {
	if k := redis.Lookup(args[0]); k != nil {
		if err := redis.CheckArity(k.Name, k.Arity, len(args)); err != nil {
			c.refuse(p, err)
		} else if err := c.admit(counted); err != nil {
			c.turnAway(p, k.Name, args, err)
		} else if c.queued != nil {
			c.queue(p, queuedCommand{args: args, onKeys: k})
		} else {
			c.begin(p, k, args)
		}
		return true
	}
	name := redis.Lower(args[0])
	s, ok := sessionCommands[name]
	if !ok {
		if name == "post" || name == "host:" {
			return false // a browser, which a page of another website may have sent here (U4)
		}
		c.refuse(p, unknownCommand(args))
		return true
	}
	if err := redis.CheckArity(name, s.arity, len(args)); err != nil {
		c.refuse(p, err)
		return true
	}
	if err := c.admit(s.admission); err != nil {
		c.turnAway(p, name, args, err)
		return true
	}
	if c.queued != nil && s.alone {
		c.refuse(p, errAlone)
		return true
	}
	if c.queued != nil && !s.atOnce {
		c.queue(p, queuedCommand{args: args})
		return true
	}
	if s.data {
		c.last.wait() // it may concern any key
	}
	if err := s.run(c, args, &p.answer); err != nil {
		c.fail(p, name, err)
	}
	c.finish(p)
	return name != "quit"
}

// begin runs a command on keys, after all earlier ones. If more commands have come with it, a worker runs it in a batch.
//
// Rule U40: A connection's commands take effect in their order.
// A batch begins when the one before it has ended, and its commands take effect together or one after another. After a
// write with an unknown outcome, the further writes of its pipeline are refused (see doubt).
//
// Without it: a client pipelines SET a 4 and SET z 4, and the range of z is faster. Another client reads z=4, and then a=3.
//
// Tests: TestU40….
func (c *conn) begin(p *pending, k *redis.Command, args [][]byte) {
	if k.Writes {
		if err := c.abandoned(); err != nil {
			c.fail(p, k.Name, err)
			return
		}
	}
	cmd := batched{p, k, args}
	if c.last.join(cmd) {
		return
	}
	before := c.last
	if c.in.in.Buffered() == 0 {
		before.wait()
		c.runBatch([]batched{cmd})
		return
	}

	b := newBatch(cmd)
	c.last = b
	c.d.workers.run(func() {
		defer close(b.done)
		before.wait()
		c.runBatch(b.take())
	})
}

var (
	errGone   = redis.Error("TRYAGAIN the client closed its connection before the write began; nothing was done")
	errPaused = redis.Error("TRYAGAIN the node was suspended, and the write may have waited for it; nothing was done")
)

// abandoned refuses a write that its client may have given up while the node was frozen. While commands come without a
// pause, nothing was frozen, and the socket need not be looked at. A close alone does not mean that the client gave up:
// it may not want the reply. Every write passes here, so this also notes it for the pipeline.
func (c *conn) abandoned() error {
	if c.d.tooLate.Load() {
		return errStopping
	}
	c.pipeline.wrote = true
	if c.doubt.lasts() {
		return errAfterDoubt
	}
	now := time.Now()
	if now.Sub(c.looked) < lookAfter {
		return nil
	}
	switch {
	case (c.waited || c.delayed()) && doors.Gone(c.raw):
		c.waited = true
		return errGone
	case c.d.o.Client.Resumed():
		return errPaused
	}
	c.waited = false
	c.looked = now // only if all is well: the commands that came with this one are as old
	return nil
}
