package storesim

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/clientcore"
	"github.com/locuskv/locus/internal/protocol/frontier"
	"github.com/locuskv/locus/internal/protocol/message"
	"github.com/locuskv/locus/raftstore"
)

const (
	// watchersAtOnce is the number of watchers that run at any time during the faults.
	watchersAtOnce = 2
	// catchUpTime is the time in which a watcher must get, after the faults, the changes from before their end. A request that
	// was lost is repeated after message.MaxWait and a timeout, and its successor may wait as long.
	catchUpTime = 3 * message.MaxWait
)

// watcher follows a span through the Feed of the client library. Its process stops at any change, and another one resumes
// at the encoded position. It must get exactly the versions between its first position and its last (rules W1 to W8, and W12).
type watcher struct {
	r    *run
	id   int
	cl   *Client
	span keys.Span
	o    clientcore.FeedOptions
	// filtered: its requests have the filter selected.
	filtered bool
	// stops and stalls are the probabilities that, after a change, its process ends or is busy for a while.
	stops, stalls float64
	until         time.Duration // it ends with the first change after that, unless the faults have ended

	// The running process. Events of an earlier one are ignored.
	process  int
	feed     *clientcore.Feed
	underWay []clientcore.OpID
	busy     bool

	// first is the position at which it has begun, at the time begun; nil before. position is the last one that was saved.
	first, position frontier.Frontier
	begun           time.Duration
	resolved        hlc.Timestamp
	got             map[string][]change
	resumes         uint64
	// refusers has, for each timestamp, the stores that have said that others may have it.
	refusers map[hlc.Timestamp]map[ids.StoreID]bool
	// goal has the newest timestamp of each key of its span at the end of the faults.
	goal  map[string]hlc.Timestamp
	ended bool
}

// change is a change as a watcher gets it.
type change struct {
	version
	previous    string
	hasPrevious bool
}

// addWatcher starts a watcher with random options.
func (r *run) addWatcher() {
	w := r.c.W
	x := &watcher{
		r: r, id: len(r.watchers) + 1, span: r.drawSpan(), filtered: w.Chance(0.3), got: make(map[string][]change),
		stops: []float64{0, 0.02, 0.1}[w.Rand.IntN(3)], stalls: []float64{0, 0.02, 0.05}[w.Rand.IntN(3)],
		until: w.Now() + w.Between(10*time.Second, 2*time.Minute), refusers: make(map[hlc.Timestamp]map[ids.StoreID]bool),
		o: clientcore.FeedOptions{Previous: w.Chance(0.4), Expiries: len(r.watchers)%2 == 0, PageBytes: []uint64{0, 1, 100, 1000}[w.Rand.IntN(4)]},
	}
	if w.Chance(0.5) { // the positions of the others age beyond the retention window while their requests are parked
		x.o.Progress = w.Between(3*time.Second, 8*time.Second)
	}
	r.watchers = append(r.watchers, x)
	x.newClient()
	start := frontier.Piece{Span: x.span}
	switch past := r.c.past; {
	case w.Chance(0.35): // a timestamp of any range, which the others need not have reached
		start.Done = r.c.ledger.newest
	case w.Chance(0.5) && len(past) > 0:
		start.Done = past[len(past)-1-w.Rand.IntN(min(len(past), 4))]
	}
	start.Existing = start.Done != 0 && w.Chance(0.4)
	x.position = frontier.Frontier{start}
	x.start()
}

// drawSpan returns all keys, one key, or the keys between two.
func (r *run) drawSpan() keys.Span {
	w := r.c.W
	i := w.Rand.IntN(len(r.keys))
	switch w.Rand.IntN(6) {
	case 0:
		return everything()
	case 1:
		return keys.KeySpan(r.counter)
	case 2:
		return keys.KeySpan(r.keys[i])
	}
	return keys.Span{Start: r.keys[i], End: layout.Encode(fmt.Appendf(nil, "key-%02d", i+1+w.Rand.IntN(2)))}
}

func (x *watcher) newClient() {
	x.cl = NewClient(x.r.c, 5000+x.id, 0, 0, nil, nil)
	x.cl.busy, x.cl.carry = true, x.send
}

