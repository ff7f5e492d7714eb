package jobs

import (
	"cmp"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/structures/appfmt"
)

// Times of a grant. It is renewed long before it ends, so that a coordinator that is replaced interrupts nothing.
const (
	grantTime  = 30 * time.Second
	renewAfter = 10 * time.Second
	// AskBefore is the time before the end of its grant from which a node that takes steps asks for a new one. It is a
	// second less than the coordinator allows, whose clock may be behind.
	AskBefore = grantTime - renewAfter - time.Second
	// restTime is how long a node keeps an order for a job that needs no grant, before it responds.
	restTime = 2 * time.Minute
	// CheckTime is how long a node may take steps of an app's job after it has read the job's record (rule J8).
	CheckTime = 3 * time.Second
)

// maxCounts is the number of attempts to count what a job has done at one timestamp. A job that was canceled ends after
// that with what it knows, and is counted again later.
const maxCounts = 5

// Action is what a coordinator wants to be done next. Exactly one field is set, but Lost goes with Make, and Wait
// may go with Order.
type Action struct {
	// Save is the job's new record. It must replace the one that the coordinator knows, and no other.
	Save *locuspb.Job
	// Order is for all nodes.
	Order *locuspb.JobOrder
	// Make: the rows of the job's pipeline are needed. Lost is a store whose outputs can't be read; 0: none is known.
	Make bool
	Lost ids.StoreID
	// Wait is how long there is nothing to do, unless the record changes. With Order, it bounds the wait for answers.
	Wait time.Duration
	// End: the coordinator has nothing left to do.
	End bool
}

// Coordinator decides what becomes of one job. It does no I/O and has no clock. Its owner calls Next, does what the
// action says, and tells the outcome by Saved, Changed, Made or Reported. It is not safe for concurrent use.
type Coordinator struct {
	job       *locuspb.Job // as it is stored
	run       uint64       // 0: the job is not claimed yet
	maxOffset time.Duration

	quickStops bool          // all nodes follow rule J8
	stopping   hlc.Timestamp // when this coordinator began to stop the job; 0: it has not

	// asked is set if a node may need a grant that is newer than the last one (rule J4).
	asked           bool
	done, forgotten Spans
	// confirmed are the nodes that take no steps since the job was told to stop.
	confirmed map[ids.StoreID]bool
	failure   *locuspb.JobReport
	// idle are the nodes that had nothing to do when they answered last. The others share the job's rate.
	idle   map[ids.StoreID]bool
	count  *counting // nil: not begun
	counts int       // attempts to count that have failed
	best   Total     // of all attempts
	// dropped: the job's keyspace was dropped, and its progress with it, so there is nothing to count.
	dropped bool
	rows    *Rows       // of the job's pipeline; nil: they have to be made
	lost    ids.StoreID // a node could not read the rows on this store; 0: none
}

// counting adds up what the job has done, as of one timestamp.
type counting struct {
	ts    hlc.Timestamp
	parts []*locuspb.JobPart
	total Total
}

// NewCoordinator makes a coordinator for a job, as its record describes it.
func NewCoordinator(job *locuspb.Job, maxOffset time.Duration) *Coordinator {
	return &Coordinator{job: job, maxOffset: maxOffset, asked: true, idle: make(map[ids.StoreID]bool)}
}

// Ended reports whether a job in this state stays in it for ever.
func Ended(s locuspb.JobState) bool {
	return s == locuspb.JobState_JOB_STATE_SUCCEEDED || s == locuspb.JobState_JOB_STATE_FAILED || s == locuspb.JobState_JOB_STATE_CANCELED
}

// Stuck reports whether an error has paused a job.
func Stuck(j *locuspb.Job) bool {
	return j.State == locuspb.JobState_JOB_STATE_PAUSED && j.Reason != nil
}

// Saved tells that the record of an action was written.
func (c *Coordinator) Saved(job *locuspb.Job) {
	c.run = cmp.Or(c.run, job.Run)
	if job.Deadline > c.job.Deadline {
		c.asked = false
	}
	c.job = job
}

