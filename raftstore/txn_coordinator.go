package raftstore

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"slices"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/invariant"
	"github.com/locuskv/locus/internal/base/timeline"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/message"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/raftstore/internal/footprint"
	"github.com/locuskv/locus/raftstore/internal/locks"
)

// The anchor's leaseholder coordinates a transaction; doc.go shows the protocol. The coordinator keeps nothing that
// matters. If it is lost, the locks ask the anchor's log what has become of them (rule T2).

const (
	// MaxTransactions bounds the transactions over several ranges that a store coordinates at a time.
	MaxTransactions = 6 << 10
	// The pause between two attempts doubles from firstAttemptPause to longestAttemptPause.
	firstAttemptPause   = time.Millisecond
	longestAttemptPause = 64 * time.Millisecond
	// lockAnswerTime is the time that an attempt leaves for a participant to report the key that it has waited for.
	lockAnswerTime = 100 * time.Millisecond
)

// transaction is one request of a client, from its arrival to its answer. Everything but its commit runs on the replica's queue
// of transactions.
//
// The coordinator is part of the store so that it submits the commit without the network, and always knows whether the
// commit was evaluated.
type transaction struct {
	r     *Replica
	req   *locuspb.Request
	rider *Rider // nil unless a procedure has run for background work
	size  int
	reply func(*locuspb.Response)
	// timeline may be nil, and is valid until reply is called. traceparent is its trace context, for the requests to participants.
	timeline    *timeline.Timeline
	traceparent string
	// since is when it arrived. All its attempts are so old, so that they get through in the end (rule T4).
	since hlc.Timestamp
	// until is when it is given up, on the store's monotonic clock.
	until time.Duration
	pause time.Duration
	// ends has the ends of ranges that participants have told.
	ends [][]byte
}

// try is one attempt of a transaction to get its locks and to commit. It submits its commit at most once (rule T2).
type try struct {
	*transaction
	age   []byte
	own   footprint.Part
	parts []*part
	// waiting counts the answers that are due: first those to LockRequests, then those to AdvanceRequests.
	waiting int
	// decided: the commit was submitted, or never will be. dropped: it did not commit, and its locks are being dropped.
	decided, dropped bool
	// refusal is what a participant has found, for the anchor to record (rule T7).
	refusal error
	// commit is the timestamp of the entry that commits this try; 0: there is none. The sequencer sets it.
	commit hlc.Timestamp
	// outdated: the sequencer has refused the commit with errTryAgain.
	outdated bool
	// busy is a key for whose lock or reservation the attempt was refused.
	busy []byte
	// behind: a store that granted a lock has not said that its clock is above the commit (rule T9).
	behind bool
	answer *locuspb.Response // to the commit
}

// part is a part of a transaction outside the anchor.
type part struct {
	footprint.Part
	id    []byte
	span  keys.Span
	grant *locuspb.LockResponse // nil: it is not known to be locked
}

// transact executes a TransactRequest whose anchor is in this range.
func (r *Replica) transact(req *locuspb.Request, rider *Rider, size int, tl *timeline.Timeline, reply func(*locuspb.Response)) {
	s := r.store
	t := &transaction{r: r, req: req, rider: rider, size: size, reply: reply, timeline: tl, traceparent: tl.Traceparent()}
	if own, ok := t.inOneRange(); ok {
		a := &try{transaction: t, own: own}
		if isProcedure(req) || req.Idempotency != nil {
			reply = a.concluded
		}
		r.seq.submit(&command{
			req: req, witness: req.Witness, try: a, bytes: size, arrived: s.arrival(), timeline: tl, done: reply,
		})
		return
	}
	t.reply = func(resp *locuspb.Response) {
		if s.transactions.Add(-1) < 0 {
			invariant.Fail("range %s: a transaction is answered twice", r.id)
		}
		reply(resp)
	}
	if s.transactions.Add(1) > MaxTransactions {
		t.fail(&api.OverloadedError{What: "transactions of this node", RetryAfter: retryAfter})
		return
	}
	t.since = s.clock.Now()
	t.until = s.opts.Monotonic() + maxLockWait
	t.pause = firstAttemptPause
	r.transactions.Post(t.begin)
}

func (t *transaction) fail(err error) { t.reply(&locuspb.Response{Error: api.ToProto(err)}) }

