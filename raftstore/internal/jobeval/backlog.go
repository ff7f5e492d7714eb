package jobeval

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/backlog"
	"github.com/locuskv/locus/internal/protocol/frontier"
	"github.com/locuskv/locus/internal/record/keyrecord"
)

// BacklogAction says what a step does with the backlog of a restored job. With the zero value it is an ordinary step.
//
// Rule Y8: A restored job handles its backlog before the changes of its range.
// A restore stores the changes that a job had not handled as key records, as the job would have seen them. It also writes
// progress whose pieces say that they have a backlog, at a timestamp that is above its own writes and below those of
// applications. Only then does it mark the job as complete, so that it can be resumed without a choice. The step that
// handles a change of the backlog deletes its record, and the frontier is not resolved while a piece has a backlog.
//
//	progress: backlog, done to 900; a@101, a@103  ->  one entry: effects of a@101 and a@103, without their records
//
// Without it: a put is committed just before the backup, and the total that its trigger keeps lacks it after the restore.
// Or a window gets its result, and is deleted, before the puts in the backlog reach it.
//
// Also enforced in backup/internal/jobstate and server/internal/compute/jobhost/restored.go.
//
// Tests: TestY8….
type BacklogAction uint8

// The actions are described in package raftstore.
const (
	ReadBacklog BacklogAction = iota + 1
	DiscardBacklog
)

// readBacklog returns the page behind a step's frontier. Like a page of existing records, it is in the order of the keys.
func (e Eval) readBacklog(f *Follow) *locuspb.ChangesResponse {
	piece, _ := f.Done.Backlog()
	changes, end := e.scanBacklog(f.Job, piece.Span)
	span := keys.Span{Start: piece.Span.Start, End: end}
	return &locuspb.ChangesResponse{Span: api.SpanToProto(span), To: uint64(piece.Done), Changes: changes, Existing: true}
}

// scanBacklog returns the first changes of a job's backlog in a span. Those that are left are at or above the key end.
func (e Eval) scanBacklog(job []byte, span keys.Span) (changes []*locuspb.Change, end []byte) {
	var failed error
	end = span.End
	seen := 0
	size := 0
	err := e.Records(keyrecord.Backlog, span, func(r *keyrecord.Record) bool {
		own := backlog.Owns(job, r)
		// The records of other jobs count too, but can end a scan only if it has got somewhere.
		advanced := len(changes) > 0 || !bytes.Equal(r.Key, span.Start)
		if advanced && (seen >= stepKeys || size >= StepBytes) && (!own || backlog.Begins(job, r)) {
			end = r.Key
			return false
		}
		if own {
			changes, failed = backlog.Append(changes, job, r)
		}
		if own || advanced {
			seen, size = seen+1, size+len(r.Key)+len(r.Body)
		}
		return failed == nil
	})
	e.Fail(cmp.Or(err, failed))
	return changes, end
}

// pass returns the frontier behind the first n changes of a trigger's page, and deletes the records of those that the step has
// taken from a backlog.
func (e Eval) pass(f *Follow, n int) frontier.Frontier {
	if _, ok := f.Done.Backlog(); ok {
		e.dropBacklog(f.Job, f.Calls.Page.Changes[f.Calls.Taken:n])
	}
	return f.Done.After(f.Calls.Page, n)
}

func (e Eval) dropBacklog(job []byte, changes []*locuspb.Change) {
	for _, c := range changes {
		for _, r := range backlog.Records(job, c) {
			e.DropRecord(r)
		}
	}
}

func (p *progress) hasBacklog() bool {
	return slices.ContainsFunc(p.pieces, func(piece progressPiece) bool { return piece.Backlog })
}

// discardBacklog deletes the next records of a job's backlog, and saves how far it has come. It returns false, and writes
// nothing, if none are left.
func (e Eval) discardBacklog(p *progress) bool {
	for i := range p.pieces {
		if piece := &p.pieces[i]; piece.Backlog && piece.Next != nil {
			changes, end := e.scanBacklog(p.job, keys.Span{Start: piece.Next, End: piece.span.End})
			piece.Next = end
			if bytes.Equal(end, piece.span.End) {
				piece.Next = nil
			}
			e.dropBacklog(p.job, changes)
			e.saveProgress(p)
			return true
		}
	}
	return false
}
