//go:build integration

package backup

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/time/rate"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/server"
)

// TestBackupIsOfOneTimestamp: while records are written, ranges split, leases move and a keyspace is dropped, a backup has
// what a scan finds at its timestamp.
func TestBackupIsOfOneTimestamp(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		db := startCluster(t, 3)
		require.NoError(t, db.CreateKeyspace(t.Context(), "range", client.KeyspaceOptions{SplitAt: [][]byte{[]byte("k01000")}}))
		require.NoError(t, db.CreateKeyspace(t.Context(), "hash", client.KeyspaceOptions{Partition: client.PartitionHash, SplitInto: 3}))
		require.NoError(t, db.CreateKeyspace(t.Context(), "dropped", client.KeyspaceOptions{}))
		for _, name := range []string{"range", "hash", "dropped"} {
			fill(t, db.Keyspace(name), 2000)
		}
		writing, stop := context.WithCancel(t.Context())
		var writers sync.WaitGroup
		for _, name := range []string{"range", "hash"} {
			writers.Go(func() {
				for i := 0; writing.Err() == nil; i++ {
					_, err := db.Keyspace(name).Put(t.Context(), fmt.Appendf(nil, "k%05d", i*7%3000), fmt.Appendf(nil, "new %d", i))
					if err != nil {
						t.Error(err)
						return
					}
				}
			})
		}
		defer writers.Wait()
		defer stop()

		r, disturb := openDir(t), sync.Once{}
		disturbed := r.with(func(name string) error {
			if strings.Contains(name, "/plan") {
				return nil
			}
			disturb.Do(func() {
				require.NoError(t, db.DropKeyspace(t.Context(), "dropped"))
				_, err := db.Keyspace("range").Split(t.Context(), []byte("k00500"))
				require.NoError(t, err)
				ranges, err := db.Ranges(t.Context())
				require.NoError(t, err)
				for _, r := range ranges {
					for _, replica := range r.Replicas {
						if replica.Store != r.Leaseholder {
							_ = db.TransferRange(t.Context(), r.ID, replica.Store) // a replica that is behind refuses the lease
							break
						}
					}
				}
			})
			return nil
		})
		info, err := Create(t.Context(), db, disturbed, CreateOptions{})
		require.NoError(t, err)
		require.Equal(t, []string{"default", "hash", "range"}, info.Keyspaces)
		require.Equal(t, []string{"dropped"}, info.Dropped)
		for _, name := range []string{"range", "hash"} {
			want := scanned(t, db.Keyspace(name), info.Timestamp)
			require.Greater(t, strings.Count(want, "\n"), 1999)
			require.Equal(t, want, saved(t, r, info.ID, name), name)
		}
		checked, err := r.Verify(t.Context(), info.ID, VerifyOptions{})
		require.NoError(t, err)
		require.Equal(t, info, checked)
	})
}

// TestKeyspacesThatChange: a keyspace counts only if it has the same id before and after (rule O2). Without the second
// list a backup has an empty keyspace, or lacks one, and nobody notices.
func TestKeyspacesThatChange(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		db, r := startCluster(t, 1), openDir(t)
		during := func(f func() error) *Repository {
			done := false
			return r.with(func(name string) (err error) {
				if !done && strings.HasSuffix(name, "/plan") {
					done, err = true, f()
				}
				return err
			})
		}
		create := func() error { return db.CreateKeyspace(t.Context(), "orders", client.KeyspaceOptions{}) }
		drop := func() error { return db.DropKeyspace(t.Context(), "orders") }
		require.NoError(t, create())
		fill(t, db.Keyspace("orders"), 10)
		require.NoError(t, db.CreateKeyspace(t.Context(), "restored-1234-orders", client.KeyspaceOptions{}))

		changed := (*KeyspaceChangedError)(nil)
		_, err := Create(t.Context(), db, during(func() error { return errors.Join(drop(), create()) }), CreateOptions{})
		require.ErrorAs(t, err, &changed)
		require.True(t, changed.Again)
		info, err := Create(t.Context(), db, during(func() error { return errors.Join(drop(), create()) }), CreateOptions{Exclude: []string{"orders", "none"}})
		require.NoError(t, err)
		require.Equal(t, []string{"default"}, info.Keyspaces)
		require.Equal(t, []string{"none", "orders"}, info.Excluded)
		_, err = Create(t.Context(), db, during(drop), CreateOptions{Keyspaces: []string{"orders"}})
		require.ErrorAs(t, err, &changed)
		require.False(t, changed.Again)
		require.NoError(t, create())
		info, err = Create(t.Context(), db, during(drop), CreateOptions{})
		require.NoError(t, err)
		require.Equal(t, []string{"default"}, info.Keyspaces)
		require.Equal(t, []string{"orders"}, info.Dropped)

		_, err = Create(t.Context(), db, during(func() error { // a restore ends
			return db.RenameKeyspace(t.Context(), "restored-1234-orders", "orders", client.RenameOptions{})
		}), CreateOptions{})
		require.ErrorAs(t, err, &changed)
		require.True(t, changed.Again)
		require.Equal(t, "orders", changed.Name)

		require.NoError(t, db.CreateKeyspace(t.Context(), "restored-1234-orders", client.KeyspaceOptions{}))
		require.Contains(t, fmt.Sprint(backUpAll(t, db, r).Omitted), "records of keyspace restored-1234-orders")
		_, err = Create(t.Context(), db, r, CreateOptions{Keyspaces: []string{"restored-1234-orders"}})
		require.ErrorContains(t, err, "is being restored")
		missing := (*client.KeyspaceNotFoundError)(nil)
		_, err = Create(t.Context(), db, r, CreateOptions{Keyspaces: []string{"default", "none"}})
		require.ErrorAs(t, err, &missing)
		require.Equal(t, "none", missing.Name)
	})
}

