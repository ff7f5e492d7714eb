package storesim

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/protocol/clientcore"
	"github.com/locuskv/locus/internal/testutil/ophistory"
)

// Client runs one operation after another against a cluster, through the same core as the client library, and records
// what it did and saw.
type Client struct {
	c    *Cluster
	id   int
	core *clientcore.Core
	keys [][]byte
	busy bool
	wake time.Duration // when the next tick of the core is scheduled; 0: none is
	left int
	turn int // counts pauses, so that one that was cut short has no effect at its planned end
	// think is the longest pause between two operations.
	think time.Duration
	// History has the operations on registers.
	History []ophistory.Operation
	process int
	ctr     []byte
	Counted struct{ Done, Unknown int }
	// ttlKeys are the keys that are written with a time to live.
	ttlKeys [][]byte
	// seen is the highest timestamp of the values that this client has written or read.
	seen hlc.Timestamp
	// carry sends a request of the core.
	carry func(clientcore.Send)
}

// NewClient makes a client that will run some operations on registers and on a counter.
func NewClient(c *Cluster, id, ops int, think time.Duration, keys [][]byte, counterKey []byte) *Client {
	rng := rand.New(rand.NewPCG(c.W.Rand.Uint64(), uint64(id)))
	cl := &Client{
		c: c, id: id, left: ops, think: think, keys: keys, ctr: counterKey, process: id,
		core: clientcore.New(clientcore.Options{Rand: rng}),
	}
	cl.carry = cl.send
	return cl
}

// Start begins the client's operations.
func (cl *Client) Start() {
	cl.pause(cl.c.W.Between(0, 50*time.Millisecond))
}

// Finished says whether all operations have ended.
func (cl *Client) Finished() bool { return cl.left == 0 && !cl.busy }

func (cl *Client) next() {
	if cl.c.lull.active && !cl.busy {
		cl.readInLull()
		return
	}
	cl.operate()
}

// operate begins one of the client's operations, if it is idle and has one left.
func (cl *Client) operate() {
	if cl.left == 0 || cl.busy {
		return
	}
	cl.left--
	cl.busy = true
	cl.c.Stats.Operations++
	w := cl.c.W
	switch x := w.Rand.IntN(100); {
	case x < 8:
		cl.snapshot()
		return
	case x < 13:
		cl.stale()
		return
	case x < 22:
		cl.expiring()
		return
	case x < 34:
		cl.useQueue()
		return
	}
	in, req, key := cl.draw()
	op := &operation{in: in, key: key, begin: w.Now(), seen: cl.seen, counts: req.GetCall() != nil && !req.GetCall().ReadOnly}
	if write := req.GetWrite(); write != nil {
		write.TellReplaced = cl.left%4 != 0 // for most of them
		op.entry = cl.c.ledger.begin(&keyWrite{
			key: string(key), value: in.New.Data, deleted: in.Kind == ophistory.Delete, asks: write.TellReplaced, begin: op.begin,
		})
		if cl.left%3 == 0 {
			op.extra = cl.addExtra(op, write)
		}
	}
	cl.submit(clientcore.Op{Request: req}, func(d clientcore.Done) { cl.finished(op, d) })
}

// get reads a register, with a get or with a call, and calls then when it has recorded the result.
func (cl *Client) get(key []byte, byCall bool, then func()) {
	req := &locuspb.Request{Op: &locuspb.Request_Get{Get: &locuspb.GetRequest{Key: key}}}
	if byCall {
		req = peekRequest(key)
	}
	op := &operation{in: ophistory.Input{Key: string(key)}, key: key, begin: cl.c.W.Now(), seen: cl.seen}
	cl.submit(clientcore.Op{Request: req}, func(d clientcore.Done) {
		if out, did := cl.outcome(op, d); did {
			cl.record(op, out)
		}
		then()
	})
}

// operation is an operation on a register or on the counter.
type operation struct {
	in     ophistory.Input // for a register
	counts bool            // it is an increment of the counter
	key    []byte
	begin  time.Duration
	seen   hlc.Timestamp // Client.seen when the operation began
	entry  *keyWrite     // of a write
	extra  []*operation  // its extra mutations
}

