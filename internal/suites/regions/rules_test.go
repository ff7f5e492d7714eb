//go:build integration

package regions

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/backup"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/locustest"
)

// regionsOfRanges returns the regions that have replicas of a keyspace, and those that have its leases.
func regionsOfRanges(t *testing.T, c *locustest.Cluster, keyspace string) (replicas, leases []string) {
	t.Helper()
	ranges, err := c.DB.Ranges(t.Context())
	must(t, err)
	for _, r := range ranges {
		if r.Keyspace != keyspace {
			continue
		}
		for _, rep := range r.Replicas {
			region := c.Nodes[rep.Store-1].Options.Region
			replicas = append(replicas, region)
			if rep.Store == r.Leaseholder {
				leases = append(leases, region)
			}
		}
	}
	slices.Sort(replicas)
	slices.Sort(leases)
	return slices.Compact(replicas), slices.Compact(leases)
}

func TestStrictCreation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 9)
		ctx := t.Context()
		us := []string{"us"}
		create := func(name string, o client.KeyspaceOptions) {
			t.Helper()
			begun := time.Now()
			must(t, c.DB.CreateKeyspace(ctx, name, o))
			t.Logf("creating %s took %s", name, time.Since(begun))
			replicas, _ := regionsOfRanges(t, c, name)
			require.Equal(t, us, replicas)
			_, err := c.DB.Keyspace(name).Put(ctx, []byte("k"), nil)
			must(t, err)
		}
		strict := client.KeyspaceOptions{Regions: us, Strict: true, SplitAt: [][]byte{[]byte("g"), []byte("p")}}
		create("people", strict)
		create("people-indexes", client.KeyspaceOptions{})
		create("preferred", client.KeyspaceOptions{Regions: us, LeaseZone: "us-c"})
		require.ErrorAs(t, c.DB.CreateKeyspace(ctx, "people", strict), new(*client.KeyspaceExistsError))
		require.ErrorContains(t, c.DB.DecommissionNode(ctx, 2), "keyspace people has 3 replicas and 2 nodes would be left in its regions")

		// Two of the region's three nodes are enough to begin with, and one is not.
		c.Nodes[7].Crash()
		create("short", strict)
		c.Nodes[4].Crash()
		time.Sleep(6 * time.Second)
		must(t, c.DB.CreateKeyspace(ctx, "loose", client.KeyspaceOptions{Regions: us}))
		require.ErrorContains(t, c.DB.CreateKeyspace(ctx, "late", strict), "takes no writes until its replicas are in region us")
		brief, cancel := context.WithTimeout(ctx, 2*time.Second)
		defer cancel()
		_, err := c.DB.Keyspace("late").Put(brief, []byte("k"), nil)
		require.ErrorContains(t, err, "not in place yet")
		must(t, c.Nodes[7].Restart(ctx))
		within(t, time.Minute, func() error {
			_, err := c.DB.Keyspace("late").Put(ctx, []byte("k"), nil)
			return err
		})
		replicas, _ := regionsOfRanges(t, c, "late")
		require.Equal(t, us, replicas)
	})
}

func TestSystemRangeTakesRules(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, ctx := newCluster(t, 6, locustest.Permissions()), t.Context()
		change := client.KeyspaceChange{Regions: []string{"ap", "us"}, LeaseRegion: new("us")}
		owner := c.User(t, "owner", client.Grant{Permission: client.PermissionAdmin, Keyspace: "default"})
		require.ErrorIs(t, owner.AlterSystem(ctx, change), client.ErrPermission)
		require.ErrorContains(t, c.DB.AlterSystem(ctx, client.KeyspaceChange{Replicas: 1}), "takes only")

		must(t, c.DB.AlterSystem(ctx, change))
		within(t, time.Minute, func() error {
			if _, leases := regionsOfRanges(t, c, "(system)"); !slices.Equal(leases, []string{"us"}) {
				return fmt.Errorf("the lease is in %v", leases)
			}
			return nil
		})
		e, err := c.DB.ExplainRange(ctx, 1) // the last replica in eu stays for ten minutes, because of its history
		must(t, err)
		require.Regexp(t, "^3 replicas.*region ap or us", e.Wanted)
		status, err := c.DB.Status(ctx) // of another driver, which has read the record
		must(t, err)
		require.Equal(t, "us", status.SystemRules.LeaseRegion)
	})
}

