package raftstore

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/raftstore/internal/entry"
)

// A job visits every key of a span, in any number of ranges. In each range it advances by steps, one after another. A
// step calls a function on key after key, and its entry has the effects of all calls together with the job's new
// progress (rule R11):
//
//	progress: revision 7, done up to f  ->  one entry: writes to f, g and h; progress: revision 8, done up to i
//
// So whatever is lost, repeated or late, each key is visited exactly once. progress.go has the records.

// Limits of one step, so that other commands don't wait for long. A call that takes longer than a step may is a step of
// its own.
const (
	stepTime  = 2 * time.Millisecond
	stepBytes = 256 << 10 // written
	stepKeys  = 1000
	// shortStep replaces stepTime if the store has evaluated a client's command within othersGone. A command waits for
	// the step to be evaluated, and about as long again for it to be applied, also if it is for another range.
	shortStep  = 250 * time.Microsecond
	othersGone = 100 * time.Millisecond
	// stepShare is the share of a range's time that the steps of jobs get while other commands arrive: one in stepShare.
	stepShare = 4
	// fewestAhead is the least number of keys that are read before they are visited.
	fewestAhead = 16
)

// Step is one step of a job in one range.
type Step struct {
	// Job identifies the job. No other job ever has the same id.
	Job []byte
	// Span has the keys that the job visits in the whole cluster.
	Span keys.Span
	// Deadline is the end of the grant under which the step is taken. An entry above it refuses the step (rule R12).
	Deadline hlc.Timestamp
	// Seen is the job's progress in this range as the last step returned it. If it is not the newest, the step does
	// nothing but return the newest (rule R8).
	Seen Progress
	// MaxKeys bounds the keys that the step visits; 0: stepKeys.
	MaxKeys int
	// MaxSkipped is the number of keys on which the function fails that the step may skip. It ends at the next one.
	MaxSkipped uint64
	// Ahead, if set, is called with the progress that the step will make, if the next step may follow it before it is
	// applied: keys or rows are left, none has failed, and the store has no commands of clients. It runs on the sequencer.
	Ahead func(Progress)
	Work
}

// Work is what a job does with each key.
type Work struct {
	// Call is the call of a function on each key. Its own key is not used. The function may read the key's group, and
	// write only the key (rule J1).
	Call *locuspb.CallRequest
	// Group returns the span of a key's group. If it is set, the function is called once for each group that has a record,
	// on the start of this span, and may write all of it. A group then counts as one key. REQUIRES: neither the job's span nor
	// a range divides a group.
	Group func(key []byte) keys.Span
	// Filter spares the records for which it returns false. Its error counts as that of a call. It runs on the sequencer.
	// nil: none is spared.
	Filter func(key, value []byte) (bool, error)
	// Delete deletes the record.
	Delete bool
	// Expires gives the record a new expiry.
	Expires hlc.Timestamp
	// Until spares records with a later timestamp (rule J2). 0: none is spared.
	Until hlc.Timestamp
	// Rows, if not nil, are what the job writes. It then visits no records, and the other fields are not used.
	Rows *Rows
}

// StepResult is the outcome of a step.
type StepResult struct {
	Progress
	// Err is the error of the call on the key Failed, which the step did not get past.
	Err    error
	Failed []byte
	// Keys is the number of keys that this step has visited, and Skips that of those which it has skipped.
	Keys  int
	Skips uint64
}

// ErrGrantEnded refuses a step after the deadline of its grant.
var ErrGrantEnded = &api.UnavailableError{Reason: "the job's permission to work in this range has ended"}

// Step takes one step of a job. It calls done exactly once, on an arbitrary worker: with the result once the step is
// applied, or with an error. After an error the step may still be applied later, which the next step finds out.
func (s *Store) Step(id ids.RangeID, step *Step, done func(StepResult, error)) {
	r := s.replica(id)
	if r == nil || s.stopped() {
		done(StepResult{}, &api.RangeNotFoundError{Range: id})
		return
	}
	var result StepResult
	c := &command{
		act: func(b *batch) (*locuspb.Response, error) {
			var err error
			result, err = b.step(step)
			return &locuspb.Response{}, err
		},
		done:  func(resp *locuspb.Response) { done(result, api.FromProto(resp.Error)) },
		share: stepShare,
	}
	s.exec.Go(QueueRead, func() {
		r.readAhead(step)
		r.seq.submitStep(c)
	})
}