// TestKilledAtEachWrite: a process that is killed before any write to the repository leaves nothing that counts as a
// backup, and harms no other one.
func TestKilledAtEachWrite(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		db, r := startCluster(t, 1), openDir(t)
		fill(t, db.Keyspace("default"), 10)
		good, err := Create(t.Context(), db, r, CreateOptions{})
		require.NoError(t, err)
		for writes := 0; ; writes++ {
			left := writes
			info, err := Create(t.Context(), db, r.with(func(string) error {
				left--
				if left < 0 {
					return errKilled
				}
				return nil
			}), CreateOptions{})
			if err == nil {
				require.Equal(t, 4, writes) // plan, data, part, manifest
				require.Len(t, info.Keyspaces, 1)
				break
			}
			require.ErrorIs(t, err, errKilled)
			all, err := r.List(t.Context())
			require.NoError(t, err)
			for _, i := range all {
				require.Equal(t, i.ID == good.ID, i.Complete)
				_, err := r.Verify(t.Context(), i.ID, VerifyOptions{})
				require.Equal(t, i.ID == good.ID, err == nil)
			}
		}
	})
}

// TestFullStores: a backup neither begins nor goes on while a store is nearly full (rule O5): what it keeps of overwritten
// data would fill the disks.
func TestFullStores(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		db := startCluster(t, 1, func(o *server.Options) { o.MinFreeBytes = 1 << 60 })
		full := (*StoreFullError)(nil)
		require.Eventually(t, func() bool {
			_, err := Create(t.Context(), db, openDir(t), CreateOptions{})
			return errors.As(err, &full)
		}, time.Minute, time.Millisecond)
		require.ErrorContains(t, full, "the disk of store 1 is nearly full")

		// The hold ends although the backup may still wait for its storage.
		holds, ended := watched(t, db, usual.last)
		require.ErrorAs(t, ended, &full)
		require.Zero(t, holds)
	})
}

// watched returns the error with which a backup of the given greatest age is stopped, and how many holds are left then.
func watched(t *testing.T, db *client.DB, last time.Duration) (holds int, ended error) {
	t.Helper()
	c := &creator{db: db, plan: new(plan), pace: pace{last: last, hold: time.Hour, renew: time.Hour, watch: time.Millisecond}}
	require.NoError(t, c.take(t.Context(), db.Snapshot))
	c.plan.Timestamp = uint64(c.snapshot.Timestamp())
	working, stop := context.WithCancelCause(t.Context())
	c.watch(working, stop)
	s, err := db.Status(t.Context())
	require.NoError(t, err)
	return int(s.Holds), context.Cause(working)
}

// TestBackupsEnd: a backup ends when its timestamp is too old, however often it was resumed, and does not begin again.
func TestBackupsEnd(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		db, r := startCluster(t, 1), openDir(t)
		holds, ended := watched(t, db, 100*time.Millisecond)
		require.ErrorIs(t, ended, errTooOld)
		require.False(t, resumable(ended))
		require.Zero(t, holds)

		info, err := Create(t.Context(), db, r.with(func(name string) error {
			if strings.Contains(name, "/"+partFolder+"/") {
				return errKilled
			}
			return nil
		}), CreateOptions{})
		require.ErrorIs(t, err, errKilled)
		short := usual
		short.last = time.Millisecond
		_, err = create(t.Context(), db, r, CreateOptions{Resume: info.ID}, short)
		require.ErrorIs(t, err, errTooOld)
	})
}

