package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/backup/internal/changelog"
	"github.com/locuskv/locus/backup/internal/jobstate"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/feedread"
	"github.com/locuskv/locus/internal/base/parallel"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/protocol/version"
)

// pendingWork is what a manifest says about the work that was waiting at its timestamp.
type pendingWork struct {
	Files []entryFile `json:"files,omitempty"`
	// Jobs are the names of the triggers and window jobs whose unhandled changes the files have.
	Jobs []string `json:"jobs,omitempty"`
	// Lost are the ids of the jobs that were so far behind that the cluster had dropped those changes.
	Lost []string `json:"lost,omitempty"`
}

func (p *pendingWork) valid() bool { return !slices.ContainsFunc(p.Files, entryFile.invalid) }

var errTooLate = errors.New("the cluster has dropped changes that a job had not handled at the backup's timestamp: make a new one")

// writePending saves the work that is waiting at the backup's timestamp. The backup's hold does not keep the changes before
// that timestamp, and jobs keep them only until they have handled them. So this comes before the records, and a process that
// resumes the backup uses what an earlier one has saved.
func (c *creator) writePending(ctx context.Context) error {
	mayHaveApps := slices.ContainsFunc(c.plan.Keyspaces, func(k keyspace) bool { return k.Elements == 1 })
	if c.noJobs || c.restricted && !mayHaveApps || c.version < uint32(version.Restores) {
		c.pending = nil
		return nil
	}
	if c.pending != nil {
		return nil
	}
	w := &entryWriter{repo: c.repo, folder: c.place.folder(), prefix: "pending-" + c.process}
	c.pending = new(pendingWork)
	err := c.savePending(ctx, func(e changelog.Entry) error { return w.add(ctx, e) })
	if c.restricted && errors.As(err, new(*feedread.NoRecordsError)) { // a restore needs the work of all keyspaces, or none
		w.discard(ctx)
		c.pending = nil
		return nil
	}
	if err == nil {
		err = w.flush(ctx)
	}
	if err != nil || len(w.files) == 0 {
		return err
	}
	c.pending.Files = w.files
	return c.repo.write(ctx, partFile, c.place.file(partFolder+"/"+w.prefix), partRecord{Pending: c.pending})
}

// savePending emits the key records as of the backup's timestamp, and the changes that jobs have not handled. emit is safe
// for concurrent use, and an entry may be emitted twice.
func (c *creator) savePending(ctx context.Context, emit func(changelog.Entry) error) error {
	room, unread := feedread.NewRoom(), new(jobstate.Unread)
	err := parallel.Limited(ctx, len(c.plan.Keyspaces), smallAtOnce, func(ctx context.Context, i int) error {
		k := c.plan.Keyspaces[i]
		r := feedread.Request{Span: k.layout().All(), To: hlc.Timestamp(c.plan.Timestamp), Patience: c.patience.longest, Room: room}
		err := feedread.Records(ctx, c.db, r, func(rec *locuspb.Change) error {
			return errors.Join(unread.Note(rec), emit(changelog.Entry{Record: true, Change: rec}))
		})
		if err != nil && !errors.As(err, new(*client.KeyspaceNotFoundError)) { // complete decides what a drop means
			return fmt.Errorf("reading the tasks and messages of keyspace %q: %w", k.Name, err)
		}
		return nil
	})
	if err != nil {
		return err
	}
	saved, lost, err := unread.Save(ctx, c.db, hlc.Timestamp(c.plan.Timestamp), c.patience.longest, func(change *locuspb.Change) error {
		return emit(changelog.Entry{Change: change})
	})
	if err != nil {
		return err
	}
	c.pending.Jobs = saved
	for _, job := range lost {
		// The age of the missing changes is the job's lag plus the backup's own age. If the backup's part is the larger one, a
		// new backup is likely to get them. Otherwise this one goes on, so that a slow job does not prevent all backups.
		tooLateAfter := client.Timestamp(c.plan.Timestamp).Time().Add(job.Lag)
		if left, _ := c.clock.Left(tooLateAfter); left < 0 {
			return errTooLate
		}
		c.pending.Lost = append(c.pending.Lost, job.ID)
	}
	return nil
}
