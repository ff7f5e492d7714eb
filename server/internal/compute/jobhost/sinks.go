package jobhost

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/frontier"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/server/internal/compute/jobcatalog"
	"github.com/locuskv/locus/server/jobs"
)

// maxSinkLease bounds the time for which a process that has died keeps others from taking over.
const maxSinkLease = time.Hour

// sinkRecords are the two records of a sink, as they were read and as they are to be written.
type sinkRecords struct {
	job              *locuspb.Job
	state            *locuspb.SinkState
	rawJob, rawState []byte
	caller           string // who has read them
}

// ClaimSink makes a process the owner of a sink, unless another one's lease is running. Clocks decide only when that happens.
// What keeps a replaced process from saving its position is the run number.
func (h *Host) ClaimSink(ctx context.Context, by jobcatalog.Caller, req *locuspb.ClaimSinkRequest) (*locuspb.ClaimSinkResponse, error) {
	if req.Process == 0 || req.LeaseMs <= 0 || req.LeaseMs > maxSinkLease.Milliseconds() {
		return nil, &api.InvalidArgumentError{Reason: "the claim of a sink needs a process, and a lease of 1 ms to 1 h"}
	}
	r, err := h.changeSink(ctx, by, req.Id, req.Created, func(r *sinkRecords, now hlc.Timestamp) bool {
		state := r.state
		if state.Process != req.Process {
			if sinkOwned(state, now) {
				return false
			}
			state.Run = state.Run + 1
			state.Process = req.Process
			state.Sequence = 0
			state.Pending = 0
			state.WaitsFor = ""
			if h.Gate.Version() >= version.SafeDefaults {
				state.Claimant = by.Owner
			}
		}
		state.Deadline = max(state.Deadline, uint64(now.Add(time.Duration(req.LeaseMs)*time.Millisecond)))
		return true
	})
	if err != nil {
		return nil, err
	}
	h.explainGone(r.job)
	if r.state.Process != req.Process {
		return &locuspb.ClaimSinkResponse{Status: r.status(0)}, nil
	}
	return &locuspb.ClaimSinkResponse{Status: r.status(r.state.Run), Position: r.state.Position}, nil
}

// ReportSink saves the position of a sink's owner, and renews or ends its lease.
func (h *Host) ReportSink(ctx context.Context, by jobcatalog.Caller, req *locuspb.ReportSinkRequest) (*locuspb.ReportSinkResponse, error) {
	if req.LeaseMs < 0 || req.LeaseMs > maxSinkLease.Milliseconds() {
		return nil, &api.InvalidArgumentError{Reason: "the lease of a sink must be from 0 to 1 h"}
	}
	if _, err := frontier.Decode(req.Position); err != nil && len(req.Position) > 0 {
		return nil, &api.InvalidArgumentError{Reason: "the position can't be used: " + err.Error()}
	}
	owns := func(state *locuspb.SinkState) bool { return state.Run == req.Run && state.Process != 0 }
	r, err := h.changeSink(ctx, by, req.Id, req.Created, func(r *sinkRecords, now hlc.Timestamp) bool {
		if !owns(r.state) || req.Sequence <= r.state.Sequence {
			return false
		}
		r.take(req, now)
		return true
	})
	if err != nil {
		return nil, err
	}
	h.explainGone(r.job)
	if !owns(r.state) {
		return &locuspb.ReportSinkResponse{Status: r.status(0)}, nil
	}
	return &locuspb.ReportSinkResponse{Status: r.status(req.Run)}, nil
}

// take applies a report of the owner.
func (r *sinkRecords) take(req *locuspb.ReportSinkRequest, now hlc.Timestamp) {
	state := r.state
	state.Sequence = req.Sequence
	state.Pending = req.Pending
	state.WaitsFor = req.WaitsFor
	state.Deadline = uint64(now.Add(time.Duration(req.LeaseMs) * time.Millisecond))
	if req.LeaseMs == 0 {
		state.Process = 0
	}
	if len(req.Position) > 0 {
		state.Position, state.Restart = req.Position, r.job.Restart
	}
	switch j := r.job; {
	case j.Wanted != locuspb.JobState_JOB_STATE_RUNNING:
	case req.Failure != nil:
		r.want(locuspb.JobState_JOB_STATE_PAUSED, req.Failure)
	case j.Reason != nil: // it was resumed
		r.want(j.Wanted, nil)
	}
}

// want sets the job's desired state. Its coordinator then updates the actual state.
func (r *sinkRecords) want(state locuspb.JobState, reason *locuspb.Error) {
	r.job.Wanted, r.job.Reason = state, reason
	r.job.Revision++
}

// status returns the answer to a process that has this run, or 0.
func (r *sinkRecords) status(run uint64) *locuspb.SinkStatus {
	j := r.job
	status := &locuspb.SinkStatus{
		Created: j.Created, Run: run, Wanted: j.Wanted, Reason: j.Reason, Restart: j.Restart > r.state.Restart, RestartExisting: j.RestartExisting,
	}
	if jobs.Ended(j.State) {
		status.Wanted = j.State
	}
	// Processes of all releases exit successfully after a cancellation, and with the reason after a failure.
	if status.Wanted == locuspb.JobState_JOB_STATE_CANCELED && stoppedByOther(j, r.caller) {
		status.Wanted, status.Reason = locuspb.JobState_JOB_STATE_FAILED, api.ToProto(invalid("user %q has canceled it", j.StoppedBy))
	}
	return status
}

func sinkOwned(state *locuspb.SinkState, now hlc.Timestamp) bool {
	return state.Process != 0 && now < hlc.Timestamp(state.Deadline)
}

