package client

import (
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
)

// TestBulkWriterReportsWhatItReplaces: the writer reports replaced records, and distinguishes older ones from its
// own.
func TestBulkWriterReportsWhatItReplaces(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, 1)
		ks := f.open().Keyspace("default")
		before, err := ks.Put(ctx, []byte("old"), []byte("1"))
		require.NoError(t, err)
		var told []string
		w := ks.BulkWriter(ctx, BulkOptions{Events: &BulkEvents{Replaced: func(r BulkReplaced) {
			told = append(told, fmt.Sprintf("%s own %v, of before %v", r.Key, r.Own, r.Timestamp == before))
		}}})
		for _, key := range []string{"old", "new"} {
			require.NoError(t, w.Put([]byte(key), []byte("2")))
		}
		require.NoError(t, w.Flush())
		require.Equal(t, []string{"old own false, of before true"}, told)
		require.NoError(t, w.Put([]byte("old"), []byte("3")))
		require.NoError(t, w.Flush())
		require.NoError(t, w.Delete([]byte("new")))
		require.NoError(t, w.Flush())
		require.NoError(t, w.Put([]byte("new"), []byte("4"))) // replaces nothing
		require.NoError(t, w.Close())
		require.Equal(t, []string{"old own true, of before false", "new own true, of before false"}, told[1:])
		require.Zero(t, w.Untold())
	})
}

// TestBulkWriterAsksAboutItsOwnKeysOnly: in an empty keyspace (OwnOnly) the nodes need not look for a record when a
// key is written for the first time.
func TestBulkWriterAsksAboutItsOwnKeysOnly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, 1)
		ks := f.open().Keyspace("default")
		_, err := ks.Put(ctx, []byte("k0"), nil)
		require.NoError(t, err)
		asked := map[string]int{}
		f.intercept = func(_ ids.StoreID, r *locuspb.Request) (*locuspb.Response, bool) {
			if w := r.GetWrite(); w.GetTellReplaced() && !w.PresumedNew {
				asked[string(w.Mutations[0].Key[4:])]++
			}
			return nil, true
		}
		var told []string
		w := ks.BulkWriter(ctx, BulkOptions{OwnOnly: true, Events: &BulkEvents{Replaced: func(r BulkReplaced) { told = append(told, fmt.Sprintf("%s by %d", r.Key, r.Number)) }}})
		for i := range 50 {
			require.NoError(t, w.Put(fmt.Append(nil, "k", i), nil))
		}
		require.NoError(t, w.Put([]byte("k7"), nil))
		require.NoError(t, w.Flush())
		require.NoError(t, w.Put([]byte("k8"), nil))
		require.NoError(t, w.Close())
		require.Equal(t, []string{"k7 by 51", "k8 by 52"}, told)
		require.Equal(t, map[string]int{"k7": 1, "k8": 1}, asked)
		require.Zero(t, w.Untold())
	})
}

// TestBulkWriterHearsOfOthersInAnEmptyKeyspace: if two imports write to a new keyspace at the same time, each reports
// the records of the other that it replaces (rule A8).
func TestBulkWriterHearsOfOthersInAnEmptyKeyspace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, 1)
		ks := f.open().Keyspace("default")
		var told []string
		w := ks.BulkWriter(ctx, BulkOptions{OwnOnly: true, Events: &BulkEvents{Replaced: func(r BulkReplaced) { told = append(told, fmt.Sprintf("%s own %v", r.Key, r.Own)) }}})
		require.NoError(t, w.Put([]byte("mine"), nil))
		require.NoError(t, w.Flush())
		for _, key := range []string{"a", "b"} {
			_, err := ks.Put(ctx, []byte(key), nil)
			require.NoError(t, err)
		}
		for i, key := range []string{"a", "b"} {
			f.mu.Lock()
			f.shared = i == 0 // the second range has a new leader, which knows nothing of others
			f.mu.Unlock()
			require.NoError(t, w.Put([]byte(key), nil))
			require.NoError(t, w.Flush())
		}
		require.NoError(t, w.Close())
		require.Equal(t, []string{"a own false", "b own false"}, told)
		require.Zero(t, w.Untold())
	})
}

// TestBulkWriterHearsOfItsOwnDB: records that the same DB has written in another way are not the writer's own.
func TestBulkWriterHearsOfItsOwnDB(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, 1)
		ks := f.open().Keyspace("default")
		told := 0
		o := BulkOptions{OwnOnly: true, Events: &BulkEvents{Replaced: func(BulkReplaced) { told++ }}}
		w, other := ks.BulkWriter(ctx, o), ks.BulkWriter(ctx, o)
		_, err := ks.Put(ctx, []byte("a"), nil)
		require.NoError(t, err)
		require.NoError(t, other.Put([]byte("b"), nil))
		require.NoError(t, other.Close())
		require.NoError(t, w.Put([]byte("a"), nil))
		require.NoError(t, w.Put([]byte("b"), nil))
		require.NoError(t, w.Close())
		require.Equal(t, 2, told)
	})
}

// TestBulkWriterCountsWritesOfOldNodes: nodes of an older release do not say whether a write replaced a record.
// Untold counts these writes, because the lack of a report does not mean that nothing was replaced.
func TestBulkWriterCountsWritesOfOldNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, 1)
		f.silent = true
		ks := f.open().Keyspace("default")
		w := ks.BulkWriter(ctx, BulkOptions{Events: &BulkEvents{Replaced: func(r BulkReplaced) { t.Errorf("told of %v", r) }}})
		for i := range 3 {
			require.NoError(t, w.Put(fmt.Append(nil, i), nil))
		}
		require.NoError(t, w.Close())
		require.EqualValues(t, 3, w.Untold())
	})
}

