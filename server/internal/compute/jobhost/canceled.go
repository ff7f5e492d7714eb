package jobhost

import (
	"context"
	"errors"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/retry"
	"github.com/locuskv/locus/internal/hlc"
)

// lastRunWait is how long a cancellation waits for a task's first attempt, because a schedule has already counted
// that run.
const lastRunWait = 2 * time.Second

// Replace implements jobs.Cluster. It cancels the tasks of a trigger or schedule before the record says that the job is
// canceled. If that fails, as with an unavailable range, the job is canceled all the same. But it cannot be forgotten
// until its tasks are canceled in all ranges.
func (c jobCluster) Replace(ctx context.Context, id string, old, next []byte) error {
	before := new(locuspb.Job)
	j := new(locuspb.Job)
	if err := errors.Join(proto.Unmarshal(old, before), proto.Unmarshal(next, j)); err != nil {
		return err
	}

	if j.State == locuspb.JobState_JOB_STATE_CANCELED && api.Standing(j.Work) && api.JobFunction(j.Work) != "" {
		err := c.host.cancelTasks(ctx, j, before.EndedMs)
		if err != nil && j.Forgotten && api.CodeOf(err) != api.CodeKeyspaceNotFound {
			return err
		}
	}
	return c.Records.Replace(ctx, id, old, next)
}

// cancelTasks deletes the waiting tasks of a job. Dead ones remain, because they run only if a user retries them.
// The tasks that a user has retried since canceledMs remain too. canceledMs is 0 until the cancellation is recorded.
// REQUIRES: the job takes no further steps (rule R12).
func (h *Host) cancelTasks(ctx context.Context, j *locuspb.Job, canceledMs int64) error {
	do := func(t *locuspb.TaskRequest) (*locuspb.TaskResponse, error) {
		ctx, cancel := context.WithTimeout(ctx, quickOrder)
		defer cancel()
		return h.KV.Task(ctx, t)
	}
	names := append([]string{api.JobName(j)}, j.FormerNames...)
	began := time.Now()

	key := j.Work.Span.Start // with id, the position of the next page
	var id []byte
	for len(key) > 0 {
		page, err := do(&locuspb.TaskRequest{
			Action: locuspb.TaskRequest_LIST, Span: j.Work.Span, Key: key, Id: id, Limit: 1000,
		})
		if err != nil {
			return err
		}

		// A task that has not had its first attempt is given some time for it. Its page is then read again.
		again := false
		for _, t := range page.Tasks {
			retried := canceledMs != 0 && hlc.Timestamp(t.Created).Time().UnixMilli() >= canceledMs
			if t.State != locuspb.Task_WAITING || retried || !slices.Contains(names, string(t.Job)) {
				continue
			}
			if t.Attempts == 0 && time.Since(began) < lastRunWait {
				again = true
				continue
			}
			_, err := do(&locuspb.TaskRequest{Action: locuspb.TaskRequest_CANCEL, Key: t.Key, Id: t.Id})
			if err != nil {
				return err
			}
		}

		if !again {
			key = page.NextKey
			id = page.NextId
		} else if err := retry.Sleep(ctx, jobPause); err != nil {
			return err
		}
	}
	return nil
}
