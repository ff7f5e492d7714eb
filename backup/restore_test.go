//go:build integration

package backup

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/protocol/rawclient"
)

// records returns the keys and values that a keyspace has, without the times at which they were written.
func records(t testing.TB, ks *client.Keyspace) string {
	t.Helper()
	var b strings.Builder
	for item, err := range ks.Scan(t.Context(), ks.All()) {
		require.NoError(t, err)
		fmt.Fprintf(&b, "%q %q\n", item.Key, item.Value)
	}
	return b.String()
}

// names returns the names of a cluster's keyspaces.
func names(t testing.TB, db *client.DB) (all []string) {
	t.Helper()
	list, err := db.Keyspaces(t.Context())
	require.NoError(t, err)
	for _, k := range list {
		all = append(all, k.Name)
	}
	return all
}

// TestRestoreToAnotherCluster: a new cluster of another size gets the same keyspaces, with options, functions and times of
// expiry. What has expired since the backup stays away (rule O9).
func TestRestoreToAnotherCluster(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		old, r := startCluster(t, 1), openDir(t)
		options := map[string]client.KeyspaceOptions{
			"range": {SplitAt: [][]byte{[]byte("k00500"), []byte("k01000")}, Group: client.GroupRule{Length: 3}, Replicas: 1},
			"hash":  {Partition: client.PartitionHash, SplitInto: 4, Replicas: 2},
			"empty": {Group: client.GroupRule{Delimiter: '/', Depth: 2}},
		}
		for name, o := range options {
			require.NoError(t, old.CreateKeyspace(t.Context(), name, o))
		}
		fill(t, old.Keyspace("range"), 1500)
		fill(t, old.Keyspace("hash"), 1500)
		soon, err := old.Keyspace("range").Put(t.Context(), []byte("session"), []byte("of yesterday"), client.TTL(2*time.Second))
		require.NoError(t, err)
		module, err := os.ReadFile("../examples/guests/c/square.wasm")
		require.NoError(t, err)
		_, err = old.RegisterFunction(t.Context(), "square", module)
		require.NoError(t, err)
		info, err := Create(t.Context(), old, r, CreateOptions{})
		require.NoError(t, err)
		require.EqualValues(t, 3001, info.Records)

		db := startCluster(t, 5)
		require.Eventually(t, func() bool { // the record has expired for the cluster
			now, err := db.Keyspace("default").Fresh(t.Context(), db.Keyspace("default").All())
			return err == nil && now > soon.Add(2*time.Second)
		}, time.Minute, 10*time.Millisecond)
		done, err := Restore(t.Context(), db, r, "", RestoreOptions{})
		require.NoError(t, err)
		require.Equal(t, info, done.Backup)
		require.Equal(t, []string{"square"}, done.Functions)
		require.Len(t, done.Keyspaces, 3)
		require.Equal(t, []string{"default", "empty", "hash", "range"}, names(t, db))
		for name, o := range options {
			require.Equal(t, records(t, old.Keyspace(name)), records(t, db.Keyspace(name)))
			was, err := old.Keyspace(name).Info(t.Context())
			require.NoError(t, err)
			is, err := db.Keyspace(name).Info(t.Context())
			require.NoError(t, err)
			was.ID = is.ID
			require.Equal(t, was, is)
			ranges, err := db.Keyspace(name).Ranges(t.Context())
			require.NoError(t, err)
			require.Len(t, ranges, max(len(o.SplitAt)+1, o.SplitInto))
		}
		at := slices.IndexFunc(done.Keyspaces, func(k RestoredKeyspace) bool { return k.Name == "range" })
		require.EqualValues(t, 1, done.Keyspaces[at].Expired)
		before, err := old.Keyspace("range").Get(t.Context(), []byte("k00003"))
		require.NoError(t, err)
		after, err := db.Keyspace("range").Get(t.Context(), []byte("k00003"))
		require.NoError(t, err)
		require.Equal(t, before.Expires.Time(), after.Expires.Time())
	})
}

