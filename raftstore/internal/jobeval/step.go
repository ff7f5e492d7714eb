package jobeval

import (
	"bytes"
	"crypto/sha256"
	"iter"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/invariant"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/raftstore/internal/entry"
)

// Limits of one step, so that other commands don't wait for long. A call that takes longer than a step may is a step of
// its own.
const (
	StepTime  = 2 * time.Millisecond
	StepBytes = 256 << 10 // written
	stepKeys  = 1000
	// shortStep replaces StepTime if the store has evaluated a client's command within OthersGone. A command waits for
	// the step to be evaluated, and about as long again for it to be applied, also if it is for another range.
	shortStep  = 250 * time.Microsecond
	OthersGone = 100 * time.Millisecond
	// fewestAhead is the least number of keys that are read before they are visited.
	fewestAhead = 16
)

// Step is one step of a job in one range. raftstore.Step and raftstore.Work describe its fields.
type Step struct {
	Job            []byte
	Span           keys.Span
	Deadline       hlc.Timestamp
	Revision       uint64 // of the progress that the caller has seen
	MaxKeys        int
	MaxSkipped     uint64
	Ahead          func(Progress)
	Call           *locuspb.CallRequest
	Group          func(key []byte) keys.Span
	Filter         func(key, value []byte) (bool, error)
	Delete         bool
	Expires, Until hlc.Timestamp
	Rows           *Rows
	Procedure      bool
	Failed         []byte
	Failure        error
}

// StepResult is the outcome of a step; see raftstore.StepResult.
type StepResult struct {
	Progress
	Err    error
	Failed []byte
	Keys   int
	Skips  uint64
	Calls  []ProcedureCall
}

// ErrGrantEnded refuses a step after the deadline of its grant.
var ErrGrantEnded = &api.UnavailableError{Reason: "the job's lease on this range has expired"}

// Pace predicts the size of a range's next step from that of its last one. It is safe for concurrent use.
type Pace struct{ visited atomic.Int32 }

// expectedKeys returns about how many keys the next step will visit at most.
func (p *Pace) expectedKeys() int {
	last := int(p.visited.Load())
	return min(max(fewestAhead, last+last/4), stepKeys)
}

// ReadAhead reads as much of span as the next step is expected to. It drops errors, because the step finds them again.
func (p *Pace) ReadAhead(from Reader, span keys.Span) {
	size := 0
	n := 0
	most := p.expectedKeys()
	_ = from.Scan(span, func(rec Record) bool {
		size, n = size+len(rec.Value), n+1
		return n < most && size < StepBytes
	})
}

// Step evaluates a step of a job. lastCommand is the value of Elapsed when the store last evaluated a client's command.
//
// Rule R11: A job step is a single entry.
// The entry contains the effects of all the step's calls together with the job's new progress. So each key is visited
// exactly once, whichever requests are lost, repeated or late:
//
//	progress: revision 7, done up to f  ->  one entry: writes to f, g and h; progress: revision 8, done up to i
//
// Without it: the response to a step is lost, and a counter is incremented twice.
//
// Tests: TestR11AStepIsOneEntry; simulation.
func (e Eval) Step(s *Step, pace *Pace, lastCommand time.Duration) (StepResult, error) {
	p, err := e.progressFor(s.Job, s.Span, s.Deadline)
	if err != nil {
		return StepResult{}, err
	}
	before := p.next()
	if p.revision != s.Revision || before == nil {
		return StepResult{Progress: p.public()}, nil
	}
	if s.Delete || s.Expires != 0 || s.Rows != nil {
		if err := e.MayBypass(before); err != nil {
			return StepResult{Progress: p.public(), Err: err}, nil
		}
	}
	now := e.Elapsed()
	alone := now-lastCommand >= OthersGone
	v := &visit{eval: e, step: s, pace: pace, until: now + shortStep, most: stepKeys}
	if alone {
		v.until = now + StepTime
	}
	if s.MaxKeys > 0 {
		v.most = min(s.MaxKeys, stepKeys)
	}
	size := e.Size()
	for i := range p.pieces {
		if v.full() {
			break
		}
		if s.Rows != nil {
			v.write(&p.pieces[i], s.Rows)
		} else if err := v.piece(&p.pieces[i]); err != nil {
			return StepResult{}, e.Fail(err)
		}
		if len(v.calls) > 0 { // the rider of their commit makes the rest of the progress
			v.keys -= int(p.pieces[i].Visited - v.calls[0].before.Visited)
			p.pieces[i].Frontier, v.locked = v.calls[0].before, false
			break
		}
	}
	if v.locked && v.keys == 0 && v.skips == 0 {
		invariant.Check(e.Size() == size, "R11: a step of job %q has written, and will be evaluated again", s.Job)
		return StepResult{}, ErrLocked
	}
	pace.visited.Store(int32(v.keys))
	if next := p.next(); next == nil || !bytes.Equal(next, before) {
		e.saveProgress(p)
	} else if s.Rows == nil && e.Size() != size { // rows come from other nodes, and could repeat a key
		invariant.Fail("R11: a step of job %q has written, but its progress stays at %q", s.Job, next)
	}
	out := StepResult{Progress: p.public(), Err: v.err, Failed: v.failed, Keys: v.keys, Skips: v.skips, Calls: v.calls}
	if s.Ahead != nil && alone && out.Next != nil && out.Err == nil && (s.Rows == nil || s.Rows.Span.Contains(out.Next)) {
		s.Ahead(out.Progress)
	}
	return out, nil
}

