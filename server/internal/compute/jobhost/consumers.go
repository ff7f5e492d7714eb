package jobhost

import (
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/protocol/frontier"
)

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

// consumerSurvey has what Consumers needs of the records that lie on this node. Its maps are by job ID.
type consumerSurvey struct {
	sync.Mutex
	sinks     map[string]*locuspb.Job // running ones
	positions map[string]sinkPosition // of all sinks
	failed    map[string]failedJob    // continuous ones, for orphanedFor
}

type sinkPosition struct{ created, oldest hlc.Timestamp }

type failedJob struct {
	keyspace string
	ended    time.Time
}

// setJob takes over the record of a job; nil if it is gone.
func (s *consumerSurvey) setJob(id string, j *locuspb.Job) {
	s.Lock()
	defer s.Unlock()
	delete(s.sinks, id)
	delete(s.failed, id)
	switch {
	case j == nil:
		delete(s.positions, id)
	case j.Id != id || j.Deleted || !api.Standing(j.Work):
	case j.State == locuspb.JobState_JOB_STATE_FAILED:
		s.failed[id] = failedJob{j.Keyspace, time.UnixMilli(j.EndedMs)}
	case j.State == locuspb.JobState_JOB_STATE_RUNNING && isSink(j):
		s.sinks[id] = j
	}
}

// setState takes over the record of a sink's state.
func (s *consumerSurvey) setState(id string, raw []byte) {
	state := new(locuspb.SinkState)
	if proto.Unmarshal(raw, state) != nil {
		return
	}
	if f, err := frontier.Decode(state.Position); err == nil {
		s.Lock()
		defer s.Unlock()
		s.positions[id] = sinkPosition{hlc.Timestamp(state.Created), f.Oldest()}
	}
}

// Consumers describes the jobs that this node coordinates. It reads no record.
func (h *Host) Consumers() (c Consumers) {
	s, now := &h.survey, h.Clock.Wall()
	s.Lock()
	defer s.Unlock()
	for id, j := range s.sinks {
		at := hlc.Timestamp(j.Created)
		if p := s.positions[id]; p.created == at {
			at = max(at, p.oldest)
		}
		c.SinkLag = max(c.SinkLag, now.Sub(at))
	}
	for id, j := range s.failed {
		if time.Since(j.ended) >= orphanedFor {
			delete(s.failed, id)
		} else if _, exists := h.Map.Keyspace(j.keyspace); exists {
			c.Orphaned++
		}
	}
	return c
}
