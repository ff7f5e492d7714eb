package client

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/client/internal/transport"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/clientcore"
	"github.com/locuskv/locus/internal/protocol/message"
)

// BulkOptions configure a BulkWriter. The zero value is the default.
type BulkOptions struct {
	// MaxInFlight is the maximum number of writes that are not acknowledged yet, and MaxBytes the maximum size of their
	// keys and values in bytes. Put and Delete wait while a write would exceed a limit. Defaults, also for negative
	// values: 2,048 writes and 16 MiB. The writer keeps fewer in flight while the cluster refuses writes, or while they
	// queue there for more than 100 ms, because the requests of other clients wait in the same queues.
	MaxInFlight int
	MaxBytes    int
	// Timeout bounds each write: if the cluster has not acknowledged it by then, the writer ends. The deadline of the
	// writer's context takes precedence. Default: 60 s.
	Timeout time.Duration
	// Events, if not nil, has functions that are called about single writes.
	Events *BulkEvents
	// OwnOnly says that the keyspace had no records when the writer was made. This makes writes faster if Events are
	// set: the cluster then looks for a previous record only where this writer, or another client, may have written
	// one.
	OwnOnly bool
}

// BulkEvents are functions that a BulkWriter calls about single writes. It calls them on goroutines of the DB, one at
// a time, and for each key in the order of its writes. Other writes wait meanwhile, so the functions must return
// soon, and they must not use the writer. They own what they are given.
type BulkEvents struct {
	// Replaced is called for each acknowledged write that replaced or deleted a record. Nodes of older releases do
	// not report this; BulkWriter.Untold counts their writes.
	Replaced func(BulkReplaced)
	// Refused is called for each write whose condition (IfAbsent, IfValue or IfTimestamp) does not hold. If it
	// returns true, the record is written without the condition; otherwise it is left out, and the writer goes on.
	// Without Refused a writer accepts no conditions.
	Refused func(BulkRefused) (write bool)
}

// BulkWriter writes many records as fast as the cluster accepts them, without the limits of a Batch.
// Keyspace.BulkWriter makes it.
//
// Each write is atomic and takes effect exactly once. There is no atomicity across writes, and writes to different
// keys have no order. Writes to the same key take effect in the order in which they were given, so the last one remains.
// Each of them takes a round trip. A write that the DB makes in another way, such as Keyspace.Put, can take effect before
// earlier writes of the writer; call Flush first if it must not.
//
// The first error ends the writer, and so does the end of its context. From then on it accepts nothing, and all methods,
// including Flush and Close, return the error. If it is about a single write, it is a *BulkError, which names the key.
//
// An invalid write, for example one above MaxKeyLen or MaxValueLen, is such an error, too; but what was accepted before is
// still written. After any other error the writer sends nothing more, so accepted writes may be missing. Written counts
// those that were acknowledged, BulkError.Missing the others. To continue, make a new writer, and repeat what was given
// since the last Flush that returned nil.
//
// A writer belongs to the keyspace that has the name at the first write. If that keyspace is dropped, the writer ends
// with *KeyspaceNotFoundError, even if a new keyspace has the same name.
//
// The methods are safe for concurrent use.
type BulkWriter struct {
	ks     *Keyspace
	ctx    context.Context // ends with Close, or with the context that was given to Keyspace.BulkWriter
	stop   context.CancelFunc
	detach func() bool // undoes the context.AfterFunc that calls cancelled
	o      BulkOptions
	events BulkEvents // copy of BulkOptions.Events
	// layout is that of the keyspace that had the name at the first write.
	layout atomic.Pointer[keys.Layout]

	mu struct {
		sync.Mutex
		count, bytes int // number and size of the accepted writes that have not ended, whether sent or not
		window       window
		sent         int // how many of them were submitted to the driver
		waiting      []*bulkWrite
		waitingBytes int
		linger       *time.Timer // submits the waiting writes; nil if there are none
		ungrouped    int         // how many more writes get commands of their own (see ungroupedFactor)
		// byKey has, for each key, the write that is sent or waits to be sent. Later writes to the key are in its
		// followers.
		byKey    map[string]*bulkWrite
		accepted uint64
		written  uint64
		missing  uint64 // accepted writes that have ended without an acknowledgement
		err      error
		// invalid is the error of the first write that was not accepted because it is invalid. Accepted writes go on.
		invalid error
		closed  bool // Close was called: no more writes are accepted
		flushed bool // Close succeeded: err is ErrClosed, and all writes are acknowledged
		// A goroutine that has to wait makes one of these channels, and wake closes it: room when there is room for
		// more writes, drained and idle when all writes have ended. The first error closes room and drained too.
		room, drained, idle chan struct{}
	}
	calls  sync.Mutex // held while a function of BulkEvents is called; taken before mu
	own    ownWrites
	untold atomic.Uint64
	shared atomic.Bool // others may write to the keyspace too, so BulkOptions.OwnOnly does not apply
	before uint64      // driver.Writes when the writer was made
}

