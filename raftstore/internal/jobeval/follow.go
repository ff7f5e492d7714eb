package jobeval

import (
	"bytes"
	"cmp"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/invariant"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/frontier"
	"github.com/locuskv/locus/internal/record/keyrecord"
)

// Follow is one step of a trigger or a window job in one range. raftstore.Follow describes its fields.
type Follow struct {
	Job               []byte
	Span              keys.Span
	Deadline          hlc.Timestamp
	Revision          uint64
	Restart, Existing bool
	Done              frontier.Frontier
	Parts             []Part
	Counts            FollowCounts
	Calls             *Calls
	Backlog           BacklogAction
	Folded            []*locuspb.Change
}

// FollowCounts are numbers of changes.
type FollowCounts struct {
	Visited uint64
	Changed uint64 // of these, those that had an effect
	Failed  uint64 // those that became dead tasks, have no place in a window, or have a value of the wrong type
	Late    uint64 // those that came after the lateness of their windows
	// samples are the first of those that have failed.
	samples []failedChange
}

type failedChange struct {
	key []byte
	err error
}

// maxSamples bounds the changes that have failed and whose keys and errors a range keeps for a job's status: the first ones.
const maxSamples = 10

// Fail counts a change that has failed.
func (c *FollowCounts) Fail(key []byte, err error) {
	c.Failed++
	if c.Failed <= maxSamples {
		c.samples = append(c.samples, failedChange{key, err})
	}
}

// Followed is the outcome of a Follow; see raftstore.Followed.
type Followed struct {
	Progress
	Stale, Burying bool
	Taken          int
	Err            error
	Backlog        *locuspb.ChangesResponse
	// Stopped says that the step has ended before a call that has met a locked or taken key.
	Stopped bool
}

// Rest returns the step of a trigger that makes the calls before which f has stopped.
func (f *Follow) Rest(stopped Followed) *Follow {
	rest, calls := *f, *f.Calls
	if calls.Most > 0 {
		calls.Most -= stopped.Taken - calls.Taken
	}
	calls.Taken, calls.Bury = stopped.Taken, stopped.Burying
	rest.Calls, rest.Revision = &calls, stopped.Revision
	return &rest
}

// Follow evaluates a step of a trigger or a window job. If attempt is not nil, it replaces the step's only call.
//
// Rule Y1: A step is one entry and is conditional on the progress.
// A trigger's step processes the changes of a page in order, up to 2 ms, 1,000 changes or 256 KiB of writes. A step's
// effects, its messages and the new frontier form one entry. The step specifies the revision and the span of the
// progress that it expects, and does nothing if either differs. The span is needed because a split keeps the revision
// (rule R7). Each change therefore takes effect exactly once, and in order for each key:
//
//	progress: revision 7, done to 100  ->  one entry: effects of a@101 and b@103; progress: revision 8, done to 103
//
// If the frontier would exceed 512 KiB, checkFrontier rejects the step and the job pauses.
//
// Without it: the response to a step is lost, and the next leaseholder repeats it. Or a step that was prepared before a
// split processes keys that belong to another range.
//
// Tests: TestY1AStepIsTakenOnce, TestY1ASplitOutdatesAStep, TestAFrontierThatIsTooLargeIsRefused; simulation.
func (e Eval) Follow(f *Follow, attempt Attempt) (out Followed, err error) {
	p, err := e.progressFor(f.Job, f.Span, f.Deadline)
	if err != nil {
		return out, err
	}
	stored := p.frontier()
	discards := f.Backlog == DiscardBacklog && p.hasBacklog()
	switch {
	case discards && e.discardBacklog(p):
		return Followed{Progress: p.public(), Stale: true}, e.Failure()
	case stored == nil || discards || f.Restart && p.revision == f.Revision:
		// The holder of a lock could commit later, and yet below this entry (rule Y2).
		if err := e.MayScan(f.Span.Intersect(e.Span)); err != nil {
			return out, err
		}
		p.begin(e.TS, f.Existing, f.Restart)
		e.saveProgress(p)
		return Followed{Progress: p.public(), Stale: true}, nil
	case p.outdates(f):
		return Followed{Progress: p.public(), Stale: true}, nil
	case f.Backlog == ReadBacklog:
		return Followed{Progress: p.public(), Backlog: e.readBacklog(f)}, e.Failure()
	}
	done, counts := f.Done, f.Counts
	if err := checkFrontier(done); err != nil {
		return out, err
	}
	if err := e.sendParts(f.Parts, stored.Resolved()); err != nil {
		return out, err
	}
	if f.Calls != nil {
		size := e.Size()
		out, counts = e.trigger(f.Job, f.Calls, attempt)
		if e.Failure() != nil {
			return out, e.Failure()
		}
		if passed := out.Taken > f.Calls.Taken && out.Err != ErrLocked; !passed && e.Size() != size {
			invariant.Fail("Y1: a step of trigger %q has written, but its frontier stays (error: %v)", f.Job, out.Err)
		}
		if out.Err == ErrLocked {
			return out, ErrLocked
		}
		if out.Taken == f.Calls.Taken { // the first call has failed, so there is no need for an entry
			out.Progress = p.public()
			return out, nil
		}
		done = e.pass(f, out.Taken)
	}
	e.dropBacklog(f.Job, f.Folded)
	for _, s := range counts.samples[:min(len(counts.samples), maxSamples-int(min(p.public().Skipped, maxSamples)))] {
		e.noteSkipped(f.Job, s.key, s.err)
	}
	p.advance(done, counts)
	if f.Calls == nil && len(f.Parts) == 0 && e.advanceIdle(p) {
		if err := e.AdvanceIdleJobs(f.Job); err != nil {
			return out, err
		}
	}
	e.saveProgress(p)
	out.Progress = p.public()
	return out, nil
}

