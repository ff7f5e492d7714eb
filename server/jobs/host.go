package jobs

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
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
	changed chan []byte // the newest record; it has room for one
	last    []byte      // the last value of changed
	ended   chan struct{}
}

// NewHost makes a host without coordinators.
func NewHost(c Cluster, maxOffset time.Duration, log *slog.Logger) *Host {
	return &Host{cluster: c, maxOffset: maxOffset, log: log, running: make(map[string]*hosted)}
}

// Update tells the host all jobs whose records lie on this node, with the values of the records. It starts and ends
// coordinators accordingly. Only one goroutine may call it.
func (h *Host) Update(ctx context.Context, records map[string][]byte) {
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
		if r := h.running[id]; r != nil {
			if !bytes.Equal(r.last, raw) {
				select { // replace a record that was not read yet
				case <-r.changed:
				default:
				}
				r.changed <- raw
				r.last = raw
			}
			continue
		}
		job := new(locuspb.Job)
		if err := proto.Unmarshal(raw, job); err != nil {
			h.log.Error("the record of a job is damaged", "job", id, "error", err)
			continue
		}
		if Ended(job.State) && job.Forgotten {
			continue
		}
		r := &hosted{changed: make(chan []byte, 1), last: raw, ended: make(chan struct{})}
		var own context.Context
		own, r.cancel = context.WithCancel(ctx)
		h.running[id] = r
		h.wg.Go(func() {
			defer close(r.ended)
			defer r.cancel()
			s := &shell{Host: h, id: id, raw: raw, changed: r.changed, c: NewCoordinator(job, h.maxOffset)}
			s.run(own)
		})
	}
}

// Wait waits for all coordinators, whose context must have ended.
func (h *Host) Wait() { h.wg.Wait() }

// shell does what a coordinator decides.
type shell struct {
	*Host
	id      string
	raw     []byte // the record as the coordinator knows it
	changed <-chan []byte
	c       *Coordinator
}

func (s *shell) run(ctx context.Context) {
	for ctx.Err() == nil {
		s.notice()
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
		default:
			s.wait(ctx, a.Wait)
		}
	}
}

// notice takes over a change of the record, if there is one.
func (s *shell) notice() {
	select {
	case raw := <-s.changed:
		s.take(raw)
	default:
	}
}

func (s *shell) take(raw []byte) {
	job := new(locuspb.Job)
	if err := proto.Unmarshal(raw, job); err != nil {
		s.log.Error("the record of a job is damaged", "job", s.id, "error", err)
		return
	}
	if job.Revision > s.c.job.Revision {
		s.raw = raw
		s.c.Changed(job)
	}
}

// wait waits for some time, or until the record changes.
func (s *shell) wait(ctx context.Context, d time.Duration) {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-ctx.Done():
	case <-timer.C:
	case raw := <-s.changed:
		s.take(raw)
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
		s.take(other.Value)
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
				s.log.Debug("a node does not work on a job", "job", s.id, "store", a.from, "order", o.Kind, "error", a.err)
				continue
			}
			answered++
			if s.c.Reported(o, a.from, a.report) {
				return true
			}
		case raw := <-s.changed:
			before := s.c.job.Revision
			if s.take(raw); s.c.job.Revision != before {
				return true
			}
		case <-ctx.Done():
			return false
		}
	}
	s.c.Answered(o)
	return o.Kind == locuspb.JobOrder_STOP && answered == len(nodes)
}

// Encode returns the value of a job's record. If the skipped keys are too long for a value, it leaves out the last ones:
// otherwise the job could not end.
func Encode(job *locuspb.Job) ([]byte, error) {
	job = proto.CloneOf(job)
	job.Total, job.WaitsFor = 0, nil
	for len(job.SkippedKeys) > 0 && proto.Size(job) > keys.MaxValueLen {
		job.SkippedKeys = job.SkippedKeys[:len(job.SkippedKeys)-1]
	}
	return proto.MarshalOptions{Deterministic: true}.Marshal(job)
}

// Outdated returns the jobs whose records are to be deleted: those that ended before a time, and the oldest of all others
// beyond a number.
func Outdated(records map[string][]byte, before time.Time, most int) (out []string) {
	type ended struct {
		id string
		at int64
	}
	var all []ended
	for id, raw := range records {
		job := new(locuspb.Job)
		if proto.Unmarshal(raw, job) == nil && Ended(job.State) && job.Forgotten {
			all = append(all, ended{id, job.EndedMs})
		}
	}
	slices.SortFunc(all, func(a, b ended) int { return cmp.Compare(b.at, a.at) })
	for i, e := range all {
		if i >= most || e.at < before.UnixMilli() {
			out = append(out, e.id)
		}
	}
	return out
}