// BulkError says which write ended a BulkWriter, and why.
type BulkError struct {
	Key   []byte
	Cause error
	// Missing is the number of other writes that were accepted, and have not been acknowledged or may not have been sent.
	// BulkWriter.Close counts them; the errors of other methods have 0.
	Missing uint64
}

func (e *BulkError) Error() string {
	text := fmt.Sprintf("locus: writing the key %s: %s", api.Quote(e.Key), strings.TrimPrefix(e.Cause.Error(), "locus: "))
	if e.Missing > 0 {
		text += fmt.Sprintf("; %d other accepted writes were not acknowledged either", e.Missing)
	}
	return text
}
func (e *BulkError) Unwrap() error { return e.Cause }

// bulkLinger is the longest time that a write waits for others to share a command with. It does not wait at all if no
// write is in flight.
const bulkLinger = 20 * time.Millisecond

// bulkWrite is one write.
type bulkWrite struct {
	w        *BulkWriter
	req      *locuspb.Request  // for sending it in a command of its own
	mutation *locuspb.Mutation // that of req
	skipped  bool              // a node has skipped it as an extra mutation, so it needs a command of its own
	size     int
	number   uint64             // counted from 1, in the order in which writes were accepted
	id       clientcore.OpID    // the operation of the last submission; guarded by BulkWriter.mu
	sentAt   clientcore.Instant // when it was last submitted, other than after being skipped
	// Other writes to the same key: see bulkorder.go.
	followers     []*bulkWrite
	sameCondition int
}

func (b *bulkWrite) write() *locuspb.WriteRequest { return b.req.GetWrite() }

// key is the user's key.
func (b *bulkWrite) key() []byte {
	return bytes.Clone(b.mutation.Key[b.w.layout.Load().HeaderLen():])
}

// failed converts the error of this write into a *BulkError, which names the key. An error that concerns all writes
// stays as it is.
func (b *bulkWrite) failed(err error) error {
	err = public(err, b.w.ks)
	if errors.Is(err, ErrClosed) || isKeyspaceNotFound(err) || b.w.ctx.Err() != nil && errors.Is(err, b.w.ctx.Err()) {
		return err // it concerns all writes
	}
	return &BulkError{Key: b.key(), Cause: err}
}

// BulkWriter makes a writer for the keyspace. The writer ends when ctx does. Call Close when all writes were given.
func (k *Keyspace) BulkWriter(ctx context.Context, o BulkOptions) *BulkWriter {
	if o.MaxInFlight <= 0 {
		o.MaxInFlight = 2048
	}
	if o.MaxBytes <= 0 {
		o.MaxBytes = 16 << 20
	}
	if o.Timeout <= 0 {
		o.Timeout = time.Minute
	}
	w := &BulkWriter{ks: k, o: o, before: k.db.driver.Writes.Add(1)}
	w.shared.Store(k.db.bulkWriters.Add(1) > 1)
	if o.Events != nil {
		w.events = *o.Events
	}
	w.mu.byKey, w.mu.window = make(map[string]*bulkWrite), newWindow(o.MaxInFlight)
	w.ctx, w.stop = context.WithCancel(ctx)
	w.detach = context.AfterFunc(w.ctx, func() { _ = w.cancelled() })
	return w
}