// outdates reports whether a step was made for other progress. A split changes the span, and keeps the revision.
func (p *progress) outdates(f *Follow) bool {
	stored := p.frontier()
	return p.revision != f.Revision || len(f.Done) == 0 || stored == nil || !f.Done.Span().Equal(stored.Span())
}

// checkFrontier refuses a frontier whose record could be too large for the engine, which would stop the store. A step or a split
// adds at most three pieces, for which the engine's limit has room.
func checkFrontier(f frontier.Frontier) error {
	const pieceOverhead = 80 // lengths, timestamp and counts
	size := 0
	for _, p := range f {
		size += 2*len(p.Span.Start) + len(p.Span.End) + pieceOverhead
	}
	if size > keys.MaxValueLen {
		return &api.LimitError{What: "size of a job's progress in one range (split the range)", Limit: keys.MaxValueLen, Got: int64(size)}
	}
	return nil
}

// advanceIdle raises a frontier to the entry's own timestamp, if the range has no change above it. It reports whether
// it did. REQUIRES: the entry writes no data.
//
// Rule Y5: All jobs of an idle range become idle together.
// A job that has had no work for a quarter of the retention window saves its frontier. That entry closes its own
// timestamp, and also advances to it every frontier in the range that has no unread write. A frontier at the range's
// last entry needs no history and no further entries, however old it is.
//
// Without it: two triggers keep invalidating each other's frontiers, or the entry that closes an idle range's timestamp
// does (rule C5), so idle ranges never stop writing. Or the first change after an idle day finds its trigger too far
// behind. Or a put between the empty page and the step is never processed.
//
// Tests: TestY5AnIdleRangeComesToRest, TestY5ARestPassesNoChange.
func (e Eval) advanceIdle(p *progress) bool {
	f := p.frontier()
	if f == nil || f.Resolved() == 0 || !e.CloseIfUnchanged(f.Span(), f.Resolved()) {
		return false
	}
	p.advance(f.Raise(f.Span(), e.TS), FollowCounts{})
	return true
}

// AdvanceIdleJobs applies advanceIdle to the range's other jobs in the same entry (rule Y5).
func (e Eval) AdvanceIdleJobs(job []byte) error {
	var others []*progress
	var failed error
	err := e.Records(keyrecord.Progress, e.Span, func(r *keyrecord.Record) bool {
		if len(r.Pieces) > 0 && !bytes.Equal(r.ID, job) {
			p := &progress{job: r.ID}
			failed, others = p.join(r), append(others, p)
		}
		return failed == nil
	})
	if err = cmp.Or(err, failed); err != nil {
		return e.Fail(err)
	}
	for _, p := range others {
		if !e.Full() && e.advanceIdle(p) {
			e.saveProgress(p)
		}
	}
	return nil
}

// frontier returns how far a job that reads changes has come; nil if it has not begun in all pieces, or is of another kind.
func (p *progress) frontier() (f frontier.Frontier) {
	for _, piece := range p.pieces {
		if piece.Done == 0 {
			return nil
		}
		span := piece.span.Clone()
		if next := bytes.Clone(piece.Next); next != nil && !piece.Backlog {
			f = f.Append(frontier.Piece{Span: keys.Span{Start: span.Start, End: next}, Done: piece.Done})
			span.Start = next
		}
		f = f.Append(frontier.Piece{Span: span, Done: piece.Done, Existing: piece.Next != nil || piece.Backlog, Backlog: piece.Backlog})
	}
	return f
}

// begin sets the frontier to a timestamp in the pieces that have none or whose backlog was discarded, or in all.
//
// Rule Y2: A job starts at an entry in each range.
// The first step in a range only records its own entry's timestamp as the frontier, after waiting for transactions that
// have locked keys in the span. CreateTrigger and CreateWindow return once these records cover the whole span.
//
// Without it: one timestamp is chosen for all ranges, and a range with a slow clock commits a later write below it, as
// in rule W2.
//
// Tests: TestY2AJobBeginsAtItsOwnEntry, TestY2ExistingRecordsSurviveASplit, TestY2ABeginningWaitsForLocks.
func (p *progress) begin(at hlc.Timestamp, existing, all bool) {
	for i := range p.pieces {
		if piece := &p.pieces[i]; piece.Done == 0 || piece.Backlog || all {
			piece.Done = at
			piece.Next = nil
			piece.Backlog = false
			if existing {
				piece.Next = piece.span.Start
			}
		}
	}
}

// advance replaces the pieces by those of a frontier, and adds to the counts. The first piece has all of them.
func (p *progress) advance(f frontier.Frontier, more FollowCounts) {
	var sum Progress
	sum.count(p.pieces)
	p.pieces = make([]progressPiece, len(f))
	for i, piece := range f {
		p.pieces[i].span = piece.Span
		p.pieces[i].Done = piece.Done
		p.pieces[i].Backlog = piece.Backlog
		if piece.Existing {
			p.pieces[i].Next = piece.Span.Start
		}
	}
	first := &p.pieces[0]
	first.Visited, first.Changed = sum.Visited+more.Visited, sum.Changed+more.Changed
	first.Failed, first.Late = sum.Skipped+more.Failed, sum.Late+more.Late
}
