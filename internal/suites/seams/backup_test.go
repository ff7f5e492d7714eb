//go:build integration

package seams

import (
	"fmt"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/backup"
)

// backupRow is a backup that is in progress. It promises the data as it was when the backup began.
var backupRow = &row{
	name:  "backup",
	holds: true,
	run:   runBackup,
	expect: expectations{
		restore:       endsWith("was created again, or restored"),
		rename:        endsWith("was created again, or restored"),
		recreate:      endsWith("was created again, or restored|was dropped"),
		flush:         goesOn,
		recovery:      endsWith("recover"),
		rebuild:       endsWith("the cluster was replaced"),
		fullDisk:      endsWith("nearly full"), // its hold would fill the disk further (rule O5)
		quota:         goesOn,
		rateLimit:     goesOn,
		revokedGrant:  endsWith("permission"),
		expiredToken:  endsWith("token.*expired"),
		endedActivity: goesOn,
		merge:         goesOn,
		erasure:       goesOn,
		dayApart:      goesOnOrEndsWith("history expires"),
	},
}

func runBackup(c *cell) error {
	// The first 800 KiB are read at once, and the rest takes two minutes.
	const (
		records        = 64
		recordBytes    = 64 << 10
		bytesPerSecond = 28 << 10
	)
	want := map[string]string{}
	for i := range records {
		key := fmt.Sprintf("%c%d", "az"[i%2], i)
		want[key] = key + strings.Repeat(".", recordBytes)
		c.put(key, want[key])
	}
	repository, err := backup.Open(filepath.Join(c.t.TempDir(), "backups"), backup.Options{})
	require.NoError(c, err)
	var id string
	var waits atomic.Bool
	ended := c.spawn(func() error {
		info, err := backup.Create(c.ctx, c.db, repository, backup.CreateOptions{
			Init: true, Keyspaces: []string{c.row.name}, BytesPerSecond: bytesPerSecond, Note: func(string) { waits.Store(true) },
		})
		id = info.ID
		if c.column == merge {
			ranges, err := c.ks.Ranges(c.ctx)
			assert.NoError(c, err)
			assert.Len(c, ranges, 1, "the ranges have not merged during the backup")
		}
		return err
	})
	time.Sleep(time.Second)
	if c.column != merge { // a range that is written during a hold does not merge before the hold ends (rule M6)
		for key := range want {
			c.put(key, "too late for the backup")
		}
	}
	c.event(func() {
		if !c.column.refuses {
			require.Empty(c, ended, "the backup has ended before the event")
		}
	})
	err = <-ended
	if c.column == rateLimit || c.column == dayApart {
		require.True(c, waits.Load(), "the backup has not said that it waits")
	}
	if err != nil {
		require.ErrorAs(c, err, new(*backup.IncompleteError))
		return err
	}

	_, err = repository.Verify(c.ctx, id, backup.VerifyOptions{})
	require.NoError(c, err)
	_, err = backup.Restore(c.ctx, c.admin(), repository, id, backup.RestoreOptions{
		Keyspaces: []string{c.row.name}, As: map[string]string{c.row.name: "backup-copy"}, PauseJobs: true,
	})
	require.NoError(c, err)
	restored := c.admin().Keyspace("backup-copy")
	for item, err := range restored.Scan(c.ctx, restored.All()) {
		require.NoError(c, err)
		require.True(c, want[string(item.Key)] == string(item.Value), "the backup has a wrong value of %q", item.Key)
		delete(want, string(item.Key))
	}
	require.Zero(c, len(want), "the backup lacks records")
	return nil
}
