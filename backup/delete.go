package backup

import (
	"context"
	"errors"
	"io/fs"
	"slices"
	"strings"
	"time"
)

// Delete deletes a backup, complete or not. Others are not affected, because backups share no files.
func (r *Repository) Delete(ctx context.Context, id string) error {
	p, _, err := r.find(ctx, id)
	if err != nil {
		return err
	}
	return r.delete(ctx, p)
}

// Hold returns the cluster of an incomplete backup, and the id of the hold that its process made there; nil if the backup
// is complete, or so old that the hold has ended. If the process has died, and nobody will resume the backup,
// client.DB.ReleaseHold ends the hold. Otherwise the cluster keeps what is overwritten for up to an hour.
func (r *Repository) Hold(ctx context.Context, id string) (cluster string, hold []byte, err error) {
	p, names, err := r.find(ctx, id)
	if err != nil || isComplete(names) {
		return "", nil, err
	}
	l, err := r.plan(ctx, p)
	if err != nil {
		return "", nil, err
	}
	if time.Since(time.UnixMilli(int64(l.Timestamp>>16))) > heldFor {
		return l.Cluster, nil, nil
	}
	return l.Cluster, l.Hold, nil
}

// heldFor is the longest time from the timestamp of a backup to the end of its hold: a backup takes at most a day, and a hold
// ends an hour after it was last renewed.
const heldFor = 25 * time.Hour

// delete removes the plan first and the manifest last.
//
// Crash: without its plan a backup does not count, so one that is partly deleted is not taken for a complete one (rule
// O4). As long as files are left, List finds it.
func (r *Repository) delete(ctx context.Context, p place) error {
	if err := r.files.Remove(ctx, []string{p.file(planName)}); err != nil {
		return r.unreachable(err)
	}
	for _, folder := range folders {
		if err := r.empty(ctx, p.file(folder)); err != nil {
			return err
		}
	}
	return r.empty(ctx, p.folder())
}

// empty removes the files of a folder, but not those in its own folders.
func (r *Repository) empty(ctx context.Context, folder string) error {
	names, err := r.files.List(ctx, folder)
	if err != nil {
		return r.unreachable(err)
	}
	var files []string
	for _, name := range names {
		if !slices.Contains(folders, name) {
			files = append(files, folder+"/"+name)
		}
	}
	if len(files) == 0 {
		return nil
	}
	if err := r.files.Remove(ctx, files); err != nil {
		return r.unreachable(err)
	}
	return nil
}

// abandoned is the age at which an incomplete backup is deleted by Keep. A backup ends at most 24 h after the time of its
// data, so one of this age is not running any more.
const abandoned = 48 * time.Hour

// Keep deletes old backups, and returns their ids. own is the backup that the caller has just made. Keep retains the n
// newest complete backups of the same cluster and keyspaces. It also retains own and all newer ones, because another
// process may have just made them and be about to delete own. It deletes the cluster's incomplete backups that are 48 h
// older than own. Of a continuous backup it deletes the changes before the oldest backup that it retains. It does not count
// a follower's backup that the next one follows within half of FollowOptions.FullEvery, as after a gap or with two followers,
// because that would shorten the restorable time.
//
// Backups that can't be read are kept, because they may cover other keyspaces. If there are any, the error is
// *UnreadableError.
//
// If own is not complete, or was deleted, nothing is deleted and the error is *NotFoundError.
func (r *Repository) Keep(ctx context.Context, own Info, n int) (deleted []string, err error) {
	old, unreadable, err := r.outdated(ctx, own, n)
	if err != nil {
		return nil, err
	}
	if err := r.has(ctx, place{own.Cluster, own.ID}); err != nil {
		return nil, err
	}
	for _, p := range old {
		if err := r.delete(ctx, p); err != nil {
			return deleted, err
		}
		deleted = append(deleted, p.id)
	}
	if len(unreadable) > 0 {
		return deleted, &UnreadableError{unreadable}
	}
	return deleted, r.pruneLog(ctx, own)
}

// pruneLog deletes the changes before the oldest backup that has the keyspaces of own. One that is still being made counts.
func (r *Repository) pruneLog(ctx context.Context, own Info) error {
	log := r.log(own.Cluster, selection{own.Selected, own.Excluded})
	oldest, err := log.oldestBackup(ctx, own.Timestamp, func(b planned) bool { return b.complete || own.Time.Sub(b.at().Time()) < heldFor })
	if err != nil {
		return err
	}
	return log.prune(ctx, oldest)
}

// UnreadableError says that Repository.Keep has left backups that it can't read. They may be damaged, or encrypted with
// another key file.
type UnreadableError struct{ IDs []string }

func (e *UnreadableError) Error() string {
	return "these backups can't be read, so they are neither counted nor deleted: " + strings.Join(e.IDs, ", ")
}

// outdated returns the backups that Keep deletes, and the ids of those that it can't read.
func (r *Repository) outdated(ctx context.Context, own Info, n int) (old []place, unreadable []string, err error) {
	places, err := r.places(ctx)
	if err != nil {
		return nil, nil, err
	}
	kept, counted := 0, Newest // how many complete backups count towards n, and the timestamp of the last
	for _, p := range places {
		if p.cluster != own.Cluster {
			continue
		}
		names, err := r.contents(ctx, p)
		if err != nil {
			return nil, nil, err
		}
		switch {
		case len(names) == 0:
		case !isComplete(names):
			if own.Time.Sub(p.time()) >= abandoned {
				old = append(old, p)
			}
		default:
			l, err := r.plan(ctx, p)
			if ctx.Err() != nil {
				return nil, nil, ctx.Err()
			}
			if errors.Is(err, fs.ErrNotExist) {
				continue // another process has just deleted it
			}
			if err != nil {
				unreadable = append(unreadable, p.id)
				continue
			}
			if !slices.Equal(l.Selected, own.Selected) || !slices.Equal(l.Excluded, own.Excluded) {
				continue
			}
			if kept >= n && p.id < own.ID {
				old = append(old, p)
			} else if counted == Newest || counted.Time().Sub(l.at().Time()) >= l.FullEvery/2 {
				kept, counted = kept+1, l.at()
			}
		}
	}
	return old, unreadable, nil
}

// has returns an error unless a backup is complete.
func (r *Repository) has(ctx context.Context, p place) error {
	names, err := r.files.List(ctx, p.folder())
	if err != nil {
		return r.unreachable(err)
	}
	if !isComplete(names) {
		return &NotFoundError{ID: p.id, Repository: r.name}
	}
	return nil
}