// TestRestoreChecksNamesFirst: nothing is written if a name is taken, wrong or given twice.
func TestRestoreChecksNamesFirst(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		db, r := startCluster(t, 1), openDir(t)
		require.NoError(t, db.CreateKeyspace(t.Context(), "orders", client.KeyspaceOptions{}))
		fill(t, db.Keyspace("orders"), 10)
		_, err := Restore(t.Context(), db, r, "", RestoreOptions{})
		require.Error(t, err, "there is no repository yet")
		info, err := Create(t.Context(), db, r, CreateOptions{})
		require.NoError(t, err)
		fill(t, db.Keyspace("default"), 1)
		for want, o := range map[string]RestoreOptions{
			`"orders" already exists`:            {},
			`has no keyspace "none"`:             {Keyspaces: []string{"none"}},
			`has no keyspace "other"`:            {As: map[string]string{"other": "x"}},
			"has a character other than letters": {As: map[string]string{"orders": "x y"}},
			`can't be restored as "restored-x"`:  {As: map[string]string{"orders": "restored-x"}},
			`would be restored as "x"`:           {Keyspaces: []string{"orders", "default"}, As: map[string]string{"orders": "x", "default": "x"}},
			`keyspace "default" already exists`:  {Keyspaces: []string{"default"}},
		} {
			_, err := Restore(t.Context(), db, r, info.ID, o)
			require.ErrorContains(t, err, want)
		}
		require.Equal(t, []string{"default", "orders"}, names(t, db))
		_, err = Restore(t.Context(), db, r, "20261218T035700Z-7c1e09ab", RestoreOptions{})
		missing := (*NotFoundError)(nil)
		require.ErrorAs(t, err, &missing)

		some, err := Create(t.Context(), db, r, CreateOptions{Keyspaces: []string{"orders"}})
		require.NoError(t, err)
		verified, err := r.Verify(t.Context(), "", VerifyOptions{})
		require.NoError(t, err)
		require.Equal(t, some.ID, verified.ID, "the newest")
		require.NoError(t, r.Delete(t.Context(), info.ID))
		_, err = Restore(t.Context(), db, r, "", RestoreOptions{})
		require.ErrorContains(t, err, "has no complete backup of all keyspaces; the newest has orders only")

		done, err := Restore(t.Context(), db, r, "", RestoreOptions{Keyspaces: []string{"orders"}, As: map[string]string{"orders": "orders2"}})
		require.NoError(t, err)
		require.Equal(t, []RestoredKeyspace{{Name: "orders2", From: "orders", Records: 10, Bytes: info.Bytes}}, done.Keyspaces)
		require.Equal(t, records(t, db.Keyspace("orders")), records(t, db.Keyspace("orders2")))
	})
}

// TestRestoreReplacesAnEmptyDefault: every new cluster has a keyspace "default", which is no obstacle for a restore. One with
// records is refused, also if they were written while the restore was running.
func TestRestoreReplacesAnEmptyDefault(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		db, r := startCluster(t, 1), openDir(t)
		ks := db.Keyspace("default")
		fill(t, ks, 10)
		want := records(t, ks)
		info, err := Create(t.Context(), db, r, CreateOptions{})
		require.NoError(t, err)
		_, err = Restore(t.Context(), db, r, info.ID, RestoreOptions{})
		require.ErrorContains(t, err, `keyspace "default" already exists: --as (RestoreOptions.As) restores under another name`)
		exists := (*client.KeyspaceExistsError)(nil)
		require.ErrorAs(t, err, &exists)

		empty := func() {
			for item, err := range ks.Scan(t.Context(), ks.All()) {
				require.NoError(t, err)
				_, err = ks.Delete(t.Context(), item.Key)
				require.NoError(t, err)
			}
		}
		empty()
		_, err = Restore(t.Context(), db, r, info.ID, RestoreOptions{})
		require.NoError(t, err)
		require.Equal(t, want, records(t, ks))

		empty()
		_, err = Restore(t.Context(), db, r, info.ID, RestoreOptions{Checked: func(done, _ int64) {
			if done == 0 {
				_, err := ks.Put(t.Context(), []byte("a"), []byte("of a client"))
				require.NoError(t, err)
			}
		}})
		unnamed := (*UnnamedError)(nil)
		require.ErrorAs(t, err, &unnamed)
		require.ErrorAs(t, err, &exists)
		require.Equal(t, "\"a\" \"of a client\"\n", records(t, ks))
		require.Equal(t, want, records(t, db.Keyspace(unnamed.Keyspace)))
	})
}

// TestRestoreReplaces: programs that use a keyspace find the restored one under its name, "default" too.
func TestRestoreReplaces(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		db, r := startCluster(t, 1), openDir(t)
		ks := db.Keyspace("default")
		fill(t, ks, 10)
		want := records(t, ks)
		_, err := Create(t.Context(), db, r, CreateOptions{})
		require.NoError(t, err)
		fill(t, ks, 20)
		_, err = Restore(t.Context(), db, r, "", RestoreOptions{Replace: true})
		require.NoError(t, err)
		require.Equal(t, want, records(t, ks))
		require.Equal(t, []string{"default"}, names(t, db))
	})
}

