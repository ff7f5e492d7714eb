//go:build integration

package backup

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/locustest"
)

// following runs Follow until stop is called, which returns its notes.
func following(t *testing.T, db *client.DB, r *Repository, o FollowOptions) (stop func() string) {
	ctx, cancel := context.WithCancel(t.Context())
	var notes strings.Builder
	var done sync.WaitGroup
	o.Note = func(text string) { fmt.Fprintln(&notes, text) }
	done.Go(func() { assert.ErrorIs(t, Follow(ctx, db, r, o), context.Canceled) })
	stop = func() string { cancel(); done.Wait(); return notes.String() }
	t.Cleanup(func() { stop() })
	return stop
}

// once brings the log up to the present, and returns its end.
func once(t *testing.T, db *client.DB, r *Repository, o FollowOptions) client.Timestamp {
	t.Helper()
	o.Once = true
	require.NoError(t, Follow(t.Context(), db, r, o))
	intervals, err := r.Intervals(t.Context())
	require.NoError(t, err)
	return intervals[0].To
}

// state is what some keyspaces had at a timestamp.
type state struct {
	at      client.Timestamp
	records map[string]string
}

func stateOf(t *testing.T, db *client.DB, names ...string) state {
	t.Helper()
	now, err := db.Snapshot(t.Context())
	require.NoError(t, err)
	s := state{now.Timestamp(), map[string]string{}}
	for _, name := range names {
		s.records[name] = scanned(t, db.Keyspace(name), s.at)
	}
	return s
}

// requireIn checks that a repository has the state, with the timestamps of its records.
func (s state) requireIn(t *testing.T, r *Repository) {
	t.Helper()
	m, err := r.OpenMoment(t.Context(), MomentOptions{At: s.at})
	require.NoError(t, err)
	defer m.Close()
	for name, want := range s.records {
		var got strings.Builder
		for item, err := range m.Scan(t.Context(), client.RangeInfo{Keyspace: name}) {
			require.NoError(t, err)
			got.WriteString(text(item.Key, item.Value, item.Timestamp, item.Expires))
		}
		require.Equal(t, want, got.String(), "keyspace %s at %s", name, s.at)
	}
}

// values returns the keys and values of a keyspace.
func values(t *testing.T, ks *client.Keyspace, o ...client.ReadOption) (all []string) {
	t.Helper()
	for item, err := range ks.Scan(t.Context(), ks.All(), o...) {
		require.NoError(t, err)
		all = append(all, fmt.Sprintf("%s=%s", item.Key, item.Value))
	}
	return all
}

func newKeyspaces(t *testing.T, db *client.DB, names ...string) {
	t.Helper()
	for _, name := range names {
		require.NoError(t, db.CreateKeyspace(t.Context(), name, client.KeyspaceOptions{}))
	}
}

// logFiles returns the paths of the segments in a directory, in the order of their ends.
func logFiles(t *testing.T, r *Repository) []string {
	all, err := filepath.Glob(filepath.Join(r.name, "*", "log-*", "*", "*", "*-after-*"))
	require.NoError(t, err)
	return all
}