// grantedPart returns the range's part of a job's span, if the job may take a step with this entry.
//
// Rule R12: No step runs after its job lease has expired.
// A step is rejected if its entry's timestamp is later than the deadline of the job lease.
//
// Without it: a step that was in flight changes data after the job's cancellation has returned.
//
// Tests: TestR12NoStepAfterTheDeadline.
func (e Eval) grantedPart(span keys.Span, deadline hlc.Timestamp) (keys.Span, error) {
	if e.TS > deadline {
		return span, ErrGrantEnded
	}
	part := span.Intersect(e.Span)
	if part.Empty() {
		return part, e.Misrouted()
	}
	return part, nil
}

// progressFor reads the progress of a job that wants to take a step.
func (e Eval) progressFor(job []byte, span keys.Span, deadline hlc.Timestamp) (*progress, error) {
	part, err := e.grantedPart(span, deadline)
	if err != nil {
		return nil, err
	}
	p, err := loadProgress(e.Reader, job, part)
	return p, e.Fail(err)
}

// visit is the work of one step.
type visit struct {
	eval  Eval
	step  *Step
	pace  *Pace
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
	// calls are those that a procedure has to make next.
	calls []ProcedureCall
	// err is the error of the call on the key failed.
	err    error
	failed []byte
}

// full reports whether the step ends here.
func (v *visit) full() bool {
	return v.ended || v.keys >= v.most || v.bytes >= StepBytes || v.keys > 0 && v.eval.Elapsed() >= v.until
}

// stops ends the step if err is ErrLocked, and reports whether it is.
func (v *visit) stops(err error) bool {
	if err == ErrLocked {
		v.ended, v.locked = true, true
	}
	return err == ErrLocked
}