// TestFailedRestore: until all keyspaces are complete none has its name, and a restore that fails leaves nothing.
func TestFailedRestore(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		db, r := startCluster(t, 1), openDir(t)
		for _, name := range []string{"a", "b"} {
			require.NoError(t, db.CreateKeyspace(t.Context(), name, client.KeyspaceOptions{}))
			fill(t, db.Keyspace(name), 10)
		}
		info, err := Create(t.Context(), db, r, CreateOptions{})
		require.NoError(t, err)
		for _, name := range []string{"a", "b"} {
			require.NoError(t, db.DropKeyspace(t.Context(), name))
		}
		for reads := 0; ; reads++ {
			ctx, interrupt := context.WithCancel(t.Context())
			left := reads
			files := &slowReader{storage: r.files, before: func() error {
				require.NotContains(t, names(t, db), "a")
				require.NotContains(t, names(t, db), "b")
				left--
				if left == 0 {
					interrupt()
				} else if left < 0 {
					return errKilled
				}
				return nil
			}}
			_, err := Restore(ctx, db, &Repository{name: r.name, files: files, codec: r.codec}, info.ID, RestoreOptions{})
			interrupt()
			if reads == 6 { // the manifest, and two files that are read again because they have records that expire
				require.NoError(t, err)
				break
			}
			require.Error(t, err)
			require.Equal(t, []string{"default"}, names(t, db), "after %d reads: %v", reads, err)
		}
		require.Equal(t, []string{"a", "b", "default"}, names(t, db))
	})
}

// slowReader is a storage that calls a function before each file is read.
type slowReader struct {
	storage
	before func() error
}

func (s *slowReader) Get(ctx context.Context, name string, limit int64) ([]byte, error) {
	if err := s.before(); err != nil {
		return nil, err
	}
	return s.storage.Get(ctx, name, limit)
}

// TestPausedRestoreWakesUp: a second restore has completed meanwhile, and clients write to its keyspace. The first one has
// a keyspace of its own (rule O7), and does not take the name.
func TestPausedRestoreWakesUp(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		db, r := startCluster(t, 1), openDir(t)
		require.NoError(t, db.CreateKeyspace(t.Context(), "orders", client.KeyspaceOptions{}))
		fill(t, db.Keyspace("orders"), 10)
		info, err := Create(t.Context(), db, r, CreateOptions{})
		require.NoError(t, err)
		require.NoError(t, db.DropKeyspace(t.Context(), "orders"))

		paused := make(chan struct{})
		awake := make(chan struct{})
		ended := make(chan error)
		files := 0
		slow := &slowReader{storage: r.files, before: func() error {
			files++
			if files == 2 { // the first is the manifest
				close(paused)
				<-awake
			}
			return nil
		}}
		go func() {
			_, err := Restore(t.Context(), db, &Repository{name: r.name, files: slow, codec: r.codec}, info.ID, RestoreOptions{})
			ended <- err
		}()
		<-paused
		_, err = Restore(t.Context(), db, r, info.ID, RestoreOptions{})
		require.NoError(t, err)
		_, err = db.Keyspace("orders").Put(t.Context(), []byte("k00001"), []byte("of a client"))
		require.NoError(t, err)
		want := records(t, db.Keyspace("orders"))
		close(awake)
		unnamed, taken := (*UnnamedError)(nil), (*client.KeyspaceExistsError)(nil)
		err = <-ended
		require.ErrorAs(t, err, &unnamed)
		require.ErrorAs(t, err, &taken)
		require.Equal(t, want, records(t, db.Keyspace("orders")))
		require.Contains(t, names(t, db), unnamed.Keyspace)
	})
}

// TestReadBack: records that changed on their way are found before the keyspace gets its name.
func TestReadBack(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		db, r, info := savedOrders(t)
		for what, change := range map[string]func(ks *client.Keyspace) error{
			"another value": func(ks *client.Keyspace) error {
				_, err := ks.Put(t.Context(), []byte("k00001"), []byte("value 2"))
				return err
			},
			"a later time of expiry": func(ks *client.Keyspace) error {
				_, err := ks.Put(t.Context(), []byte("k00003"), []byte("value 3"), client.TTL(2*time.Hour))
				return err
			},
			"another value that expires": func(ks *client.Keyspace) error {
				_, err := ks.Put(t.Context(), []byte("k00003"), []byte("value 4"), client.TTL(time.Hour))
				return err
			},
			"one less that expires": func(ks *client.Keyspace) error { _, err := ks.Delete(t.Context(), []byte("k00093")); return err },
			"one more that expires": func(ks *client.Keyspace) error {
				_, err := ks.Put(t.Context(), []byte("k000031"), nil, client.TTL(time.Hour))
				return err
			},
			"one less":   func(ks *client.Keyspace) error { _, err := ks.Delete(t.Context(), []byte("k00099")); return err },
			"one before": func(ks *client.Keyspace) error { _, err := ks.Put(t.Context(), []byte("a"), nil); return err },
			"one behind": func(ks *client.Keyspace) error { _, err := ks.Put(t.Context(), []byte("z"), nil); return err },
		} {
			_, err := Restore(t.Context(), db, r, info.ID, RestoreOptions{
				As: map[string]string{"orders": "restored"},
				Checked: func(done, _ int64) {
					if done == 0 {
						all := names(t, db)
						at := slices.IndexFunc(all, func(name string) bool { return strings.HasPrefix(name, Unfinished) })
						require.NoError(t, change(db.Keyspace(all[at])))
					}
				},
			})
			require.ErrorIs(t, err, errDiffers, what)
			require.Equal(t, []string{"default", "orders"}, names(t, db))
		}
	})
}