// changeSink reads the records of a sink and lets change alter them. If that returns true, it writes them, or begins again if
// somebody else has written one meanwhile. The records of a job that ends stay as they are. If the keyspace was dropped, the job
// fails.
func (h *Host) changeSink(
	ctx context.Context, by jobcatalog.Caller, id string, created uint64, change func(*sinkRecords, hlc.Timestamp) bool,
) (*sinkRecords, error) {
	for {
		r, err := h.loadSink(ctx, by, id, created)
		if err != nil || jobs.Ended(r.job.State) || jobs.Ended(r.job.Wanted) {
			return r, err
		}
		revision := r.job.Revision
		switch _, err := h.Layout(ctx, r.job.Work.Span.Start); {
		case errors.As(err, new(*api.KeyspaceNotFoundError)):
			r.want(locuspb.JobState_JOB_STATE_FAILED, api.ToProto(&api.KeyspaceNotFoundError{Name: r.job.Keyspace}))
		case err != nil:
			return nil, err
		case !change(r, h.Clock.Now()):
			return r, nil
		}
		if err := h.saveSink(ctx, r, revision); !errors.As(err, new(*api.ConditionError)) {
			return r, err
		}
	}
}

func (h *Host) loadSink(ctx context.Context, by jobcatalog.Caller, id string, created uint64) (*sinkRecords, error) {
	j, raw, err := h.findToChange(ctx, by, id, created)
	switch {
	case err != nil:
		return nil, err
	case !isSink(j):
		return nil, &api.InvalidArgumentError{Reason: fmt.Sprintf("job %q is not a sink", id)}
	}
	r := &sinkRecords{job: j, rawJob: raw, caller: by.Owner}
	r.state, r.rawState, err = h.loadSinkState(ctx, j)
	return r, err
}

// loadSinkState returns the state of a sink, and the value of its record, which may be absent or from an earlier job.
func (h *Host) loadSinkState(ctx context.Context, j *locuspb.Job) (*locuspb.SinkState, []byte, error) {
	l, err := h.Records.Layout()
	if err != nil {
		return nil, nil, err
	}
	key := l.Encode([]byte(j.Id + jobState))
	resp, err := h.KV.Do(ctx, key, &locuspb.Request{Op: &locuspb.Request_Get{Get: &locuspb.GetRequest{Key: key}}})
	if err != nil {
		return nil, nil, err
	}
	raw, state := resp.GetGet().GetValue(), new(locuspb.SinkState)
	if err := proto.Unmarshal(raw, state); err != nil {
		return nil, nil, fmt.Errorf("server: the state of sink %q: %w", j.Id, err)
	}
	if state.Created != j.Created {
		state = &locuspb.SinkState{Created: j.Created, Position: firstPosition(j, state.Position)}
	}
	return state, raw, nil
}

// saveSink writes the state, and the job if its revision is no longer the one that was read. The condition on the job's record
// keeps a state from being written after the job was deleted.
func (h *Host) saveSink(ctx context.Context, r *sinkRecords, revision uint64) error {
	l, err := h.Records.Layout()
	if err != nil {
		return err
	}
	value, err := proto.Marshal(r.state)
	if err != nil {
		return err
	}
	if len(value) > keys.MaxValueLen {
		return &api.LimitError{What: "size of a sink's state", Limit: keys.MaxValueLen, Got: int64(len(value))}
	}
	head, key := l.Encode([]byte(r.job.Id+jobHead)), l.Encode([]byte(r.job.Id+jobState))
	w := &locuspb.WriteRequest{
		Mutations: []*locuspb.Mutation{{Key: key, Value: value}},
		Conditions: []*locuspb.Condition{
			{Key: key, Kind: locuspb.Condition_VALUE, Value: r.rawState}, {Key: head, Kind: locuspb.Condition_VALUE, Value: r.rawJob},
		},
	}
	if len(r.rawState) == 0 {
		w.Conditions[0].Kind = locuspb.Condition_ABSENT
	}
	if r.job.Revision != revision {
		raw, err := jobs.Encode(r.job)
		if err != nil {
			return err
		}
		w.Mutations = append(w.Mutations, &locuspb.Mutation{Key: head, Value: raw})
	}
	_, err = h.KV.Write(ctx, key, w)
	return err
}

// addSinkProgress adds how far a sink is behind, and what it waits for.
func (h *Host) addSinkProgress(ctx context.Context, j *locuspb.Job) {
	state, _, err := h.loadSinkState(ctx, j)
	if err != nil {
		j.WaitsFor = append(j.WaitsFor, "the state of the sink can't be read: "+err.Error())
		return
	}
	now := h.Clock.Now()
	// All changes up to the position were sent. Only a running process knows whether there are any after it.
	behind := hlc.Timestamp(j.Created)
	if f, err := frontier.Decode(state.Position); err == nil {
		behind, j.Frontier = max(behind, f.Oldest()), uint64(f.Resolved())
	}
	switch id, _ := keys.KeyspaceOf(j.Work.Span.Start); {
	case h.Map.Gone(id):
		j.WaitsFor = append(j.WaitsFor, "the keyspace was dropped: cancel this sink, or restart it if the keyspace was replaced")
	case !sinkOwned(state, now):
		j.WaitsFor = append(j.WaitsFor, "no process runs this sink")
	case state.Pending != 0:
		behind = max(behind, hlc.Timestamp(state.Pending)) // records that existed before the sink are older than its position
		if state.WaitsFor != "" {
			j.WaitsFor = append(j.WaitsFor, state.WaitsFor)
		}
	case j.Reason == nil:
		behind = now
	}
	j.LagMs = max(0, now.Millis()-behind.Millis())
}