func (x *watcher) violate(format string, args ...any) {
	x.r.c.violate(fmt.Errorf("watcher %d of %s (%+v, filtered %v): %w", x.id, x.span, x.o, x.filtered, fmt.Errorf(format, args...)))
}

// later runs f after d, unless the process has ended by then.
func (x *watcher) later(d time.Duration, label string, f func()) {
	p := x.process
	x.r.c.W.After(d, label, func() {
		if p == x.process {
			f()
		}
	})
}

func (x *watcher) submit(op clientcore.Op, f func(clientcore.Done)) {
	w, p := x.r.c.W, x.process
	op.Deadline = w.Now() + 2*message.MaxWait
	op.Tag = func(d clientcore.Done) {
		if p == x.process {
			x.underWay = slices.DeleteFunc(x.underWay, func(id clientcore.OpID) bool { return id == d.ID })
			f(d)
		}
	}
	id, err := x.cl.core.Submit(w.Now(), op)
	if err != nil {
		x.violate("submit: %w", err)
	}
	x.underWay = append(x.underWay, id)
}

// start begins a process at the saved position.
func (x *watcher) start() {
	x.submit(clientcore.Op{Locate: &x.span}, func(d clientcore.Done) {
		if d.Err != nil {
			x.start()
			return
		}
		x.feed = clientcore.NewFeed(x.position, d.Tiles, x.o)
		x.ask()
	})
	x.cl.effects()
}

// ask submits the requests of the feed.
func (x *watcher) ask() {
	for _, p := range x.feed.Asks() {
		req := p.Request()
		x.submit(clientcore.Op{Request: req}, func(d clientcore.Done) { x.answered(p, hlc.Timestamp(req.GetChanges().From), d) })
	}
	x.cl.effects()
}

func (x *watcher) answered(p *clientcore.FeedPart, from hlc.Timestamp, d clientcore.Done) {
	switch {
	case d.Err == nil:
		if err := x.feed.Answered(p, d); err != nil {
			x.violate("%w", err)
			return
		}
	case errors.As(d.Err, new(*api.DeadlineError)):
		x.feed.Failed(p)
	case errors.As(d.Err, new(*api.TimestampUnavailableError)):
		age := epoch.Add(x.r.c.W.Now()).Sub(from.Time())
		if age < x.r.c.retention-2*time.Second && len(x.refusers[from]) < 2 {
			x.violate("W3: it ends at a position that is %s old, and has not asked other replicas: %w", age, d.Err)
		}
		x.r.c.Stats.WatchesTooOld++
		x.end()
		return
	default:
		x.violate("%w", d.Err)
		return
	}
	if x.first == nil && x.feed.Begun() {
		x.first, x.begun = x.feed.Position(), x.r.c.W.Now()
	}
	x.take()
}

// take takes the changes that have arrived, until the process is busy or ends.
func (x *watcher) take() {
	w := x.r.c.W
	for !x.busy && x.feed.Begun() {
		c := x.feed.Next()
		if c != nil {
			x.record(c)
		}
		x.resolved = max(x.resolved, x.feed.Resolved())
		if c == nil {
			break
		}
		switch {
		case !x.r.chaos:
		case w.Now() > x.until:
			x.end()
			return
		case w.Chance(x.stops):
			x.restart()
			return
		case w.Chance(x.stalls):
			x.busy = true
			x.later(w.Between(0, 3*time.Second), "the watcher goes on", func() {
				x.busy = false
				x.take()
			})
		}
	}
	if x.caughtUp() {
		x.r.c.Stats.WatchesCaughtUp++
		x.end()
		return
	}
	x.ask()
}

func (x *watcher) record(c *locuspb.Change) {
	v := version{ts: hlc.Timestamp(c.Timestamp), expires: hlc.Timestamp(c.Expires), value: string(c.Value), deleted: c.Deleted}
	if v.ts <= x.resolved {
		x.violate("W1: %q has a change at %s, after %s was resolved", c.Key, v.ts, x.resolved)
	}
	x.got[string(c.Key)] = append(x.got[string(c.Key)], change{v, string(c.Previous), c.Previous != nil})
}