// TestLostAnswer: the cluster has created a keyspace, and a repeated request finds the name taken. The restore goes on under
// another name.
func TestLostAnswer(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		db := startCluster(t, 1)
		f := &filler{restorer: &restorer{db: db}, target: &target{name: "orders"}}
		lost := ""
		require.NoError(t, f.create(t.Context(), func(ctx context.Context, name string, o client.KeyspaceOptions, _ rawclient.FormerIDs) error {
			err := db.CreateKeyspace(ctx, name, o)
			if lost == "" {
				lost = name
				err = db.CreateKeyspace(ctx, name, o)
			}
			return err
		}))
		require.NotEqual(t, lost, f.filling)
		require.Regexp(t, "^restoring-[0-9a-f]{8}-orders$", f.filling)
		require.Contains(t, names(t, db), f.filling)
	})
}

// TestHalfRestoredKeepsItsName: a keyspace can't be renamed while a restore fills it. Clients would find a part of their
// records, and the restore, which goes on, would put old values over theirs (rule O8).
func TestHalfRestoredKeepsItsName(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		db, r, info := savedOrders(t)
		old, err := db.Keyspace("orders").Info(t.Context())
		require.NoError(t, err)
		var refused error
		slow := &slowReader{storage: r.files, before: func() error {
			for _, name := range names(t, db) {
				if strings.HasPrefix(name, Unfinished) {
					refused = db.RenameKeyspace(t.Context(), name, "orders", client.RenameOptions{Replace: old.ID})
				}
			}
			return nil
		}}
		_, err = Restore(t.Context(), db, &Repository{name: r.name, files: slow, codec: r.codec}, info.ID, RestoreOptions{Replace: true})
		require.NoError(t, err)
		invalid := (*client.InvalidArgumentError)(nil)
		require.ErrorAs(t, refused, &invalid)
		require.ErrorContains(t, refused, "it may lack records")
		require.Equal(t, []string{"default", "orders"}, names(t, db))
	})
}

// savedOrders returns a cluster with 100 records in the keyspace "orders", and a backup of it.
func savedOrders(t *testing.T) (*client.DB, *Repository, Info) {
	t.Helper()
	db, r := startCluster(t, 1), openDir(t)
	require.NoError(t, db.CreateKeyspace(t.Context(), "orders", client.KeyspaceOptions{}))
	fill(t, db.Keyspace("orders"), 100)
	info, err := Create(t.Context(), db, r, CreateOptions{})
	require.NoError(t, err)
	return db, r, info
}

// TestMergePolicyIsRestored: the boundaries that a restore creates were not requested by a user, so they may merge.
func TestMergePolicyIsRestored(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		db := startCluster(t, 1)
		r := openDir(t)
		ctx := t.Context()
		want := map[string]client.MergePolicy{"off": client.MergeOff, "on": client.MergeOn, "all": client.MergeAll}
		for name, policy := range want {
			require.NoError(t, db.CreateKeyspace(ctx, name, client.KeyspaceOptions{Merge: policy, SplitAt: [][]byte{[]byte("m")}}))
		}
		pinned := func() bool {
			ranges, err := db.Keyspace("off").Ranges(ctx)
			require.NoError(t, err)
			require.Len(t, ranges, 2)
			return ranges[1].Pinned
		}
		require.True(t, pinned())
		_, err := Create(ctx, db, r, CreateOptions{})
		require.NoError(t, err)
		_, err = Restore(ctx, db, r, "", RestoreOptions{Replace: true})
		require.NoError(t, err)
		require.False(t, pinned())
		all, err := db.Keyspaces(ctx)
		require.NoError(t, err)
		got := map[string]client.MergePolicy{}
		for _, k := range all {
			got[k.Name] = k.Merge
		}
		require.Subset(t, got, want)
	})
}