// TestBulkWriterAsksAboutRefusedWrites: a condition that does not hold does not end the writer. BulkEvents.Refused
// decides whether the record is written.
func TestBulkWriterAsksAboutRefusedWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newRetryingFake(t)
		ks := f.open().Keyspace("default")
		for _, key := range []string{"kept", "changed"} {
			_, err := ks.Put(ctx, []byte(key), []byte("before"))
			require.NoError(t, err)
		}
		var told []string
		w := ks.BulkWriter(ctx, BulkOptions{Events: &BulkEvents{Refused: func(r BulkRefused) bool {
			require.True(t, r.Found.Want.Absent)
			require.Equal(t, r.Key, r.Found.Key)
			told = append(told, fmt.Sprintf("%s=%s finds %s, own %v", r.Key, r.Value, r.Found.Current.Value, r.Own))
			return string(r.Value) == "3"
		}}})
		write := func(key string) {
			for i := range 5 {
				require.NoError(t, w.Put([]byte(key), fmt.Append(nil, i), IfAbsent()))
			}
			require.NoError(t, w.Flush())
		}
		write("kept")
		// Writes that were given while the first was in flight share its refusal, until the fourth is written anyway.
		require.Equal(t, []string{
			"kept=0 finds before, own false", "kept=1 finds before, own false", "kept=2 finds before, own false", "kept=3 finds before, own false",
			"kept=4 finds 3, own true",
		}, told)
		told = nil
		write("new")
		require.Equal(t, []string{"new=1 finds 0, own true", "new=2 finds 0, own true", "new=3 finds 0, own true", "new=4 finds 3, own true"}, told)
		told = nil
		require.NoError(t, w.Put([]byte("changed"), []byte("5"), IfAbsent()))
		require.NoError(t, w.Put([]byte("changed"), []byte("6")))
		require.NoError(t, w.Close())
		require.Equal(t, []string{"changed=5 finds before, own false"}, told)
		for key, want := range map[string]string{"kept": "3", "new": "3", "changed": "6"} {
			it, err := ks.Get(ctx, []byte(key))
			require.NoError(t, err)
			require.Equal(t, want, string(it.Value), key)
		}
		require.EqualValues(t, 4, w.Written())
	})
}

// TestBulkWriterShowsLongRecordsToRefused: the refusal of a retry lacks the value of a long record. The writer asks
// again, so that BulkEvents.Refused gets the value.
func TestBulkWriterShowsLongRecordsToRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, 1)
		ks := f.open().Keyspace("default")
		_, err := ks.Put(ctx, []byte("k"), []byte("long"))
		require.NoError(t, err)
		cut := 2
		f.intercept = func(_ ids.StoreID, r *locuspb.Request) (*locuspb.Response, bool) {
			if r.GetWrite() == nil || cut == 0 {
				return nil, true
			}
			cut--
			return refuse(&api.ConditionError{Exists: true, Timestamp: 7}), true // as a retry is refused
		}
		var seen []string
		w := ks.BulkWriter(ctx, BulkOptions{Events: &BulkEvents{Refused: func(r BulkRefused) bool {
			seen = append(seen, fmt.Sprintf("%d: %s", r.Number, r.Found.Current.Value))
			return false
		}}})
		for range 2 {
			require.NoError(t, w.Put([]byte("k"), []byte("new"), IfAbsent()))
		}
		require.NoError(t, w.Close())
		require.Equal(t, []string{"1: long", "2: long"}, seen)
		require.Zero(t, w.Written())
	})
}

// TestOwnWritesRememberKeys: the filter finds every key that was written, and few others.
func TestOwnWritesRememberKeys(t *testing.T) {
	var told ownWrites
	require.False(t, told.own([]byte("k"), 10))
	const n = 200_000
	for i := range n {
		told.add(fmt.Append(nil, i), Timestamp(100+i))
	}
	wrong := 0
	for i := range n {
		require.True(t, told.own(fmt.Append(nil, i), 100), i)
		if told.own(fmt.Append(nil, n+i), 100) {
			wrong++
		}
	}
	require.Less(t, wrong, 10)
	require.False(t, told.own([]byte("1"), 99), "older than all that was written")
}

// The cluster has answered a write that its condition refused, so the window of writes in flight grows as after others.
func TestWindowGrowsWithRefusedWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newRetryingFake(t)
		ks := f.open().Keyspace("default")
		const n = 5000
		w := ks.BulkWriter(ctx, BulkOptions{})
		for i := range n {
			require.NoError(t, w.Put(fmt.Append(nil, i), []byte("v")))
		}
		require.NoError(t, w.Close())
		w = ks.BulkWriter(ctx, BulkOptions{Events: &BulkEvents{Refused: func(BulkRefused) bool { return false }}})
		for i := range n {
			require.NoError(t, w.Put(fmt.Append(nil, i), []byte("v"), IfAbsent()))
		}
		require.NoError(t, w.Flush())
		w.mu.Lock()
		size := w.mu.window.size
		w.mu.Unlock()
		require.NoError(t, w.Close())
		require.Greater(t, size, firstWindow)
	})
}
