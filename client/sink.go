package client

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/frontier"
)

const (
	// maxSinkPosition bounds the position that a sink saves, which is a part of one value.
	maxSinkPosition = 256 << 10
	// maxSinkText bounds SinkReport.WaitsFor.
	maxSinkText = 1000
	// sinkHold is how long a saved position is held before cluster version 22, which gives it no deadline. A newer one is held after sinkHoldEvery.
	sinkHold      = time.Hour
	sinkHoldEvery = 30 * time.Second
	// maxSinkLag is the age from which a position gets no new hold, so that a slow receiver can't fill the disks of such a cluster.
	maxSinkLag = 24 * time.Hour
)

// Sink is one process's handle to a job that sends the changes of a span to another system. The cluster keeps the sink's
// position, and which process owns it. Package sink has the loop around these methods, and most programs use that.
//
// A Sink is not safe for concurrent use.
type Sink struct {
	ks      *Keyspace
	id      string
	lease   time.Duration
	process uint64
	// created identifies the job, and run this process's time as its owner. Both are 0 before the first claim.
	created, run uint64
	sequence     uint64
	saved        Position // what the cluster has; nil: not known
	// held is the hold of heldFor. heldAt is when a hold was last made or refused.
	held    hold
	heldFor Position
	heldAt  time.Time
	notHeld error // why the last one was refused
}

// SinkOptions are the options of Keyspace.OpenSink. Target and Where belong to the job's definition.
type SinkOptions struct {
	// Target says where the changes go, for job listings. It must not contain secrets.
	Target string
	// Where is the expression with which the sink watches. Empty: all records.
	Where string
	// Lease is how long this process stays the owner without a report, at most an hour. 0: 10 s.
	Lease time.Duration
}

// SinkStatus tells a process whether it may send changes.
type SinkStatus struct {
	// Owner says that this process runs the sink. No other process takes over before Until.
	Owner bool
	Until time.Time
	// Paused says that nothing is to be sent at the moment.
	Paused bool
	// Reason says why the job has paused by itself. It is empty if a user has paused it.
	Reason string
	// Restart means that a user has allowed the sink to start over if its position is too old: from the existing
	// records with RestartExisting, otherwise from the current time (see Position.SkipTo).
	Restart, RestartExisting bool
	// Lost says that the job has paused because it has lost changes. Job.Resume then needs FromExisting or FromNow.
	Lost bool
	// NotHeld says why the cluster does not hold the saved position, which then lasts only for the retention window, or
	// until the previous hold ends. Only Report sets it.
	NotHeld error
}

// SinkReport is what the owner of a sink tells the cluster.
type SinkReport struct {
	// Position follows the last change that the receiver accepted. It is shortened to 256 KiB. Empty: unchanged.
	Position Position
	// Pending is the timestamp of the oldest change that is being sent; 0: there is none.
	Pending Timestamp
	// WaitsFor says why the receiver has not accepted it. It appears in JobStatus.WaitsFor.
	WaitsFor string
	// Lost pauses the job, because the changes after its position can't be read.
	Lost *TimestampUnavailableError
	// Pause, if not empty, pauses the job with this reason.
	Pause string
	// Release lets another process take over at once.
	Release bool
}

// OpenSink creates the job of a sink, or finds the one that has this name and definition. If another job has the name, the
// error is *JobExistsError, unless that is a sink that has ended. The job goes on until it is canceled, or its keyspace is dropped.
// A sink that is opened again after its keyspace was replaced is paused, like one that has lost changes.
func (k *Keyspace) OpenSink(ctx context.Context, name string, span Span, o SinkOptions) (*Sink, error) {
	if err := k.owns("span", span.ks); err != nil {
		return nil, err
	}
	switch {
	case name == "":
		return nil, &InvalidArgumentError{Reason: "the sink has no name"}
	case o.Where != "":
		if _, err := oneCondition([]string{o.Where}); err != nil {
			return nil, err
		}
	}
	work := new(locuspb.JobWork)
	api.SetJobOptions(work, &locuspb.JobOptions{Where: o.Where, Sink: &locuspb.Sink{Target: strings.ToValidUTF8(o.Target, "?")}})
	job, err := beginJob(ctx, span, work, []JobOption{JobID(name)})
	if err != nil {
		return nil, err
	}
	return &Sink{ks: k, id: job.id, lease: cmp.Or(o.Lease, 10*time.Second), process: rand.Uint64() | 1}, nil
}