// draw chooses an operation. It never writes the same value twice, because the checkers of histories rely on that.
func (cl *Client) draw() (ophistory.Input, *locuspb.Request, []byte) {
	w := cl.c.W
	key := cl.keys[w.Rand.IntN(len(cl.keys))]
	value := fmt.Sprintf("c%d-%d", cl.id, cl.left)
	if w.Chance(0.2) { // sizes differ, so that a large proposal may be dropped and a smaller one after it accepted
		value += strings.Repeat(".", w.Rand.IntN(1000))
	}
	mutation := func(m *locuspb.Mutation, conds ...*locuspb.Condition) *locuspb.Request {
		m.Key = key
		return &locuspb.Request{Op: &locuspb.Request_Write{Write: &locuspb.WriteRequest{Mutations: []*locuspb.Mutation{m}, Conditions: conds}}}
	}
	x := w.Rand.IntN(100)
	if cl.c.burstUntil > w.Now() && w.Chance(0.8) {
		x = 99
		if cl.c.burstUntil%3 == 0 { // in some bursts the clients write one register instead of the counter
			x, key = 50+w.Rand.IntN(30), cl.keys[0]
		}
	}
	in := ophistory.Input{Key: string(key)}
	switch {
	case x < 10:
		return in, peekRequest(key), key
	case x < 35:
		return in, &locuspb.Request{Op: &locuspb.Request_Get{Get: &locuspb.GetRequest{Key: key}}}, key
	case x < 65:
		in.Kind, in.New = ophistory.Put, ophistory.Of(value)
		return in, mutation(&locuspb.Mutation{Value: []byte(value)}), key
	case x < 70:
		in.Kind = ophistory.Delete
		return in, mutation(&locuspb.Mutation{Delete: true}), key
	case x < 80:
		old, at := cl.lastSeen(key)
		in.Kind = ophistory.CompareAndSwap
		in.Old = old
		in.New = ophistory.Of(value)
		cond := &locuspb.Condition{Key: key, Kind: locuspb.Condition_ABSENT}
		if old.Exists && at != 0 && x%2 == 0 {
			// A timestamp names one version, so the history treats a condition on it as one on the value (rule A5).
			cond = &locuspb.Condition{Key: key, Kind: locuspb.Condition_TIMESTAMP, Timestamp: at}
		} else if old.Exists {
			cond = &locuspb.Condition{Key: key, Kind: locuspb.Condition_VALUE, Value: []byte(in.Old.Data)}
		}
		return in, mutation(&locuspb.Mutation{Value: []byte(value)}, cond), key
	default:
		// An increment with a large argument may be dropped, and a small one that was evaluated on top of it accepted.
		call := &locuspb.CallRequest{Function: "counter", Key: cl.ctr}
		if w.Chance(0.3) {
			call.Argument = make([]byte, w.Rand.IntN(600))
		}
		return in, &locuspb.Request{Op: &locuspb.Request_Call{Call: call}}, cl.ctr
	}
}

// lastSeen is the newest value of a key in this client's history, and the timestamp that was reported for it; 0 if the
// outcome of its write is unknown.
func (cl *Client) lastSeen(key []byte) (ophistory.Value, uint64) {
	for i := len(cl.History) - 1; i >= 0; i-- {
		o := &cl.History[i]
		switch {
		case o.Input.Key != string(key):
		case o.Input.Kind == ophistory.Get || o.Output.Failed:
			return o.Output.Value, o.Output.Timestamp
		default:
			return o.Input.New, o.Output.Timestamp
		}
	}
	return ophistory.Value{}, 0
}

// finished records the result of an operation.
func (cl *Client) finished(op *operation, d clientcore.Done) {
	cl.finishedExtra(op.extra, d)
	if op.entry != nil {
		cl.settled(op.entry, d, op.seen)
	}
	if uncertain(d.Err) {
		cl.c.Stats.Unknown++
	}
	if op.counts {
		cl.counted(op, d)
	} else if out, did := cl.outcome(op, d); did {
		cl.record(op, out)
	}
	cl.rest()
}

// counted records the result of an increment.
func (cl *Client) counted(op *operation, d clientcore.Done) {
	switch {
	case d.Err == nil:
		cl.Counted.Done++
		at := stamp{hlc.Timestamp(d.Response.Timestamp), d.Response.Place}
		cl.c.ledger.counted(Counter(d.Response.GetCall().GetResult()), at, op.begin, cl.c.W.Now(), op.seen)
		cl.seen = max(cl.seen, at.ts)
	case uncertain(d.Err):
		cl.Counted.Unknown++
	}
}

// outcome is the outcome of an operation on a register. did is false if the operation certainly had no effect
// and returned nothing.
func (cl *Client) outcome(op *operation, d clientcore.Done) (out ophistory.Output, did bool) {
	var cond *api.ConditionError
	read := op.in.Kind == ophistory.Get
	switch {
	case d.Err == nil && read:
		g := gotten(d.Response)
		if d.Response.GetCall().GetFuel() != sequenced {
			cl.found(hlc.Timestamp(d.Response.Timestamp), op.key, g, "a linearizable get")
		}
		cl.seen = max(cl.seen, hlc.Timestamp(g.GetTimestamp()))
		return ophistory.Output{Value: valueOf(g), Timestamp: g.GetTimestamp()}, true
	case d.Err == nil:
		return ophistory.Output{Timestamp: d.Response.Timestamp}, true
	case errors.As(d.Err, &cond):
		v := ophistory.Value{Exists: cond.Exists, Data: string(cond.Value)}
		if v.Exists {
			cl.c.ledger.sawInCondition(snapshotRead{key: string(op.key), value: v.Data, ts: cond.Timestamp, who: fmt.Sprintf("client %d's condition", cl.id)})
		}
		return ophistory.Output{Failed: true, Value: v, Timestamp: uint64(cond.Timestamp)}, true
	case uncertain(d.Err):
		return ophistory.Output{Unknown: true}, !read
	}
	return ophistory.Output{}, false
}

