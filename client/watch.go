package client

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/client/internal/transport"
	"github.com/locuskv/locus/internal/base/mailbox"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/clientcore"
	"github.com/locuskv/locus/internal/protocol/frontier"
	"github.com/locuskv/locus/internal/protocol/message"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/internal/structures/appfmt"
)

// ChangeKind says what a Change is.
type ChangeKind uint8

// The kinds of changes.
const (
	Put    ChangeKind = iota + 1 // a record was written, or exists (see Existing)
	Delete                       // a key was deleted, whether it had a record or not
	Mark                         // all changes up to Timestamp have been delivered (see Resolved)
)

// String returns "put", "delete" or "resolved".
func (k ChangeKind) String() string {
	switch k {
	case Put:
		return "put"
	case Delete:
		return "delete"
	case Mark:
		return "resolved"
	}
	return fmt.Sprintf("ChangeKind(%d)", uint8(k))
}

// Change is one change of a key, or a resolved mark. The caller owns its slices.
type Change struct {
	Kind  ChangeKind
	Key   []byte
	Value []byte // of a Put: not nil, but possibly empty
	// Previous is the value that was replaced or deleted; nil if there was none, or without the option Previous.
	Previous  []byte
	Timestamp Timestamp
	// Expires is when the value of a Put expires; 0: never. A Delete has it only if it removes an expired record.
	Expires Timestamp
}

// Expired reports whether the change is the removal of an expired record. See Expiries.
func (c Change) Expired() bool { return c.Kind == Delete && c.Expires != 0 }

// Watcher delivers the changes of a span. Keyspace.Watch makes it. One goroutine at a time may loop over Changes; the other
// methods may be called by any.
type Watcher struct {
	ks     *Keyspace
	layout *keys.Layout
	// types are the declared types by which the condition compares fields. They never change, not even with Resume, or a
	// record that was delivered could stop matching without a change (rule W8).
	types map[string]string
	// expiries: the watch delivers the removals of expired records.
	expiries bool
	// ctx is that of Watch, and also ends with Close.
	ctx    context.Context
	cancel context.CancelCauseFunc
	// marks is the interval of resolved marks; 0: there are none.
	marks time.Duration
	wake  chan struct{} // of capacity 1: an answer has arrived
	// failed is the error that has ended the watch. Only the loop over Changes uses it.
	failed error

	// arrived has a lock of its own, because the driver completes requests while mu may be held.
	arrived struct {
		sync.Mutex
		answers []feedAnswer
	}
	mu struct {
		sync.Mutex
		feed *clientcore.Feed
		// underWay has the requests that are not answered. If it is nil, the watcher has ended.
		underWay map[*clientcore.FeedPart]clientcore.OpID
		// marked is the timestamp of the last mark, and markedAt when it was delivered.
		marked   Timestamp
		markedAt time.Time
		// nextRound is the earliest time for the next round of the feed.
		nextRound time.Time
		// taken is the oldest timestamp of the last result of Position.
		taken hlc.Timestamp
		// held keeps the timestamp of the existing records readable, until the position is past it.
		held   *scanHold
		heldAt hlc.Timestamp
		err    error
		// notHeld is why the last hold of the option Hold was not made.
		notHeld error
		// upgraded: the cluster has version.SafeDefaults, so a position may say that the watch delivers expiries.
		upgraded bool
	}
}

type feedAnswer struct {
	part *clientcore.FeedPart
	done clientcore.Done
}

// feedCompleter brings the answer to a part's request to its watcher.
type feedCompleter struct {
	w    *Watcher
	part *clientcore.FeedPart
}

var _ transport.Completer = feedCompleter{}

func (c feedCompleter) Complete(d clientcore.Done) {
	c.w.arrived.Lock()
	c.w.arrived.answers = append(c.w.arrived.answers, feedAnswer{c.part, d})
	c.w.arrived.Unlock()
	c.w.rouse()
}

func (w *Watcher) rouse() {
	mailbox.Signal(w.wake)
}

