package backup

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/base/retry"
)

// fullBackups takes the full backups of a follower, beside its rounds. Its methods are called by the follower's goroutine.
type fullBackups struct {
	selection
	db    *client.DB
	log   changeLog
	o     FollowOptions
	notes *notes

	newest   client.Timestamp // of the newest complete backup; 0: there is none
	lookedAt time.Time        // when newest was read
	// brokenAt is the end of a segment to which no chain leads from the backups before it. tracedAt is when that was checked.
	brokenAt client.Timestamp
	tracedAt time.Time
	cancel   context.CancelFunc
	done     chan struct{} // closed when the running backup has ended with err; nil: none is running
	err      error
	pause    retry.Backoff
	notUntil time.Time // after a failure
}

func (b *fullBackups) running() bool { return b.done != nil }

// sleep waits for a time, or until the running backup has ended.
func (b *fullBackups) sleep(ctx context.Context, d time.Duration) {
	timer := time.NewTimer(d)
	defer timer.Stop()
	done := b.done
	select {
	case <-done:
		done = nil // it ended before, and a failing round has not collected it
	default:
	}
	select {
	case <-timer.C:
	case <-done:
	case <-ctx.Done():
	}
}

func (b *fullBackups) stop() {
	if b.running() {
		b.cancel()
		<-b.done
	}
}

// check starts a full backup if the chain of a segment has none, or only an old one. It reports whether the end of the
// segment can be restored.
func (b *fullBackups) check(ctx context.Context, s *segment) (based bool, err error) {
	select {
	case <-b.done:
		b.stop()
		b.done, b.lookedAt = nil, (time.Time{})
		if b.err == nil {
			b.pause.Reset()
		} else if b.o.Once || hopeless(b.err) {
			return false, b.err
		} else {
			b.pause.First, b.pause.Longest = min(time.Minute, b.o.FullEvery), time.Hour
			wait := b.pause.Next()
			b.notUntil = time.Now().Add(wait)
			b.notes.tell(fmt.Sprintf("a full backup has failed, and is tried again in %v: %s", wait.Round(time.Second), plain(b.err)))
		}
	default:
	}
	from := func() client.Timestamp { return max(s.Began, b.brokenAt) } // no older backup leads to the segment
	due := func() bool {
		old := s.name.end.at.Time().Sub(b.newest.Time()) >= b.o.FullEvery
		if b.o.Once && b.cancel != nil { // a backup that took longer than FullEvery must not be followed by another
			old = false
		}
		return (old || b.newest < from()) && !b.running() && !time.Now().Before(b.notUntil)
	}
	if due() || time.Since(b.lookedAt) >= time.Minute { // others may make and delete backups too
		unfinished, err := b.look(ctx, from())
		if err == nil && b.newest >= from() {
			err = b.trace(ctx, s)
		}
		if err != nil {
			return false, err
		}
		if due() {
			b.start(ctx, unfinished)
		}
	}
	return b.newest >= from(), nil
}

// traceEvery is the shortest time between two checks of the chain. Each lists all segments since the last full backup, so
// the time grows with their number, up to an hour.
const traceEvery = 5 * time.Minute

// trace checks that no segment is missing between the newest backup and s. Otherwise the follower would report moments as
// restorable that are not.
func (b *fullBackups) trace(ctx context.Context, s *segment) error {
	if time.Since(b.tracedAt) < min(max(traceEvery, s.name.end.at.Time().Sub(b.newest.Time())/4), time.Hour) {
		return nil
	}
	if _, err := b.log.chain(ctx, b.newest, s.name.end.at); errors.Is(err, errMissing) {
		b.brokenAt = s.name.end.at
		b.notes.tell(fmt.Sprintf("the log has a gap, and begins again with a full backup: %s", err))
	} else if err != nil {
		return err
	}
	b.tracedAt = time.Now()
	return nil
}

// look finds the newest complete backup. It returns the id of a newer one, from a timestamp on, that a follower has begun.
func (b *fullBackups) look(ctx context.Context, from client.Timestamp) (unfinished string, err error) {
	places, err := b.log.repo.places(ctx)
	if err != nil {
		return "", err
	}
	newest := client.Timestamp(0)
	for found, err := range b.log.backups(ctx, places) {
		if err != nil {
			return "", err
		}
		if found.complete {
			newest = found.at()
			break
		}
		if unfinished == "" && found.byFollower() && found.at() >= from {
			unfinished = found.Backup
		}
	}
	b.newest, b.lookedAt = newest, time.Now()
	return unfinished, nil
}

func (b *fullBackups) start(ctx context.Context, unfinished string) {
	ctx, b.cancel = context.WithCancel(ctx)
	done := make(chan struct{})
	b.done = done
	go func() {
		defer close(done)
		b.err = b.take(ctx, unfinished)
	}()
}

// take makes a full backup, and deletes those that are not to be kept. If a follower has begun one, whether it was killed
// or still runs, take resumes that.
func (b *fullBackups) take(ctx context.Context, unfinished string) error {
	repo := b.log.repo
	o := CreateOptions{
		Keyspaces: b.Selected, Exclude: b.Excluded, NoJobs: b.o.NoJobs, Users: b.o.Users, BytesPerSecond: b.o.BytesPerSecond,
		Note: b.notes.tell, Resume: unfinished, fullEvery: b.o.FullEvery,
	}
	info, err := Create(ctx, b.db, repo, o)
	if failed, begun := errors.AsType[*IncompleteError](err); unfinished != "" && err != nil && ctx.Err() == nil && (!begun || !failed.Resumable) {
		if _, _, notComplete := repo.complete(ctx, unfinished); notComplete == nil {
			return nil // the other follower was faster
		}
		o.Resume = ""
		info, err = Create(ctx, b.db, repo, o)
		// Otherwise each failure would leave its files until one succeeds. If the delete fails, Keep repeats it.
		if _, _, state := repo.complete(ctx, unfinished); info.ID != "" && errors.Is(state, errIncomplete) {
			_ = repo.Delete(ctx, unfinished)
		}
	}
	if err != nil {
		return err
	}
	b.notes.tell(fmt.Sprintf("full backup %s is complete: %d records at %s", info.ID, info.Records, timeOf(info.Timestamp)))
	if b.o.Keep == 0 {
		return nil
	}
	deleted, err := repo.Keep(ctx, info, b.o.Keep)
	if len(deleted) > 0 {
		b.notes.tell("deleted the older backups " + strings.Join(deleted, ", "))
	}
	if errors.As(err, new(*UnreadableError)) {
		b.notes.tell(err.Error())
	} else if err != nil {
		return fmt.Errorf("backup %s is complete, but older ones could not be deleted: %w", info.ID, err)
	}
	return nil
}