// record adds an operation on a register to the history.
func (cl *Client) record(op *operation, out ophistory.Output) {
	o := ophistory.Operation{Client: cl.process, Input: op.in, Output: out, Call: ophistory.Instant(op.begin), Return: ophistory.Instant(cl.c.W.Now())}
	if out.Unknown {
		o.Return = ophistory.Never
		cl.process += 1000 // the operation never ends, so later ones belong to another process of the history
	}
	cl.History = append(cl.History, o)
}

// valueOf is the value that a read returned.
func valueOf(g *locuspb.GetResponse) ophistory.Value {
	if !g.GetFound() {
		return ophistory.Value{}
	}
	return ophistory.Of(string(g.GetValue()))
}

func uncertain(err error) bool {
	var amb *api.AmbiguousError
	return errors.As(err, &amb) || errors.Is(err, api.ErrSessionExpired)
}

// effects executes the effects that the core has returned.
func (cl *Client) effects() {
	for {
		var e clientcore.Effects
		cl.core.Take(&e)
		if len(e.Sends) == 0 && len(e.Done) == 0 && e.Routes == nil {
			break
		}
		for _, s := range e.Sends {
			cl.carry(s)
		}
		for _, d := range e.Done {
			d.Tag.(func(clientcore.Done))(d)
		}
		if e.Routes != nil {
			w := cl.c.W
			w.After(w.Between(time.Millisecond, 10*time.Millisecond), "routes", func() {
				cl.core.RoutesArrived(w.Now(), cl.c.Routes())
				cl.effects()
			})
		}
	}
	cl.schedule()
}

// schedule schedules the next tick of the core for when the core wants it.
func (cl *Client) schedule() {
	at, ok := cl.core.Wake()
	w := cl.c.W
	if !ok || (cl.wake != 0 && cl.wake <= at && cl.wake > w.Now()) {
		return
	}
	at = max(at, w.Now()+time.Microsecond)
	cl.wake = at
	w.After(at-w.Now(), "client tick", func() {
		cl.wake = 0
		cl.core.Tick(w.Now())
		cl.effects()
	})
}

// send sends a request to a store and the answer back. Either may be lost.
func (cl *Client) send(s clientcore.Send) {
	c := cl.c
	req := proto.Clone(s.Request).(*locuspb.Request)
	fail := func(sent bool) {
		c.W.After(c.W.Between(0, 5*time.Millisecond), "connection failed", func() {
			cl.core.Fail(c.W.Now(), req.Id, sent, &api.UnavailableError{Reason: "connection failed"})
			cl.effects()
		})
	}
	d, ok := c.latency(0, s.Store)
	n := c.node(s.Store)
	if n == nil || !n.Up() {
		fail(false)
		return
	}
	if !ok {
		return // the attempt times out
	}
	if c.W.Chance(0.01) {
		d += c.W.Between(2*time.Second, 12*time.Second) // it arrives after its retries
	}
	clock := c.callerClock()
	c.W.After(d, "request", func() {
		if !n.Up() {
			fail(true)
			return
		}
		n.proc.Deliver("request", func() {
			n.observe(req, caller{client: cl}, clock)
			if c.W.Chance(0.05) { // other requests of its frame take long
				n.proc.After(c.W.Between(0, 2*time.Second), "request", func() { cl.do(n, req) })
				return
			}
			cl.do(n, req)
		})
	})
}

// do executes a request at a store and sends the answer back, unless that is lost.
func (cl *Client) do(n *Node, req *locuspb.Request) {
	c := cl.c
	n.do(req, func(resp *locuspb.Response) {
		d, ok := c.latency(n.ID, 0)
		if !ok || c.W.Chance(0.02) {
			return // the client sends the request again, perhaps to another range
		}
		clock := uint64(n.hlc.Hint())
		answer := proto.Clone(resp).(*locuspb.Response)
		c.W.After(d, "answer", func() {
			cl.core.Deliver(c.W.Now(), &locuspb.BatchResponse{Clock: clock, Responses: []*locuspb.Response{answer}})
			cl.effects()
		})
	})
}

// Check checks the clients' histories (P1) and the counter's final value (P4).
func Check(clients []*Client, final uint64) error {
	var ops []ophistory.Operation
	done, unknown := 0, 0
	for _, cl := range clients {
		done += cl.Counted.Done
		unknown += cl.Counted.Unknown
		ops = append(ops, cl.History...)
	}
	if err := ophistory.CheckRegisters(ops, ""); err != nil {
		return fmt.Errorf("P1: %w", err)
	}
	if err := ophistory.CheckVersions(ops); err != nil {
		return fmt.Errorf("A5: %w", err)
	}
	if final < uint64(done) || final > uint64(done+unknown) {
		return fmt.Errorf("the counter is %d after %d increments and %d of unknown outcome (P4)", final, done, unknown)
	}
	return nil
}

// Counter decodes a counter's value.
func Counter(b []byte) uint64 {
	if len(b) != 8 {
		return 0
	}
	return binary.BigEndian.Uint64(b)
}
