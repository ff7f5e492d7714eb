package client

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/testutil/simnet"
)

// TestBulkWriterEndsWithARefusedWrite: a write that is refused before it is sent ends the writer. Otherwise later
// writes would go on, and a caller that only checks Flush or Close would miss that a record was left out.
func TestBulkWriterEndsWithARefusedWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, 1)
		ks := f.open().Keyspace("default")
		for name, refused := range map[string]struct {
			write func(w *BulkWriter) error
			as    any
			text  string
		}{
			"no key":         {func(w *BulkWriter) error { return w.Put(nil, []byte("v")) }, new(*InvalidArgumentError), "the key is empty"},
			"long key":       {func(w *BulkWriter) error { return w.Put(make([]byte, keys.MaxKeyLen+1), nil) }, new(*LimitError), "key length is 4097"},
			"long value":     {func(w *BulkWriter) error { return w.Put([]byte("k"), make([]byte, keys.MaxValueLen+1)) }, new(*LimitError), `writing the key "k": value length is 524289`},
			"condition":      {func(w *BulkWriter) error { return w.Put([]byte("k"), nil, IfAbsent()) }, new(*InvalidArgumentError), "the only write options that a bulk writer accepts are a time to live"},
			"time to live":   {func(w *BulkWriter) error { return w.Put([]byte("k"), nil, TTL(1)) }, new(*InvalidArgumentError), "at least a millisecond"},
			"deletes no key": {func(w *BulkWriter) error { return w.Delete(nil) }, new(*InvalidArgumentError), "the key is empty"},
		} {
			simnet.Step(t, name, func(t *testing.T) {
				w := ks.BulkWriter(ctx, BulkOptions{})
				require.NoError(t, w.Put([]byte("good"), nil))
				first := refused.write(w)
				require.ErrorAs(t, first, refused.as)
				require.ErrorContains(t, first, refused.text)
				require.Equal(t, first, w.Put([]byte("later"), nil))
				require.Equal(t, first, w.Delete([]byte("later")))
				require.Equal(t, first, w.Flush())
				require.Equal(t, first, w.Close())
				require.Equal(t, first, w.Close())
			})
		}
		_, err := ks.Get(ctx, []byte("later"))
		require.ErrorIs(t, err, ErrNotFound)
	})
}

// TestBulkWriterKeepsWhatItAccepted: an invalid write costs only itself. Otherwise its error, which names one key, would
// hide that others are missing.
func TestBulkWriterKeepsWhatItAccepted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, 1)
		w := f.open().Keyspace("default").BulkWriter(ctx, BulkOptions{})
		const good = 500
		for i := range good {
			require.NoError(t, w.Put(fmt.Append(nil, "k", i), nil))
		}
		first := w.Put([]byte("big"), make([]byte, keys.MaxValueLen+1))
		require.Error(t, first)
		require.Equal(t, first, w.Flush())
		require.EqualValues(t, good, w.Written())
		require.Equal(t, first, w.Close())
		require.NotContains(t, first.Error(), "other accepted writes")
	})
}

// TestBulkWriterCountsWhatIsMissing: the error is about one write, and tells how many others have not been made.
func TestBulkWriterCountsWhatIsMissing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, 1)
		f.intercept = func(_ ids.StoreID, r *locuspb.Request) (*locuspb.Response, bool) {
			if r.GetWrite() != nil {
				return refuse(api.ErrPermission), true
			}
			return nil, true
		}
		w := f.open().Keyspace("default").BulkWriter(ctx, BulkOptions{})
		accepted := uint64(0)
		for i := range 100 {
			if w.Put(fmt.Append(nil, "k", i%50), nil) == nil {
				accepted++
			}
		}
		var failed *BulkError
		require.ErrorAs(t, w.Close(), &failed)
		require.Equal(t, accepted-1, failed.Missing)
		require.Equal(t, failed, w.Close())
		if accepted > 1 {
			require.ErrorContains(t, failed, fmt.Sprintf("; %d other accepted writes were not acknowledged either", accepted-1))
		}
	})
}

// TestBulkWriterNamesTheKey: of thousands of writes in flight, the error says which one failed.
func TestBulkWriterNamesTheKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, 1)
		f.noExtra = true // a node does not refuse an extra mutation, but skips it
		ks := f.open().Keyspace("default")
		f.intercept = func(_ ids.StoreID, r *locuspb.Request) (*locuspb.Response, bool) {
			if w := r.GetWrite(); w != nil && strings.HasSuffix(string(w.Mutations[0].Key), "k7") {
				return refuse(api.ErrPermission), true
			}
			return nil, true
		}
		w := ks.BulkWriter(ctx, BulkOptions{})
		for i := range 10 {
			_ = w.Put(fmt.Append(nil, "k", i), nil)
		}
		var failed *BulkError
		require.ErrorAs(t, w.Close(), &failed)
		require.Equal(t, "k7", string(failed.Key))
		require.ErrorIs(t, failed, ErrPermission)
	})
}