// Put adds a write. It waits while MaxInFlight or MaxBytes is reached, and returns before the write is acknowledged.
// The caller may reuse the slices when it returns. Of the options it takes TTL, and one condition if
// BulkEvents.Refused is set. The error may be that of an earlier write.
func (w *BulkWriter) Put(key, value []byte, opts ...WriteOption) error {
	return w.add(key, value, false, opts)
}

// Delete adds a deletion. It waits and returns errors like Put.
func (w *BulkWriter) Delete(key []byte) error {
	return w.add(key, nil, true, nil)
}

// Written returns the number of acknowledged writes. Writes that were left out because of their condition do not
// count.
func (w *BulkWriter) Written() uint64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.mu.written
}

// Flush waits until all writes that were added before are acknowledged, and returns the first error.
func (w *BulkWriter) Flush() error {
	w.submit(w.takeWaiting())
	for {
		w.mu.Lock()
		err := w.mu.err
		invalid := w.mu.invalid
		done := w.mu.count == 0
		if w.mu.drained == nil {
			w.mu.drained = make(chan struct{})
		}
		drained := w.mu.drained
		w.mu.Unlock()
		if err != nil || done {
			return cmp.Or(err, invalid)
		}
		select {
		case <-drained:
		case <-w.ctx.Done():
			return w.cancelled()
		}
	}
}

// cancelled ends the writer, and cancels the writes that were sent, because the writer's context has ended. If some of
// these writes may have taken effect, the error is an *AmbiguousError.
func (w *BulkWriter) cancelled() error {
	cause := transport.ContextError(w.ctx)
	w.mu.Lock()
	sent := make([]clientcore.OpID, 0, len(w.mu.byKey))
	for _, b := range w.mu.byKey {
		sent = append(sent, b.id)
	}
	w.mu.Unlock()
	w.ks.db.driver.Cancel(cause, sent...)
	return w.fail(cause)
}

// settle waits until every accepted write has ended, even after an error. Otherwise a write could still be sent, and
// take effect, after Close has returned.
func (w *BulkWriter) settle() {
	w.submit(w.takeWaiting())
	w.mu.Lock()
	if w.mu.count == 0 {
		w.mu.Unlock()
		return
	}
	if w.mu.idle == nil {
		w.mu.idle = make(chan struct{})
	}
	idle := w.mu.idle
	w.mu.Unlock()
	select {
	case <-idle:
	case <-w.ctx.Done():
		_ = w.cancelled()
	}
}

// Close flushes and ends the writer. If it returns nil, every write for which Put or Delete returned nil is
// acknowledged. Once Close has been called, Put and Delete return ErrClosed. Close waits for the writes that were sent
// even if one has failed. After it has returned, only writes that failed with an *AmbiguousError can still take effect.
func (w *BulkWriter) Close() error {
	w.mu.Lock()
	w.mu.closed = true // before Flush, so that no write is accepted after it
	w.mu.Unlock()
	err := w.Flush()
	w.settle()
	w.detach()
	w.mu.Lock()
	defer w.mu.Unlock()
	switch one, ok := w.mu.err.(*BulkError); {
	case w.mu.err == nil && w.mu.invalid != nil:
		w.mu.err = w.mu.invalid
		w.ks.db.bulkWriters.Add(-1)
	case w.mu.err == nil:
		w.mu.err, w.mu.flushed = ErrClosed, true
		w.ks.db.bulkWriters.Add(-1)
	case ok && one.Missing == 0 && w.mu.missing > 1: // the first is that of the error itself
		w.mu.err = &BulkError{Key: one.Key, Cause: one.Cause, Missing: w.mu.missing - 1}
		err = w.mu.err
	}
	w.stop()
	if w.mu.flushed { // by this call or an earlier one
		return nil
	}
	return err
}

