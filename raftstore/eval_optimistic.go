package raftstore

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/maphash"
	"slices"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/timeline"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/raftstore/internal/entry"
	"github.com/locuskv/locus/raftstore/internal/locks"
	"github.com/locuskv/locus/raftstore/internal/overlay"
)

// Rule A7: Optimistic calls are validated in the sequencer.
// Optimistic mode is for calls that take long. Such a call runs beside the sequencer, on a snapshot, and records what
// it reads. The sequencer then checks, against the engine and the overlay, that every key and span it read has the same
// versions, that none of them has expired, and that the command is not a duplicate. If so, it takes over the writes.
// After a conflict, the call runs again once the conflicting write is applied.
//
// Reads are compared by the timestamps of the records that they return, so a key that was created and deleted in the
// meantime counts as unchanged. Validation therefore needs neither tombstones nor an open snapshot.
//
// Without it: two calls each see that the other's flag is set and clear their own (write skew).
//
// Also enforced in eval_batch.go (command).
//
// Tests: TestA7….

const (
	// maxAttempts is the number of runs after which an optimistic call is refused.
	maxAttempts = 10
	// maxOptimisticReads bounds the keys and records that one run may read, because the sequencer reads them again.
	maxOptimisticReads = 20_000
	// MaxOptimisticCalls bounds the optimistic calls of a store that wait, run, or wait for their validation.
	MaxOptimisticCalls = 384
	// readWeight is the number of bytes that a recorded read counts in the limits of the sequencer's queue and of one
	// evaluation. Its validation takes time, and the record of it takes memory.
	readWeight = 128
)

// attempt is the outcome of one run of an optimistic call.
type attempt struct {
	// count is the number of accepted entries that the snapshot shows. As long as it is the range's count, nothing has
	// changed.
	count uint64
	// keys has the keys that were read with the timestamps of their records, spans the spans that were scanned with
	// digests of their records.
	keys  map[string]hlc.Timestamp // 0: there was no record
	spans []spanRead
	// expiry is the earliest expiry of all records that were read; 0 if none of them expires.
	expiry hlc.Timestamp
	// expiredByClock: a record counted as expired although the snapshot's last entry does not show that yet (see
	// evalReader).
	expiredByClock bool
	writes         []optimisticWrite
	sent           []*locuspb.Message
	resp           *locuspb.CallResponse
	err            error
	// rerun runs the call another time.
	rerun func()
}

type spanRead struct {
	span   keys.Span
	digest uint64
}

// optimisticWrite is a write whose time to live counts from the timestamp of its future entry. If fixed is set, its
// expiry is final.
type optimisticWrite struct {
	entry.DataWrite
	ttlMillis int64
	fixed     bool
}

// callOptimistically runs a call on a snapshot and queues the outcome for validation. tries is the number of earlier
// runs, and task that of the command.
func (s *Store) callOptimistically(r *Replica, req *locuspb.Request, task *taskRun, tries int, tl *timeline.Timeline, reply func(*locuspb.Response)) {
	fail := func(err error) { reply(&locuspb.Response{Error: api.ToProto(err)}) }
	if tries >= maxAttempts {
		fail(&api.RetryError{Reason: fmt.Sprintf("other writes changed what the call had read, in %d runs", tries)})
		return
	}
	if s.optimistic.Add(1) > MaxOptimisticCalls {
		s.optimistic.Add(-1)
		fail(&api.OverloadedError{What: "optimistic calls of this node", RetryAfter: retryAfter})
		return
	}
	tl.Enter(timeline.Queue)
	s.exec.Go(QueueCall, func() {
		tl.Enter(timeline.Function)
		a, size, err := s.attempt(r, req)
		if err != nil {
			s.optimistic.Add(-1)
			fail(err)
			return
		}
		a.rerun = func() {
			s.optimistic.Add(-1)
			s.callOptimistically(r, req, task, tries+1, tl, reply)
		}
		s.metrics.optimisticRun(tries > 0)
		tl.Enter(timeline.Queue)
		r.seq.submit(&command{req: req, task: task, attempt: a, bytes: size, timeline: tl, done: func(resp *locuspb.Response) {
			s.optimistic.Add(-1)
			reply(resp)
		}})
	})
}

