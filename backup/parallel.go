package backup

import (
	"context"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"
)

// Rule O19: A small keyspace costs a backup a constant, and waits for no other.
// Backups and restores of many keyspaces list the cluster's keyspaces and ranges a fixed number of times. Whatever has at
// most a page of data takes round trips but little memory, so smallAtOnce of them run at a time. A part of that size is
// read again by a resumed backup, if there are many, which is cheaper than a file that records it.
//
// Without it: a thousand nearly empty keyspaces take half a minute to back up and many minutes to restore, and ten
// thousand take a hundred times as long.
//
// Also enforced in create.go (divide) and part.go (save).
//
// Tests: TestO19ManyKeyspaces.

// eachBySize calls f for the items in order. It runs up to smallAtOnce calls for small items at a time, or largeAtOnce
// for large ones. After an error it begins no further call, and waits for the others. It does not cancel them, because
// a keyspace whose creation was canceled may still appear after the restore has cleaned up.
func eachBySize[T any](ctx context.Context, items []T, largeAtOnce int64, size func(T) int64, f func(T) error) error {
	group, failed := errgroup.WithContext(ctx)
	room := semaphore.NewWeighted(smallAtOnce)
	for _, item := range items {
		weight := int64(1)
		if size(item) > pageBytes {
			weight = smallAtOnce / largeAtOnce
		}
		if room.Acquire(failed, weight) != nil {
			break
		}
		group.Go(func() error {
			err := f(item)
			if err == nil { // otherwise the next call could begin before failed ends
				room.Release(weight)
			}
			return err
		})
	}
	if err := group.Wait(); err != nil {
		return err
	}
	return ctx.Err()
}
