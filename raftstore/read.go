package raftstore

import (
	"cmp"
	"errors"
	"math"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/invariant"
	"github.com/locuskv/locus/internal/base/timeline"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/topology"
	"github.com/locuskv/locus/raftstore/engine"
	"github.com/locuskv/locus/raftstore/internal/locks"
	"github.com/locuskv/locus/raftstore/internal/retention"
	"github.com/locuskv/locus/raftstore/internal/storefmt"
)

// readPoint is a range at one sequence. It has everything that a read needs of the replica's state. The caller must
// release it.
//
// Rule D1: A read acquires its read point after it has waited.
// After any waiting, a read atomically obtains the replica's role, bounds, applied position and visible sequence. It
// reads only at that sequence.
//
// Without it: a read checks the bounds, waits for a quorum while the range splits, and returns a stale value of a key
// that has moved. Or it reads the engine's newest sequence, and returns a write that is not published yet, which a
// later read misses.
//
// Also enforced in apply.go (publish).
//
// Tests: TestD1BoundsAreTakenAfterTheWait, TestD1AReadPointStaysAtItsSequence, TestD1ReadsSeeWhatIsPublished.
type readPoint struct {
	r    *Replica
	desc *topology.Descriptor
	seq  ids.Seq
	rows rowsAt
	// count is the number of accepted entries; set for read points of the newest data only.
	count uint64
	// at is the timestamp by which expiry is judged (rule C7).
	at hlc.Timestamp
	// closed is the timestamp that the replica had closed in memory (rule C11).
	closed hlc.Timestamp
	// locks are those of the range at its visible sequence, and at all from locksSince on.
	locks               *locks.Table
	visible, locksSince ids.Seq
	// late has the writes to the span completed that belong to the read point and have later sequences, in key order
	// (txn_asof.go).
	late      []lateWrite
	completed keys.Span
	// valid is unbounded, unless a merge has left only this part of the range readable at the timestamp.
	valid keys.Span
}

func (v *readPoint) release() { v.r.store.holds.Release(v.seq) }

// acquireReadPoint fixes role, bounds and sequence in one critical section. With ts 0 the read point shows the newest
// data, otherwise the range as of ts, which must be closed here.
func (r *Replica) acquireReadPoint(bounds uint64, ts hlc.Timestamp) (*readPoint, error) {
	return r.acquireReadPointOf(keys.Span{}, bounds, ts)
}

// acquireReadPointOf is acquireReadPoint for a reader of one span. A scan of an idle range continues at that range's
// last entry, which may be older than the last write of a neighbor that has merged with it since (rule M6).
func (r *Replica) acquireReadPointOf(span keys.Span, bounds uint64, ts hlc.Timestamp) (*readPoint, error) {
	v, err := r.acquireReadPointLocked(span, bounds, ts)
	if moved, ok := errors.AsType[*api.EpochMismatchError](err); ok {
		moved.Routes = r.store.routesOf(r.snapshot().desc)
	}
	return v, err
}

func (r *Replica) acquireReadPointLocked(span keys.Span, bounds uint64, ts hlc.Timestamp) (*readPoint, error) {
	published := ids.Seq(r.store.published.Load())
	r.mu.RLock()
	defer r.mu.RUnlock()
	s := &r.mu.state
	if err := r.servable(s, bounds); err != nil {
		return nil, err
	}
	return r.readPointLocked(s, span, published, ts)
}