// Changed tells that somebody else has written the record.
func (c *Coordinator) Changed(job *locuspb.Job) {
	if job.Revision <= c.job.Revision {
		return
	}
	if job.Version != c.job.Version || job.State != c.job.State || job.Wanted != c.job.Wanted {
		c.failure = nil
	}
	c.job = job
	c.stopping = 0 // the job may have been resumed between the two records
}

// Next returns what to do now. nodes is the number of the cluster's nodes.
func (c *Coordinator) Next(now hlc.Timestamp, nodes int) Action {
	j := c.job
	switch {
	case c.run == 0:
		return c.save(func(j *locuspb.Job) { j.Run++ })
	case j.Run != c.run:
		return Action{End: true} // another node has taken over
	case j.GetWork().GetOptions().GetSink() != nil:
		return c.outside(now)
	case Ended(j.State):
		return c.forget(now)
	case j.State == locuspb.JobState_JOB_STATE_PAUSED:
		switch j.Wanted {
		case locuspb.JobState_JOB_STATE_PAUSED:
			return Action{Wait: time.Minute}
		case locuspb.JobState_JOB_STATE_RUNNING:
			return c.save(func(j *locuspb.Job) {
				j.State = j.Wanted
				j.Reason = nil
				j.FailedKey = nil
				j.Deadline = uint64(now.Add(grantTime))
			})
		}
		return c.end(now, j.Wanted)
	case j.Wanted != locuspb.JobState_JOB_STATE_RUNNING:
		return c.stop(now, nodes)
	case c.failure != nil:
		return c.fail()
	case c.done.Cover(spanOf(j)):
		return c.end(now, locuspb.JobState_JOB_STATE_SUCCEEDED)
	case hasPipeline(j) && c.rows == nil:
		return Action{Make: true, Lost: c.lost}
	case hasPipeline(j) && j.Rows == nil:
		return c.save(func(j *locuspb.Job) {
			n, keySum := c.rows.totals()
			j.Rows = &n
			j.KeySum = keySum
			j.Summary = c.rows.Summary
		})
	case c.renewalDue(now):
		return c.save(func(j *locuspb.Job) { j.Deadline = uint64(now.Add(grantTime)) })
	}
	c.confirmed = nil
	o := c.order(locuspb.JobOrder_WORK)
	if c.rows != nil {
		o.Rows = c.rows.Outputs
	}
	if api.Standing(j.Work) {
		o.RestMs = restTime.Milliseconds()
	}
	if j.Rate > 0 {
		o.Rate = max(1, j.Rate/uint64(max(1, nodes-len(c.idle))))
	}
	return Action{Order: o}
}

// renewalDue reports whether the job needs a new grant.
//
// Rule J4: An idle job holds no job lease.
// The grant of a continuous job is renewed only if a node asks for it. Each node keeps the order to work, and with it the
// job's parked requests and timers, beyond the deadline. When it has a step to take, it asks by responding to the order,
// and waits for the next one (server/internal/compute/jobhost/lease.go). Every response that does not say "resting" asks. Steps
// still need a grant, so rules R12 and R13 are unaffected.
//
// Without it: each idle job costs a write and a round of orders every ten seconds, and the ranges of the jobs' records
// never quiesce.
//
// Tests: TestJ4AnIdleJobIsNotRenewed; in server, TestJ4IdleJobsWriteNothing, TestJ4AnIdleJobWakes.
func (c *Coordinator) renewalDue(now hlc.Timestamp) bool {
	return (c.asked || !api.Standing(c.job.Work)) && hlc.Timestamp(c.job.Deadline) < now.Add(grantTime-renewAfter)
}

// outside is Next for a job that a process outside the cluster does. It has no grants and no progress in ranges, so its state
// is what is wanted.
func (c *Coordinator) outside(now hlc.Timestamp) Action {
	switch j := c.job; {
	case Ended(j.State):
		return Action{End: true}
	case j.State == j.Wanted:
		return Action{Wait: time.Minute}
	}
	return c.save(func(j *locuspb.Job) {
		if j.State = j.Wanted; Ended(j.State) {
			j.EndedMs, j.Forgotten = now.Time().UnixMilli(), true
		}
	})
}

