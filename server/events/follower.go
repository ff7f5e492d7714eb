package events

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/protocol/frontier"
	"github.com/locuskv/locus/internal/structures/appfmt"
	"github.com/locuskv/locus/raftstore"
)

// Range is a job's access to a range that this node leads. An error of its methods ends the work there. Whoever leads the range
// then begins again from the progress.
type Range interface {
	// Changes reads a page, from another replica if the history of this one is too short.
	Changes(ctx context.Context, req *locuspb.ChangesRequest) (*locuspb.ChangesResponse, error)
	// Follow and Fire take a step, for which they set the job, its span and the deadline. They return once it is known what
	// became of it.
	Follow(step *raftstore.Follow) (raftstore.Followed, error)
	Fire(step *raftstore.Tick) (last hlc.Timestamp, err error)
	// Admit waits until the job may take a step, and returns how many changes that may handle; 0: any number. unspent is what
	// the last step has left of its number.
	Admit(ctx context.Context, unspent int) (most int, err error)
	// Pause waits for some time, and meanwhile tells those who ask why.
	Pause(d time.Duration, why error)
	// Behind tells the timestamp of the change that the job is handling; 0: it has handled all.
	Behind(hlc.Timestamp)
	Now() hlc.Timestamp
}

// follower reads the changes of a range for a trigger or a window job, and keeps its progress.
type follower struct {
	Range
	job *locuspb.Job
	// restAfter is how old the saved frontier may get while there is nothing to do (rule Y5).
	restAfter time.Duration
	// saved is the progress as the last step has returned it. done is at or above its frontier.
	saved raftstore.Progress
	done  frontier.Frontier
	// inBacklog: the last page that was read is a part of a restored job's backlog (rule Y8).
	inBacklog bool
}

// restShare: a frontier is saved after this part of the retention window at the latest. So it needs no history beyond the window.
const restShare = 4

// follow finds out where a job goes on, and lets it begin if it has not.
func follow(r Range, job *locuspb.Job, retention time.Duration) (*follower, error) {
	f := &follower{Range: r, job: job, restAfter: retention / restShare}
	o := job.Work.Options
	existing := o.GetTrigger().GetExisting() || o.GetWindow().GetExisting()
	if job.Restored != locuspb.Job_NOT_RESTORED {
		existing = job.Restored == locuspb.Job_FROM_EXISTING
	}
	for {
		begin := &raftstore.Follow{Existing: existing}
		if job.Restored != locuspb.Job_CONTINUED {
			begin.Backlog = raftstore.DiscardBacklog
		}
		_, err := f.step(begin)
		if _, left := f.saved.Frontier.Backlog(); err != nil || f.saved.Frontier != nil && (!left || job.Restored == locuspb.Job_CONTINUED) {
			return f, err
		}
	}
}

// step takes a step from done.
func (f *follower) step(s *raftstore.Follow) (raftstore.Followed, error) {
	s.Revision, s.Done = f.saved.Revision, f.done
	out, err := f.Follow(s)
	if err != nil {
		return out, err
	}
	if out.Stale || out.Revision != f.saved.Revision {
		f.saved, f.done = out.Progress, out.Frontier
	}
	return out, nil
}

// read returns the next page, which may be empty, after wait at the latest.
func (f *follower) read(ctx context.Context, wait time.Duration) (*locuspb.ChangesResponse, error) {
	for {
		if _, f.inBacklog = f.done.Backlog(); f.inBacklog {
			if out, err := f.step(&raftstore.Follow{Backlog: raftstore.ReadBacklog}); err != nil || !out.Stale {
				return out.Backlog, err
			}
			continue
		}
		page, err := Read(ctx, f.Range, f.job, f.done, wait)
		lost, isGap := errors.AsType[*api.TimestampUnavailableError](err)
		if !isGap {
			return page, err
		}
		if lost.Timestamp >= hlc.Timestamp(f.job.Restart) {
			lost.Reason = gapReason
			return nil, lost
		}
		if _, err := f.step(&raftstore.Follow{Restart: true, Existing: f.job.RestartExisting}); err != nil {
			return nil, err
		}
	}
}

// gapReason is why a job pauses whose next changes are not kept any more (rule Y4).
const gapReason = `the changes that the job has not read yet have expired, or were discarded by "locus recover"; ` +
	"resume it without them (--from-now), or let a trigger run for all records first (--existing), " +
	"which sends no deletes, so clear any copy that the trigger maintains beforehand"

// Reader is the part of Range that reads changes.
type Reader interface {
	Changes(ctx context.Context, req *locuspb.ChangesRequest) (*locuspb.ChangesResponse, error)
}

// Read reads the page behind a frontier, as a trigger or a window job sees it.
func Read(ctx context.Context, r Reader, job *locuspb.Job, done frontier.Frontier, wait time.Duration) (*locuspb.ChangesResponse, error) {
	req, t := done.Request(), job.Work.Options.GetTrigger()
	// The wait is rounded up, or the caller would spin until its time is over.
	req.WaitMs = (wait + time.Millisecond - 1).Milliseconds()
	if t != nil { // a window job has no use for the deletes that a condition makes of puts, and applies it by itself
		req.Where = job.Work.Options.Where
		req.Previous = t.Previous
		req.Expiries = t.Expiries
	}
	req.Causes = true
	page, err := r.Changes(ctx, req)
	if err != nil {
		return page, err
	}
	name, others := api.JobName(job), page.Changes[:0]
	for _, c := range page.Changes {
		own := t != nil && !t.Recursive && (string(c.Job) == name || slices.Contains(job.FormerNames, string(c.Job)))
		if !own && string(c.Job) != appfmt.MoveCause { // rules Y6 and T61
			others = append(others, c)
		}
	}
	page.Changes = others
	return page, nil
}

// idle is called when there is nothing to do up to done. It saves that if the saved frontier has become old.
func (f *follower) idle() error {
	f.Behind(0)
	saved := f.saved.Frontier
	if f.done.Resolved() <= saved.Resolved() || saved.Resolved() != 0 && f.Now().Sub(saved.Oldest()) < f.restAfter {
		return nil
	}
	_, err := f.step(&raftstore.Follow{})
	return err
}

// idleWait is how long a request for changes waits, at most.
func (f *follower) idleWait() time.Duration { return max(f.restAfter/2, 100*time.Millisecond) }