// piece visits the keys of a piece that are not done.
func (v *visit) piece(p *progressPiece) error {
	for p.Next != nil && !v.full() {
		most, size := min(max(fewestAhead, v.pace.expectedKeys()/4), v.most-v.keys), 0
		found := make([]Record, 0, most)
		err := v.eval.Scan(keys.Span{Start: p.Next, End: p.span.End}, func(r Record) bool {
			r.Key = bytes.Clone(r.Key)
			if !v.step.Delete || v.step.Filter != nil {
				r.Value = bytes.Clone(r.Value)
				size += len(r.Value)
			}
			found = append(found, r)
			return len(found) < most && size < StepBytes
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
			if v.stops(v.eval.MayScan(keys.Span{Start: p.Next, End: target.End})) { // a locked key may have no record yet
				return nil
			}
			out, err := v.key(p, r, target)
			if err != nil || v.ended {
				return err
			}
			v.eval.Emit(out, target.Start, Cause{})
			v.keys++
			p.Visited++
			if len(out.Writes) > 0 {
				p.Changed++
			}
			p.Next = target.End // also behind the keys that the call has added to its group (rule J1)
			if p.Next == nil || !p.span.Contains(p.Next) {
				p.Next = nil
				return nil
			}
		}
		if len(found) < most && size < StepBytes && !v.stops(v.eval.MayScan(keys.Span{Start: p.Next, End: p.span.End})) {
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
//
// Rule J2: Delete and expire jobs skip newer records.
// Such a job has a timestamp, Step.Until, and skips records that were written after it. The call that creates the job
// returns only when this timestamp is closed in every range of the span.
//
// Without it: a client deletes a span and then puts a record into it, and the job deletes the new record.
//
// Tests: TestJ2DeletingSparesLaterRecords, TestJ2DeletingBeginsAtAClosedTimestamp.
func (v *visit) key(p *progressPiece, r Record, target keys.Span) (Effects, error) {
	if v.step.Until != 0 && r.TS > v.step.Until {
		return Effects{}, nil
	}
	if v.step.Filter != nil {
		fits, err := v.step.Filter(r.Key, r.Value)
		if err != nil {
			v.fail(p, target.Start, err)
		}
		if err != nil || !fits {
			return Effects{}, nil
		}
	}
	var out Effects
	switch {
	case v.step.Delete, v.step.Expires != 0 && v.step.Expires <= v.eval.TS:
		out.Writes = []entry.DataWrite{{Key: r.Key, Delete: true}}
	case v.step.Expires != 0:
		out.Writes = []entry.DataWrite{{Key: r.Key, Value: r.Value, Expires: v.step.Expires}}
	case v.step.Procedure:
		v.selectCall(p, target)
		return Effects{}, nil
	default:
		var err error
		if out, err = v.call(r, target); v.stops(err) {
			return Effects{}, nil
		} else if err != nil {
			v.fail(p, target.Start, err)
			return Effects{}, v.eval.Failure()
		}
	}
	if len(out.Writes) > 0 && v.stops(v.eval.MayWrite(out.Writes[0].Key)) { // a call has asked for each of its own
		return Effects{}, nil
	}
	size := out.Size(target.Start)
	if v.keys > 0 && v.bytes+size > v.eval.MaxCommandBytes {
		v.ended = true // the call runs again in the next step
		return Effects{}, nil
	}
	v.bytes += size
	return out, nil
}

// fail skips a key on which the function has failed, or ends the step before it. An error that is not the function's own
// is never skipped.
func (v *visit) fail(p *progressPiece, key []byte, err error) {
	if len(v.calls) > 0 { // a later step gets to this key
		v.ended = true
		return
	}
	if v.skips >= v.step.MaxSkipped || Prevented(err) || v.eval.Failure() != nil {
		v.ended = true
		v.err = err
		v.failed = key
		return
	}
	v.skips++
	v.bytes += v.eval.skip(v.step.Job, p, key, err)
}

// call runs the job's function on one key or group, whose first record is r.
//
// Rule J1: A job's call writes only its own key or group.
// A job that runs by group makes one call per group, and continues after the group's last possible key.
//
// Without it: a function that copies k to k+"x" visits its own copy next, and the job never finishes.
//
// Tests: TestJ1ACallWritesOnlyItsKey, TestJ1ACallByGroupWritesItsGroup.
func (v *visit) call(r Record, target keys.Span) (Effects, error) {
	if v.request == nil {
		v.request = proto.CloneOf(v.step.Call)
	}
	v.request.Key = target.Start
	out, err := v.eval.Invoke(Invocation{
		Call: v.request, ID: callID(v.step.Job, target.Start),
		Only:  target,
		Known: r, // it is still valid, because the calls before this one have written other targets
	})
	for i := range out.Writes {
		if !target.Contains(out.Writes[i].Key) {
			invariant.Fail("J1: the call of job %q on %s has written %q", v.step.Job, target, out.Writes[i].Key)
		}
	}
	return out, err
}

// callID returns the id of a job's call. It is the same if the call has to run again.
func callID(job, key []byte) []byte {
	sum := sha256.Sum256(entry.AppendBytes(entry.AppendBytes(make([]byte, 0, 128), job), key))
	return sum[:CallIDLen]
}

// Rows are records that a job writes, instead of visiting those that are there. A step writes the rows that lie behind the
// job's progress, and its entry has the new progress. So each row is written exactly once, and a step that is repeated
// does not overwrite what a user has changed since (rule H6).
type Rows struct {
	// Span is a part of the job's span. A step does nothing where the job's next key lies outside of it.
	Span keys.Span
	// From returns the keys and values of the rows in Span that are at or above a key, in order.
	From func(key []byte) iter.Seq2[[]byte, []byte]
}

// write writes the rows of a piece that are not done.
func (v *visit) write(p *progressPiece, rows *Rows) {
	if p.Next == nil || !rows.Span.Contains(p.Next) {
		return
	}
	left := keys.Span{Start: p.Next, End: rows.Span.End}.Intersect(p.span)
	out := Effects{Writes: make([]entry.DataWrite, 1)} // reused for every row
	for key, value := range rows.From(p.Next) {
		if !left.Contains(key) {
			break
		}
		w := entry.DataWrite{Key: key, Value: value}
		if v.full() || v.keys > 0 && v.bytes+w.Size() > v.eval.MaxCommandBytes || v.stops(v.eval.MayWrite(key)) {
			p.Next, v.ended = key, true
			return
		}
		out.Writes[0] = w
		v.eval.Emit(out, key, Cause{})
		v.keys, v.bytes = v.keys+1, v.bytes+w.Size()
		p.Visited++
		p.Changed++
	}
	if p.Next = left.End; p.Next != nil && !p.span.Contains(p.Next) {
		p.Next = nil
	}
}