// stop ends the process, which saves its position.
func (x *watcher) stop() {
	if x.feed != nil && x.feed.Begun() {
		var err error
		if x.position, err = frontier.Decode(x.feed.Position().Encode()); err != nil {
			x.violate("its position: %w", err)
		}
	}
	x.process++
	for _, id := range x.underWay {
		x.cl.core.Cancel(x.r.c.W.Now(), id, errLeft)
	}
	x.feed = nil
	x.underWay = nil
	x.busy = false
	x.cl.effects()
}

// restart stops, and resumes after a while, sometimes with the routes that it had.
func (x *watcher) restart() {
	w := x.r.c.W
	x.stop()
	x.resumes++
	if w.Chance(0.5) {
		x.newClient()
	}
	x.later(w.Between(0, []time.Duration{time.Millisecond, time.Second, 6 * time.Second}[w.Rand.IntN(3)]), "the watcher resumes", x.start)
}

// end stops for good. During the faults another watcher begins.
func (x *watcher) end() {
	x.stop()
	x.ended = true
	w := x.r.c.W
	w.After(w.Between(0, time.Second), "watcher", func() {
		if x.r.chaos {
			x.r.addWatcher()
		}
	})
}

// send carries a request over a connection, which reports a lost message or the end of the store's process by breaking.
func (x *watcher) send(s clientcore.Send) {
	c := x.r.c
	w := x.r.c.W
	cl := x.cl
	req, n := proto.Clone(s.Request).(*locuspb.Request), c.node(s.Store)
	broken := func() {
		w.After(w.Between(0, 50*time.Millisecond), "connection failed", func() {
			cl.core.Fail(w.Now(), req.Id, true, errors.New("connection failed"))
			cl.effects()
		})
	}
	d, ok := c.latency(0, s.Store)
	if !ok || n == nil || !n.Up() {
		broken()
		return
	}
	proc, key := n.proc, &req
	n.connections = append(n.connections, connection{key, broken})
	done := func(resp *locuspb.Response) {
		n.connections = slices.DeleteFunc(n.connections, func(c connection) bool { return c.key == key })
		if resp.Error == nil && req.GetChanges().GetAnyReplica() {
			c.Stats.WatchesElsewhere++
		}
		x.checkRefusal(n, req, api.FromProto(resp.Error))
		d, ok := c.latency(n.ID, 0)
		if !ok {
			broken()
			return
		}
		frame := &locuspb.BatchResponse{Clock: uint64(n.hlc.Hint()), Responses: []*locuspb.Response{proto.Clone(resp).(*locuspb.Response)}}
		w.After(d, "page", func() {
			cl.core.Deliver(w.Now(), frame)
			cl.effects()
		})
	}
	proc.After(d, "request for changes", func() {
		switch {
		case req.GetChanges() == nil: // the core asks whether the store is alive
			n.do(req, done)
		case x.filtered:
			n.Store.ReadChanges(req, raftstore.Feed{Match: selected}, done)
		default:
			n.Store.ReadChanges(req, raftstore.Feed{}, done)
		}
	})
}

// connection is a watcher's request that a store has not answered.
type connection struct {
	key    any
	broken func()
}

// checkRefusal checks that a replica which refuses the changes above a timestamp can't be read at that timestamp either.
func (x *watcher) checkRefusal(n *Node, req *locuspb.Request, err error) {
	var old *api.TimestampUnavailableError
	if !errors.As(err, &old) {
		return
	}
	from := hlc.Timestamp(req.GetChanges().GetFrom())
	if old.Elsewhere {
		if x.refusers[from] == nil {
			x.refusers[from] = make(map[ids.StoreID]bool)
		}
		x.refusers[from][n.ID] = true
	}
	n.Store.OpenView(ids.RangeID(req.RangeId), req.BoundsEpoch, x.span, from, func(v raftstore.View, err error) {
		if err == nil {
			v.Close()
			x.violate("W3: store %s can read range %d at %s, but has refused its changes: %w", n.ID, req.RangeId, from, old)
		}
	})
}

// awaitWatchers gives the watchers that run at the end of the faults the time to get all changes up to then (rule W6).
func (r *run) awaitWatchers() {
	for _, x := range r.watchers {
		if x.ended {
			continue
		}
		x.goal = make(map[string]hlc.Timestamp)
		for key, list := range r.c.versions {
			if x.span.Contains([]byte(key)) {
				x.goal[key] = list[len(list)-1].ts
			}
		}
		r.c.W.After(catchUpTime, "the watcher is late", func() {
			if !x.ended {
				x.violate("W6: it has not caught up %s after the faults", catchUpTime)
			}
		})
	}
}