// inOneRange returns the only part of a transaction whose keys are all in this range.
func (t *transaction) inOneRange() (_ footprint.Part, ok bool) {
	desc := t.r.snapshot().desc
	if desc == nil || slices.ContainsFunc(t.req.GetTransact().Mutations, func(m *locuspb.Mutation) bool { return !desc.Span.Contains(m.Key) }) {
		return footprint.Part{}, false // without sorting the keys, which begin does
	}
	own, others, err := t.divide(func([]byte) []byte { return nil })
	return own, err == nil && len(others) == 0
}

// divide divides the keys by the range's present bounds. The sequencer refuses the commit if these have changed by then.
func (t *transaction) divide(rangeEnd func(key []byte) []byte) (own footprint.Part, others []footprint.Part, err error) {
	st := t.r.snapshot()
	if err := t.r.checkAnchor(&st, t.req); err != nil {
		return own, nil, err
	}
	return footprint.Divide(t.req.GetTransact(), st.desc.Span, rangeEnd)
}

// checkAnchor returns a routing error unless this replica can coordinate a request.
func (r *Replica) checkAnchor(st *replicaState, req *locuspb.Request) error {
	if err := r.checkCommand(st, req.BoundsEpoch); err != nil {
		return err
	}
	if !st.desc.Span.Contains(message.RoutingKey(req)) {
		return &api.EpochMismatchError{Range: r.id, Routes: r.store.routesOf(st.desc)}
	}
	if !st.leaseholder {
		return r.notLeaseholder()
	}
	return nil
}

// rangeEnd returns the nearest end of a range behind a key that this store or a participant knows of.
func (t *transaction) rangeEnd(key []byte) []byte {
	rest := keys.Span{Start: key, End: t.r.store.opts.RangeEnd(key)}
	for _, end := range t.ends {
		if rest.Contains(end) && !bytes.Equal(end, key) {
			rest.End = end
		}
	}
	return rest.End
}

// begin begins an attempt, and asks for all its locks at once.
func (t *transaction) begin() {
	s := t.r.store
	own, others, err := t.divide(t.rangeEnd)
	switch {
	case s.stopped():
		err = errStopping
	case err == nil:
		err = cmp.Or(s.opts.Gate.Refuse(version.Transactions), t.checkOwnDisks(&own))
	}
	if err != nil {
		t.fail(err)
		return
	}
	t.timeline.Enter(timeline.Ranges)
	id := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, s.incarnation), s.tries.Add(1))
	a := &try{transaction: t, age: slices.Concat(t.rank(), id), own: own, waiting: len(others)}
	for i, keys := range others {
		claim := keys.Claim()
		a.parts = append(a.parts, &part{Part: keys, id: binary.BigEndian.AppendUint16(slices.Clip(id), uint16(i)), span: claim.Span()})
	}
	for _, p := range a.parts {
		a.ask(&locuspb.Request{Op: &locuspb.Request_Lock{Lock: &locuspb.LockRequest{
			Txn: t.req.GetTransact().Txn,
			Key: p.span.Start, Id: p.id, Age: a.age, Anchor: message.RoutingKey(t.req), Clock: uint64(s.clock.Now()),
			Sole: len(others) == 1, Fetch: t.req.GetTransact().Call != nil, Writes: p.Writes, Conditions: p.Conditions, Reads: p.Reads,
			FetchKeys: p.Added(), WaitMs: t.lockPatience().Milliseconds(), OnFullDisk: t.onFullDisk(&p.Part),
		}}}, func(resp *locuspb.Response) { a.locked(p, resp) })
	}
	// After a second the first locks are too old for a commit, and others wait for them.
	t.after(min(locks.CommitWithin, max(0, t.until-s.opts.Monotonic())+lockAnswerTime), func() {
		if !a.decided {
			a.drop()
			a.again()
		}
	})
}

// ageAt returns the age of a command that arrives at a timestamp.
func ageAt(ts hlc.Timestamp) []byte { return binary.BigEndian.AppendUint64(nil, uint64(ts)) }

// ask sends a request to another range, and calls f with the answer on the queue of transactions.
func (t *transaction) ask(req *locuspb.Request, f func(*locuspb.Response)) {
	req.Traceparent = t.traceparent
	t.r.store.opts.Carry(req, func(resp *locuspb.Response) { t.r.transactions.Post(func() { f(resp) }) })
}

// after calls f on the queue of transactions when d has passed.
func (t *transaction) after(d time.Duration, f func()) {
	t.r.store.after(d, func() { t.r.transactions.Post(f) })
}

