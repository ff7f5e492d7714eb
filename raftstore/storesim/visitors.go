package storesim

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/protocol/clientcore"
)

// visitor is a short-lived client that increments a counter of its own and then leaves. It is a model of a script that
// writes once and closes, an import that is killed, a laptop that sleeps, or a payment that is repeated after a crash.
// It may send a command for a second or for an hour, and single attempts arrive minutes or hours late. Ranges must
// forget visitors in time, and must never execute a command twice (rules B1 to B6).
type visitor struct {
	r        *run
	id       int
	key      []byte
	core     *clientcore.Core
	process  int           // rises when the process ends; events for an older process are ignored
	slept    time.Duration // for how long the machine has slept, and its monotonic clock with it
	wake     time.Duration
	inflight int // operations under way
	left     int // increments that are not sent yet
	absence  time.Duration
	leaving  bool
	gone     bool

	done, unknown int
	identity      *clientcore.Identity
	identityAt    time.Duration // when identity was made
	identityUses  int           // number of processes that still use identity
	sum           uint64        // the result of the first command under identity
}

var errLeft = errors.New("the client closed")

// startVisitors adds visitors at random until chaos ends.
func (r *run) startVisitors() {
	w := r.c.W
	w.After(w.Between(200*time.Millisecond, 4*time.Second), "visitor", func() {
		if r.chaos && !r.c.lull.postpones(r.startVisitors) {
			r.addVisitor(w.Between(0, 20*time.Second))
			if w.Chance(0.2) {
				r.addCrowd()
			}
			r.startVisitors()
		}
	})
}

// quietHours simulates two hours without faults. Sessions end, leases move, and attempts arrive that were sent long
// before.
func (r *run) quietHours() {
	c, w := r.c, r.c.W
	r.c.Stats.QuietEnds++
	c.checks.rarely = true
	defer func() { c.checks.rarely = false }()
	end := w.Now() + 2*time.Hour
	var next func()
	next = func() {
		w.After(w.Between(time.Second, 2*time.Minute), "visitor", func() {
			if w.Now() > end-time.Hour {
				return
			}
			r.addVisitor(w.Between(0, 50*time.Minute))
			if w.Chance(0.1) {
				r.handOver()
			}
			next()
		})
	}
	next()
	w.RunUntil(end, func() bool { return c.Violation != nil })
}

// handOver transfers the lease of a random range to another replica.
func (r *run) handOver() {
	w := r.c.W
	all := r.c.Descriptors()
	d := all[w.Rand.IntN(len(all))]
	to := d.Replicas[w.Rand.IntN(len(d.Replicas))].Store
	for _, n := range r.c.Nodes {
		if !n.Up() || n.ID == to {
			continue
		}
		if i, ok := n.Store.Range(d.ID); ok && i.Leaseholder {
			n.Store.RunOperator(&locuspb.Operator{
				RangeId: uint64(d.ID), ConfEpoch: d.Epoch.Conf, BoundsEpoch: d.Epoch.Bounds,
				Step: &locuspb.Operator_Transfer{Transfer: &locuspb.TransferLease{StoreId: uint64(to)}},
			}, func(error) {})
		}
	}
}

func (r *run) newVisitor(absence time.Duration) *visitor {
	w := r.c.W
	v := &visitor{r: r, id: len(r.visitors) + 1, absence: absence, left: 1 + w.Rand.IntN(4)}
	v.key = layout.Encode(fmt.Appendf(nil, "key-%02d-visitor-%d", w.Rand.IntN(r.Keys), v.id))
	r.visitors = append(r.visitors, v)
	r.c.Stats.Visitors++
	v.begin()
	return v
}

func (r *run) addVisitor(absence time.Duration) {
	w, v := r.c.W, r.newVisitor(absence)
	if w.Chance(0.3) {
		v.identityUses = 1 + w.Rand.IntN(3)
		v.incrementOnce()
		return
	}
	v.sendIncrements()
}

// begin starts a process of the visitor.
func (v *visitor) begin() {
	v.process++
	v.wake, v.inflight = 0, 0
	v.core = clientcore.New(clientcore.Options{Rand: rand.New(rand.NewPCG(v.r.c.W.Rand.Uint64(), uint64(v.id)))})
}

// now is the monotonic clock of the visitor's process.
func (v *visitor) now() time.Duration { return v.r.c.W.Now() - v.slept }

// later runs f after d, unless the process has ended by then.
func (v *visitor) later(d time.Duration, label string, f func()) {
	p := v.process
	v.r.c.W.After(d, label, func() {
		if p == v.process && !v.gone {
			f()
		}
	})
}