// attempt runs a call on the range's newest state. A returned error is one of the store, not of the call.
func (s *Store) attempt(r *Replica, req *locuspb.Request) (*attempt, int, error) {
	if s.stopped() {
		return nil, 0, errStopping
	}
	st := r.snapshot()
	if !st.leaseholder {
		return nil, 0, r.notLeaseholder()
	}
	v, err := r.acquireReadPoint(req.BoundsEpoch, 0)
	if err != nil {
		return nil, 0, err
	}
	defer v.release()
	a := &attempt{count: v.count, keys: make(map[string]hlc.Timestamp)}
	// Expiry is judged by the clock here, which does not violate rule C7. The batch will have a later timestamp. If a
	// record that was read expires before that, the call runs again. If one has expired since the last entry, the batch
	// is forced to have an entry.
	now := s.clock.Now()
	tx := &snapshotTx{
		checkedTx: checkedTx{r: r, desc: v.desc, session: req.Session, limit: s.opts.MaxCommandBytes},
		attempt:   a, now: now,
		reader: &evalReader{store: s, seq: v.seq, rows: v.rows, overlay: &overlay.Overlay{}, at: now, logged: v.at},
	}
	a.resp, a.err = s.opts.Evaluator.Evaluate(req.GetCall(), tx)
	tx.closed = true
	if tx.failed != nil {
		return nil, 0, s.failRead(tx.failed)
	}
	if tx.over != nil {
		return nil, 0, tx.over
	}
	a.expiredByClock, a.sent = tx.reader.expiredByClock, tx.sent
	return a, 256 + len(req.GetCall().GetArgument()) + tx.bytes + tx.reads*readWeight, nil
}

// snapshotTx is the Tx of a call in optimistic mode.
type snapshotTx struct {
	checkedTx
	attempt *attempt
	reader  *evalReader // the snapshot, with the call's own writes on top
	now     hlc.Timestamp
	reads   int
	// over is set when the call has read too much. The call then fails, whatever the function makes of that error.
	over error
}

// Timestamp returns the time of the snapshot, because the entry's timestamp is not known yet.
func (t *snapshotTx) Timestamp() hlc.Timestamp { return t.now }

func (t *snapshotTx) Get(key []byte) ([]byte, bool, error) {
	if err := t.check(key); err != nil {
		return nil, false, err
	}
	_, own := t.reader.overlay.Get(string(key))
	rec, found, err := t.reader.get(key)
	if err != nil {
		t.failed = err
		return nil, false, err
	}
	if !own {
		t.attempt.keys[string(key)] = rec.TS
		if err := t.countRead(rec.Expires); err != nil {
			return nil, false, err
		}
	}
	return rec.Value, found, nil
}

// countRead counts a read, and notes the expiry of the record that it returned.
func (t *snapshotTx) countRead(expires hlc.Timestamp) error {
	if expires != 0 && (t.attempt.expiry == 0 || expires < t.attempt.expiry) {
		t.attempt.expiry = expires
	}
	t.reads++
	if t.reads > maxOptimisticReads {
		t.over = &api.LimitError{What: "records read by one optimistic call", Limit: maxOptimisticReads, Got: int64(t.reads)}
	}
	return t.over
}

// Scan records a digest of the snapshot's records in the part of the span that f was shown.
func (t *snapshotTx) Scan(span keys.Span, strip int, f func(batch []byte) bool) error {
	if err := t.checkSpan(span); err != nil {
		return err
	}
	if err := t.countRead(0); err != nil { // an empty scan costs something too
		return err
	}
	last, err := t.reader.scanPacked(span, strip, f)
	if err != nil {
		t.failed = err
		return err
	}
	read := keys.Span{Start: bytes.Clone(span.Start), End: bytes.Clone(span.End)}
	if last != nil {
		read.End = keys.Next(last)
	}
	base := *t.reader
	base.overlay = &overlay.Overlay{}
	d := newDigest()
	err = base.scan(read, func(r record) bool {
		d.add(r)
		return t.countRead(r.Expires) == nil
	})
	if err != nil {
		t.failed = err
		return err
	}
	t.attempt.spans = append(t.attempt.spans, spanRead{span: read, digest: d.sum()})
	return t.over
}

func (t *snapshotTx) Put(key, value []byte, ttlMillis int64) error {
	return t.add(optimisticWrite{DataWrite: entry.DataWrite{Key: bytes.Clone(key), Value: bytes.Clone(value)}, ttlMillis: ttlMillis})
}

func (t *snapshotTx) Delete(key []byte) error {
	return t.add(optimisticWrite{DataWrite: entry.DataWrite{Key: bytes.Clone(key), Delete: true}})
}

func (t *snapshotTx) add(w optimisticWrite) error {
	if err := t.admit(w.DataWrite); err != nil {
		return err
	}
	t.attempt.writes = append(t.attempt.writes, w)
	t.reader.overlay.Put(string(w.Key), w.DataWrite, t.now, 0)
	return nil
}

// digest is a hash of records. Key and timestamp identify a version of a record, so values are not hashed.
type digest struct{ h maphash.Hash }