func TestO21EveryMomentEqualsItsSnapshot(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := locustest.New(t, locustest.Nodes(3))
		r := openDir(t)
		ctx := t.Context()
		db := c.DB
		newKeyspaces(t, db, "ordered")
		require.NoError(t, db.CreateKeyspace(ctx, "hashed", client.KeyspaceOptions{Partition: client.PartitionHash, SplitInto: 3}))
		ordered, hashed := db.Keyspace("ordered"), db.Keyspace("hashed")
		fill(t, ordered, 200)
		fill(t, hashed, 200)
		key := func() []byte { return fmt.Appendf(nil, "k%05d", rand.IntN(300)) }
		writing, stopWriting := context.WithCancel(ctx)
		var writer sync.WaitGroup
		writer.Go(func() { // a failed write is as good as another, because snapshots say what has happened
			for i := 0; writing.Err() == nil; i++ {
				value := fmt.Append(nil, i)
				_, _ = db.Transact(writing, func(tx *client.Tx) error {
					tx.Put(ordered.Key(key()), value)
					tx.Put(hashed.Key(key()), value)
					tx.Delete(hashed.Key(key()))
					return nil
				})
				_, _ = ordered.Delete(writing, key())
				_, _ = ordered.Put(writing, key(), value, client.TTL(3*time.Second))
				time.Sleep(150 * time.Millisecond)
			}
		})
		o := FollowOptions{Interval: time.Second, FullEvery: 15 * time.Second}
		once(t, db, r, o)
		stop := following(t, db, r, o)
		var states []state
		splits := rand.Perm(300) // all different, because a second split at one key is refused
		for i := range 24 {
			time.Sleep(rand.N(3 * time.Second))
			switch i % 8 {
			case 1:
				_, err := ordered.Split(ctx, fmt.Appendf(nil, "k%05d", splits[i]))
				require.NoError(t, err)
			case 2:
				stop()
			case 4:
				stop = following(t, db, r, o)
			case 5:
				c.Nodes[i%3].Crash()
				require.NoError(t, c.Nodes[i%3].Restart(ctx))
			case 6: // forks the log
				once(t, db, r, o)
			}
			states = append(states, stateOf(t, db, "ordered", "hashed"))
		}
		stopWriting()
		writer.Wait()
		stop()
		once(t, db, r, o)
		intervals, err := r.Intervals(ctx)
		require.NoError(t, err)
		require.Len(t, intervals, 1)
		for _, s := range states {
			s.requireIn(t, r)
		}
		info, err := r.Verify(ctx, "", VerifyOptions{})
		require.NoError(t, err)
		require.Greater(t, info.Segments, 10)

		time.Sleep(5 * time.Second) // the short lives are over
		at := states[10].at
		want := slices.Collect(func(yield func(string) bool) {
			for item, err := range ordered.Scan(ctx, ordered.All(), client.AtTimestamp(at)) {
				require.NoError(t, err)
				if item.Expires == 0 || item.Expires.Time().After(time.Now()) {
					yield(fmt.Sprintf("%s=%s", item.Key, item.Value))
				}
			}
		})
		wantHashed := values(t, hashed, client.AtTimestamp(at))
		done, err := Restore(ctx, db, r, "", RestoreOptions{At: at, Replace: true})
		require.NoError(t, err)
		require.Equal(t, at, done.At)
		require.Equal(t, want, values(t, ordered))
		require.Equal(t, wantHashed, values(t, hashed))
	})
}

