package storesim

import (
	"fmt"
	"strconv"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/clientcore"
	"github.com/locuskv/locus/internal/protocol/message"
	"github.com/locuskv/locus/internal/record/keyrecord"
	"github.com/locuskv/locus/raftstore"
	"github.com/locuskv/locus/raftstore/engine"
)

// posts are calls and tasks that add 1 to a counter, and send a message that adds 1 to another one, usually in another
// range. In the end both counters of a pair must be equal, and no message, receipt or task may be left (rules R8 to R10,
// Q1 and Q2). For the last pair, the task of a procedure adds to both counters in one transaction (rule T33).
type posts struct {
	r     *run
	cl    *Client
	pairs []*postPair
}

type postPair struct {
	from, to []byte
	// done is the number of calls that were acknowledged, unknown that of calls whose outcome is not known.
	done, unknown uint64
	underWay      int
	byProcedure   bool // its counters are decimal
}

// post is the function that sends. Its argument is the key of the receiver.
const post = "post"

func sendPost(call *locuspb.CallRequest, tx raftstore.Tx) error {
	return tx.(raftstore.Sender).Send(&locuspb.Message{Key: call.Argument, Function: "counter"})
}

// postByProcedure is the procedure that adds to both counters. Its argument is the key of the second.
const postByProcedure = "post by procedure"

// admitCall implements raftstore.Options.AdmitCall.
func admitCall(req *locuspb.Request, done func(release func(), err error)) {
	if call := req.GetCall(); call.Function == postByProcedure {
		req.Op = &locuspb.Request_Procedure{Procedure: call}
	}
	done(func() {}, nil)
}

// runProcedure implements raftstore.Options.RunProcedure. The commit may follow after the lease has moved and come back.
func (n *Node) runProcedure(t raftstore.ProcedureTask, done func(error)) {
	store, call := n.Store, t.Request.GetProcedure()
	commit := &locuspb.Request{RangeId: t.Request.RangeId, BoundsEpoch: t.Request.BoundsEpoch, Op: &locuspb.Request_Transact{Transact: &locuspb.TransactRequest{
		Anchor: call.Key, Outcome: &locuspb.Outcome{}, Adds: []*locuspb.Add{{Key: call.Key, Delta: 1}, {Key: call.Argument, Delta: 1}},
	}}}
	n.proc.After(n.c.W.Between(0, 5*time.Second), "procedure", func() {
		store.DoWith(commit, raftstore.RequestOptions{Rider: t.Rider(raftstore.Ran{Calls: 1})}, func(resp *locuspb.Response) {
			done(api.FromProto(resp.Error))
		})
	})
}

func (r *run) startPosts() {
	p := &posts{r: r, cl: NewClient(r.c, 9998, 0, 0, nil, nil)}
	p.cl.busy = true
	r.posts = p
	for i := range 4 {
		p.pairs = append(p.pairs, &postPair{
			from: layout.Encode(fmt.Appendf(nil, "key-%02d-from", i)), to: layout.Encode(fmt.Appendf(nil, "key-%02d-to-%d", r.Keys-1-i, i)),
			byProcedure: i == 3,
		})
	}
	p.next()
}

// next calls post, or creates a task or commits a message that does, from time to time.
func (p *posts) next() {
	w := p.r.c.W
	if !p.r.chaos || p.r.c.lull.postpones(p.next) {
		return
	}
	pair := p.pairs[w.Rand.IntN(len(p.pairs))]
	req := &locuspb.Request{Op: &locuspb.Request_Call{Call: &locuspb.CallRequest{Function: post, Key: pair.from, Argument: pair.to}}}
	if pair.byProcedure {
		req.GetCall().Function = postByProcedure
	}
	if w.Chance(0.4) || pair.byProcedure {
		due := p.r.c.lull.avoid(w.Now() + w.Between(0, 20*time.Second))
		req = &locuspb.Request{Op: &locuspb.Request_Task{Task: &locuspb.TaskRequest{
			Key: pair.from, DelayMs: (due - w.Now()).Milliseconds(), Task: &locuspb.Task{Function: req.GetCall().Function, Argument: pair.to},
		}}}
	} else if w.Chance(0.4) { // it reads a key that never exists, so that it usually needs a lock
		req = &locuspb.Request{Op: &locuspb.Request_Transact{Transact: &locuspb.TransactRequest{
			Anchor: pair.to, Reads: []*locuspb.Read{{Key: keys.Next(pair.from)}},
			Messages: []*locuspb.Message{{Key: pair.from, Function: post, Argument: pair.to}},
		}}}
	}
	pair.underWay++
	_, err := p.cl.core.Submit(w.Now(), clientcore.Op{Request: req, Deadline: w.Now() + 20*time.Second, Tag: func(d clientcore.Done) {
		pair.underWay--
		switch {
		case d.Err == nil:
			pair.done++
			p.r.c.Stats.Posts++
		case uncertain(d.Err):
			pair.unknown++
		}
	}})
	if err != nil {
		p.r.c.violate(err)
		return
	}
	p.cl.effects()
	w.After(w.Between(10*time.Millisecond, 1500*time.Millisecond), "post", p.next)
}