func (x *watcher) caughtUp() bool {
	if x.goal == nil || !x.feed.Begun() {
		return false
	}
	position := x.feed.Position()
	for key, newest := range x.goal {
		if p := pieceOf(position, key); p.Existing || p.Done < newest {
			return false
		}
	}
	return true
}

func (r *run) watchersEnded() bool {
	return !slices.ContainsFunc(r.watchers, func(x *watcher) bool { return !x.ended })
}

func pieceOf(f frontier.Frontier, key string) frontier.Piece {
	return f[slices.IndexFunc(f, func(p frontier.Piece) bool { return p.Span.Contains([]byte(key)) })]
}

// checkWatchers compares what each watcher got with the versions.
func (r *run) checkWatchers() error {
	if err := r.c.versions.agreeWith(r.c.ledger, r.counter); err != nil {
		return err
	}
	all := slices.Sorted(maps.Keys(r.c.versions))
	for _, x := range r.watchers {
		if x.first == nil {
			continue
		}
		for _, key := range all {
			if x.span.Contains([]byte(key)) {
				x.check(key)
			}
		}
		if len(x.got) > 0 {
			x.violate("it got changes of %q, which are not written or not in its span", slices.Sorted(maps.Keys(x.got)))
		}
		r.c.Stats.WatchResumes += x.resumes
	}
	return r.c.Violation
}

// check compares the changes of a key with those that are due, and forgets them.
func (x *watcher) check(key string) {
	first, got := pieceOf(x.first, key), x.got[key]
	delete(x.got, key)
	for _, w := range x.r.c.ledger.writes[key] {
		if w.end != 0 && w.begin > x.begun && w.at.ts <= first.Done {
			x.violate("W2: a write of %q began after the watch, and has the timestamp %s, not above %s", key, w.at.ts, first.Done)
		}
	}
	due := x.due(key, first, pieceOf(x.position, key))
	n := 0
	for n < len(got) && n < len(due) && got[n] == due[n] {
		n++
	}
	if n < len(got) || n < len(due) {
		x.violate("after %d changes of %q it got %+v instead of %+v", n, key, got[n:min(n+1, len(got))], due[n:min(n+1, len(due))])
	}
	x.r.c.Stats.WatchedChanges += uint64(n)
}

// due returns the changes of a key between two positions.
func (x *watcher) due(key string, from, to frontier.Piece) (out []change) {
	if to.Existing {
		return nil
	}
	shown := func(v version, at hlc.Timestamp) bool {
		matches, _ := selected([]byte(key), []byte(v.value))
		removed := v.deleted || v.swept != 0 && v.swept <= at
		exists := v.aliveAt(at) || x.o.Expiries && !removed // rule W12
		return exists && (matches || !x.filtered)
	}
	list := x.r.c.versions[key]
	i, _ := findVersion(list, from.Done+1)
	if from.Existing && i > 0 && shown(list[i-1], from.Done) {
		out = append(out, change{version: list[i-1]})
		out[0].swept = 0
	}
	addExpiry := func(v version) {
		if x.o.Expiries && from.Done < v.swept && v.swept <= to.Done && shown(v, 0) {
			c := change{version: version{ts: v.swept, expires: v.expires, deleted: true}}
			if x.o.Previous {
				c.previous, c.hasPrevious = v.value, true
			}
			out = append(out, c)
			x.r.c.Stats.WatchedExpiries++
		}
	}
	if i > 0 {
		addExpiry(list[i-1])
	}
	for ; i < len(list) && list[i].ts <= to.Done; i++ {
		c, was := change{version: list[i]}, i > 0 && shown(list[i-1], list[i].ts)
		c.swept = 0
		if x.filtered && !shown(c.version, 0) {
			if !was {
				continue
			}
			c.version = version{ts: c.ts, deleted: true}
		}
		if x.o.Previous && was {
			c.previous, c.hasPrevious = list[i-1].value, true
		}
		out = append(out, c)
		addExpiry(list[i])
	}
	return out
}
