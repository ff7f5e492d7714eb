package jobs

import (
	"context"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/protocol/message"
)

// The job of a pipeline has two phases. Its rows are made first, without any grant. Then the orders to work name the outputs
// that have them. If a node can't read one, the job goes back to the first phase for what is lost (rule H3).

// Pipeline makes the rows of one job, and keeps them and their timestamp alive. It is not safe for concurrent use.
type Pipeline interface {
	// Make makes the rows that are missing. lost is a store whose outputs a node could not read; 0: none. After an error Make keeps
	// what is done. One that is not retryable fails the job.
	Make(ctx context.Context, lost ids.StoreID) (Rows, error)
	// Close leaves the outputs to the next coordinator.
	Close()
}

// Rows are the rows of a pipeline.
type Rows struct {
	Outputs []*locuspb.Output
	Summary []byte
}

// totals returns the number of the rows, and the sum of the hashes of their keys.
func (r *Rows) totals() (n, keySum uint64) {
	for _, o := range r.Outputs {
		n, keySum = n+o.Rows, keySum+o.KeySum
	}
	return n, keySum
}

// errOtherRows fails a job that would write the beginning of one set of rows and the end of another (rule H3).
var errOtherRows = &api.InvalidArgumentError{Reason: "lost rows were recomputed with different keys: " +
	"a map function is not deterministic, or the last of the top rows are ordered by floats that are nearly equal"}

func hasPipeline(j *locuspb.Job) bool { return api.JobPipeline(j.Work) != nil }

// Made tells the outcome of an action that makes rows. It returns false if there should be a pause before the next action.
func (c *Coordinator) Made(rows Rows, err error) bool {
	c.lost = 0
	if n, keySum := rows.totals(); err == nil && c.job.Rows != nil && (n != *c.job.Rows || keySum != c.job.KeySum) {
		err = errOtherRows
	}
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
	if err := s.openPipeline(); err != nil {
		return s.c.Made(Rows{}, err)
	}
	making, cancel := context.WithCancel(ctx)
	defer cancel()
	var rows Rows
	done := make(chan error, 1)
	go func() {
		var err error
		rows, err = s.pipeline.Make(making, lost)
		done <- err
	}()
	for {
		select {
		case rec := <-s.changed:
			s.take(rec)
			if s.c.job.Wanted != locuspb.JobState_JOB_STATE_RUNNING || s.c.job.Run != s.c.run {
				cancel()
			}
		case err := <-done:
			if err != nil && making.Err() != nil {
				err = &api.RetryError{Reason: "the job was interrupted"}
			}
			if err != nil {
				s.log.Debug("computing the rows of a job failed", "job", s.id, "error", err)
			}
			return s.c.Made(rows, err)
		}
	}
}

// tendPipeline keeps the job's pipeline alive, also while the job is paused. Once the job has ended, it deletes what the nodes keep.
func (s *shell) tendPipeline(ctx context.Context) {
	switch j := s.c.job; {
	case !hasPipeline(j) || s.cleaned:
	case !Ended(j.State):
		_ = s.openPipeline() // makeRows reports an error
	default:
		s.closePipeline()
		s.cluster.EndPipeline(ctx, j)
		s.cleaned = true
	}
}

func (s *shell) openPipeline() (err error) {
	if s.pipeline == nil {
		s.pipeline, err = s.cluster.Pipeline(s.c.job)
	}
	return err
}

func (s *shell) closePipeline() {
	if s.pipeline != nil {
		s.pipeline.Close()
		s.pipeline = nil
	}
}