func TestO21BrokenChainsAreRefused(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		db := startCluster(t, 1)
		ctx := t.Context()
		dir := t.TempDir()
		open := func(key string) *Repository {
			require.NoError(t, os.WriteFile(filepath.Join(dir, "key"), []byte(strings.Repeat(key, 32)), 0o600))
			r, err := Open(filepath.Join(dir, "backups"), Options{KeyFile: filepath.Join(dir, "key")})
			require.NoError(t, err)
			return r
		}
		r, ks := open("a"), db.Keyspace("default")
		early := stateOf(t, db).at
		once(t, db, r, FollowOptions{Init: true})
		var ends []client.Timestamp
		for i := range 3 {
			putText(t, ks, fmt.Sprint(i), "saved")
			if i == 1 { // too much for the segment's own file
				for j := range 20 {
					putText(t, ks, fmt.Sprint("large", j), strings.Repeat("x", 500<<10))
				}
			}
			ends = append(ends, once(t, db, r, FollowOptions{}))
		}
		putText(t, ks, "0", "live")
		live, files := values(t, ks), logFiles(t, r)
		refused := func(r *Repository, at client.Timestamp, reason string) {
			t.Helper()
			_, err := Restore(ctx, db, r, "", RestoreOptions{At: at, Replace: true})
			require.Regexp(t, reason, fmt.Sprint(err))
			all, err := db.Keyspaces(ctx)
			require.NoError(t, err)
			require.Len(t, all, 1)
			require.True(t, slices.Equal(live, values(t, ks)))
		}
		refused(r, early, "no full backup of these keyspaces is as old; restorable are 2000-")
		refused(r, ends[2]+1, "no continuous backup has saved the changes until then")
		refused(open("b"), ends[1], "give the key file that the repository was made with.*another key")
		require.ErrorIs(t, Follow(ctx, db, open("b"), FollowOptions{}), errWrongKey)

		extra, err := filepath.Glob(filepath.Join(filepath.Dir(files[0]), dataFolder, "*"))
		require.NoError(t, err)
		definitions, err := filepath.Glob(filepath.Join(filepath.Dir(files[0]), "..", dataFolder, "*"))
		require.NoError(t, err)
		for _, file := range []string{files[len(files)-3], files[len(files)-2], extra[0], definitions[0]} {
			whole, err := os.ReadFile(file)
			require.NoError(t, err)
			for reason, damage := range map[string]func() error{
				"is missing|no such file": func() error { return os.Remove(file) },
				"it is damaged":           func() error { return os.WriteFile(file, whole[:len(whole)-1], 0o600) },
			} {
				require.NoError(t, damage())
				refused(r, 0, reason)
				_, err = r.Verify(ctx, "", VerifyOptions{})
				require.Regexp(t, reason, fmt.Sprint(err))
				require.ErrorContains(t, err, filepath.Base(file)[:25])
				require.NoError(t, os.WriteFile(file, whole, 0o600))
			}
		}

		// What comes before the damage can be restored, and a follower begins again after it.
		require.NoError(t, os.WriteFile(files[len(files)-1], []byte("garbage"), 0o600))
		_, err = Restore(ctx, db, r, "", RestoreOptions{At: ends[0], Keyspaces: []string{"default"}, As: map[string]string{"default": "old"}})
		require.NoError(t, err)
		require.Equal(t, []string{"0=saved"}, values(t, db.Keyspace("old")))
		once(t, db, r, FollowOptions{})
		s := stateOf(t, db, "old")
		once(t, db, r, FollowOptions{})
		s.requireIn(t, r)
	})
}

func TestO21AGapIsRecorded(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		db := startCluster(t, 1)
		r := openDir(t)
		ctx := t.Context()
		ks, o := db.Keyspace("default"), FollowOptions{Hold: 30 * time.Minute}
		write := func(d time.Duration) state {
			for range d / time.Minute {
				putText(t, ks, "k", time.Now().String())
				time.Sleep(time.Minute)
			}
			return stateOf(t, db, "default")
		}
		once(t, db, r, o)
		held := write(time.Minute)
		write(25 * time.Minute) // longer than the retention window
		once(t, db, r, o)
		held.requireIn(t, r)

		lost := write(time.Minute)
		write(45 * time.Minute)
		status, err := db.Status(ctx)
		require.NoError(t, err)
		require.Greater(t, status.Backups[0].Age, 45*time.Minute)
		stop := following(t, db, r, o)
		time.Sleep(time.Minute)
		after := write(time.Minute)
		time.Sleep(10 * time.Second)
		require.Contains(t, stop(), "the log has a gap after")
		status, err = db.Status(ctx)
		require.NoError(t, err)
		require.Less(t, status.Backups[0].Age, 10*time.Second)

		held.requireIn(t, r)
		after.requireIn(t, r)
		_, err = Restore(ctx, db, r, "", RestoreOptions{At: lost.at, Replace: true})
		var refused *NotRestorableError
		require.ErrorAs(t, err, &refused)
		require.ErrorIs(t, err, errGap)
		require.Len(t, refused.Intervals, 2)
		_, err = r.Verify(ctx, "", VerifyOptions{})
		require.NoError(t, err)
	})
}

