package jobhost

import (
	"context"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/server/jobs"
)

// This file is the node's part of rule J4: the run of an idle job outlives its job lease, and asks for one before a step.

const (
	// keptFor is how long a run without a job lease waits for the next order, which may come from a new coordinator.
	keptFor = 30 * time.Second
	// leastLease is the time that a job lease must have left for a step to begin.
	leastLease = time.Second
	// checkEvery is how often a node that takes steps of an app's job reads its record (rule J8).
	checkEvery = jobs.CheckTime / 3
	// pauseTrusted is how long a node takes a job for paused without reading its record, unless an order comes.
	pauseTrusted = 5 * time.Minute
)

// keep keeps the run beyond its deadline, until keptFor after release is called.
func (r *jobRun) keep() (release func()) {
	r.change(func() { r.mu.keepers++ })
	return func() {
		r.change(func() {
			r.mu.keepers--
			r.mu.keptUntil = r.w.Clock.Now().Add(keptFor)
		})
	}
}

// remainsLocked returns the time until the run expires, or a long time while an order keeps it.
func (r *jobRun) remainsLocked() time.Duration {
	if r.mu.keepers > 0 {
		return time.Hour
	}
	return max(r.mu.deadline, r.mu.keptUntil).Sub(r.w.Clock.Now())
}

// awaitLease returns the deadline for a step. It asks for a new job lease early, so that only the first step after an idle
// period has to wait for one. It also returns when the run is over.
func (r *jobRun) awaitLease() hlc.Timestamp {
	for {
		r.mu.Lock()
		deadline, now := r.mu.deadline, r.w.Clock.Now()
		if deadline < now.Add(jobs.AskBefore) && !r.mu.asks {
			r.mu.asks = true
			r.announceLocked()
		}
		news := r.mu.news
		r.mu.Unlock()
		if deadline > now.Add(leastLease) {
			return r.stepDeadline()
		}
		select {
		case <-news:
		case <-r.ctx.Done():
			return r.deadline()
		}
	}
}

// notePaused remembers that a job is paused. Its windows ask for its watermark every two seconds, and reading its record
// each time would keep that range awake.
func (w *jobWorker) notePaused(ctx context.Context, j *locuspb.Job) {
	if g, err := w.lease(ctx, j); err == nil && j.Wanted == j.State {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.pausedRevision, g.pausedSeen = j.Revision, time.Now()
	}
}

// doubtPause undoes notePaused if a record is newer, as that of a job that is counted before it ends.
func (w *jobWorker) doubtPause(j *locuspb.Job) {
	if g := w.known(api.JobName(j)); g != nil {
		g.mu.Lock()
		defer g.mu.Unlock()
		if j.Revision > g.pausedRevision {
			g.pausedSeen = time.Time{}
		}
	}
}

// stillPaused reports whether no order with a newer record has followed notePaused.
func (w *jobWorker) stillPaused(name string) bool {
	g := w.known(name)
	if g == nil {
		return false
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.revision <= g.pausedRevision && time.Since(g.pausedSeen) < pauseTrusted
}
