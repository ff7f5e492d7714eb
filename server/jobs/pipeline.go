package jobs

import (
	"context"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/message"
)

// The job of a pipeline has two phases. Its rows are made first, without any grant. Then the orders to work name the outputs
// that have them. If a node can't read one, the job goes back to the first phase for what is lost (rule H3).

// Pipeline makes the rows of one job. It is not safe for concurrent use.
type Pipeline interface {
	// Make makes the rows that are missing. After an error it keeps what is done. One that is not retryable fails the job.
	Make(ctx context.Context) (Rows, error)
	// Lost tells that the outputs on a store can't be read.
	Lost(store ids.StoreID)
	// Close leaves the outputs to the next coordinator.
	Close()
}

// Rows are the rows of a pipeline.
type Rows struct {
	Outputs []*locuspb.Output
	Summary []byte
}

func (r *Rows) count() (n uint64) {
	for _, o := range r.Outputs {
		n += o.Rows
	}
	return n
}

func hasPipeline(j *locuspb.Job) bool { return api.JobPipeline(j.Work) != nil }

// Made tells the outcome of an action that makes rows. It returns false if there should be a pause before the next action.
func (c *Coordinator) Made(rows Rows, err error) bool {
	c.lost = 0
	switch {
	case err == nil:
		c.rows = &rows
	case message.Retryable(err):
		return false
	default:
		c.failure = &locuspb.JobReport{Error: api.ToProto(err)}
	}
	return true
}

// makeRows makes the rows of the job, until they are done or its record changes.
func (s *shell) makeRows(ctx context.Context, lost ids.StoreID) bool {
	if s.pipeline == nil {
		var err error
		if s.pipeline, err = s.cluster.Pipeline(s.c.job); err != nil {
			return s.c.Made(Rows{}, err)
		}
	}
	if lost != 0 {
		s.pipeline.Lost(lost)
	}
	making, cancel := context.WithCancel(ctx)
	defer cancel()
	var rows Rows
	done := make(chan error, 1)
	go func() {
		var err error
		rows, err = s.pipeline.Make(making)
		done <- err
	}()
	for {
		select {
		case rec := <-s.changed:
			if s.take(rec); s.c.job.Wanted != locuspb.JobState_JOB_STATE_RUNNING || s.c.job.Run != s.c.run {
				cancel()
			}
		case err := <-done:
			if err != nil && making.Err() != nil {
				err = &api.RetryError{Reason: "the job was interrupted"}
			}
			if err != nil {
				s.log.Debug("making the rows of a job failed", "job", s.id, "error", err)
			}
			return s.c.Made(rows, err)
		}
	}
}

// endPipeline deletes what the nodes keep for the job's pipeline, once the job has ended.
func (s *shell) endPipeline(ctx context.Context) {
	if j := s.c.job; Ended(j.State) && hasPipeline(j) && !s.cleaned {
		s.closePipeline()
		s.cluster.EndPipeline(ctx, j)
		s.cleaned = true
	}
}

func (s *shell) closePipeline() {
	if s.pipeline != nil {
		s.pipeline.Close()
		s.pipeline = nil
	}
}