func TestO22KeyspacesComeAndGo(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		db := startCluster(t, 1)
		r := openDir(t)
		ctx := t.Context()
		o := FollowOptions{}
		newKeyspaces(t, db, "old", "other")
		fill(t, db.Keyspace("old"), 50)
		once(t, db, r, o)

		newKeyspaces(t, db, "new")
		putText(t, db.Keyspace("new"), "a", "1")
		created := stateOf(t, db, "new", "old")
		putText(t, db.Keyspace("new"), "a", "2")
		putText(t, db.Keyspace("old"), "late", "1")
		beforeDrop := once(t, db, r, o)
		created.requireIn(t, r)

		putText(t, db.Keyspace("other"), "a", "1")
		last := stateOf(t, db, "other", "old")
		require.NoError(t, db.DropKeyspace(ctx, "old"))
		afterDrop := once(t, db, r, o)
		last.requireIn(t, r)
		_, err := r.OpenMoment(ctx, MomentOptions{At: afterDrop, Keyspaces: []string{"old"}})
		require.ErrorContains(t, err, `there was no keyspace "old"`)
		_, err = Restore(ctx, db, r, "", RestoreOptions{At: last.at, Keyspaces: []string{"other"}, Replace: true})
		require.NoError(t, err)
		replaced := stateOf(t, db, "other", "new")
		once(t, db, r, o)
		replaced.requireIn(t, r)

		// A restored keyspace has records that no feed shows. It is never restored half full.
		var filling client.Timestamp
		_, err = Restore(ctx, db, r, "", RestoreOptions{At: beforeDrop, Keyspaces: []string{"old"}, Checked: func(done, _ int64) {
			if done == 0 {
				filling = stateOf(t, db).at
			}
		}})
		require.NoError(t, err)
		require.Len(t, values(t, db.Keyspace("old")), 51)
		putText(t, db.Keyspace("old"), "later", "1")
		restored := stateOf(t, db, "old", "new", "other")
		once(t, db, r, o)
		restored.requireIn(t, r)
		m, err := r.OpenMoment(ctx, MomentOptions{At: filling})
		require.NoError(t, err)
		defer m.Close()
		_, has := m.Keyspace("old")
		require.False(t, has)

		// The name changes hands between the choice of a segment's end and the list of keyspaces.
		f := &follower{db: db, o: FollowOptions{Hold: time.Hour}, notes: new(notes)}
		require.NoError(t, f.begin(ctx, r))
		early := stateOf(t, db, "new")
		require.NoError(t, f.findLast(ctx, early.at))
		require.NoError(t, db.DropKeyspace(ctx, "new"))
		require.NoError(t, f.extend(ctx, early.at))
		early.requireIn(t, r)
		ids, err := r.IDs(ctx)
		require.NoError(t, err)
		require.Len(t, ids, 1, "no other full backup was needed")
	})
}

func TestKeepRetainsTheLogOfItsBackups(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(22*time.Hour + 30*time.Minute) // the day changes
		c := locustest.New(t, locustest.Nodes(1))
		r := openDir(t)
		ctx := t.Context()
		db, ahead := c.DB, time.Duration(0)
		ks, o := db.Keyspace("default"), FollowOptions{FullEvery: 55 * time.Minute, Keep: 2, Hold: 3 * time.Hour}
		skip := func(d time.Duration) { // hours of fake time would cost seconds
			ahead += d
			c.Nodes[0].SetClockOffset(ahead)
			time.Sleep(time.Second)
		}
		var states []state
		for i := range 13 {
			putText(t, ks, fmt.Sprint(i%3), fmt.Sprint(i))
			states = append(states, stateOf(t, db, "default"))
			once(t, db, r, o)
			skip(20 * time.Minute)
		}
		backups, err := r.List(ctx)
		require.NoError(t, err)
		require.Len(t, backups, 2)
		for _, s := range states[10:] {
			s.requireIn(t, r)
		}
		_, err = r.OpenMoment(ctx, MomentOptions{At: states[9].at})
		require.ErrorAs(t, err, new(*NotRestorableError))
		days, err := filepath.Glob(filepath.Join(r.name, "*", "log-*", "*"))
		require.NoError(t, err)
		require.Len(t, days, 1, "the first day is deleted")

		// Another process makes a backup an hour after the last segment, which the follower must still continue.
		skip(time.Hour)
		nightly, err := Create(ctx, db, r, CreateOptions{})
		require.NoError(t, err)
		_, err = r.Keep(ctx, nightly, 1)
		require.NoError(t, err)
		putText(t, ks, "late", "1")
		late := stateOf(t, db, "default")
		once(t, db, r, o)
		late.requireIn(t, r)
		_, err = r.Verify(ctx, "", VerifyOptions{})
		require.NoError(t, err)
	})
}