// readPointLocked fixes the sequence of a read point. published is as for rowsAt. REQUIRES: r.mu, and the replica is
// readable.
func (r *Replica) readPointLocked(
	s *replicaState, span keys.Span, published ids.Seq, ts hlc.Timestamp,
) (*readPoint, error) {
	if s.ingesting || s.gone {
		invariant.Fail("range %s is read while its data is replaced or wiped (E4, I11)", r.id)
	}
	if s.locksSince > s.visible {
		invariant.Fail("range %s: locks from sequence %d are visible at %d (T12)", r.id, s.locksSince, s.visible)
	}
	v := r.newReadPoint(s)
	if ts == 0 || ts >= s.applied.TS {
		if ts > s.applied.Closed && ts > s.closed {
			return nil, &api.TimestampUnavailableError{Timestamp: ts, Oldest: r.history.Oldest(), Reason: "it is above this replica's closed timestamp"}
		}
		v.at = max(v.at, ts)
		v.seq = r.store.holds.Acquire(s.visible)
		v.rows = s.rowsAt(published)
		v.count = s.applied.Count
		return v, nil
	}
	// The search reads the versions of the applied state above the discard sequence, which therefore must not advance
	// meanwhile.
	oldest := r.store.holds.AcquireOldest()
	states := retention.States{Engine: r.store.engine, Records: storefmt.AppliedRecords{}, Undone: r.store.holds.Undone()}
	seq, ok, err := r.history.SpanAt(states, span, ts, oldest, s.visible)
	r.store.holds.Release(oldest)
	if err != nil {
		return nil, r.store.failRead(err)
	}
	if ok && seq > s.visible {
		invariant.Fail("range %s: %s maps to sequence %d, above the visible %d (C6)", r.id, ts, seq, s.visible)
	}
	if ok && seq == s.visible {
		v.seq, v.at = r.store.holds.Acquire(seq), ts
		return v, nil
	}
	if !ok || !r.store.holds.AcquireOld(seq) {
		return nil, r.tooOld(ts)
	}
	v.seq, v.at = seq, ts
	if ts < r.history.Oldest() {
		v.valid = span
	}
	return v, nil
}

// newReadPoint returns a read point without a sequence.
func (r *Replica) newReadPoint(s *replicaState) *readPoint {
	return &readPoint{
		r: r, desc: s.desc, at: s.applied.TS, closed: s.closed, locks: s.locks, visible: s.visible, locksSince: s.locksSince,
	}
}

// servable returns an error if this replica can't serve a read for a range with these bounds.
func (r *Replica) servable(s *replicaState, bounds uint64) error {
	if s.damaged && !s.gone {
		return r.damagedError(s)
	}
	return r.readable(s, bounds)
}

// readable returns an error if this replica does not have the state of a range with these bounds.
//
// Rule D2: Reads wait while a split is in flight.
// The leaseholder serves no reads between proposing a split and applying it.
//
// Without it: the leader N1 is slow to apply a split. N2 and N3 have applied it, and acknowledge a write to the new
// range. A client with a stale route reads the old value from N1.
//
// Also enforced in eval_batch.go (change).
//
// Tests: TestD2NoReadBetweenSplitAndApply, TestD2NoReadByLeaseBetweenSplitAndApply, TestD2AFrozenRangeThaws.
func (r *Replica) readable(s *replicaState, bounds uint64) error {
	switch {
	case s.gone || s.desc == nil || r.retired(s.desc):
		return &api.RangeNotFoundError{Range: r.id}
	case s.ingesting, s.frozen && s.leaseholder:
		// NB: a freeze matters on the leaseholder only. A replica that has lost leadership may never learn whether its
		// split was applied, and it serves only reads that don't need the leaseholder.
		return &api.RetryError{Reason: "the range is being split, merged or restored"}
	case bounds != s.desc.Epoch.Bounds:
		return &api.EpochMismatchError{Range: r.id} // the caller adds the routes, after releasing the lock
	}
	return nil
}

// tooOld returns the error for a timestamp that can't be read here. Elsewhere is set if another replica may still have
// it: this one was created by a snapshot, its store was told too late of a hold or has shortened the window, or its
// store's clock is not confirmed, so that it can't know where the retention window begins.
func (r *Replica) tooOld(ts hlc.Timestamp) error {
	s := r.store
	oldest, reason := r.oldestReadable() // read before the start of the window, which advances with time
	elsewhere := !s.clock.Anchored() || oldest > min(r.oldestWanted(), s.clock.Wall().Add(-s.Window()))
	return &api.TimestampUnavailableError{Timestamp: ts, Oldest: oldest, Reason: reason, Elsewhere: elsewhere}
}

