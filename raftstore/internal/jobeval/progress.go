package jobeval

import (
	"bytes"
	"cmp"
	"strings"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/invariant"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/frontier"
	"github.com/locuskv/locus/internal/record/keyrecord"
)

// Progress says how far a job has come in a part of its span.
type Progress struct {
	Span keys.Span
	// Revision of the record that says so; 0: there is none, because the job has not begun here.
	Revision uint64
	// Next is the first key that the job has not visited; nil if it has visited all.
	Next []byte
	// Visited, Changed and Skipped are numbers of keys. The skipped ones count as visited.
	Visited, Changed, Skipped uint64
	// SkippedKeys are the first api.MaxSkippedKeys of the keys that were skipped. Only Store.Progress sets them.
	SkippedKeys []*locuspb.SkippedKey

	// Frontier says how far a trigger or a window job has handled the changes; nil: it has not begun. Its counts are of changes.
	Frontier frontier.Frontier
	Late     uint64
	// Only Store.Progress sets the rest. Undelivered is the lowest frontier of a step whose parts have not all reached their
	// windows (rule V2); hlc.Max: there is none. Ran is the timestamp at which a schedule was last due; 0: never.
	Undelivered, Ran hlc.Timestamp
}

func (p *Progress) count(pieces []progressPiece) {
	for i := range pieces {
		p.Visited += pieces[i].Visited
		p.Changed += pieces[i].Changed
		p.Skipped += pieces[i].Failed
		p.Late += pieces[i].Late
	}
}

// progress is a job's progress in one range, as the evaluation changes it. Its pieces cover the range's part of the
// job's span without a gap.
type progress struct {
	job      []byte
	revision uint64 // the highest of its records; 0: there are none
	pieces   []progressPiece
	stale    []*keyrecord.Record // records that a new one replaces
}

type progressPiece struct {
	keyrecord.Frontier
	span keys.Span
}

// loadProgress reads a job's progress in a part of its span. It joins the records that it finds. Where there are none,
// the job has not begun.
func loadProgress(v Reader, job []byte, part keys.Span) (*progress, error) {
	p := &progress{job: job}
	// A range has one record, at the start of the part. There are more only after a merge.
	r, err := v.Record(keyrecord.Progress, part.Start, job)
	if err == nil && r != nil {
		err = p.join(r)
	}
	if err != nil {
		return nil, err
	}
	if !p.covers(part) {
		p = &progress{job: job}
		var failed error
		err := v.Records(keyrecord.Progress, part, func(r *keyrecord.Record) bool {
			if bytes.Equal(r.ID, job) {
				failed = p.join(r)
			}
			return failed == nil
		})
		if err = cmp.Or(err, failed); err != nil {
			return nil, err
		}
		p.fill(part)
	}
	return p, nil
}

func (p *progress) join(r *keyrecord.Record) error {
	p.revision = max(p.revision, r.Revision)
	p.stale = append(p.stale, r)
	for _, piece := range r.Pieces {
		f, err := keyrecord.DecodeFrontier(piece.Data)
		if err != nil {
			return err
		}
		p.pieces = append(p.pieces, progressPiece{span: piece.Span, Frontier: f})
	}
	return nil
}

func (p *progress) covers(part keys.Span) bool {
	at := part.Start
	for _, piece := range p.pieces {
		if !bytes.Equal(piece.span.Start, at) {
			return false
		}
		if at = piece.span.End; at == nil {
			return part.End == nil
		}
	}
	return part.End != nil && bytes.Equal(at, part.End)
}

// fill adds pieces where the job has not begun.
func (p *progress) fill(part keys.Span) {
	var out []progressPiece
	begin := func(span keys.Span) {
		if !span.Empty() {
			out = append(out, progressPiece{span: span, Frontier: keyrecord.Frontier{Next: span.Start}})
		}
	}
	at := part.Start
	for _, piece := range p.pieces {
		begin(keys.Span{Start: at, End: piece.span.Start})
		out = append(out, piece)
		if at = piece.span.End; at == nil {
			p.pieces = out
			return
		}
	}
	begin(keys.Span{Start: at, End: part.End})
	p.pieces = out
}

