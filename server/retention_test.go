package server

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/protocol/version"
)

func TestRetentionNeedsItsVersion(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 1, func(o *Options) { o.supports = version.Restores - 1 })
		require.ErrorContains(t, openClient(t, c.nodes()).SetRetention(t.Context(), time.Hour), "this needs cluster version 15")
	})
}

// Rule C18: the replicas on the other nodes serve the history that a nearly full disk has dropped.
func TestRetentionOnAFullDisk(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		full := map[string]*atomic.Bool{} // by data directory
		c := startCluster(t, 3, func(o *Options) {
			f := &atomic.Bool{}
			full[o.Data] = f
			o.MinFreeBytes = 1000
			o.Retention = 4 * time.Second
			o.fileSystem = func() (uint64, uint64, error) {
				if f.Load() {
					return 10_000, 999, nil
				}
				return 10_000, 5000, nil
			}
		})
		probe := newTestClient(t, c.nodes)
		eventually(t, "three replicas of everything", func() bool {
			s := c.status(probe)
			return s.LiveNodes == 3 && s.Underreplicated == 0 && s.Unavailable == 0 && s.WantedReplicas == 3
		})
		ctx, db := t.Context(), openClient(t, c.nodes())
		require.NoError(t, db.SetRetention(ctx, time.Hour))
		for _, n := range c.nodes() {
			require.Equal(t, time.Hour, n.store.Window())
		}
		ks := db.Keyspace("default")
		old, err := ks.Put(ctx, []byte("k"), []byte("old"))
		require.NoError(t, err)
		_, err = ks.Put(ctx, []byte("k"), []byte("new"))
		require.NoError(t, err)
		time.Sleep(20 * time.Second)

		leaseholder := c.leader(2)
		full[leaseholder.o.Data].Store(true)
		eventually(t, "the history is dropped", func() bool { return leaseholder.store.HistoryAge() < 15*time.Second })
		time.Sleep(3 * time.Second)
		item, err := ks.Get(ctx, []byte("k"), client.AtTimestamp(old))
		require.NoError(t, err)
		require.Equal(t, "old", string(item.Value))

		for _, f := range full {
			f.Store(true)
		}
		eventually(t, "no replica has the history", func() bool {
			_, err = ks.Get(ctx, []byte("k"), client.AtTimestamp(old))
			return err != nil
		})
		require.ErrorContains(t, err, "nearly full disk")
	})
}

// A backup that has stopped must not keep a full disk full for a day. Other holds stay firm.
func TestRetentionOfABackupGivesWay(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var full atomic.Bool
		c := startCluster(t, 1, func(o *Options) {
			o.MinFreeBytes, o.Retention = 1000, 4*time.Second
			o.fileSystem = func() (uint64, uint64, error) {
				if full.Load() {
					return 10_000, 999, nil
				}
				return 10_000, 5000, nil
			}
		})
		ctx, db := t.Context(), openClient(t, c.nodes())
		ks := db.Keyspace("default")
		put := func() client.Timestamp {
			at, err := ks.Put(ctx, []byte("k"), nil)
			require.NoError(t, err)
			time.Sleep(2 * time.Second)
			return at
		}
		position := put()
		require.NoError(t, db.AdvanceBackup(ctx, client.BackupPosition{Name: "stopped", From: position}, 24*time.Hour))
		put()
		held, err := db.Snapshot(ctx, client.Hold(time.Hour))
		require.NoError(t, err)
		defer held.Close()
		for range 10 {
			put()
		}
		_, err = ks.Get(ctx, []byte("k"), client.AtTimestamp(position))
		require.NoError(t, err)

		full.Store(true)
		time.Sleep(20 * time.Second)
		_, err = ks.Get(ctx, []byte("k"), client.AtTimestamp(position))
		require.ErrorAs(t, err, new(*client.TimestampUnavailableError))
		_, err = ks.Get(ctx, []byte("k"), client.AtTimestamp(held.Timestamp()))
		require.NoError(t, err)
	})
}