// read serves a get or a scan at the consistency level of the request.
//
// Rule I6: Reads see acknowledged writes.
// A linearizable read reflects every write that was acknowledged before the read began.
//
// It follows from the leadership check (confirmLeadership) and from rules A3, D1, D2 and I9.
//
// Without it: a deposed leader answers a get from its own state, after its successor has acknowledged a put of the key.
//
// Tests: the simulation (Porcupine, on gets and read-only calls); TestDeposedLeadersAnswerNoRead,
// TestReadCallsAreReads.
func (r *Replica) read(req *locuspb.Request, o RequestOptions, done func(*locuspb.Response)) {
	fail := func(err error) { done(&locuspb.Response{Error: api.ToProto(err)}) }
	c, tl := req.Consistency, o.Timeline
	serve := func(ts hlc.Timestamp) {
		tl.Enter(timeline.Queue)
		goRead(r.store.exec, QueueRead, o.Receiver, fail, func() { r.serve(req, ts, false, tl, done) })
	}
	switch c.GetLevel() {
	case locuspb.ConsistencyLevel_LINEARIZABLE:
		r.steady.noteFresh(r)
		if get := req.GetGet(); get != nil {
			if resp, ok := r.getCached(req, get.Key); ok {
				tl.CacheHit()
				done(resp)
				return
			}
		}
		r.confirmFor(req, tl, func(err error) {
			if err != nil {
				fail(err)
				return
			}
			serve(0)
		})
	case locuspb.ConsistencyLevel_SNAPSHOT:
		if c.Timestamp == 0 {
			fail(&api.InvalidArgumentError{Reason: "a snapshot read needs a timestamp"})
			return
		}
		r.whenReadable(tl, hlc.Timestamp(c.Timestamp), func(err error) {
			if err != nil {
				fail(err)
				return
			}
			serve(hlc.Timestamp(c.Timestamp))
		})
	case locuspb.ConsistencyLevel_BOUNDED_STALENESS:
		if c.MaxStalenessMs < 0 {
			fail(&api.InvalidArgumentError{Reason: "the maximum staleness must not be negative"})
			return
		}
		s := r.snapshot()
		if !r.store.clock.Anchored() {
			fail(&api.RetryError{Reason: "the store has just started and waits for others to confirm its clock"})
			return
		}
		now := r.store.clock.Now()
		least := max(now.AddMillis(-c.MaxStalenessMs), hlc.Timestamp(req.Token))
		if c.MaxStalenessMs >= closeLag.Milliseconds() { // followers can't keep up with a tighter bound
			r.steady.noteStale(r, &s, least)
		}
		ts := max(s.applied.Closed, least)
		if req.GetScan() != nil {
			r.mu.RLock()
			oldest, _ := r.oldestReadable()
			r.mu.RUnlock()
			if oldest < now.Add(-2*commonLag) { // the next pages can be read too
				ts = min(ts, max(staleFloor(req, now), s.lastWrite))
			}
		}
		// The timestamp that is closed here may be too old for the requested staleness. Then the leaseholder closes a
		// sufficient one.
		r.whenClosedFor(tl, least, func(err error) {
			if err != nil {
				fail(err)
				return
			}
			serve(ts)
		})
	case locuspb.ConsistencyLevel_EVENTUAL:
		serve(0)
	default:
		fail(&api.InvalidArgumentError{Reason: "unknown consistency level"})
	}
}

// commonLag is the age of a timestamp that the followers of all ranges with writes or recurring stale reads have closed.
const commonLag = 2 * closeLag

// staleFloor returns the timestamp that a read with bounded staleness reports if its result has not changed since then.
// The timestamp becomes the client's token. Ranges close theirs at different moments, so after the newest closed timestamp
// of one range, the followers of the others would have to refuse that client.
func staleFloor(req *locuspb.Request, now hlc.Timestamp) hlc.Timestamp {
	return max(now.Add(-commonLag), now.AddMillis(-req.Consistency.MaxStalenessMs), hlc.Timestamp(req.Token))
}

// whenClosed calls f once ts is closed in this replica's log. If it is not, the leaseholder proposes an entry that closes
// it (rule C1).
func (r *Replica) whenClosed(ts hlc.Timestamp, f func(error)) { r.whenClosedFor(nil, ts, f) }

// whenClosedFor is whenClosed for a request with a timeline, which passes through the stages of that entry.
func (r *Replica) whenClosedFor(tl *timeline.Timeline, ts hlc.Timestamp, f func(error)) {
	s := r.snapshot()
	switch {
	case s.applied.Closed >= ts:
		f(nil)
	case !s.leaseholder:
		f(r.notLeaseholder())
	case ts > r.store.clock.Now():
		f(&api.ClockOffsetError{Remote: ts, Local: r.store.clock.Last(), Max: r.store.clock.MaxOffset()})
	default:
		tl.Enter(timeline.Queue)
		r.seq.submit(&command{closeTo: ts, timeline: tl, done: func(resp *locuspb.Response) {
			if closed := r.snapshot().applied.Closed; resp.Error == nil && closed < ts {
				invariant.Fail("range %s: %s is reported as closed, but only %s is (A3)", r.id, ts, closed)
			}
			f(api.FromProto(resp.Error))
		}})
	}
}

