//go:build integration

package backup

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/locustest"
)

// A backup of the past has the keyspaces of the present, so it lacks one that was dropped in between.
func TestO22BackupOfThePastLacksADroppedKeyspace(t *testing.T) {
	t.Parallel()
	for _, logged := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			db := startCluster(t, 1)
			r := openDir(t)
			ctx := t.Context()
			o := FollowOptions{}
			newKeyspaces(t, db, "orders")
			putText(t, db.Keyspace("orders"), "early", "1")
			once(t, db, r, o)
			time.Sleep(2 * time.Second)
			past := stateOf(t, db, "orders")
			putText(t, db.Keyspace("orders"), "late", "1")
			later := stateOf(t, db, "orders")
			if logged {
				once(t, db, r, o)
			}
			require.NoError(t, db.DropKeyspace(ctx, "orders"))
			_, err := Create(ctx, db, r, CreateOptions{At: past.at})
			require.NoError(t, err)
			once(t, db, r, o)
			later.requireIn(t, r)
			m, err := r.OpenMoment(ctx, MomentOptions{At: past.at, Keyspaces: []string{"orders"}})
			require.NoError(t, err)
			m.Close()
		})
	}
}

// The history of a new keyspace is gone before the follower copies it, so the log does not continue a backup that has it.
func TestO22CopyAfterTheFullBackup(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		db := startCluster(t, 1)
		r := openDir(t)
		ctx := t.Context()
		o := FollowOptions{Hold: time.Minute, Keyspaces: []string{"orders"}}
		newKeyspaces(t, db, "orders")
		once(t, db, r, o)
		require.NoError(t, db.DropKeyspace(ctx, "orders"))
		newKeyspaces(t, db, "orders")
		ks := db.Keyspace("orders")
		putText(t, ks, "deleted", "1")
		_, err := Create(ctx, db, r, CreateOptions{Keyspaces: o.Keyspaces})
		require.NoError(t, err)
		_, err = ks.Delete(ctx, []byte("deleted"))
		require.NoError(t, err)
		for range 15 {
			putText(t, ks, "k", time.Now().String())
			time.Sleep(time.Minute)
		}
		at := once(t, db, r, o)
		m, err := r.OpenMoment(ctx, MomentOptions{At: at, Keyspaces: o.Keyspaces})
		require.NoError(t, err)
		defer m.Close()
		var found []string
		for item, err := range m.Scan(ctx, client.RangeInfo{Keyspace: "orders"}) {
			require.NoError(t, err)
			found = append(found, string(item.Key))
		}
		require.Equal(t, []string{"k"}, found)
	})
}

func TestO22HalfOfATableIsDropped(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		db := startCluster(t, 1)
		r := openDir(t)
		ctx := t.Context()
		o := FollowOptions{}
		for _, name := range []string{"box", "box-indexes"} {
			require.NoError(t, db.CreateKeyspace(ctx, name, client.KeyspaceOptions{Protected: true}))
		}
		once(t, db, r, o)
		at := stateOf(t, db).at
		require.NoError(t, db.AlterKeyspace(ctx, "box-indexes", client.KeyspaceChange{Protected: new(false)}))
		require.NoError(t, db.DropKeyspace(ctx, "box-indexes"))
		endHolds(t, db)
		once(t, db, r, o)
		_, err := r.OpenMoment(ctx, MomentOptions{At: at, Keyspaces: []string{"box"}})
		require.ErrorContains(t, err, `keyspace "box-indexes" was dropped or replaced`)
	})
}

// slow is a storage that takes a second for each data file of a full backup.
type slow struct{ storage }

func (s slow) Put(ctx context.Context, name string, data []byte) error {
	if strings.Contains(name, "/"+dataFolder+"/") && !strings.Contains(name, logPrefix) {
		time.Sleep(time.Second)
	}
	return s.storage.Put(ctx, name, data)
}

// churn creates and drops a keyspace until the test ends, as a suite of tests does.
func churn(t *testing.T, db *client.DB, life time.Duration) {
	var done sync.WaitGroup
	ctx := t.Context()
	t.Cleanup(done.Wait)
	done.Go(func() {
		for ctx.Err() == nil {
			err := db.CreateKeyspace(ctx, "scratch", client.KeyspaceOptions{})
			time.Sleep(life)
			if err == nil {
				err = db.DropKeyspace(ctx, "scratch")
			}
			assert.True(t, err == nil || ctx.Err() != nil, "%v", err)
		}
	})
}