func spanOf(j *locuspb.Job) keys.Span { return api.SpanFromProto(j.GetWork().GetSpan()) }

func (c *Coordinator) save(change func(*locuspb.Job)) Action {
	next := proto.CloneOf(c.job)
	change(next)
	next.Revision++
	return Action{Save: next}
}

func (c *Coordinator) order(kind locuspb.JobOrder_Kind) *locuspb.JobOrder {
	return &locuspb.JobOrder{Kind: kind, Job: c.job, Span: c.job.GetWork().GetSpan()}
}

// fail records the error that a node has reported. A job whose keyspace is gone has failed, and so has a pipeline, whose
// input can't change, unless its owner only lacks a grant. Any other pauses, and can be resumed once the cause is removed.
func (c *Coordinator) fail() Action {
	return c.save(func(j *locuspb.Job) {
		j.Wanted = locuspb.JobState_JOB_STATE_PAUSED
		j.Reason = c.failure.Error
		j.FailedKey = c.failure.FailedKey
		final := hasPipeline(j) && j.Reason.Grant == nil
		if final || api.Code(j.Reason.Code) == api.CodeKeyspaceNotFound {
			j.Wanted = locuspb.JobState_JOB_STATE_FAILED
		}
	})
}

// Checked reports whether rule J8 applies to a job.
//
// Rule J8: A node takes steps of an app's job only shortly after it has read that the job should run.
// The deadline of a step is at most CheckTime after the beginning of a linearizable read of the record. So a
// coordinator that has seen a request to stop waits only CheckTime for a node that is down, paused or cut off, and not
// until the grant ends. The price is that the job stalls while its record is unavailable, so other jobs are exempt. So
// is an optimistic trigger, whose call can take longer than CheckTime.
//
// Without it: while a node is down, each trigger and schedule delays a deploy by up to 30 seconds.
//
// Tests: TestJ8….
func Checked(j *locuspb.Job) bool {
	_, _, inApp := appfmt.Split(api.JobFunction(j.Work))
	return inApp && !j.Work.Options.GetTrigger().GetOptimistic()
}

// stop makes all nodes confirm that they take no further steps, or waits until none can (rules R12 and J8).
func (c *Coordinator) stop(now hlc.Timestamp, nodes int) Action {
	last := c.lastStep()
	if c.quickStops && Checked(c.job) {
		c.stopping = cmp.Or(c.stopping, now)
		last = min(last, c.stopping.Add(CheckTime+c.maxOffset))
	}
	if len(c.confirmed) < nodes && now <= last {
		return Action{Order: c.order(locuspb.JobOrder_STOP), Wait: last.Sub(now) + time.Millisecond}
	}
	if c.job.Wanted == locuspb.JobState_JOB_STATE_PAUSED {
		return c.save(func(j *locuspb.Job) { j.State = j.Wanted })
	}
	return c.end(now, c.job.Wanted)
}

// lastStep is a timestamp that no step of the job can reach any more once this node's clock has passed it.
func (c *Coordinator) lastStep() hlc.Timestamp { return hlc.Timestamp(c.job.Deadline).Add(c.maxOffset) }

// end counts what the job has done, and then records its last state.
func (c *Coordinator) end(now hlc.Timestamp, state locuspb.JobState) Action {
	dropped := c.dropped || state == locuspb.JobState_JOB_STATE_FAILED && !hasPipeline(c.job)
	needed := state == locuspb.JobState_JOB_STATE_SUCCEEDED || c.counts < maxCounts
	if needed && !c.counted() && !dropped {
		return c.countOrder(now)
	}
	return c.save(func(j *locuspb.Job) {
		j.State = state
		j.Wanted = state
		j.EndedMs = now.Time().UnixMilli()
		j.Forgotten = dropped // the progress was deleted with the keyspace
		c.best.SetCounts(j)
		j.PartlyCounted = !c.counted()
	})
}