// locked handles the answer to a LockRequest.
//
// Rule T7: Rejections pass through the anchor's session table.
// A conflict or a failed condition in a participant reaches the client only through the anchor's sequencer, which
// recognizes retries (rule B4).
//
// Without it: a retry conflicts with its own committed first attempt, and the client runs the transaction again.
//
// Also enforced in txn_commit.go (mayCommit).
//
// Tests: TestT7RefusalsAreOutcomes.
func (a *try) locked(p *part, resp *locuspb.Response) {
	err, grant := api.FromProto(resp.Error), resp.GetLock()
	if a.decided {
		if grant.GetGranted() != 0 { // the request may have come after the one that was to drop it
			a.r.store.sendUnlock(p.unlock(), func(bool) {})
		}
		return
	}
	switch code := api.CodeOf(err); {
	case grant.GetGranted() != 0:
		if p.grant != nil {
			invariant.Fail("range %s: the lock %x is granted twice to one request (T3)", a.r.id, p.id)
		}
		p.grant = grant
		a.waiting--
		if a.waiting == 0 {
			a.submit()
		}
	case code == api.CodeConflict || code == api.CodeConditionFailed || code == api.CodeDiskFull && a.req.Idempotency != nil:
		a.drop(p)
		a.refusal = err
		a.submit()
	case code == api.CodeKeyspaceNotFound || code == api.CodeDiskFull || code == api.CodeLimit || code == api.CodeInvalidArgument:
		a.drop()
		a.fail(err)
	case err != nil:
		a.drop()
		a.again()
	default:
		if end := grant.GetRangeEnd(); len(end) > 0 {
			a.ends, a.pause = append(a.ends, end), firstAttemptPause
		}
		a.busy = grant.GetBusyKey()
		a.drop(p)
		a.refused()
	}
}

// unlock returns the message that ends the part's lock without a commit.
func (p *part) unlock() *locuspb.Unlock {
	return &locuspb.Unlock{Key: p.span.Start, End: p.span.End, Id: p.id}
}

// drop ends the locks of an attempt that will never commit, and its requests that wait for one. refused are parts that have
// none. A lock that does not hear of it ends by itself, a second later.
func (a *try) drop(refused ...*part) {
	if a.commit != 0 {
		invariant.Fail("range %s: the locks of the commit at %s are dropped (T2)", a.r.id, a.commit)
	}
	if a.dropped {
		return
	}
	a.decided, a.dropped = true, true
	for _, p := range a.parts {
		if !slices.Contains(refused, p) {
			a.r.store.sendUnlock(p.unlock(), func(bool) {})
		}
	}
}

// again begins another attempt after a pause, if there is time left.
func (t *transaction) again() {
	t.r.store.metrics.transactionsRepeated.Add(1)
	if t.r.store.opts.Monotonic() >= t.until {
		t.fail(blocked("a range of the transaction", "has locked keys or is unresponsive"))
		return
	}
	t.timeline.Enter(timeline.LockWait)
	t.after(t.pause, t.begin)
	t.pause = min(2*t.pause, longestAttemptPause)
}

// submit queues the commit, or the refusal.
//
// Rule T8: Lock, commit and unlock timestamps are ordered.
// The timestamp of each lock is below that of the commit, which is below that of the entry that applies the
// participant's writes, because each side advances its clock to the other's timestamp. A participant rejects a
// coordinator whose clock is more than a second behind its own. The writes have the commit's timestamp, and their TTLs
// count from it. No record that the transaction read may have expired by then.
//
// Without it: a put that waited for a locked key gets a timestamp below the commit (rule I14). Or a participant's log
// is an hour ahead, the anchor's clock follows it, and records expire an hour early.
//
// Tests: TestT8TheCommitIsAboveItsLocks, TestT8WritesAreBelowTheirEntry, TestT8AClockFarBehindIsRefused,
// TestT8AnExpiryIsAConflict.
func (a *try) submit() {
	if a.refusal == nil && (a.decided || a.waiting > 0) {
		invariant.Fail("range %s: a commit is submitted twice, or lacks %d locks (T2)", a.r.id, a.waiting)
	}
	a.decided = true
	for _, p := range a.parts {
		a.r.store.clock.Advance(hlc.Timestamp(p.grant.GetGranted())) // the commit is above every lock (rule T8)
	}
	a.timeline.Enter(timeline.Queue)
	a.r.seq.submit(&command{req: a.req, try: a, bytes: a.size, timeline: a.timeline, done: func(resp *locuspb.Response) {
		a.r.transactions.Post(func() { a.submitted(resp) })
	}})
}