// limited is a storage that can be full.
type limited struct {
	storage
	full atomic.Bool
}

func (l *limited) Put(ctx context.Context, name string, data []byte) error {
	if l.full.Load() {
		return &os.PathError{Op: "write", Path: name, Err: syscall.ENOSPC}
	}
	return l.storage.Put(ctx, name, data)
}

func TestFollowerOutlastsAFullRepository(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		db, r := startCluster(t, 1), openDir(t)
		disk := &limited{storage: r.files}
		r.files = disk
		stop := following(t, db, r, FollowOptions{})
		time.Sleep(20 * time.Second)
		disk.full.Store(true)
		putText(t, db.Keyspace("default"), "k", "v")
		s := stateOf(t, db, "default")
		time.Sleep(3 * time.Minute)
		require.ErrorIs(t, Follow(t.Context(), db, r, FollowOptions{Once: true}), syscall.ENOSPC)
		status, err := db.Status(t.Context())
		require.NoError(t, err)
		require.GreaterOrEqual(t, status.Backups[0].Age, 3*time.Minute)
		disk.full.Store(false)
		time.Sleep(10 * time.Second)
		notes := stop()
		require.Contains(t, notes, "no space left on device")
		require.Contains(t, notes, "works again")
		s.requireIn(t, r)
	})
}

func TestSecondFollowerStandsBy(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		db, r := startCluster(t, 1), openDir(t)
		stopFirst := following(t, db, r, FollowOptions{})
		time.Sleep(12 * time.Second)
		following(t, db, r, FollowOptions{})
		before := len(logFiles(t, r))
		time.Sleep(time.Minute)
		require.Len(t, logFiles(t, r), before+12)
		stopFirst()
		putText(t, db.Keyspace("default"), "k", "v")
		s := stateOf(t, db, "default")
		time.Sleep(10 * time.Second)
		s.requireIn(t, r)
	})
}

// A service that follows the address of a lost cluster backs up the empty one that replaces it.
func TestMomentOfALostCluster(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		lost := startCluster(t, 1)
		r := openDir(t)
		ctx := t.Context()
		o := FollowOptions{Init: true, Keep: 1}
		once(t, lost, r, o)
		putText(t, lost.Keyspace("default"), "k", "v")
		at := once(t, lost, r, o)
		db := startCluster(t, 1)
		once(t, db, r, o)
		_, err := Restore(ctx, db, r, "", RestoreOptions{At: at})
		var refused *NotRestorableError
		require.ErrorAs(t, err, &refused)
		require.ErrorContains(t, err, "add its id, "+refused.Other)
		done, err := Restore(ctx, db, r, refused.Other, RestoreOptions{At: Newest})
		require.NoError(t, err)
		require.Equal(t, at, done.At)
		require.Equal(t, []string{"k=v"}, values(t, db.Keyspace("default")))
	})
}

// Two followers may begin a full backup at the same time. If both counted, --keep 2 would leave seconds of history.
func TestKeepCountsTwinBackupsOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		db := startCluster(t, 1)
		r := openDir(t)
		ctx := t.Context()
		o := FollowOptions{FullEvery: 20 * time.Second, Keep: 2}
		once(t, db, r, o)
		putText(t, db.Keyspace("default"), "k", "v")
		early := stateOf(t, db, "default")
		time.Sleep(o.FullEvery)
		once(t, db, r, o)
		twin, err := Create(ctx, db, r, CreateOptions{fullEvery: o.FullEvery})
		require.NoError(t, err)
		deleted, err := r.Keep(ctx, twin, o.Keep)
		require.NoError(t, err)
		require.Empty(t, deleted)
		early.requireIn(t, r)
	})
}