// TestKeyspaceCreatedBeforeTheTimestamp: a keyspace that is created after the first list is in the backup, because its
// records may have been acknowledged before the timestamp.
func TestKeyspaceCreatedBeforeTheTimestamp(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		db := startCluster(t, 1)
		c := &creator{db: db, plan: new(plan), pace: usual}
		lists := 0
		require.NoError(t, c.take(t.Context(), func(ctx context.Context, o ...client.ReadOption) (*client.Snapshot, error) {
			lists++
			if lists == 1 {
				require.NoError(t, db.CreateKeyspace(ctx, "late", client.KeyspaceOptions{}))
			}
			return db.Snapshot(ctx, o...)
		}))
		require.Equal(t, 2, lists)
		require.Len(t, c.plan.Keyspaces, 2)
		c.release()
		s, err := db.Status(t.Context())
		require.NoError(t, err)
		require.Zero(t, s.Holds)
	})
}

// TestPartsThatSeemSmall: more parts than are read at a time are large, although the cluster has reported no sizes.
func TestPartsThatSeemSmall(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		db, r := startCluster(t, 1), openDir(t)
		ks, value := db.Keyspace("default"), make([]byte, pageBytes)
		for part := range atOnce + 2 {
			for i := range 4 {
				_, err := ks.Put(t.Context(), fmt.Append(nil, part, i), value)
				require.NoError(t, err)
			}
			_, err := ks.Split(t.Context(), fmt.Append(nil, part+1))
			require.NoError(t, err)
		}
		// Each writer is held when it stores its data, so those that get that far have large buffers at the same time.
		held := &heldData{storage: r.files, release: make(chan struct{})}
		c := &creator{db: db, repo: &Repository{name: r.name, files: held, codec: r.codec}, process: "p", pace: usual, limit: rate.NewLimiter(rate.Inf, 0)}
		require.NoError(t, c.begin(t.Context(), CreateOptions{}))
		defer c.release()
		c.counter = newCounter(nil, 0)
		for i := range c.plan.Parts {
			c.plan.Parts[i].Bytes = 0
		}
		var large atomic.Int64
		time.AfterFunc(5*time.Second, func() {
			large.Store(held.arrived.Load())
			close(held.release)
		})
		_, err := c.run(t.Context())
		require.NoError(t, err)
		require.EqualValues(t, atOnce, large.Load())
		require.True(t, scanned(t, ks, c.snapshot.Timestamp()) == saved(t, r, c.place.id, "default"))
	})
}

// heldData is a storage whose data files wait for release.
type heldData struct {
	storage
	arrived atomic.Int64
	release chan struct{}
}

func (h *heldData) Put(ctx context.Context, name string, data []byte) error {
	if strings.Contains(name, "/"+dataFolder+"/") {
		h.arrived.Add(1)
		<-h.release
	}
	return h.storage.Put(ctx, name, data)
}

// A backup of some keyspaces needs no range of the others.
func TestBackupBesideAnUnavailableKeyspace(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, ctx := locustest.New(t, locustest.Nodes(3)), t.Context()
		_, err := c.DB.Keyspace("default").Put(ctx, []byte("k"), []byte("v"))
		require.NoError(t, err)
		require.NoError(t, c.DB.CreateKeyspace(ctx, "scratch", client.KeyspaceOptions{Replicas: 1}))
		var ranges []client.RangeInfo
		require.Eventually(t, func() bool {
			ranges, err = c.DB.Keyspace("scratch").Ranges(ctx)
			return err == nil && len(ranges[0].Replicas) == 1
		}, time.Minute, time.Second)
		for _, n := range c.Nodes {
			if client.StoreID(n.StoreID()) == ranges[0].Replicas[0].Store {
				n.Crash()
			}
		}
		for _, o := range []CreateOptions{{Keyspaces: []string{"default"}}, {Exclude: []string{"scratch"}}} {
			info, err := Create(ctx, c.DB, openDir(t), o)
			require.NoError(t, err)
			require.EqualValues(t, 1, info.Records)
		}
	})
}
