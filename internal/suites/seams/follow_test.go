//go:build integration

package seams

import (
	"fmt"
	"path/filepath"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/backup"
	"github.com/locuskv/locus/client"
)

// followRow is a continuous backup. It promises that the present soon becomes restorable, and that the past stays so.
var followRow = &row{
	name:  "follow",
	holds: true,
	run:   runFollow,
	expect: expectations{
		restore:       goesOn,
		rename:        goesOn,
		recreate:      goesOn,
		flush:         goesOn,
		recovery:      goesOn, // after a gap
		rebuild:       endsWith("the cluster was replaced"),
		fullDisk:      goesOn,
		quota:         goesOn,
		rateLimit:     goesOn,
		revokedGrant:  endsWith("permission"),
		expiredToken:  endsWith("token.*expired"),
		endedActivity: goesOn,
		merge:         goesOn,
		erasure:       goesOn,
		dayApart:      goesOn,
	},
}

func runFollow(c *cell) error {
	repository, err := backup.Open(filepath.Join(c.t.TempDir(), "backups"), backup.Options{})
	require.NoError(c, err)
	ended := c.spawn(func() error {
		return backup.Follow(c.ctx, c.db, repository, backup.FollowOptions{Init: true, Keyspaces: []string{c.row.name}, Interval: time.Second})
	})
	// saved writes, and waits until the repository has a later moment. It returns that moment, and the keyspace's records.
	saved := func(value string) (at client.Timestamp, records string, err error) {
		c.put("a-"+value, value)
		c.put("z", value)
		ks := c.adminKeyspace()
		for item, err := range ks.Scan(c.ctx, ks.All()) {
			require.NoError(c, err)
			at, records = max(at, item.Timestamp), records+fmt.Sprintf("%s=%s;", item.Key, item.Value)
		}
		c.eventually("the write can be restored", func() bool {
			select {
			case err = <-ended:
				return true
			default:
			}
			intervals, _ := repository.Intervals(c.ctx) // the repository may not exist yet
			if len(intervals) == 0 || intervals[0].To < at {
				return false
			}
			at = intervals[0].To
			return true
		})
		return at, records, err
	}
	requireMoment := func(at client.Timestamp, want string) {
		m, err := repository.OpenMoment(c.ctx, backup.MomentOptions{At: at, Keyspaces: []string{c.row.name}})
		require.NoError(c, err)
		defer m.Close()
		got := ""
		for item, err := range m.Scan(c.ctx, client.RangeInfo{Keyspace: c.row.name}) {
			require.NoError(c, err)
			got += fmt.Sprintf("%s=%s;", item.Key, item.Value)
		}
		require.Equal(c, want, got)
	}
	before, had, err := saved("before")
	require.NoError(c, err)
	c.event(func() {
		if !c.column.full {
			c.put("meanwhile", "1")
		}
	})
	after, has, err := saved("after")
	requireMoment(before, had)
	if err == nil {
		requireMoment(after, has)
	}
	return err
}
