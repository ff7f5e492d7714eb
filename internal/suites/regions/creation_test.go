//go:build integration

package regions

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/locuskv/locus/backup"
	"github.com/locuskv/locus/client"
)

// A new keyspace gives up all of its first replicas. That must cost neither a continuous backup nor a hold its history.
func TestL45CreationLosesNoHistory(t *testing.T) {
	repo, err := backup.Open(t.TempDir(), backup.Options{})
	must(t, err)
	synctest.Test(t, func(t *testing.T) {
		c, ctx := newCluster(t, 9), t.Context()
		_, err := backup.Create(ctx, c.DB, repo, backup.CreateOptions{Init: true})
		must(t, err)
		must(t, backup.Follow(ctx, c.DB, repo, backup.FollowOptions{Once: true}))
		follow := func() {
			must(t, backup.Follow(ctx, c.DB, repo, backup.FollowOptions{Once: true, Note: func(note string) { t.Error(note) }}))
		}
		for i, zone := range []string{"us-a", "us-b", "ap-b", "ap-c"} {
			created := make(chan error, 1)
			go func() {
				created <- c.DB.CreateKeyspace(ctx, zone, client.KeyspaceOptions{Zones: []string{zone}, Replicas: 1, Strict: i < 2})
			}()
			for listed := false; !listed; time.Sleep(5 * time.Millisecond) {
				all, err := c.DB.Keyspaces(ctx)
				must(t, err)
				listed = slices.ContainsFunc(all, func(k client.KeyspaceInfo) bool { return k.Name == zone })
			}
			if i < 2 {
				follow()
			}
			ks := c.DB.Keyspace(zone)
			_, err = ks.Put(ctx, []byte("k"), nil)
			must(t, err)
			held, err := c.DB.Snapshot(ctx, client.Hold(time.Hour))
			must(t, err)
			must(t, <-created)
			time.Sleep(3 * time.Second)
			_, err = ks.Get(ctx, []byte("k"), client.AtTimestamp(held.Timestamp()))
			must(t, err)
			follow()
		}

		// The follower sees these keyspaces only after their drop.
		for _, zone := range []string{"eu-a", "eu-b"} {
			must(t, c.DB.CreateKeyspace(ctx, zone, client.KeyspaceOptions{Zones: []string{zone}, Replicas: 1}))
			_, err = c.DB.Keyspace(zone).Put(ctx, []byte("k"), nil)
			must(t, err)
			must(t, c.DB.DropKeyspace(ctx, zone))
		}
		follow()
	})
}