func (w *BulkWriter) add(key, value []byte, remove bool, opts []WriteOption) error {
	if err := checkRecord(key, value); err != nil {
		return w.refuse(key, err)
	}
	l, err := w.resolve()
	if err != nil {
		return w.fail(err)
	}
	m := &writeMessages{}
	m.mutation.Key = l.Encode(key)
	m.mutation.Value = bytes.Clone(value)
	m.mutation.Delete = remove
	if err := w.setOptions(m, opts); err != nil {
		return w.refuse(key, err)
	}
	b := &bulkWrite{w: w, req: m.request(), mutation: &m.mutation, size: len(m.mutation.Key) + len(m.mutation.Value)}
	for {
		if w.ctx.Err() != nil {
			return w.cancelled()
		}
		room, err := w.accept(b)
		if err != nil || room == nil {
			return err
		}
		select {
		case <-room:
		case <-w.ctx.Done():
		}
	}
}

// resolve returns the layout of the writer's keyspace. At the first write it always looks the name up, even if a
// layout is cached: the cached one may be outdated, and once many writes are in flight the writer can't know which of
// them would have to be repeated.
func (w *BulkWriter) resolve() (*keys.Layout, error) {
	if l := w.layout.Load(); l != nil {
		return l, nil
	}
	ctx, cancel := w.ks.db.limitedTo(w.ctx, w.o.Timeout)
	defer cancel()
	m, err := w.ks.lookup(ctx, nil)
	if err != nil {
		return nil, err
	}
	l := message.Layout(m)
	w.layout.CompareAndSwap(nil, &l)
	return w.layout.Load(), nil
}

// writeMessages are the messages of one write. One allocation for all of them is much of the speed of an import.
type writeMessages struct {
	req       locuspb.Request
	op        locuspb.Request_Write
	write     locuspb.WriteRequest
	mutations [1]*locuspb.Mutation
	mutation  locuspb.Mutation
}

func (m *writeMessages) request() *locuspb.Request {
	m.mutations[0], m.req.Bulk = &m.mutation, true
	m.write.Mutations = m.mutations[:]
	m.op.Write = &m.write
	m.req.Op = &m.op
	return &m.req
}

func (w *BulkWriter) setOptions(m *writeMessages, opts []WriteOption) error {
	m.write.TellReplaced = w.tracksReplaced()
	if len(opts) == 0 {
		return nil
	}
	o := writeOptionsOf(opts)
	switch {
	case o.id != nil:
		return &InvalidArgumentError{Reason: "a bulk writer assigns its own request ids"}
	case o.condition != nil && w.events.Refused == nil:
		return &InvalidArgumentError{Reason: "the only write options that a bulk writer accepts are a time to live and, if BulkEvents.Refused is set, conditions"}
	}
	if err := o.check(m.mutation.Delete); err != nil {
		return err
	}
	o.put(&m.write, &m.mutation)
	return nil
}

// accept accepts a write if there is room. Otherwise it returns a channel that is closed when there is.
func (w *BulkWriter) accept(b *bulkWrite) (<-chan struct{}, error) {
	w.mu.Lock()
	if err := w.ended(); err != nil {
		defer w.mu.Unlock()
		return nil, err
	}
	full := w.mu.count >= w.mu.window.size || w.mu.bytes+b.size > w.o.MaxBytes && w.mu.count > 0
	if full {
		defer w.mu.Unlock()
		if w.mu.room == nil {
			w.mu.room = make(chan struct{})
		}
		return w.mu.room, nil
	}
	w.mu.count++
	w.mu.bytes += b.size
	w.mu.accepted++
	b.number = w.mu.accepted
	w.queueLocked(b)
	flush := w.dueLocked()
	w.mu.Unlock()
	if flush {
		w.submit(w.takeWaiting())
	}
	return nil, nil
}

