package jobs

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/retry"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/version"
)

// Cluster is what a Host needs of its node.
type Cluster interface {
	Now() hlc.Timestamp
	// Nodes lists the stores of the cluster's nodes, without those that are dead.
	Nodes() []ids.StoreID
	// Order sends an order to a node and returns its answer.
	Order(ctx context.Context, to ids.StoreID, o *locuspb.JobOrder) (*locuspb.JobReport, error)
	// Load reads a job's record; nil if there is none.
	Load(ctx context.Context, id string) ([]byte, error)
	// Replace writes a job's record if it still has the old value; otherwise it returns *api.ConditionError.
	Replace(ctx context.Context, id string, old, next []byte) error
	// Pipeline begins to coordinate the pipeline of a job. EndPipeline deletes its outputs, and releases its timestamp.
	Pipeline(job *locuspb.Job) (Pipeline, error)
	EndPipeline(ctx context.Context, job *locuspb.Job)
}

// reclaimPause is how long a host waits before it takes a job back from another coordinator.
const reclaimPause = time.Second

// Host runs the coordinators of the jobs whose records lie on this node.
type Host struct {
	// Gate is the cluster's version. It may be replaced before the first job is set.
	Gate *version.Gate

	cluster   Cluster
	maxOffset time.Duration
	log       *slog.Logger
	wg        sync.WaitGroup
	nodes     nodeWatch
	// running has the jobs that need a coordinator, and counts counts them. Only Set and Update use them.
	running map[string]*hosted
	counts  Counts
}

type hosted struct {
	cancel  context.CancelFunc
	changed chan record // the newest record; it has room for one
	last    record      // the last value of changed
}

// record is the record of a job with its stored value. Neither is changed.
type record struct {
	job *locuspb.Job
	raw []byte
}

// Counts are numbers of the jobs whose records lie on a node.
type Counts struct {
	Unfinished int64
	Stuck      int64 // of these, those that an error has paused
	NotReading int64 // paused triggers, window jobs and sinks
}

func (c *Counts) add(j *locuspb.Job) { c.change(j, 1) }

func (c *Counts) change(j *locuspb.Job, by int64) {
	if !Ended(j.State) {
		c.Unfinished += by
	}
	if Stuck(j) {
		c.Stuck += by
	}
	if j.State == locuspb.JobState_JOB_STATE_PAUSED && (api.ReadsChanges(j.Work) || j.GetWork().GetOptions().GetSink() != nil) {
		c.NotReading += by
	}
}

// NewHost makes a host without coordinators.
func NewHost(c Cluster, maxOffset time.Duration, log *slog.Logger) *Host {
	h := &Host{Gate: new(version.Gate), cluster: c, maxOffset: maxOffset, log: log, running: make(map[string]*hosted)}
	h.nodes.other, h.nodes.probes = make(chan struct{}), make(map[ids.StoreID]chan struct{})
	return h
}

// Update is Set for all jobs whose records lie on this node, followed by CheckNodes and Counts.
func (h *Host) Update(ctx context.Context, records map[string][]byte) (counts Counts) {
	for id := range h.running {
		if _, here := records[id]; !here {
			h.Set(ctx, id, nil)
		}
	}
	for id, raw := range records {
		h.Set(ctx, id, raw)
	}
	h.CheckNodes()
	return h.counts
}

// Set tells the host the value of a job's record; nil if the record does not lie on this node any more. It starts or ends
// the job's coordinator accordingly. It returns the job, which the caller must not modify; nil if the record is gone or
// damaged. Only one goroutine may call Set, Update and Counts.
func (h *Host) Set(ctx context.Context, id string, raw []byte) *locuspb.Job {
	var rec record
	if raw != nil {
		rec, _ = h.decode(id, raw)
	}
	r := h.running[id]
	if r != nil {
		h.counts.change(r.last.job, -1)
		delete(h.running, id)
		if rec.job == nil || rec.job.Created != r.last.job.Created { // another job may have got the id
			r.cancel()
			r = nil
		}
	}
	if r != nil {
		select { // replace a record that was not read yet
		case <-r.changed:
		default:
		}
		r.changed <- rec
	}
	if rec.job != nil && !finished(rec.job) { // the coordinator of a finished job ends by itself
		if r == nil {
			r = h.start(ctx, id, rec)
		}
		r.last, h.running[id] = rec, r
		h.counts.add(rec.job)
	}
	return rec.job
}

// Counts counts the jobs whose records lie on this node.
func (h *Host) Counts() Counts { return h.counts }

// decode decodes a job's record, and logs one that is damaged.
func (h *Host) decode(id string, raw []byte) (record, bool) {
	job := new(locuspb.Job)
	if err := proto.Unmarshal(raw, job); err != nil {
		h.log.Error("the record of a job is damaged", "job", id, "error", err)
		return record{}, false
	}
	return record{job, raw}, true
}