// serve executes a read on a reader's worker. settled: an entry of the log already has a timestamp past everything that
// had expired when the read began.
func (r *Replica) serve(req *locuspb.Request, ts hlc.Timestamp, settled bool, tl *timeline.Timeline, done func(*locuspb.Response)) {
	var resp *locuspb.Response
	var expiry hlc.Timestamp // the earliest expiry above the read point's timestamp that the response depends on
	q := &lockedRead{r: r, bounds: req.BoundsEpoch, ts: ts, timeline: tl}
	if get := req.GetGet(); get == nil {
		q.span = api.SpanFromProto(req.GetScan().GetSpan())
	} else if ts != 0 {
		q.span = keys.KeySpan(get.Key)
	}
	q.look = func(v *readPoint) (read keys.Span, err error) {
		switch op := req.Op.(type) {
		case *locuspb.Request_Get:
			resp, expiry, err = v.get(op.Get)
			if v.locks != nil || v.seq < v.locksSince {
				read = keys.KeySpan(op.Get.Key)
			}
		case *locuspb.Request_Scan:
			if req.Consistency.GetLevel() == locuspb.ConsistencyLevel_LINEARIZABLE && q.ts == 0 {
				// The next pages must not return a record that a snapshot has found expired (rule C7).
				v.at = max(v.at, v.closed)
			}
			resp, expiry, read, err = v.scan(op.Scan)
			if q.ts == 0 && (len(resp.GetScan().GetResume()) > 0 || len(v.locks.ExclusiveIn(read)) > 0) {
				// The next pages are read at this one's timestamp, and after a delete this one reaches further (rule T10).
				read = api.SpanFromProto(op.Scan.Span)
			}
		default:
			err = &api.InvalidArgumentError{Reason: "the request is not a read"}
		}
		if req.Consistency.GetLevel() == locuspb.ConsistencyLevel_EVENTUAL {
			if v.locks != nil {
				r.seq.hurryAll(v.locks.ExclusiveIn(read))
			}
			v.locks, v.locksSince = nil, 0 // it waits for nobody
		}
		return read, err
	}
	q.done = func(v *readPoint, err error) {
		if err != nil {
			done(&locuspb.Response{Error: api.ToProto(err)})
			return
		}
		v.release()
		at := v.at
		if req.GetGet() != nil && req.Consistency.GetLevel() == locuspb.ConsistencyLevel_BOUNDED_STALENESS {
			changed := cmp.Or(hlc.Timestamp(resp.Timestamp), r.snapshot().lastWrite)
			at = min(at, max(staleFloor(req, r.store.clock.Last()), changed))
		}
		resp.Timestamp = uint64(at)
		r.answerRead(req, resp, expiry, q.ts != 0 || settled, tl, done)
	}
	q.read()
}

// answerRead answers a read, unless a record in the response has expired by now. settled is as in serve.
func (r *Replica) answerRead(req *locuspb.Request, resp *locuspb.Response, expiry hlc.Timestamp, settled bool, tl *timeline.Timeline, done func(*locuspb.Response)) {
	if !settled && expiry != 0 && req.Consistency.GetLevel() == locuspb.ConsistencyLevel_LINEARIZABLE {
		if !r.store.clock.Anchored() {
			done(&locuspb.Response{Error: api.ToProto(&api.RetryError{Reason: "the store has just started and does not know the time"})})
			return
		}
		if now := r.store.clock.Now(); expiry <= now {
			// The value has expired by the clock, but not yet by the log, which decides (rule C7). An entry with the
			// current time settles this. That is done only once: a value that expires while the read continues may be
			// returned.
			r.whenClosedFor(tl, now, func(err error) {
				if err != nil {
					done(&locuspb.Response{Error: api.ToProto(err)})
					return
				}
				tl.Enter(timeline.Queue)
				r.store.exec.Go(QueueRead, func() { r.serve(req, 0, true, tl, done) })
			})
			return
		}
	}
	r.store.metrics.reads.Add(1)
	done(resp)
}