// waitLocked adds a write to those that wait to be submitted.
func (w *BulkWriter) waitLocked(b *bulkWrite) {
	w.mu.waiting, w.mu.waitingBytes = append(w.mu.waiting, b), w.mu.waitingBytes+b.size
	if w.mu.linger == nil {
		w.mu.linger = time.AfterFunc(bulkLinger, func() { w.submit(w.takeWaiting()) })
	}
}

// dueLocked says whether to submit the waiting writes: there are enough of them, or no write is in flight whose end
// would submit them. One half of the window is collected while the other is in flight, so that each range gets as many
// writes as possible in one command.
func (w *BulkWriter) dueLocked() bool {
	n := len(w.mu.waiting)
	return n > 0 && (w.mu.sent == 0 || n >= w.mu.window.size/2 || w.mu.waitingBytes >= w.o.MaxBytes/4)
}

// takeWaiting removes and returns the writes that wait to be submitted.
func (w *BulkWriter) takeWaiting() []*bulkWrite {
	w.mu.Lock()
	defer w.mu.Unlock()
	out := w.mu.waiting
	if w.mu.linger != nil {
		w.mu.linger.Stop()
	}
	w.mu.waiting = nil
	w.mu.waitingBytes = 0
	w.mu.linger = nil
	w.mu.sent += len(out)
	return out
}

// submit submits writes to the driver. If the driver's queue is full, because of other users of the DB, the rest is
// submitted again after bulkRetry.
func (w *BulkWriter) submit(writes []*bulkWrite) {
	if len(writes) == 0 {
		return
	}
	w.mu.Lock()
	failed, separate := w.mu.err, w.mu.ungrouped > 0
	w.mu.ungrouped = max(w.mu.ungrouped-len(writes), 0)
	w.mu.Unlock()
	if failed != nil {
		w.finishAll(writes, failed)
		return
	}
	if separate {
		w.send(separateWrites(writes))
	} else {
		w.send(groupWrites(writes, w.ks.db.driver.RangeOf))
	}
}

func (w *BulkWriter) send(commands []*bulkCommand) {
	ops, now := make([]clientcore.Op, len(commands)), w.ks.db.driver.Now()
	for i, c := range commands {
		for _, b := range c.writes {
			if !b.skipped { // being skipped does not extend the timeout
				b.sentAt = now
			}
		}
		ops[i] = clientcore.Op{Request: c.request(), Deadline: budget(w.ctx, w.o.Timeout-(now-c.writes[0].sentAt)), Tag: c}
	}
	ids, errs := w.ks.db.driver.SubmitAll(ops)
	w.mu.Lock()
	for i, c := range commands {
		for _, b := range c.writes {
			b.id = max(b.id, ids[i]) // it may have been answered and submitted again already
		}
	}
	w.mu.Unlock()
	if w.ctx.Err() != nil { // cancelled may have run before these ids were known
		w.ks.db.driver.Cancel(transport.ContextError(w.ctx), ids...)
	}
	if errs == nil {
		return
	}
	var again []*bulkWrite
	for i, err := range errs {
		if errors.As(err, new(*OverloadedError)) {
			again = append(again, commands[i].writes...)
		} else if err != nil {
			w.finishAll(commands[i].writes, err)
		}
	}
	if len(again) > 0 {
		w.submitLater(again)
	}
}

func (w *BulkWriter) submitLater(again []*bulkWrite) {
	ok := w.ks.db.spawn(func(ctx context.Context) {
		select {
		case <-time.After(bulkRetry):
			w.submit(again)
		case <-w.ctx.Done():
			w.finishAll(again, transport.ContextError(w.ctx))
		case <-ctx.Done():
			w.finishAll(again, ErrClosed)
		}
	})
	if !ok {
		w.finishAll(again, ErrClosed)
	}
}

const bulkRetry = 5 * time.Millisecond