// advance moves the clocks of the stores that have granted exclusive locks above the commit. It begins while the commit
// is being replicated.
//
// Rule T9: Later writes get higher timestamps.
// The client receives its response once every store that granted an exclusive lock has advanced its clock past the
// commit, or otherwise once all writes are delivered. A retry always waits for delivery.
//
// A new leaseholder that finds exclusive locks accepts no other writes until they are released or its clock is a second
// past their timestamps, which is above their commits (rule T1). A split waits in the same way.
//
// Without it: a key is locked at 990 and the commit is at 1000. The participant's clock reads 994, and a put after the
// response gets 995. Or its leader advances its clock and crashes, and the next leader starts from a log that ends at
// 990. Or a split moves the put's key to a range without the lock.
//
// Tests: TestT9TheParticipantsClockIsAdvanced, TestT9AnotherStoresClockDoesNotCount, TestT9ANewLeaderWaitsForLocks,
// TestT9ARetryWaitsForTheDelivery, TestT9ASplitWaitsForLocks.
func (a *try) advance() {
	if a.answer != nil || a.waiting != 0 {
		invariant.Fail("range %s: the commit at %s is answered before clocks are advanced (T9)", a.r.id, a.commit)
	}
	// The ranges of a store share its clock. That of this store passes the commit when it applies the entry.
	asked := []uint64{uint64(a.r.store.opts.StoreID)}
	for _, p := range a.parts {
		if len(p.Writes) == 0 || slices.Contains(asked, p.grant.Store) {
			continue
		}
		asked = append(asked, p.grant.Store)
		a.waiting++
		req := &locuspb.AdvanceRequest{Key: p.span.Start, Timestamp: uint64(a.commit)}
		a.ask(&locuspb.Request{Op: &locuspb.Request_Advance{Advance: req}}, func(resp *locuspb.Response) {
			a.waiting--
			a.behind = a.behind || resp.GetAdvance().GetStore() != p.grant.Store
			a.acknowledge()
		})
	}
}

// submitted handles the answer of the sequencer.
func (a *try) submitted(resp *locuspb.Response) {
	switch {
	case a.commit != 0 && resp.Error != nil:
		a.reply(resp) // the entry may still be accepted, so the locks are left to the log (rule T2)
	case a.commit != 0:
		a.answer = resp
		if a.waiting > 0 {
			a.timeline.Enter(timeline.Ranges)
		}
		a.acknowledge()
	case a.outdated:
		a.drop()
		a.refused()
	case resp.Timestamp != 0: // the session has the outcome of an earlier copy of the request
		a.drop()
		a.awaitUnlocked(resp)
	default:
		a.drop()
		a.reply(resp)
	}
}

// acknowledge answers the client once the commit is applied and all stores have answered.
func (a *try) acknowledge() {
	switch {
	case a.answer == nil || a.waiting > 0:
	case a.behind:
		a.awaitUnlocked(a.answer)
	default:
		a.reply(a.answer)
	}
}

// awaitUnlocked answers once all writes of the commit that resp tells of are delivered. Their entries are above it (rule T9).
func (t *transaction) awaitUnlocked(resp *locuspb.Response) {
	open, err := t.r.unlocksOf(t.req.BoundsEpoch, message.RoutingKey(t.req), hlc.Timestamp(resp.Timestamp))
	switch {
	case err == nil && !open:
		t.reply(resp)
	case err != nil || t.r.store.opts.Monotonic() >= t.until:
		// NB: other errors would tell the client that nothing was done.
		t.fail(&api.RetryError{Reason: "the transaction has committed, but not all of its ranges have been notified yet"})
	default:
		t.timeline.Enter(timeline.Ranges)
		t.after(t.pause, func() { t.awaitUnlocked(resp) })
		t.pause = min(2*t.pause, longestAttemptPause)
	}
}

// advanceClock answers an AdvanceRequest. It needs no lease: the coordinator only counts on the store that has granted its lock.
func (s *Store) advanceClock(q *locuspb.AdvanceRequest) *locuspb.Response {
	if err := s.observeToken(hlc.Timestamp(q.Timestamp)); err != nil {
		return &locuspb.Response{Result: &locuspb.Response_Advance{Advance: &locuspb.AdvanceResponse{}}}
	}
	return &locuspb.Response{Result: &locuspb.Response_Advance{Advance: &locuspb.AdvanceResponse{Store: uint64(s.opts.StoreID)}}}
}

// rangeEnd is the default of Options.RangeEnd.
func (s *Store) rangeEnd(key []byte) []byte {
	if i, ok := s.Lookup(key); ok {
		return i.Descriptor.Span.End
	}
	return nil
}