// compact joins each piece that is done with the one behind it. The counts are added (rule J3).
func (p *progress) compact() {
	out := p.pieces[:1]
	for _, piece := range p.pieces[1:] {
		last := &out[len(out)-1]
		if last.Next != nil || last.Done != piece.Done || last.Backlog || piece.Backlog {
			out = append(out, piece)
			continue
		}
		last.span.End, last.Next = piece.span.End, piece.Next
		last.Visited += piece.Visited
		last.Changed += piece.Changed
		last.Failed += piece.Failed
		last.Late += piece.Late
	}
	p.pieces = out
}

func (p *progress) next() []byte {
	for _, piece := range p.pieces {
		if piece.Next != nil {
			return piece.Next
		}
	}
	return nil
}

// public returns the progress as other packages see it.
func (p *progress) public() Progress {
	out := Progress{Revision: p.revision, Next: bytes.Clone(p.next()), Frontier: p.frontier()}
	if n := len(p.pieces); n > 0 {
		out.Span = keys.Span{Start: p.pieces[0].span.Start, End: p.pieces[n-1].span.End}.Clone()
	}
	out.count(p.pieces)
	return out
}

// saveProgress writes a job's progress with the entry, as one record.
func (e Eval) saveProgress(p *progress) {
	var before, after Progress
	before.count(p.pieces)
	p.compact()
	after.count(p.pieces)
	if before.Visited != after.Visited || before.Changed != after.Changed || before.Skipped != after.Skipped || before.Late != after.Late {
		invariant.Fail("J3: joining the pieces of job %q has changed its counts from %+v to %+v", p.job, before, after)
	}
	p.revision++
	r := &keyrecord.Record{Kind: keyrecord.Progress, Key: p.pieces[0].span.Start, ID: p.job, Revision: p.revision}
	for i := range p.pieces {
		r.Pieces = append(r.Pieces, keyrecord.Piece{Span: p.pieces[i].span, Data: p.pieces[i].Encode()})
	}
	for _, old := range p.stale {
		if old.Revision >= r.Revision {
			invariant.Fail("R8: revision %d of the progress of job %q replaces revision %d", r.Revision, p.job, old.Revision)
		}
		if !bytes.Equal(old.Key, r.Key) {
			e.DropRecord(old)
		}
	}
	p.stale = []*keyrecord.Record{r}
	e.SetRecord(r)
}

// MaxSkipReason is the length of the longest reason that is kept with a skipped key.
const MaxSkipReason = 256

// skippedID is the id of the records of a job's skipped keys. They are of the kind Progress, but have no pieces and belong
// to the key itself. So steps don't write them again, and splits need not cut them.
func skippedID(job []byte) []byte { return append(bytes.Clone(job), "\x00skipped"...) }

// skip counts a key on which a job's function has failed, and writes down the reason if it is among the first of its
// piece. All keys that a piece has counted lie before its next one, also after a split. So the first skipped keys of the
// whole span have records. The result is the number of bytes written.
func (e Eval) skip(job []byte, p *progressPiece, key []byte, err error) int {
	p.Failed++
	if p.Failed > api.MaxSkippedKeys {
		return 0
	}
	return e.noteSkipped(job, key, err)
}

// noteSkipped writes down why a job has skipped a key, and returns the number of bytes written.
func (e Eval) noteSkipped(job, key []byte, err error) int {
	reason := reasonOf(err)
	e.SetRecord(&keyrecord.Record{Kind: keyrecord.Progress, Key: key, ID: skippedID(job), Revision: 1, Body: []byte(reason)})
	return len(key) + len(reason)
}