func (w *BulkWriter) finishAll(writes []*bulkWrite, err error) {
	for _, b := range writes {
		w.finished(b, clientcore.Done{Err: err}, nil)
	}
}

// finished handles the end of a write, and submits waiting writes if some are due. d is the result of its command,
// and replaced is its own WriteResponse.Replaced.
func (w *BulkWriter) finished(b *bulkWrite, d clientcore.Done, replaced *uint64) {
	ended, next := []*bulkWrite{b}, (*bulkWrite)(nil)
	var refused *api.ConditionError
	switch {
	case d.Err == nil:
		w.acknowledged(b, Timestamp(d.Response.Timestamp), replaced)
	case errors.As(d.Err, &refused) && w.events.Refused != nil && refused.Exists && refused.Key == nil:
		ended, next = nil, b.reissue(b.write().Conditions)
	case errors.As(d.Err, &refused) && w.events.Refused != nil:
		ended, next = w.refused(b, refused)
	default:
		w.ks.invalidateLayout(d.Err)
	}
	w.mu.Lock()
	w.mu.sent--
	w.mu.count -= len(ended)
	for _, e := range ended {
		w.mu.bytes -= e.size
	}
	switch {
	case d.Err == nil:
		w.mu.written += uint64(len(ended))
		w.mu.window.acknowledged(len(ended))
		w.mu.window.measure(roundTrip{b.number, d.Range, d.Store, w.ks.db.driver.Now() - b.sentAt}, w.mu.accepted)
	case refused != nil && w.events.Refused != nil: // the cluster has answered all the same
		w.mu.window.acknowledged(1)
	default:
		w.mu.missing += uint64(len(ended))
		w.recordLocked(b.failed(d.Err))
	}
	w.followLocked(b, next)
	due := w.dueLocked()
	w.wake()
	w.mu.Unlock()
	if due {
		w.submit(w.takeWaiting())
	}
}

// wake wakes the goroutines that wait for room or for the end of all writes. It waits until an eighth of the window
// is free, so that a goroutine that keeps the window full is not woken for every write. The caller holds mu.
func (w *BulkWriter) wake() {
	size := w.mu.window.size
	room := w.mu.count <= size-size/8 && w.mu.bytes <= w.o.MaxBytes-w.o.MaxBytes/8
	if w.mu.room != nil && (room || w.mu.count == 0 || w.mu.err != nil) {
		close(w.mu.room)
		w.mu.room = nil
	}
	if w.mu.drained != nil && (w.mu.count == 0 || w.mu.err != nil) {
		close(w.mu.drained)
		w.mu.drained = nil
	}
	if w.mu.idle != nil && w.mu.count == 0 {
		close(w.mu.idle)
		w.mu.idle = nil
	}
}

// ended returns the reason why no more writes are accepted; nil if they are. The caller holds mu.
func (w *BulkWriter) ended() error {
	if err := cmp.Or(w.mu.err, w.mu.invalid); err != nil || !w.mu.closed {
		return err
	}
	return ErrClosed
}

// refuse accepts no more writes because of an invalid one, so that a caller that ignores the error of Put gets it from
// Flush.
func (w *BulkWriter) refuse(key []byte, err error) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if ended := w.ended(); ended != nil {
		return ended
	}
	w.mu.invalid = &BulkError{Key: bytes.Clone(key), Cause: err}
	return w.mu.invalid
}

// fail ends the writer with err, unless an earlier error did, and returns the error that ended it.
func (w *BulkWriter) fail(err error) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.recordLocked(public(err, w.ks))
	w.wake()
	return w.mu.err
}

// recordLocked keeps the first error, but an *AmbiguousError replaces the mere end of the writer's context.
func (w *BulkWriter) recordLocked(err error) {
	var ambiguous *AmbiguousError
	late := w.ctx.Err() != nil && errors.Is(w.mu.err, w.ctx.Err()) && !errors.As(w.mu.err, &ambiguous) && errors.As(err, &ambiguous)
	if w.mu.err == nil || late {
		w.mu.err = err
	}
}
