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
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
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

// retryPause is the pause after an order that some node did not carry out.
const retryPause = 200 * time.Millisecond

// Host runs the coordinators of the jobs whose records lie on this node.
type Host struct {
	cluster   Cluster
	maxOffset time.Duration
	log       *slog.Logger
	wg        sync.WaitGroup
	running   map[string]*hosted // used by Update only
}

type hosted struct {
	cancel  context.CancelFunc
	changed chan record // the newest record; it has room for one
	last    record      // the last value of changed
	ended   chan struct{}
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
	NotReading int64 // paused triggers, window jobs and sinks: the changes that they have not read are kept for an hour
}

func (c *Counts) add(j *locuspb.Job) {
	if !Ended(j.State) {
		c.Unfinished++
	}
	if Stuck(j) {
		c.Stuck++
	}
	if j.State == locuspb.JobState_JOB_STATE_PAUSED && (api.ReadsChanges(j.Work) || j.GetWork().GetOptions().GetSink() != nil) {
		c.NotReading++
	}
}

// NewHost makes a host without coordinators.
func NewHost(c Cluster, maxOffset time.Duration, log *slog.Logger) *Host {
	return &Host{cluster: c, maxOffset: maxOffset, log: log, running: make(map[string]*hosted)}
}

// Update tells the host all jobs whose records lie on this node, with the values of the records. It starts and ends
// coordinators accordingly, and counts the jobs. Only one goroutine may call it.
func (h *Host) Update(ctx context.Context, records map[string][]byte) (counts Counts) {
	for id, r := range h.running {
		select {
		case <-r.ended:
			delete(h.running, id)
			continue
		default:
		}
		if _, here := records[id]; !here {
			r.cancel()
		}
	}
	for id, raw := range records {
		r := h.running[id]
		if r != nil && bytes.Equal(r.last.raw, raw) {
			counts.add(r.last.job)
			continue
		}
		rec, ok := h.decode(id, raw)
		if !ok {
			continue
		}
		counts.add(rec.job)
		if r != nil && r.last.job.Created != rec.job.Created { // another job has got the id
			r.cancel()
			r = nil
			delete(h.running, id)
		}
		switch {
		case r != nil:
			select { // replace a record that was not read yet
			case <-r.changed:
			default:
			}
			r.changed <- rec
			r.last = rec
		case !Ended(rec.job.State) || !rec.job.Forgotten:
			h.start(ctx, id, rec)
		}
	}
	return counts
}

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
func (h *Host) start(ctx context.Context, id string, rec record) {
	r := &hosted{changed: make(chan record, 1), last: rec, ended: make(chan struct{})}
	ctx, r.cancel = context.WithCancel(ctx)
	h.running[id] = r
	h.wg.Go(func() {
		defer close(r.ended)
		defer r.cancel()
		s := &shell{Host: h, id: id, raw: rec.raw, changed: r.changed, c: NewCoordinator(rec.job, h.maxOffset)}
		s.run(ctx)
	})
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
	for ctx.Err() == nil {
		s.notice()
		s.tendPipeline(ctx)
		a := s.c.Next(s.cluster.Now(), len(s.cluster.Nodes()))
		switch {
		case a.End:
			return
		case a.Save != nil:
			if !s.save(ctx, a.Save) {
				s.wait(ctx, retryPause)
			}
		case a.Order != nil:
			if !s.order(ctx, a.Order) {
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
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-ctx.Done():
	case <-timer.C:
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

// order sends an order to all nodes, and waits for their answers, or until one of them or a change of the record makes
// another action necessary. It returns false if there should be a pause before the next one.
func (s *shell) order(ctx context.Context, o *locuspb.JobOrder) bool {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type answer struct {
		from   ids.StoreID
		report *locuspb.JobReport
		err    error
	}
	nodes := s.cluster.Nodes()
	answers := make(chan answer, len(nodes))
	for _, n := range nodes {
		go func() {
			r, err := s.cluster.Order(ctx, n, o)
			answers <- answer{n, r, err}
		}()
	}
	answered := 0
	for waiting := len(nodes); waiting > 0; {
		select {
		case a := <-answers:
			waiting--
			if a.err != nil {
				s.log.Debug("a node is not running its part of a job", "job", s.id, "store", a.from, "order", o.Kind, "error", a.err)
				if s.c.Unreached(o, a.from) {
					return true
				}
				continue
			}
			answered++
			if s.c.Reported(o, a.from, a.report) {
				return true
			}
		case rec := <-s.changed:
			before := s.c.job.Revision
			if s.take(rec); s.c.job.Revision != before {
				return true
			}
		case <-ctx.Done():
			return false
		}
	}
	s.c.Answered(o)
	return o.Kind == locuspb.JobOrder_STOP && answered == len(nodes)
}

// Encode returns the value of a job's record. If that would be too long, it leaves out the summary and the last skipped keys:
// otherwise the job could not end.
func Encode(job *locuspb.Job) ([]byte, error) {
	job = proto.CloneOf(job)
	job.Total, job.WaitsFor, job.LagMs, job.Next, job.Frontier = 0, nil, 0, 0, 0
	if proto.Size(job) > keys.MaxValueLen {
		job.Summary = nil
	}
	for len(job.SkippedKeys) > 0 && proto.Size(job) > keys.MaxValueLen {
		job.SkippedKeys = job.SkippedKeys[:len(job.SkippedKeys)-1]
	}
	return proto.MarshalOptions{Deterministic: true}.Marshal(job)
}
