package client

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
)

// newRetryingFake makes a cluster of many ranges that often asks for a write to be retried, so that later writes
// overtake it.
func newRetryingFake(t *testing.T) *fake {
	f := newFake(t, 3)
	for i := range 9 {
		f.split(keys.Layout{ID: 1}.Encode(fmt.Append(nil, "k", i)))
	}
	f.intercept = func(_ ids.StoreID, r *locuspb.Request) (*locuspb.Response, bool) {
		if r.GetWrite() != nil && rand.IntN(4) == 0 {
			return refuse(&api.RetryError{Reason: "new leader"}), true
		}
		return nil, true
	}
	return f
}

// TestBulkWriterKeepsTheOrderOfAKey: if a file has a key more than once, its last record remains. Without the rule it
// would be the record whose last attempt arrived last.
func TestBulkWriterKeepsTheOrderOfAKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const names, turns = 100, 60
		f := newRetryingFake(t)
		ks := f.open().Keyspace("default")
		replaced := 0
		w := ks.BulkWriter(ctx, BulkOptions{MaxInFlight: 500, Events: &BulkEvents{Replaced: func(r BulkReplaced) {
			if !r.Own {
				t.Errorf("%s: the record of %s is this writer's", r.Key, r.Timestamp)
			}
			replaced++
		}}})
		last := map[string]string{}
		for i := range names * turns {
			key := fmt.Sprint("k", rand.IntN(names))
			last[key] = fmt.Sprint(i)
			require.NoError(t, w.Put([]byte(key), []byte(last[key])))
			if i%1000 == 0 {
				f.elect()
			}
		}
		require.NoError(t, w.Close())
		for key, want := range last {
			it, err := ks.Get(ctx, []byte(key))
			require.NoError(t, err)
			require.Equal(t, want, string(it.Value), key)
		}
		require.EqualValues(t, names*turns, w.Written())
		require.Equal(t, names*turns-len(last), replaced)
		require.Empty(t, w.mu.byKey)
	})
}

// TestBulkWriterSendsEveryWriteOfAKey: a write that is counted as written must be a change for watches.
func TestBulkWriterSendsEveryWriteOfAKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, 1)
		ks := f.open().Keyspace("default")
		w := ks.BulkWriter(ctx, BulkOptions{MaxInFlight: 10})
		for i := range 100 {
			require.NoError(t, w.Put([]byte("k"), fmt.Append(nil, i)))
		}
		require.NoError(t, w.Delete([]byte("k")))
		require.NoError(t, w.Put([]byte("k"), []byte("last")))
		require.NoError(t, w.Close())
		it, err := ks.Get(ctx, []byte("k"))
		require.NoError(t, err)
		require.Equal(t, "last", string(it.Value))
		require.EqualValues(t, 102, w.Written())
		f.mu.Lock()
		defer f.mu.Unlock()
		require.Equal(t, 102, f.applied[string(keys.Layout{ID: 1}.Encode([]byte("k")))])
	})
}

// TestBulkWriterEndsAfterAFailureUnderACommonKey: the writes that wait for a failed one end too.
// Otherwise Close waits for them for ever, and an import onto a full disk stands still instead of naming it.
func TestBulkWriterEndsAfterAFailureUnderACommonKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, 1)
		ks := f.open().Keyspace("default")
		_, err := ks.Put(ctx, []byte("warm"), nil)
		require.NoError(t, err)
		release := make(chan struct{})
		f.mu.Lock()
		f.intercept = func(_ ids.StoreID, r *locuspb.Request) (*locuspb.Response, bool) {
			<-release
			return refuse(api.ErrPermission), true
		}
		f.mu.Unlock()
		w := ks.BulkWriter(ctx, BulkOptions{})
		for i := range 5 { // the first is sent, and the others wait for it
			require.NoError(t, w.Put([]byte("k"), fmt.Append(nil, i)))
		}
		close(release)
		closed := make(chan error, 1)
		go func() { closed <- w.Close() }()
		select {
		case err := <-closed:
			require.ErrorIs(t, err, api.ErrPermission)
		case <-time.After(20 * time.Second):
			t.Fatal("Close does not return")
		}
		require.Zero(t, w.mu.count)
		require.Zero(t, w.mu.bytes)
	})
}