// reasonOf returns the beginning of an error's text.
func reasonOf(err error) string {
	reason := strings.TrimPrefix(err.Error(), "locus: ")
	return strings.ToValidUTF8(reason[:min(len(reason), MaxSkipReason)], "?")
}

// ReadProgress returns a job's progress in a part of its span that lies in one range. It does not set Undelivered.
//
// Rule J3: Counts are stored with the progress.
// After a split, the counts stay with the left range. The counts of all ranges are read at one timestamp, before the
// progress is deleted. Skipped keys are counted in the same way, and the records that list them are written in the
// step's entry. If a job is canceled while a range is unavailable, its counts are marked as incomplete and are
// completed later.
//
// Without it: the coordinator adds up responses instead, and the total is wrong when one is lost.
//
// Tests: TestJ3CountsSurviveSplits, TestJ3SkippedKeysSurviveSplits, TestJ3CountsSurviveMerges,
// TestJ3AJobThatIsCanceledIsCountedLater, TestJ3AJobThatIsCanceledAfterADrop.
func ReadProgress(v Reader, job []byte, part keys.Span) (Progress, error) {
	out := Progress{Span: part.Clone()}
	// NB: at an old timestamp a record may have covered more than this range does today. Each record counts where its
	// key lies.
	p := &progress{}
	var failed error
	skipped := skippedID(job)
	err := v.Records(keyrecord.Progress, part, func(rec *keyrecord.Record) bool {
		switch {
		case bytes.Equal(rec.ID, job) && len(rec.Pieces) == 0:
			var runs keyrecord.Frontier
			runs, failed = keyrecord.DecodeFrontier(rec.Body)
			out.Visited, out.Ran = runs.Visited, runs.Done
		case bytes.Equal(rec.ID, job):
			failed = p.join(rec)
		case bytes.Equal(rec.ID, skipped) && len(out.SkippedKeys) < api.MaxSkippedKeys:
			out.SkippedKeys = append(out.SkippedKeys, &locuspb.SkippedKey{Key: rec.Key, Reason: string(rec.Body)})
		}
		return failed == nil
	})
	err = cmp.Or(err, failed)
	out.count(p.pieces)
	p.fill(part)
	out.Revision = p.revision
	out.Next = bytes.Clone(p.next())
	out.Frontier = p.frontier().Within(part)
	if err == nil && out.Ran != 0 {
		err = failedRuns(v, job, part, &out)
	}
	return out, err
}

// FrontierOf returns the frontier in a progress record; nil if it is not that of a trigger or a window job.
func FrontierOf(rec *keyrecord.Record) (frontier.Frontier, error) {
	var p progress
	err := p.join(rec)
	return p.frontier(), err
}

// Forget removes a job's progress, and returns the part of span that lies in the range. If the job has a backlog there, it
// removes only some of that, and more is true.
//
// Rule R13: Progress outlives every job lease.
// A job's progress is deleted only in an entry that is later than the deadline of its last job lease.
//
// Without it: a delayed step finds no progress and starts from the beginning.
//
// Tests: TestR13ProgressOutlivesTheGrant; simulation.
func (e Eval) Forget(job []byte, span keys.Span, deadline hlc.Timestamp) (part keys.Span, more bool, _ error) {
	if e.TS <= deadline {
		return part, false, &api.RetryError{Reason: "steps of the job may still be under way"}
	}
	if part = span.Intersect(e.Span).Clone(); part.Empty() {
		return part, false, nil
	}
	p, err := loadProgress(e.Reader, job, part)
	if err != nil || e.discardBacklog(p) {
		return part, true, cmp.Or(e.Fail(err), e.Failure())
	}
	var old []*keyrecord.Record
	skipped := skippedID(job)
	err = e.Records(keyrecord.Progress, part, func(r *keyrecord.Record) bool {
		if bytes.Equal(r.ID, job) || bytes.Equal(r.ID, skipped) {
			old = append(old, r)
		}
		return true
	})
	for _, r := range old {
		e.DropRecord(r)
	}
	return part, false, e.Fail(err)
}