// TestBulkWriterAcceptsNothingWhileItCloses: a write that is accepted during the last flush would delay Close, or be
// missed by it.
func TestBulkWriterAcceptsNothingWhileItCloses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, 1)
		ks := f.open().Keyspace("default")
		f.intercept = func(_ ids.StoreID, r *locuspb.Request) (*locuspb.Response, bool) { return nil, r.GetWrite() == nil }
		ctx, cancel := context.WithCancel(ctx)
		w := ks.BulkWriter(ctx, BulkOptions{})
		require.NoError(t, w.Put([]byte("unanswered"), nil))
		closed := make(chan error)
		go func() { closed <- w.Close() }()
		require.Eventually(t, func() bool { return errors.Is(w.Put([]byte("late"), nil), ErrClosed) }, 10*time.Second, time.Millisecond)
		cancel()
		require.ErrorIs(t, <-closed, context.Canceled)
	})
}

// TestBulkWriterTimeout: the lookup of the keyspace at the first write is bounded by BulkOptions.Timeout, like any
// other write, and not by Options.Timeout.
func TestBulkWriterTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, 1)
		db := f.open()
		f.nodes[0].stop()
		w := db.Keyspace("default").BulkWriter(ctx, BulkOptions{Timeout: 50 * time.Millisecond})
		begun := time.Now()
		require.ErrorIs(t, w.Put([]byte("k"), nil), context.DeadlineExceeded)
		require.Less(t, time.Since(begun), db.o.Timeout/2)
		require.ErrorIs(t, w.Close(), context.DeadlineExceeded)
	})
}

// TestBulkWriterEndsWithItsContext: without an answer nobody knows whether a write took effect, so the error says so. What was
// not sent is never sent.
func TestBulkWriterEndsWithItsContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, 1)
		ks := f.open().Keyspace("default")
		_, err := ks.Put(ctx, []byte("warm"), nil)
		require.NoError(t, err)
		arrived, writes := make(chan struct{}, 100), 0
		f.mu.Lock()
		f.intercept = func(_ ids.StoreID, r *locuspb.Request) (*locuspb.Response, bool) {
			if r.GetWrite() != nil {
				writes++
				arrived <- struct{}{}
				return nil, false // no answer
			}
			return nil, true
		}
		f.mu.Unlock()
		ctx, cancel := context.WithCancel(ctx)
		w := ks.BulkWriter(ctx, BulkOptions{})
		for range 10 {
			require.NoError(t, w.Put([]byte("same"), nil)) // the others wait for the first
		}
		<-arrived
		cancel()
		require.ErrorIs(t, w.Put([]byte("other"), nil), context.Canceled)
		for _, err := range []error{w.Flush(), w.Close(), w.Close()} {
			require.ErrorIs(t, err, context.Canceled)
			var ambiguous *AmbiguousError
			require.ErrorAs(t, err, &ambiguous)
		}
		f.mu.Lock()
		defer f.mu.Unlock()
		require.Equal(t, 1, writes)
	})
}

// TestBulkWriterCloseWaitsAfterAnError: a caller that cleans up after a failed Close finds all that was written.
func TestBulkWriterCloseWaitsAfterAnError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, 1)
		ks := f.open().Keyspace("default")
		_, err := ks.Put(ctx, []byte("warm"), nil)
		require.NoError(t, err)
		f.mu.Lock()
		f.intercept = func(_ ids.StoreID, r *locuspb.Request) (*locuspb.Response, bool) {
			if w := r.GetWrite(); w != nil && strings.HasSuffix(string(w.Mutations[0].Key), "bad") {
				return refuse(api.ErrPermission), true
			}
			return nil, true
		}
		f.mu.Unlock()
		w := ks.BulkWriter(ctx, BulkOptions{})
		require.NoError(t, w.Put([]byte("bad"), nil))
		n := 0
		for ; n < 5000; n++ {
			if w.Put(fmt.Appendf(nil, "k%d", n), nil) != nil {
				break
			}
		}
		require.ErrorIs(t, w.Close(), api.ErrPermission)
		f.mu.Lock()
		defer f.mu.Unlock()
		require.EqualValues(t, w.Written(), len(f.applied)-1, "of %d, beside the first", n)
	})
}

// TestBulkWindowShrinksAtARefusal: the writer does not wait for the end of a refused write before it sends less.
func TestBulkWindowShrinksAtARefusal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, 1)
		ks := f.open().Keyspace("default")
		f.mu.Lock()
		f.intercept = func(_ ids.StoreID, r *locuspb.Request) (*locuspb.Response, bool) {
			if r.Bulk {
				return refuse(&OverloadedError{What: "the store"}), true
			}
			return nil, true
		}
		f.mu.Unlock()
		w := ks.BulkWriter(ctx, BulkOptions{})
		require.NoError(t, w.Put([]byte("k"), nil))
		require.Eventually(t, func() bool {
			w.mu.Lock()
			defer w.mu.Unlock()
			return w.mu.window.size == firstWindow/2
		}, 30*time.Second, time.Millisecond)
		f.mu.Lock()
		f.intercept = nil
		f.mu.Unlock()
		require.NoError(t, w.Close())
	})
}