// counted reports whether the whole span is counted.
func (c *Coordinator) counted() bool { return c.count != nil && c.count.total.Rest.Empty() }

func (c *Coordinator) countOrder(now hlc.Timestamp) Action {
	if c.count == nil {
		c.count = &counting{ts: now, total: Total{Rest: spanOf(c.job)}}
	}
	o := c.order(locuspb.JobOrder_COUNT)
	o.Timestamp = uint64(c.count.ts)
	return Action{Order: o}
}

// forget removes the progress of a job that has ended, once no step can come any more (rule R13), and once all of it is
// counted (rule J3).
func (c *Coordinator) forget(now hlc.Timestamp) Action {
	switch {
	case c.job.Forgotten:
		return Action{End: true}
	case c.dropped:
		return c.save(func(j *locuspb.Job) { j.Forgotten = true })
	case c.job.PartlyCounted && !c.counted():
		return c.countOrder(now)
	case c.job.PartlyCounted:
		return c.save(func(j *locuspb.Job) {
			c.best.SetCounts(j)
			j.PartlyCounted = false
		})
	case now <= c.lastStep():
		return Action{Wait: c.lastStep().Sub(now) + time.Millisecond}
	case c.forgotten.Cover(spanOf(c.job)):
		return c.save(func(j *locuspb.Job) { j.Forgotten = true })
	}
	return Action{Order: c.order(locuspb.JobOrder_FORGET)}
}

// Reported tells what a node has answered to an order. It returns true if that changes what is to be done next, so that
// the answers of other nodes need not be waited for.
func (c *Coordinator) Reported(o *locuspb.JobOrder, from ids.StoreID, r *locuspb.JobReport) bool {
	switch o.Kind {
	case locuspb.JobOrder_WORK:
		c.asked = c.asked || !r.Resting
		if r.Error != nil {
			c.failure = r
			return true
		}
		for _, p := range r.Parts {
			c.done.Add(api.SpanFromProto(p.Span))
		}
		if r.Lost != nil {
			c.rows, c.lost = nil, ids.StoreID(r.Lost.Store)
			return true
		}
		before := len(c.idle)
		if r.Working {
			delete(c.idle, from)
		} else {
			c.idle[from] = true
		}
		return c.done.Cover(spanOf(c.job)) || c.job.Rate > 0 && len(c.idle) != before
	case locuspb.JobOrder_STOP:
		if c.confirmed == nil {
			c.confirmed = make(map[ids.StoreID]bool)
		}
		c.confirmed[from] = true
	case locuspb.JobOrder_COUNT:
		if r.Error != nil {
			c.dropped = true
			return true
		}
		c.count.parts = append(c.count.parts, r.Parts...)
		c.count.total = Sum(c.count.parts, spanOf(c.job))
		if c.counted() || c.count.total.Visited >= c.best.Visited {
			c.best = c.count.total
		}
		return c.counted()
	case locuspb.JobOrder_FORGET:
		for _, p := range r.Parts {
			c.forgotten.Add(api.SpanFromProto(p.Span))
		}
		return c.forgotten.Cover(spanOf(c.job))
	}
	return false
}

// Unreached tells that a node has not answered an order. It leaves its share of the job's rate to the others until it does. The
// result is as of Reported.
func (c *Coordinator) Unreached(o *locuspb.JobOrder, from ids.StoreID) bool {
	if o.Kind != locuspb.JobOrder_WORK || c.idle[from] {
		return false
	}
	c.idle[from] = true
	return c.job.Rate > 0
}

// Answered tells that all nodes have answered an order, or have failed to.
func (c *Coordinator) Answered(o *locuspb.JobOrder) {
	if o.Kind == locuspb.JobOrder_COUNT {
		// Some ranges were not reached. After some attempts the timestamp may be too old to be read.
		c.counts++
		if c.counts%maxCounts == 0 {
			c.count = nil
		}
	}
}