// readAhead reads what a step is going to read, so that the sequencer rarely waits for the disk, or walks past many
// deleted records. An error is found again by the step.
func (r *Replica) readAhead(step *Step) {
	st := r.snapshot()
	if st.desc == nil || step.Seen.Next == nil || step.Rows != nil {
		return
	}
	v, err := r.acquireView(st.desc.Epoch.Bounds, 0)
	if err != nil {
		return
	}
	defer v.release()
	size, n, most := 0, 0, r.seq.steps.expectedKeys()
	ahead := &view{store: r.store, seq: v.seq, overlay: &overlay{}, at: v.at, logged: v.at}
	_ = ahead.scan(keys.Span{Start: step.Seen.Next, End: step.Span.End}.Intersect(v.desc.Span), func(rec record) bool {
		size, n = size+len(rec.Value), n+1
		return n < most && size < stepBytes
	})
}

// step evaluates a step of a job.
func (b *batch) step(s *Step) (StepResult, error) {
	p, err := b.progressFor(s.Job, s.Span, s.Deadline)
	if err != nil {
		return StepResult{}, err
	}
	before := p.next()
	if p.revision != s.Seen.Revision || before == nil {
		return StepResult{Progress: p.told()}, nil
	}
	now := b.q.timer.Elapsed()
	alone := now-time.Duration(b.q.r.store.lastCommand.Load()) >= othersGone
	v := &visit{batch: b, step: s, until: now + shortStep, most: stepKeys}
	if alone {
		v.until = now + stepTime
	}
	if s.MaxKeys > 0 {
		v.most = min(s.MaxKeys, stepKeys)
	}
	for i := range p.pieces {
		if v.full() {
			break
		}
		if s.Rows != nil {
			v.write(&p.pieces[i], s.Rows)
		} else if err := v.piece(&p.pieces[i]); err != nil {
			b.failed = err
			return StepResult{}, err
		}
	}
	if v.locked && v.keys == 0 && v.skips == 0 {
		return StepResult{}, ErrLocked
	}
	b.q.steps.visited.Store(int32(v.keys))
	if next := p.next(); next == nil || !bytes.Equal(next, before) {
		b.saveProgress(p)
	}
	out := StepResult{Progress: p.told(), Err: v.err, Failed: v.failed, Keys: v.keys, Skips: v.skips}
	if s.Ahead != nil && alone && out.Next != nil && out.Err == nil && (s.Rows == nil || s.Rows.Span.Contains(out.Next)) {
		s.Ahead(out.Progress)
	}
	return out, nil
}

// grantedPart returns the range's part of a job's span, if the job may take a step with this entry (rule R12).
func (b *batch) grantedPart(span keys.Span, deadline hlc.Timestamp) (keys.Span, error) {
	if b.entry.TS > deadline {
		return span, ErrGrantEnded
	}
	part := span.Intersect(b.desc.Span)
	if part.Empty() {
		return part, &api.EpochMismatchError{Range: b.q.r.id, Routes: b.q.r.store.routesOf(b.desc)}
	}
	return part, nil
}

// progressFor reads the progress of a job that wants to take a step.
func (b *batch) progressFor(job []byte, span keys.Span, deadline hlc.Timestamp) (*progress, error) {
	part, err := b.grantedPart(span, deadline)
	if err != nil {
		return nil, err
	}
	p, err := loadProgress(b.view, job, part)
	if err != nil {
		b.failed = err
	}
	return p, err
}

// callBytes returns about how much a call adds to an entry: its writes, and its messages under the key from.
func callBytes(writes []entry.DataWrite, sent []*locuspb.Message, from []byte) (size int) {
	for _, w := range writes {
		size += w.Size()
	}
	for _, m := range sent {
		size += len(from) + proto.Size(m) + keys.WriteOverhead
	}
	return size
}

// visit is the work of one step.
type visit struct {
	batch *batch
	step  *Step
	until time.Duration
	most  int // keys
	keys  int // visited
	bytes int // written
	skips uint64
	ended bool
	// locked: it has ended before a key that a transaction has locked.
	locked bool
	// request is the step's call on the key that is being visited.
	request *locuspb.CallRequest
	// err is the error of the call on the key failed.
	err    error
	failed []byte
}

// full reports whether the step ends here.
func (v *visit) full() bool {
	return v.ended || v.keys >= v.most || v.bytes >= stepBytes || v.keys > 0 && v.batch.q.timer.Elapsed() >= v.until
}

// stops ends the step if err is ErrLocked, and reports whether it is.
func (v *visit) stops(err error) bool {
	if err == ErrLocked {
		v.ended, v.locked, v.batch.sent = true, true, nil
	}
	return err == ErrLocked
}