// digestSeed is the seed of all digests. They are compared within this process only.
var digestSeed = maphash.MakeSeed()

func newDigest() *digest {
	d := &digest{}
	d.h.SetSeed(digestSeed)
	return d
}

func (d *digest) add(r record) {
	var head [16]byte
	binary.LittleEndian.PutUint64(head[:], uint64(len(r.Key)))
	binary.LittleEndian.PutUint64(head[8:], uint64(r.TS))
	_, _ = d.h.Write(head[:])
	_, _ = d.h.Write(r.Key)
}

func (d *digest) sum() uint64 { return d.h.Sum64() }

// claim returns the keys that the attempt has read and written.
func (a *attempt) claim() locks.Claim {
	var written [][]byte
	var read []keys.Span
	for _, w := range a.writes {
		written = append(written, w.Key)
	}
	for key := range a.keys {
		read = append(read, keys.KeySpan([]byte(key)))
	}
	for _, m := range a.spans {
		read = append(read, m.span)
	}
	return locks.NewClaim(written, read)
}

// validate reports whether everything that an attempt has read is unchanged at the timestamp of this batch. The error is ErrLocked,
// or one of the engine.
func (b *batch) validate(a *attempt) (bool, error) {
	if !b.q.reserved.Empty() {
		if err := b.mayOverwrite(a.claim().Writes...); err != nil {
			return false, err
		}
	}
	if b.q.locks.Len() > 0 {
		if err := b.mayAccess(a.claim()); err != nil {
			return false, err
		}
	}
	if a.expiry != 0 && a.expiry <= b.entry.TS {
		return false, nil
	}
	b.reader.expiredByClock = b.reader.expiredByClock || a.expiredByClock
	if a.count == b.entry.Base && len(b.entry.Data) == 0 {
		return true, nil // nothing was accepted or proposed since the snapshot
	}
	for key, ts := range a.keys {
		rec, _, err := b.reader.get([]byte(key))
		if err != nil || rec.TS != ts {
			return false, err
		}
	}
	for _, m := range a.spans {
		d := newDigest()
		add := func(r record) bool { d.add(r); return true }
		if err := b.reader.scan(m.span, add); err != nil || d.sum() != m.digest {
			return false, err
		}
	}
	return true, nil
}

// finishAttempt returns the response and the writes of an attempt that is valid.
func (b *batch) finishAttempt(a *attempt, dryRun bool) (*locuspb.Response, []entry.DataWrite, error) {
	if a.err != nil {
		return nil, nil, a.err
	}
	for _, w := range a.writes {
		if err := b.mayBypass(w.Key); err != nil {
			return nil, nil, err
		}
	}
	resp := &locuspb.Response{Result: &locuspb.Response_Call{Call: a.resp}}
	if dryRun {
		a.resp.Writes = dryWrites(a.writes)
		return resp, nil, nil
	}
	b.sent = a.sent
	writes := make([]entry.DataWrite, len(a.writes))
	for i, w := range a.writes {
		writes[i] = w.DataWrite
		if !w.fixed {
			writes[i].Expires = b.expiry(w.ttlMillis, w.Delete)
		}
	}
	return resp, writes, b.mayAdd(writes)
}

// Rewrite implements Tx.
func (t *evalTx) Rewrite(key, value []byte) error {
	rec, _, err := t.get(key) // if the key does not exist, the new record never expires
	if err != nil {
		return err
	}
	return t.add(entry.DataWrite{Key: bytes.Clone(key), Value: bytes.Clone(value), Expires: rec.Expires})
}

// Rewrite implements Tx. The expiry is taken from the existing record, which counts as read. So the write is valid only
// if that record is unchanged.
func (t *snapshotTx) Rewrite(key, value []byte) error {
	w := optimisticWrite{DataWrite: entry.DataWrite{Key: bytes.Clone(key), Value: bytes.Clone(value)}}
	if _, own := t.reader.overlay.Get(string(key)); own {
		for _, before := range slices.Backward(t.attempt.writes) {
			if bytes.Equal(before.Key, key) {
				w.Expires = before.Expires
				w.ttlMillis = before.ttlMillis
				w.fixed = before.fixed
				break
			}
		}
		return t.add(w)
	}
	if _, _, err := t.Get(key); err != nil {
		return err
	}
	rec, _, err := t.reader.get(key)
	if err != nil {
		t.failed = err
		return err
	}
	if rec.Expires != 0 {
		w.Expires, w.fixed = rec.Expires, true
		w.ttlMillis = rec.Expires.Sub(t.now).Milliseconds() // for the response of a dry run
	}
	return t.add(w)
}