func TestRestoreKeepsRules(t *testing.T) {
	repo, err := backup.Open(t.TempDir(), backup.Options{})
	must(t, err)
	info := func(t *testing.T, c *locustest.Cluster, name string) string {
		k, err := c.DB.Keyspace(name).Info(t.Context())
		must(t, err)
		return fmt.Sprintf("%v %v %q %t", k.Regions(), k.Zones(), k.LeaseZone, k.Strict)
	}
	synctest.Test(t, func(t *testing.T) {
		c, ctx := newCluster(t, 3), t.Context()
		for _, name := range []string{"bound", "zoned"} {
			must(t, c.DB.CreateKeyspace(ctx, name, client.KeyspaceOptions{}))
			_, err := c.DB.Keyspace(name).Put(ctx, []byte("k"), nil)
			must(t, err)
		}
		restore := func(id string, o backup.RestoreOptions, bound, zoned string) {
			t.Helper()
			_, err := backup.Restore(ctx, c.DB, repo, id, o)
			must(t, err)
			require.Equal(t, `[us] [] "" true`, info(t, c, bound))
			require.Equal(t, `[] [ap-a eu-a] "ap-a" false`, info(t, c, zoned))
			replicas, _ := regionsOfRanges(t, c, bound)
			require.Equal(t, []string{"us"}, replicas)
		}
		without, err := backup.Create(ctx, c.DB, repo, backup.CreateOptions{Init: true})
		must(t, err)
		must(t, backup.Follow(ctx, c.DB, repo, backup.FollowOptions{Once: true}))
		must(t, c.DB.AlterKeyspace(ctx, "bound", client.KeyspaceChange{Replicas: 1, Regions: []string{"us"}, Strict: new(true)}))
		must(t, c.DB.AlterKeyspace(ctx, "zoned", client.KeyspaceChange{Replicas: 2, Zones: []string{"eu-a", "ap-a"}, LeaseZone: new("ap-a")}))
		must(t, backup.Follow(ctx, c.DB, repo, backup.FollowOptions{Once: true}))
		restore("", backup.RestoreOptions{As: map[string]string{"bound": "b", "zoned": "z"}}, "b", "z")
		restore(without.ID, backup.RestoreOptions{Replace: true}, "bound", "zoned")

		_, err = backup.Create(ctx, c.DB, repo, backup.CreateOptions{})
		must(t, err)
		must(t, c.DB.AlterKeyspace(ctx, "zoned", client.KeyspaceChange{LeaseZone: new("eu-a")}))
		restore("", backup.RestoreOptions{Replace: true, Keyspaces: []string{"bound", "zoned"}}, "bound", "zoned")
	})
	synctest.Test(t, func(t *testing.T) {
		c, ctx := locustest.New(t), t.Context()
		done, err := backup.Restore(ctx, c.DB, repo, "", backup.RestoreOptions{Keyspaces: []string{"zoned"}})
		must(t, err)
		require.Contains(t, fmt.Sprint(done.Omitted), "has no zone")
		o := backup.RestoreOptions{Keyspaces: []string{"bound"}}
		_, err = backup.Restore(ctx, c.DB, repo, "", o)
		require.ErrorContains(t, err, "--no-rules")
		o.NoRules = true
		_, err = backup.Restore(ctx, c.DB, repo, "", o)
		must(t, err)
		require.Equal(t, `[] [] "" false`, info(t, c, "bound"))
	})
}