var errWatcherClosed = errors.New("the watcher was closed")

// Watch begins to deliver the changes of a span: every write that begins after Watch has returned, unless an option names an
// earlier beginning. The watch ends with ctx or with Close.
//
// Each change is delivered once, whatever is split, moved or restarted meanwhile. The changes of a key come in the order of
// their timestamps; keys of different ranges have no order. Only the writes of one call or transaction to a key are one
// change, with the last value.
//
// Watch itself waits for Options.Timeout at most. A watch that has begun waits for ranges that are unavailable as long as it
// takes. It may be slower than the writers, at no cost to them, until it is a whole retention window behind (see Hold). It
// ends with *KeyspaceNotFoundError if the keyspace is dropped or replaced, and with *ClusterReplacedError if the cluster
// is rebuilt. DB.EndActivities ends it with *EndedError, and a deploy that gives partitions to a watched table with
// *TimestampUnavailableError.
func (k *Keyspace) Watch(ctx context.Context, span Span, opts ...WatchOption) (w *Watcher, err error) {
	if err := k.owns("span", span.ks); err != nil {
		return nil, err
	}
	o, err := watchOptionsOf(opts)
	if err != nil {
		return nil, err
	}
	err = k.withLayout(ctx, func(l *keys.Layout) error {
		w = &Watcher{ks: k, layout: l, wake: make(chan struct{}, 1)}
		w.mu.underWay = make(map[*clientcore.FeedPart]clientcore.OpID)
		w.ctx, w.cancel = context.WithCancelCause(ctx)
		context.AfterFunc(w.ctx, w.end)
		if err := w.begin(span, &o); err != nil {
			w.Close()
			k.invalidateLayout(err)
			return public(err, k)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return w, nil
}

// begin returns once all ranges have said where the watch begins.
func (w *Watcher) begin(span Span, o *watchOptions) error {
	db := w.ks.db
	ctx, cancel := context.WithTimeout(w.ctx, min(db.o.Timeout, unlimited))
	defer cancel()
	fo := clientcore.FeedOptions{
		ID: rand.Uint64() | 1<<63, Previous: o.previous, Bytes: o.readAhead, PositionBytes: o.positionBytes,
		Causes: w.layout.Group.Elements == 1, // its tables may get partitions
	}
	whole, err := span.in(w.layout)
	if err == nil {
		fo.Where, err = oneCondition(o.where)
	}
	if err == nil && whole.Empty() {
		err = &InvalidArgumentError{Reason: "the span is empty"}
	}
	if err != nil {
		return err
	}
	position, err := w.firstPosition(ctx, whole, o)
	if err == nil && fo.Where != "" && len(o.position) == 0 {
		w.types, err = w.currentTypes(ctx, whole, fo.Where)
	}
	if err != nil {
		return err
	}
	if o.expiries != nil {
		w.expiries = *o.expiries
	}
	fo.Types, fo.Expiries = w.types, w.expiries
	tiles := db.driver.Do(ctx, clientcore.Op{Locate: &whole, Deadline: budget(ctx, db.o.Timeout)})
	if tiles.Err != nil {
		return tiles.Err
	}
	if o.resolved != nil {
		w.marks, fo.Progress = *o.resolved, *o.resolved
	}
	if (o.hold.d > 0 || o.positionBytes > 0) && (fo.Progress == 0 || fo.Progress > db.watchHoldEvery) {
		fo.Progress = db.watchHoldEvery // the position of an idle range would stay too old to be held, or shared with others
	}
	w.mu.Lock()
	w.mu.feed = clientcore.NewFeed(position, tiles.Tiles, fo)
	if position.Resolved() < position.Oldest() && o.hold.d == 0 && w.mu.underWay != nil {
		w.mu.held, w.mu.heldAt = db.holdLater(context.Background(), Timestamp(position.Oldest())), position.Oldest()
	}
	w.mu.Unlock()
	for {
		w.mu.Lock()
		w.exchange(budget(ctx, db.o.Timeout))
		begun, err := w.mu.feed.Begun(), w.mu.err
		w.mu.Unlock()
		switch {
		case err != nil:
			return err
		case begun:
			if err = w.holdPositions(ctx, o.hold); err == nil && fo.Where != "" && len(o.position) > 0 {
				w.warnOfOtherTypes(ctx, whole, fo.Where, o.warn)
			}
			return err
		}
		select { // the requests end with the time of ctx, and say what they waited for
		case <-w.wake:
		case <-w.ctx.Done():
			return transport.ContextError(w.ctx)
		}
	}
}

// firstPosition returns where a watch begins. Timestamp 0 stands for the newest entry of all ranges.
func (w *Watcher) firstPosition(ctx context.Context, span keys.Span, o *watchOptions) (f frontier.Frontier, err error) {
	var at Timestamp
	w.expiries = true
	switch {
	case len(o.position) > 0:
		f, origin, err := o.position.of(w.ks.db.conns.ClusterID(), span)
		w.mu.Lock()
		defer w.mu.Unlock()
		w.types, w.expiries = origin.Types, origin.Expiries
		w.mu.upgraded = origin.Expiries
		return f, err
	case o.from != nil:
		at = *o.from
	case o.existing || o.hold.d > 0:
		at, err = w.ks.db.fresh(ctx, span)
	}
	return frontier.Frontier{{Span: span, Done: hlc.Timestamp(at), Existing: o.existing}}, err
}

// exchange brings the answers that have arrived to the feed, and submits its requests. Those that begin the watch have the
// time that is left of Watch. REQUIRES: mu.
func (w *Watcher) exchange(left time.Duration) {
	w.arrived.Lock()
	answers := w.arrived.answers
	w.arrived.answers = nil
	w.arrived.Unlock()
	for _, a := range answers {
		delete(w.mu.underWay, a.part)
		if err := w.take(a); err != nil && w.mu.err == nil {
			w.mu.err = err
		}
	}
	w.submit(left)
}

func (w *Watcher) take(a feedAnswer) error {
	feed, err := w.mu.feed, a.done.Err
	if err == nil {
		page := a.done.Response.GetChanges()
		w.mu.upgraded = w.mu.upgraded || version.Number(page.GetClusterVersion()) >= version.SafeDefaults
		for _, c := range page.GetChanges() {
			if string(c.GetJob()) == appfmt.MoveCause { // rule T61
				const reason = "a table has got partitions, so its records have new keys; begin again with the existing records"
				at := hlc.Timestamp(c.Timestamp)
				return &api.TimestampUnavailableError{Timestamp: at.Prev(), Oldest: at, Reason: reason}
			}
		}
		return feed.Answered(a.part, a.done)
	}
	waited := errors.As(err, new(*DeadlineError))
	if !feed.Begun() || !waited && !message.Retryable(err) {
		return err
	}
	if !waited { // the client's queue is full, or a node of an earlier release leads the range
		time.AfterFunc(watchPause, func() { feedCompleter{w, a.part}.Complete(clientcore.Done{Err: &DeadlineError{}}) })
		return nil
	}
	feed.Failed(a.part)
	return nil
}

// watchPause is the pause before a request that was refused at once is repeated.
const watchPause = 500 * time.Millisecond

// submit submits the requests of the feed. REQUIRES: mu.
func (w *Watcher) submit(left time.Duration) {
	asks := w.mu.feed.Asks()
	if len(asks) == 0 || w.mu.underWay == nil || w.mu.err != nil {
		return
	}
	db, ops := w.ks.db, make([]clientcore.Op, len(asks))
	for i, p := range asks {
		req := p.Request()
		ops[i] = clientcore.Op{Request: req, Deadline: left, Token: tokenOf(w.ctx), Tag: feedCompleter{w, p}}
		if p.InRound() {
			ops[i].Deadline = feedRoundTimeout
		} else if req.GetChanges().Kind != locuspb.ChangesRequest_BEGIN {
			ops[i].Deadline = 2 * message.MaxWait // it is repeated then
		}
	}
	ids, errs := db.driver.SubmitAll(ops)
	for i, p := range asks {
		if errs != nil && errs[i] != nil {
			feedCompleter{w, p}.Complete(clientcore.Done{Err: errs[i]})
			continue
		}
		w.mu.underWay[p] = ids[i]
	}
}

// Changes yields the changes, and waits for more. An error is the last thing that it yields: that of the context, if the
// context of Watch has ended. After Close it ends without one. A loop that was left can be continued by another.
func (w *Watcher) Changes() iter.Seq2[Change, error] {
	return func(yield func(Change, error) bool) {
		for {
			c, err := w.next()
			if errors.Is(err, errWatcherClosed) || !yield(c, err) || err != nil {
				return
			}
		}
	}
}

func (w *Watcher) next() (Change, error) {
	for w.failed == nil {
		if w.ctx.Err() != nil {
			return Change{}, transport.ContextError(w.ctx)
		}
		c, markIn, err := w.ready()
		if err != nil {
			w.failed = w.ks.explainGone(w.ctx, w.layout, err)
			w.Close() // otherwise its holds would be renewed until the caller closes it
			break
		}
		if c.Kind != 0 {
			return c, nil
		}
		var mark <-chan time.Time
		if markIn > 0 {
			mark = time.After(markIn)
		}
		select {
		case <-w.wake:
		case <-mark:
		case <-w.ctx.Done():
		}
	}
	return Change{}, w.failed
}

// ready returns the next change or mark if there is one. Otherwise markIn is the time until a mark is due; 0: none waits.
func (w *Watcher) ready() (c Change, markIn time.Duration, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if c, markIn = w.mark(); c.Kind != 0 {
		return c, 0, nil
	}
	m := w.mu.feed.Next()
	if m == nil {
		w.exchange(0)
		m = w.mu.feed.Next()
	}
	if m == nil && w.beginRound() {
		m = w.mu.feed.Next()
	}
	w.submit(0)
	if m != nil {
		return w.change(m), 0, nil
	}
	if w.mu.held != nil && w.mu.feed.Resolved() > w.mu.heldAt {
		go w.mu.held.end()
		w.mu.held = nil
	}
	if err := w.mu.err; err != nil {
		if w.ctx.Err() != nil { // the requests were canceled
			return Change{}, 0, transport.ContextError(w.ctx)
		}
		w.ks.invalidateLayout(err)
		return Change{}, 0, public(err, w.ks)
	}
	c, markIn = w.mark()
	return c, markIn, nil
}

const (
	// feedRoundPause, times the number of ranges, is the least interval of rounds. So they ask at most 500 ranges a second.
	feedRoundPause = 2 * time.Millisecond
	// feedRoundTimeout is how long a round waits for a range. It is enough for an election.
	feedRoundTimeout = 10 * time.Second
	// feedRoundLag keeps the timestamp of a round recent after a slow reader, but not ahead of any node's clock.
	feedRoundLag = 5 * time.Second
)

// beginRound begins a round if the feed waits for one and it is due. REQUIRES: mu.
func (w *Watcher) beginRound() bool {
	if !w.mu.feed.Stalled() || time.Now().Before(w.mu.nextRound) {
		return false
	}
	pause := feedRoundPause * time.Duration(w.mu.feed.BeginRound(w.ks.db.driver.Clock().Add(-feedRoundLag)))
	w.mu.nextRound = time.Now().Add(pause)
	time.AfterFunc(pause, w.rouse)
	return true
}

// mark returns a resolved mark if one is due. REQUIRES: mu.
func (w *Watcher) mark() (c Change, in time.Duration) {
	if w.marks == 0 {
		return c, 0
	}
	if in = w.marks - time.Since(w.mu.markedAt); in > 0 {
		return c, in
	}
	at := Timestamp(w.mu.feed.Resolved())
	if at <= w.mu.marked {
		return c, 0
	}
	w.mu.marked, w.mu.markedAt = at, time.Now()
	return Change{Kind: Mark, Timestamp: at}, 0
}

// change converts a change of a page. Its slices were allocated for it alone when the page was decoded.
func (w *Watcher) change(m *locuspb.Change) Change {
	c := Change{Kind: Delete, Key: m.Key[min(len(m.Key), w.layout.HeaderLen()):], Previous: m.Previous, Timestamp: Timestamp(m.Timestamp)}
	c.Expires = Timestamp(m.Expires)
	if !m.Deleted {
		c.Kind, c.Value = Put, nonNil(m.Value)
	}
	return c
}

// Buffered reports whether the loop over Changes would get its next change without waiting. A caller that batches
// changes should flush when it is false. With PositionBytes, it is also false between the changes of different ranges.
func (w *Watcher) Buffered() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.exchange(0)
	return w.mu.feed.Buffered()
}

// Position returns the position after the last change that Changes has yielded. A watch that resumes there delivers
// exactly the remaining changes, so saving it atomically with their effects gives exactly-once processing. It also
// works after the watch has ended.
func (w *Watcher) Position() Position {
	w.mu.Lock()
	defer w.mu.Unlock()
	f := w.mu.feed.Position()
	w.mu.taken = f.Oldest()
	return f.EncodeIn(frontier.Origin{Cluster: w.ks.db.conns.ClusterID(), Types: w.types, Expiries: w.expiries && w.mu.upgraded})
}

// needed returns the timestamp from which the caller may want to go on: that of the last position that it has taken, or of the
// watch's own if it takes none. It can have saved no later one, however many changes it has got since.
func (w *Watcher) needed() Timestamp {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.mu.taken != 0 {
		return Timestamp(w.mu.taken)
	}
	return Timestamp(w.mu.feed.Position().Oldest())
}

// Close ends the watch, and the loop over Changes. A hold stays until its time is over.
func (w *Watcher) Close() {
	w.cancel(errWatcherClosed)
	w.end()
}

// end cancels the requests that are under way.
func (w *Watcher) end() {
	w.mu.Lock()
	ids := slices.Collect(maps.Values(w.mu.underWay))
	held := w.mu.held
	w.mu.underWay, w.mu.held = nil, nil
	w.mu.Unlock()
	w.ks.db.driver.Cancel(context.Canceled, ids...)
	held.end()
}

// HoldError returns why the last attempt to move the hold of the option Hold has failed, or nil. The watch goes on, and
// tries again each minute. Its positions stay usable until its previous hold ends, and then only for the retention window.
func (w *Watcher) HoldError() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.mu.notHeld
}

// watchHoldEvery is how often a watch holds a newer position.
const watchHoldEvery = time.Minute

// holdPositions holds the watch's position. From then on it holds, once in a while, the position that was needed the last
// time: the caller may not have saved a newer one yet. A position is held once, so that a caller that is stuck does not make
// the nodes keep old data for ever.
func (w *Watcher) holdPositions(ctx context.Context, o HoldOption) error {
	if o.d == 0 {
		return nil
	}
	db, at := w.ks.db, w.needed()
	_, held, err := db.hold(ctx, at, keys.Span{}, o, "watch")
	if holdRefusal(err) != nil {
		return err
	}
	db.spawn(func(life context.Context) {
		tick := time.NewTicker(db.watchHoldEvery)
		defer tick.Stop()
		for heldAt := at; ; at = w.needed() {
			select {
			case <-life.Done():
				return
			case <-w.ctx.Done():
				return
			case <-tick.C:
			}
			if at == heldAt {
				continue
			}
			_, next, err := db.hold(w.ctx, at, keys.Span{}, o, "watch")
			if err == nil { // otherwise the old hold stays
				_ = held.release(life)
				held, heldAt = next, at
			}
			w.mu.Lock()
			w.mu.notHeld = holdRefusal(err)
			w.mu.Unlock()
		}
	})
	return nil
}
