// Package stall notices when a stage of a store stops making progress.
//
// A stage is a queue of work, such as the log writer. The detector posts an empty step, a probe, to each stage, and measures
// how long it waits there. So a stall is noticed whatever its cause, and the stages need no instrumentation.
package stall

import (
	"log/slog"
	"sync"
	"sync/atomic"
	"time"
)

// Threshold is the wait from which a stage counts as stalled.
const Threshold = time.Second

// Process is the stage of stalls in which the detector itself did not run: the process was paused or got no CPU time.
const Process = "process"

// Report describes the stalls of one stage.
type Report struct {
	Stage string
	// Count is the number of stalls since the store was opened, and Total their duration. Both include a current one.
	Count uint64
	Total time.Duration
	// Last is the duration of the latest stall. Unless it is Ongoing, it ended Ago.
	Last, Ago time.Duration
	Ongoing   bool
}

// Stage is a queue that is watched. Its methods must be called by the caller of Detector.Check.
type Stage struct {
	post    func(func())
	answer  func()
	pending atomic.Bool // a probe is in the queue
	wait    time.Duration
	report  *Report
}

// Wait returns how long the stage's probe had waited at the last check.
func (s *Stage) Wait() time.Duration { return s.wait }

// Detector watches stages. Reports is safe for concurrent use; all else is called by one goroutine.
type Detector struct {
	log      *slog.Logger
	interval time.Duration
	stages   []*Stage
	checked  time.Duration
	started  bool

	mu      sync.Mutex
	reports []*Report // the first is that of Process
}

// NewDetector returns a detector whose Check is to be called at an interval.
func NewDetector(interval time.Duration, log *slog.Logger) *Detector {
	return &Detector{log: log, interval: interval, reports: []*Report{{Stage: Process}}}
}

// Watch adds a stage, before the first check. post queues a step behind the stage's other work, without waiting.
func (d *Detector) Watch(name string, post func(step func())) *Stage {
	s := &Stage{post: post, report: &Report{Stage: name}}
	s.answer = func() { s.pending.Store(false) }
	d.stages, d.reports = append(d.stages, s), append(d.reports, s.report)
	return s
}

// Check updates the waits of all stages, and posts the next probe to those that have answered. now is a monotonic time.
func (d *Detector) Check(now time.Duration) {
	passed := now - d.checked
	if !d.started {
		passed, d.started = 0, true
	}
	d.checked = now
	late := passed - d.interval
	d.update(d.reports[0], late, passed)
	d.update(d.reports[0], 0, 0)
	for _, s := range d.stages {
		switch {
		case !s.pending.Swap(true):
			s.wait = 0
			s.post(s.answer)
		case late < Threshold: // a pause of the whole process is not held against its stages
			s.wait += passed
		}
		d.update(s.report, s.wait, passed)
	}
}

// update records a stage's current wait, and logs the beginning and the end of a stall.
func (d *Detector) update(r *Report, wait, passed time.Duration) {
	d.mu.Lock()
	was := r.Ongoing
	r.Ongoing, r.Ago = wait >= Threshold, r.Ago+passed
	if r.Ongoing {
		if !was {
			r.Count, r.Last = r.Count+1, 0
		}
		r.Total = r.Total + wait - r.Last
		r.Last = wait
		r.Ago = 0
	}
	d.mu.Unlock()
	switch {
	case r.Ongoing && !was && r.Stage != Process:
		d.log.Warn("the store is stalled", "stage", r.Stage)
	case was && !r.Ongoing:
		d.log.Warn("the store was stalled", "stage", r.Stage, "duration", r.Last.Round(time.Millisecond))
	}
}

// Reports returns a report for every stage, also for those without stalls.
func (d *Detector) Reports() []Report {
	d.mu.Lock()
	defer d.mu.Unlock()
	out := make([]Report, 0, len(d.reports))
	for _, r := range d.reports {
		out = append(out, *r)
	}
	return out
}