func TestFollowerOutlastsKeyspacesThatAreCreatedAgain(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		db, r := startCluster(t, 1), openDir(t)
		r.files = slow{r.files}
		putText(t, db.Keyspace("default"), "k", "v")
		churn(t, db, 300*time.Millisecond)
		time.Sleep(100 * time.Millisecond)
		stop := following(t, db, r, FollowOptions{})
		time.Sleep(20 * time.Second)
		require.NotContains(t, stop(), "fail")
		intervals, err := r.Intervals(t.Context())
		require.NoError(t, err)
		require.Len(t, intervals, 1)
		backups, err := r.List(t.Context())
		require.NoError(t, err)
		require.Len(t, backups, 1)
		require.Equal(t, "scratch", backups[0].Omitted[0].Keyspace)
		state{intervals[0].To, map[string]string{"default": scanned(t, db.Keyspace("default"), intervals[0].To)}}.requireIn(t, r)
	})
}

// A round through many keyspaces takes longer than a keyspace of a test lives.
func TestRoundsOutlastShortLivedKeyspaces(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, r := locustest.New(t, locustest.Nodes(1)), openDir(t)
		require.NoError(t, c.DB.CreateKeyspace(t.Context(), "wide", client.KeyspaceOptions{Partition: client.PartitionHash, SplitInto: 64}))
		for i := range 2 * smallAtOnce {
			newKeyspaces(t, c.DB, fmt.Sprint("tenant", i))
		}
		once(t, c.DB, r, FollowOptions{})
		c.ClientLink(c.Nodes[0]).Delay(10 * time.Millisecond)
		churn(t, c.DB, 320*time.Millisecond)
		time.Sleep(200 * time.Millisecond)
		once(t, c.DB, r, FollowOptions{})
	})
}

// The log does not say when a keyspace was created within a segment. A restore must not empty one that is younger than its moment.
func TestO22YoungerKeyspacesAreSpared(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		db, r := startCluster(t, 1), openDir(t)
		once(t, db, r, FollowOptions{})
		newKeyspaces(t, db, "empty")
		once(t, db, r, FollowOptions{})
		newKeyspaces(t, db, "older")
		putText(t, db.Keyspace("older"), "k", "saved")
		at := stateOf(t, db).at
		newKeyspaces(t, db, "younger")
		want := map[string][]string{"empty": nil, "older": {"k=saved"}, "younger": {"k=live"}}
		for name := range want {
			putText(t, db.Keyspace(name), "k", "live")
		}
		once(t, db, r, FollowOptions{})
		done, err := Restore(t.Context(), db, r, "", RestoreOptions{At: at, Replace: true})
		require.NoError(t, err)
		for name, records := range want {
			require.Equal(t, records, values(t, db.Keyspace(name)), name)
		}
		require.Contains(t, fmt.Sprint(done.Omitted), "keyspace younger: it was empty at that time or did not exist yet")
	})
}

// A keyspace that is dropped just after a moment must not keep the others from being restored.
func TestRestoreExcludesKeyspaces(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		db := startCluster(t, 1)
		r := openDir(t)
		ctx := t.Context()
		o := FollowOptions{Exclude: []string{"unsaved"}}
		newKeyspaces(t, db, "orders", "kept", "drill", "unsaved")
		for _, name := range []string{"people", "people-indexes"} {
			require.NoError(t, db.CreateKeyspace(ctx, name, client.KeyspaceOptions{Protected: true}))
		}
		once(t, db, r, o)
		putText(t, db.Keyspace("orders"), "k", "saved")
		at := stateOf(t, db).at
		putText(t, db.Keyspace("orders"), "k", "live")
		putText(t, db.Keyspace("kept"), "k", "live")
		require.NoError(t, db.DropKeyspace(ctx, "drill"))
		endHolds(t, db)
		once(t, db, r, o)
		without := func(names ...string) (Restored, error) {
			return Restore(ctx, db, r, "", RestoreOptions{At: at, Replace: true, Exclude: names})
		}
		_, err := without()
		require.ErrorContains(t, err, "--exclude drill")
		_, err = without("drill", "kpet")
		require.ErrorContains(t, err, `no keyspace "kpet"`)
		done, err := without("drill", "kept", "people")
		require.NoError(t, err)
		require.Len(t, done.Keyspaces, 1)
		require.Equal(t, []string{"k=saved"}, values(t, db.Keyspace("orders")))
		require.Equal(t, []string{"k=live"}, values(t, db.Keyspace("kept")))
		require.Contains(t, fmt.Sprint(done.Omitted), "keyspace unsaved: the backup was made with --exclude")
	})
}