// piece visits the keys of a piece that are not done.
func (v *visit) piece(p *progressPiece) error {
	for p.Next != nil && !v.full() {
		most, size := min(max(fewestAhead, v.batch.q.steps.expectedKeys()/4), v.most-v.keys), 0
		found := make([]record, 0, most)
		err := v.batch.view.scan(keys.Span{Start: p.Next, End: p.span.End}, func(r record) bool {
			r.Key = bytes.Clone(r.Key)
			if !v.step.Delete || v.step.Filter != nil {
				r.Value = bytes.Clone(r.Value)
				size += len(r.Value)
			}
			found = append(found, r)
			return len(found) < most && size < stepBytes
		})
		if err != nil {
			return err
		}
		for _, r := range found {
			if bytes.Compare(r.Key, p.Next) < 0 {
				continue // it is of the group that was just visited
			}
			if v.full() {
				return nil
			}
			target := v.target(r.Key)
			if v.stops(v.batch.mayScan(keys.Span{Start: p.Next, End: target.End})) { // a locked key may have no record yet
				return nil
			}
			writes, err := v.key(p, r, target)
			if err != nil || v.ended {
				return err
			}
			v.batch.add(writes)
			v.batch.post(target.Start, 0)
			v.keys++
			p.Visited++
			if len(writes) > 0 {
				p.Changed++
			}
			p.Next = target.End // also behind the keys that the call has added to its group (rule J1)
			if p.Next == nil || !p.span.Contains(p.Next) {
				p.Next = nil
				return nil
			}
		}
		if len(found) < most && size < stepBytes && !v.stops(v.batch.mayScan(keys.Span{Start: p.Next, End: p.span.End})) {
			p.Next = nil
		}
	}
	return nil
}

// target returns the keys that are visited together with a key: its group, or the key alone.
func (v *visit) target(key []byte) keys.Span {
	if v.step.Group != nil {
		return v.step.Group(key)
	}
	return keys.Span{Start: key, End: keys.Next(key)}
}

// key returns what the job writes to the target of one record. It sets v.ended if the step has to end before this key.
func (v *visit) key(p *progressPiece, r record, target keys.Span) ([]entry.DataWrite, error) {
	if v.step.Until != 0 && r.TS > v.step.Until {
		return nil, nil
	}
	if v.step.Filter != nil {
		fits, err := v.step.Filter(r.Key, r.Value)
		if err != nil {
			v.fail(p, target.Start, err)
		}
		if err != nil || !fits {
			return nil, nil
		}
	}
	var writes []entry.DataWrite
	switch {
	case v.step.Delete, v.step.Expires != 0 && v.step.Expires <= v.batch.entry.TS:
		writes = []entry.DataWrite{{Key: r.Key, Delete: true}}
	case v.step.Expires != 0:
		writes = []entry.DataWrite{{Key: r.Key, Value: r.Value, Expires: v.step.Expires}}
	default:
		var err error
		if writes, err = v.call(r, target); v.stops(err) {
			return nil, nil
		} else if err != nil {
			v.fail(p, target.Start, err)
			return nil, v.batch.failed
		}
	}
	if len(writes) > 0 && v.stops(v.batch.mayWrite(writes[0].Key)) { // a call has asked for each of its own
		return nil, nil
	}
	size := callBytes(writes, v.batch.sent, target.Start)
	if v.keys > 0 && v.bytes+size > v.batch.q.r.store.opts.MaxCommandBytes {
		v.ended = true // the call runs again in the next step
		return nil, nil
	}
	v.bytes += size
	return writes, nil
}

// fail skips a key on which the function has failed, or ends the step before it. An error that is not the function's own
// is never skipped.
func (v *visit) fail(p *progressPiece, key []byte, err error) {
	v.batch.sent = nil
	if v.skips >= v.step.MaxSkipped || Prevented(err) || v.batch.failed != nil {
		v.ended, v.err, v.failed = true, err, key
		return
	}
	v.skips++
	v.bytes += v.batch.skip(v.step.Job, p, key, err)
}

// call runs the job's function on one key or group, whose first record is r.
func (v *visit) call(r record, target keys.Span) ([]entry.DataWrite, error) {
	if v.request == nil {
		v.request = proto.CloneOf(v.step.Call)
	}
	v.request.Key = target.Start
	tx := v.batch.newTx(jobCallID(v.step.Job, target.Start))
	tx.only = target // a function that could create keys ahead of itself might never end (rule J1)
	tx.known = r     // it is still valid, because the calls before this one have written other targets
	_, err := v.batch.evaluate(v.request, tx)
	if err == nil && len(tx.sent) > 0 {
		err = v.batch.roomFor(false) // a job can send faster than its messages are delivered (rule Q4)
	}
	v.batch.sent = tx.sent
	return tx.writes, err
}

// jobCallID returns what the id of a job's call is made of. It is the same if the call has to run again.
func jobCallID(job, key []byte) *locuspb.Session {
	sum := sha256.Sum256(entry.AppendBytes(entry.AppendBytes(make([]byte, 0, 128), job), key))
	return &locuspb.Session{Id: sum[:16], Number: binary.BigEndian.Uint64(sum[16:])}
}