// get returns a record and its expiry. The response's timestamp is when the record was written or expired; 0 if none is stored.
func (v *readPoint) get(op *locuspb.GetRequest) (*locuspb.Response, hlc.Timestamp, error) {
	if !v.desc.Span.Contains(op.Key) {
		return nil, 0, &api.EpochMismatchError{Range: v.r.id, Routes: v.r.store.routesOf(v.desc)}
	}
	rec, found, err := v.record(op.Key)
	if err != nil {
		return nil, 0, err
	}
	if invariant.Enabled && found && rec.Timestamp > v.at {
		invariant.Fail("range %s: a read point at %s has a version from %s (D1, D4)", v.r.id, v.at, rec.Timestamp)
	}
	changed := rec.Timestamp
	if !found {
		changed = 0
	} else if rec.Expired(v.at) {
		found, changed = false, max(changed, rec.Expires)
	}
	out := getResponse(found, rec.Data, rec.Timestamp, rec.Expires)
	return &locuspb.Response{Timestamp: uint64(changed), Result: &locuspb.Response_Get{Get: out}}, hlc.Timestamp(out.Expires), nil
}

func (v *readPoint) record(key []byte) (engine.Value, bool, error) {
	if len(v.late) > 0 {
		if late := v.lateIn(keys.KeySpan(storefmt.DataKey(key))); len(late) > 0 {
			return v.atSeq(late[0].seq).record(key)
		}
	}
	val, found, err := v.r.store.get(key, v.seq, v.rows)
	return val, found, v.r.store.failRead(err)
}

// defaultScanBytes bounds the bytes of records in a scan response if the request names no limit. maxScanBytes is the
// highest limit that a request can name.
const (
	defaultScanBytes = 1 << 20
	maxScanBytes     = 8 << 20
)

// scan returns a page, the first expiry in it, and the part of the span that it covers. In a read point with late
// writes the page ends where these are not known any more.
func (v *readPoint) scan(op *locuspb.ScanRequest) (_ *locuspb.Response, expiry hlc.Timestamp, read keys.Span, _ error) {
	span := api.SpanFromProto(op.Span)
	if span.Empty() {
		return nil, 0, read, &api.InvalidArgumentError{Reason: "the span's start must be before its end"}
	}
	if !v.desc.Span.ContainsSpan(span) {
		return nil, 0, read, &api.EpochMismatchError{Range: v.r.id, Routes: v.r.store.routesOf(v.desc)}
	}
	maxBytes := min(cmp.Or(op.MaxBytes, defaultScanBytes), maxScanBytes)
	packed := v.packed
	read = span
	if len(v.late) > 0 {
		read, packed = v.completed, v.packedPieces
	}
	out := &locuspb.ScanResponse{ReadTimestamp: uint64(v.at)}
	res, err := packed(engine.ScanOptions{
		Span: storefmt.DataSpan(read), Reverse: op.Reverse, Limit: int64(min(op.Limit, math.MaxInt64)), MaxBytes: int64(maxBytes),
		KeysOnly: op.KeysOnly, Strip: 1,
		Yield: func(batch []byte) bool {
			out.Batches = append(out.Batches, batch)
			return true
		},
	})
	if err != nil {
		return nil, 0, read, err
	}
	edge := &read.End
	if op.Reverse {
		edge = &read.Start
	}
	if res.Resume != nil {
		*edge = res.Resume[1:]
	}
	if out.Records = uint64(res.Records); !read.Equal(span) && (op.Limit == 0 || out.Records < op.Limit) {
		out.Resume = *edge
	}
	return &locuspb.Response{Result: &locuspb.Response_Scan{Scan: out}}, res.MinExpiryAfter, read, nil
}

// packed scans the engine at the read point's sequence. If the engine can't read its data, that is damage, and the
// store stops.
func (v *readPoint) packed(o engine.ScanOptions) (engine.ScanResult, error) {
	o.Seq = v.seq
	o.At = v.at
	o.Gaps = v.r.store.gaps
	res, err := engine.ScanPacked(v.r.store.engine, o)
	return res, v.r.store.failRead(err)
}