// Without full backups that complete, or with failed ones that stay, the repository would grow for ever.
func TestFollowerGetsOverFailedFullBackups(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		db := startCluster(t, 1)
		r := openDir(t)
		ctx := t.Context()
		newKeyspaces(t, db, "a", "b")
		o := FollowOptions{Keyspaces: []string{"a", "b"}, FullEvery: 20 * time.Second}
		once(t, db, r, o)
		failed, err := Create(ctx, db, r.with(func(name string) error {
			if strings.HasSuffix(name, manifestName) {
				return errKilled
			}
			return nil
		}), CreateOptions{Keyspaces: o.Keyspaces, fullEvery: o.FullEvery})
		require.ErrorIs(t, err, errKilled)
		saved, err := r.plan(ctx, place{failed.Cluster, failed.ID})
		require.NoError(t, err)
		saved.Timestamp = uint64(hlc.Timestamp(saved.Timestamp).Add(time.Hour)) // the cluster refuses to resume that
		require.NoError(t, r.write(ctx, planFile, place{failed.Cluster, failed.ID}.file(planName), saved))

		stop := following(t, db, r, o)
		time.Sleep(time.Second)
		require.NoError(t, db.DropKeyspace(ctx, "b"))
		time.Sleep(30 * time.Second)
		require.Contains(t, stop(), "is complete")
		all, err := r.List(ctx)
		require.NoError(t, err)
		require.Len(t, all, 2)
		require.Equal(t, []string{"a"}, all[0].Keyspaces)
		require.True(t, all[0].Complete && all[1].Complete)
	})
}

// Without a new full backup, nothing that a follower writes after a missing segment could be restored.
func TestO21FollowerNoticesAMissingSegment(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		db, r := startCluster(t, 1), openDir(t)
		loseSegment := func() {
			files := logFiles(t, r)
			require.NoError(t, os.Remove(files[len(files)-2]))
			putText(t, db.Keyspace("default"), "k", time.Now().String())
		}
		stop := following(t, db, r, FollowOptions{Interval: 20 * time.Second})
		time.Sleep(90 * time.Second)
		loseSegment()
		time.Sleep(traceEvery + time.Minute)
		s := stateOf(t, db, "default")
		time.Sleep(time.Minute)
		s.requireIn(t, r)
		require.Equal(t, 1, strings.Count(stop(), "is missing"))

		loseSegment()
		once(t, db, r, FollowOptions{})
		s = stateOf(t, db, "default")
		once(t, db, r, FollowOptions{})
		s.requireIn(t, r)
	})
}

// Many changes divide the piece of one file. Each of its records must still be written once.
func TestRestoreOfManyChanges(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		db := startCluster(t, 1)
		r := openDir(t)
		ctx := t.Context()
		require.NoError(t, db.CreateKeyspace(ctx, "hashed", client.KeyspaceOptions{Partition: client.PartitionHash}))
		want := map[string][]string{"default": nil, "hashed": nil}
		for name := range want {
			fill(t, db.Keyspace(name), 200)
		}
		once(t, db, r, FollowOptions{})
		for name := range want {
			for i := 0; i < 300; i += 9 {
				putText(t, db.Keyspace(name), fmt.Sprintf("k%05d", i)+strings.Repeat("long", i%2*50), strings.Repeat("v", 10<<10))
			}
			want[name] = values(t, db.Keyspace(name))
		}
		once(t, db, r, FollowOptions{})
		done, err := Restore(ctx, db, r, "", RestoreOptions{Replace: true})
		require.NoError(t, err)
		require.Len(t, done.Keyspaces, len(want))
		for _, k := range done.Keyspaces {
			require.EqualValues(t, len(want[k.Name]), k.Records)
			require.True(t, slices.Equal(want[k.Name], values(t, db.Keyspace(k.Name))))
		}
	})
}

// listCounter is a storage that honours ListAfter as a bucket does, and notes the size of its last answer.
type listCounter struct {
	storage
	last int
}

func (c *listCounter) ListAfter(ctx context.Context, folder, after string) (names []string, err error) {
	all, err := c.List(ctx, folder)
	for _, name := range all {
		if name > after {
			names = append(names, name)
		}
	}
	c.last = len(names)
	return names, err
}

func TestARoundListsOnlyTheLastSegment(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		db, r := startCluster(t, 1), openDir(t)
		counter := &listCounter{storage: r.files}
		r.files = counter
		stop := following(t, db, r, FollowOptions{})
		time.Sleep(time.Minute)
		stop()
		require.Greater(t, len(logFiles(t, r)), 10)
		require.Equal(t, 1, counter.last)
	})
}