// Claim makes this process the owner, unless another one's lease is running. The owner gets the saved position, which is empty
// if the sink has not begun. If the job has ended, the error is a *JobError. Its cause is a *KeyspaceNotFoundError if the
// keyspace was dropped. A job that another user has canceled counts as failed, and the cause names that user.
// If another job has taken its name since, the error is a *JobNotFoundError.
// After any other error the call can be repeated.
func (s *Sink) Claim(ctx context.Context) (Position, SinkStatus, error) {
	req, asked := &locuspb.ClaimSinkRequest{Id: s.id, Created: s.created, Process: s.process, LeaseMs: s.lease.Milliseconds()}, time.Now()
	resp, err := callNew(ctx, s.ks.db, "sinks", rpc(service.ClaimSink, req))
	if err != nil {
		return nil, SinkStatus{}, public(err, s.ks)
	}
	s.created = resp.Status.GetCreated()
	s.run = resp.Status.GetRun()
	s.saved = resp.Position
	status, err := s.status(resp.Status, asked)
	return resp.Position, status, err
}

// Report saves the owner's position, and renews its lease. If another process has taken over, it changes nothing, and the
// status says so. The cluster keeps the changes after the saved position, so watch without Hold.
// Errors are those of Claim.
func (s *Sink) Report(ctx context.Context, r SinkReport) (SinkStatus, error) {
	ctx, cancel := s.ks.db.limited(ctx)
	defer cancel()
	s.sequence++
	req := &locuspb.ReportSinkRequest{
		Id: s.id, Created: s.created, Run: s.run, Sequence: s.sequence, LeaseMs: s.lease.Milliseconds(), Pending: uint64(r.Pending),
		WaitsFor: sinkText(r.WaitsFor),
	}
	if p := r.Position.Shorten(maxSinkPosition); len(p) > 0 && !bytes.Equal(p, s.saved) {
		req.Position, s.saved = p, nil // until the answer it is not known which one the cluster has
	}
	if r.Release {
		req.LeaseMs = 0
	}
	if r.Pause != "" {
		req.Failure = api.ToProto(&api.UnavailableError{Reason: sinkText(r.Pause)})
	}
	if e := r.Lost; e != nil {
		req.Failure = api.ToProto(&api.TimestampUnavailableError{Timestamp: hlc.Timestamp(e.Timestamp), Oldest: hlc.Timestamp(e.Oldest), Reason: e.Reason})
	}
	asked := time.Now()
	resp, err := callNew(ctx, s.ks.db, "sinks", rpc(service.ReportSink, req))
	if err != nil {
		return SinkStatus{}, public(err, s.ks)
	}
	status, err := s.status(resp.Status, asked)
	if status.Owner {
		if req.Position != nil {
			s.saved = req.Position
		}
		s.holdSaved(ctx)
		status.NotHeld = s.notHeld
	}
	return status, err
}

func sinkText(s string) string { return strings.ToValidUTF8(s[:min(len(s), maxSinkText)], "?") }

func (s *Sink) status(m *locuspb.SinkStatus, asked time.Time) (SinkStatus, error) {
	if state := jobStates[m.GetWanted()]; state != JobRunning && state != JobPaused {
		s.replaceHold(hold{})
		return SinkStatus{}, &JobError{ID: s.id, State: state, Cause: public(api.FromProto(m.GetReason()), s.ks)}
	}
	return SinkStatus{
		Owner: m.Run != 0, Until: asked.Add(s.lease), Paused: m.Wanted == locuspb.JobState_JOB_STATE_PAUSED,
		Restart: m.Restart, RestartExisting: m.RestartExisting, Reason: m.Reason.GetMessage(),
		Lost: api.Code(m.Reason.GetCode()) == api.CodeTimestampUnavailable,
	}, nil
}

// holdSaved holds the saved position if it has moved. The option Hold of a watch would not do: while the receiver refuses a
// batch, it would hold the position behind that batch, and do so without end.
func (s *Sink) holdSaved(ctx context.Context) {
	if time.Since(s.heldAt) < sinkHoldEvery || bytes.Equal(s.saved, s.heldFor) {
		return
	}
	f, err := frontier.Decode(s.saved)
	if err != nil || time.Since(f.Oldest().Time()) > maxSinkLag {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, s.lease/2) // the next report must not be late
	defer cancel()
	name := fmt.Sprintf("%.50s/%x", s.id, s.created) // the same in each process that runs the sink
	_, held, err := s.ks.db.hold(ctx, Timestamp(f.Oldest()), keys.Span{}, Hold(sinkHold).Named(name), "sink")
	s.heldAt, s.notHeld = time.Now(), holdRefusal(err)
	if err == nil { // otherwise the old hold stays, and the retention window lasts for many more attempts
		s.replaceHold(held)
		s.heldFor = s.saved
	}
}

func (s *Sink) replaceHold(next hold) {
	if s.held.db != nil {
		s.ks.db.releaseLater(s.held)
	}
	s.held = next
}