func (v *visitor) submit(req *locuspb.Request, deadline time.Duration, id *clientcore.Identity, f func(clientcore.Done)) {
	v.inflight++
	p := v.process
	_, err := v.core.Submit(v.now(), clientcore.Op{Request: req, Deadline: v.now() + deadline, Identity: id, Tag: func(d clientcore.Done) {
		if p != v.process {
			return
		}
		v.inflight--
		if d.Err != nil && !acceptable(d.Err) && !errors.Is(d.Err, errLeft) && !errors.Is(d.Err, api.ErrKeyExpired) {
			v.r.c.violate(fmt.Errorf("visitor %d: %w", v.id, d.Err))
		}
		f(d)
	}})
	if err != nil {
		v.r.c.violate(fmt.Errorf("visitor %d: submit: %w", v.id, err))
	}
	v.effects()
}

func (v *visitor) increment() *locuspb.Request {
	return &locuspb.Request{Op: &locuspb.Request_Call{Call: &locuspb.CallRequest{Function: "counter", Key: v.key}}}
}

// sendIncrements sends the next increment, and sometimes several at the same time.
func (v *visitor) sendIncrements() {
	w := v.r.c.W
	deadlines := []time.Duration{time.Second, 2 * time.Second, 10 * time.Second, 30 * time.Second, 5 * time.Minute, time.Hour}
	for more := true; more && v.left > 0; more = w.Chance(0.3) {
		v.left--
		v.submit(v.increment(), deadlines[w.Rand.IntN(len(deadlines))], nil, func(d clientcore.Done) {
			v.count(d)
			if v.inflight == 0 {
				v.continueOrLeave()
			}
		})
	}
	if w.Chance(0.15) {
		v.later(w.Between(0, 5*time.Second), "leaves early", v.leave)
	}
}

func (v *visitor) count(d clientcore.Done) {
	switch {
	case d.Err == nil:
		v.done++
	case uncertain(d.Err):
		v.unknown++
	}
}

// continueOrLeave runs after the last answer. It sends more increments, soon or after a sleep, or leaves.
func (v *visitor) continueOrLeave() {
	w := v.r.c.W
	switch {
	case v.leaving:
	case v.left == 0:
		v.later(0, "leaves", v.leave)
	case w.Chance(0.2): // the machine sleeps, and its monotonic clock stops
		d := w.Between(time.Second, max(v.absence, 2*time.Second))
		v.absence = 0 // later sleeps are short, so that all visitors have left when the run ends
		v.later(d, "wakes", func() {
			v.slept += d
			v.sendIncrements()
		})
	default:
		v.later(w.Between(0, time.Second), "goes on", v.sendIncrements)
	}
}

// leave ends the process. The client closes, or the process is killed.
func (v *visitor) leave() {
	v.left, v.leaving = 0, true
	if v.r.c.W.Chance(0.25) {
		v.unknown += v.inflight
		v.end()
		return
	}
	v.core.Close(v.now(), errLeft)
	v.core.Release(v.now())
	v.effects()
	v.later(clientcore.ReleaseTime, "has left", v.end)
}

func (v *visitor) end() {
	v.gone = true
	v.process++
}

// incrementOnce does one increment under an identity that outlives the process. The process ends, with or without the
// answer, and a new one repeats the command. For as long as the identity lasts, the command must return its first
// result, and the counter must be 1.
func (v *visitor) incrementOnce() {
	w := v.r.c.W
	if v.identity == nil {
		get := &locuspb.Request{Op: &locuspb.Request_Get{Get: &locuspb.GetRequest{Key: v.key}}}
		v.submit(get, 10*time.Second, nil, func(clientcore.Done) {
			if id, ok := v.core.NewIdentity(v.now()); ok {
				v.identity, v.identityAt = &id, w.Now()
			}
			v.later(10*time.Millisecond, "pays", v.incrementOnce)
		})
		return
	}
	died := v.identityUses > 1
	if died {
		v.later(w.Between(0, 500*time.Millisecond), "dies", func() {
			v.identityUses--
			v.begin()
			v.later(w.Between(0, v.absence/2), "comes back", func() {
				if !v.r.c.lull.postpones(v.incrementOnce) {
					v.incrementOnce()
				}
			})
		})
	}
	req, identity := v.increment(), v.identity
	if v.id%2 == 0 && w.Now()-v.identityAt < 50*time.Minute { // half of the visitors use an idempotency key instead (rule B8)
		req.Idempotency, identity = &locuspb.Idempotency{Id: identity.Session[:], Request: identity.Session[:]}, nil
	} else if v.id%2 == 0 { // the outcome may be deleted soon
		v.unknown = 1 - v.done
		v.end()
		return
	}
	v.submit(req, 10*time.Second, identity, func(d clientcore.Done) {
		switch {
		case d.Err == nil:
			sum := Counter(d.Response.GetCall().GetResult())
			if sum != 1 {
				v.r.c.violate(fmt.Errorf("B1: visitor %d's only increment, sent under one name, came to %d", v.id, sum))
			}
			v.done = 1
			if v.sum != 0 {
				v.r.c.Stats.Repeated++
			}
			v.sum = sum
			if !died {
				v.later(0, "has paid", v.end)
			}
			return
		case identity == nil && errors.As(d.Err, new(*api.AmbiguousError)): // whatever it wraps
		case errors.Is(d.Err, api.ErrSessionExpired) && w.Now()-v.identityAt < time.Hour-2*time.Second:
			v.r.c.violate(fmt.Errorf("B2: visitor %d's name ended after %s", v.id, w.Now()-v.identityAt))
		case errors.Is(d.Err, api.ErrSessionExpired):
			v.unknown = 1 - v.done
			v.later(0, "is too late", v.end)
			return
		}
		if !died {
			v.later(time.Second, "pays again", v.incrementOnce)
		}
	})
}

