package jobhost

import (
	"context"
	"fmt"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/frontier"
	"github.com/locuskv/locus/internal/protocol/share"
	"github.com/locuskv/locus/server/internal/compute/jobcatalog"
	"github.com/locuskv/locus/server/jobs"
)

// A sink fails when its keyspace is replaced, and a supervisor then restarts its process, which creates the job again.
// The receiver still has the records of the old keyspace. So the new job is treated as one that has lost changes: it
// is paused until a user chooses how to continue. The same holds for a sink that another user has canceled.

func isSink(j *locuspb.Job) bool { return j.GetWork().GetOptions().GetSink() != nil }

func hasLostChanges(j *locuspb.Job) bool {
	return api.Code(j.Reason.GetCode()) == api.CodeTimestampUnavailable
}

// endOrphanedSink makes a sink fail whose keyspace was dropped while no process ran it. It returns an *api.RetryError
// until the job has ended, and nil for any other job.
func (h *Host) endOrphanedSink(ctx context.Context, j *locuspb.Job) error {
	if id, _ := keys.KeyspaceOf(j.Work.Span.Start); !isSink(j) || jobs.Ended(j.State) || !h.Map.Gone(id) {
		return nil
	}
	unchanged := func(*sinkRecords, hlc.Timestamp) bool { return false }
	if _, err := h.changeSink(ctx, jobcatalog.Caller{}, j.Id, j.Created, unchanged); err != nil {
		return err
	}
	return &api.RetryError{Reason: "the sink of the dropped keyspace has not ended yet"}
}

// stoppedByOther reports whether a user other than the given one has paused or canceled a job.
func stoppedByOther(j *locuspb.Job, user string) bool {
	return share.IsUser(j.StoppedBy) && j.StoppedBy != user
}

// inheritGap pauses a new sink that takes the place of one whose process has failed because the job ended.
func inheritGap(j, ended *locuspb.Job) {
	var gap string
	switch {
	case !isSink(j) || !isSink(ended) || ended.Deleted:
		return
	case ended.State == locuspb.JobState_JOB_STATE_FAILED && ended.Keyspace == j.Keyspace:
		gap = fmt.Sprintf("keyspace %q was replaced, and the receiver has the records of the old one", j.Keyspace)
	case ended.State == locuspb.JobState_JOB_STATE_CANCELED && stoppedByOther(ended, j.Owner) && sameJob(ended.Work, j.Work):
		gap = fmt.Sprintf("user %q canceled the sink, and the receiver lacks the changes since then", ended.StoppedBy)
	default:
		return
	}
	j.Wanted, j.State = locuspb.JobState_JOB_STATE_PAUSED, locuspb.JobState_JOB_STATE_PAUSED
	j.Reason = api.ToProto(&api.TimestampUnavailableError{
		Timestamp: hlc.Timestamp(ended.Created), Oldest: hlc.Timestamp(j.Created),
		Reason: gap + "; resume the sink with --existing to send all records, or with --from-now to send only new changes",
	})
}

// firstPosition returns the position of a sink that has saved none. After inheritGap it is one that can't be read, so
// that processes of all releases begin as the user has chosen. It keeps the origin of the ended sink's position, if any.
func firstPosition(j *locuspb.Job, ended []byte) []byte {
	if !hasLostChanges(j) {
		return nil
	}
	_, origin, _ := frontier.DecodeIn(ended)
	origin.Cluster = ""
	return frontier.Frontier{{Span: api.SpanFromProto(j.Work.Span), Done: 1}}.EncodeIn(origin)
}
