package jobhost

import (
	"context"
	"errors"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/parallel"
	"github.com/locuskv/locus/internal/base/retry"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/share"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/server/internal/compute/jobcatalog"
	"github.com/locuskv/locus/server/internal/peers/kvclient"
	"github.com/locuskv/locus/server/jobs"
)

const (
	// tendEvery is how often a node refreshes its catalog without a request. It is well within the retention window.
	tendEvery = time.Minute
	// A node removes up to pruneBatch records at a time, and goes on after prunePause if there are more.
	pruneBatch = 256
	prunePause = time.Second
)

func (h *Host) refreshCatalog(ctx context.Context) error {
	l, err := h.Records.Layout()
	if err != nil {
		return err
	}
	var parts []keys.Span
	for _, p := range h.Map.Tile(l.All()) {
		parts = append(parts, p.Span)
	}
	return h.catalog.Refresh(ctx, l, parts)
}

// Usage returns the use of the cluster's limits on jobs, as of a minute ago at most. It does no I/O.
func (h *Host) Usage() []share.Usage { return h.catalog.Usage(h.Map.NameOf) }

// TendHistory keeps the catalog current, and removes the records of outdated jobs, until ctx ends. All nodes do so, and
// each sees what the others have removed.
func (h *Host) TendHistory(ctx context.Context) {
	for pause := tendEvery; retry.Sleep(ctx, pause) == nil; {
		pause = tendEvery
		if _, exists := h.Map.Keyspace(Keyspace); !exists {
			continue
		}
		if more, err := h.prune(ctx); err != nil {
			h.Log.Debug("removing the records of finished jobs failed", "error", err)
		} else if more {
			pause = prunePause
		}
	}
}

// EraseHistory has the records of the jobs that had ended by a timestamp removed, and reports whether they are gone. It does
// no I/O. An erasure needs this, because the job that deleted a customer's keys has their prefix.
func (h *Host) EraseHistory(by hlc.Timestamp) bool {
	h.toErase.Store(uint64(by))
	_, exists := h.Map.Keyspace(Keyspace)
	return !exists || h.erased.Load() >= uint64(by)
}

// prune removes one batch of records, and reports whether more are to follow.
func (h *Host) prune(ctx context.Context) (more bool, _ error) {
	ctx, cancel := context.WithTimeout(ctx, kvclient.DefaultTimeout)
	defer cancel()
	toErase := h.toErase.Swap(0) // an erasure repeats its request, unless it is canceled
	if err := h.refreshCatalog(ctx); err != nil {
		return false, err
	}
	outdated := h.catalog.Outdated(time.Now(), pruneBatch)
	if erasable, none := h.catalog.EndedBy(hlc.Timestamp(toErase).Time(), time.Now()); none {
		h.erased.Store(max(toErase, h.erased.Load()))
	} else if len(erasable) > 0 {
		outdated = erasable[:min(len(erasable), pruneBatch)]
	}
	more = len(outdated) == pruneBatch || h.erased.Load() < toErase
	return more, parallel.Limited(ctx, len(outdated), readsAtOnce, func(ctx context.Context, i int) error {
		e := outdated[i]
		j, raw, err := h.Records.Job(ctx, e.ID)
		if err != nil || j == nil || j.Created != e.Job.Created || !j.Forgotten {
			return err
		}
		if err := h.Records.Replace(ctx, e.ID, raw, nil); !errors.As(err, new(*api.ConditionError)) {
			return err
		}
		return nil
	})
}

// DeleteJob hides a job that has ended, and frees its name. Its record is removed later, because the job may still have
// progress in the ranges (rule R13), and the process of a sink has yet to learn who has canceled it.
func (h *Host) DeleteJob(ctx context.Context, by jobcatalog.Caller, req *locuspb.DeleteJobRequest) (*locuspb.DeleteJobResponse, error) {
	if err := h.Gate.Refuse(version.Sharing); err != nil {
		return nil, err
	}
	for {
		j, raw, err := h.findToChange(ctx, by, req.Id, 0)
		switch {
		case err != nil:
			return nil, err
		case j.Deleted: // perhaps by an earlier attempt of this request
			return &locuspb.DeleteJobResponse{}, nil
		case !jobs.Ended(j.State):
			return nil, invalid("job %q has not ended: cancel it first", req.Id)
		}
		j.Deleted, j.Revision = true, j.Revision+1
		value, err := jobs.Encode(j)
		if err != nil {
			return nil, err
		}
		if err := h.Records.Replace(ctx, j.Id, raw, value); !errors.As(err, new(*api.ConditionError)) {
			return &locuspb.DeleteJobResponse{}, err
		}
	}
}