// idle says whether all calls have ended, and no store has a record of a message or a task.
func (p *posts) idle() bool {
	for _, pair := range p.pairs {
		if pair.underWay > 0 {
			return false
		}
	}
	for _, n := range p.r.c.Nodes {
		if !n.Up() {
			continue
		}
		// Only leaseholders count: a learner that was removed keeps its records until the placement driver names it.
		for _, i := range n.Store.Ranges() {
			for _, kind := range []keyrecord.Kind{keyrecord.Outbox, keyrecord.Receipt, keyrecord.Task} {
				if i.Leaseholder && hasRecords(n.eng, keyrecord.KindSpan(kind, i.Descriptor.Span)) {
					return false
				}
			}
		}
	}
	return true
}

// hasRecords reports whether an engine has key records in a span of package keyrecord.
func hasRecords(e engine.Engine, span keys.Span) bool {
	span = keys.Span{Start: append([]byte{'k'}, span.Start...), End: append([]byte{'k'}, span.End...)}
	it := e.NewIterator(engine.IterOptions{Span: span, Seq: e.MaxSeq()})
	defer it.Close()
	return it.Valid()
}

func (p *posts) check() error {
	for _, pair := range p.pairs {
		from, err := p.r.read(pair.from)
		if err != nil {
			return err
		}
		to, err := p.r.read(pair.to)
		if err != nil {
			return err
		}
		sent, received := pair.count(from.Value), pair.count(to.Value)
		if sent != received || sent < pair.done || sent > pair.done+pair.unknown {
			return fmt.Errorf("R8: %q has sent %d messages, %q has received %d; %d calls were acknowledged, and %d are uncertain",
				pair.from, sent, pair.to, received, pair.done, pair.unknown)
		}
	}
	return nil
}

// count decodes one of the pair's counters. One without a record is 0.
func (p *postPair) count(value []byte) uint64 {
	if !p.byProcedure {
		return Counter(value)
	}
	n, _ := strconv.ParseUint(string(value), 10, 64)
	return n
}

// post implements raftstore.Options.Carry. A request may be lost, come twice, or come again minutes later.
func (n *Node) post(req *locuspb.Request, done func(*locuspb.Response)) {
	c := n.c
	proc := n.proc
	answered := false
	answer := func(resp *locuspb.Response) {
		if !answered {
			answered = true
			c.standing.carried(req, resp)
			done(resp)
		}
	}
	proc.After(3*time.Second, "message timeout", func() {
		answer(&locuspb.Response{Error: api.ToProto(&api.UnavailableError{Reason: "no answer"})})
	})
	n.postNow(req, func(resp *locuspb.Response) {
		if n.proc == proc && n.Up() {
			answer(resp)
		}
	})
	if c.W.Chance(0.1) {
		c.W.After(c.W.Between(time.Second, 4*time.Minute), "late message", func() { n.postNow(req, func(*locuspb.Response) {}) })
	}
}

// postNow sends a request to the store that leads its key's range at present.
func (n *Node) postNow(req *locuspb.Request, done func(*locuspb.Response)) {
	c := n.c
	for _, to := range c.Nodes {
		if !to.Up() {
			continue
		}
		i, ok := to.Store.Lookup(message.RoutingKey(req))
		if !ok || !i.Leaseholder {
			continue
		}
		m := proto.CloneOf(req)
		m.RangeId, m.BoundsEpoch = uint64(i.Descriptor.ID), i.Descriptor.Epoch.Bounds
		clock := n.callerClock()
		c.carry(n.ID, to.ID, "message", func(to *Node) {
			to.observe(m, caller{store: n.ID}, clock)
			to.do(m, func(resp *locuspb.Response) {
				c.bank.disturb(n, to, m)
				c.carry(to.ID, n.ID, "message answer", func(*Node) { done(resp) })
			})
		})
		return
	}
}
