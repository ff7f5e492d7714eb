package jobhost

import (
	"context"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/frontier"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/retry"
)

// consumerScan is the interval at which Consumers is updated.
const consumerScan = 5 * time.Second

// Consumers describes the continuous jobs that this node coordinates, for alerts about those that stop without pausing.
type Consumers struct {
	// SinkLag is the age of the oldest saved position of a running sink.
	SinkLag time.Duration
	// Orphaned counts the jobs that failed because their keyspace was replaced, and have not been created again.
	Orphaned int
}

// orphanedFor is how long a job counts as orphaned. After that the alert ends, even if nobody deletes a job that is not
// needed any more.
const orphanedFor = time.Hour

// consumerSurvey has the job records that lie on this node, and the last result for them.
type consumerSurvey struct {
	sync.Mutex
	records map[string][]byte // replaced, never modified
	result  Consumers
}

func (s *consumerSurvey) set(records map[string][]byte) {
	s.Lock()
	defer s.Unlock()
	s.records = records
}

// Consumers returns the result of the last survey.
func (h *Host) Consumers() Consumers {
	h.survey.Lock()
	defer h.survey.Unlock()
	return h.survey.result
}

// watchConsumers updates Consumers until ctx ends.
func (h *Host) watchConsumers(ctx context.Context) {
	for retry.Sleep(ctx, consumerScan) == nil {
		h.survey.Lock()
		records := h.survey.records
		h.survey.Unlock()
		result, err := h.surveyConsumers(ctx, records)
		if err != nil {
			h.Log.Debug("reading the positions of sinks failed", "error", err)
			continue
		}
		h.survey.Lock()
		h.survey.result = result
		h.survey.Unlock()
	}
}

func (h *Host) surveyConsumers(ctx context.Context, records map[string][]byte) (c Consumers, _ error) {
	ctx, cancel := context.WithTimeout(ctx, consumerScan)
	defer cancel()
	for id, raw := range records {
		j := new(locuspb.Job)
		switch {
		case proto.Unmarshal(raw, j) != nil || j.Id != id || j.Deleted || !api.Standing(j.Work):
		case j.State == locuspb.JobState_JOB_STATE_FAILED:
			if _, exists := h.Map.Keyspace(j.Keyspace); exists && time.Since(time.UnixMilli(j.EndedMs)) < orphanedFor {
				c.Orphaned++
			}
		case j.State == locuspb.JobState_JOB_STATE_RUNNING && isSink(j):
			state, _, err := h.loadSinkState(ctx, j)
			if err != nil {
				return c, err
			}
			at := hlc.Timestamp(j.Created)
			if f, err := frontier.Decode(state.Position); err == nil {
				at = max(at, f.Oldest())
			}
			c.SinkLag = max(c.SinkLag, h.Clock.Now().Sub(at))
		}
	}
	return c, nil
}