// effects executes the effects that the core has returned.
func (v *visitor) effects() {
	w := v.r.c.W
	for {
		var e clientcore.Effects
		v.core.Take(&e)
		if len(e.Sends) == 0 && len(e.Done) == 0 && e.Routes == nil {
			break
		}
		for _, s := range e.Sends {
			v.send(s.Store, proto.Clone(s.Request).(*locuspb.Request))
		}
		for _, d := range e.Done {
			if f, ok := d.Tag.(func(clientcore.Done)); ok {
				f(d)
			}
		}
		if e.Routes != nil {
			v.later(w.Between(time.Millisecond, 10*time.Millisecond), "routes", func() {
				v.core.RoutesArrived(v.now(), v.r.c.Routes())
				v.effects()
			})
		}
	}
	at, ok := v.core.Wake()
	if !ok || v.wake != 0 && v.wake <= at && v.wake > v.now() {
		return
	}
	at = max(at, v.now()+time.Microsecond)
	v.wake = at
	v.later(at-v.now(), "visitor's tick", func() {
		v.wake = 0
		v.core.Tick(v.now())
		v.effects()
	})
}

// send sends an attempt to a store, possibly hours late, and the answer back. Either may be lost.
func (v *visitor) send(to ids.StoreID, req *locuspb.Request) {
	c := v.r.c
	w := v.r.c.W
	process := v.process
	d, ok := c.latency(0, to)
	n := c.node(to)
	if n == nil || !n.Up() {
		v.later(d, "connection refused", func() {
			v.core.Fail(v.now(), req.Id, false, errors.New("connection refused"))
			v.effects()
		})
		return
	}
	if !ok {
		return
	}
	if w.Chance(0.06) { // as in the socket buffer of a node that is paused
		d += w.Between(time.Second, []time.Duration{10 * time.Second, time.Minute, 10 * time.Minute, 3 * time.Hour}[w.Rand.IntN(4)])
	}
	w.After(d, "visitor's request", func() {
		if !n.Up() {
			return
		}
		n.proc.Deliver("request", func() {
			do := func(req *locuspb.Request, done func(*locuspb.Response)) { n.do(req, done) }
			if req.GetReleaseSessions() != nil {
				do = n.Store.ReleaseSessions
			}
			do(req, func(resp *locuspb.Response) {
				back, ok := c.latency(n.ID, 0)
				if !ok || w.Chance(0.03) || process != v.process { // the connection ended with its process
					return
				}
				clock, answer := uint64(n.hlc.Hint()), proto.Clone(resp).(*locuspb.Response)
				v.later(back, "visitor's answer", func() {
					v.core.Deliver(v.now(), &locuspb.BatchResponse{Clock: clock, Responses: []*locuspb.Response{answer}})
					v.effects()
				})
			})
		})
	})
}

// checkVisitors compares each visitor's counter with the answers that it got.
func (r *run) checkVisitors() error {
	for _, v := range r.visitors {
		g, err := r.read(v.key)
		if err != nil {
			return err
		}
		if got := int(Counter(g.GetValue())); got < v.done || got > v.done+v.unknown {
			return fmt.Errorf("P4: visitor %d's counter is %d after %d increments and %d of unknown outcome", v.id, got, v.done, v.unknown)
		}
	}
	return nil
}

// visitorsGone says whether all visitors have left.
func (r *run) visitorsGone() bool {
	return !slices.ContainsFunc(r.visitors, func(v *visitor) bool { return !v.gone })
}