// start starts the coordinator of a job.
func (h *Host) start(ctx context.Context, id string, rec record) *hosted {
	r := &hosted{changed: make(chan record, 1)}
	ctx, r.cancel = context.WithCancel(ctx)
	h.wg.Go(func() {
		defer r.cancel()
		s := &shell{Host: h, id: id, raw: rec.raw, changed: r.changed, c: NewCoordinator(rec.job, h.maxOffset)}
		// Another coordinator may be one that has lost the record's range, and is about to end.
		for s.run(ctx); s.replaced(rec.job) && retry.Sleep(ctx, reclaimPause) == nil; s.run(ctx) {
			s.c = NewCoordinator(s.c.job, h.maxOffset)
		}
	})
	return r
}

// Wait waits for all coordinators, whose context must have ended.
func (h *Host) Wait() { h.wg.Wait() }

// shell does what a coordinator decides.
type shell struct {
	*Host
	id      string
	raw     []byte // the record as the coordinator knows it
	changed <-chan record
	c       *Coordinator

	pipeline Pipeline // nil: not needed so far
	cleaned  bool     // EndPipeline was called
}

func (s *shell) run(ctx context.Context) {
	defer s.closePipeline()
	backoff := retry.Backoff{First: retryPause, Longest: longestPause}
	for ctx.Err() == nil {
		s.notice()
		s.tendPipeline(ctx)
		s.c.quickStops = s.Gate.Version() >= version.QuickStops
		a := s.c.Next(s.cluster.Now(), len(s.cluster.Nodes()))
		switch {
		case a.End:
			return
		case a.Save != nil:
			if !s.save(ctx, a.Save) {
				s.wait(ctx, retryPause)
			}
		case a.Order != nil:
			switch {
			case s.order(ctx, a.Order, a.Wait):
			case Ended(s.c.job.State): // nobody waits for the job, and its ranges may be unavailable for long
				s.wait(ctx, backoff.Next())
			default:
				s.wait(ctx, retryPause)
			}
		case a.Make:
			if !s.makeRows(ctx, a.Lost) {
				s.wait(ctx, retryPause)
			}
		default:
			s.wait(ctx, a.Wait)
		}
	}
}

// replaced reports whether another coordinator has claimed a job that still needs one.
func (s *shell) replaced(first *locuspb.Job) bool {
	j := s.c.job
	return j.Run != s.c.run && j.Created == first.Created && !finished(j)
}

// finished reports whether a job needs no coordinator.
func finished(j *locuspb.Job) bool { return Ended(j.State) && j.Forgotten }

// notice takes over a change of the record, if there is one.
func (s *shell) notice() {
	select {
	case rec := <-s.changed:
		s.take(rec)
	default:
	}
}

func (s *shell) take(rec record) {
	if rec.job.Revision > s.c.job.Revision {
		s.raw = rec.raw
		s.c.Changed(rec.job)
	}
}

// wait waits for some time, or until the record changes.
func (s *shell) wait(ctx context.Context, d time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	case rec := <-s.changed:
		s.take(rec)
	}
}

// save replaces the record. If somebody else has changed it, it takes over that change.
func (s *shell) save(ctx context.Context, job *locuspb.Job) bool {
	raw, err := Encode(job)
	if err != nil {
		s.log.Error("the record of a job can't be written", "job", s.id, "error", err)
		return false
	}
	err = s.cluster.Replace(ctx, s.id, s.raw, raw)
	var other *api.ConditionError
	switch {
	case err == nil, errors.As(err, &other) && bytes.Equal(other.Value, raw): // an earlier attempt has written it
		s.raw = raw
		s.c.Saved(job)
		return true
	case errors.As(err, &other) && other.Exists:
		if rec, ok := s.decode(s.id, other.Value); ok {
			s.take(rec)
		}
		return true
	}
	s.log.Debug("writing the record of a job failed", "job", s.id, "error", err)
	return false
}

// Encode returns the value of a job's record. If that would be too long, it leaves out the summary and the last skipped keys:
// otherwise the job could not end.
func Encode(job *locuspb.Job) ([]byte, error) {
	job = proto.CloneOf(job)
	job.Total = 0
	job.WaitsFor = nil
	job.LagMs = 0
	job.Next = 0
	job.Frontier = 0
	if proto.Size(job) > keys.MaxValueLen {
		job.Summary = nil
	}
	for len(job.SkippedKeys) > 0 && proto.Size(job) > keys.MaxValueLen {
		job.SkippedKeys = job.SkippedKeys[:len(job.SkippedKeys)-1]
	}
	return proto.MarshalOptions{Deterministic: true}.Marshal(job)
}
